//! The node's finished payments and forwards, stored as one line of JSON each.
//!
//! LDK can report a payment again after a crash, so payments are deduplicated by their hash. LDK
//! does not give the hash of a forward, so a forward's fee may be counted twice.

use debal_crypto::LockHash;
use debal_ldk_parts::store::{AppendLog, Store};
use debal_lightning::ldk::wire::routing::SettledForward;
use debal_lightning::ldk::wire::{LedgerFields, hex32};
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::io;

const FILE: &str = "books";

/// One finished payment or forward.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub(super) enum Entry {
    Received {
        #[serde(with = "hex32")]
        hash: LockHash,
        msat: u64,
    },
    /// `msat` excludes the fee.
    Paid {
        #[serde(with = "hex32")]
        hash: LockHash,
        msat: u64,
        fee_msat: u64,
    },
    /// The fee of a forward whose channels are not both known.
    Earned { msat: u64 },
    /// A forward whose channels are both known.
    Forwarded(SettledForward),
}

/// The totals of all entries, and the list of forwards.
pub(super) struct Books {
    pub(super) ledger: LedgerFields,
    pub(super) forwards: Vec<SettledForward>,
    received: HashSet<LockHash>,
    paid: HashSet<LockHash>,
    log: AppendLog,
}

impl Books {
    /// Loads the stored entries, and adds them to `ledger`.
    pub(super) fn read(store: &Store, ledger: LedgerFields) -> io::Result<Self> {
        let entries: Vec<Entry> = store.lines(FILE)?;
        let mut books = Self {
            ledger,
            forwards: Vec::new(),
            received: HashSet::new(),
            paid: HashSet::new(),
            log: store.append(FILE)?,
        };
        for entry in &entries {
            books.count(entry);
        }
        Ok(books)
    }

    /// Stores an entry, unless it is a duplicate.
    pub(super) fn add(&mut self, entry: &Entry) -> io::Result<()> {
        if self.count(entry) {
            let mut line = serde_json::to_vec(entry)?;
            line.push(b'\n');
            self.log.add(&line)?;
        }
        Ok(())
    }

    /// Adds an entry to the totals. Returns `false` for a duplicate.
    fn count(&mut self, entry: &Entry) -> bool {
        let ledger = &mut self.ledger;
        let add = |sum: &mut u64, msat: u64| *sum = sum.saturating_add(msat);
        match entry {
            Entry::Received { hash, msat } if self.received.insert(*hash) => {
                add(&mut ledger.received_msat, *msat);
            }
            Entry::Paid { hash, msat, fee_msat } if self.paid.insert(*hash) => {
                add(&mut ledger.paid_msat, msat.saturating_add(*fee_msat));
                add(&mut ledger.fees_paid_msat, *fee_msat);
            }
            Entry::Earned { msat } => add(&mut ledger.fees_earned_msat, *msat),
            Entry::Forwarded(forward) => {
                add(&mut ledger.fees_earned_msat, forward.fee_msat);
                self.forwards.push(*forward);
            }
            Entry::Received { .. } | Entry::Paid { .. } => return false,
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payment_that_is_reported_again_after_a_restart_counts_once() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path(), true).unwrap();
        let hash = LockHash([5; 32]);
        let entries = [
            Entry::Received { hash, msat: 700 },
            Entry::Paid { hash, msat: 690, fee_msat: 4 },
            Entry::Earned { msat: 1 },
        ];
        for _ in 0..2 {
            let mut books = Books::read(&store, LedgerFields::default()).unwrap();
            entries[..2].iter().for_each(|entry| books.add(entry).unwrap());
        }
        let mut books = Books::read(&store, LedgerFields::default()).unwrap();
        books.add(&entries[2]).unwrap();
        let LedgerFields { received_msat, paid_msat, fees_paid_msat, .. } = books.ledger;
        assert_eq!((received_msat, paid_msat, fees_paid_msat), (700, 694, 4));
        assert_eq!(books.ledger.fees_earned_msat, 1);
    }
}
