//! Learns the fee rates of the channels whose rule sections set `learning_enabled`. The rules ask
//! for these rates through the `Adviser` trait.
//!
//! The advice depends only on the rules, the state, the demand and the [`Memory`]. The fee manager
//! and the benchmarks differ only in where they store these.
//!
//! A channel's [`Start`] records the rate and balance from which its learning began, its *anchor*.
//! A start can hold two alternative rates. The *market start* is estimated from other nodes' rates,
//! if the operator asks for that. The *resumed start* is lower than the anchor, and applies after a
//! reinstall if an earlier agent had already raised the rate.
//!
//! All learning channels with one peer share a curve of rate over balance, and get the same rate.

mod explain;
mod resume;
mod start;
#[cfg(test)]
mod tests;

pub use crate::learning_start::LearningStart;
pub use resume::{EarlierAgent, ResumedStart};
pub use start::{MarketStart, Memory, OperatorRate, RateOrigin, Start, needs_competitors};

use crate::advice::{Advice, AdviceRequest, Adviser};
use crate::learn::DAY_S;
use crate::learn::pricing::{
    Anchor, AnchorKind, AnchoredChannel, Peer, RateCurve, Tuning, rate_curves,
};
use crate::learn::traffic::{ChannelDemand, NodeDemand};
use crate::rules::Rules;
use crate::state::{Node, NodeState};
use start::{Enrolled, enrolled, peer_starts};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The file that `debal init` writes as `learned-fees.conf`.
pub const RULE_FILE: &str = include_str!("../../examples/learned.conf");

/// A rate that was set outside DEBAL stays for this long.
const FOREIGN_HOLD_S: i64 = DAY_S;

/// The highest rate that a recent rebalance into each channel has cost.
pub type RefillCosts = BTreeMap<u64, u32>;

/// The learned rate of one channel at each of its balances.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ChannelCurve {
    peer: RateCurve,
    /// The local balance of the peer's other channels.
    parallel_sat: f64,
}

impl ChannelCurve {
    /// The rate at a balance, before the limits of the rules.
    pub fn ppm_at(&self, local_sat: f64) -> u32 {
        self.peer.ppm_at(self.parallel_sat + local_sat).round() as u32
    }
}

/// The learned curves, by channel.
pub type Curves = BTreeMap<u64, ChannelCurve>;

/// The learner's decisions of one pass.
#[derive(Clone, Debug, Default)]
pub struct LearnedFees {
    advice: BTreeMap<u64, Advice>,
    /// The curves, with which rebalances are valued.
    pub curves: Curves,
    /// The starts that are new in this pass. The caller keeps them for the next.
    pub new_starts: BTreeMap<u64, Start>,
    /// The channels that keep their rates, because their estimates are not finite.
    not_finite: Vec<u64>,
    /// The channels for which it is unknown whether the operator or an earlier agent raised the
    /// initial rate.
    in_doubt: Vec<u64>,
}

impl Adviser for LearnedFees {
    fn advise(&self, request: &AdviceRequest) -> Advice {
        let unknown = || Advice::Fallback { why: explain::UNKNOWN.to_owned() };
        self.advice.get(&request.chan_id).cloned().unwrap_or_else(unknown)
    }
}

/// A channel whose rate is learned in this pass.
struct Learning<'a> {
    enrolled: Enrolled<'a>,
    demand: &'a ChannelDemand,
    /// The start, which has a market start only if the channel's current section uses one.
    start: Start,
    /// Whether the channel had no start before this pass.
    is_new: bool,
    /// Whether the resumed start applies, if there is one.
    resumes: bool,
}

impl Learning<'_> {
    /// The start, with the resumed rate as its anchor if that applies.
    fn start_in_force(&self) -> Start {
        let mut start = self.start;
        if let Some(resumed) = start.resumed.filter(|_| self.resumes) {
            start.anchor.fee_ppm = resumed.fee_ppm;
        }
        start
    }
}

/// The learning channels with one peer.
struct PeerChannels<'a>(Vec<Learning<'a>>);

