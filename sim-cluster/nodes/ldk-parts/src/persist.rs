//! What has to be on disk before a message may leave.
//!
//! LDK keeps a manager of all channels and a monitor for each. A monitor that is ahead of the
//! manager after a crash costs the channel: LDK closes it. So a change of a monitor is reported as
//! under way, and [`Persister::flush`] writes the manager first, then the monitors, and only then
//! lets the channel go on, which releases its messages.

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

/// The file of the manager.
pub const MANAGER: &str = "manager";
/// The folder of the monitors.
pub const MONITORS: &str = "monitors";

/// A monitor that is not on disk yet.
struct Change {
    file: String,
    channel: ChannelId,
    /// To report when it is; changes by blocks have none.
    update: Option<u64>,
    bytes: Vec<u8>,
}

/// Writes channels in the order that survives a crash.
pub struct Persister {
    /// Where it writes.
    pub store: Arc<Store>,
    queue: Mutex<Vec<Change>>,
    /// One flush at a time: a second one must not report what the first has not written.
    flushing: Mutex<()>,
    /// Told when there is something to flush.
    pub wake: Arc<Notify>,
}

impl Persister {
    /// With nothing to write yet.
    pub fn new(store: Arc<Store>, wake: Arc<Notify>) -> Self {
        Self { store, queue: Mutex::default(), flushing: Mutex::default(), wake }
    }

    fn push(
        &self,
        name: MonitorName,
        update: Option<u64>,
        monitor: &ChannelMonitor<InMemorySigner>,
    ) {
        let (file, channel) = (format!("{MONITORS}/{name}"), monitor.channel_id());
        let change = Change { file, channel, update, bytes: encoded(monitor) };
        self.queue.lock().unwrap_or_else(PoisonError::into_inner).push(change);
        self.wake.notify_one();
    }

    /// Writes what changed and lets its channels go on. Says whether there were any.
    ///
    /// # Errors
    /// The disk's. The node must end then: its channels wait for a write that will not come.
    pub fn flush(&self, manager: &Manager, monitors: &Monitors) -> io::Result<bool> {
        let _one = self.flushing.lock().unwrap_or_else(PoisonError::into_inner);
        let changes =
            std::mem::take(&mut *self.queue.lock().unwrap_or_else(PoisonError::into_inner));
        let wanted = manager.get_and_clear_needs_persistence();
        if changes.is_empty() && !wanted {
            return Ok(false);
        }
        // The manager knows the changes that are under way, so it may be ahead of its monitors.
        self.store.write(MANAGER, &encoded(manager))?;
        for (index, change) in changes.iter().enumerate() {
            let newer = changes.iter().skip(index.saturating_add(1));
            // Each one is a whole monitor: the newest is enough.
            if newer.into_iter().all(|other| other.file != change.file) {
                self.store.write(&change.file, &change.bytes)?;
            }
        }
        let released = !changes.is_empty();
        for Change { channel, update, .. } in changes {
            if let Some(update) = update {
                // A channel that is gone by now waits for nothing.
                let _ = monitors.channel_monitor_updated(channel, update);
            }
        }
        Ok(released)
    }
}

/// In one pass; `Writeable::encode` makes another to learn the length.
fn encoded(value: &impl Writeable) -> Vec<u8> {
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
        // A manager that knows a channel without its monitor cannot be read again.
        if self.store.write(&format!("{MONITORS}/{name}"), &encoded(monitor)).is_err() {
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
