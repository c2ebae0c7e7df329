//! The state that survives a crash: pending payments, fees paid and liquidity estimates.
//!
//! A payment is written to disk before its HTLC is sent, and kept while it may be pending.
//! Preimages are never stored, so the next run always cancels a pending payment.

use crate::engine::moves::Move;
use crate::search::estimator::{Beliefs, Stored};
use crate::search::stuck::PendingRoute;
use debal_liquidity::Reservation;
pub use debal_types::DAY_S;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};

/// The read limit for a state file. Valid files are smaller.
const MAX_BYTES: u64 = 16 << 20;

/// The reason that the state directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// A file system operation failed.
    #[error("{}: {error}; choose another directory with --state-dir", path.display())]
    Io {
        /// The affected file or directory.
        path: PathBuf,
        /// The underlying error.
        error: std::io::Error,
    },
    /// Another run holds the journal's lock.
    #[error("another `debal rebalance` is running on this node; wait for it or stop it")]
    Busy,
    /// The journal contains a line that is not a valid entry.
    #[error("{} has an invalid line: {line:?}; move the file aside", path.display())]
    Strange {
        /// The journal file.
        path: PathBuf,
        /// The first 60 characters of the invalid line.
        line: String,
    },
}

/// The journaled state of a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mark {
    /// The payment may be pending.
    Open,
    /// The payment settled.
    Paid,
    /// The payment failed or was never sent, and can no longer settle.
    Over,
}

/// One line of the journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The payment's hash, hex.
    pub hash: String,
    /// The payment's state.
    pub mark: Mark,
    /// The time from which the fee counts against the daily budget, in Unix seconds.
    pub at_s: u64,
    /// The maximum routing fee of the payment.
    pub fee_msat: u64,
}

/// A journal entry as stored on disk, with what recovery needs to know of its payment.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Line {
    #[serde(flatten)]
    entry: Entry,
    /// The payment's accounting record, in case a crash keeps the caller from storing its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    moves: Option<Move>,
    /// The route of a pending payment, if it was stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    route: Option<PendingRoute>,
    /// Whether the payment has stayed pending after its hold was cancelled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_stuck: bool,
    /// If the agent planned the payment, the id of its reservation: the part of the fee budget
    /// that the agent set aside for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reservation: Option<u64>,
}

/// A pending HTLC and the time of its first observation, for detecting stuck HTLCs across runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    /// The short channel id.
    pub channel: u64,
    /// The pending HTLC's amount, in sat.
    pub sat: u64,
    /// The CLTV expiry, as a block height.
    pub expiry: u32,
    /// The time of the first observation, in Unix seconds.
    pub since_s: u64,
}

/// The content of `learned.json`.
#[derive(Default, Serialize, Deserialize)]
struct Learned {
    #[serde(flatten)]
    beliefs: Stored,
    seen: Vec<Seen>,
}

/// The write-ahead log of one node's circular payments. The default one is in memory only.
#[derive(Debug, Default)]
pub struct PaymentJournal {
    files: Option<LockedFiles>,
    entries: BTreeMap<String, Line>,
    /// The id of the budget reservation to which new payments are attributed.
    reservation: Option<u64>,
}

/// The files of a journal on disk, which stays locked until they are dropped.
#[derive(Debug)]
struct LockedFiles {
    directory: PathBuf,
    log: File,
    lock: File,
}

impl Drop for LockedFiles {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is starting shares the descriptor.
        let _ = self.lock.unlock();
    }
}

fn io_error(path: &Path) -> impl Fn(std::io::Error) -> JournalError {
    let path = path.to_owned();
    move |error| JournalError::Io { path: path.clone(), error }
}

