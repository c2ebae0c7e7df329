//! Every rule of the port, on scripted nodes that behave as lnd and Core Lightning were seen to.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod books;
mod core_lightning;
mod lnd;
mod lnd_payer;
#[path = "../../../../../tests/lnd/rights.rs"]
mod rights;

use debal_htlc::conformance::{self, Lab};

/// Runs the whole suite; nothing may be left out.
async fn conforms(lab: &dyn Lab) {
    let checks = conformance::run(lab).await.unwrap();
    assert_eq!(checks.len(), conformance::CHECKS, "{checks:?}");
}