impl PeerChannels<'_> {
    fn highest(&self, value_of: impl Fn(&AdviceRequest) -> u32) -> u32 {
        self.0.iter().map(|channel| value_of(&channel.enrolled.request)).max().unwrap_or(0)
    }

    /// The start that applies to the peer: the latest one, preferring a chosen rate to an estimate.
    fn start(&self) -> Option<Start> {
        self.0.iter().map(Learning::start_in_force).max_by_key(Start::rank)
    }

    /// The peer's current rate, which is the highest of its channels, because lnd's senders price a
    /// hop that way. A channel that the peer has just opened must not move the others.
    fn present_ppm(&self) -> u32 {
        let established = self.0.iter().filter(|channel| !channel.is_new);
        let highest_ppm = established.map(|channel| channel.enrolled.request.present_ppm).max();
        highest_ppm.unwrap_or_else(|| self.highest(|request| request.present_ppm))
    }

    fn anchor_kind(&self) -> AnchorKind {
        match self.start() {
            Some(start) if start.market_anchor().is_some() => AnchorKind::Market,
            Some(start) if start.is_estimated => AnchorKind::Usual,
            _ => AnchorKind::Operator,
        }
    }

    /// The limits that all the channels share. If they conflict, each section still applies its own
    /// afterwards.
    fn limits(&self) -> RangeInclusive<u32> {
        let max_ppm = self.0.iter().map(|channel| channel.enrolled.request.max_fee_ppm).min();
        self.highest(|request| request.min_fee_ppm)..=max_ppm.unwrap_or(u32::MAX)
    }

    /// The input from which the curve of this peer is computed.
    fn peer(&self, costs: &RefillCosts) -> Peer<'_> {
        let fee_ppm = self.start().map_or(0, |start| start.anchor.fee_ppm);
        let market_anchor = self.start().and_then(|start| start.market_anchor());
        let channels = self.0.iter().map(|channel| AnchoredChannel {
            demand: channel.demand,
            anchor: market_anchor.unwrap_or(Anchor { fee_ppm, ..channel.start.anchor }),
        });
        let cost_ppm = self.highest(|request| costs.get(&request.chan_id).copied().unwrap_or(0));
        Peer {
            channels: channels.collect(),
            anchor_kind: self.anchor_kind(),
            min_ppm: *self.limits().start(),
            replacement_ppm: (cost_ppm > 0).then_some(cost_ppm),
        }
    }

    /// The next rate for all of the peer's channels, with its explanation.
    fn advice(&self, curve: &RateCurve, node: &Node, memory: &Memory) -> Advice {
        // A rate that was set outside DEBAL, and has become the anchor, stays for a while.
        let rates = self.0.iter().map(|channel| channel.enrolled.operator_rate);
        let foreign = rates.filter(|rate| rate.origin == RateOrigin::Foreign);
        if let Some(rate) = foreign.max_by_key(|rate| rate.at_s)
            && self.anchor_kind() != AnchorKind::Market
            && self.start().is_some_and(|start| start.anchor.fee_ppm == rate.fee_ppm)
            && (0..FOREIGN_HOLD_S).contains(&node.now.saturating_sub(rate.at_s))
        {
            return Advice::Fee { fee_ppm: rate.fee_ppm, why: explain::held(rate.fee_ppm) };
        }

        let present_ppm = self.present_ppm();
        let replaces_default = self.0.iter().all(|Learning { enrolled, demand, .. }| {
            enrolled.operator_rate.fee_ppm == present_ppm && enrolled.has_default_rate(node, demand)
        });
        if !replaces_default && self.waits_after_reinstall(memory, node.now) {
            return Advice::Fee { fee_ppm: present_ppm, why: explain::waiting(present_ppm) };
        }

        // A newly configured `fee_ppm` applies at once, without the limit on one step.
        let is_newly_configured = self.0.iter().all(|Learning { enrolled, start, .. }| {
            let changed_s = memory.changed_s.get(&enrolled.channel.chan_id);
            start.configured_ppm.is_some() && changed_s.is_none_or(|at_s| *at_s < start.at_s)
        });
        let fee_ppm = if replaces_default || is_newly_configured {
            curve.first_ppm(&self.limits())
        } else {
            curve.next_ppm(present_ppm, &self.limits())
        };

        let sentence = explain::Sentence {
            curve,
            anchor_kind: self.anchor_kind(),
            present_ppm,
            channels: self.0.len(),
            limits: self.limits(),
            fee_ppm,
        };
        Advice::Fee { fee_ppm, why: sentence.to_string() }
    }
}

