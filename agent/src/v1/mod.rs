//! Version 1 networks: the agent that runs `debal-protocol`, with its ledger, legs and swaps.
//!
//! This code gets fixes only. It may import the daemon's parts, never the reverse.

pub mod agent;
pub(crate) mod clock_check;
pub mod driver;
pub(crate) mod ledger;
pub mod legs;
pub mod lightning;
pub mod manager;
pub(crate) mod names;
mod scrape;
pub mod steering;
pub(crate) mod swaps;

#[cfg(test)]
mod agent_tests;
#[cfg(test)]
pub(crate) mod world;
