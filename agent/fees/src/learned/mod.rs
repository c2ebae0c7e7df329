//! Learned fees: the adviser of the sections that set `learning_enabled`.
//!
//! It follows from the rules, the state, the demand and the [`Memory`] alone. The fee manager and
//! the benchmarks differ only in where they keep these.

mod explain;
#[cfg(test)]
mod tests;

use crate::advice::{Advice, Adviser, Ask, SectionTerms};
use crate::evaluate::evaluate_advised;
use crate::rules::Rules;
use crate::state::{Channel, Lack, Node, NodeState};
use debal_fees_learn::DAY_S;
use debal_fees_learn::pricing::{Anchor, AnchoredChannel, Peer, RateCurve, rate_curves};
use debal_fees_learn::traffic::{ChannelDemand, NodeDemand};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// A rate that was set outside DEBAL stays for this long.
const FOREIGN_HOLD_S: i64 = DAY_S;
/// A rate that other rules have kept for this long replaces the one at which learning once began.
/// A section that applies only while a channel is empty must not do that.
const SETTLED_RULE_S: i64 = 14 * DAY_S;
/// With so many days in stock, `trial_min_forwards` no longer holds learning up.
const SILENT_DAYS: f64 = 7.0;

/// Where a channel's learning began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Start {
    /// The rate and the balance.
    pub anchor: Anchor,
    /// Whether the rate replaces the node's default.
    pub is_estimated: bool,
    /// The section's `fee_ppm`. Learning begins again when that changes.
    pub configured_ppm: Option<u32>,
    /// Unix seconds.
    pub at_s: i64,
}

impl Start {
    /// Among a peer's channels, the operator's latest rate counts.
    fn rank(&self) -> impl Ord + use<> {
        (!self.is_estimated, self.at_s, self.anchor.fee_ppm)
    }
}

/// Who has set a rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RateOrigin {
    /// The channel had it when it was first seen.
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
    /// Who has set it.
    pub origin: RateOrigin,
    /// Unix seconds.
    pub at_s: i64,
}

/// What the learner needs of the past besides the demand, by channel.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    /// As an earlier pass has left them.
    pub starts: BTreeMap<u64, Start>,
    /// Without an entry, the present rate is the initial one.
    pub operator_rates: BTreeMap<u64, OperatorRate>,
}

/// By channel: the highest rate that a recent rebalance into it has cost.
pub type RefillCosts = BTreeMap<u64, u32>;

/// The learned rate of one channel at each of its balances.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ChannelCurve {
    peer: RateCurve,
    /// The local balance of the peer's other channels.
    parallel_sat: f64,
}

impl ChannelCurve {
    pub(crate) fn ppm_at(&self, local_sat: f64) -> u32 {
        self.peer.ppm_at(self.parallel_sat + local_sat).round() as u32
    }
}

/// By channel.
pub type Curves = BTreeMap<u64, ChannelCurve>;

/// The learner's decisions of one pass.
#[derive(Clone, Debug, Default)]
pub struct LearnedFees {
    advice: BTreeMap<u64, Advice>,
    /// For the valuation.
    pub curves: Curves,
    /// The starts that are new in this pass. The caller keeps them for the next.
    pub new_starts: BTreeMap<u64, Start>,
}

impl Adviser for LearnedFees {
    fn advise(&self, ask: &Ask) -> Advice {
        let unknown = || Advice::Fallback { why: explain::UNKNOWN.to_owned() };
        self.advice.get(&ask.chan_id).cloned().unwrap_or_else(unknown)
    }
}

/// Finds the channels whose sections learn.
#[derive(Default)]
struct Enrollment(RefCell<BTreeMap<u64, (Ask, SectionTerms)>>);

impl Adviser for Enrollment {
    fn advise(&self, _: &Ask) -> Advice {
        Advice::Fallback { why: String::new() }
    }

    fn advise_section(&self, ask: &Ask, terms: &SectionTerms) -> Advice {
        self.0.borrow_mut().insert(ask.chan_id, (*ask, *terms));
        self.advise(ask)
    }
}

/// A channel whose section learns.
struct Enrolled<'a> {
    channel: &'a Channel,
    ask: Ask,
    terms: SectionTerms,
    operator_rate: OperatorRate,
}

fn enrolled<'a>(rules: &Rules, state: &'a NodeState, memory: &Memory) -> Vec<Enrolled<'a>> {
    let enrollment = Enrollment::default();
    if rules.learns() {
        evaluate_advised(rules, state, Some(&enrollment));
    }
    let sections = enrollment.0.into_inner();
    // Such a channel's rate is unknown, not zero.
    let listed = state.channels.iter().filter(|channel| !channel.switches.absent_from_graph);
    let enroll = |channel: &'a Channel| {
        let (ask, terms) = *sections.get(&channel.chan_id)?;
        let initial = OperatorRate {
            fee_ppm: ask.present_ppm,
            origin: RateOrigin::Initial,
            at_s: state.node.now,
        };
        let operator_rate = memory.operator_rates.get(&channel.chan_id).copied().unwrap_or(initial);
        Some(Enrolled { channel, ask, terms, operator_rate })
    };
    listed.filter_map(enroll).collect()
}

