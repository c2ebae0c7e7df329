//! The limits within which the single-channel learner chooses a fee rate, and its result.

use serde::{Deserialize, Serialize};

/// The limits of one choice.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Bounds {
    /// The lowest fee, ppm.
    pub min_ppm: u32,
    /// The highest fee, ppm.
    pub max_ppm: u32,
    /// The largest factor between the present and the next fee.
    pub step: f64,
    /// The share of the best expected revenue that may be given up to try another rate, from 0 to
    /// 1.
    pub regret: f64,
    /// The smallest expected gain, as a share of revenue, that justifies a gossip message.
    pub least_gain: f64,
}

impl Default for Bounds {
    fn default() -> Self {
        Self { min_ppm: 1, max_ppm: 5_000, step: 2.0, regret: 0.2, least_gain: 0.02 }
    }
}

/// The reason for a choice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Motive {
    /// The rate is tried because a plausible demand curve makes it the best.
    Explore,
    /// The rate is expected to earn the most.
    Exploit,
    /// The current rate is as good as any within the limits.
    Hold,
}

/// A chosen fee.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Choice {
    /// The fee, ppm.
    pub fee_ppm: u32,
    /// The reason for the choice.
    pub motive: Motive,
    /// The expected revenue at the chosen rate.
    pub revenue_msat_per_day: f64,
    /// The expected revenue at the current rate.
    pub present_msat_per_day: f64,
    /// The price elasticity of demand at the current rate. Above 1, a lower rate earns more as long
    /// as the channel has the balance.
    pub elasticity: f64,
}
