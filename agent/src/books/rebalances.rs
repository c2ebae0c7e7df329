//! Separates other tools' circular payments from those that DEBAL's own records have.
//!
//! Those records carry no payment hash, and one of them may stand for several payments. A payment
//! of the node is therefore recognised by its channels, amount and time.

use super::{Books, Result, STUCK_MAX_MS, at_ms, channel_id};
use crate::store::history::{MoveKind, MoveRow};
use debal_fees_manager::history::books::{Entry, EntryKind};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

/// The payments of one rebalance are assumed to lie within this time before its record.
const PARTS_MAX_MS: u64 = 3_600_000;

impl Books {
    /// The node's payments and fees in a period, without DEBAL's own circular payments.
    pub(super) fn other_entries(&self, period: &Range<u64>) -> Result<Vec<Entry>> {
        // A record and its payment can lie on different sides of the period's edge.
        let wider_period =
            period.start.saturating_sub(STUCK_MAX_MS)..period.end.saturating_add(STUCK_MAX_MS);
        let mut own = Vec::new();
        self.reader.other_moves(&wider_period, &mut |row| {
            own.extend((row.kind != MoveKind::Forward).then_some(row));
        })?;
        let mut entries = self.entries(period, &wider_period)?;
        remove_own(&mut entries, &own);
        entries.retain(|entry| period.contains(&at_ms(entry)));
        Ok(entries)
    }
}

/// How many of a payment's two channels are those of a record.
fn shared_channels(entry: &Entry, row: &MoveRow) -> usize {
    usize::from(channel_id(&row.channel_out) == Some(entry.source))
        + usize::from(channel_id(&row.channel_in) == Some(entry.channel))
}

/// Whether a payment has the channels of a record. A peer may return it on a parallel channel.
fn has_channels(entry: &Entry, row: &MoveRow) -> bool {
    // A cycle's record has no fee to compare, as it is net of rebates.
    let needed = if row.kind == MoveKind::Cycle { 2 } else { 1 };
    shared_channels(entry, row) >= needed
}

const fn fee_msat(row: &MoveRow) -> u64 {
    row.out_msat.saturating_sub(row.in_msat)
}

/// Removes the payments that the records in `own` stand for. `entries` must be sorted by time.
fn remove_own(entries: &mut Vec<Entry>, own: &[MoveRow]) {
    if own.is_empty() {
        return;
    }

    let mut by_amount = BTreeMap::<u64, Vec<usize>>::new();
    for (index, entry) in entries.iter().enumerate() {
        if entry.kind == EntryKind::Rebalance {
            by_amount.entry(entry.amount_msat).or_default().push(index);
        }
    }

    // Exact matches come first, so that none is taken as a part of another rebalance.
    let mut is_own = vec![false; entries.len()];
    let mut multi_part = Vec::new();
    for row in own {
        let distance_ms = |index: &usize| at_ms(&entries[*index]).abs_diff(row.done_ms);
        let is_exact_match = |index: &usize| {
            let entry = &entries[*index];
            !is_own[*index]
                && (row.kind == MoveKind::Cycle || entry.fee_msat.unsigned_abs() == fee_msat(row))
                && has_channels(entry, row)
        };
        let is_too_early =
            |index: &usize| at_ms(&entries[*index]).saturating_add(STUCK_MAX_MS) < row.done_ms;

        let same_amount = by_amount.get(&row.in_msat).map(Vec::as_slice).unwrap_or_default();
        let later = same_amount[same_amount.partition_point(is_too_early)..].iter().copied();
        let candidates = later.take_while(|index| distance_ms(index) <= STUCK_MAX_MS);
        match candidates.filter(is_exact_match).min_by_key(distance_ms) {
            Some(index) => is_own[index] = true,
            None if row.kind == MoveKind::Rebalance => multi_part.push(row),
            None => {}
        }
    }
    for row in multi_part {
        mark_parts(entries, &mut is_own, row);
    }

    let mut flags = is_own.into_iter();
    entries.retain(|_| flags.next() == Some(false));
}

/// Marks the payments shortly before a record that fit into its amount and its fee.
fn mark_parts(entries: &[Entry], is_own: &mut [bool], row: &MoveRow) {
    let mut left_msat = row.in_msat;
    let mut fee_left_msat = fee_msat(row);

    // A record is written after its last payment; the clocks may differ by a little.
    let end = entries.partition_point(|entry| at_ms(entry) <= row.done_ms.saturating_add(60_000));
    let newest_first = entries[..end].iter().zip(&mut is_own[..end]).rev();
    let mut candidates: Vec<_> = newest_first
        .take_while(|(entry, _)| at_ms(entry).saturating_add(PARTS_MAX_MS) >= row.done_ms)
        .collect();
    // Another tool's payment often has the same source, and must not displace a true part.
    candidates.sort_by_key(|(entry, _)| Reverse(shared_channels(entry, row)));

    for (entry, is_own) in candidates {
        if entry.kind == EntryKind::Rebalance
            && !*is_own
            && has_channels(entry, row)
            && let Some(amount_msat) = left_msat.checked_sub(entry.amount_msat)
            && let Some(fee_msat) = fee_left_msat.checked_sub(entry.fee_msat.unsigned_abs())
        {
            *is_own = true;
            left_msat = amount_msat;
            fee_left_msat = fee_msat;
        }
    }
}
