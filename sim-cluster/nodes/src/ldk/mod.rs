//! Real Lightning nodes for tests and clusters: LDK on a regtest chain of its own.
//!
//! The program `debal-ldk` runs one chain or one node a process; `debal-ldk-client` asks them. The
//! agent must never link this crate, and nothing here may ever hold money that is worth something:
//! the network is regtest, and no option changes that.

#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)
)]

pub mod chain;
pub mod cli;
mod node;
mod serve;
mod token;

pub use node::{Node, NodeError, Options, Store};
