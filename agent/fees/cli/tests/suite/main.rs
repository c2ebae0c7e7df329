//! The commands of `debal fees`, run as a program.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod cln;
mod commands;
mod cron;
mod files;
mod node;
mod real;
mod service;
mod support;
mod vectors;
