//! Real Lightning nodes on a private chain, for clusters and tests. No agent links this crate.
//!
//! [`ldk`] is a whole node on LDK with a chain of its own, which the program `debal-ldk` runs.
//! [`lnd`] starts btcd and lnd processes, and opens channels between them.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod ldk;
pub mod lnd;
