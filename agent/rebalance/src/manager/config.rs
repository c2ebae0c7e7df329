//! The mode and limits of automatic rebalancing.

use debal_liquidity::payback::{PaybackLimits, Scope};
use debal_liquidity::{Budget, Policy, Thresholds};
use std::time::Duration;

pub use debal_liquidity::Mode;

/// The mode and limits of automatic rebalancing. Shares are in ppm of a channel's capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    /// Whether a rebalance is only reported, proposed for approval, or paid.
    pub mode: Mode,
    /// The local balance that a rebalance aims for, in ppm of capacity.
    pub target_ppm: u32,
    /// The distance from the target within which a channel is not rebalanced, in ppm of capacity.
    pub band_ppm: u32,
    /// The local balance that the operator wants every source channel to keep, in ppm of capacity.
    pub floor_ppm: Option<u32>,
    /// The maximum fee, in ppm of the amount.
    pub fee_max_ppm: u32,
    /// The hourly fee budget.
    pub hour_msat: u64,
    /// The daily fee budget.
    pub day_msat: u64,
    /// The daily fee budget for the channels with one peer.
    pub peer_msat: u64,
    /// The time after a rebalance during which the reverse rebalance is not allowed, in seconds.
    pub cooldown_s: u64,
    /// The days of history from which demand is estimated.
    pub demand_days: u32,
    /// The period over which a rebalance's earnings are forecast, in hours.
    pub horizon_h: u32,
    /// The minimum profit of a rebalance, in ppm of its expected earnings.
    pub margin_ppm: u32,
}

impl Terms {
    /// The configuration's defaults in `act` mode, for simulations. A test in the agent checks that
    /// the two match.
    pub const DEFAULT: Self = Self {
        mode: Mode::Act,
        target_ppm: 500_000,
        band_ppm: 50_000,
        floor_ppm: None,
        fee_max_ppm: 1_000,
        hour_msat: 1_000_000,
        day_msat: 5_000_000,
        peer_msat: 2_000_000,
        cooldown_s: 86_400,
        demand_days: 7,
        horizon_h: 168,
        margin_ppm: 200_000,
    };

    /// The rebalancing policy of the configuration that `debal init` writes, but in `act` mode.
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
        Self {
            mode: terms.mode,
            target_ppm: terms.target_ppm,
            band_ppm: terms.band_ppm,
            floor_ppm: terms.floor_ppm,
            fee_max_ppm: terms.fee_max_ppm,
            margin_ppm: terms.margin_ppm,
            cooldown_s: terms.cooldown_s,
            limits: Budget {
                total_day_msat: terms.day_msat,
                routing_hour_msat: terms.hour_msat,
                routing_day_msat: terms.day_msat,
                peer_day_msat: terms.peer_msat,
            },
            ..Self::default()
        }
    }
}
