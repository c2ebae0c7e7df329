//! The fee manager beside scripted nodes.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod announced;
mod cln;
mod failures;
mod learned;
mod lnd;
mod switch;
mod upsets;
