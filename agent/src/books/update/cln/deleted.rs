//! Restores the forwards that `autoclean` or `delforward` has deleted before they were read.
//!
//! The node keeps both balance changes of each forward. They share no id with its entry in
//! `listforwards`, so the two are matched by fee and time.

use super::{Node, Result, Update};
use crate::books::DAY_S;
use crate::books::update::forwards::{Pages, SECOND_NS};
use crate::store::reader::{HistoryReader, ReadError, signed};
use debal_fees_manager::NodeError;
use debal_fees_manager::history::ForwardRow;
use debal_fees_manager::history::books::Forwards;
use debal_lightning::cln::records::{Event, Tag};
use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};

/// A balance changes within this time of the settlement, while the peer is online.
const SLACK_S: u64 = 60;
/// The usual time from a settlement to its balance change.
const USUAL_DELAY_S: u64 = 3;

/// The number of known forwards that are not yet matched with a balance change, by fee and then by
/// second.
#[derive(Default)]
struct KnownForwards(BTreeMap<i64, BTreeMap<u64, usize>>);

impl KnownForwards {
    fn add(&mut self, forward: &ForwardRow) {
        let at_s = (forward.timestamp_ns / SECOND_NS).unsigned_abs();
        *self.0.entry(forward.fee_msat).or_default().entry(at_s).or_default() += 1;
    }

    /// The forwards with `is_new` that match no known one, and so must have been deleted.
    fn missing(mut self, forwards: &[Routed]) -> Vec<ForwardRow> {
        let is_missing = |forward: &&Routed| {
            !self.claim(forward.row.fee_msat.unsigned_abs(), forward.at_s, forward.from_s)
                && forward.is_new
        };
        forwards.iter().filter(is_missing).map(|forward| forward.row).collect()
    }

    /// Removes the forward with this fee that is nearest to `at_s`, and returns whether there is
    /// one. The search reaches back to `from_s`, and at least by `SLACK_S`.
    fn claim(&mut self, fee_msat: u64, at_s: u64, from_s: u64) -> bool {
        let Some(times) = self.0.get_mut(&signed(fee_msat)) else { return false };
        let since_s = from_s.min(at_s.saturating_sub(SLACK_S));
        let before = times.range(since_s..at_s).next_back();
        let after = times.range(at_s..=at_s.saturating_add(SLACK_S)).next();
        let found = before.into_iter().chain(after).min_by_key(|(time_s, _)| time_s.abs_diff(at_s));
        let Some((&time_s, &count)) = found else { return false };
        if count > 1 {
            times.insert(time_s, count - 1);
        } else {
            times.remove(&time_s);
        }
        true
    }
}

/// The places in which known forwards are looked up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    History,
    /// Includes the forwards that are not stored yet, and those of cycles, which never are.
    HistoryAndNode,
}

/// A forward as its balance changes show it.
struct Routed {
    row: ForwardRow,
    at_s: u64,
    /// The earliest time at which the forward can have settled.
    from_s: u64,
    /// False if an earlier page had the forward too.
    is_new: bool,
}

