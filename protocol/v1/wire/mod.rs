//! Bytes to verified messages and back: the only place that names the byte format.

pub mod envelope;

pub use codec::{decode, encode};
pub use debal_types::codec;
pub use envelope::{Envelope, Verified, open, seal};
