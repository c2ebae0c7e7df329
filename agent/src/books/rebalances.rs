//! Tells DEBAL's own circular payments from those of other tools, among the payments that the node
//! lists.
//!
//! An entry is a payment as the node lists it, and a record is DEBAL's own `MoveRow`. A rebalance's
//! record has the hashes of its payments. A cycle is recognised by its amount, whose last digits
//! are random. Only for the rebalances that were stored without hashes are the payments guessed by
//! channels, amount and time.

use super::{Books, Result, STUCK_MAX_MS, at_ms, channel_id};
use crate::store::history::{MoveKind, MoveRow};
use debal_fees_manager::history::books::{Entry, EntryKind};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The payments of one rebalance are assumed to lie within this time before its record.
const PARTS_MAX_MS: u64 = 3_600_000;
/// The allowed difference between the node's clock and ours.
const CLOCK_SKEW_MS: u64 = 60_000;

/// One of the node's entries. If DEBAL has its own record of it, `own` is that record's kind.
pub(super) struct MatchedEntry {
    pub(super) entry: Entry,
    pub(super) own: Option<MoveKind>,
}

impl Books {
    /// The node's payments and fees in a period, without DEBAL's own circular payments.
    pub(crate) fn other_entries(&self, period: &Range<u64>) -> Result<Vec<Entry>> {
        let others = self.matched_entries(period)?.into_iter().filter(|it| it.own.is_none());
        Ok(others.map(|matched| matched.entry).collect())
    }

    /// The node's payments and fees in a period.
    pub(super) fn matched_entries(&self, period: &Range<u64>) -> Result<Vec<MatchedEntry>> {
        // A record and its payment can lie on different sides of the period's edge.
        let wider_period =
            period.start.saturating_sub(STUCK_MAX_MS)..period.end.saturating_add(STUCK_MAX_MS);
        let mut own = Vec::new();
        self.reader.other_moves(&wider_period, &mut |row| {
            own.extend((row.kind != MoveKind::Forward).then_some(row));
        })?;
        let entries = self.entries(period, &wider_period)?;
        let kinds = match_own(&entries, &own);
        let matched =
            entries.into_iter().zip(kinds).map(|(entry, own)| MatchedEntry { entry, own });
        Ok(matched.filter(|matched| period.contains(&at_ms(&matched.entry))).collect())
    }
}

/// How many of a payment's two channels are those of a record.
fn shared_channels(entry: &Entry, row: &MoveRow) -> usize {
    usize::from(channel_id(&row.channel_out) == Some(entry.source))
        + usize::from(channel_id(&row.channel_in) == Some(entry.channel))
}

/// Whether a payment has the channels of a record. A peer may return it on a parallel channel.
fn has_channels(entry: &Entry, row: &MoveRow) -> bool {
    // A cycle's record is net of rebates and has no fee to compare, so both channels must match.
    let needed = if row.kind == MoveKind::Cycle { 2 } else { 1 };
    shared_channels(entry, row) >= needed
}

const fn fee_msat(row: &MoveRow) -> u64 {
    row.out_msat.saturating_sub(row.in_msat)
}

/// For each entry, the kind of the record in `own` that describes the same payment, if any.
/// `entries` must be sorted by time.
fn match_own(entries: &[Entry], own: &[MoveRow]) -> Vec<Option<MoveKind>> {
    let hashes: BTreeSet<&str> = own.iter().flat_map(MoveRow::payment_hashes).collect();
    let by_hash = |entry: &Entry| {
        let is_own = entry.kind == EntryKind::Rebalance && hashes.contains(&*entry.reference);
        is_own.then_some(MoveKind::Rebalance)
    };
    let mut kinds: Vec<Option<MoveKind>> = entries.iter().map(by_hash).collect();

    let without_hashes: Vec<&MoveRow> =
        own.iter().filter(|row| row.payment_hashes().next().is_none()).collect();
    if !without_hashes.is_empty() {
        guess_own(entries, &mut kinds, &without_hashes);
    }
    kinds
}

/// Fills in `kinds` for the records without payment hashes: first by a single payment of the same
/// amount, and otherwise by several parts.
fn guess_own(entries: &[Entry], kinds: &mut [Option<MoveKind>], own: &[&MoveRow]) {
    let mut by_amount = BTreeMap::<u64, Vec<usize>>::new();
    for (index, entry) in entries.iter().enumerate() {
        if entry.kind == EntryKind::Rebalance {
            by_amount.entry(entry.amount_msat).or_default().push(index);
        }
    }

    // Exact matches come first, so that none is taken as a part of another rebalance.
    let mut multi_part = Vec::new();
    for row in own {
        let distance_ms = |index: &usize| at_ms(&entries[*index]).abs_diff(row.done_ms);
        let is_exact_match = |index: &usize| {
            let entry = &entries[*index];
            kinds[*index].is_none()
                && (row.kind == MoveKind::Cycle || entry.fee_msat.unsigned_abs() == fee_msat(row))
                && has_channels(entry, row)
        };
        let is_too_early =
            |index: &usize| at_ms(&entries[*index]).saturating_add(STUCK_MAX_MS) < row.done_ms;

        let same_amount = by_amount.get(&row.in_msat).map(Vec::as_slice).unwrap_or_default();
        let later = same_amount[same_amount.partition_point(is_too_early)..].iter().copied();
        let candidates = later.take_while(|index| distance_ms(index) <= STUCK_MAX_MS);
        match candidates.filter(is_exact_match).min_by_key(distance_ms) {
            Some(index) => kinds[index] = Some(row.kind),
            None if row.kind == MoveKind::Rebalance => multi_part.push(row),
            None => {}
        }
    }
    for row in multi_part {
        mark_parts(entries, kinds, row);
    }
}

/// Marks the payments shortly before a record that fit into its amount and its fee.
fn mark_parts(entries: &[Entry], kinds: &mut [Option<MoveKind>], row: &MoveRow) {
    let mut left_msat = row.in_msat;
    let mut fee_left_msat = fee_msat(row);

    // A record is written after its last payment; the clocks may differ by a little.
    let end =
        entries.partition_point(|entry| at_ms(entry) <= row.done_ms.saturating_add(CLOCK_SKEW_MS));
    let newest_first = entries[..end].iter().zip(&mut kinds[..end]).rev();
    let mut candidates: Vec<_> = newest_first
        .take_while(|(entry, _)| at_ms(entry).saturating_add(PARTS_MAX_MS) >= row.done_ms)
        .collect();
    // Another tool's payment often has the same source, and must not displace a true part.
    candidates.sort_by_key(|(entry, _)| Reverse(shared_channels(entry, row)));

    for (entry, kind) in candidates {
        if entry.kind == EntryKind::Rebalance
            && kind.is_none()
            && has_channels(entry, row)
            && let Some(amount_msat) = left_msat.checked_sub(entry.amount_msat)
            && let Some(fee_msat) = fee_left_msat.checked_sub(entry.fee_msat.unsigned_abs())
        {
            *kind = Some(MoveKind::Rebalance);
            left_msat = amount_msat;
            fee_left_msat = fee_msat;
        }
    }
}
