//! The commands `debal rebalance` ([`cli`]) and `debal ring` ([`ring`]).
//!
//! A command that pays is described by plain data, so that it can be sent to the node's agent and
//! run there. No command connects to the node itself: its caller supplies the connection, and the
//! [`Safeguards`] that restrict its payments.

pub mod cli;
pub mod output;
pub mod ring;
mod safeguards;
pub mod suggest;

pub use safeguards::{Progress, Rebalance, Safeguards};
