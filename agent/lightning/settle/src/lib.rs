//! Settlement of members' cycles on real nodes: lnd and Core Lightning behind [`HtlcNode`].
//!
//! Each node keeps the truth about its legs itself, so nothing here is written to disk and an agent
//! may end at any moment. What must never happen here: a decision about a leg, a second payment
//! under one hash, and a leg reported as held that does not fit what was agreed.
//!
//! [`HtlcNode`]: debal_htlc::HtlcNode

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod cln;
#[doc(hidden)]
pub mod invoice;
pub mod lnd;
pub mod peers;
pub mod permission;
mod terms;
pub mod wallet;
mod watch;

pub use cln::ClnNode;
pub use lnd::LndNode;
