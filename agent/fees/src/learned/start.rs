//! Finds the channels whose sections enable learning, and the rate at which each one starts.
//!
//! A channel is *enrolled* if its section learns. Its *anchor* is the rate and balance from which
//! its learning begins, and a *sale* is an outgoing forward. The *initial* rate is the one that the
//! channel had when it was first seen.

use super::resume::{EarlierAgent, ResumedStart};
use crate::advice::{Advice, AdviceRequest, Adviser, SectionTerms};
use crate::evaluate::evaluate_advised;
use crate::learn::DAY_S;
use crate::learn::pricing::{Anchor, Tuning};
use crate::learn::traffic::ChannelDemand;
use crate::learning_start::LearningStart;
use crate::rules::Rules;
use crate::state::{Channel, Node, NodeState, UnsupportedFeature};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// The default of lnd and Core Lightning.
const DEFAULT_BASE_FEE_MSAT: i64 = 1_000;
/// If a section that does not learn has kept a rate for this long, learning restarts from that
/// rate. The delay keeps a section that applies only while a channel is empty from causing a
/// restart.
const SETTLED_RULE_S: i64 = 14 * DAY_S;
/// After this many days with enough balance to forward, `trial_min_forwards` no longer delays
/// learning.
const SILENT_DAYS: f64 = 7.0;

/// The point at which a channel's learning began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Start {
    /// The rate and the balance.
    pub anchor: Anchor,
    /// Whether the rate is an estimate, because the channel still had the node's default rate.
    pub is_estimated: bool,
    /// The section's `fee_ppm`. Learning begins again when that changes.
    pub configured_ppm: Option<u32>,
    /// Unix seconds.
    pub at_s: i64,
    /// The start at market rates, which is kept while any section uses one. `anchor` stays, so that
    /// the operator can return to it.
    pub market: Option<MarketStart>,
    /// A lower starting rate, which applies if an earlier agent had raised the initial one. It is
    /// set only if the initial rate was above what earlier sales had paid.
    pub resumed: Option<ResumedStart>,
}

/// The market rate when the operator chose it. It is estimated once, so that competitors cannot
/// steer it later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarketStart {
    /// The rate at half of the capacity.
    pub fee_ppm: u32,
    /// Unix seconds.
    pub at_s: i64,
}

impl Start {
    /// The market's anchor, unless the operator has set a rate since.
    pub(super) fn market_anchor(&self) -> Option<Anchor> {
        let market = self.market.filter(|market| market.at_s >= self.at_s)?;
        Some(Anchor::at_half(market.fee_ppm))
    }

    /// The key by which a peer's starts are ranked. A chosen rate outranks an estimate, and then a
    /// later start outranks an earlier one.
    pub(super) fn rank(&self) -> impl Ord + use<> {
        (!self.is_estimated, self.at_s, self.anchor.fee_ppm)
    }
}

/// The source of a rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RateOrigin {
    /// The channel had the rate when it was first seen.
    Initial,
    /// A rule that does not learn.
    Rule,
    /// The operator, or another tool.
    Foreign,
}

/// A channel's last rate that was not learned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperatorRate {
    /// The rate.
    pub fee_ppm: u32,
    /// The source of the rate.
    pub origin: RateOrigin,
    /// Unix seconds.
    pub at_s: i64,
}

/// The stored state that the learner needs besides the demand. The maps are by channel, unless
/// stated.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    /// The starts from earlier passes.
    pub starts: BTreeMap<u64, Start>,
    /// By peer: the start of its recently closed channel, anchored at that channel's last sales.
    pub closed_starts: BTreeMap<String, Start>,
    /// The last rates that were not learned. Without an entry, the present rate is the initial one.
    pub operator_rates: BTreeMap<u64, OperatorRate>,
    /// When each channel's policy last changed, in Unix seconds.
    pub changed_s: BTreeMap<u64, i64>,
    /// Whether reading other nodes' rates has failed. No market start is then estimated.
    pub lacks_competitors: bool,
    /// The time at which the history first recorded a channel, in Unix seconds.
    pub installed_s: Option<i64>,
    /// Whether another agent has managed the node before that.
    pub earlier_agent: EarlierAgent,
}

impl Memory {
    /// Adds the start of a closed channel, unless another with that peer outranks it.
    pub fn note_closed(&mut self, peer: String, start: Start) {
        let best = self.closed_starts.entry(peer).or_insert(start);
        *best = std::cmp::max_by_key(*best, start, Start::rank);
    }
}

/// An adviser that gives no advice, and only records the channels that it is asked about.
#[derive(Default)]
struct Enrollment(RefCell<BTreeMap<u64, (AdviceRequest, SectionTerms)>>);

