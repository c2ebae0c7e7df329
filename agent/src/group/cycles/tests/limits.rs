//! The table of all settings, with the limits that each puts on what a member publishes.

use super::member::Peer::{self, Bob, Carol, Dave, Shop, Sink};
use super::member::{Published, member_list};
use Limit::*;
use debal_protocol::cycles::ChannelSummary;
use debal_protocol::cycles::lending::Loan;

/// A bound on a published value. Amounts are maxima in sat, unless the name says otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    LendsOut(Peer, u64),
    LendsIn(Peer, u64),
    OffersOut(Peer, u64),
    OffersIn(Peer, u64),
    /// The price of the last sat that is offered.
    LeastAskPpm(Peer, u32),
    BidPpm(u32),
    /// No balance, loan or count.
    Unpublished(Peer),
    NoPrivateChannels,
    NoLoans,
    NoCounts,
    NoOffers,
    Untrusted(Peer),
    OpensOnly,
    Budget(u64),
    LeastCycle(u64),
    Cycle(u64),
    CyclesPerPlan(usize),
    MemberCredit(u64),
    TotalCredit(u64),
}

impl Published {
    fn channel(&self, peer: Peer) -> Option<&ChannelSummary> {
        self.summary.channels.iter().find(|channel| channel.channel == peer.published_id())
    }

    fn loan(&self, peer: Peer) -> Option<&Loan> {
        self.lending.as_ref()?.loans().iter().find(|loan| loan.channel == peer.published_id())
    }

    pub(super) fn keeps(&self, limit: Limit) -> bool {
        let summary = &self.summary;
        let is_closed = |limit: fn(Peer, u64) -> Limit| {
            Peer::ALL.into_iter().all(|peer| self.keeps(limit(peer, 0)))
        };
        match limit {
            LendsOut(peer, sat) => self.loan(peer).is_none_or(|loan| loan.send_sat <= sat),
            LendsIn(peer, sat) => self.loan(peer).is_none_or(|loan| loan.receive_sat <= sat),
            OffersOut(peer, sat) => {
                self.channel(peer).is_none_or(|offer| offer.send.total_sat() <= sat)
            }
            OffersIn(peer, sat) => {
                self.channel(peer).is_none_or(|offer| offer.receive.total_sat() <= sat)
            }
            LeastAskPpm(peer, ppm) => {
                let last = self.channel(peer).and_then(|offer| offer.send.iter().last());
                last.is_none_or(|ask| ask.price_ppm >= ppm)
            }
            BidPpm(ppm) => self
                .channel(Sink)
                .is_none_or(|offer| offer.receive.iter().all(|bid| bid.price_ppm <= ppm)),
            Unpublished(peer) => {
                self.channel(peer).is_none()
                    && self.loan(peer).is_none()
                    && self.counts.iter().all(|count| count.channel != peer.published_id())
            }
            NoCounts => self.counts.is_empty(),
            NoPrivateChannels => {
                self.descriptions == 0
                    && self.keeps(Unpublished(Carol))
                    && self.keeps(Unpublished(Dave))
            }
            NoLoans => is_closed(LendsOut) && is_closed(LendsIn),
            NoOffers => is_closed(OffersOut) && is_closed(OffersIn),
            Untrusted(peer) => {
                self.lending.as_ref().is_none_or(|lending| !lending.trusts(peer.key()))
            }
            OpensOnly => self.participation.as_ref().is_some_and(|terms| terms.opens_only()),
            Budget(sat) => summary.budget_sat <= sat,
            LeastCycle(sat) => summary.min_amount_sat >= sat,
            Cycle(sat) => summary.max_amount_sat <= sat,
            CyclesPerPlan(cycles) => {
                self.is_refresh
                    || self.cycle_limit
                        == debal_protocol::cycles::CycleLimit::new(summary.epoch, cycles)
            }
            MemberCredit(sat) => {
                summary.credit.as_ref().is_none_or(|credit| credit.per_member_sat <= sat)
            }
            TotalCredit(sat) => {
                summary.credit.as_ref().is_none_or(|credit| credit.total_sat <= sat)
            }
        }
    }
}

pub(super) struct Row {
    pub(super) key: String,
    pub(super) value: String,
    /// Each is exceeded without the setting.
    pub(super) limits: Vec<Limit>,
}

fn row(key: &str, value: &str, limits: &[Limit]) -> Row {
    Row { key: key.to_owned(), value: value.to_owned(), limits: limits.to_vec() }
}

/// Neither a loan nor an offer sends more than this.
const fn sends(peer: Peer, sat: u64) -> [Limit; 2] {
    [LendsOut(peer, sat), OffersOut(peer, sat)]
}

const fn receives(peer: Peer, sat: u64) -> [Limit; 2] {
    [LendsIn(peer, sat), OffersIn(peer, sat)]
}

