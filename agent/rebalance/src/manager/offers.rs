//! The node's needs and spare liquidity as offers to its group, and the alternation between group
//! cycles and own payments.
//!
//! A member never bids more for a need than it expects to pay alone, so the group goes first. A
//! need that one epoch's plans leave unserved goes to the node's own circular payments.
//!
//! Each side of an offer is made of *tiers*: amounts that each have their own price.

use crate::engine::node::LocalChannel;
use crate::manager::lending::{GroupSupport, Partners, PeerSupport};
use crate::manager::survey::Survey;
use debal_liquidity::{
    ChannelState, Method, Mode, Need, Origin, Policy, Quote, Reason, Spending, part, rate_ppm,
};
use debal_protocol::cycles::lending::LendingLimits;
use debal_protocol::cycles::{LoneQuote, Member, Offer, Tier, Tiers};
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The seconds for which the quoted cost of rebalancing without the group stays valid for bids.
const QUOTES_TTL_S: u64 = 3_600;
/// A channel whose demand is not known yet offers this share of its capacity in an epoch.
const UNPROVEN_SHARE_PPM: u32 = 100_000;
const BLOCKS_PER_DAY: u32 = 144;
const FREE_PPM: u32 = 0;
/// A bid for nothing.
const NO_BID: Tier = wanted_tier(0, FREE_PPM);

/// The group's state and limits, as input to a pass.
#[derive(Clone, Debug, Default)]
pub struct GroupTerms {
    /// The only channels that may be offered: the announced ones, and private ones that the node
    /// shares with its group.
    pub public: BTreeSet<u64>,
    /// Whether another member is online.
    pub has_partners: bool,
    /// The channels whose bids the leader has finished planning since the last pass.
    pub planned: BTreeSet<u64>,
    /// The maximum distance from its target to which cycles may move a channel, in ppm of its
    /// capacity.
    pub lend_band_ppm: u32,
    /// Replaces `lend_band_ppm` for loans on channels with trusted members, if it is wider.
    pub trusted_band_ppm: u32,
    /// The minimum ask for local balance below the target.
    pub price_ppm: u32,
    /// The most that the channels with one peer offer to send, and to receive.
    pub exposure_sat: u64,
    /// For each recent cycle: the incoming peer, its start in Unix seconds, and its cost in msat.
    pub costs: Vec<(NodeKey, u64, u64)>,
    /// The other members, classified by trust. Empty unless the goal is `balance`.
    pub partners: Partners,
    /// What the group can do for each peer's channels. `has_partners` and `partners` apply to a
    /// peer only as far as this allows, because peers may belong to different groups.
    pub support: PeerSupport,
    /// Whether the node takes part in cycles only as their opener.
    pub opens_only: bool,
    /// Whether the node publishes only loans, and no bids or asks. Set by the pass.
    pub lends_only: bool,
}

/// The offers that a pass makes to the group.
#[derive(Clone, Debug, Default)]
pub struct GroupOffers {
    /// The offer for the channels with each peer.
    pub peers: BTreeMap<NodeKey, Offer>,
    /// The channels whose needs wait for the group's plans.
    pub bidding: BTreeSet<u64>,
    /// By channel: the value lost if the node's own rebalances spend its spare balance. Never
    /// published.
    pub source_costs: BTreeMap<u64, Tiers>,
    /// The channels of [`Self::bidding`] that request outbound liquidity.
    pub urgent: BTreeSet<u64>,
    /// The policy behind these offers, to detect a configuration reload during the pass.
    pub policy: Arc<Policy>,
    /// The limits of the loans, under the goal `balance`.
    pub lending: Option<LendingLimits>,
    /// Whether the node takes part in cycles only as their opener.
    pub opens_only: bool,
    /// The channels of [`Self::bidding`] whose needs wait for the loans of trusted members.
    pub(crate) borrowing: BTreeSet<u64>,
}

