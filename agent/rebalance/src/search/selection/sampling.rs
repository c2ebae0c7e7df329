//! Draws samples of the network's unknown channel balances from the liquidity estimates.
//!
//! The samples need no random generator: the order of a channel's quantiles follows from its id, so
//! equal estimates give equal samples.

use super::SearchGoal;
use crate::search::estimator::Beliefs;
use crate::search::graph::RoutingGraph;
use std::collections::{BTreeMap, BTreeSet};

/// The node's view of the network when it chooses a payment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NetworkView<'a> {
    /// The channel graph.
    pub graph: &'a RoutingGraph,
    /// The liquidity estimates.
    pub beliefs: &'a Beliefs,
    /// The amount of our in-flight HTLCs in each direction, in sat.
    pub held: &'a BTreeMap<u32, u64>,
    /// The current time, in Unix seconds.
    pub now_s: u64,
}

impl NetworkView<'_> {
    /// Draws `count` samples of the linear program's limits: the liquidity of each direction in
    /// `arcs`, and then the total amount to move.
    pub(super) fn sample_limits(
        &self,
        arcs: &BTreeSet<u32>,
        goal: &SearchGoal,
        count: usize,
    ) -> Vec<Vec<f64>> {
        let own_limits_sat: BTreeMap<u32, u64> =
            goal.from.iter().chain(&goal.to).map(|end| (end.arc, end.max_sat)).collect();

        let mut samples = vec![Vec::new(); count];
        for arc in arcs {
            let liquidity = match own_limits_sat.get(arc) {
                Some(limit_sat) => {
                    // Subtract HTLCs in flight: our channel's HTLC limit may apply to their sum.
                    let held = self.held.get(arc).copied().unwrap_or(0) as f64;
                    let room = (self.max_htlc_sat(*arc) - held).max(0.0);
                    vec![room.min(*limit_sat as f64); count]
                }
                None => self.sample_liquidity(*arc, count),
            };
            samples.iter_mut().zip(liquidity).for_each(|(limits, sat)| limits.push(sat));
        }

        samples.iter_mut().for_each(|limits| limits.push(goal.max_sat as f64));
        samples
    }

    /// Draws `count` random samples of the amount that a channel direction can forward, in sat.
    fn sample_liquidity(&self, arc_index: u32, count: usize) -> Vec<f64> {
        let mut liquidity = vec![0.0f64; count];
        for other in self.graph.interchangeable(arc_index) {
            let Some(direction) = self.graph.arc(other).map(|arc| self.graph.direction(other, arc))
            else {
                continue;
            };
            let quantile = self.beliefs.quantiles(direction, self.now_s);
            for (sat, part) in liquidity.iter_mut().zip(stratified_quantiles(direction.id, count)) {
                // The two directions of a channel have complementary balances.
                *sat = sat.max(quantile(if direction.back { 1.0 - part } else { part }));
            }
        }
        let held = self.held.get(&arc_index).copied().unwrap_or(0) as f64;
        let max_htlc_sat = self.max_htlc_sat(arc_index);
        liquidity.into_iter().map(|sat| (sat - held).max(0.0).min(max_htlc_sat)).collect()
    }

    /// A direction's maximum HTLC in sat, less 1 % for the fees of later hops.
    fn max_htlc_sat(&self, arc_index: u32) -> f64 {
        self.graph.arc(arc_index).map_or(0.0, |arc| arc.policy.max_msat as f64 / 1_010.0)
    }
}

/// A channel's balance quantile (0 to 1) in each sample. This is Latin hypercube sampling: each
/// stratum occurs once, in an order that the channel id determines.
fn stratified_quantiles(id: u64, count: usize) -> Vec<f64> {
    let splitmix = |value: u64| {
        let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        value ^ (value >> 31)
    };

    let midpoint = |stratum: usize| (stratum as f64 + 0.5) / count as f64;
    let mut quantiles: Vec<f64> = (0..count).map(midpoint).collect();
    // A Fisher-Yates shuffle.
    for index in 1..count {
        let random = splitmix(splitmix(id).wrapping_add(index as u64)) >> 32;
        quantiles.swap(index, ((random * (index as u64 + 1)) >> 32) as usize);
    }
    quantiles
}
