//! Cuts a circulation of loans into cycles, in the order of their gains.
//!
//! A cycle's gain is the improvement of the members' balances, weighted by forecast demand, divided
//! by the number of its HTLCs.

use super::{CycleFlow, PRICING_ATTEMPTS};
use crate::group::circulation::{Circulation, Edge};
use crate::group::market::Market;
use crate::group::price;
use crate::group::score::loans::credit_room_sat;
use crate::group::terms::{PricedCycle, SkipReason};
use crate::group::worth::Ends;
use debal_protocol::cycles::limits::HOPS;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// A circle's first cycles in a plan, up to this number, are never deferred to a later round, so
/// that a few large cycles cannot hold up all others. A circle is a set of members that lend to
/// each other.
const LEADING_CYCLES: usize = 8;
/// A further cycle is deferred if it gains less than this share of the gain of cycle number
/// `LEADING_CYCLES`. In a later round its HTLCs may carry more.
const DEFERRED_BELOW: f64 = 0.25;

/// The current balances and limits of one edge of the flow.
struct Hop {
    ends: Option<Ends>,
    /// The most that one cycle can carry if the sender opens it.
    opened_sat: u64,
    /// The most that one cycle can carry if the sender forwards it, and so owes a rebate.
    forwarded_sat: u64,
}

/// A cycle in the flow, before it is priced.
struct Candidate {
    edges: Vec<usize>,
    /// The cycle's score for each HTLC.
    gain: u64,
}

/// The part of a circulation that no cycle has taken yet.
struct Remainder {
    flow: Circulation,
    /// The balances and limits of each edge of `flow`.
    hops: Vec<Hop>,
    htlc_price: f64,
}

impl Hop {
    fn new(market: &Market<'_>, edge: &Edge) -> Self {
        let sender = market.members.get(&market.network.arc(edge.arc).from);
        let largest_sat = sender.map_or(0, |sender| sender.summary.max_amount_sat);
        // A limit below the smallest cycle is ignored here. Pricing the cycle will then fail, and
        // ban an arc from the plan.
        let limited = |sat: u64, limit_sat: u64| sat.min(limit_sat.max(market.min_sat));

        let opened_sat = limited(edge.sat.min(market.room_sat(edge.arc)), largest_sat);
        let forwarded_sat = limited(opened_sat, credit_room_sat(market, edge.arc));
        Self { ends: Ends::of(market, edge.arc), opened_sat, forwarded_sat }
    }
}

impl Remainder {
    fn new(flow: Circulation, market: &Market<'_>) -> Self {
        let hops = flow.edges.iter().map(|edge| Hop::new(market, edge)).collect();
        Self { flow, hops, htlc_price: market.htlc_price() }
    }

    /// The gain of a cycle of `sat`, or zero if that is negative. `None` if the gain is below
    /// `htlc_price`, the minimum that justifies an HTLC, and the cycle is not exempt from it.
    fn gain(&self, edges: &[usize], sat: u64) -> Option<u64> {
        let hops: Vec<Ends> = edges.iter().filter_map(|edge| self.hops[*edge].ends).collect();
        let flow_sat = edges.iter().map(|edge| self.flow.edges[*edge].sat).min()?;
        let is_met = price::is_met(self.htlc_price, &hops, sat, flow_sat);
        is_met.then(|| price::score_per_htlc(&hops, sat) as u64)
    }

    /// The best cycle that begins with the edge `first`. A longer cycle may carry more, so the
    /// search is repeated with a rising minimum width.
    fn candidate(&self, first: usize, min_sat: u64) -> Option<Candidate> {
        let max_sat = self.hops[first].opened_sat;
        let mut width_sat = min_sat;
        let mut best: Option<Candidate> = None;

        while width_sat <= max_sat {
            let is_wide = |edge: usize| self.hops[edge].forwarded_sat >= width_sat;
            let Some(edges) = self.flow.shortest_cycle(first, HOPS, is_wide) else { break };
            let widths = edges[1..].iter().map(|edge| self.hops[*edge].forwarded_sat);
            let sat = widths.fold(max_sat, u64::min);

            if let Some(gain) = self.gain(&edges, sat)
                && best.as_ref().is_none_or(|best| gain > best.gain)
            {
                best = Some(Candidate { edges, gain });
            }
            width_sat = sat + sat / 4 + 1;
        }
        best
    }

