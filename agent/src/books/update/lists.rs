//! Reads lnd's list of payments or of invoices, whose records have increasing indexes. An update
//! reads only the records after a stored cursor, and those that were unfinished before.

use super::Result;
use crate::books::DAY_S;
use debal_fees_manager::history::books::{Cursor, List, ListedRecord, Tables};
use debal_lightning::lnd::records::{ListQuery, Selection};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The longest time for which a payment can be pending: 2,016 blocks.
const PENDING_MAX_S: u64 = 14 * DAY_S;
/// The number of runs (ranges of consecutive indexes) of unfinished invoices that are read by
/// index. Later runs are read with lnd's filter for pending invoices. That filter scans every
/// invoice after its offset, so it must not start at an old one.
const DIRECT_RUNS: usize = 32;
/// The page size of the backward search for the position of a deleted record.
const BACKWARD_PAGE: u64 = 50;

/// Fetches the pages of a list from the node.
pub(super) trait ListSource {
    /// A page, oldest first. It is empty at the end of the list.
    async fn page(&self, list: List, query: ListQuery) -> Result<Vec<ListedRecord>>;
}

pub(super) struct ListReader<'a, S> {
    pub(super) list: List,
    pub(super) source: &'a S,
    pub(super) tables: Tables<'a>,
    pub(super) progress: &'a dyn Fn(&str, u64),
}

/// The unfinished records that have not yet been found at their stored indexes.
struct Missing {
    records: BTreeMap<u64, Cursor>,
    /// Whether another record has the index of one of them.
    is_any_replaced: bool,
}

impl Missing {
    /// Removes `found` from the missing records, and returns whether it was one of them.
    fn take(&mut self, found: &Cursor) -> bool {
        let Some(expected) = self.records.get(&found.index) else { return false };
        if expected.hash.is_empty() || expected.hash == found.hash {
            self.records.remove(&found.index);
            return true;
        }
        self.is_any_replaced = true;
        false
    }
}

/// Groups the indexes of `records` into runs of consecutive numbers.
fn runs(records: &BTreeMap<u64, Cursor>) -> Vec<RangeInclusive<u64>> {
    let mut runs: Vec<RangeInclusive<u64>> = Vec::new();
    for &index in records.keys() {
        match runs.last_mut() {
            Some(run) if run.end() + 1 == index => *run = *run.start()..=index,
            _ => runs.push(index..=index),
        }
    }
    runs
}

