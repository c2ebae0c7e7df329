//! What the keeper may do, and up to where.

use debal_liquidity::payback::{PaybackLimits, Scope};
use debal_liquidity::{Policy, Thresholds};
use std::time::Duration;

pub use debal_liquidity::Mode;

/// What is allowed. Shares are millionths of a channel's capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    /// What becomes of a refill.
    pub mode: Mode,
    /// Outbound share that a refill leads to.
    pub target_ppm: u32,
    /// A channel this near to its target is left alone.
    pub band_ppm: u32,
    /// Nobody lends below this outbound share.
    pub floor_ppm: u32,
    /// Highest fee, millionths of the amount.
    pub fee_max_ppm: u32,
    /// Most that may be spent in an hour.
    pub hour_msat: u64,
    /// In a day.
    pub day_msat: u64,
    /// In a day for the channels of one peer.
    pub peer_msat: u64,
    /// For so long nothing goes back between the same two channels.
    pub cooldown_s: u64,
    /// Over so many days demand is observed.
    pub demand_days: u32,
    /// So far ahead it is counted what a refill earns, hours.
    pub horizon_h: u32,
    /// What a refill must earn beyond its cost, as a share of what it earns, millionths.
    pub margin_ppm: u32,
}

impl Terms {
    /// The configuration's defaults in `act` mode, for simulations. A test of the agent compares
    /// them.
    #[doc(hidden)]
    pub const DEFAULT: Self = Self {
        mode: Mode::Act,
        target_ppm: 500_000,
        band_ppm: 50_000,
        floor_ppm: 500_000,
        fee_max_ppm: 1_000,
        hour_msat: 1_000_000,
        day_msat: 5_000_000,
        peer_msat: 2_000_000,
        cooldown_s: 86_400,
        demand_days: 7,
        horizon_h: 168,
        margin_ppm: 200_000,
    };

    /// The policy of the file that `debal init` writes, in `act` mode.
    #[doc(hidden)]
    #[must_use]
    pub fn default_policy() -> Policy {
        let mut policy = Policy::from(&Self::DEFAULT);
        policy.thresholds = Thresholds::new(100_000, 200_000, Duration::from_secs(7_200));
        policy.payback = PaybackLimits::new(Scope::All, 500_000, 1_500_000);
        policy.rebate_fees_msat = 1_500_000;
        policy.swap_providers = vec![debal_liquidity::capacity::LOOP_KEY];
        policy
    }
}

impl From<&Terms> for Policy {
    /// The policy of a node that has no swaps and no settings per channel.
    fn from(terms: &Terms) -> Self {
        let mut policy = Self::default();
        (policy.mode, policy.group_mode) = (terms.mode, terms.mode);
        (policy.target_ppm, policy.band_ppm) = (terms.target_ppm, terms.band_ppm);
        (policy.floor_ppm, policy.fee_max_ppm) = (terms.floor_ppm, terms.fee_max_ppm);
        (policy.margin_ppm, policy.cooldown_s) = (terms.margin_ppm, terms.cooldown_s);
        policy.limits.total_day_msat = terms.day_msat;
        policy.limits.routing_hour_msat = terms.hour_msat;
        policy.limits.routing_day_msat = terms.day_msat;
        policy.limits.peer_day_msat = terms.peer_msat;
        policy
    }
}

/// A part in millionths, rounded down.
#[must_use]
pub fn part(amount: u64, ppm: u32) -> u64 {
    let product = u128::from(amount).saturating_mul(u128::from(ppm));
    u64::try_from(product / 1_000_000).unwrap_or(u64::MAX)
}
