//! The graph neural networks. They share their layers, and differ in inputs and weights.
//!
//! [`balances`] estimates the balances that nobody has published, and [`demand`] forecasts each
//! channel's payments. Both work on *arcs*, the two directions of a channel. Inference is plain
//! arithmetic, and the training crate checks that it agrees with its tensors.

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
