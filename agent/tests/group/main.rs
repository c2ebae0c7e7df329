//! Groups of agents beside real lnd nodes, formed and run by the commands that operators type.
//!
//! `tests/lnd/build.sh` builds lnd; without it these tests say that they were skipped.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod cycles;
mod harness;
mod links;
mod membership;
mod proxy;
mod tutorial;
