//! The plugin as a program.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod pipes;
mod program;
