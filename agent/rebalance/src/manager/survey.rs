//! The inputs of a pass, and the verdict that explains its decision for each channel.

use crate::engine::held::HeldHtlcs;
use crate::engine::node::{LocalChannel, OpenHtlc};
use crate::manager::NodeSnapshot;
use crate::manager::advice::{Advice, Advisor};
use crate::manager::book::Pending;
use crate::manager::config::{Mode, Terms};
use crate::manager::demand::Discounts;
use crate::manager::lending::Corrections;
use crate::manager::partner_hops::PartnerHops;
use crate::manager::room::RoomRefusal;
use crate::manager::stalls::StalledChannel;
use crate::manager::value::{ChannelValue, InboundRates, Prices};
use debal_fees::learn::traffic::NodeDemand;
use debal_fees::learned::Curves;
use debal_fees::state::{Channel as FeeChannel, NodeState};
use debal_fees::worth::{Demand, Move, Valuation, Worth};
use debal_fees::{Rules, state};
use debal_liquidity::payback::Account;
use debal_liquidity::status::Obstacle;
use debal_liquidity::status::todo::{HeldBack, gain_text};
use debal_liquidity::{
    ChannelState, Method, Need, Origin, Policy, Proposal, Quote, Reason, Remaining, Request,
    Spending, choose, fee_text, part, rate_ppm, thousands,
};
use debal_types::{ChannelId, NodeKey};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The amount and expected earnings of a rebalance that a channel needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WantedRebalance {
    /// The amount, in sat.
    pub sat: u64,
    /// The channel's expected additional fee income.
    pub gain_msat: u64,
}

impl WantedRebalance {
    /// The expected additional income, in ppm of the amount.
    pub fn worth_ppm(&self) -> u64 {
        rate_ppm(self.gain_msat, self.sat)
    }
}

/// A pass's decision for one channel, with its reason.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// The stable, machine-readable reason code.
    pub code: &'static str,
    /// The human-readable explanation.
    pub text: String,
    /// The smallest change by the operator that would allow a rebalance.
    pub next: Option<String>,
    /// The amount that the channel can provide as a source, in sat.
    pub spare_sat: u64,
    /// The rebalance that the channel needs, if any.
    pub wanted: Option<WantedRebalance>,
    /// The expected daily forwarding volume in each direction.
    pub demand: Demand,
    /// The channel's fee rate under the fee rules, now and right after a rebalance, in ppm.
    pub fee_ppm: [i64; 2],
}

/// A pass's decision for one channel, as text and as typed values.
#[derive(Default)]
pub(crate) struct Assessment {
    pub(crate) verdict: Verdict,
    pub(crate) details: VerdictDetails,
}

/// The typed values that explain a pass's decision for one channel.
#[derive(Default)]
pub(crate) struct VerdictDetails {
    /// The rebalances that the fixed demand rule and the learned policy each recommend.
    pub(crate) advice: Option<Advice>,
    /// The channel's marginal value and ask; `None` if the fee rules cannot price the channel.
    pub(crate) prices: Option<Prices>,
    /// Whether something holds up a rebalance that the channel may need.
    pub(crate) blocked: bool,
    /// The exhausted budget that blocks the rebalance.
    pub(crate) exhausted: Option<Remaining>,
    /// The state of the payback limit, if that limit blocks the rebalance.
    pub(crate) payback: Option<Account>,
    /// The setting that the operator could change to allow the rebalance.
    pub(crate) obstacle: Option<Obstacle>,
    /// Set if the channel lacks inbound capacity, with the reason why no rebalance restores it.
    pub(crate) room: Option<RoomRefusal>,
    /// Set if the channel has stopped earning.
    pub(crate) stall: Option<StalledChannel>,
    /// Whether its fees keep the node from using a parallel channel in its place.
    pub(crate) has_unequal_fees: bool,
}

impl VerdictDetails {
    /// The channel's rebalance, if a setting holds it back.
    pub(crate) fn held_back(&self, channel: ChannelId, verdict: &Verdict) -> Option<HeldBack> {
        let WantedRebalance { sat, gain_msat } = verdict.wanted?;
        Some(HeldBack { channel, obstacle: self.obstacle.clone()?, amount_sat: sat, gain_msat })
    }
}