/// Whether the next pass would use other nodes' rates, if the state had them.
#[must_use]
pub fn needs_competitors(rules: &Rules, state: &NodeState, memory: &Memory) -> bool {
    let is_new = |channel: &Channel| !memory.starts.contains_key(&channel.chan_id);
    state.channels.iter().any(is_new)
        && enrolled(rules, state, memory)
            .iter()
            .any(|enrolled| is_new(enrolled.channel) && enrolled.has_default_rate(&state.node))
}

/// The start that counts for each peer with which learning has begun.
fn peer_starts<'a>(state: &'a NodeState, memory: &Memory) -> BTreeMap<&'a str, Start> {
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
    let mut open: Vec<_> = alternatives.iter().filter(|other| !other.disabled).collect();
    open.sort_by_key(|other| other.fee_ppm);
    let mut rest_sat = open.iter().map(|other| i128::from(other.capacity)).sum::<i128>() / 2;
    let median = open.into_iter().find(|other| {
        rest_sat -= i128::from(other.capacity);
        rest_sat <= 0
    })?;
    u32::try_from(median.fee_ppm).ok()
}

impl Enrolled<'_> {
    /// Whether nobody has chosen its rate: lnd's default is 1 ppm, Core Lightning's 10, LDK's 0.
    fn has_default_rate(&self, node: &Node) -> bool {
        let is_lnd = !node.lacks.contains(&Lack::InboundFees);
        let defaults: &[u32] = if is_lnd { &[1] } else { &[0, 10] };
        self.has_initial_rate() && defaults.contains(&self.operator_rate.fee_ppm)
    }

    fn has_initial_rate(&self) -> bool {
        self.terms.rule_ppm.is_none() && self.operator_rate.origin == RateOrigin::Initial
    }

    /// A rate at the present balance.
    fn anchor(&self, fee_ppm: u32) -> Anchor {
        let local_sat = self.channel.funds.local_balance.max(0).unsigned_abs();
        Anchor::new(fee_ppm, local_sat, self.ask.capacity_sat)
    }

    /// Whether the section's `trial_min_*` keys still hold learning up. They never do so for a
    /// channel that has sold half of its capacity, because it may never be in stock again.
    fn is_too_young(&self, demand: &ChannelDemand) -> bool {
        let SectionTerms { trial_hours, trial_forwards, .. } = self.terms;
        let has_few = demand.forwards < trial_forwards && demand.stocked_days < SILENT_DAYS;
        let has_sold_out = demand.sold_sat >= self.ask.capacity_sat.div_ceil(2);
        (has_few || 24.0 * demand.stocked_days < trial_hours) && !has_sold_out
    }

    /// A new start, unless the earlier one still holds.
    fn new_start(&self, node: &Node, earlier: Option<&Start>) -> Option<Start> {
        let OperatorRate { fee_ppm, origin, at_s } = self.operator_rate;
        let mut start_ppm = self.terms.rule_ppm.unwrap_or(fee_ppm);
        if let Some(earlier) = earlier
            && earlier.configured_ppm == self.terms.configured_ppm
        {
            let is_settled =
                fee_ppm == self.ask.present_ppm && node.now.saturating_sub(at_s) >= SETTLED_RULE_S;
            let replaces =
                origin == RateOrigin::Foreign || origin == RateOrigin::Rule && is_settled;
            if !replaces || at_s <= earlier.at_s {
                return None;
            }
            start_ppm = fee_ppm;
        }
        let is_estimated = self.has_default_rate(node);
        let anchor = if is_estimated {
            Anchor::for_default_rate(competitors_ppm(node, &self.channel.remote_pubkey))
        } else {
            self.anchor(start_ppm)
        };
        let configured_ppm = self.terms.configured_ppm;
        Some(Start { anchor, is_estimated, configured_ppm, at_s: node.now.max(at_s) })
    }
}

/// A channel whose rate is learned in this pass.
struct Learning<'a> {
    enrolled: Enrolled<'a>,
    demand: &'a ChannelDemand,
    start: Start,
}

/// The learning channels with one peer.
struct PeerChannels<'a>(Vec<Learning<'a>>);

