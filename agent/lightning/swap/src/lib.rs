//! Atomic swaps between two members: coins on the chain for balance in their channel.
//!
//! A cycle cannot change what a set of nodes can pay to the rest. A swap can. The *buyer*, whose
//! end of the channel is drained, locks coins under a hash. Once they are confirmed the *seller*
//! pays it the same amount over the channel under that hash. Claiming the payment reveals the
//! preimage, with which the seller sweeps the coins.
//!
//! Nothing is published, paid or told before the journal has it. `docs/v1/swaps.md` has the
//! protocol.

#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod alert;
mod book;
mod buy;
mod contract;
mod error;
mod hashes;
mod keys;
mod message;
pub mod mutant;
mod need;
mod policy;
mod recover;
mod sell;
mod swap;
mod swapper;
mod sweep;
mod wallet;
mod watch;

pub use alert::{Alert, AlertCause};
pub use book::Book;
pub use buy::Quote;
pub use contract::{Key, Terms};
pub use error::{Error, Refusal};
pub use hashes::Hashes;
pub use keys::Seed;
pub use message::Message;
pub use need::{Network, shortfall_sat};
pub use policy::Policy;
pub use swap::{LABEL, Outcome, Role, Row};
pub use swapper::Swapper;
pub use wallet::{Funding, Wallet};
