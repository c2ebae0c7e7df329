//! The DEBAL agent: the daemon, the command line and the library facade.
//!
//! It wires the core to disk, network, operator and planner. It must never decide about money: a
//! branch on balances in the driver is a bug.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod alone;
pub mod api;
pub mod cli;
pub mod clock;
pub mod config;
mod discovery;
mod doctor;
pub mod fees;
mod group;
mod history;
pub mod init;
pub mod keeping;
pub mod metrics;
mod records;
pub mod ring;
mod shutdown;
mod spending;
mod start_error;
mod task;
mod v1;
pub mod web;
mod worth;

#[doc(hidden)]
pub use group::cycles::intercept_messages;
pub use v1::ledger::payments;
pub use v1::{agent, driver, legs, lightning, manager, steering};
