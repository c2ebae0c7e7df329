//! The basic types of DEBAL: amounts, ids, time, bounded lists and the canonical encoding.
//!
//! Like the protocols built on it, this crate reads no clock and does no IO.

#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::arithmetic_side_effects))]

pub mod amount;
pub mod bounded;
pub mod codec;
mod htlc;
pub mod ids;
pub mod reject;
mod time;

pub use amount::Msat;
pub use bounded::Bounded;
pub use htlc::{Height, PaymentSecret};
pub use ids::ChannelId;
pub use reject::Reject;
pub use time::Now;
