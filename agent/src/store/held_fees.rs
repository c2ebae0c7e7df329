//! The *held* channels: those whose fees the operator has set by hand. The fee rules leave them
//! alone until the operator releases them.

use super::DataDir;
use debal_types::ChannelId;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use tokio::sync::{Mutex, MutexGuard};

/// A file with one channel id per line.
pub(crate) struct HeldFees {
    directory: DataDir,
    file: PathBuf,
    sending: Mutex<()>,
}

impl HeldFees {
    pub(crate) fn new(directory: &DataDir) -> Self {
        Self {
            directory: directory.clone(),
            file: directory.0.join("held-fees"),
            sending: Mutex::new(()),
        }
    }

    /// Takes the lock that is held while fees are sent, so that a pass that has decided earlier
    /// cannot undo a manual fee.
    pub(crate) async fn lock(&self) -> MutexGuard<'_, ()> {
        self.sending.lock().await
    }

    /// The held channels, under their current ids.
    pub(crate) fn channels(&self) -> io::Result<BTreeSet<u64>> {
        let with_path = |error: &dyn std::fmt::Display| {
            io::Error::other(format!("{}: {error}", self.file.display()))
        };
        let text = match std::fs::read_to_string(&self.file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            read => read.map_err(|error| with_path(&error))?,
        };
        if text.is_empty() {
            return Ok(BTreeSet::new());
        }
        let map =
            self.directory.stored_channel_ids().map_err(io::Error::other)?.unwrap_or_default();
        let ids = text.split_whitespace().map(str::parse::<ChannelId>);
        ids.map(|id| id.map(|id| map.current(id.0)).map_err(|error| with_path(&error))).collect()
    }

    /// Holds or releases a channel, and returns whether it was held before. The caller must hold
    /// [`Self::lock`].
    pub(crate) fn set(&self, channel: ChannelId, is_held: bool) -> io::Result<bool> {
        let mut channels = self.channels()?;
        let was_held = channels.remove(&channel.0);
        channels.extend(is_held.then_some(channel.0));
        let text: String = channels.iter().map(|id| format!("{}\n", ChannelId(*id))).collect();
        debal_text::replace(&self.file, text.as_bytes())?;
        Ok(was_held)
    }
}
