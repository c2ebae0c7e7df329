//! Real lnd nodes on a private btcd chain, on this machine only: for tests and for clusters.
//!
//! [`Ground`] finds the programs, starts them and asks them through their own command lines.
//! [`LndNetwork`] opens channels on it, lets nodes pay each other and counts the money afterwards.
//! Everything listens on 127.0.0.1 and ends with its owner, even if that is killed. It must never
//! touch a node that it did not start, and no agent may depend on this crate.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod audit;
mod ground;
mod intercept;
mod network;
mod process;
mod rest;

pub use audit::LndAudit;
pub use audit::commitment_msat;
pub use ground::{Ground, programs};
pub use intercept::{ForwardInterceptor, InterceptedForward};
pub use network::{LndNetwork, NewChannel, Opened, Policy};
pub use process::Process;
pub use rest::{Invoice, Paid, Rest};
pub use rest::{list, number, text};

/// What did not work, in words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Failed(pub String);

/// The result of everything here.
pub type Result<T> = std::result::Result<T, Failed>;

fn failed(error: impl std::fmt::Display) -> Failed {
    Failed(error.to_string())
}
