//! Version 1 networks: the agent that runs `debal-protocol`, with its ledger, legs and swaps.
//!
//! This code gets fixes only. It may import the daemon's parts, never the reverse: the command
//! line reaches it through [`cli`], and the liquidity manager through [`crate::liquidity::Method`].

mod addresses;
pub mod agent;
pub(crate) mod api;
pub(crate) mod cli;
mod clock_check;
mod config;
pub(crate) mod cycle_method;
pub mod driver;
pub mod genesis;
mod history;
pub(crate) mod init;
pub(crate) mod judge;
pub(crate) mod ledger;
pub mod legs;
pub mod lightning;
pub(crate) mod liquidity;
pub mod manager;
pub(crate) mod metrics;
mod names;
mod scrape;
pub mod steering;
mod swaps;
mod transport;
pub(crate) mod worth;

#[cfg(test)]
mod agent_tests;
#[cfg(test)]
mod fee_tests;
#[cfg(test)]
mod genesis_tests;
#[cfg(test)]
mod world;
