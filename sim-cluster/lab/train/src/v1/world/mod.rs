//! The graphs, demand and payments of B2 and B4, and of the training of the arcs' model.

pub mod demand;
pub mod graphs;
pub mod payments;
pub mod search;
pub mod traffic;
