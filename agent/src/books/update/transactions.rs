//! Stores the fees and transfers of transactions, which each update works out anew.
//!
//! A stored record is not replaced by one that lacks its channel, because the node may have
//! forgotten that: lnd drops our commitment from its wallet in a restart, and forgets all closed
//! channels in a restore from its seed.

use super::{Result, Update};
use debal_fees::ids::IdMap;
use debal_fees_manager::history::books::{Entry, EntryKind, Tables, Transfer, TransferKind};
use std::collections::BTreeMap;

/// The interval in which a transaction that is new to the books must have confirmed: since the last
/// reading of the node's funds. A block's own time can be hours off, which could put the
/// transaction on the wrong side of that reading.
#[derive(Clone, Copy)]
struct NewTimes {
    last_reading_s: u64,
    now_s: u64,
}

impl NewTimes {
    fn clamp(self, at_s: u64) -> u64 {
        at_s.min(self.now_s).max(self.last_reading_s)
    }
}

impl Update<'_> {
    pub(super) fn store_fees(&self, fees: Vec<Entry>, ids: &IdMap) -> Result {
        store_fees(self.tables(), fees, ids, self.new_times()?)
    }

    pub(super) fn store_transfers(&self, transfers: Vec<Transfer>, ids: &IdMap) -> Result {
        store_transfers(self.tables(), transfers, ids, self.new_times()?)
    }

    fn new_times(&self) -> Result<NewTimes> {
        let last_reading_s = self.tables().check()?.map_or(0, |check| check.until_s);
        Ok(NewTimes { last_reading_s, now_s: self.now_s })
    }
}

fn by_reference<T>(records: Vec<T>, reference: fn(&T) -> &String) -> BTreeMap<String, Vec<T>> {
    let mut groups = BTreeMap::<String, Vec<T>>::new();
    for record in records {
        groups.entry(reference(&record).clone()).or_default().push(record);
    }
    groups
}

fn store_fees(tables: Tables<'_>, fees: Vec<Entry>, ids: &IdMap, times: NewTimes) -> Result {
    let mut changed = Vec::new();
    for (txid, mut shares) in by_reference(fees, |fee| &fee.reference) {
        let stored = tables.entries_of(&txid)?;
        for share in &mut shares {
            share.at_s = stored.first().map_or(times.clamp(share.at_s), |first| first.at_s);
        }

        let is_forgotten = |stored: &Entry| {
            let is_same = |share: &Entry| {
                share.kind == stored.kind
                    && ids.current(share.channel) == ids.current(stored.channel)
            };
            matches!(stored.kind, EntryKind::Opening | EntryKind::Closing)
                && !shares.iter().any(is_same)
        };
        if shares != stored && !stored.iter().any(is_forgotten) {
            changed.extend(shares);
        }
    }
    Ok(tables.add_entries(&changed)?)
}

fn store_transfers(
    tables: Tables<'_>,
    transfers: Vec<Transfer>,
    ids: &IdMap,
    times: NewTimes,
) -> Result {
    let mut changed = Vec::new();
    for (reference, mut parts) in by_reference(transfers, |transfer| &transfer.reference) {
        let stored = tables.transfers_of(&reference)?;
        for part in &mut parts {
            part.at_s = stored.first().map_or(times.clamp(part.at_s), |first| first.at_s);
        }

        let is_forgotten = |stored: &Transfer| {
            let is_same = |part: &Transfer| {
                part.kind == stored.kind && ids.current(part.channel) == ids.current(stored.channel)
            };
            stored.kind == TransferKind::Internal && !parts.iter().any(is_same)
        };
        if parts != stored && !stored.iter().any(is_forgotten) {
            changed.extend(parts);
        }
    }
    Ok(tables.add_transfers(&changed)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_fees_manager::history::FeeHistory;

    const TIMES: NewTimes = NewTimes { last_reading_s: 0, now_s: 1 };

    #[test]
    fn a_fee_gains_a_purpose_and_never_loses_it() {
        let directory = tempfile::tempdir().unwrap();
        let history = FeeHistory::open(&directory.path().join("fees.sqlite")).unwrap();
        let tables = Tables::of(&history);
        let channels_after = |kind, channels: &[u64]| -> Vec<u64> {
            let share = |channel: &u64| Entry {
                reference: "ab".to_owned(),
                kind,
                at_s: 1,
                channel: *channel,
                source: 0,
                amount_msat: 0,
                fee_msat: 500,
            };
            let shares = channels.iter().map(share).collect();
            store_fees(tables, shares, &IdMap::default(), TIMES).unwrap();
            tables.entries(0..2).unwrap().iter().map(|entry| entry.channel).collect()
        };
        assert_eq!(channels_after(EntryKind::Wallet, &[0]), [0]);
        assert_eq!(channels_after(EntryKind::Opening, &[1, 2]), [1, 2]);
        assert_eq!(channels_after(EntryKind::Opening, &[2]), [1, 2]);
        assert_eq!(channels_after(EntryKind::Wallet, &[0]), [1, 2]);
    }

    #[test]
    fn a_funding_keeps_its_first_time_and_does_not_become_a_withdrawal_again() {
        let directory = tempfile::tempdir().unwrap();
        let history = FeeHistory::open(&directory.path().join("fees.sqlite")).unwrap();
        let tables = Tables::of(&history);
        let withdrawal = Transfer::change("ab".to_owned(), TransferKind::Wallet, 50, 0, -9);
        let funding = Transfer::internal("ab".to_owned(), 50, 7, 9);

        for (now_s, transfer) in (200..).zip([&withdrawal, &funding, &withdrawal]) {
            let times = NewTimes { last_reading_s: now_s - 100, now_s };
            store_transfers(tables, vec![transfer.clone()], &IdMap::default(), times).unwrap();
        }
        assert_eq!(tables.transfers_of("ab").unwrap(), [Transfer { at_s: 100, ..funding }]);
    }
}
