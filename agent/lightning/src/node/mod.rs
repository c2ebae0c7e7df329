//! The calls to lnd and Core Lightning that a member needs besides payments and fees.
//!
//! Start with [`MemberNode`], which identifies a node, signs with its key, and marks it as in use
//! by one agent. [`KeyBinding`] ties that key to the agent's identity, [`peers`] carries the
//! agents' messages over the nodes' own connections, and [`permission`] lists the methods of each
//! task.

mod binding;
mod cln;
mod error;
pub mod invoice;
pub mod lnd;
mod member;
pub mod peers;
pub mod permission;
mod types;

pub use binding::{BindingError, KeyBinding, is_curve_point};
pub use cln::ClnNode;
pub use error::{Error, Result};
pub use lnd::LndNode;
pub use member::{MemberNode, Occupied};
pub use types::{Channels, LightningChannel, LightningNode};
