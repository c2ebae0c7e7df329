//! The limits and the result of a choice of a fee.

use serde::{Deserialize, Serialize};

/// How far a choice may go.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Bounds {
    /// The lowest fee, ppm.
    pub min_ppm: u32,
    /// The highest fee, ppm.
    pub max_ppm: u32,
    /// The largest factor between the present and the next fee.
    pub step: f64,
    /// The share of the best believed revenue that a trial may cost, 0 to 1.
    pub regret: f64,
    /// A change that is believed to gain less than this share is not worth a gossip message.
    pub least_gain: f64,
}

impl Default for Bounds {
    fn default() -> Self {
        Self { min_ppm: 1, max_ppm: 5_000, step: 2.0, regret: 0.2, least_gain: 0.02 }
    }
}

/// Why a fee was chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Motive {
    /// To learn: a plausible curve says that it is best.
    Explore,
    /// It is believed to earn most.
    Exploit,
    /// The present fee is as good as any within reach.
    Hold,
}

/// A chosen fee.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Choice {
    /// The fee, ppm.
    pub fee_ppm: u32,
    /// Why.
    pub motive: Motive,
    /// Revenue believed at the fee, msat a day.
    pub revenue_msat_per_day: f64,
    /// Revenue believed at the present fee, msat a day.
    pub present_msat_per_day: f64,
    /// Demand lost per share of the fee, believed at the present fee: above one, a lower fee earns
    /// more as long as there is something to send.
    pub elasticity: f64,
}