impl GroupOffers {
    /// The lowest ask of each channel that is offered as a source.
    pub(crate) fn asks_ppm(&self) -> BTreeMap<u64, u32> {
        let mut asks_ppm = BTreeMap::new();
        for offer in self.peers.values() {
            if let Some(tier) = offer.send.iter().next() {
                asks_ppm.extend(offer.channels.iter().map(|id| (id.0, tier.price_ppm)));
            }
        }
        asks_ppm
    }
}

/// The state of offered needs, kept between passes.
#[derive(Debug, Default)]
pub(crate) struct Bidding {
    /// By channel: the last route search.
    searches: BTreeMap<u64, SoloSearch>,
    /// The channels whose needs an epoch's plans have left unserved.
    unserved: BTreeSet<u64>,
}

/// The quotes for serving a need without the group.
#[derive(Debug)]
struct SoloSearch {
    at_s: u64,
    quotes: Vec<Quote>,
}

/// Records in `book` the rates that the member has paid for cycles, as a floor for its asks.
pub fn note_cycle_purchases(book: &mut Spending, member: &Member) {
    // Date each cycle by its commit, since a hop can delay settlement for a week. Small cycles
    // count too: the rate paid never exceeds our bid, even with base fees.
    for (committed_ms, attempt) in member.commits() {
        let [channel, _] = attempt.channels;
        let [amount_msat, _] = attempt.amounts_msat;
        let paid_ppm =
            attempt.party.share_msat.saturating_mul(1_000_000).div_ceil(amount_msat.max(1));
        book.note_paid_rate(channel.0, paid_ppm, committed_ms / 1_000);
    }
}

fn saturating_ppm(ppm: u64) -> u32 {
    u32::try_from(ppm).unwrap_or(u32::MAX)
}

/// A tier whose move brings the channel nearer to its target.
const fn wanted_tier(amount_sat: u64, price_ppm: u32) -> Tier {
    let wanted = true;
    Tier::new(amount_sat, price_ppm, wanted)
}

/// A tier that a cycle may use, but that does not justify a free cycle.
const fn optional_tier(amount_sat: u64, price_ppm: u32) -> Tier {
    let wanted = false;
    Tier::new(amount_sat, price_ppm, wanted)
}

/// Whether the payback limit has reduced the bids below the minimum payment amount.
fn is_too_small(bids: &[Tier; 2], need: &Need, policy: &Policy) -> bool {
    let bid_sat = bids.iter().map(|bid| bid.amount_sat).fold(0, u64::saturating_add);
    bid_sat < policy.min_payment_sat().min(need.amount_sat)
}

impl GroupTerms {
    /// The configuration's defaults, for simulations. A test in the agent checks that they match.
    #[must_use]
    pub fn with_default_limits() -> Self {
        Self { lend_band_ppm: 200_000, exposure_sat: 20_000_000, ..Self::default() }
    }

    /// Whether a channel is offered to the group. Forwarding is non-strict, so all channels with
    /// its peer must be shared.
    pub(crate) fn offers(&self, survey: &Survey<'_>, channel: &LocalChannel) -> bool {
        let mut parallel = survey.listed_with(channel.peer);
        parallel.all(|other| {
            let settings = survey.policy.settings.channel(other.id, &other.peer);
            self.public.contains(&other.id) && settings.share != Some(false)
        })
    }

    /// Whether a need of this channel is offered to the group.
    pub(crate) fn takes_need(&self, survey: &Survey<'_>, channel: &LocalChannel) -> bool {
        self.offers(survey, channel) && !survey.only_takes_surplus(channel)
    }

    /// Whether loans can serve a need of this channel, even one that makes no bid.
    pub(crate) fn lends_for(&self, survey: &Survey<'_>, channel: &LocalChannel) -> bool {
        self.has_partners
            && self.support.of(channel.peer) == GroupSupport::Loans
            && !self.partners.trusted.is_empty()
            && !self.partners.revoked.contains(&channel.peer)
            && survey.policy.mode != Mode::Observe
            && survey.policy.effects(&channel.peer).finishes_requests
            && self.offers(survey, channel)
    }

