//! Runs clusters of real DEBAL agents on real Lightning nodes, and reports what rebalancing
//! changed.
//!
//! Start with [`cli`], which has the commands. A run takes a `scenario`, has `launch` start the
//! nodes and agents, sends the payments of `demand`, injects the `fault`s, and writes a `report`.
//! `chaos` does the same under random faults, and audits the funds. [`results`] writes the CSV and
//! the plots of all experiments.
//!
//! A cluster reaches an agent only through its control socket and process signals, as an operator
//! would. It decides nothing about funds.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod chaos;
pub mod cli;
mod control;
mod demand;
pub mod error;
mod fault;
mod group;
mod launch;
mod layout;
mod measure;
mod nodes;
pub mod passthrough;
mod report;
pub mod results;
mod run;
mod scenario;

pub use debal_plan::topology::{balances, random};
