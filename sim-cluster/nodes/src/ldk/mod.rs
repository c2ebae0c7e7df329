//! Real Lightning nodes for tests and clusters: LDK on its own regtest chain.
//!
//! Each `debal-ldk` process runs one [`chain`] or one [`Node`], and [`cluster`] starts them. The
//! agent must not link this crate, so its client is in `debal_lightning::ldk`. No option selects
//! another network than regtest, so these nodes never hold real funds.

pub mod chain;
pub mod cli;
pub mod cluster;
mod node;
mod serve;
mod token;

pub use node::{Node, NodeError, Options, Store};