impl PaymentJournal {
    /// Opens or creates the journal in `directory`, and locks it until dropped.
    ///
    /// # Errors
    /// Fails on an I/O error or an invalid line, or if another run holds the lock.
    pub fn open(directory: &Path, now_s: u64) -> Result<Self, JournalError> {
        std::fs::create_dir_all(directory).map_err(io_error(directory))?;
        let path = directory.join("lock");
        let lock = OpenOptions::new().write(true).create(true).truncate(false).open(&path);
        let lock = lock.map_err(io_error(&path))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(JournalError::Busy),
            Err(TryLockError::Error(error)) => return Err(io_error(&path)(error)),
        }

        // Compact the log to the payments that are open, or still count against the daily budget.
        let path = directory.join("payments.jsonl");
        let mut entries = read(&path)?;
        entries.retain(|_, Line { entry, .. }| match entry.mark {
            Mark::Open => true,
            Mark::Paid => entry.at_s + DAY_S > now_s,
            Mark::Over => false,
        });
        let lines: String = entries.values().map(json_line).collect();
        replace(&path, &lines)?;
        let log = OpenOptions::new().append(true).open(&path).map_err(io_error(&path))?;
        let files = LockedFiles { directory: directory.to_owned(), log, lock };
        Ok(Self { files: Some(files), entries, reservation: None })
    }

    /// Reads the journal into memory for a dry run, without locking it; empty if it is unreadable.
    pub(crate) fn snapshot(directory: &Path) -> Self {
        Self::try_snapshot(directory).unwrap_or_default()
    }

    /// Reads the journal without locking it; `None` if the file cannot be read.
    pub(crate) fn try_snapshot(directory: &Path) -> Option<Self> {
        Some(Self { entries: read(&directory.join("payments.jsonl")).ok()?, ..Self::default() })
    }

    /// Attributes the payments that begin from now on to a reservation of the budget.
    pub(crate) const fn set_reservation(&mut self, id: Option<u64>) {
        self.reservation = id;
    }

    /// Sums the fees, in msat, of the settled and pending payments since `reservation` was made,
    /// except those attributed to another reservation. Returns `None` if the reservation is a day
    /// old or more, because the journal may have dropped its payments by then.
    pub(crate) fn fees_of(&self, reservation: &Reservation, now_s: u64) -> Option<u64> {
        let Reservation { id, at_s, .. } = *reservation;
        let own = self.entries.values().filter(|line| line.reservation.is_none_or(|it| it == id));
        let entries = own.map(|line| &line.entry);
        let counted = entries.filter(|entry| entry.at_s >= at_s && entry.mark != Mark::Over);

        let fees_msat = counted.map(|entry| entry.fee_msat).fold(0, u64::saturating_add);
        (at_s.saturating_add(DAY_S) > now_s).then_some(fees_msat)
    }

    /// Returns the payments that may still be pending.
    pub fn open_payments(&self) -> Vec<Entry> {
        self.entries().filter(|entry| entry.mark == Mark::Open).cloned().collect()
    }

    pub(crate) fn paid_hashes(&self) -> Vec<String> {
        let paid = self.entries().filter(|entry| entry.mark == Mark::Paid);
        paid.map(|entry| entry.hash.clone()).collect()
    }

    /// The accounting records of the settled payments.
    pub(crate) fn paid_moves(&self) -> impl Iterator<Item = Move> {
        let paid = self.entries.values().filter(|line| line.entry.mark == Mark::Paid);
        paid.filter_map(|line| {
            Some(Move { hash: Some(line.entry.hash.clone()), ..line.moves.clone()? })
        })
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values().map(|line| &line.entry)
    }

    /// Fees paid within the last day, and those that open payments may still cost.
    pub fn day_msat(&self, now_s: u64) -> u64 {
        let counts = |entry: &&Entry| match entry.mark {
            Mark::Open => true,
            Mark::Paid => entry.at_s + DAY_S > now_s,
            Mark::Over => false,
        };
        self.entries().filter(counts).map(|entry| entry.fee_msat).fold(0, u64::saturating_add)
    }

    /// Appends a payment's state and syncs it to disk. Act on that state only after this returns.
    ///
    /// # Errors
    /// The journal cannot be written.
    pub fn mark(&mut self, entry: Entry) -> Result<(), JournalError> {
        let begun = self.entries.get(&entry.hash);
        let reservation = begun.and_then(|line| line.reservation);
        let moves = begun.and_then(|line| line.moves.clone()).filter(|_| entry.mark == Mark::Paid);
        self.append(Line { entry, moves, route: None, is_stuck: false, reservation })
    }

    /// Marks an open payment of an earlier run as paid, and writes its accounting record.
    pub(crate) fn recover_paid(&mut self, entry: Entry) -> Result<(), JournalError> {
        let moves = self.entries.get(&entry.hash).and_then(|line| line.moves.clone());
        let moves = moves.map(|moves| Move { hash: Some(entry.hash.clone()), ..moves });
        self.mark(Entry { mark: Mark::Paid, ..entry })?;
        let (Some(moves), Some(LockedFiles { directory, .. })) = (moves, &self.files) else {
            return Ok(());
        };
        crate::engine::moves::write(directory, &moves).map_err(io_error(directory))
    }

    /// Journals a payment that is about to be sent.
    pub(crate) fn begin(
        &mut self,
        entry: Entry,
        route: PendingRoute,
        moves: Option<Move>,
    ) -> Result<(), JournalError> {
        let reservation = self.reservation;
        self.append(Line { entry, moves, route: Some(route), is_stuck: false, reservation })
    }

    /// Journals the result of sending. A payment that is still open is stuck. A settled one shows
    /// that the nodes on its route work, so they are no longer suspected of holding the stuck ones.
    /// Returns whether [`Self::stuck_routes`] changed.
    pub(crate) fn finish(&mut self, entry: Entry) -> Result<bool, JournalError> {
        let Some(begun) = self.entries.get(&entry.hash).cloned() else {
            return self.mark(entry).map(|()| false);
        };
        if entry.mark == Mark::Open {
            return self.append(Line { entry, is_stuck: true, ..begun }).map(|()| true);
        }

        let settled = begun.route.filter(|_| entry.mark == Mark::Paid).unwrap_or_default();
        self.mark(entry)?;

        let mut cleared: Vec<Line> =
            self.entries.values().filter(|line| line.is_stuck).cloned().collect();
        cleared.retain_mut(|line| line.route.as_mut().is_some_and(|route| route.clear(&settled)));
        let has_changed = !cleared.is_empty();
        cleared.into_iter().try_for_each(|line| self.append(line))?;
        Ok(has_changed)
    }

    pub(crate) fn is_stuck(&self, entry: &Entry) -> bool {
        self.entries.get(&entry.hash).is_some_and(|line| line.is_stuck)
    }

    pub(crate) fn stuck_routes(&self) -> impl Iterator<Item = &PendingRoute> {
        self.entries.values().filter(|line| line.is_stuck).filter_map(|line| line.route.as_ref())
    }

    fn append(&mut self, stored: Line) -> Result<(), JournalError> {
        if let Some(LockedFiles { directory, log, .. }) = &mut self.files {
            let written =
                log.write_all(json_line(&stored).as_bytes()).and_then(|()| log.sync_data());
            written.map_err(io_error(directory))?;
        }
        self.entries.insert(stored.entry.hash.clone(), stored);
        Ok(())
    }

    /// Saves the liquidity estimates and the observed pending HTLCs for the next run.
    ///
    /// # Errors
    /// `learned.json` cannot be locked or written.
    pub fn learn(&self, beliefs: &Beliefs, seen: &[Seen], now_s: u64) -> Result<(), JournalError> {
        let Some(LockedFiles { directory, .. }) = &self.files else { return Ok(()) };
        merge(directory, &mut beliefs.clone(), Some(seen), now_s)
    }
}