impl Assessment {
    fn set(&mut self, code: &'static str, text: String, next: Option<&str>) {
        self.verdict.code = code;
        self.verdict.text = text;
        self.verdict.next = next.map(str::to_owned);
    }

    /// Records in the verdict why no rebalance is made. The text lists all reasons; the first one
    /// determines the reason code and the suggested remedy.
    pub(crate) fn reject(&mut self, reasons: &[Reason]) {
        let Some(first) = reasons.first() else { return };
        let mut texts: Vec<String> = reasons.iter().map(ToString::to_string).collect();
        texts.dedup();
        let [_, fee_after_ppm] = self.verdict.fee_ppm;
        let remedy = first.remedy(fee_after_ppm.unsigned_abs());
        self.set(first.code(), texts.join("; "), remedy.as_deref());

        self.details.obstacle = Obstacle::of(first, fee_after_ppm.unsigned_abs());
        self.details.blocked = !matches!(
            first,
            Reason::Balanced { .. }
                | Reason::NoForwards { .. }
                | Reason::Disabled
                | Reason::FilledByReceipts
                | Reason::ParallelChannel
                | Reason::IrregularDemand { .. }
                | Reason::Sufficient { .. }
                | Reason::NotRequested { .. }
                | Reason::NoRequest { .. }
                | Reason::InProgress(_)
        );
        match first {
            Reason::Budget(remaining) => self.details.exhausted = Some(*remaining),
            Reason::Payback(account) => self.details.payback = Some(*account),
            _ => {}
        }
    }

    /// If the verdict advises raising a budget for a rebalance that loses money, appends a warning.
    fn warn_of_loss(&mut self, need: &Need, reason: Option<&Reason>, cost_ppm: u64) {
        let value_ppm = need.value_ppm();
        if let Some(next) = &mut self.verdict.next
            && matches!(reason, Some(Reason::Budget(_)))
            && cost_ppm > value_ppm
        {
            self.details.obstacle = None;
            *next += &format!(
                "; but the rebalance loses money: it costs {cost_ppm} ppm and earns {value_ppm} ppm"
            );
        }
    }

    /// Records in the verdict that the group's cycles are to serve the channel's need.
    pub(crate) fn left_to_cycles(&mut self) {
        self.set("members", "it waits for the group's cycles".to_owned(), None);
    }

    /// Records in a full channel's verdict why no rebalance makes room (inbound capacity) in it.
    pub(crate) fn refuse_room(&mut self, refusal: RoomRefusal) {
        let to = refusal.need.as_ref().map(|need| format!("a rebalance to {}: ", need.alias));
        let text =
            format!("customers lack room to come in; {}{}", to.unwrap_or_default(), refusal.reason);
        self.set(refusal.reason.code(), text, refusal.remedy().as_deref());
        self.details.blocked = true;
        self.details.room = Some(refusal);
    }

    /// Replaces this channel's verdict after it was chosen as the target of a rebalance that makes
    /// room in a full channel. Anything that blocked its own need is cleared.
    pub(crate) fn accept_for_room(&mut self, proposals: &[Proposal], policy: &Policy) {
        let Some(first) = proposals.first() else { return };
        let Need { amount_sat, value_msat, .. } = first.need;
        self.verdict.wanted = Some(WantedRebalance { sat: amount_sat, gain_msat: value_msat });
        self.details = VerdictDetails {
            blocked: false,
            exhausted: None,
            payback: None,
            obstacle: None,
            ..std::mem::take(&mut self.details)
        };
        self.accept(first, policy);
    }

    /// Records a chosen rebalance in the verdict, with what the mode still requires for it.
    fn accept(&mut self, proposal: &Proposal, policy: &Policy) {
        let mode = policy.mode;
        let automatic = mode != Mode::Observe && !policy.needs_approval(&proposal.quote);
        if proposal.quote.method == Method::Cycle && automatic {
            return self.left_to_cycles();
        }

        let mut text = proposal.summary();
        if proposal.gain_msat > 0 {
            text += &format!("; it earns {}", gain_text(proposal.gain_msat));
        }
        match mode {
            Mode::Observe => {
                let next = "rebalancing.mode = \"suggest\" asks for approval, \"act\" pays";
                self.set("observe", text, Some(next));
                self.details.blocked = true;
            }
            Mode::Suggest => {
                self.set("approval", text, Some("approve or decline it"));
                self.details.blocked = true;
            }
            Mode::Act => self.set("none", text, None),
        }
    }
}

