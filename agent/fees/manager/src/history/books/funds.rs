//! Stores the reconciliation of the books with the node's actual balances.
//!
//! The books are the stored *records* of forwards, payments, fees and transfers. A *reading* takes
//! the node's balances, and compares each with the sum of its records. SQL triggers keep those sums
//! up to date, so a reading costs the same on a node with millions of records.

use super::transfers::{Transfer, replace_transfers};
use super::{Entry, Result, Tables, id, optional, replace_entries, signed, unsigned};
use rusqlite::{Transaction, params};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The id under which the wallet is kept among the channels.
pub const WALLET: u64 = 0;

/// The details of a channel that are stored with its funding output as the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Funding {
    /// The channel's id.
    pub channel: u64,
    /// Our cost of a force close when it was last seen open; `None` if it never was.
    pub commitment_msat: Option<u64>,
    /// The sum of the HTLCs that were pending when it was last seen open, and were too small for an
    /// output.
    pub dust_msat: u64,
}

/// The relation of a channel's records to its balance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The balance minus the sum of the records. It consists of the opening funds that the records
    /// do not show, and all unexplained changes.
    pub offset_msat: i64,
    /// The values of `offset_msat` that agree with all readings. It is a range, because lnd reports
    /// balances in whole sat.
    pub possible_msat: RangeInclusive<i64>,
    /// The Unix second at which the balance was last compared.
    pub checked_s: u64,
    /// Whether the channel's close is pending.
    pub is_closing: bool,
}

/// A change of a balance that no record explains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unexplained {
    /// The channel, or [`WALLET`].
    pub channel: u64,
    /// The Unix second of the last reading before the change.
    pub since_s: u64,
    /// The Unix second of the reading that found it.
    pub at_s: u64,
    /// The change; negative for a loss.
    pub amount_msat: i64,
}

/// The period in which the books have been checked against the balances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Check {
    /// The number of readings so far.
    pub readings: u64,
    /// The Unix second of the first reading.
    pub since_s: u64,
    /// The Unix second of the last reading.
    pub until_s: u64,
    /// Whether the macaroon refused a balance call in the last reading.
    pub lacks_permissions: bool,
}

/// The result of comparing the books with the node's funds.
#[derive(Clone, Debug)]
pub struct Reading {
    /// The checked period, extended by this reading.
    pub check: Check,
    /// All accounts.
    pub accounts: BTreeMap<u64, Account>,
    /// All unexplained changes, oldest first.
    pub unexplained: Vec<Unexplained>,
    /// The closing fees that the balances have revealed.
    pub entries: Vec<Entry>,
    /// The losses and gains of closes that the balances have revealed.
    pub transfers: Vec<Transfer>,
}

impl Tables<'_> {
    /// The sum of all records, by the channel ids that they were stored under.
    pub fn totals_msat(self) -> Result<BTreeMap<u64, i64>> {
        // SQLite turns a sum that overflows into a float.
        let sql = "SELECT channel, CAST(msat AS INTEGER) FROM book_totals";
        self.0.query(sql, [], |row| Ok((unsigned(row, 0)?, row.get(1)?)))
    }

    /// The channels that were ever seen, by their funding outputs.
    pub fn fundings(self) -> Result<BTreeMap<String, Funding>> {
        self.0.query("SELECT * FROM book_fundings", [], |row| {
            let funding = Funding {
                channel: unsigned(row, 1)?,
                commitment_msat: optional(row, 2)?,
                dust_msat: unsigned(row, 3)?,
            };
            Ok((row.get(0)?, funding))
        })
    }

    /// Adds or replaces channels under their funding outputs.
    pub fn add_fundings(self, fundings: &BTreeMap<String, Funding>) -> Result<()> {
        if fundings.is_empty() {
            return Ok(());
        }
        self.write(|transaction| {
            let sql = "INSERT OR REPLACE INTO book_fundings VALUES (?1, ?2, ?3, ?4)";
            for (point, Funding { channel, commitment_msat, dust_msat }) in fundings {
                let values =
                    params![point, id(*channel), commitment_msat.map(signed), signed(*dust_msat)];
                transaction.prepare_cached(sql)?.execute(values)?;
            }
            Ok(())
        })
    }

    /// The state of the check; `None` before the first reading.
    pub fn check(self) -> Result<Option<Check>> {
        let mut found: Vec<Check> = self.0.query("SELECT * FROM book_check", [], |row| {
            Ok(Check {
                readings: unsigned(row, 0)?,
                since_s: unsigned(row, 1)?,
                until_s: unsigned(row, 2)?,
                lacks_permissions: row.get(3)?,
            })
        })?;
        Ok(found.pop())
    }

    /// The accounts, by the channel ids of the last reading.
    pub fn accounts(self) -> Result<BTreeMap<u64, Account>> {
        self.0.query("SELECT * FROM book_accounts", [], |row| {
            let account = Account {
                offset_msat: row.get(1)?,
                possible_msat: row.get(2)?..=row.get(3)?,
                checked_s: unsigned(row, 4)?,
                is_closing: row.get(5)?,
            };
            Ok((unsigned(row, 0)?, account))
        })
    }

    /// All unexplained changes, oldest first.
    pub fn unexplained(self) -> Result<Vec<Unexplained>> {
        self.0.query("SELECT * FROM book_unexplained ORDER BY at_s, rowid", [], |row| {
            Ok(Unexplained {
                channel: unsigned(row, 0)?,
                since_s: unsigned(row, 1)?,
                at_s: unsigned(row, 2)?,
                amount_msat: row.get(3)?,
            })
        })
    }

    /// Stores a reading, unless another process has stored one since this one was begun.
    pub fn store_reading(self, reading: &Reading) -> Result<()> {
        self.write(|transaction| {
            let sql = "SELECT coalesce(max(readings), 0) FROM book_check";
            let stored: i64 = transaction.query_row(sql, [], |row| row.get(0))?;
            if stored.saturating_add(1) != signed(reading.check.readings) {
                return Ok(());
            }
            replace_entries(transaction, &reading.entries)?;
            replace_transfers(transaction, &reading.transfers)?;
            replace_state(transaction, reading)
        })
    }
}

