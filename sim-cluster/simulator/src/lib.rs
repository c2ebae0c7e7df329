//! Deterministic simulations of the protocol, which run the agent's own protocol code in virtual
//! time.
//!
//! Start with [`cli`], which is `sim-cluster simulate`. [`groups`] simulates membership and
//! elections, and [`forwarded`] cycles and rebates. One seed must give the same trace on every
//! machine, so a running simulation may not read a clock, iterate over a hash map, or use the
//! system's randomness.

pub mod cli;
pub mod figures;
pub mod forwarded;
pub mod groups;
mod outcome;
pub mod parallel;
pub mod streams;
pub mod suite;
