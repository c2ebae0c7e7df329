//! Reads the node's own payments from the books, as far as the payback limit needs them.
//!
//! A purchase is an automatic rebalance. Its payments carry a label, the [`Mark`], from which the
//! purchase can be rebuilt if the agent has no record of it.

use crate::node::{NodeClient, Records};
use debal_fees::state::Forward;
use debal_fees_manager::history::books::{Entry, EntryKind, Forwards, LabelledRebalance, Tables};
use debal_fees_manager::history::{FeeHistory, HistoryError};
use debal_liquidity::payback::{Mark, MarkedPayment, TRIAL_S};
use debal_rebalance::manager::ApprovalQueue;
use debal_rebalance::manager::pass::{OwnRecords, SentHtlc};
use debal_types::{DAY_S, NodeKey};

const SECOND_NS: i64 = 1_000_000_000;

fn marked_payment(LabelledRebalance { entry, label }: &LabelledRebalance) -> Option<MarkedPayment> {
    let mark = Mark::parse(label.as_deref()?)?;
    Some(MarkedPayment::new(mark, entry.amount_msat / 1_000, entry.fee_msat.unsigned_abs()))
}

fn sent_htlc(entry: &Entry) -> Option<SentHtlc> {
    let channel = match entry.kind {
        EntryKind::Sent => entry.channel,
        EntryKind::Rebalance => entry.source,
        _ => return None,
    };
    let amount_sat = entry.amount_msat.saturating_add_signed(entry.fee_msat) / 1_000;
    Some(SentHtlc { channel, at_s: entry.at_s, amount_sat })
}

/// Reads the marked payments, and the outgoing HTLCs that may have spent bought balance. If a
/// purchase is missing from the accounts, the forwards that are needed to rebuild it are read too.
pub(super) fn read(
    history: &FeeHistory,
    approvals: &ApprovalQueue,
    now_s: u64,
) -> Result<OwnRecords, HistoryError> {
    let tables = Tables::of(history);
    let rebalances = tables.rebalances_since(now_s.saturating_sub(TRIAL_S))?;
    let marked = rebalances.iter().filter_map(marked_payment).collect();
    let mut records = OwnRecords { marked, ..OwnRecords::default() };

    let mut since_s = approvals.book(|book| book.read().payments_needed_since_s(now_s));
    let missing = approvals.book(|book| book.read().missing_purchases(&records.marked, now_s));
    if let Some(oldest) = missing.first() {
        let demand_from_s = now_s.saturating_sub(u64::from(approvals.terms().demand_days) * DAY_S);
        let from_s = oldest.mark.at_s.min(demand_from_s).min(since_s.unwrap_or(u64::MAX));
        records.forwards = Some(forwards_since(history, from_s)?);
        since_s = Some(from_s);
    }

    if let Some(since_s) = since_s {
        tables.visit_sent(since_s, &mut |entry| records.sent.extend(sent_htlc(&entry)))?;

        // While a channel is closing, lnd lists it nowhere, and only a mark names its peer.
        let peers_in_marks = (rebalances.iter())
            .filter_map(|rebalance| Some((rebalance.entry.channel, marked_payment(rebalance)?)))
            .map(|(channel, payment)| (channel, payment.mark.peer));
        let peers_in_books =
            tables.channels()?.into_iter().map(|(channel, row)| (channel, row.peer));
        records.former_peers = (peers_in_marks.chain(peers_in_books))
            .filter_map(|(channel, peer)| Some((channel, peer_key(&peer)?)))
            .collect();
    }
    Ok(records)
}

fn peer_key(hex: &str) -> Option<NodeKey> {
    hex.parse().ok()
}

/// Adds the peers of closed channels, from the node. This is needed because a new data directory
/// rebuilds its accounts before the books have read those channels. If the node does not list them,
/// some sales stay uncredited, which only makes the limit stricter.
pub(super) async fn add_closed_channels(records: &mut OwnRecords, node: &NodeClient) {
    if records.forwards.is_none() {
        return;
    }

    if let Ok(Records::Cln(cln)) = node.records() {
        for channel in cln.closed_channels().await.unwrap_or_default() {
            let ids = [channel.id, channel.alias_id].into_iter();
            records.former_peers.extend(ids.filter_map(|id| id.zip(peer_key(&channel.peer))));
        }
    } else {
        for channel in node.closed_channels().await.unwrap_or_default() {
            let ids = channel.confirmed_id.into_iter().chain([channel.channel_id]);
            records.former_peers.extend(ids.map(|id| (id, channel.peer)));
        }
    }
}

fn forwards_since(history: &FeeHistory, since_s: u64) -> Result<Vec<Forward>, HistoryError> {
    let mut forwards = Vec::new();
    let since_ns = since_s.cast_signed().saturating_mul(SECOND_NS);
    Forwards(history).visit_since(since_ns, &mut |row| {
        forwards.push(Forward {
            timestamp: row.timestamp_ns / SECOND_NS,
            chan_id_in: row.channel_in,
            chan_id_out: row.channel_out,
            amt_in_sat: row.in_msat / 1_000,
            amt_out_sat: row.out_msat / 1_000,
            fee_msat: Some(row.fee_msat),
        });
    })?;
    Ok(forwards)
}

/// The fees of the circular payments without a mark that were made in the `TRIAL_S` before
/// `until_s`.
pub(super) fn unmarked_fees_msat(tables: Tables<'_>, until_s: u64) -> Result<u64, HistoryError> {
    let mut rebalances = tables.rebalances_since(until_s.saturating_sub(TRIAL_S))?;
    rebalances
        .retain(|rebalance| rebalance.entry.at_s < until_s && marked_payment(rebalance).is_none());
    let fees = rebalances.iter().map(|rebalance| rebalance.entry.fee_msat.unsigned_abs());
    Ok(fees.fold(0, u64::saturating_add))
}
