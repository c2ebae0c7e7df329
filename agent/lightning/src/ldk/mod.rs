//! Talks to `debal-ldk` processes: a Lightning node as [`MemberNode`], what a cluster needs beside
//! that, and the regtest chain under both.
//!
//! LDK itself is never linked here, so an agent can use this crate. Every address is one of this
//! machine: the token travels unencrypted.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod audit;
mod call;
mod chain;
mod hints;
mod htlc;
mod launch;
mod network;
mod node;
mod peers;
mod routing;
pub mod wire;

pub use audit::NetworkAudit;
pub use call::{CallError, Caller};
pub use chain::{Chain, TreasuryOutput};
pub use hints::{Hint, Hints};
pub use htlc::{Hold, Incoming, LegState, Outgoing};
pub use launch::{NodePlace, Process, Program, TOKEN_NAME};
pub use network::{Fee, LdkNetwork, Member, NetworkError, NewChannel};
pub use node::LdkNode;
