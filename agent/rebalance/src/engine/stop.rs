//! Ending a run early without leaving an HTLC held.

use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// Asks a run to end. No further payment starts, each one in flight is settled or has its invoice
/// cancelled, and the run returns its report within a few seconds.
#[derive(Clone, Debug, Default)]
pub struct Stop(watch::Sender<bool>);

impl Stop {
    /// A handle on which no stop is requested yet.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Requests the stop, for this handle and all its clones.
    pub fn request(&self) {
        self.0.send_replace(true);
    }

    /// Whether the stop was requested.
    pub fn is_requested(&self) -> bool {
        *self.0.borrow()
    }

    /// Waits until a stop is requested, and then for the duration `grace`.
    pub async fn after(&self, grace: Duration) {
        // The channel cannot close while `self` holds its sender.
        let _ = self.0.subscribe().wait_for(|requested| *requested).await.is_ok();
        tokio::time::sleep(grace).await;
    }

    /// Creates a handle that SIGINT, SIGTERM and SIGHUP trigger. Requires a Tokio runtime.
    ///
    /// # Errors
    /// A handler cannot be installed.
    pub fn on_signals() -> std::io::Result<Self> {
        let stop = Self::new();
        let hangup = (!hangup_is_ignored()).then(SignalKind::hangup);
        for kind in [SignalKind::interrupt(), SignalKind::terminate()].into_iter().chain(hangup) {
            let mut signals = signal(kind)?;
            let stop = stop.clone();
            tokio::spawn(async move {
                signals.recv().await;
                stop.request();
            });
        }
        Ok(stop)
    }
}

/// Whether SIGHUP is ignored, as under `nohup`, so that a closed terminal must not end the run.
/// Also true if the system does not report it.
fn hangup_is_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_none_or(|mask| mask & 1 == 1)
}
