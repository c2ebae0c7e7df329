//! Step 3 of a plan: cuts a circulation into cycles, each of which one payment can carry.
//!
//! For bids, the cycles are taken edge by edge, starting with the edge that gains most, and short
//! cycles that carry a large amount are preferred. For loans, a [`Ranking`] chooses the cycles.

mod ranking;

pub(crate) use ranking::{PlannedGains, Ranking};

use crate::group::circulation::Circulation;
use crate::group::market::Market;
use crate::group::worth;
use debal_protocol::cycles::limits::{BUCKETS, HOPS, PLAN_CYCLES};

/// The most attempts, for one circulation, to give its cycles an opener, fees and cost shares.
pub(crate) const PRICING_ATTEMPTS: usize = 4 * PLAN_CYCLES;

/// A cycle in a circulation. It has no opener, fees or cost shares yet.
pub(crate) struct CycleFlow {
    pub(crate) arcs: Vec<u32>,
    pub(crate) sat: u64,
}

impl Circulation {
    /// The cycles through the edges that gain, beginning with the most valuable edge.
    pub(crate) fn into_cycles(mut self, min_sat: u64) -> impl Iterator<Item = CycleFlow> {
        let gaining = self.gaining_edges();
        let mut first = 0;
        std::iter::from_fn(move || {
            while first < gaining {
                if let Some(cycle) = self.cut(first, min_sat) {
                    return Some(cycle);
                }
                first += 1;
            }
            None
        })
    }

    /// Removes the shortest cycle that carries half of the flow of the edge `first`, or else a
    /// quarter of it, and so on.
    fn cut(&mut self, first: usize, min_sat: u64) -> Option<CycleFlow> {
        let halved = |sat: u64| min_sat.max(sat / 2);
        let flow_sat = Some(self.edges[first].sat).filter(|sat| *sat >= min_sat);
        let narrower = |sat: &u64| (*sat > min_sat).then(|| halved(*sat));
        let edges =
            std::iter::successors(flow_sat.map(halved), narrower).find_map(|width_sat| {
                self.shortest_cycle(first, HOPS, |edge| self.edges[edge].sat >= width_sat)
            })?;

        let cycle = self.flow_on(&edges);
        for edge in edges {
            self.edges[edge].sat -= cycle.sat;
        }
        Some(cycle)
    }

    /// The cycle over `edges`, with the amount of its narrowest edge.
    fn flow_on(&self, edges: &[usize]) -> CycleFlow {
        CycleFlow {
            arcs: edges.iter().map(|edge| self.edges[*edge].arc).collect(),
            sat: edges.iter().map(|edge| self.edges[*edge].sat).min().unwrap_or(0),
        }
    }

    /// The length of the shortest cycle through an edge that gains, even if it exceeds the hop
    /// limit. Used to explain an empty plan to the operator.
    pub(crate) fn fewest_hops(&self) -> Option<usize> {
        let has_flow = |edge: usize| self.edges[edge].sat > 0;
        (0..self.gaining_edges().min(PRICING_ATTEMPTS))
            .filter_map(|first| Some(self.shortest_cycle(first, usize::MAX, has_flow)?.len()))
            .min()
    }

    /// The cycles that would improve the members' balances enough to be planned. Small leftovers
    /// are dropped: a cycle must move some channel by at least the step to which summaries round
    /// balances. Used to explain a plan to the operator.
    pub(crate) fn worthwhile_cycles(mut self, market: &Market<'_>) -> Vec<CycleFlow> {
        let bucket_sat = |arc: u32| market.network.arc(arc).capacity_sat / u64::from(BUCKETS);
        let is_worthwhile = |CycleFlow { arcs, sat }: &CycleFlow| {
            worth::is_enough(market, arcs, *sat) && arcs.iter().any(|arc| *sat >= bucket_sat(*arc))
        };

        let firsts = 0..self.edges.len().min(PRICING_ATTEMPTS);
        firsts.filter_map(|first| self.cut(first, market.min_sat)).filter(is_worthwhile).collect()
    }
}