impl PeerChannels<'_> {
    fn highest(&self, of: impl Fn(&Ask) -> u32) -> u32 {
        self.0.iter().map(|channel| of(&channel.enrolled.ask)).max().unwrap_or(0)
    }

    fn start(&self) -> Option<Start> {
        self.0.iter().map(|channel| channel.start).max_by_key(Start::rank)
    }

    /// Each section applies its own limits again, so conflicting ones still hold.
    fn limits(&self) -> RangeInclusive<u32> {
        let max_ppm = self.0.iter().map(|channel| channel.enrolled.ask.max_fee_ppm).min();
        self.highest(|ask| ask.min_fee_ppm)..=max_ppm.unwrap_or(u32::MAX)
    }

    fn peer(&self, costs: &RefillCosts) -> Peer<'_> {
        let fee_ppm = self.start().map_or(0, |start| start.anchor.fee_ppm);
        let channels = self.0.iter().map(|channel| AnchoredChannel {
            demand: channel.demand,
            anchor: Anchor { fee_ppm, ..channel.start.anchor },
        });
        let cost_ppm = self.highest(|ask| costs.get(&ask.chan_id).copied().unwrap_or(0));
        Peer {
            channels: channels.collect(),
            min_ppm: *self.limits().start(),
            replacement_ppm: (cost_ppm > 0).then_some(cost_ppm),
        }
    }

    fn advice(&self, curve: &RateCurve, now_s: i64) -> Advice {
        let rates = self.0.iter().map(|channel| channel.enrolled.operator_rate);
        let foreign = rates.filter(|rate| rate.origin == RateOrigin::Foreign);
        if let Some(rate) = foreign.max_by_key(|rate| rate.at_s)
            && self.start().is_some_and(|start| start.anchor.fee_ppm == rate.fee_ppm)
            && (0..FOREIGN_HOLD_S).contains(&now_s.saturating_sub(rate.at_s))
        {
            return Advice::Fee { fee_ppm: rate.fee_ppm, why: explain::held(rate.fee_ppm) };
        }
        // lnd's senders price a hop at the highest rate of its channels.
        let present_ppm = self.highest(|ask| ask.present_ppm);
        let fee_ppm = curve.next_ppm(present_ppm, &self.limits());
        let sentence = explain::Sentence {
            curve,
            is_estimated: self.start().is_some_and(|start| start.is_estimated),
            channels: self.0.len(),
            limits: self.limits(),
            fee_ppm,
        };
        Advice::Fee { fee_ppm, why: sentence.to_string() }
    }
}

impl LearnedFees {
    /// Decides the rate of every channel whose section learns.
    #[must_use]
    pub fn new(
        rules: &Rules,
        state: &NodeState,
        demand: &NodeDemand,
        memory: &Memory,
        costs: &RefillCosts,
    ) -> Self {
        let node = &state.node;
        let mut learned = Self::default();
        let peer_starts = peer_starts(state, memory);
        let mut by_peer: BTreeMap<&str, Vec<Learning<'_>>> = BTreeMap::new();
        for enrolled in enrolled(rules, state, memory) {
            let id = enrolled.channel.chan_id;
            let Some(demand) = demand.channel(id) else { continue };
            let earlier = memory.starts.get(&id);
            if earlier.is_none()
                && enrolled.is_too_young(demand)
                && !enrolled.has_default_rate(node)
            {
                let why = explain::too_young(demand, &enrolled.terms);
                learned.advice.insert(id, Advice::Fallback { why });
                continue;
            }
            let mut new_start = enrolled.new_start(node, earlier);
            // A peer can open a channel at any time. Its initial rate is not the operator's word
            // on the channels that this peer already has.
            if let Some(start) = &mut new_start
                && earlier.is_none()
                && enrolled.has_initial_rate()
                && let Some(older) = peer_starts.get(enrolled.channel.remote_pubkey.as_str())
            {
                let anchor = enrolled.anchor(older.anchor.fee_ppm);
                *start = Start { anchor, configured_ppm: start.configured_ppm, ..*older };
            }
            learned.new_starts.extend(new_start.map(|start| (id, start)));
            let Some(start) = new_start.or(earlier.copied()) else { continue };
            let channels = by_peer.entry(&enrolled.channel.remote_pubkey).or_default();
            channels.push(Learning { enrolled, demand, start });
        }
        let by_peer: Vec<PeerChannels<'_>> = by_peer.into_values().map(PeerChannels).collect();
        let peers: Vec<Peer<'_>> = by_peer.iter().map(|channels| channels.peer(costs)).collect();
        for (channels, curve) in by_peer.iter().zip(rate_curves(&peers, demand)) {
            let advice = channels.advice(&curve, node.now);
            for Learning { enrolled, demand, .. } in &channels.0 {
                let parallel_sat = curve.local_sat - demand.state.local_sat as f64;
                let id = enrolled.channel.chan_id;
                learned.curves.insert(id, ChannelCurve { peer: curve, parallel_sat });
                learned.advice.insert(id, advice.clone());
            }
        }
        learned
    }
}