    /// The maximum rate (ppm) and unspent cost (msat) approved for cycles into a channel.
    fn approved(&self, survey: &Survey<'_>, channel: &LocalChannel) -> Option<(u32, u64)> {
        let approval = survey.book.serving(channel.id, survey.node.now_s);
        let approval = approval.filter(|reservation| reservation.method == Method::Cycle)?;

        let left_msat = (self.costs.iter())
            .filter(|(peer, began_s, _)| *peer == channel.peer && *began_s >= approval.at_s)
            .fold(approval.max_cost_msat, |left, (_, _, cost_msat)| {
                left.saturating_sub(*cost_msat)
            });
        (left_msat >= 1_000).then_some((saturating_ppm(approval.max_ppm), left_msat))
    }
}

impl Bidding {
    /// Starts a pass: marks needs that remain after the leader's plans as unserved, and forgets
    /// expired quotes and channels that no longer have a need.
    pub(crate) fn begin(&mut self, terms: &GroupTerms, needy: &BTreeSet<u64>, now_s: u64) {
        self.unserved.extend(&terms.planned);
        self.unserved.retain(|id| needy.contains(id));
        self.searches.retain(|id, search| {
            needy.contains(id) && search.at_s.saturating_add(QUOTES_TTL_S) > now_s
        });
    }

    /// Whether the group's plans have left a channel's need to the node's own payments. In
    /// `suggest` mode this stays true in later passes, so that the proposal can await approval.
    pub(crate) fn is_released(&self, terms: &GroupTerms, mode: Mode, channel: u64) -> bool {
        let released = if mode == Mode::Suggest { &self.unserved } else { &terms.planned };
        released.contains(&channel)
    }

    pub(crate) fn has_route(&self, channel: u64) -> bool {
        self.searches.get(&channel).is_some_and(|search| !search.quotes.is_empty())
    }

    pub(crate) fn record_search(
        &mut self,
        channel: u64,
        results: &[Result<Quote, Reason>],
        now_s: u64,
    ) {
        let quotes = results.iter().flatten().cloned().collect();
        self.searches.insert(channel, SoloSearch { at_s: now_s, quotes });
    }

    /// The bids for a need, capped by the cost of rebalancing without the group; `None` until that
    /// cost is known.
    fn bids(&self, survey: &Survey<'_>, need: &Need) -> Option<[Tier; 2]> {
        let search = self.searches.get(&need.channel)?;
        let to_lone_quote = |quote: &Quote| {
            let cost_ppm =
                rate_ppm(quote.cost_msat.saturating_add(quote.loss_msat()), quote.amount_sat);
            LoneQuote::new(quote.amount_sat, saturating_ppm(cost_ppm), quote.probability_ppm)
        };

        let max_ppm = survey.policy.max_price_ppm(need, need.value_ppm());
        let quotes: Vec<_> = search.quotes.iter().map(to_lone_quote).collect();
        let bids = Tier::bids(need.amount_sat, saturating_ppm(max_ppm), &quotes);
        Some(survey.within_payback(bids, need))
    }

