//! The integration tests of `debal-nodes`, in one program because each is linked separately.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod ldk;
mod lnd;
