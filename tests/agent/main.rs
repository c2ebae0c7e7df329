//! Tests of a single `debal` program: its process, its commands, and the agent beside one node.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

#[path = "../common/mod.rs"]
mod common;
mod fees;
mod import;
mod node;
mod process;
