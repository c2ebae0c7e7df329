//! The fee limit of each pair of source and target channel.

use crate::search::options::Options;
use crate::search::targets::{Place, Read, Role};
use std::collections::BTreeMap;

/// With `--lost-profit`, the cap on a target's fee rate: higher rates are not expected to sell.
const EARNS_MAX_PPM: u64 = 2_000;

/// Fee limits below that of the run, in ppm, by the direction in which a channel is used.
#[derive(Clone, Debug, Default)]
pub(crate) struct FeeLimits {
    /// The target's own limit.
    fixed: BTreeMap<u32, u64>,
    /// The target's fee rate times its fee ratio.
    relative: BTreeMap<u32, u64>,
    /// The source's fee rate, which `--lost-profit` subtracts from the relative limit.
    forgone: BTreeMap<u32, u64>,
    max_hops: Option<usize>,
}

impl FeeLimits {
    pub(crate) fn new(read: &Read, places: &[Place], options: &Options) -> Self {
        let mut limits = Self { max_hops: options.max_hops, ..Self::default() };
        for place in places {
            let Some(arc) = place.arc else { continue };
            let outbound = if place.role == Role::To { arc ^ 1 } else { arc };
            let rate = read.map.arc(outbound).map_or(0, |arc| arc.policy.ppm);
            if place.role == Role::From && options.lost_profit {
                limits.forgone.insert(arc, rate);
            }
            if place.role != Role::To {
                continue;
            }
            let own = read.settings(&place.channel, options);
            let ratio = own.fee_ratio_ppm.map(u64::from).into_iter().chain(options.fee_ratio_ppm);
            let rate = if options.lost_profit { rate.min(EARNS_MAX_PPM) } else { rate };
            let relative = ratio.min().map(|ratio| rate.saturating_mul(ratio) / 1_000_000);
            limits.fixed.extend(own.fee_max_ppm.map(|ppm| (arc, u64::from(ppm))));
            limits.relative.extend(relative.map(|ppm| (arc, ppm)));
        }
        limits
    }

    /// The highest limit of any route into `target`.
    pub(crate) fn of_target(&self, target: u32, max_ppm: u64) -> u64 {
        let own = [&self.fixed, &self.relative].map(|limits| limits.get(&target).copied());
        own.into_iter().flatten().fold(max_ppm, u64::min)
    }

    pub(crate) fn is_too_long(&self, ways: &[u32]) -> bool {
        self.max_hops.is_some_and(|most| ways.len() > most)
    }

    /// The limit of a route; `None` if it is too long, or its source forgoes more than its target
    /// would earn.
    pub(crate) fn of_route(&self, ways: &[u32], max_ppm: u64) -> Option<u64> {
        let (source, target) = (ways.first()?, ways.last().filter(|_| !self.is_too_long(ways))?);
        let limit = self.of_target(*target, max_ppm);
        match (self.relative.get(target), self.forgone.get(source)) {
            (Some(earned), Some(forgone)) => Some(limit.min(earned.checked_sub(*forgone)?)),
            _ => Some(limit),
        }
    }
}
