//! Version 1: the training of its models, and experiment B3.

pub(crate) mod arcs;
pub mod b3;
pub mod node;
pub mod rebel;
pub mod rounds;
pub mod ttd;
pub(crate) mod world;