/// `sat` as a percentage of `capacity_sat`, rounded down.
pub fn percent(sat: u64, capacity_sat: u64) -> u64 {
    sat.saturating_mul(100).checked_div(capacity_sat).unwrap_or(0)
}

/// Converts a channel to a [`ChannelState`], without its fee rate. `stuck` lists the channels with
/// a stuck HTLC.
pub fn channel_state(channel: &LocalChannel, height: u32, stuck: &BTreeSet<u64>) -> ChannelState {
    let mut state =
        ChannelState::new(channel.id, channel.peer, channel.capacity_sat, channel.local_sat);
    display_name(&channel.name).clone_into(&mut state.alias);
    state.pending_sat = channel.pending_sat();
    state.can_send_sat = channel.can_send_sat;
    state.can_receive_sat = channel.can_receive_sat;
    state.online = channel.usable;
    state.closing = channel.closing;
    state.stuck = stuck.contains(&channel.id);
    state.height = height;
    state
}

/// The channels that must not be rebalanced because of their pending HTLCs. `stuck` lists the
/// HTLCs that have been pending for too long.
pub(crate) fn held_channels(
    channels: &[LocalChannel],
    height: u32,
    stuck: &[Pending],
) -> BTreeSet<u64> {
    let is_excluded = |channel: &&LocalChannel| {
        let held: BTreeSet<OpenHtlc> = (stuck.iter().filter(|htlc| htlc.channel == channel.id))
            .map(|&Pending { incoming, sat, expiry, .. }| OpenHtlc { incoming, sat, expiry })
            .collect();
        HeldHtlcs::find(channel, height, |htlc| held.contains(htlc)).is_some()
    };
    channels.iter().filter(is_excluded).map(|channel| channel.id).collect()
}

/// A channel's target balance: the operator's own for it, or else the policy's share of capacity.
pub(crate) fn target_sat(policy: &Policy, channel: &ChannelState) -> u64 {
    let settings = policy.settings.channel(channel.id, &channel.peer);
    let default_sat = || part(channel.capacity_sat, policy.target_ppm);
    settings.target_sat(channel.capacity_sat).unwrap_or_else(default_sat)
}

/// The inputs of one pass.
pub(crate) struct Survey<'a> {
    pub(crate) terms: &'a Terms,
    pub(crate) policy: Arc<Policy>,
    pub(crate) node: &'a NodeSnapshot,
    pub(crate) valuation: Valuation<'a>,
    pub(crate) state: &'a NodeState,
    fee_channels: BTreeMap<u64, &'a FeeChannel>,
    channels_by_peer: BTreeMap<NodeKey, Vec<&'a LocalChannel>>,
    /// The node's demand. Without a history, it is estimated from `state` on first use.
    demand: OnceCell<Arc<NodeDemand>>,
    mean_rate_ppm: OnceCell<u64>,
    pub(crate) discounts: Discounts,
    /// Whether each channel would be disabled even at its target balance; computed on first use.
    disabled: BTreeMap<u64, OnceCell<bool>>,
    pub(crate) book: Spending,
    stuck: BTreeSet<u64>,
    pub(crate) advisor: Arc<Advisor>,
    pub(crate) inbound: InboundRates,
    pub(crate) requests: BTreeSet<Request>,
    /// Requests caused only by the node's own payments. They are reported, but create no need.
    pub(crate) own_requests: BTreeSet<Request>,
    /// The channels whose requests stay open because a rebalance filled them only in part.
    pub(crate) unfinished_requests: BTreeSet<u64>,
    /// Each channel's settled outgoing volume, from a longer history than `state` has.
    pub(crate) sales_sat: BTreeMap<u64, u64>,
    /// Whether the node's own payments are still loading. Nothing is bought or offered meanwhile.
    pub(crate) awaits_records: bool,
    pub(crate) partner_hops: PartnerHops,
    /// Whether the journal has a circular payment that has not ended.
    pub(crate) has_open_payments: bool,
    pub(crate) stuck_cycles: Vec<debal_protocol::cycles::Attempt>,
    /// By peer: the progress of the group's cycles on the node's open request.
    pub(crate) corrections: Corrections,
    /// The forecast time to depletion of each channel that forwards are draining.
    pub(crate) times_to_depletion: BTreeMap<u64, Duration>,
    /// Each channel's valuation, computed on first use. Set `advisor` before reading it.
    values: BTreeMap<u64, OnceCell<Result<ChannelValue, Reason>>>,
}

