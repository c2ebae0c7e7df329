//! Chaos on a version 1 network, over the embedded ledger or over LDK nodes.

mod legs;
mod outcomes;
mod runner;
mod schedule;
mod swaps;

pub(crate) use legs::chaos as chaos_over_ldk;
pub use runner::chaos;
pub use schedule::{Fault, Kind, draw};
pub(crate) use swaps::SwapChaos;
