//! Starts and controls the `debal-ldk` processes of a test cluster: Lightning nodes, and their
//! regtest chain.
//!
//! Start with [`LdkNetwork`], which launches a chain and its nodes, and opens their channels.
//! [`LdkNode`] and [`Chain`] are the clients of single processes, and [`wire`] has their messages.
//!
//! The LDK node itself is not linked here, so an agent can use this module. Only loopback addresses
//! are accepted, because the token is sent unencrypted.

mod audit;
mod call;
mod chain;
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
pub use htlc::{Hold, Incoming, LegState, Outgoing};
pub use launch::{NodeSettings, Process, Program, TOKEN_NAME};
pub use network::{Fee, LdkNetwork, Member, NetworkError, NewChannel};
pub use node::LdkNode;
