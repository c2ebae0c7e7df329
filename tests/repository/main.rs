//! Checks of the repository itself: its rules, its generated code, and the library from outside.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod outside;
mod protos;
mod tidy;
