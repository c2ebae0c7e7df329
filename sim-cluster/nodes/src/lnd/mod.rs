//! Real lnd nodes on a private btcd chain, for tests and clusters.
//!
//! [`LndProcesses`] starts the processes, and calls them through `lncli` and `btcctl`.
//! [`LndNetwork`] builds on it: it opens channels, sets their fees and audits the funds. Every
//! process listens on 127.0.0.1, and exits with its parent even if that is killed. This module
//! contacts only the nodes that it has started.

mod audit;
mod ground;
mod intercept;
mod network;
mod process;
mod rest;

pub use audit::{LndAudit, commitment_msat};
pub use ground::{LndProcesses, programs};
pub use intercept::{ForwardInterceptor, InterceptedForward};
pub use network::{LndNetwork, NewChannel, Opened, Policy};
pub use process::Process;
pub use rest::{Invoice, Paid, Rest, list, number, text};

/// An error, as a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Failed(pub String);

/// The result of this module's functions.
pub type Result<T> = std::result::Result<T, Failed>;

fn failed(error: impl std::fmt::Display) -> Failed {
    Failed(error.to_string())
}
