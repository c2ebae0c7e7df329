//! The basic types of DEBAL: amounts, ids, time, bounded lists and the canonical encoding.
//!
//! Start with [`NodeKey`], [`ChannelId`] and [`Now`]. [`codec`] is the only module that knows the
//! byte format, and [`Bounded`] limits the length of a list while it is decoded.
//!
//! Like the protocol that is built on it, this crate reads no clock, does no IO, draws no random
//! numbers, uses no floats and iterates no hash map. Every machine therefore gets the same result.

#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::arithmetic_side_effects))]

pub mod amount;
pub mod bounded;
pub mod channel_text;
pub mod codec;
mod htlc;
pub mod ids;
mod node_key;
pub mod reject;
mod time;

pub use amount::Msat;
pub use bounded::Bounded;
pub use htlc::{Height, PaymentSecret};
pub use ids::ChannelId;
pub use node_key::NodeKey;
pub use reject::Reject;
pub use time::{DAY_MS, DAY_S, HOUR_MS, HOUR_S, Now};
