//! Trains and evaluates the two graph neural networks (GNNs), which predict balances and demand.
//!
//! An arc is one direction of a channel.

pub(crate) mod announced;
pub(crate) mod balances;
pub(crate) mod demand;
pub mod module;
pub(crate) mod optimizer;
pub(crate) mod subgraphs;
pub(crate) mod trace;
