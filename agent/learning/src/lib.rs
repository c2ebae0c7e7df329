//! The agent's two learned models, and the rules that replace them when they fail.
//!
//! | model | predicts | used for |
//! | --- | --- | --- |
//! | [`arcs::balances`], a GNN | the balances that nobody publishes | routes and their amounts |
//! | [`needs`], a policy | when to rebalance a channel, and by how much | a node's bids |
//!
//! [`model`] reads their files, and [`net`] evaluates small dense networks. The models in
//! [`forecast`], [`policy`], [`rounds`] and the rest of [`arcs`] serve version 1.
//!
//! This crate only runs models; `debal-train` trains them. It must never read a clock or a file,
//! use randomness, or panic on a bad model.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

#[doc(hidden)]
pub mod gnn;
pub mod model;
pub mod needs;
pub mod net;
mod v1;

pub use v1::{forecast, policy, rounds};

/// The released name of `gnn`.
pub mod arcs {
    #[doc(inline)]
    pub use crate::gnn::{
        ARC_FEATURES, Bit, Channel, Curve, Features, Fee, Graph, HopResult, KNOTS, LAYERS_MAX,
        NODE_FEATURES, Network, OUTPUTS, Pasts, Position, RAMPS, Report, Scorer, Seen, WIDTH,
        Within, balances, math, ramps, shapes,
    };
}

/// One whole in parts per million.
pub const MILLION: u32 = 1_000_000;

/// A share in [0, 1] as parts per million, rounded; what is no number counts as nothing.
pub fn ppm(share: f64) -> u32 {
    let scaled = (share * f64::from(MILLION)).round();
    if scaled.is_finite() { scaled.clamp(0.0, f64::from(MILLION)) as u32 } else { 0 }
}

/// An input or output of a network is infinite or not a number.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotFinite;

/// Inputs are checked too, because a rectifier turns NaN into zero.
fn check_finite(values: &[f32]) -> Result<(), NotFinite> {
    values.iter().all(|value| value.is_finite()).then_some(()).ok_or(NotFinite)
}