/// The routes of the stuck payments in a node's directory, read without locking its journal.
pub fn stuck_routes(directory: &Path) -> Vec<PendingRoute> {
    PaymentJournal::snapshot(directory).stuck_routes().cloned().collect()
}

/// Merges `beliefs` with the stored liquidity estimates, and updates both. A running agent calls
/// this while rebalances use the same directory.
///
/// # Errors
/// The directory cannot be created, or `learned.json` cannot be locked or written.
pub fn share(directory: &Path, beliefs: &mut Beliefs, now_s: u64) -> Result<(), JournalError> {
    std::fs::create_dir_all(directory).map_err(io_error(directory))?;
    merge(directory, beliefs, None, now_s)
}

/// Merges `beliefs` with those in `learned.json`, and rewrites that file. `seen` replaces the
/// stored pending HTLCs, if it is given.
fn merge(
    directory: &Path,
    beliefs: &mut Beliefs,
    seen: Option<&[Seen]>,
    now_s: u64,
) -> Result<(), JournalError> {
    // `learned.json` has its own lock, because a rebalance holds the journal's lock for minutes.
    let path = directory.join("learned.lock");
    let lock = OpenOptions::new().write(true).create(true).truncate(false).open(&path);
    let lock = lock.map_err(io_error(&path))?;
    lock.lock().map_err(io_error(&path))?;

    let (stored, seen_before) = learned(directory);
    beliefs.merge(stored);
    beliefs.forget(now_s);
    let seen = seen.map_or(seen_before, <[Seen]>::to_vec);
    let text = serde_json::to_string(&Learned { beliefs: Stored::from(&*beliefs), seen });
    replace(&directory.join("learned.json"), &text.unwrap_or_default())
}

