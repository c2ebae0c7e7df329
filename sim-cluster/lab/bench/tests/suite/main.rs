//! The benchmarks, on small inputs.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod b1;
mod b2;
mod b4;
mod b5;
mod refusals;