    /// The quotes to choose from for a need: a group cycle while the need is offered to the group,
    /// otherwise the other methods' quotes in `solo_quotes`. `None` if the operator has already
    /// approved a price for cycles.
    pub(crate) fn quotes_to_choose_from(
        &self,
        (survey, terms): (&Survey<'_>, &GroupTerms),
        (channel, need): (&LocalChannel, &Need),
        mut solo_quotes: Vec<Result<Quote, Reason>>,
    ) -> Option<Vec<Result<Quote, Reason>>> {
        let policy = &survey.policy;
        let id = need.channel;
        let has_partners =
            terms.has_partners && terms.support.of(channel.peer) != GroupSupport::None;
        // The group is no option without another member online, before the bids are known, or in
        // `observe` mode.
        let bids = self.bids(survey, need).filter(|_| has_partners);
        let Some(bids) = bids.filter(|_| policy.mode != Mode::Observe) else {
            return Some(solo_quotes);
        };

        if is_too_small(&bids, need, policy)
            && let Some(account) = survey.payback(need)
        {
            solo_quotes.insert(0, Err(Reason::Payback(account)));
            return Some(solo_quotes);
        }

        let has_route = policy.mode != Mode::Observe && self.has_route(id);
        let is_groups_turn = match (policy.mode, self.unserved.contains(&id)) {
            (_, false) => true,
            (Mode::Suggest, true) => !has_route,
            // Offer the need to the group again, except right after its plans left it unserved.
            (_, true) => has_route && !terms.planned.contains(&id),
        };
        if !is_groups_turn {
            let text = "the group's plans have left this need open".to_owned();
            solo_quotes.push(Err(Reason::Unavailable { method: Method::Cycle, text }));
            return Some(solo_quotes);
        }

        let cost = |tier: &Tier| tier.amount_sat.saturating_mul(tier.price_ppm.into()) / 1_000;
        let max_msat = bids.iter().map(cost).fold(0, u64::saturating_add);
        let quote = Quote::new(Method::Cycle, need.amount_sat, max_msat, max_msat);
        terms.approved(survey, channel).is_none().then(|| vec![Ok(quote)])
    }

    /// A channel's bids: in full in `act` mode, and up to the approved cost in `suggest` mode.
    fn paid_tiers(
        &self,
        survey: &Survey<'_>,
        terms: &GroupTerms,
        offered: &Offered<'_>,
    ) -> [Tier; 2] {
        let nothing = [NO_BID; 2];
        let Some(need) = offered.need else { return nothing };
        let Some(bids) = self.bids(survey, need) else { return nothing };
        if is_too_small(&bids, need, &survey.policy) {
            return nothing;
        }

        match (survey.policy.mode, terms.approved(survey, offered.channel)) {
            (Mode::Act, _) => bids,
            (Mode::Suggest, Some((max_ppm, mut left_msat))) => bids.map(|tier| {
                let tier = wanted_tier(tier.amount_sat, tier.price_ppm.min(max_ppm));
                let affordable_sat =
                    left_msat.saturating_mul(1_000) / u64::from(tier.price_ppm.max(1));
                let amount_sat = tier.amount_sat.min(affordable_sat);
                let cost_msat = amount_sat.saturating_mul(tier.price_ppm.into()) / 1_000;
                left_msat = left_msat.saturating_sub(cost_msat);
                wanted_tier(amount_sat, tier.price_ppm)
            }),
            _ => nothing,
        }
    }

    /// The node's offers for all channels that the group may use.
    pub(crate) fn offers(
        &self,
        survey: &Survey<'_>,
        terms: &GroupTerms,
        needs: &BTreeMap<u64, Need>,
    ) -> GroupOffers {
        let mut offers =
            GroupOffers { policy: Arc::clone(&survey.policy), ..GroupOffers::default() };
        let mut by_peer: BTreeMap<NodeKey, Vec<Offered<'_>>> = BTreeMap::new();
        for channel in &survey.node.channels {
            let state = survey.state_of(channel);
            let need = needs.get(&channel.id);
            offers.source_costs.insert(channel.id, survey.source_costs(&state));
            by_peer.entry(channel.peer).or_default().push(Offered { channel, state, need });
        }

        let mut unclaimed = BTreeMap::new();
        for (peer, parallel) in by_peer {
            let shared: Vec<_> =
                parallel.iter().filter(|offered| terms.offers(survey, offered.channel)).collect();
            if shared.is_empty() {
                continue;
            }
            let mut offer = Offer {
                channels: shared.iter().map(|offered| ChannelId(offered.channel.id)).collect(),
                local_sat: shared.iter().map(|offered| offered.channel.local_sat).sum(),
                capacity_sat: Some(shared.iter().map(|offered| offered.channel.capacity_sat).sum()),
                ..Offer::default()
            };

            // Forwarding is non-strict, so excluding one channel from sending or receiving excludes
            // all channels with its peer.
            let mut receives = survey.policy.mode != Mode::Observe && !terms.lends_only;
            let mut sends = receives;
            for Offered { state, .. } in &parallel {
                let settings = survey.policy.settings.channel(state.id, &state.peer);
                receives &= settings.check_target(state.id, state.height).is_ok();
                sends &= settings.check_source(state.id, state.height).is_ok();
            }

            let usable: Vec<_> = shared
                .into_iter()
                .filter(|offered| offered.state.online && !offered.state.stuck)
                .collect();
            if receives {
                self.offer_to_receive(survey, terms, &usable, &mut offer, &mut offers.bidding);
            } else {
                // Channels that may not receive make no bid. Adding them to `bidding` lets the next
                // plans mark their needs as unserved, after which the node may pay for them itself.
                let needy = usable.iter().filter(|offered| offered.need.is_some());
                offers.bidding.extend(needy.map(|offered| offered.channel.id));
            }
            if sends {
                offer.send = send_tiers(survey, terms, &usable).limited(terms.exposure_sat);
                unclaimed.insert(peer, unclaimed_sat(survey, &usable));
            }
            offers.peers.insert(peer, offer);
        }

        offers.urgent = offers.bidding.clone();
        offers.urgent.retain(|id| survey.requests_outbound(*id));

        let mut bidding = offers.bidding.iter().filter_map(|id| needs.get(id));
        // Under the goal `balance`, surplus local balance is given away only as loans to trusted
        // members.
        if !survey.policy.lends() && bidding.all(|need| need.origin == Origin::Target) {
            release_surplus_for_targets(&mut offers.peers, &unclaimed);
        }

        offers.lending = survey.lending_limits(terms, &offers, needs);
        offers.opens_only = terms.opens_only;
        offers
    }

    /// Sets the receiving side of one peer's offer: the bids first, then the free tiers. Adds the
    /// channels that bid to `bidding`.
    fn offer_to_receive(
        &self,
        survey: &Survey<'_>,
        terms: &GroupTerms,
        channels: &[&Offered<'_>],
        offer: &mut Offer,
        bidding: &mut BTreeSet<u64>,
    ) {
        let sum = |amount: &dyn Fn(&Offered<'_>) -> u64| {
            channels.iter().map(|offered| amount(offered)).sum::<u64>()
        };
        let local_sat = sum(&|offered| offered.state.local_sat + offered.state.pending_sat);
        let target_sat = sum(&|offered| survey.target_sat(&offered.state));
        let capacity_sat = sum(&|offered| offered.state.capacity_sat);
        let deficit_sat = target_sat.saturating_sub(local_sat);

        let mut paid = [None; 2];
        for offered in channels {
            let tiers = self.paid_tiers(survey, terms, offered);
            if tiers.iter().any(|tier| tier.amount_sat > 0) {
                bidding.insert(offered.channel.id);
            }
            paid.iter_mut().zip(tiers).for_each(|(all, tier)| merge(all, tier, u32::min));
        }
        let mut paid = paid.map(|tier| tier.unwrap_or(NO_BID));

        // Parallel channels share their peer's payback limit.
        let mut needs = channels.iter().filter_map(|offered| offered.need);
        if needs.clone().all(|need| survey.payback(need).is_some())
            && let Some(need) = needs.next()
        {
            paid = survey.within_payback(paid, need);
        }
        paid.sort_by_key(|tier| std::cmp::Reverse(tier.price_ppm));
        let paid = paid.into_iter().collect::<Tiers>().limited(deficit_sat);

        // Free cycles lower earnings, so they are requested only for a target set by the operator.
        let wanted = deficit_sat >= part(capacity_sat, survey.policy.band_ppm)
            && channels.iter().all(|offered| survey.has_target(&offered.state));
        let ceiling_sat = sum(&|offered| offered.ceiling_sat(survey, terms));
        let free = [
            Tier::new(deficit_sat.saturating_sub(paid.total_sat()), FREE_PPM, wanted),
            optional_tier(u64::MAX, FREE_PPM),
        ];
        let room_sat = ceiling_sat.saturating_sub(local_sat.saturating_add(paid.total_sat()));
        // A channel that is too new for a demand estimate accepts only a part of its capacity.
        let unproven_sat = sum(&|offered| offered.limit_sat(survey));
        let free = free.into_iter().collect::<Tiers>().limited(room_sat.min(unproven_sat));

        let max_sat = sum(&|offered| offered.state.can_receive_sat).min(terms.exposure_sat);
        offer.receive =
            paid.iter().copied().chain(free.iter().copied()).collect::<Tiers>().limited(max_sat);

        // Attach the quotes for rebalancing without the group, so that a cycle's savings can be
        // reported.
        let searches = channels.iter().filter_map(|offered| self.searches.get(&offered.channel.id));
        let to_tier =
            |quote: &Quote| wanted_tier(quote.amount_sat, saturating_ppm(quote.cost_ppm()));
        offer.lone = searches.flat_map(|search| &search.quotes).map(to_tier).collect();
    }
}

/// A channel that may be offered to the group, with its need in this pass.
struct Offered<'a> {
    channel: &'a LocalChannel,
    state: ChannelState,
    need: Option<&'a Need>,
}

impl Offered<'_> {
    /// The most that the channel offers in one direction, apart from bids. Lower if it is new.
    fn limit_sat(&self, survey: &Survey<'_>) -> u64 {
        let capacity_sat = self.state.capacity_sat;
        if self.is_unproven(survey) { part(capacity_sat, UNPROVEN_SHARE_PPM) } else { capacity_sat }
    }

