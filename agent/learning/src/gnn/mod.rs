//! The graph neural networks. They share their layers, and differ in inputs and weights.
//!
//! [`balances`] estimates the balances that nobody has published, and [`demand`] forecasts each
//! channel's payments. Both work on *arcs*, the two directions of a channel. Inference is plain
//! arithmetic without a tensor library, and the training crate checks that its own tensor version
//! gives the same results.

pub mod balances;
pub mod demand;
mod features;
mod graph;
pub mod math;
mod network;
mod rows;

pub use features::{ARC_FEATURES, Features, NODE_FEATURES};
pub use graph::{Channel, Fee, Graph};
pub use network::{Network, OUTPUTS, WIDTH, shapes};

#[cfg(test)]
mod tests;
