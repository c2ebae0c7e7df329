//! The training of the two graph neural networks, and their scores.

pub(crate) mod announced;
pub(crate) mod balances;
pub(crate) mod demand;
pub mod module;
pub(crate) mod optimizer;
pub(crate) mod pieces;
