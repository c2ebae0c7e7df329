//! The integration tests of `debal-lightning`, in one program because each is linked separately.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod breaker;
mod cln;
mod lnd_node;
mod lnd_real;
mod node;
