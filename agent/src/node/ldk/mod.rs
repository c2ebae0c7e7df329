//! A cluster's LDK node behind the interfaces that lnd and Core Lightning have.

mod fees;
mod payer;
mod peers;
mod rebates;

pub(super) use fees::LdkFees;
pub(super) use payer::LdkPayer;
pub(super) use peers::LdkPeers;
pub(super) use rebates::LdkRebates;

use debal_lightning::ldk::CallError;
use debal_rebalance::engine::node::Error;
use std::time::Duration;

fn call_error(error: CallError) -> Error {
    match error {
        CallError::Refused(_) => Error::Refused(error.to_string()),
        CallError::NotAsked(..) | CallError::Lost(_) => Error::Lost(error.to_string()),
    }
}

/// Pauses between polls: short at first, because most HTLCs resolve in a moment.
struct Backoff(Duration);

impl Backoff {
    const MAX: Duration = Duration::from_millis(500);

    const fn new() -> Self {
        Self(Duration::from_millis(20))
    }

    async fn pause(&mut self) {
        tokio::time::sleep(self.0).await;
        self.0 = (self.0 * 5 / 4).min(Self::MAX);
    }
}