    /// Takes `sat` out of the flow on `edges`, and recomputes their balances and limits.
    fn take(&mut self, edges: &[usize], sat: u64, market: &Market<'_>) {
        for index in edges {
            let edge = &mut self.flow.edges[*index];
            edge.sat = edge.sat.saturating_sub(sat);
            self.hops[*index] = Hop::new(market, edge);
        }
    }
}

/// The gains of the cycles that one circle has in a plan, over all of its circulations.
#[derive(Default)]
pub(crate) struct PlannedGains(Vec<u64>);

impl PlannedGains {
    /// The gain below which a further cycle is deferred.
    fn threshold(&self) -> u64 {
        self.0.get(LEADING_CYCLES - 1).map_or(0, |gain| (*gain as f64 * DEFERRED_BELOW) as u64)
    }
}

/// An edge that may begin a cycle, in the order of priority.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct QueuedEdge {
    /// The last known gain of its best cycle. Gains fall as the flow is used up, so this serves as
    /// an upper bound, and only the head of the queue needs a new search.
    gain_bound: u64,
    index: Reverse<usize>,
}

/// The best remaining cycle. The caller prices it, and passes the result to [`Ranking::record`].
pub(crate) struct RankedCycle {
    pub(crate) flow: CycleFlow,
    edges: Vec<usize>,
    first: QueuedEdge,
}

/// Yields the cycles of one circulation in the order of their gains.
pub(crate) struct Ranking<'a> {
    remainder: Remainder,
    queue: BinaryHeap<QueuedEdge>,
    attempts_left: usize,
    planned: &'a mut PlannedGains,
}

impl<'a> Ranking<'a> {
    pub(crate) fn new(
        flow: Circulation,
        market: &Market<'_>,
        planned: &'a mut PlannedGains,
    ) -> Self {
        let unsearched = |index| QueuedEdge { gain_bound: u64::MAX, index: Reverse(index) };
        let queue: BinaryHeap<_> = (0..flow.edges.len()).map(unsearched).collect();

        // Allow one extra attempt for each edge, because only a failed attempt reveals that the
        // edge's member accepts no further cycle.
        let attempts_left = PRICING_ATTEMPTS + queue.len();
        Self { remainder: Remainder::new(flow, market), queue, attempts_left, planned }
    }

    /// The best remaining cycle; `None` once the plan is full, or no cycle gains enough.
    pub(crate) fn next_cycle(&mut self, market: &Market<'_>) -> Option<RankedCycle> {
        while self.attempts_left > 0 && !market.is_full() {
            let first =
                self.queue.pop().filter(|edge| edge.gain_bound >= self.planned.threshold())?;
            let candidate = self.remainder.candidate(first.index.0, market.min_sat);
            let Some(Candidate { edges, gain }) = candidate else { continue };

            if gain >= first.gain_bound {
                self.attempts_left -= 1;
                let flow = self.remainder.flow.flow_on(&edges);
                return Some(RankedCycle { flow, edges, first });
            }
            self.queue.push(QueuedEdge { gain_bound: gain, ..first });
        }
        None
    }

    /// Adds a priced cycle to the plan. If pricing has failed because of an arc, bans that arc.
    pub(crate) fn record(
        &mut self,
        ranked: &RankedCycle,
        terms: Result<PricedCycle, SkipReason>,
        market: &mut Market<'_>,
    ) {
        let mut taken_sat = 0;
        match terms {
            Ok(PricedCycle { arcs, cycle }) => {
                taken_sat = cycle.amount_msat() / 1_000;
                let Some(gain) = self.remainder.gain(&ranked.edges, taken_sat) else { return };

                // The rank assumed unused credit. If earlier cycles have left the openers so little
                // that this one shrinks, it is ranked again by its real gain.
                if gain < ranked.first.gain_bound / 2 {
                    self.queue.push(QueuedEdge { gain_bound: gain, ..ranked.first });
                    return;
                }
                self.planned.0.push(gain);
                market.add(&arcs, cycle);
            }
            Err(SkipReason::Because(arc)) => {
                market.banned.insert(arc);
            }
            Err(SkipReason::Taken) => {}
        }

        self.remainder.take(&ranked.edges, taken_sat, market);
        self.queue.push(ranked.first);
    }
}
