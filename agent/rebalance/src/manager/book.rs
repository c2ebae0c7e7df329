//! Stores the book: the record of spending, reservations, proposals and pending HTLCs.
//!
//! A change counts only once it is on disk, so no crash lets a budget be exceeded.

use crate::engine::node::ChannelAliases;
use crate::manager::channel_ids::ChannelIds;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

mod migration;
use migration::CHAIN;

/// The name of the file of budgets and proposals in the state directory.
pub(crate) const FILE_NAME: &str = "keeper.json";
/// The lifetime of a proposal, in seconds.
pub const OPEN_S: u64 = debal_liquidity::PROPOSAL_TTL_S;
/// The read limit for the file; a valid book is smaller.
const MAX_BYTES: u64 = 16 << 20;

/// A failure to read or write the file of budgets and proposals.
#[derive(Debug, thiserror::Error)]
pub enum BookError {
    /// The file could not be read or written.
    #[error("{}: {error}", path.display())]
    Io {
        /// The path of the file that could not be read or written.
        path: PathBuf,
        /// The underlying I/O error.
        error: std::io::Error,
    },
    /// The file is corrupt. Ignoring it would reset the budgets, so no payment is made.
    #[error("{} is corrupt ({reason}); moving it aside resets the spending record", path.display())]
    Damaged {
        /// The path of the corrupt file.
        path: PathBuf,
        /// The parser's error message.
        reason: String,
    },
}

/// A pending HTLC, and the time at which it was first seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    /// The short channel id.
    pub channel: u64,
    /// Whether the peer offered the HTLC to our node.
    pub incoming: bool,
    /// The HTLC's amount, in sat.
    pub sat: u64,
    /// The block height at which the HTLC expires.
    pub expiry: u32,
    /// When the HTLC was first seen, in Unix seconds.
    pub since_s: u64,
    /// Whether the operator has been notified that the HTLC is stuck.
    #[serde(rename = "told")]
    pub is_reported: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    #[serde(flatten)]
    book: debal_liquidity::Spending,
    pending: Vec<Pending>,
    /// The map from earlier to current channel ids. It is empty once the agent's fee history stores
    /// the map; a standalone [`crate::manager::LiquidityManager`] has no such history.
    #[serde(skip_serializing_if = "ChannelIds::is_empty")]
    channel_ids: ChannelIds,
}

/// The persistent record of spending, reservations, proposals and pending HTLCs.
#[derive(Debug, Default)]
pub struct SpendingFile {
    path: Option<PathBuf>,
    stored: Stored,
    /// The map from earlier to current channel ids, if the fee history stores it and not this file.
    history_ids: Option<ChannelIds>,
    /// The JSON last read or written, to skip writes that change nothing.
    written: String,
    /// Whether the pending HTLCs in memory may differ from those on disk.
    unsaved: bool,
}

impl SpendingFile {
    /// Opens the book in `directory`, or creates an empty one.
    ///
    /// # Errors
    /// The file cannot be read, or is corrupt.
    pub fn open(directory: &Path) -> Result<Self, BookError> {
        let path = directory.join(FILE_NAME);
        let io = |error| BookError::Io { path: path.clone(), error };
        std::fs::create_dir_all(directory).map_err(io)?;

        let mut text = String::new();
        match File::open(&path) {
            Ok(file) => file.take(MAX_BYTES).read_to_string(&mut text).map(drop).map_err(io)?,
            Err(error) if error.kind() == ErrorKind::NotFound => text.push_str("{}"),
            Err(error) => return Err(io(error)),
        }

        // `CHAIN` migrates a file in an older format to the current one.
        let stored: Stored = match CHAIN.parse(text.as_bytes(), directory) {
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                return Err(BookError::Damaged { path, reason: error.to_string() });
            }
            parsed => parsed.map_err(io)?,
        };

