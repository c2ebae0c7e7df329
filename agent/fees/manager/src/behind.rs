//! Debounces lnd's `synced_to_chain` flag for the rules.
//!
//! lnd reports that it is not synced after every block, until all its subsystems have reached the
//! tip. That takes a few seconds, or longer after a burst of blocks. Rules that raise the fees of a
//! node that is cut off from the chain must not react to such a moment.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The time for which a node must be unsynced before the rules see that.
pub(crate) const SYNC_GRACE_PERIOD: Duration = Duration::from_secs(300);

/// Tracks how long a node has reported that it is not synced.
#[derive(Debug)]
pub(crate) struct SyncTracker {
    since: Mutex<Option<Instant>>,
    pub(crate) grace_period: Duration,
    /// Whether a reading of the node's state waits, by polling, until the node is synced or the
    /// grace period is over. Otherwise it returns at once, and the time is measured by the daemon's
    /// polls between passes.
    pub(crate) polls: bool,
}

impl Default for SyncTracker {
    fn default() -> Self {
        Self { since: Mutex::new(None), grace_period: SYNC_GRACE_PERIOD, polls: false }
    }
}

impl SyncTracker {
    /// Records the node's flag. Returns whether it has been unsynced for the whole grace period.
    pub(crate) fn is_cut_off(&self, synced: bool) -> bool {
        let mut since = self.since.lock().unwrap_or_else(PoisonError::into_inner);
        if synced {
            *since = None;
            return false;
        }
        since.get_or_insert_with(Instant::now).elapsed() >= self.grace_period
    }

    /// Whether the node was unsynced when it was last polled.
    pub(crate) fn is_unsynced(&self) -> bool {
        self.since.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// One second with the default grace period.
    pub(crate) fn poll_interval(&self) -> Duration {
        self.grace_period / 300
    }
}