    /// Whether the channel is too new for a demand estimate, and has no target set by the operator.
    fn is_unproven(&self, survey: &Survey<'_>) -> bool {
        // An unconfirmed channel's alias id encodes a future block, which gives an age of zero.
        let age = u64::from(self.state.height).saturating_sub(ChannelId(self.state.id).block());
        let period = survey.terms.demand_days.saturating_mul(BLOCKS_PER_DAY);
        age < u64::from(period) && !survey.has_target(&self.state)
    }

    /// The local balance up to which the channel accepts cycles for free. Beyond it, the inbound
    /// capacity is too valuable or the balance too far above the target.
    fn ceiling_sat(&self, survey: &Survey<'_>, terms: &GroupTerms) -> u64 {
        let target_sat = survey.target_sat(&self.state);
        let band_sat = if self.is_unproven(survey) {
            0
        } else {
            part(self.state.capacity_sat, terms.lend_band_ppm)
        };
        match survey.value(&self.state) {
            Ok(value) => {
                value.accepts_up_to_sat(target_sat).min(target_sat.saturating_add(band_sat))
            }
            Err(_) if survey.has_target(&self.state) => target_sat,
            Err(_) => 0,
        }
    }

    /// The asks for the surplus and for balance below the target; `None` without a valuation.
    fn send_tiers(&self, survey: &Survey<'_>, terms: &GroupTerms) -> Option<[Tier; 2]> {
        let policy = &survey.policy;
        let state = &self.state;
        let target_sat = survey.target_sat(state);
        let settings = policy.settings.channel(state.id, &state.peer);

        let mut default_floor_sat = part(state.capacity_sat, policy.unpriced_floor_ppm());
        // Unless the default floor is above the target, lower it as needed to let cycles use the
        // whole band below the target.
        if default_floor_sat <= target_sat {
            let band_sat = part(state.capacity_sat, terms.lend_band_ppm);
            default_floor_sat = default_floor_sat.min(target_sat.saturating_sub(band_sat));
        }
        let floor_sat = settings.floor_sat(state.capacity_sat).unwrap_or(default_floor_sat);

        let value = survey.value(state).ok()?;
        // Even a new channel can spare the balance that incoming forwards keep adding.
        let max_sat = state.can_send_sat.min(self.limit_sat(survey).max(value.inflow_sat));
        let above = |sat: u64| state.local_sat.saturating_sub(sat).min(max_sat);
        let surplus_sat = above(target_sat.max(floor_sat));
        let lends = self.need.is_none() && !self.is_unproven(survey);
        let lent_sat = if lends { above(floor_sat) - surplus_sat } else { 0 };

        let surplus_ppm = saturating_ppm(value.ask_ppm(state.local_sat, surplus_sat));
        let lent_ppm = saturating_ppm(value.ask_ppm(state.local_sat - surplus_sat, lent_sat));
        let wanted = survey.gives_surplus_away(state)
            && surplus_sat >= part(state.capacity_sat, policy.band_ppm);
        Some([
            Tier::new(surplus_sat, surplus_ppm, wanted),
            optional_tier(lent_sat, lent_ppm.max(terms.price_ppm).max(surplus_ppm)),
        ])
    }
}

