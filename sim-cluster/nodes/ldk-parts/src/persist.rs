//! Writes the channel manager and the channel monitors to disk before their messages are sent.
//!
//! LDK force-closes a channel if its monitor is ahead of the manager after a crash. So each monitor
//! update is reported as in progress. [`Persister::flush`] writes the manager first, then the
//! monitors, and only then completes the updates, which releases the channels' messages.

use crate::store::Store;
use crate::{Manager, Monitors};
use lightning::chain::ChannelMonitorUpdateStatus;
use lightning::chain::chainmonitor::Persist;
use lightning::chain::channelmonitor::{ChannelMonitor, ChannelMonitorUpdate};
use lightning::ln::types::ChannelId;
use lightning::sign::InMemorySigner;
use lightning::util::persist::MonitorName;
use lightning::util::ser::Writeable;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::Notify;

/// The name of the channel manager's file.
pub const MANAGER: &str = "manager";
/// The name of the monitors' directory.
pub const MONITORS: &str = "monitors";

/// A serialised monitor that is not on disk yet.
struct PendingWrite {
    file: String,
    channel: ChannelId,
    /// The update to complete after the write; `None` for a change that a block has caused.
    update: Option<u64>,
    bytes: Vec<u8>,
}

/// Writes channel state in an order that survives a crash.
pub struct Persister {
    /// The node's data directory.
    pub store: Arc<Store>,
    queue: Mutex<Vec<PendingWrite>>,
    /// Serialises flushes, so that one cannot complete an update that another is still writing.
    flushing: Mutex<()>,
    /// Notified when there is something to flush.
    pub wake: Arc<Notify>,
}

impl Persister {
    /// Creates a persister with an empty queue.
    pub fn new(store: Arc<Store>, wake: Arc<Notify>) -> Self {
        Self { store, queue: Mutex::default(), flushing: Mutex::default(), wake }
    }

    fn push(
        &self,
        name: MonitorName,
        update: Option<u64>,
        monitor: &ChannelMonitor<InMemorySigner>,
    ) {
        let file = format!("{MONITORS}/{name}");
        let channel = monitor.channel_id();
        let change = PendingWrite { file, channel, update, bytes: serialize(monitor) };
        self.queue.lock().unwrap_or_else(PoisonError::into_inner).push(change);
        self.wake.notify_one();
    }

    /// Writes all changes and completes their updates. Returns whether a monitor had changed.
    ///
    /// # Errors
    /// A write fails. The node must then shut down, because its channels would wait forever.
    pub fn flush(&self, manager: &Manager, monitors: &Monitors) -> io::Result<bool> {
        let _guard = self.flushing.lock().unwrap_or_else(PoisonError::into_inner);
        let changes =
            std::mem::take(&mut *self.queue.lock().unwrap_or_else(PoisonError::into_inner));
        let manager_changed = manager.get_and_clear_needs_persistence();
        if changes.is_empty() && !manager_changed {
            return Ok(false);
        }

        // The manager records the updates in progress, so it may be ahead of its monitors.
        self.store.write(MANAGER, &serialize(manager))?;
        for (index, change) in changes.iter().enumerate() {
            let newer = changes.iter().skip(index.saturating_add(1));
            // Each change has the whole monitor, so only the newest is written.
            if newer.into_iter().all(|other| other.file != change.file) {
                self.store.write(&change.file, &change.bytes)?;
            }
        }

        let monitors_changed = !changes.is_empty();
        for PendingWrite { channel, update, .. } in changes {
            if let Some(update) = update {
                // This fails only if the channel no longer exists.
                let _ = monitors.channel_monitor_updated(channel, update);
            }
        }
        Ok(monitors_changed)
    }
}

/// Serialises in one pass. `Writeable::encode` makes a second one to learn the length.
fn serialize(value: &impl Writeable) -> Vec<u8> {
    let mut bytes = Vec::new();
    // Writing to memory cannot fail.
    let _ = value.write(&mut bytes);
    bytes
}

impl Persist<InMemorySigner> for Persister {
    fn persist_new_channel(
        &self,
        name: MonitorName,
        monitor: &ChannelMonitor<InMemorySigner>,
    ) -> ChannelMonitorUpdateStatus {
        // A manager cannot be loaded if one of its channels has no monitor, so write this at once.
        if self.store.write(&format!("{MONITORS}/{name}"), &serialize(monitor)).is_err() {
            return ChannelMonitorUpdateStatus::UnrecoverableError;
        }
        self.push(name, Some(monitor.get_latest_update_id()), monitor);
        ChannelMonitorUpdateStatus::InProgress
    }

    fn update_persisted_channel(
        &self,
        name: MonitorName,
        update: Option<&ChannelMonitorUpdate>,
        monitor: &ChannelMonitor<InMemorySigner>,
    ) -> ChannelMonitorUpdateStatus {
        self.push(name, update.map(|update| update.update_id), monitor);
        if update.is_some() {
            ChannelMonitorUpdateStatus::InProgress
        } else {
            ChannelMonitorUpdateStatus::Completed
        }
    }

    fn archive_persisted_channel(&self, _: MonitorName) {}
}
