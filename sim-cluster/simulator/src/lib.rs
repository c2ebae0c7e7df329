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
