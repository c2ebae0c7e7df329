//! Measures how far the members' channels are from half, and how much of that no cycle can remove.

use crate::error::ClusterError;
use crate::measure::ratio;
use debal_plan::solver::simplex::{self, Arc, Problem};
use debal_plan::topology::{Channel, Graph};
use serde::{Deserialize, Serialize};

/// The channels whose imbalance is measured.
#[derive(Clone, Copy)]
pub(super) enum Scope {
    /// A member is at one end, or at both.
    OfMembers,
    /// Members are at both ends. These are measured separately, because the customers' large
    /// channels would dominate a sum over all.
    BetweenMembers,
}

/// The imbalance of the channels in a [`Scope`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Imbalance {
    /// The time since the first payment.
    pub(crate) at_ms: u64,
    /// The sum over the channels of each balance's distance from half the capacity.
    msat: u64,
    /// The part that the best circulation would leave, if there were no fees, reserves or hop
    /// limits.
    irreducible_msat: u64,
    /// The value that `msat` would have if all channels were one-sided.
    max_msat: u64,
}

impl Imbalance {
    pub(super) fn measure(
        graph: &Graph,
        members: &[usize],
        scope: Scope,
        first_msat: &[u64],
        at_ms: u64,
    ) -> Result<Self, ClusterError> {
        let mut msat = 0;
        let mut max_msat = 0;
        let mut arcs = Vec::new();
        for (channel, first_msat) in graph.channels.iter().zip(first_msat) {
            let is_counted = match scope {
                Scope::OfMembers => channel.ends.iter().any(|node| members.contains(node)),
                Scope::BetweenMembers => channel.ends.iter().all(|node| members.contains(node)),
            };
            if is_counted {
                msat += first_msat.abs_diff(channel.capacity_msat() / 2);
                max_msat += channel.capacity_msat() / 2;
            }
            arcs.extend(arcs_of(channel, *first_msat, i64::from(is_counted)));
        }

        let nodes = graph.nodes.len();
        // The cost of the cheapest circulation is the largest possible reduction, as a negative
        // number.
        let problem = Problem { nodes: nodes as u32, supplies: vec![0; nodes], arcs };
        let best = simplex::solve(&problem).map_err(|error| {
            ClusterError::Failed(format!("cannot compute the least imbalance: {error}"))
        })?;
        let irreducible_msat = (i128::from(msat) + best.objective) as u64;
        Ok(Self { at_ms, msat, irreducible_msat, max_msat })
    }

    pub(crate) const fn has_channels(&self) -> bool {
        self.max_msat > 0
    }

    /// 0 if every channel is at half, and 1 if every channel is one-sided.
    pub(crate) fn ratio(&self) -> f64 {
        ratio(self.msat, self.max_msat)
    }

    pub(super) fn mean_ratio(samples: &[Self]) -> f64 {
        samples.iter().map(Self::ratio).sum::<f64>() / samples.len().max(1) as f64
    }

    /// Whether the channels are far from half, and cycles could remove under a tenth of that.
    pub(crate) fn is_mostly_irreducible(&self) -> bool {
        self.ratio() > 0.2 && self.irreducible_ratio() > 0.9 * self.ratio()
    }

    pub(crate) fn irreducible_ratio(&self) -> f64 {
        ratio(self.irreducible_msat, self.max_msat)
    }
}

/// A channel's arcs in the min-cost flow problem, two for each end. Sending the balance above half
/// lowers the imbalance, and so has a negative cost. Sending the rest raises it. `weight` is 1 for
/// a channel that is measured, and 0 for any other.
fn arcs_of(channel: &Channel, first_msat: u64, weight: i64) -> impl Iterator<Item = Arc> {
    let balances_msat = [first_msat, channel.capacity_msat().saturating_sub(first_msat)];
    balances_msat.into_iter().enumerate().flat_map(move |(end, balance_msat)| {
        let surplus_msat = balance_msat.saturating_sub(channel.capacity_msat() / 2);
        let arc = |msat: u64, cost| Arc {
            tail: channel.ends[end] as u32,
            head: channel.ends[1 - end] as u32,
            capacity: msat.cast_signed(),
            cost,
        };
        [arc(surplus_msat, -weight), arc(balance_msat - surplus_msat, weight)]
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The imbalance of a triangle of 100 sat channels, and its irreducible part, in sat.
    fn of_triangle(first_sat: [u64; 3], members: &[usize]) -> [u64; 2] {
        within(Scope::OfMembers, first_sat, members)
    }

    fn within(scope: Scope, first_sat: [u64; 3], members: &[usize]) -> [u64; 2] {
        let mut graph = crate::scenario::network::graph(1);
        graph.channels.truncate(3);
        graph.channels[2].ends = [2, 0];
        graph.channels.iter_mut().for_each(|channel| channel.capacity_sat = 100);

        let first_msat = first_sat.map(|sat| sat * 1_000);
        let imbalance = Imbalance::measure(&graph, members, scope, &first_msat, 0).unwrap();
        [imbalance.msat / 1_000, imbalance.irreducible_msat / 1_000]
    }

    #[test]
    fn no_cycle_changes_the_irreducible_imbalance() {
        assert_eq!(of_triangle([90, 90, 90], &[0, 1, 2]), [120, 0]);
        assert_eq!(of_triangle([90, 90, 50], &[0, 1, 2]), [80, 40]);
        assert_eq!(of_triangle([50, 50, 10], &[0, 1, 2]), [40, 40]);
    }

    #[test]
    fn only_a_large_imbalance_is_called_irreducible() {
        let is_irreducible = |msat, irreducible_msat| {
            Imbalance { at_ms: 0, msat, irreducible_msat, max_msat: 100 }.is_mostly_irreducible()
        };
        assert!(is_irreducible(50, 47));
        assert!(!is_irreducible(50, 40));
        assert!(!is_irreducible(5, 5));
    }

    #[test]
    fn the_channels_between_members_leave_out_those_of_customers() {
        assert_eq!(within(Scope::BetweenMembers, [90, 70, 10], &[0, 1]), [40, 30]);
    }

    #[test]
    fn a_channel_between_non_members_only_limits_the_cycles() {
        assert_eq!(of_triangle([90, 10, 90], &[0]), [80, 60]);
    }
}
