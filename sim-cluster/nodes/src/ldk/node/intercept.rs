//! Holds back payments over a given route, and their failures, so that a test can break the route
//! in between.

use debal_lightning::ldk::wire::routing::RouteHtlc;
use tokio::sync::watch;

/// The first HTLC of each payment that waits; `None` while payments pass.
#[derive(Default)]
pub(super) struct Interceptor(watch::Sender<Option<Vec<RouteHtlc>>>);

impl Interceptor {
    /// Either way, the payments that are waiting now continue.
    pub(super) fn set_enabled(&self, enabled: bool) {
        self.0.send_replace(enabled.then(Vec::new));
    }

    pub(super) fn held(&self) -> Vec<RouteHtlc> {
        self.0.borrow().clone().unwrap_or_default()
    }

    pub(super) fn resume(&self, amount_msat: u64) {
        self.0.send_modify(|held| {
            if let Some(held) = held {
                held.retain(|htlc| htlc.amount_msat != amount_msat);
            }
        });
    }

    /// Returns when the payment may proceed.
    pub(super) async fn pass(&self, first: RouteHtlc) {
        self.0.send_modify(|held| {
            if let Some(held) = held {
                held.push(first);
            }
        });
        let mut changes = self.0.subscribe();
        // The sender is `self`, so the channel stays open.
        drop(
            changes.wait_for(|held| !held.as_ref().is_some_and(|held| held.contains(&first))).await,
        );
    }
}