impl<'a> Survey<'a> {
    pub(crate) fn new(
        terms: &'a Terms,
        policy: Arc<Policy>,
        node: &'a NodeSnapshot,
        (rules, state): (&'a Rules, &'a NodeState),
        book: Spending,
        stuck: BTreeSet<u64>,
    ) -> Self {
        let fee_channels =
            state.channels.iter().map(|channel| (channel.chan_id, channel)).collect();
        let values = node.channels.iter().map(|channel| (channel.id, OnceCell::new())).collect();

        let mut channels_by_peer: BTreeMap<NodeKey, Vec<&LocalChannel>> = BTreeMap::new();
        for channel in &node.channels {
            channels_by_peer.entry(channel.peer).or_default().push(channel);
        }

        Self {
            terms,
            policy,
            node,
            valuation: Valuation::new(rules, state),
            state,
            fee_channels,
            channels_by_peer,
            demand: OnceCell::new(),
            mean_rate_ppm: OnceCell::new(),
            discounts: Discounts::new(state),
            disabled: node.channels.iter().map(|channel| (channel.id, OnceCell::new())).collect(),
            book,
            stuck,
            advisor: Arc::default(),
            inbound: InboundRates::new(state, terms.demand_days),
            requests: BTreeSet::new(),
            own_requests: BTreeSet::new(),
            unfinished_requests: BTreeSet::new(),
            sales_sat: BTreeMap::new(),
            awaits_records: false,
            partner_hops: PartnerHops::default(),
            has_open_payments: false,
            stuck_cycles: Vec::new(),
            corrections: Corrections::new(),
            times_to_depletion: BTreeMap::new(),
            values,
        }
    }

    /// Sets the demand estimated from the node's history, and the learned fee curves.
    pub(crate) fn with_history(self, demand: Option<Arc<NodeDemand>>, curves: &'a Curves) -> Self {
        Self {
            valuation: self.valuation.with_curves(curves),
            demand: demand.map(OnceCell::from).unwrap_or_default(),
            ..self
        }
    }