/// The local balance with a peer that is surplus: not needed for expected forwards or a target, and
/// not recently paid for.
fn unclaimed_sat(survey: &Survey<'_>, channels: &[&Offered<'_>]) -> u64 {
    let claimed_sat = |offered: &&Offered<'_>| {
        let value = survey.value(&offered.state);
        value.map_or(offered.state.capacity_sat, |value| value.claimed_below_sat)
    };
    let local_sat: u64 = channels.iter().map(|offered| offered.state.local_sat).sum();
    local_sat.saturating_sub(channels.iter().map(claimed_sat).sum())
}

/// Offers surplus balance for free if our lowest ask exceeds half of our best bid, as the asks
/// would block cycles towards the operator's targets. Free offers to receive are then withdrawn, so
/// a cycle can take the surplus only by serving a target.
fn release_surplus_for_targets(
    offers: &mut BTreeMap<NodeKey, Offer>,
    unclaimed_sat: &BTreeMap<NodeKey, u64>,
) {
    let bids = offers.values().flat_map(|offer| offer.receive.iter());
    let best_bid_ppm = bids.map(|tier| tier.price_ppm).max().unwrap_or(0);
    let asks = offers.values().flat_map(|offer| offer.send.iter());
    let least_ask_ppm = asks.map(|tier| tier.price_ppm).min().unwrap_or(0);
    if best_bid_ppm == 0 || least_ask_ppm <= best_bid_ppm / 2 {
        return;
    }

    for (peer, offer) in offers {
        offer.receive = offer.receive.iter().copied().filter(|tier| tier.price_ppm > 0).collect();
        let free_sat = unclaimed_sat.get(peer).map_or(0, |sat| offer.send.total_sat().min(*sat));
        if free_sat > 0 {
            offer.send = [optional_tier(free_sat, FREE_PPM)].into_iter().collect();
        }
    }
}

