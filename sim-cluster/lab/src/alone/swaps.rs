//! The swaps that B9's peers sell, and the agent's default limits for them.

use super::broken;
use debal::config::{Sources, table};
use debal_bench::BenchError;
use debal_liquidity::{Method, Policy, Quote};

/// A swap's two transactions at 1 sat/vB.
const COST_MSAT: u64 = 326_000;

/// The defaults of the configuration's `swaps` table.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SwapLimits {
    below_share: f64,
    max_sat: u64,
    max_fee_ppm: u32,
    pub day_msat: u64,
}

impl SwapLimits {
    pub fn from_defaults() -> Result<Self, BenchError> {
        let defaults = Sources::default().swaps().map_err(broken)?;
        let below = table::find("swaps.below").ok_or_else(|| broken("no key swaps.below"))?;
        Ok(Self {
            below_share: below.default.parse().map_err(broken)?,
            max_sat: defaults.max_sat,
            max_fee_ppm: defaults.max_fee_ppm.try_into().map_err(broken)?,
            day_msat: defaults.fees_day_sat * 1_000,
        })
    }

    /// Adds the budget of swaps, as `swaps.enabled` does.
    pub fn add_to(self, policy: &mut Policy) {
        policy.swap_fee_max_ppm = self.max_fee_ppm;
        policy.limits.swap_day_msat = self.day_msat;
        policy.limits.total_day_msat += self.day_msat;
    }

    /// Only a depleted channel gets a quote.
    pub fn quote(self, needed_sat: u64, local_share: f64) -> Option<Quote> {
        let sat = needed_sat.min(self.max_sat);
        (local_share < self.below_share)
            .then(|| Quote::new(Method::Swap, sat, COST_MSAT, 2 * COST_MSAT))
    }
}
