//! Talks to `debal-ldk` processes: a Lightning node as [`HtlcNode`], what a cluster needs beside
//! that, and the regtest chain under both.
//!
//! LDK itself is never linked here, so an agent can use this crate. Every address is one of this
//! machine: the token travels unencrypted.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod audit;
mod call;
mod chain;
mod hints;
mod launch;
mod network;
mod node;
mod peers;
mod routing;
mod wallet;
pub mod wire;

pub use audit::NetworkAudit;
pub use call::{CallError, Caller};
pub use chain::{Chain, TreasuryOutput};
pub use debal_htlc::HtlcNode;
pub use hints::{Hint, Hints};
pub use launch::{NodePlace, Process, Program, TOKEN_NAME};
pub use network::{Fee, LdkNetwork, Member, NetworkError, NewChannel};
pub use node::LdkNode;
pub use wallet::WalletRequest;
