//! Starts and controls the `debal-ldk` processes of a test cluster.
//!
//! Start with [`LdkNetwork`], which launches a chain and its nodes, and opens their channels.

mod audit;
mod chain;
mod launch;
mod network;

pub use audit::NetworkAudit;
pub use chain::{Chain, TreasuryOutput};
pub use launch::{NodeSettings, Process, Program, TOKEN_NAME};
pub use network::{Fee, LdkNetwork, Member, NetworkError, NewChannel};
