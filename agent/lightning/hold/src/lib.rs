//! Holds HTLCs for an agent of DEBAL inside Core Lightning, until it is told what becomes of them.
//!
//! lightningd gives an HTLC back at once when the plugin that holds it ends; if the node's own leg
//! is out by then, the amount is lost. So this program is small, apart from the agent, and runs
//! twice under two names: the second one takes over what the first one held. What it must never do:
//!
//! * hold or claim an HTLC that differs from what was agreed: lightningd makes none of its own
//!   checks of amount and timelock on what a plugin claims;
//! * say yes before it is on disk;
//! * keep an HTLC until it expires: the payer's node would close the channel;
//! * fail an HTLC back when this node has paid for its preimage: it claims it at once instead,
//!   whether or not the agent is online.
//!
//! [`Program`] is the whole of it but for the pipes: messages in, messages out.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod frames;
mod htlc;
mod legs;
mod program;
mod store;

pub use program::{Fatal, Program};

/// An HTLC that nobody decided about goes back this many blocks before it expires. lightningd
/// itself takes a claimed one on chain 17 blocks before.
pub const GIVES_BACK_BEFORE: u32 = 20;