/// Merges one channel's `tier` into `all`, the tier for its peer: the amounts are added, and
/// `choose_price` selects one of the two prices.
fn merge(all: &mut Option<Tier>, tier: Tier, choose_price: fn(u32, u32) -> u32) {
    if tier.amount_sat > 0 {
        let Tier { amount_sat, price_ppm, wanted, .. } =
            all.unwrap_or(optional_tier(0, tier.price_ppm));
        let price_ppm = choose_price(price_ppm, tier.price_ppm);
        *all = Some(Tier::new(amount_sat + tier.amount_sat, price_ppm, wanted || tier.wanted));
    }
}

/// The asks of all usable channels with one peer, merged.
fn send_tiers(survey: &Survey<'_>, terms: &GroupTerms, channels: &[&Offered<'_>]) -> Tiers {
    let mut merged = [None; 2];
    for tiers in channels.iter().filter_map(|offered| offered.send_tiers(survey, terms)) {
        merged.iter_mut().zip(tiers).for_each(|(all, tier)| merge(all, tier, u32::max));
    }

    // A channel's surplus is netted against the deficits of its parallel channels.
    let local_sat: u64 = channels.iter().map(|offered| offered.state.local_sat).sum();
    let target_sat: u64 = channels.iter().map(|offered| survey.target_sat(&offered.state)).sum();
    let [surplus, lent] = merged;
    // No balance below the target is offered while a parallel channel bids: the peer could buy on
    // one channel and sell on the other.
    let lent = lent.filter(|_| channels.iter().all(|offered| offered.need.is_none()));
    let surplus = surplus.into_iter().collect::<Tiers>();
    let surplus = surplus.limited(local_sat.saturating_sub(target_sat));
    surplus.iter().copied().chain(lent).collect()
}
