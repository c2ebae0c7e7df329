//! The commands `debal rebalance` ([`cli`]) and `debal ring` ([`ring`]).
//!
//! A command that pays is plain data, so that a node's agent can run it for the caller. None builds
//! a client of the node, and each needs [`Safeguards`].

pub mod cli;
pub mod output;
pub mod ring;
mod safeguards;
pub mod suggest;

pub use safeguards::{Progress, Rebalance, Safeguards};
