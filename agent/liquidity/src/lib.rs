//! Liquidity decisions, without IO.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod amount;
mod settings;

pub use settings::{ChannelSettings, Exclusion, Settings};
