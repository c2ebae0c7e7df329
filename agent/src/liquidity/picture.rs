//! Keeps the cached state of the node, the *picture*, up to date. The status, the dashboard and all
//! other views are built from it.
//!
//! Passes and the readings between them update it by themselves. Code that changes the node or the
//! settings for the operator calls [`LiquidityService::follow_action`] before answering.

use super::changes::ChannelChanges;
use super::{LiquidityService, Shared, now_s, reload};
use crate::error::ApiError;
use crate::events::report;
use crate::{clock, task};
use debal_fees::Needs;
use debal_fees_manager::history::{ChangeId, FeeHistory};
use debal_rebalance::engine::node::LocalChannel;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The longest time for which a reading of the node delays the response to the operator.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The writes that were sent to the node, and whose results are not known.
pub(crate) struct UnresolvedWrites {
    /// `None` if the history cannot be read.
    fee_changes: Option<Vec<ChangeId>>,
    payments: usize,
}

impl UnresolvedWrites {
    /// Whether a write may have become unresolved since `earlier`.
    pub(crate) fn has_more_than(&self, earlier: &Self) -> bool {
        let has_new_change = match (&self.fee_changes, &earlier.fee_changes) {
            (Some(open), Some(before)) => open.iter().any(|id| !before.contains(id)),
            (Some(open), None) => !open.is_empty(),
            // The disk may have failed after a change was sent.
            (None, before) => before.is_some(),
        };
        has_new_change || self.payments > earlier.payments
    }
}

impl Shared {
    /// Makes the open dashboards reload the status.
    pub(super) fn note_change(&self) {
        self.revision.fetch_add(1, Ordering::Relaxed);
    }

    /// Passes the channels of a reading that began at `read_ms` to the views, and reports what has
    /// changed.
    pub(super) fn note_channels(&self, channels: &[LocalChannel], read_ms: u64) {
        let earlier = self.approvals.current_channels(|_| true);
        let has_pass = self.approvals.last_pass(|_| ()).is_some();
        self.approvals.note_balances(channels, read_ms, clock::unix_ms());
        self.htlcs.update(channels);
        self.limits.note_balances(channels);
        self.outage.observe_channels(channels);
        if !has_pass {
            return;
        }

        let present = self.approvals.current_channels(|_| true);
        if present != earlier {
            self.note_change();
        }
        let changes = ChannelChanges::between(&earlier, &present);
        if changes.has_opened_or_closed() {
            self.books_due.notify_one();
        }
        for event in changes.events() {
            report(&self.context.feed, event.kind, event.text);
        }
    }

    async fn read_node(&self) -> Result<(), ApiError> {
        let node = &self.context.node;
        let started = Instant::now();
        let fees = node.fees().await.map_err(ApiError::failed)?;
        let state = fees.state(now_s().cast_signed(), &Needs::default()).await;
        self.fee_rates.note_policies(&state.map_err(ApiError::failed)?, started);

        let read_ms = clock::unix_ms();
        let payer = node.payer().map_err(ApiError::failed)?;
        let mut channels = payer.channels().await.map_err(ApiError::failed)?;
        self.fee_rates.mark_closing(&mut channels);
        self.note_channels(&channels, read_ms);
        self.note_change();
        Ok(())
    }
}

impl LiquidityService {
    /// Reads the node's policies and balances into the picture.
    pub(crate) async fn read_node(&self) -> Result<(), ApiError> {
        let shared = Arc::clone(&self.shared);
        let read = async move || tokio::time::timeout(READ_TIMEOUT, shared.read_node()).await;
        let result = task::on_thread(read).await.map_err(ApiError::failed)?;
        result.map_err(|_| ApiError::new("unavailable", "the node does not respond"))?
    }

    /// Makes the picture show the result of an action, also of one that has failed.
    pub(crate) async fn follow_action(&self) {
        reload::settle(&self.shared).await;
        if !self.node().is_offline()
            && let Err(error) = self.read_node().await
        {
            tracing::debug!(%error, "the views show an action's result only after the next pass");
        }
        self.shared.note_change();
        self.approvals().wake();
    }

    /// A fingerprint of the status, which is cheap at any number of channels. It includes the
    /// current minute, to cover figures that change only with time, such as the last hour's fees.
    pub(crate) fn status_mark(&self) -> Value {
        let Shared { revision, context, outage, warnings, limits, approvals, .. } = &*self.shared;
        json!([
            revision.load(Ordering::Relaxed),
            context.feed.read(u64::MAX, 0).cursor,
            now_s() / 60,
            outage.fault().map(|fault| fault.text),
            self.health_problem(),
            warnings.list(),
            limits.lowered_sat(),
            approvals.is_paused(),
            approvals.is_paying(),
        ])
    }

    pub(crate) fn unresolved_writes(&self) -> UnresolvedWrites {
        let history =
            FeeHistory::open_read_only(&self.shared.context.store.directory.fee_history());
        let open = history.and_then(|history| history.open_changes()).ok();
        UnresolvedWrites {
            fee_changes: open.map(|open| open.iter().map(|change| change.id).collect()),
            payments: self.manual().open_payments(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_that_fails_during_an_action_leaves_its_result_unknown() {
        let readable = UnresolvedWrites { fee_changes: Some(Vec::new()), payments: 0 };
        let unreadable = UnresolvedWrites { fee_changes: None, payments: 0 };

        assert!(unreadable.has_more_than(&readable));
        assert!(!unreadable.has_more_than(&unreadable), "no change is sent without its record");
        assert!(!readable.has_more_than(&readable));
    }
}
