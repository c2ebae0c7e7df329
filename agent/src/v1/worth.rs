//! What fee rules make liquidity worth, for fees and steering.

use serde::Serialize;

/// A channel end, judged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LiquidityWorth {
    /// The channel.
    pub channel: String,
    /// What is asked of it, msat a day: out.
    pub demand_out_msat_per_day: u64,
    /// Into it.
    pub demand_in_msat_per_day: u64,
    /// What would bring it to its target, msat; below zero it has too much.
    pub wanted_msat: i64,
    /// The rate that the rules ask now, ppm.
    pub fee_before_ppm: i64,
    /// The rate that they ask once it is there, ppm.
    pub fee_after_ppm: i64,
    /// What getting there earns within the horizon, ppm of the amount.
    pub worth_ppm: i64,
    /// The most that a cycle may cost for it, ppm.
    pub fee_max_ppm: u32,
    /// What lending costs others, ppm.
    pub price_ppm: u32,
    /// Why there is no worth, if there is none.
    pub fault: Option<String>,
}
