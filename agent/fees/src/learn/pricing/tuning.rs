//! The main constants of the fee learner, which gives each peer a curve of fee rate over balance.
//!
//! Payments that arrive close together count as one *burst*.

use serde::{Deserialize, Serialize};

/// The tunable constants of the learner. The agent always uses the defaults, and `debal-lab bench
/// --tune` tries other values.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Tuning {
    /// The logarithm of the rate rises by this much from a full to an empty channel.
    pub slope: f64,
    /// Above the balance at which learning began, the curve is flatter: it has this share of
    /// `slope`.
    pub falling_share: f64,
    /// Replaces `slope`, both above and below that balance, if learning began at market rates.
    pub market_slope: f64,
    /// The market rate at half of the capacity, before the competitors' rates adjust it.
    pub market_ppm: f64,
    /// The logarithm of the rate rises by this much if the recent outflow equals the capacity.
    pub sell_out_gain: f64,
    /// The limit of that rise.
    pub sell_out_max: f64,
    /// The penalty for a rate above the curve: this times its squared log distance is subtracted
    /// from the log revenue.
    pub raising_stiffness: f64,
    /// The penalty for a rate below the curve.
    pub lowering_stiffness: f64,
    /// A quiet node goes below the operator's rate only after this many bursts, seen or expected.
    pub cut_bursts: f64,
    /// The further bursts that are required for each halving below the operator's rate.
    pub halving_bursts: f64,
    /// A node is quiet up to this many bursts a day on its typical channel.
    pub quiet_bursts_per_day: f64,
    /// A channel has lost its customers once this many of its expected bursts have not come.
    pub lost_bursts: f64,
    /// The weight of another peer's evidence on how demand falls above the operator's rate.
    pub pooled_weight: f64,
    /// A forward brings local balance into another channel. This share of the node's mean rate is
    /// credited for that.
    pub inflow_credit: f64,
}

impl Tuning {
    /// The lowest factor by which the operator's rate may be multiplied. `spare_bursts` is the
    /// number of bursts beyond those that any cut requires. The factor falls gradually, because
    /// with a threshold, one forward more or less would halve or double a rate.
    pub(super) fn deepest_cut(&self, spare_bursts: f64) -> f64 {
        if spare_bursts > 0.0 { (-spare_bursts / self.halving_bursts).exp2() } else { 1.0 }
    }
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            slope: 0.7,
            falling_share: 0.35,
            market_slope: 2.0,
            market_ppm: 430.0,
            sell_out_gain: 1.2,
            sell_out_max: std::f64::consts::LN_2,
            raising_stiffness: 0.15,
            lowering_stiffness: 0.01,
            cut_bursts: 12.0,
            halving_bursts: 2.0,
            quiet_bursts_per_day: 0.1,
            lost_bursts: 6.0,
            pooled_weight: 0.2,
            inflow_credit: 0.65,
        }
    }
}