/// Loads the liquidity estimates and pending HTLCs that earlier runs saved. They are only hints, so
/// an unreadable file counts as empty.
pub fn learned(directory: &Path) -> (Beliefs, Vec<Seen>) {
    let mut text = String::new();
    let file = File::open(directory.join("learned.json")).ok();
    let read = file.and_then(|file| file.take(MAX_BYTES).read_to_string(&mut text).ok());
    let learned = read.and_then(|_| serde_json::from_str::<Learned>(&text).ok());
    let Learned { beliefs, seen } = learned.unwrap_or_default();
    (beliefs.into(), seen)
}

fn json_line(line: &Line) -> String {
    let text = serde_json::to_string(line).unwrap_or_default();
    format!("{text}\n")
}

fn replace(path: &Path, text: &str) -> Result<(), JournalError> {
    debal_text::replace(path, text.as_bytes()).map_err(io_error(path))
}

/// Reads the log, and returns the last line for each payment hash.
fn read(path: &Path) -> Result<BTreeMap<String, Line>, JournalError> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        Err(error) => return Err(io_error(path)(error)),
    };

    let mut entries = BTreeMap::new();
    let mut text = String::new();
    let mut lines = BufReader::new(file.take(MAX_BYTES));
    while lines.read_line(&mut text).map_err(io_error(path))? > 0 {
        match serde_json::from_str::<Line>(&text) {
            Ok(line) => {
                entries.insert(line.entry.hash.clone(), line);
            }
            // A line truncated by a crash was never acted on, so it is safe to ignore.
            Err(_) if !text.ends_with('\n') => {}
            Err(_) => {
                let line = text.chars().take(60).collect();
                return Err(JournalError::Strange { path: path.to_owned(), line });
            }
        }
        text.clear();
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::estimator::ChannelDirection;
    use debal_types::NodeKey;

    fn entry(hash: &str, mark: Mark, at_s: u64) -> Entry {
        Entry { hash: hash.to_owned(), mark, at_s, fee_msat: 1_000 }
    }

    #[test]
    fn open_payments_and_the_days_fees_outlive_a_crash() {
        let directory = tempfile::tempdir().unwrap();
        let mut journal = PaymentJournal::open(directory.path(), 100_000).unwrap();
        journal.mark(entry("aa", Mark::Open, 100_000)).unwrap();
        journal.mark(entry("bb", Mark::Open, 100_000)).unwrap();
        journal.mark(entry("cc", Mark::Open, 100_000)).unwrap();
        journal.mark(entry("bb", Mark::Paid, 100_001)).unwrap();
        journal.mark(entry("cc", Mark::Over, 100_001)).unwrap();
        assert!(matches!(PaymentJournal::open(directory.path(), 100_002), Err(JournalError::Busy)));
        drop(journal);
        let path = directory.path().join("payments.jsonl");
        OpenOptions::new().append(true).open(path).unwrap().write_all(b"{\"hash\":\"dd").unwrap();
        let journal = PaymentJournal::open(directory.path(), 100_002).unwrap();
        assert_eq!(journal.open_payments(), [entry("aa", Mark::Open, 100_000)]);
        assert_eq!(journal.day_msat(100_002), 2_000);
        assert_eq!(journal.day_msat(100_001 + DAY_S), 1_000);
    }

    #[test]
    fn liquidity_estimates_survive_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let journal = PaymentJournal::open(directory.path(), 100_000).unwrap();
        let mut beliefs = Beliefs::default();
        beliefs.refused(
            ChannelDirection { id: 7, capacity_sat: 1_000_000, back: true },
            300_000,
            100_000,
        );
        let seen = [Seen { channel: 7, sat: 5, expiry: 900, since_s: 99_000 }];
        journal.learn(&beliefs, &seen, 100_000).unwrap();
        assert_eq!(learned(directory.path()), (beliefs, seen.to_vec()));
        std::fs::write(directory.path().join("learned.json"), "nonsense").unwrap();
        assert_eq!(learned(directory.path()), (Beliefs::default(), vec![]));
    }

    #[test]
    fn the_estimates_of_the_first_release_are_read() {
        let directory = tempfile::tempdir().unwrap();
        let text = r#"{"bounds":[{"id":7,"usable_sat":980000,"low_sat":5,"high_sat":600000,"low_at_s":9,"high_at_s":9,"moved_sat":-3,"moved_at_s":9}],"seen":[]}"#;
        std::fs::write(directory.path().join("learned.json"), text).unwrap();
        let direction = ChannelDirection { id: 7, capacity_sat: 1_000_000, back: false };
        let bound = learned(directory.path()).0.bound(direction, 9);
        assert_eq!((bound.low_sat, bound.high_sat, bound.moved_sat), (5, 600_000, -3));
    }

    #[test]
    fn a_payment_found_settled_after_a_crash_is_recorded() {
        let state = tempfile::tempdir().unwrap();
        let place = crate::engine::moves::node_directory(state.path(), &NodeKey([2; 33]));
        let moved = crate::engine::moves::paid((1 << 40, 2 << 40), 500, 1_000);
        let open = entry("aa", Mark::Open, 100_000);
        let mut journal = PaymentJournal::open(&place, 100_000).unwrap();
        journal.begin(open.clone(), PendingRoute::default(), Some(moved.clone())).unwrap();
        drop(journal);
        PaymentJournal::open(&place, 100_001).unwrap().recover_paid(open).unwrap();
        let recorded = Move { hash: Some("aa".to_owned()), ..moved };
        assert_eq!(crate::engine::moves::read(state.path(), &[]), [recorded]);
    }

    #[test]
    fn an_invalid_journal_is_not_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("payments.jsonl"), "my notes\n").unwrap();
        let refused = PaymentJournal::open(directory.path(), 0).unwrap_err();
        assert!(refused.to_string().contains("my notes"), "{refused}");
    }

    #[test]
    fn a_descriptor_that_a_child_process_has_inherited_keeps_no_lock() {
        let directory = tempfile::tempdir().unwrap();
        let journal = PaymentJournal::open(directory.path(), 0).unwrap();
        let _inherited = journal.files.as_ref().unwrap().lock.try_clone().unwrap();

        drop(journal);
        assert!(PaymentJournal::open(directory.path(), 0).is_ok());
    }
}
