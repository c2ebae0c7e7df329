//! The DEBAL agent: the daemon, the command line and the library facade.
//!
//! It wires the core to disk, network, operator and planner. It must never decide about money: a
//! branch on balances in the driver is a bug.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod agent;
pub mod alone;
pub mod api;
pub mod cli;
pub mod clock;
mod clock_check;
pub mod config;
mod cycles;
mod discovery;
mod doctor;
pub mod driver;
pub mod fees;
mod group;
mod history;
pub mod init;
pub mod keeping;
mod ledger;
pub mod legs;
pub mod lightning;
pub mod manager;
pub mod metrics;
mod names;
mod records;
pub mod ring;
mod scrape;
mod shutdown;
mod spending;
mod start_error;
pub mod steering;
mod swaps;
mod task;
pub mod web;
mod worth;

#[doc(hidden)]
pub use cycles::intercept_messages;
pub use ledger::payments;

#[cfg(test)]
mod agent_tests;
#[cfg(test)]
mod world;