impl Update<'_> {
    /// Stores the forwards among `events` that neither the history nor the node lists. Events
    /// before `first_index` were read earlier, and are not stored again. They are still matched, so
    /// that a new event cannot claim the known forward that belongs to one of them.
    pub(super) async fn restore_forwards(
        &mut self,
        node: &Node<'_>,
        events: &[Event],
        first_index: u64,
    ) -> Result {
        let Some(time_s) = routed_span(events) else { return Ok(()) };
        let forwards = routed_forwards(node, events, first_index);

        // The node is queried only if the history alone lacks a forward.
        if self.known_forwards(&time_s, Source::History).await?.missing(&forwards).is_empty() {
            return Ok(());
        }
        let known = self.known_forwards(&time_s, Source::HistoryAndNode).await?;
        self.store_restored(known.missing(&forwards))
    }

    /// The hashes of the forwards in an income statement that seem to be deleted.
    pub(super) async fn unknown_forwards(&self, lines: &[Event]) -> Result<Vec<String>> {
        let Some(time_s) = routed_span(lines) else { return Ok(Vec::new()) };
        let mut known = self.known_forwards(&time_s, Source::HistoryAndNode).await?;
        let routed = lines.iter().filter(|line| line.tag == Tag::Routed);
        // The search for each line goes back no further than `SLACK_S`.
        let from_s = u64::MAX;
        let unknown = routed.filter(|line| !known.claim(line.credit_msat, line.timestamp, from_s));
        Ok(unknown.filter_map(|line| line.payment_id.clone()).collect())
    }

    /// The known forwards in the range `time_s`, and in the day before it.
    async fn known_forwards(
        &self,
        time_s: &RangeInclusive<u64>,
        source: Source,
    ) -> Result<KnownForwards> {
        let ns = |at_s: u64| signed(at_s).saturating_mul(SECOND_NS);
        let from_s = time_s.start().saturating_sub(DAY_S);
        let until_s = time_s.end().saturating_add(SLACK_S + 1);

        let mut rows = BTreeMap::new();
        let mut add = |row: ForwardRow| rows.insert((row.timestamp_ns, row.in_msat), row);
        self.history.visit_forwards(ns(from_s)..ns(until_s), &mut |row| {
            add(row);
            ControlFlow::Continue(())
        })?;
        if source == Source::HistoryAndNode {
            let node = self.node.fees().await.map_err(NodeError::Refused)?;
            let mut pages = Pages::new(node.as_ref(), from_s, until_s);
            while let Some(page) = pages.next().await? {
                page.into_iter().for_each(|row| _ = add(row));
            }
        }

        let mut known = KnownForwards::default();
        rows.values().for_each(|row| known.add(row));
        Ok(known)
    }

    /// Adds restored forwards to the history, except those of cycles and those that it has pruned.
    fn store_restored(&mut self, mut forwards: Vec<ForwardRow>) -> Result {
        if forwards.is_empty() {
            return Ok(());
        }

        // Pruned forwards are still in the daily sums, and would count twice.
        if Forwards(&self.history).are_pruned()? {
            let summed_ns = signed(Forwards(&self.history).days()?.end * DAY_S) * SECOND_NS;
            let kept_from_ns = self.history.oldest_forward_ns()?.unwrap_or(summed_ns);
            forwards.retain(|forward| forward.timestamp_ns >= kept_from_ns);
        }

        // The history omits the forwards of a group's cycles, which their amounts identify.
        let cycles_msat = match HistoryReader::open(&self.history.path().with_file_name("")) {
            Err(ReadError::Missing(_)) => Default::default(),
            reader => reader?.cycles_msat()?,
        };
        forwards.retain(|forward| !cycles_msat.contains(&forward.in_msat.unsigned_abs()));
        self.history.add_forwards(&forwards)?;
        Ok(())
    }
}

/// Pairs the debits among `events` with their credits, and returns the forwards, oldest first.
fn routed_forwards(node: &Node<'_>, events: &[Event], first_index: u64) -> Vec<Routed> {
    let routed =
        events.iter().filter(|event| event.tag == Tag::Routed && event.payment_id.is_some());
    let (debits, credits): (Vec<&Event>, Vec<&Event>) =
        routed.partition(|event| event.debit_msat > 0);
    let mut by_hash = BTreeMap::<_, Vec<&Event>>::new();
    for credit in credits {
        by_hash.entry((&credit.payment_id, credit.credit_msat)).or_default().push(credit);
    }

    let channel = |event: &Event| node.ids.get(event.account.as_str()).copied().unwrap_or(0);
    // In a burst of equal forwards, a balance change can be matched with its neighbour's forward.
    // Each may therefore search back to the start of the page for an unmatched one.
    let first_s = debits.first().map_or(0, |first| first.timestamp.saturating_sub(USUAL_DELAY_S));
    let mut forwards = Vec::new();
    for (position, debit) in (0..).zip(debits) {
        let in_msat = debit.debit_msat.saturating_add(debit.fees_msat);
        let credit = by_hash.get_mut(&(&debit.payment_id, in_msat)).and_then(Vec::pop);
        // An offline peer delays the balance change only in its own channel, so the earlier of the
        // two is nearer to the settlement.
        let at_s = credit.map_or(debit.timestamp, |credit| credit.timestamp.min(debit.timestamp));
        let from_s = if credit.is_some() { first_s } else { 0 };

        // The number makes the timestamps of equal forwards in one second unique.
        let number = if debit.created_index > 0 { debit.created_index } else { position };
        let row = ForwardRow {
            timestamp_ns: signed(at_s)
                .saturating_mul(SECOND_NS)
                .saturating_add(signed(number) % 1_000_000),
            channel_in: credit.map_or(0, channel),
            channel_out: channel(debit),
            in_msat: signed(in_msat),
            out_msat: signed(debit.debit_msat),
            fee_msat: signed(debit.fees_msat),
        };
        forwards.push(Routed { row, at_s, from_s, is_new: debit.created_index >= first_index });
    }

    forwards.sort_by_key(|forward| forward.at_s);
    forwards
}

/// The time from the first forward among `events` to the last.
fn routed_span(events: &[Event]) -> Option<RangeInclusive<u64>> {
    let routed = events.iter().filter(|event| event.tag == Tag::Routed);
    let times_s = routed.map(|event| event.timestamp);
    Some(times_s.clone().min()?..=times_s.max()?)
}