    /// The node's channels with one peer.
    pub(crate) fn listed_with(&self, peer: NodeKey) -> impl Iterator<Item = &'a LocalChannel> {
        self.channels_by_peer.get(&peer).into_iter().flatten().copied()
    }

    pub(crate) fn demand(&self) -> &NodeDemand {
        let from_state = || debal_fees::demand::estimate(self.state, self.terms.demand_days);
        self.demand.get_or_init(|| Arc::new(from_state()))
    }

    /// The mean rate that the node's forwards have earned.
    pub(crate) fn mean_rate_ppm(&self) -> u64 {
        *self.mean_rate_ppm.get_or_init(|| self.demand().mean_rate_ppm())
    }

    /// Whether a channel would be disabled even at its target balance.
    pub(crate) fn stays_disabled(&self, id: u64) -> bool {
        let is_disabled = || {
            self.node.channel(id).is_some_and(|channel| {
                self.valuation.stays_disabled(id, self.target_sat(&self.state_of(channel)))
            })
        };
        self.disabled.get(&id).is_some_and(|cell| *cell.get_or_init(is_disabled))
    }

    /// The valuation of a channel, or why it has none.
    pub(crate) fn value(&self, channel: &ChannelState) -> Result<&ChannelValue, Reason> {
        let cell = self.values.get(&channel.id).ok_or(Reason::PolicyUnknown)?;
        cell.get_or_init(|| self.appraise(channel)).as_ref().map_err(Clone::clone)
    }

    pub(crate) fn fee_ppm_at(&self, id: u64, local_sat: u64) -> Result<u64, Reason> {
        self.valuation
            .fee_ppm_at(id, local_sat)
            .map_err(|error| Reason::BadRules(error.to_string()))
    }

    pub(crate) fn target_sat(&self, channel: &ChannelState) -> u64 {
        target_sat(&self.policy, channel)
    }

    /// Whether the operator has set a target that applies regardless of demand.
    pub(crate) fn has_target(&self, channel: &ChannelState) -> bool {
        let settings = self.policy.settings.channel(channel.id, &channel.peer);
        self.policy.enforce_target || settings.target_sat(channel.capacity_sat).is_some()
    }

    pub(crate) fn fee_rate_ppm(&self, id: u64) -> Option<i64> {
        self.fee_channels.get(&id).map(|channel| channel.local_policy.fee_ppm)
    }

    /// Whether the node's graph lacks our policy, so that no route can be built over the channel.
    fn is_outside_graph(&self, id: u64) -> bool {
        self.fee_channels.get(&id).is_none_or(|channel| channel.switches.absent_from_graph)
    }

    pub(crate) fn local_policy(&self, id: u64) -> Option<state::Policy> {
        self.fee_channels.get(&id).map(|channel| channel.local_policy)
    }

    pub(crate) fn is_private(&self, id: u64) -> bool {
        self.fee_channels.get(&id).is_some_and(|listed| listed.private)
    }

    pub(crate) fn peer_policy(&self, id: u64) -> Option<state::Policy> {
        self.fee_channels.get(&id)?.remote_policy
    }

    /// A channel's state, less the liquidity that is reserved for the node's own payments.
    pub(crate) fn state_of(&self, channel: &LocalChannel) -> ChannelState {
        let mut state = channel_state(channel, self.node.info.height, &self.stuck);
        if self.channels_by_peer.get(&channel.peer).is_some_and(|parallel| parallel.len() > 1) {
            state.alias = format!("{} ({})", state.alias, debal_types::ChannelId(channel.id));
        }
        state.fee_rate_ppm = self.fee_rate_ppm(channel.id).unwrap_or(0).unsigned_abs();
        self.own_flows(&state).withhold(&mut state);
        state
    }

    /// The value of moving `sat` into a channel, or out of it if negative.
    pub(crate) fn worth(&self, chan_id: u64, sat: i64) -> Result<Worth, String> {
        // To avoid overstating the gain, use a low demand estimate for a channel that receives, and
        // the mean for one that sends.
        let demand =
            if sat > 0 { self.dependable_demand(chan_id) } else { self.expected_demand(chan_id) };
        let horizon_h = self.terms.horizon_h;
        let change = Move { chan_id, amount_msat: sat.saturating_mul(1_000), demand, horizon_h };
        let mut worth = self.valuation.worth(&change).map_err(|error| error.to_string())?;

        // Cap a receiving channel's gain at the rate that its forwards have actually paid.
        if let Some(ppm) = self.proven_rate_ppm(chan_id).filter(|_| sat > 0) {
            let sold_msat = worth.served_after_msat.saturating_sub(worth.served_before_msat);
            let proven_msat = signed(part(
                sold_msat.max(0).unsigned_abs(),
                u32::try_from(ppm).unwrap_or(u32::MAX),
            ));
            worth.gain_msat = worth.gain_msat.min(proven_msat);
            worth.gain_ppm = worth.gain_ppm.min(proven_msat.saturating_mul(1_000) / sat);
        }
        Ok(worth)
    }

    /// A channel's need, or a verdict that says why it has none.
    pub(crate) fn assess(&self, channel: &LocalChannel) -> (Assessment, Option<Need>) {
        let state = self.state_of(channel);
        let mut verdict = Verdict {
            spare_sat: if self.is_outside_graph(channel.id) {
                0
            } else {
                self.policy.spare_sat(&state, self.policy.origin(channel.id, &channel.peer))
            },
            demand: self.expected_demand(channel.id),
            fee_ppm: [self.fee_rate_ppm(channel.id).unwrap_or(0); 2],
            ..Verdict::default()
        };

        let prices = self.value(&state).ok().map(|value| value.prices(state.local_sat));
        let has_unequal_fees = self.has_unequal_fees(channel);
        let mut details = VerdictDetails { prices, has_unequal_fees, ..VerdictDetails::default() };

        let need = self.need(&state, &mut verdict, &mut details.advice);
        verdict.wanted = need
            .as_ref()
            .ok()
            .map(|need| WantedRebalance { sat: need.amount_sat, gain_msat: need.value_msat });
        let mut assessment = Assessment { verdict, details };
        let need = need.map_err(|reason| assessment.reject(&[reason])).ok();
        (assessment, need)
    }

    /// Chooses among the quotes of all methods, and writes the result into the verdict.
    pub(crate) fn decide(
        &self,
        channel: &LocalChannel,
        need: &Need,
        results: Vec<Result<Quote, Reason>>,
        assessment: &mut Assessment,
    ) -> Vec<Proposal> {
        let lowest_ppm = results.iter().flatten().map(Quote::cost_ppm).min().unwrap_or(0);
        match self.choose(channel, need, results, assessment) {
            Ok(proposals) => {
                if let Some(first) = proposals.first() {
                    assessment.accept(first, &self.policy);
                }
                proposals
            }
            Err(reasons) => {
                assessment.reject(&reasons);
                assessment.warn_of_loss(need, reasons.first(), lowest_ppm);
                Vec::new()
            }
        }
    }

    /// The proposals that the quotes justify, or else the reasons against all of them.
    pub(crate) fn choose(
        &self,
        channel: &LocalChannel,
        need: &Need,
        results: Vec<Result<Quote, Reason>>,
        assessment: &Assessment,
    ) -> Result<Vec<Proposal>, Vec<Reason>> {
        let quotes = results.iter().flatten().cloned().collect();
        let chosen = choose(need, quotes, &self.policy, &self.book, self.node.now_s);
        let refusals = results.into_iter().filter_map(Result::err);
        let mut proposals =
            chosen.map_err(|reasons| reasons.into_iter().chain(refusals).collect::<Vec<_>>())?;

        for proposal in &mut proposals {
            proposal.why = self.justify(channel, &assessment.verdict, proposal);
        }
        Ok(proposals)
    }

    /// The reason for a proposal, as the operator reads it.
    fn justify(&self, channel: &LocalChannel, verdict: &Verdict, proposal: &Proposal) -> String {
        let share = percent(channel.local_sat, channel.capacity_sat);
        let balance = format!("Local balance with {} is {share} %", proposal.need.alias);
        if let Some(source) = proposal.quote.source.as_ref().filter(|_| proposal.need.makes_room) {
            let gain = fee_text(proposal.gain_msat);
            return format!(
                "The channel with {} is too full for the customers who come in by it. The \
                 rebalance earns {gain} only if they keep coming",
                source.alias
            );
        }
        if self.only_takes_surplus(channel) {
            return format!("{balance}, and a full channel requests inbound capacity");
        }
        if proposal.need.origin == Origin::Target {
            return format!(
                "{balance}, {} sat below your target",
                thousands(proposal.need.amount_sat)
            );
        }
        if self.needs_trial(channel.id) {
            return format!(
                "{balance}. All its sales fell on one day long ago, so this is a trial"
            );
        }

        let demand = thousands(verdict.demand.out_msat_per_day / 1_000);
        let gain = fee_text(proposal.gain_msat);
        let value = if self.advisor.decides() {
            format!("The learned policy values the rebalance at up to {gain}")
        } else {
            format!("The rebalance earns {gain} only if that demand lasts")
        };
        format!("{balance}; demand is {demand} sat a day. {value}")
    }
}

