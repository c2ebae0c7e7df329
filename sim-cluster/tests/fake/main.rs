//! `run` and `chaos` against a fake network of agents, inside this process.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod chaos;
mod network;
mod run;
