//! The client of a `debal-ldk` process, which is a Lightning node of a test cluster.
//!
//! Start with [`LdkNode`]. [`wire`] has the messages.
//!
//! The LDK node itself is not linked here, so an agent can use this module. Only loopback addresses
//! are accepted, because the token is sent unencrypted.

mod call;
mod htlc;
mod node;
mod peers;
mod routing;
pub mod wire;

pub use call::{CallError, Caller};
pub use htlc::{Hold, Incoming, LegState, Outgoing};
pub use node::LdkNode;
