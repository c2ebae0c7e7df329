//! A snapshot of a channel's estimated balance, for comparison with the true one in a test network.

use super::bound::Faded;
use super::shape::Shape;
use super::{Beliefs, ChannelDirection, ModelGraph, RESERVE};
use debal_learn::gnn::balances::Bimodal;
use debal_learn::gnn::balances::score::{TESTED_SHARES, log_loss};
use serde::{Deserialize, Serialize};

/// The estimated balance of a channel's end with the smaller key, its reserve included.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BalanceEstimate {
    /// The 10th, 50th and 90th percentiles of the estimated balance.
    pub quantiles_sat: [u64; 3],
    /// Whether the prior in use is the GNN.
    pub is_by_gnn: bool,
    /// The GNN's prediction; `None` if it did not run.
    pub gnn: Option<Prediction>,
    /// The prediction of the rule that the side with the higher fee rate is depleted.
    pub rule: Prediction,
    /// The balance predicted by the fixed prior, which is the same for all channels.
    pub fixed: Prediction,
}

/// The probability that a channel's balance is below each fraction of its capacity in
/// [`TESTED_SHARES`], under one prior and the known liquidity bounds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Prediction([f64; TESTED_SHARES.len()]);

impl Prediction {
    /// The prediction's log loss in nats, given the true balance as a fraction of the capacity.
    pub fn log_loss(&self, true_share: f64) -> f64 {
        log_loss(self.0, true_share)
    }
}

impl Beliefs {
    /// The estimated balance of the channel `id`; `None` if it is not in `graph`.
    pub fn snapshot(&self, graph: &ModelGraph, id: u64, now_s: u64) -> Option<BalanceEstimate> {
        let channel = graph.channel(id)?;
        let direction =
            ChannelDirection { id, capacity_sat: channel.capacity_msat / 1_000, back: false };
        let reserve_sat = direction.capacity_sat / RESERVE;

        let faded = Faded::new(self.recorded(direction).bound, self.bound(direction, now_s));
        let predict = |shape: Shape| {
            Prediction(TESTED_SHARES.map(|share| {
                let balance_sat = (share * direction.capacity_sat as f64) as u64;
                1.0 - faded.chance(&shape, balance_sat.saturating_sub(reserve_sat))
            }))
        };
        let learned =
            self.estimates.as_ref().and_then(|estimates| estimates.distribution(direction));
        let rule = Bimodal::dearer_side_empty(super::prior::compare_fee_rates(channel));
        let spendable_sat = [0.1, 0.5, 0.9].map(self.quantiles(direction, now_s));

        Some(BalanceEstimate {
            quantiles_sat: spendable_sat.map(|sat| reserve_sat.saturating_add(sat as u64)),
            is_by_gnn: self.calibration().model_in_use,
            gnn: learned.map(|learned| predict(Shape::learned(learned, self.losses.correction))),
            rule: predict(Shape::simple(rule)),
            fixed: predict(Shape::FIXED),
        })
    }
}
