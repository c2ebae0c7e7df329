//! The commands of `debal plan`.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod circulate;
mod commands;
mod export;
mod files;
mod hostile;
mod paths;
mod vectors;
