//! Lets a test pause a payment over an explicit route, before it is sent and before its failure is
//! reported, so that the test can break the route in the meantime.

use debal_lightning::ldk::wire::routing::RouteHtlc;
use tokio::sync::watch;

/// The first HTLC of each paused payment, or `None` while interception is off.
#[derive(Default)]
pub(super) struct Interceptor(watch::Sender<Option<Vec<RouteHtlc>>>);

impl Interceptor {
    /// Turns interception on or off. Either way, all payments that are paused now continue.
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

    /// Pauses the payment whose first HTLC is `first` until it is resumed. Returns at once if
    /// interception is off.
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