/// A peer's alias, or a placeholder if it is blank.
pub fn display_name(name: &str) -> &str {
    if name.trim().is_empty() { "an unnamed peer" } else { name }
}

/// A saturating conversion. Real channel amounts are far below 2^63.
pub(crate) fn signed(sat: u64) -> i64 {
    i64::try_from(sat).unwrap_or(i64::MAX)
}

/// Replaces the aliases of zero-conf channels in the fee rules' state with their confirmed ids,
/// which the graph and the route search use. `known` has the ids under which the pass lists the
/// node's channels.
pub fn use_confirmed_ids(state: &mut NodeState, known: &BTreeSet<u64>) {
    let renamed: Vec<(u64, u64)> = state
        .channels
        .iter()
        .filter(|channel| !known.contains(&channel.chan_id))
        .filter_map(|channel| Some((channel.chan_id, channel.switches.confirmed_id?)))
        .filter(|(_, confirmed)| known.contains(confirmed))
        .collect();
    if renamed.is_empty() {
        return;
    }

    let confirm = |id: &mut u64| {
        if let Some((_, confirmed)) = renamed.iter().find(|(alias, _)| *alias == *id) {
            *id = *confirmed;
        }
    };
    for channel in &mut state.channels {
        confirm(&mut channel.chan_id);
    }
    for forward in &mut state.node.forwards {
        confirm(&mut forward.chan_id_in);
        confirm(&mut forward.chan_id_out);
    }
    for failed in &mut state.node.failed_forwards {
        confirm(&mut failed.chan_id_out);
    }
}