        let written = CHAIN.to_json(&stored).map_err(io)?;
        Ok(Self { path: Some(path), stored, history_ids: None, written, unsaved: false })
    }

    /// A copy that is kept in memory only.
    #[must_use]
    pub fn copy(&self) -> Self {
        Self {
            stored: self.stored.clone(),
            history_ids: self.history_ids.clone(),
            ..Self::default()
        }
    }

    /// The recorded spending, reservations and proposals.
    pub const fn read(&self) -> &debal_liquidity::Spending {
        &self.stored.book
    }

    /// Changes the book's content, and persists the change atomically.
    ///
    /// # Errors
    /// The file cannot be written; the change is then reverted.
    pub fn update<T>(
        &mut self,
        change: impl FnOnce(&mut debal_liquidity::Spending) -> T,
    ) -> Result<T, BookError> {
        let before = self.stored.book.clone();
        let result = change(&mut self.stored.book);
        // Most updates change nothing, and a large node's queue is slow to serialise.
        if self.unsaved || self.stored.book != before {
            self.save().inspect_err(|_| self.stored.book = before)?;
        }
        Ok(result)
    }

    /// Atomically writes the book to disk, if it has changed.
    fn save(&mut self) -> Result<(), BookError> {
        let Some(path) = &self.path else { return Ok(()) };
        let io = |error| BookError::Io { path: path.clone(), error };
        let text = CHAIN.to_json(&self.stored).map_err(io)?;
        self.unsaved = text != self.written;
        if !self.unsaved {
            return Ok(());
        }

        debal_text::replace(path, text.as_bytes()).map_err(io)?;
        self.written = text;
        self.unsaved = false;
        Ok(())
    }

    /// The ids that the node's channels have had.
    pub const fn channel_ids(&self) -> &ChannelIds {
        match &self.history_ids {
            Some(ids) => ids,
            None => &self.stored.channel_ids,
        }
    }

    /// Switches to the fee history's map of channel ids, and drops this file's own copy of it.
    pub(crate) fn use_channel_ids(&mut self, ids: ChannelIds) -> Result<(), BookError> {
        if self.history_ids.as_ref() == Some(&ids) {
            return Ok(());
        }
        self.stored.book.follow_channels(|id| ids.current(id));
        self.stored.channel_ids = ChannelIds::default();
        self.history_ids = Some(ids);
        self.save()
    }

    pub(crate) fn observe_channels(&mut self, open: &[ChannelAliases]) -> Result<(), BookError> {
        let Stored { book, channel_ids, .. } = &mut self.stored;
        let channel_ids = self.history_ids.as_mut().unwrap_or(channel_ids);
        channel_ids.observe(open);
        book.follow_channels(|id| channel_ids.current(id));
        self.save()
    }

    /// Replaces the list of pending HTLCs. Known HTLCs keep the time at which they were first seen.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn set_pending_htlcs(&mut self, open: Vec<Pending>) -> Result<(), BookError> {
        let before = std::mem::take(&mut self.stored.pending);
        let key = |htlc: &Pending| (htlc.channel, htlc.incoming, htlc.sat, htlc.expiry);

        for htlc in open {
            let known = before.iter().find(|known| key(known) == key(&htlc)).unwrap_or(&htlc);
            // A stored time in the future came from a wrong clock, so the earlier time is kept.
            let since_s = known.since_s.min(htlc.since_s);
            self.stored.pending.push(Pending { since_s, ..*known });
        }

        if self.unsaved || self.stored.pending != before { self.save() } else { Ok(()) }
    }

    /// The HTLCs that have been pending for more than `after_s` seconds.
    pub fn stuck_htlcs(&self, after_s: u64, now_s: u64) -> impl Iterator<Item = &Pending> {
        self.stored.pending.iter().filter(move |htlc| htlc.since_s.saturating_add(after_s) < now_s)
    }

    /// Returns the stuck HTLCs not yet reported to the operator, and marks them as reported.
    pub(crate) fn take_newly_stuck(&mut self, after_s: u64, now_s: u64) -> Vec<Pending> {
        let new: Vec<Pending> =
            self.stuck_htlcs(after_s, now_s).filter(|htlc| !htlc.is_reported).copied().collect();
        for htlc in self.stored.pending.iter_mut().filter(|htlc| new.contains(htlc)) {
            htlc.is_reported = true;
            self.unsaved = true;
        }
        new
    }
}

#[cfg(test)]
#[path = "book_tests.rs"]
mod tests;
