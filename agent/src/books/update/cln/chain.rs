//! Stores Core Lightning's on-chain events: fees, splices, and the dates of channels.

use super::{Channels, Node, Result, Update, WALLET, entry};
use crate::store::reader::signed;
use debal_fees_manager::fundings_in;
use debal_fees_manager::history::books::{Entry, EntryKind};
use debal_lightning::cln::records::{ChannelRecord, Event, Tag};
use std::collections::{BTreeMap, BTreeSet};

impl Update<'_> {
    /// Stores the fees, splices, and opening and closing times in `events`. For each transaction
    /// and account, `events` must have either all fee events or none.
    pub(super) fn book_chain(
        &self,
        node: &Node<'_>,
        events: &[Event],
        channels: &mut Channels,
    ) -> Result {
        let ids = self.history.update_channel_ids(|ids| ids.trace(&fundings_in(events)))?;
        channels.follow_ids(ids);
        self.tables().add_entries(&fees(events, node))?;

        let by_account: BTreeMap<&String, &ChannelRecord> =
            node.listed.iter().map(|channel| (&channel.account, channel)).collect();
        let splices = channels.ids.splices();
        for event in events {
            let Some(channel) = by_account.get(&event.account) else { continue };
            let Some(id) = channel.id else { continue };
            let Some(row) = channels.rows.get_mut(&id) else { continue };

            // A splice closes one funding output and opens the next, while the channel stays open.
            let fundings = splices.get(&id).copied().unwrap_or_default();
            let position =
                fundings.iter().position(|funding| Some(&funding.point) == event.outpoint.as_ref());
            let is_first = position.is_none_or(|index| index == 0);
            let is_last = position.is_none_or(|index| index + 1 == fundings.len());
            match event.tag {
                Tag::ChannelOpen if is_first => row.opened_s = Some(event.timestamp),
                Tag::ChannelClose if is_last && !channel.is_open => {
                    row.closed_s = Some(event.timestamp);
                    row.local_msat = event.debit_msat;
                    self.book_unrecorded_close(node, channel, event)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Adds an entry for the closing fee of a channel that we opened, if there is none. The
    /// bookkeeper has no fee for a close that pays to another wallet. If it reports a fee later,
    /// that replaces this entry.
    fn book_unrecorded_close(
        &self,
        node: &Node<'_>,
        channel: &ChannelRecord,
        close: &Event,
    ) -> Result {
        let Some(txid) = close.txid.as_ref().filter(|_| channel.is_opener) else { return Ok(()) };
        let mut closing =
            entry(reference(txid, close), EntryKind::UnknownClosing, close, &node.ids);
        if self.tables().has_reference(&closing.reference)? {
            return Ok(());
        }
        if let Some(fee_msat) = channel.last_fee_msat.filter(|_| channel.last_txid == close.txid) {
            closing.kind = EntryKind::Closing;
            closing.fee_msat = signed(fee_msat);
        }
        Ok(self.tables().add_entries(&[closing])?)
    }
}

fn reference(record: &str, event: &Event) -> String {
    format!("{record}:{}", event.account)
}

/// On-chain fees and leases. The bookkeeper revises a fee with further events, which are summed.
pub(super) fn fees(events: &[Event], Node { listed, ids, .. }: &Node<'_>) -> Vec<Entry> {
    let opens = events.iter().filter(|event| event.tag == Tag::ChannelOpen);
    let mut funding: BTreeSet<&str> = opens.filter_map(Event::output_txid).collect();
    for channel in *listed {
        funding.insert(&channel.funding_txid);
        funding.extend(channel.inflight_txids.iter().map(String::as_str));
    }

    let mut entries = BTreeMap::<String, Entry>::new();
    for event in events {
        let paid_msat = signed(event.credit_msat) - signed(event.debit_msat);
        // A lease has no transaction, so a fixed word takes the id's place in its reference.
        let txid = event.txid.as_deref().unwrap_or("lease");
        let is_wallet = event.account == WALLET;
        let is_funding = funding.contains(txid);
        let (kind, fee_msat) = match (event.tag, is_wallet, is_funding) {
            (Tag::LeaseFee, ..) => (EntryKind::Lease, -paid_msat),
            // Until a funding or splice is locked, the bookkeeper books its whole output as the
            // wallet's fee, so that figure is ignored.
            (Tag::OnchainFee, true, true) => (EntryKind::Wallet, 0),
            (Tag::OnchainFee, true, false) => (EntryKind::Wallet, paid_msat),
            (Tag::OnchainFee, false, true) => (EntryKind::Opening, paid_msat),
            (Tag::OnchainFee, false, false) => (EntryKind::Closing, paid_msat),
            _ => continue,
        };

        let reference = reference(txid, event);
        let sum = entries.entry(reference.clone()).or_insert(entry(reference, kind, event, ids));
        sum.fee_msat = sum.fee_msat.saturating_add(fee_msat);
    }
    entries.into_values().collect()
}
