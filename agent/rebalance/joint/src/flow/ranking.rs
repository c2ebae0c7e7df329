//! Cuts a circulation of loans into cycles, those with the largest gain for each HTLC first.

use super::loans::credit_room_sat;
use super::{Circulation, Edge, PRICED};
use crate::market::Market;
use crate::terms::{self, SkipReason};
use crate::worth::Ends;
use debal_cycles::limits::HOPS;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// This many cycles are planned whatever they gain, so that no few can keep the others waiting.
const LEADING_CYCLES: usize = 8;
/// A cycle with less than this part of the last one's gain waits, and may grow meanwhile.
const DEFERRED_BELOW: f64 = 0.25;

/// The market's present terms for one edge of the flow.
struct Hop {
    ends: Option<Ends>,
    /// The most that one cycle can carry if the sender opens it.
    opened_sat: u64,
    /// The same if the sender forwards it, and so owes a rebate.
    forwarded_sat: u64,
}

/// A cycle in the flow, before it is priced.
struct Candidate {
    edges: Vec<usize>,
    /// The worth that it adds for each HTLC, in sat.
    gain: u64,
}

/// The part of a circulation that no cycle has taken yet.
struct Remainder {
    flow: Circulation,
    /// By edge.
    hops: Vec<Hop>,
}

impl Hop {
    fn new(market: &Market<'_>, edge: &Edge) -> Self {
        let sender = market.members.get(&market.network.arc(edge.arc).from);
        let largest_sat = sender.map_or(0, |sender| sender.summary.max_amount_sat);
        // A limit below the smallest cycle is left to the pricing, which bans an arc for it.
        let limited = |sat: u64, limit_sat: u64| sat.min(limit_sat.max(market.least_sat));

        let opened_sat = limited(edge.sat.min(market.room_sat(edge.arc)), largest_sat);
        let forwarded_sat = limited(opened_sat, credit_room_sat(market, edge.arc));
        Self { ends: Ends::of(market, edge.arc), opened_sat, forwarded_sat }
    }
}

impl Remainder {
    fn new(flow: Circulation, market: &Market<'_>) -> Self {
        let hops = flow.edges.iter().map(|edge| Hop::new(market, edge)).collect();
        Self { flow, hops }
    }

    /// The worth that a cycle of `sat` adds for each HTLC; zero if it loses.
    fn gain(&self, edges: &[usize], sat: u64) -> u64 {
        let ends = edges.iter().filter_map(|edge| self.hops[*edge].ends);
        let per_sat: f64 = ends.map(|ends| ends.gain(0, sat)).sum();
        (per_sat * sat as f64 / edges.len() as f64) as u64
    }

    /// The best of the shortest cycle that begins with an edge, and of ever wider ones.
    fn candidate(&self, first: usize, least_sat: u64) -> Option<Candidate> {
        let most_sat = self.hops[first].opened_sat;
        let mut width_sat = least_sat;
        let mut best: Option<Candidate> = None;

        while width_sat <= most_sat {
            let is_wide = |edge: usize| self.hops[edge].forwarded_sat >= width_sat;
            let Some(edges) = self.flow.shortest_over(first, HOPS, is_wide) else { break };
            let widths = edges[1..].iter().map(|edge| self.hops[*edge].forwarded_sat);
            let sat = widths.fold(most_sat, u64::min);

            let gain = self.gain(&edges, sat);
            if best.as_ref().is_none_or(|best| gain > best.gain) {
                best = Some(Candidate { edges, gain });
            }
            width_sat = sat + sat / 4 + 1;
        }
        best
    }

    /// Takes `sat` out of the flow on `edges`, and reads their terms anew.
    fn take(&mut self, edges: &[usize], sat: u64, market: &Market<'_>) {
        for index in edges {
            let edge = &mut self.flow.edges[*index];
            edge.sat = edge.sat.saturating_sub(sat);
            self.hops[*index] = Hop::new(market, edge);
        }
    }
}

/// The gains of the cycles that one circle has in a plan.
#[derive(Default)]
pub(super) struct Ranking {
    gains: Vec<u64>,
}

impl Ranking {
    fn least_gain(&self) -> u64 {
        self.gains.get(LEADING_CYCLES - 1).map_or(0, |gain| (*gain as f64 * DEFERRED_BELOW) as u64)
    }

    /// Adds the cycles of a circulation to the plan.
    pub(super) fn plan(&mut self, flow: Circulation, market: &mut Market<'_>) {
        let mut remainder = Remainder::new(flow, market);
        // Gains fall as the flow is used up, so each edge's last one serves as an upper bound.
        let mut queue: BinaryHeap<_> =
            (0..remainder.hops.len()).map(|first| (u64::MAX, Reverse(first))).collect();
        // An edge whose member has reached its limit of cycles takes one attempt to find.
        let mut attempts_left = PRICED + queue.len();

        while attempts_left > 0 && !market.is_full() {
            let Some((bound, Reverse(first))) = queue.pop() else { break };
            if bound < self.least_gain() {
                break;
            }
            let Some(Candidate { edges, gain }) = remainder.candidate(first, market.least_sat)
            else {
                continue;
            };
            if gain < bound {
                queue.push((gain, Reverse(first)));
                continue;
            }

            let flows = || edges.iter().map(|edge| &remainder.flow.edges[*edge]);
            let arcs: Vec<u32> = flows().map(|edge| edge.arc).collect();
            let flow_sat = flows().map(|edge| edge.sat).min().unwrap_or(0);
            let mut taken_sat = 0;
            attempts_left -= 1;

            match terms::best(market, &arcs, flow_sat) {
                Ok((arcs, cycle)) => {
                    taken_sat = cycle.amount_msat() / 1_000;
                    let gain = remainder.gain(&edges, taken_sat);
                    // Earlier cycles have used up its openers' credit.
                    if gain < bound / 2 {
                        queue.push((gain, Reverse(first)));
                        continue;
                    }
                    self.gains.push(gain);
                    market.add(&arcs, cycle);
                }
                Err(SkipReason::Because(arc)) => {
                    market.banned.insert(arc);
                }
                Err(SkipReason::Taken) => {}
            }
            remainder.take(&edges, taken_sat, market);
            queue.push((bound, Reverse(first)));
        }
    }
}