fn node_rows() -> Vec<Row> {
    vec![
        row("rebalancing.mode", "observe", &[NoLoans, NoOffers, NoPrivateChannels]),
        row("rebalancing.mode", "suggest", &[BidPpm(0)]),
        row("rebalancing.enabled", "false", &[NoLoans, NoOffers]),
        row("rebalancing.goal", "earnings", &[NoLoans, NoPrivateChannels]),
        row("rebalancing.goal_scope", "members", &[LendsOut(Shop, 0), BidPpm(0)]),
        row("rebalancing.floor", "0.8", &[sends(Bob, 1_000_000), sends(Carol, 1_000_000)].concat()),
        row("rebalancing.enforce_target", "true", &[LendsOut(Carol, 4_000_000)]),
        row("rebalancing.min_age_blocks", "60000", &[NoLoans, NoOffers]),
        row("rebalancing.min_payment_sat", "200000", &[LeastCycle(200_000)]),
        row("rebalancing.fee_ratio", "0.02", &[BidPpm(10)]),
        row("rebalancing.budget_day_sat", "100", &[Budget(100)]),
        row("policy.theta", "0.4", &[LendsOut(Bob, 5_000_000), LendsIn(Dave, 1_000_000)]),
        row("policy.tau_s", "604800", &[LendsOut(Shop, 4_000_000)]),
        row("policy.target", "0.7", &[LendsOut(Shop, 4_000_000), OffersOut(Bob, 4_000_000)]),
        row("policy.lend_band", "0.1", &sends(Shop, 5_000_000)),
        row("policy.price_ppm", "5000", &[LeastAskPpm(Carol, 5_000)]),
        row(
            "caps.exposure_sat",
            "1000000",
            &[sends(Carol, 1_000_000), receives(Sink, 1_000_000)].concat(),
        ),
        row("caps.fee_max_ppm", "10", &[BidPpm(10)]),
        row("caps.fees_hour_sat", "100", &[Budget(100)]),
        row("caps.fees_day_sat", "100", &[Budget(100)]),
        row("caps.cycle_min_sat", "200000", &[LeastCycle(200_000)]),
        row("caps.cycle_max_sat", "200000", &[Cycle(200_000)]),
        row("caps.cycles_per_plan", "2", &[CyclesPerPlan(2)]),
        row(
            "group.members",
            &member_list(&[Bob, Carol]),
            &[Untrusted(Dave), NoCounts, NoPrivateChannels],
        ),
        row("group.trusted_band", "0", &[LendsOut(Bob, 6_000_000), LendsIn(Dave, 2_000_000)]),
        row("group.private_channels", "false", &[NoPrivateChannels]),
        row("group.share_demand", "false", &[NoCounts]),
        row("group.rebate_fees_sat", "5", &[OpensOnly]),
        row("group.credit_member_sat", "100", &[MemberCredit(100)]),
        row("group.credit_total_sat", "100", &[TotalCredit(100)]),
    ]
}

/// `table` gives the start of the keys of a channel, or of its peer.
fn channel_rows(table: fn(Peer) -> String) -> Vec<Row> {
    let row =
        |peer, key, value, limits: &[Limit]| row(&format!("{}.{key}", table(peer)), value, limits);
    vec![
        row(Carol, "managed", "false", &sends(Carol, 0)),
        row(Bob, "never_source", "true", &sends(Bob, 0)),
        row(Sink, "never_target", "true", &receives(Sink, 0)),
        row(Shop, "share", "false", &[Unpublished(Shop)]),
        row(Carol, "share", "false", &[NoPrivateChannels]),
        row(Carol, "target", "0.8", &sends(Carol, 1_000_000)),
        row(Bob, "target_sat", "8000000", &sends(Bob, 1_000_000)),
        row(Carol, "floor", "0.8", &sends(Carol, 1_000_000)),
        row(Sink, "fee_max_ppm", "10", &[BidPpm(10)]),
        row(Sink, "fee_ratio", "0.02", &[BidPpm(10)]),
        row(Carol, "min_age_blocks", "60000", &sends(Carol, 0)),
    ]
}

pub(super) fn rows() -> Vec<Row> {
    let mut rows = node_rows();
    rows.extend(channel_rows(|peer| format!("channels.{}", peer.channel())));
    rows.extend(channel_rows(|peer| format!("peers.{}", peer.key())));
    rows
}

/// The settings that put no fixed limit on what is lent, offered or published.
pub(super) const WITHOUT_LIMIT: &[&str] = &[
    // They decide which needs arise, and their value. The rows limit the resulting bids.
    "rebalancing.policy",
    "rebalancing.model",
    "policy.kappa",
    "policy.dead_band",
    "dead_band",
    "fees.horizon_h",
    "fees.demand_days",
    "fees.margin",
    // The payback limit grows with the node's income. The manager's tests hold bids to it.
    "rebalancing.payback",
    "rebalancing.payback_peer_sat",
    "rebalancing.payback_node_sat",
    // They set warnings, and classify own payments. The manager's tests hold loans to their
    // reserve.
    "policy.role",
    "policy.swap_providers",
    "policy.min_send_sat",
    "policy.min_receive_sat",
    // They concern only the node's own circular payments.
    "rebalancing.fees_peer_sat",
    "rebalancing.cooldown_h",
    // Fee policies.
    "policy.announce_limits",
    "fees.rules",
    "fees.auto_rollback",
    "group.own_nodes",
    "group.epoch_s",
    "fees.circuitbreaker",
    // The process and its connections.
    "data_dir",
    "listen",
    "announce",
    "loopback",
    "log",
    "metrics_listen",
    "rebalancing.interval_s",
    "group.gnn",
    "group.balances_model",
    "group.demand_model",
    "history.keep_days",
    "web.listen",
    "web.hosts",
    "web.password",
    "web.admin",
    "lightning.lnddir",
    "lightning.macaroon_path",
    "lightning.cln_rpc",
    "lightning.grpc",
    "lightning.rest",
    "lightning.network",
    "lightning.cert_path",
    "lightning.public_certificate",
    "lightning.bake",
    "lightning.lightning_dir",
    "lightning.ldk",
    "lightning.ldk_token",
];
