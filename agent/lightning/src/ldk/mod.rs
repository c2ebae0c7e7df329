//! The client of a `debal-ldk` process, which is a Lightning node of a test cluster.
//!
//! Start with [`LdkNode`]. [`wire`] has the messages.
//!
//! This module does not link LDK itself, so the agent can use it without depending on LDK. Only
//! loopback addresses are accepted, because the access token is sent unencrypted.

mod call;
mod htlc;
mod node;
mod peers;
mod routing;
pub mod wire;

pub use call::{CallError, Caller};
pub use htlc::{Hold, Incoming, LegState, Outgoing};
pub use node::LdkNode;