impl Adviser for Enrollment {
    fn advise(&self, _: &AdviceRequest) -> Advice {
        Advice::Fallback { why: String::new() }
    }

    fn advise_section(&self, request: &AdviceRequest, terms: &SectionTerms) -> Advice {
        self.0.borrow_mut().insert(request.chan_id, (*request, *terms));
        self.advise(request)
    }
}

/// A channel whose section learns.
pub(super) struct Enrolled<'a> {
    pub(super) channel: &'a Channel,
    pub(super) request: AdviceRequest,
    pub(super) terms: SectionTerms,
    pub(super) operator_rate: OperatorRate,
}

/// The channels whose sections learn. They are found by evaluating the rules with an adviser that
/// only records its requests.
pub(super) fn enrolled<'a>(
    rules: &Rules,
    state: &'a NodeState,
    memory: &Memory,
) -> Vec<Enrolled<'a>> {
    let enrollment = Enrollment::default();
    if rules.learns() {
        evaluate_advised(rules, state, Some(&enrollment));
    }

    let sections = enrollment.0.into_inner();
    // The rate of a channel that is not in the graph is unknown, not zero.
    let listed = state.channels.iter().filter(|channel| !channel.switches.absent_from_graph);
    let enroll = |channel: &'a Channel| {
        let (request, terms) = *sections.get(&channel.chan_id)?;
        let initial = OperatorRate {
            fee_ppm: request.present_ppm,
            origin: RateOrigin::Initial,
            at_s: state.node.now,
        };
        let operator_rate = memory.operator_rates.get(&channel.chan_id).copied().unwrap_or(initial);
        Some(Enrolled { channel, request, terms, operator_rate })
    };
    listed.filter_map(enroll).collect()
}

/// Whether the next pass would use other nodes' rates, if the state had them.
pub fn needs_competitors(rules: &Rules, state: &NodeState, memory: &Memory) -> bool {
    enrolled(rules, state, memory).iter().any(|enrolled| {
        match memory.starts.get(&enrolled.channel.chan_id) {
            Some(start) => enrolled.starts_at_market() && start.market.is_none(),
            None => enrolled.starts_at_market() || enrolled.began_at_default(&state.node),
        }
    })
}

/// The highest-ranking start of each peer with which learning has begun.
pub(super) fn peer_starts<'a>(state: &'a NodeState, memory: &Memory) -> BTreeMap<&'a str, Start> {
    let mut starts: BTreeMap<&str, Start> = BTreeMap::new();
    for channel in &state.channels {
        let Some(start) = memory.starts.get(&channel.chan_id) else { continue };
        let best = starts.entry(&channel.remote_pubkey).or_insert(*start);
        *best = std::cmp::max_by_key(*best, *start, Start::rank);
    }
    starts
}

/// The median by capacity of other nodes' rates towards a peer.
fn competitors_ppm(node: &Node, peer: &str) -> Option<u32> {
    let alternatives = node.peers.get(peer)?.alternatives.as_ref()?;
    let mut enabled: Vec<_> = alternatives.iter().filter(|other| !other.disabled).collect();
    enabled.sort_by_key(|other| other.fee_ppm);
    let mut rest_sat = enabled.iter().map(|other| i128::from(other.capacity)).sum::<i128>() / 2;
    let median = enabled.into_iter().find(|other| {
        rest_sat -= i128::from(other.capacity);
        rest_sat <= 0
    })?;
    u32::try_from(median.fee_ppm).ok()
}