impl<S: ListSource> ListReader<'_, S> {
    /// Reads the unfinished and the new records. Each page is stored together with the cursor, so
    /// the future can be dropped at any time.
    pub(super) async fn update(&self) -> Result {
        let missing = self.read_unfinished().await?;
        let newest = ListQuery { is_reversed: true, limit: Some(1), ..ListQuery::default() };
        let Some(newest) = self.page(newest).await?.pop() else {
            return self.stop_tracking(missing, None);
        };

        let mut cursor = self.tables.cursor(self.list)?.unwrap_or_default();
        let is_cursor_valid = cursor == newest.cursor || self.is_cursor_valid(&cursor).await?;
        if is_cursor_valid && !missing.is_any_replaced {
            self.stop_tracking(missing, None)?;
        } else {
            // A database migration renumbers the list, so the missing records may still exist.
            let times_s = missing.records.values().map(|record| record.created_s);
            cursor = self.newest_before(times_s.fold(cursor.created_s, u64::min)).await?;
            self.stop_tracking(missing, Some(&cursor))?;
        }
        if cursor == newest.cursor {
            return Ok(());
        }

        let mut query = ListQuery::default();
        // A node may have millions of failed payments, and lnd can only omit them together with the
        // pending ones. So only successful payments are requested for the time that is too long ago
        // for any to be pending.
        let pending_from_s = newest.cursor.created_s.saturating_sub(PENDING_MAX_S);
        if self.list == List::Payments && cursor.created_s < pending_from_s {
            let succeeded = ListQuery { selection: Selection::SucceededPayments, ..query };
            self.read_new(succeeded, &mut cursor, pending_from_s).await?;
            query.since_s = pending_from_s;
        }
        self.read_new(query, &mut cursor, u64::MAX).await
    }

    async fn page(&self, query: ListQuery) -> Result<Vec<ListedRecord>> {
        self.source.page(self.list, query).await
    }

    /// Reads all records after the cursor. The cursor itself advances only up to the first record
    /// that was created at `until_s` or later.
    async fn read_new(&self, mut query: ListQuery, cursor: &mut Cursor, until_s: u64) -> Result {
        let mut count = 0;
        let mut is_advancing = true;
        query.offset = cursor.index;
        loop {
            let records = self.page(query).await?;
            if records.is_empty() {
                return Ok(());
            }
            for record in &records {
                query.offset = record.cursor.index;
                is_advancing &= record.cursor.created_s < until_s;
                if is_advancing {
                    cursor.clone_from(&record.cursor);
                }
            }
            self.tables.store_records(self.list, &records, Some(cursor))?;
            count += records.len() as u64;
            (self.progress)(self.list.name(), count);
        }
    }

    /// Returns false if the cursor's record has been deleted, or the list has been renumbered.
    async fn is_cursor_valid(&self, cursor: &Cursor) -> Result<bool> {
        let Some(offset) = cursor.index.checked_sub(1) else { return Ok(true) };
        let found = self.page(ListQuery { offset, limit: Some(1), ..ListQuery::default() }).await?;
        Ok(found.first().is_some_and(|record| record.cursor == *cursor))
    }

    /// The newest record created before `created_s`, or else the start of the list.
    async fn newest_before(&self, created_s: u64) -> Result<Cursor> {
        if created_s == 0 {
            return Ok(Cursor::default());
        }
        let mut query =
            ListQuery { is_reversed: true, limit: Some(BACKWARD_PAGE), ..ListQuery::default() };
        loop {
            let records = self.page(query).await?;
            let Some(first) = records.first() else { return Ok(Cursor::default()) };
            query.offset = first.cursor.index;
            let mut cursors = records.into_iter().map(|record| record.cursor);
            if let Some(older) = cursors.rfind(|other| other.created_s < created_s) {
                return Ok(older);
            }
        }
    }

    async fn read_unfinished(&self) -> Result<Missing> {
        let records = self.tables.unfinished(self.list)?;
        let all_runs = runs(&records);
        let mut missing = Missing { records, is_any_replaced: false };
        if self.list == List::Invoices
            && let Some((first, last)) = all_runs.get(DIRECT_RUNS).zip(all_runs.last())
        {
            let indexes = *first.start()..=*last.end();
            self.read_again(indexes, Selection::PendingInvoices, &mut missing).await?;
        }
        for run in runs(&missing.records) {
            self.read_again(run, Selection::All, &mut missing).await?;
        }
        Ok(missing)
    }

    /// Marks the missing records as finished, and moves the cursor in the same transaction.
    fn stop_tracking(&self, missing: Missing, cursor: Option<&Cursor>) -> Result {
        if missing.records.is_empty() && cursor.is_none() {
            return Ok(());
        }
        let finished = |cursor| ListedRecord { cursor, ..ListedRecord::default() };
        let records: Vec<_> = missing.records.into_values().map(finished).collect();
        Ok(self.tables.store_records(self.list, &records, cursor)?)
    }

    /// Reads and stores the missing records within `indexes`, and removes them from `missing`.
    async fn read_again(
        &self,
        indexes: RangeInclusive<u64>,
        selection: Selection,
        missing: &mut Missing,
    ) -> Result {
        let mut offset = indexes.start().saturating_sub(1);
        while offset < *indexes.end() {
            let limit = Some(indexes.end() - offset);
            let query = ListQuery { offset, limit, selection, ..ListQuery::default() };
            let mut records = self.page(query).await?;
            let Some(last) = records.last() else { break };
            offset = last.cursor.index;
            records.retain(|record| missing.take(&record.cursor));
            self.tables.store_records(self.list, &records, None)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_fees_manager::history::FeeHistory;
    use debal_fees_manager::history::books::{Entry, EntryKind};
    use std::cell::Cell;

    /// A list that numbers its records as lnd does with SQLite.
    struct Node {
        list: List,
        records: Vec<ListedRecord>,
        now_s: u64,
        listed: Cell<usize>,
        calls: Cell<usize>,
        history: FeeHistory,
        _directory: tempfile::TempDir,
    }

    #[derive(Clone, Copy, PartialEq)]
    enum State {
        Pending,
        Settled,
        Failed,
    }

    impl ListSource for Node {
        async fn page(&self, _: List, query: ListQuery) -> Result<Vec<ListedRecord>> {
            let selected = self.records.iter().filter(|record| match query.selection {
                Selection::All => record.cursor.created_s >= query.since_s,
                Selection::SucceededPayments => !record.entries.is_empty(),
                Selection::PendingInvoices => record.is_unfinished,
            });
            let limit = query.limit.unwrap_or(100).min(100) as usize;
            let mut page: Vec<ListedRecord> = if query.is_reversed {
                let end = if query.offset == 0 { u64::MAX } else { query.offset };
                let before = selected.filter(|record| record.cursor.index < end);
                before.rev().take(limit).cloned().collect()
            } else {
                let after = selected.filter(|record| record.cursor.index > query.offset);
                after.take(limit).cloned().collect()
            };
            page.sort_by_key(|record| record.cursor.index);
            self.listed.set(self.listed.get() + page.len());
            self.calls.set(self.calls.get() + 1);
            Ok(page)
        }
    }

    impl Node {
        fn new(list: List) -> Self {
            let directory = tempfile::tempdir().unwrap();
            Self {
                list,
                records: Vec::new(),
                now_s: 100 * DAY_S,
                listed: Cell::new(0),
                calls: Cell::new(0),
                history: FeeHistory::open(&directory.path().join("fees.sqlite")).unwrap(),
                _directory: directory,
            }
        }

        fn add(&mut self, count: usize, state: State) {
            for _ in 0..count {
                self.now_s += 1;
                let index = self.records.last().map_or(1, |last| last.cursor.index + 1);
                self.records.push(ListedRecord {
                    cursor: Cursor { index, hash: self.now_s.to_string(), created_s: self.now_s },
                    is_unfinished: state == State::Pending,
                    ..ListedRecord::default()
                });
                if state == State::Settled {
                    self.settle(self.records.len() - 1);
                }
            }
        }

        fn settle(&mut self, position: usize) {
            let record = &mut self.records[position];
            record.is_unfinished = false;
            record.entries.push(Entry {
                reference: record.cursor.hash.clone(),
                kind: EntryKind::Sent,
                at_s: self.now_s,
                channel: 1,
                source: 0,
                amount_msat: 1_000,
                fee_msat: 0,
            });
        }

        /// Returns the number of settled HTLCs in the books.
        async fn update(&self) -> usize {
            self.listed.set(0);
            self.calls.set(0);
            let tables = Tables::of(&self.history);
            let reader = ListReader { list: self.list, source: self, tables, progress: &|_, _| {} };
            reader.update().await.unwrap();
            tables.entries(0..u64::MAX).unwrap().len()
        }
    }

    #[tokio::test]
    async fn an_old_open_invoice_is_read_again_without_the_later_ones() {
        let mut node = Node::new(List::Invoices);
        node.add(1, State::Pending);
        node.add(500, State::Settled);
        assert_eq!(node.update().await, 500);
        node.settle(0);
        assert_eq!(node.update().await, 501);
        assert_eq!(node.listed.get(), 2, "the open one and the newest");
        node.update().await;
        assert_eq!(node.listed.get(), 1);
    }

    #[tokio::test]
    async fn scattered_open_invoices_take_few_calls_and_no_payment_is_missed() {
        let mut node = Node::new(List::Invoices);
        for _ in 0..300 {
            node.add(1, State::Pending);
            node.add(4, State::Failed);
        }
        node.update().await;
        [0, 700, 1_495].into_iter().for_each(|position| node.settle(position));
        node.records.remove(1_000);
        assert_eq!(node.update().await, 3);
        assert_eq!(node.listed.get(), 301);
        assert!(node.calls.get() <= 40, "{:?}", node.calls);
        let tables = Tables::of(&node.history);
        assert_eq!(tables.unfinished(List::Invoices).unwrap().len(), 296);
    }

    #[tokio::test]
    async fn payments_under_the_indexes_of_deleted_ones_are_read() {
        for new in [2, 3, 200] {
            let mut node = Node::new(List::Payments);
            node.add(5, State::Settled);
            node.add(3, State::Failed);
            node.update().await;
            node.records.truncate(5);
            node.add(new, State::Settled);
            assert_eq!(node.update().await, 5 + new);
        }
    }

    #[tokio::test]
    async fn old_failed_payments_are_skipped_and_a_pending_one_is_not() {
        let mut node = Node::new(List::Payments);
        node.add(1, State::Settled);
        node.add(1_000, State::Failed);
        node.now_s += 20 * DAY_S;
        node.add(1, State::Pending);
        node.add(1, State::Settled);
        assert_eq!(node.update().await, 2);
        assert!(node.listed.get() < 10, "{:?}", node.listed);
        node.settle(1_001);
        assert_eq!(node.update().await, 3);
    }

    #[tokio::test]
    async fn unfinished_records_are_followed_through_a_renumbering() {
        for list in [List::Invoices, List::Payments] {
            // Their old indexes are then those of each other, of later records, or of none.
            for deleted in [1, 5, 200] {
                let mut node = Node::new(list);
                node.add(deleted, State::Failed);
                node.add(2, State::Pending);
                node.add(70, State::Settled);
                node.records.drain(..deleted);
                assert_eq!(node.update().await, 70);

                node.records.iter_mut().for_each(|record| record.cursor.index -= deleted as u64);
                node.settle(0);
                assert_eq!(node.update().await, 71);
                node.settle(1);
                assert_eq!(node.update().await, 72);
                assert_eq!(node.listed.get(), 2);
            }
        }
    }

    #[tokio::test]
    async fn only_a_new_swap_provider_has_the_payments_read_again() {
        let mut node = Node::new(List::Payments);
        node.add(9, State::Settled);
        node.update().await;
        for (keys, is_read_again) in [("a b", true), ("a b", false), ("a", false), ("c", true)] {
            let providers = keys.split(' ').map(str::to_owned).collect();
            Tables::of(&node.history).set_swap_providers(&providers).unwrap();
            assert_eq!(node.update().await, 9);
            assert_eq!(node.listed.get() > 1, is_read_again, "{keys}");
        }
    }
}
