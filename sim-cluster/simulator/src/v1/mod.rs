//! The worlds of version 1 networks: the ledger, legs and swaps.
//!
//! `Scenario::from_seed` draws what will happen, [`run::run`] lets it happen and judges it. These
//! modules may import the rest of the crate; only the command line imports them.

pub mod away;
pub mod batch;
pub mod chart;
pub mod crash_points;
pub mod marks;
pub mod mutants;
mod planted;
pub mod run;
pub mod scenario;
pub mod shrink;
pub mod swaps;
pub mod watch;
pub mod world;
