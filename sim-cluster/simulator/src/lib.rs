//! Deterministic worlds with virtual time over the same protocol cores that the daemon runs.
//!
//! [`groups`] simulates membership and elections, and [`forwarded`] cycles and rebates. Nothing in
//! this crate may read a clock, iterate a hash map or draw from the system's randomness while a
//! world runs: one seed must give one trace on every machine.

pub mod cli;
pub mod figures;
pub mod forwarded;
pub mod groups;
mod outcome;
pub mod parallel;
pub mod streams;
pub mod suite;
mod v1;

pub use v1::marks::Marks;
pub use v1::mutants::Mutant;
pub use v1::run::{Options, Outcome, run};
pub use v1::scenario::Scenario;
pub use v1::{
    away, batch, chart, crash_points, marks, mutants, run, scenario, shrink, swaps, watch, world,
};
