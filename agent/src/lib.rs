//! The DEBAL agent: the daemon, the command line and the library facade.
//!
//! It wires the core to disk, network, operator and planner. It must never decide about money: a
//! branch on balances in the driver is a bug.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod api;
pub mod cli;
pub mod clock;
mod compat;
pub mod config;
mod daemon;
mod discovery;
mod doctor;
mod error;
mod events;
pub mod fees;
mod group;
pub mod init;
mod liquidity;
pub mod metrics;
mod node;
mod shutdown;
mod store;
mod task;
mod v1;
pub mod web;

pub use compat::{alone, keeping, ring};
pub use daemon::Daemon;
#[doc(hidden)]
pub use group::cycles::intercept_messages;
pub use v1::ledger::payments;
pub use v1::{agent, driver, legs, lightning, manager, steering};
