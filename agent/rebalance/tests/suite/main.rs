//! Rebalances on simulated and real nodes. One program lets the waits of the latter overlap.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod core_lightning;
mod network;
mod real_ring;
mod splices;
mod suggest;
