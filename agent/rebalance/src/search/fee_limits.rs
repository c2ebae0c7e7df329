//! The fee limit of each pair of source and target channel.
//!
//! A channel is given by the index in the routing graph of its *arc*, the direction that the
//! payment uses.

use crate::search::options::Options;
use crate::search::targets::{ChannelAssignment, IndexedSnapshot, Role};
use std::collections::BTreeMap;

/// With `--lost-profit`, the highest fee rate that a target channel is assumed to earn.
const MAX_EARNED_PPM: u64 = 2_000;

/// Per-channel fee limits in ppm, which apply in addition to the run's overall fee limit.
#[derive(Clone, Debug, Default)]
pub(crate) struct FeeLimits {
    /// By target channel: its configured fee limit, in ppm.
    fixed: BTreeMap<u32, u64>,
    /// By target channel: the fee limit set as a fraction of our fee rate on it, in ppm.
    relative: BTreeMap<u32, u64>,
    /// By source channel: our fee rate on it, which `--lost-profit` counts as lost income.
    forgone: BTreeMap<u32, u64>,
    max_hops: Option<usize>,
}

impl FeeLimits {
    pub(crate) fn new(
        snapshot: &IndexedSnapshot,
        assignments: &[ChannelAssignment],
        options: &Options,
    ) -> Self {
        let mut limits = Self { max_hops: options.max_hops, ..Self::default() };
        for assignment in assignments {
            let Some(arc) = assignment.arc else { continue };
            // Our fee rate is on the outgoing direction, which is the reverse of a target's.
            let outbound = if assignment.role == Role::To { arc ^ 1 } else { arc };
            let rate = snapshot.graph.arc(outbound).map_or(0, |arc| arc.policy.ppm);

            if assignment.role == Role::From && options.lost_profit {
                limits.forgone.insert(arc, rate);
            }
            if assignment.role != Role::To {
                continue;
            }

            let settings = snapshot.settings(&assignment.channel, options);
            let ratio =
                settings.fee_ratio_ppm.map(u64::from).into_iter().chain(options.fee_ratio_ppm);
            let rate = if options.lost_profit { rate.min(MAX_EARNED_PPM) } else { rate };
            let relative = ratio.min().map(|ratio| rate.saturating_mul(ratio) / 1_000_000);
            limits.fixed.extend(settings.fee_max_ppm.map(|ppm| (arc, u64::from(ppm))));
            limits.relative.extend(relative.map(|ppm| (arc, ppm)));
        }
        limits
    }

    /// The highest fee limit of any route into the channel `target`, in ppm.
    pub(crate) fn of_target(&self, target: u32, max_ppm: u64) -> u64 {
        let target_limits =
            [&self.fixed, &self.relative].map(|limits| limits.get(&target).copied());
        target_limits.into_iter().flatten().fold(max_ppm, u64::min)
    }

    pub(crate) fn is_too_long(&self, arcs: &[u32]) -> bool {
        self.max_hops.is_some_and(|max_hops| arcs.len() > max_hops)
    }

    /// A route's fee limit in ppm; `None` if the route is too long, or the fee income lost on its
    /// source channel exceeds the income counted for its target channel.
    pub(crate) fn of_route(&self, arcs: &[u32], max_ppm: u64) -> Option<u64> {
        let source = arcs.first()?;
        let target = arcs.last().filter(|_| !self.is_too_long(arcs))?;
        let limit = self.of_target(*target, max_ppm);
        match (self.relative.get(target), self.forgone.get(source)) {
            (Some(earned), Some(forgone)) => Some(limit.min(earned.checked_sub(*forgone)?)),
            _ => Some(limit),
        }
    }
}