/// Bases a channel's first start on that of an open or recently closed channel with its peer.
fn inherit_start(
    start: Start,
    enrolled: &Enrolled<'_>,
    peer_starts: &BTreeMap<&str, Start>,
    memory: &Memory,
) -> Start {
    let peer = enrolled.channel.remote_pubkey.as_str();

    // A peer can open a channel at any time, and its initial rate must not replace the operator's
    // choice for the peer's existing channels.
    if enrolled.has_initial_rate()
        && let Some(older) = peer_starts.get(peer)
    {
        let anchor = enrolled.anchor(older.anchor.fee_ppm);
        return Start { anchor, configured_ppm: start.configured_ppm, ..*older };
    }

    // Take the closed channel's whole anchor, including its balance. The peer chooses the new
    // channel's balance, and could otherwise open it empty and get a discount once it fills.
    match memory.closed_starts.get(peer) {
        Some(closed) if start.is_estimated => Start { anchor: closed.anchor, ..start },
        _ => start,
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
        Self::tuned(rules, state, demand, memory, costs, &Tuning::default())
    }

    /// The error to report, if a rate could not be computed.
    pub fn fault(&self) -> Option<String> {
        explain::not_finite(&self.not_finite)
    }

    /// [`Self::new`] with other constants, for benchmarks.
    #[must_use]
    pub fn tuned(
        rules: &Rules,
        state: &NodeState,
        demand: &NodeDemand,
        memory: &Memory,
        costs: &RefillCosts,
        tuning: &Tuning,
    ) -> Self {
        let node = &state.node;
        let mut learned = Self::default();
        let has_market_start = rules.has_market_start();
        let peer_starts = peer_starts(state, memory);
        let mut by_peer: BTreeMap<&str, Vec<Learning<'_>>> = BTreeMap::new();

        for enrolled in enrolled(rules, state, memory) {
            let id = enrolled.channel.chan_id;
            let Some(demand) = demand.channel(id) else { continue };
            let earlier = memory.starts.get(&id);
            if earlier.is_none()
                && enrolled.is_too_young(demand)
                && !enrolled.needs_estimate(node, demand)
            {
                let why = explain::too_young(demand, &enrolled.terms);
                learned.advice.insert(id, Advice::Fallback { why });
                continue;
            }

            let mut new_start = enrolled.new_start(node, demand, earlier);
            if earlier.is_none() {
                new_start =
                    new_start.map(|start| inherit_start(start, &enrolled, &peer_starts, memory));
            }

            let Some(mut start) = new_start.or(earlier.copied()) else { continue };
            // A market start stays stored while any section uses one, but applies only where this
            // channel's section does.
            start.market = start.market.filter(|_| has_market_start);
            if enrolled.starts_at_market() && start.market.is_none() && !memory.lacks_competitors {
                start.market = Some(enrolled.market_start(node, &start, tuning));
            }
            if earlier != Some(&start) {
                learned.new_starts.insert(id, start);
            }

            start.market = start.market.filter(|_| enrolled.starts_at_market());
            let channels = by_peer.entry(&enrolled.channel.remote_pubkey).or_default();
            let is_new = earlier.is_none();
            channels.push(Learning { enrolled, demand, start, is_new, resumes: false });
        }

        let mut by_peer: Vec<PeerChannels<'_>> = by_peer.into_values().map(PeerChannels).collect();
        let curves_of = |by_peer: &[PeerChannels<'_>]| {
            let peers: Vec<_> = by_peer.iter().map(|channels| channels.peer(costs)).collect();
            rate_curves(&peers, demand, tuning)
        };
        learned.fit_resumed_starts(&mut by_peer, state, curves_of);
        learned.choose_starts(&mut by_peer, memory, node.now);

        for (channels, curve) in by_peer.iter().zip(curves_of(&by_peer)) {
            match curve {
                Ok(curve) => {
                    learned.store_advice(channels, curve, &channels.advice(&curve, node, memory))
                }
                Err(_) => learned.keep_rates(channels),
            }
        }
        learned
    }

    fn store_advice(&mut self, channels: &PeerChannels<'_>, curve: RateCurve, advice: &Advice) {
        for Learning { enrolled, demand, .. } in &channels.0 {
            let parallel_sat = curve.local_sat - demand.state.local_sat as f64;
            let id = enrolled.channel.chan_id;
            self.curves.insert(id, ChannelCurve { peer: curve, parallel_sat });
            self.advice.insert(id, advice.clone());
        }
    }

    /// Advises the current rates. Without advice the strategy's own rate would apply, which may be
    /// far from the learned one.
    fn keep_rates(&mut self, channels: &PeerChannels<'_>) {
        for Learning { enrolled, .. } in &channels.0 {
            let AdviceRequest { chan_id, present_ppm, .. } = enrolled.request;
            let why = explain::NOT_FINITE.to_owned();
            self.advice.insert(chan_id, Advice::Fee { fee_ppm: present_ppm, why });
            self.not_finite.push(chan_id);
        }
    }
}
