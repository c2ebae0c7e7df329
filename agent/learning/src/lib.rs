//! The agent's learned models, and the rules that replace them when they fail.
//!
//! | model | predicts | used for |
//! | --- | --- | --- |
//! | [`gnn::balances`] | the balances that nobody publishes | routes and their amounts |
//! | [`gnn::demand`] | each channel's payments | the leader's choice of cycles |
//! | [`needs`], a policy | when to rebalance a channel, and by how much | a node's bids |
//!
//! [`model`] reads their files, and [`net`] evaluates small dense networks.
//!
//! This crate only runs models; `debal-lab` trains them. It reads no clock or file and uses no
//! randomness. A bad model causes an error, and never a panic.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod gnn;
pub mod model;
pub mod needs;
pub mod net;

/// One whole in parts per million.
pub const MILLION: u32 = 1_000_000;

/// Converts a share to parts per million, rounded and clamped to 0 to 1. A value that is not finite
/// becomes 0.
pub fn ppm(share: f64) -> u32 {
    let scaled = (share * f64::from(MILLION)).round();
    if scaled.is_finite() { scaled.clamp(0.0, f64::from(MILLION)) as u32 } else { 0 }
}

/// An input or output of a network is infinite or not a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotFinite;

/// Fails if a value is infinite or NaN. Callers check a network's inputs as well as its outputs,
/// because ReLU turns NaN into zero and would hide it.
fn check_finite(values: &[f32]) -> Result<(), NotFinite> {
    values.iter().all(|value| value.is_finite()).then_some(()).ok_or(NotFinite)
}
