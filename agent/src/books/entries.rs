//! Reads the stored entries (the node's payments and fees) of a period. Beyond a limit, payments
//! are merged, so that memory use stays small even on a shop's node with very many of them.

use super::{Books, DAY_MS, DAY_S, Result, at_ms, seconds};
use debal_fees_manager::history::books::{Entry, EntryKind};
use debal_types::ChannelId;
use std::collections::BTreeMap;
use std::ops::Range;

/// Beyond this many entries, a channel's payments and its receipts are each summed by the hour.
const MAX_SINGLE_ENTRIES: usize = 20_000;
/// In a period longer than this, payments and receipts are summed by the day instead of the hour.
const HOURLY_PERIOD_MS: u64 = 31 * DAY_MS;

/// Collects entries, oldest first, and merges payments once there are many.
struct Collector {
    entries: Vec<Entry>,
    step_s: u64,
    /// The position of the newest entry of each channel and kind.
    newest: BTreeMap<(u64, EntryKind), usize>,
}

impl Collector {
    fn add(&mut self, entry: Entry) {
        let is_payment = matches!(entry.kind, EntryKind::Sent | EntryKind::Received);
        if is_payment && self.entries.len() >= MAX_SINGLE_ENTRIES {
            let key = (entry.channel, entry.kind);
            if let Some(sum) = self.newest.get(&key).and_then(|index| self.entries.get_mut(*index))
                && sum.at_s / self.step_s == entry.at_s / self.step_s
            {
                sum.amount_msat = sum.amount_msat.saturating_add(entry.amount_msat);
                sum.fee_msat = sum.fee_msat.saturating_add(entry.fee_msat);
                return;
            }
            self.newest.insert(key, self.entries.len());
        }
        self.entries.push(entry);
    }
}

impl Books {
    /// The node's payments and fees in `period`, and its circular payments in `wider_period`,
    /// under the current ids of their channels.
    pub(super) fn entries(
        &self,
        period: &Range<u64>,
        wider_period: &Range<u64>,
    ) -> Result<Vec<Entry>> {
        let Some(tables) = self.reader.tables() else { return Ok(Vec::new()) };
        let is_long = period.end.saturating_sub(period.start) > HOURLY_PERIOD_MS;
        let step_s = if is_long { DAY_S } else { 3_600 };
        let mut collector = Collector { entries: Vec::new(), step_s, newest: BTreeMap::new() };
        tables.visit_entries(seconds(wider_period), &mut |mut entry| {
            if entry.kind == EntryKind::Rebalance || period.contains(&at_ms(&entry)) {
                entry.channel = self.reader.current_id(ChannelId(entry.channel)).0;
                entry.source = self.reader.current_id(ChannelId(entry.source)).0;
                collector.add(entry);
            }
        })?;
        Ok(collector.entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_payments_are_summed_without_losing_an_amount_or_a_fee() {
        let mut collector =
            Collector { entries: Vec::new(), step_s: DAY_S, newest: BTreeMap::new() };
        for at_s in 0..2 * DAY_S {
            collector.add(Entry {
                reference: String::new(),
                kind: EntryKind::Sent,
                at_s,
                channel: at_s % 3,
                source: 0,
                amount_msat: 5,
                fee_msat: 1,
            });
        }
        let entries = collector.entries;
        assert_eq!(entries.len(), MAX_SINGLE_ENTRIES + 2 * 3);
        assert_eq!(entries.iter().map(|entry| entry.amount_msat).sum::<u64>(), 10 * DAY_S);
        assert_eq!(entries.iter().map(|entry| entry.fee_msat).sum::<i64>(), 172_800);
    }
}