impl Enrolled<'_> {
    /// Whether the channel's initial rate is the node's default, which is 1 ppm for lnd, 10 for
    /// Core Lightning, and 0 for LDK.
    fn began_at_default(&self, node: &Node) -> bool {
        let is_lnd = !node.lacks.contains(&UnsupportedFeature::InboundFees);
        let defaults: &[u32] = if is_lnd { &[1] } else { &[0, 10] };
        self.operator_rate.origin == RateOrigin::Initial
            && defaults.contains(&self.operator_rate.fee_ppm)
    }

    /// Whether the channel still has the node's default rate. Sales at higher rates show that
    /// someone has lowered it on purpose.
    pub(super) fn has_default_rate(&self, node: &Node, demand: &ChannelDemand) -> bool {
        let base_msat = self.channel.local_policy.base_fee_msat.max(DEFAULT_BASE_FEE_MSAT);
        let default_fees_msat = f64::from(demand.forwards) * base_msat as f64
            + demand.sold_sat as f64 * f64::from(self.operator_rate.fee_ppm) / 1e3;
        // Senders may overpay a little.
        self.began_at_default(node) && demand.fees_msat as f64 <= 2.0 * default_fees_msat
    }

    /// Whether neither the node nor the section has a rate to start from.
    pub(super) fn needs_estimate(&self, node: &Node, demand: &ChannelDemand) -> bool {
        self.terms.rule_ppm.is_none() && self.has_default_rate(node, demand)
    }

    /// Whether learning starts at market rates. A configured `fee_ppm` takes precedence, even if
    /// the section inherits the market start.
    pub(super) fn starts_at_market(&self) -> bool {
        self.terms.start == LearningStart::MarketRates && self.terms.configured_ppm.is_none()
    }

    /// Estimates the market rate towards the peer.
    pub(super) fn market_start(&self, node: &Node, start: &Start, tuning: &Tuning) -> MarketStart {
        let competitors_ppm = competitors_ppm(node, &self.channel.remote_pubkey);
        let Anchor { fee_ppm, .. } = Anchor::estimated(tuning.market_ppm, competitors_ppm);
        MarketStart { fee_ppm, at_s: node.now.max(start.at_s) }
    }

    /// Whether the section gives no rate, and the operator's rate is still the one that was first
    /// seen.
    pub(super) fn has_initial_rate(&self) -> bool {
        self.terms.rule_ppm.is_none() && self.operator_rate.origin == RateOrigin::Initial
    }

    /// An anchor with this rate at the current balance.
    pub(super) fn anchor(&self, fee_ppm: u32) -> Anchor {
        let local_sat = self.channel.funds.local_balance.max(0).unsigned_abs();
        Anchor::new(fee_ppm, local_sat, self.request.capacity_sat)
    }

    /// Whether the section's `trial_min_*` keys still delay learning. They never do so for a
    /// channel that has sold half of its capacity, because it may never again have the balance to
    /// collect more data.
    pub(super) fn is_too_young(&self, demand: &ChannelDemand) -> bool {
        let SectionTerms { trial_hours, trial_forwards, .. } = self.terms;
        let has_few_forwards =
            demand.forwards < trial_forwards && demand.stocked_days < SILENT_DAYS;
        let has_sold_out = demand.sold_sat >= self.request.capacity_sat.div_ceil(2);
        (has_few_forwards || 24.0 * demand.stocked_days < trial_hours) && !has_sold_out
    }

    /// A new start, unless the earlier one still holds.
    pub(super) fn new_start(
        &self,
        node: &Node,
        demand: &ChannelDemand,
        earlier: Option<&Start>,
    ) -> Option<Start> {
        let OperatorRate { fee_ppm, origin, at_s } = self.operator_rate;
        let mut start_ppm = self.terms.rule_ppm.unwrap_or(fee_ppm);

        // While `fee_ppm` is unchanged, learning restarts only at a newer rate that was set outside
        // DEBAL, or that other rules have kept for long.
        if let Some(earlier) = earlier
            && earlier.configured_ppm == self.terms.configured_ppm
        {
            let is_settled = fee_ppm == self.request.present_ppm
                && node.now.saturating_sub(at_s) >= SETTLED_RULE_S;
            let replaces_start =
                origin == RateOrigin::Foreign || origin == RateOrigin::Rule && is_settled;
            if !replaces_start || at_s <= earlier.at_s {
                return None;
            }
            start_ppm = fee_ppm;
        }

        // Sales above the default rate normally show that the operator chose that default. They do
        // not if an earlier start had replaced it, because they were then made at learned rates.
        let was_replaced =
            earlier.is_some_and(|earlier| earlier.is_estimated || earlier.configured_ppm.is_some());
        let is_estimated = self.needs_estimate(node, demand)
            || was_replaced && self.has_initial_rate() && self.began_at_default(node);
        let anchor = if is_estimated {
            Anchor::for_default_rate(competitors_ppm(node, &self.channel.remote_pubkey))
        } else {
            self.anchor(start_ppm)
        };

        let configured_ppm = self.terms.configured_ppm;
        let mut market = earlier.and_then(|earlier| earlier.market);
        let start_s = node.now.max(at_s);
        // A changed `fee_ppm` alone does not replace a market start, because the channel may match
        // that section only briefly. Give the market start the new start's time, so that it still
        // applies.
        if let Some(market) = &mut market
            && (origin != RateOrigin::Foreign || at_s <= market.at_s)
            && earlier.is_some_and(|earlier| {
                earlier.configured_ppm != configured_ppm && earlier.market_anchor().is_some()
            })
        {
            market.at_s = start_s;
        }
        Some(Start { anchor, is_estimated, configured_ppm, at_s: start_s, market, resumed: None })
    }
}