fn replace_state(transaction: &Transaction<'_>, reading: &Reading) -> rusqlite::Result<()> {
    transaction.execute_batch(
        "DELETE FROM book_check; DELETE FROM book_accounts; DELETE FROM book_unexplained",
    )?;

    let Check { readings, since_s, until_s, lacks_permissions } = reading.check;
    let values = params![signed(readings), signed(since_s), signed(until_s), lacks_permissions];
    transaction.execute("INSERT INTO book_check VALUES (?1, ?2, ?3, ?4)", values)?;

    let sql = "INSERT INTO book_accounts VALUES (?1, ?2, ?3, ?4, ?5, ?6)";
    let mut insert = transaction.prepare_cached(sql)?;
    for (channel, account) in &reading.accounts {
        insert.execute(params![
            id(*channel),
            account.offset_msat,
            account.possible_msat.start(),
            account.possible_msat.end(),
            signed(account.checked_s),
            account.is_closing,
        ])?;
    }

    let sql = "INSERT INTO book_unexplained VALUES (?1, ?2, ?3, ?4)";
    let mut insert = transaction.prepare_cached(sql)?;
    for Unexplained { channel, since_s, at_s, amount_msat } in &reading.unexplained {
        insert.execute([id(*channel), signed(*since_s), signed(*at_s), *amount_msat])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::books::EntryKind;
    use crate::history::{FeeHistory, ForwardRow};

    #[test]
    fn the_totals_follow_new_replaced_and_pruned_records() {
        let directory = tempfile::tempdir().unwrap();
        let mut history = FeeHistory::open(&directory.path().join("fees.sqlite")).unwrap();
        let forward = |timestamp_ns| ForwardRow {
            timestamp_ns,
            channel_in: 1,
            channel_out: 2,
            in_msat: 1_010,
            out_msat: 1_000,
            fee_msat: 10,
        };
        history.add_forwards(&[forward(1)]).unwrap();
        history.add_forwards(&[forward(1), forward(2)]).unwrap();
        history.forget_forwards(5).unwrap();

        let tables = Tables::of(&history);
        let entry = |kind, source, fee_msat| Entry {
            reference: "a".to_owned(),
            kind,
            at_s: 1,
            channel: 2,
            source,
            amount_msat: 500,
            fee_msat,
        };
        tables.add_entries(&[entry(EntryKind::Received, 0, 0)]).unwrap();
        tables.add_entries(&[entry(EntryKind::Rebalance, 1, 3)]).unwrap();
        for moved_msat in [9, 7_000] {
            tables.add_transfers(&[Transfer::internal("b".to_owned(), 1, 2, moved_msat)]).unwrap();
        }
        let expected = [(WALLET, -7_000), (1, 2_020 - 503), (2, -2_000 + 500 + 7_000)];
        assert_eq!(tables.totals_msat().unwrap(), expected.into());
    }
}
