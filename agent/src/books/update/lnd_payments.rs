//! Turns lnd's payments and invoices into entries of the books.

use super::lists::{ListReader, ListSource};
use super::{Result, Update};
use crate::books::DAY_S;
use crate::store::reader::signed;
use debal_fees_history::books::{Cursor, Entry, EntryKind, List, ListedRecord};
use debal_lnd::records::{
    Held, LIST_INVOICES, LIST_PAYMENTS, ListQuery, OpenRecord, Payment, Receipt, Records, Settled,
};
use debal_rebalance::lnd::INVOICE_MEMO;
use std::cell::RefCell;
use tokio::sync::OnceCell;

struct LndLists<'a> {
    lnd: &'a Records,
    own_key: &'a str,
    now_s: u64,
    /// Only a circular payment needs them.
    channels: OnceCell<Vec<OpenRecord>>,
    held: RefCell<Vec<Held>>,
}

impl Update<'_> {
    /// Stores the news of a list, and returns the HTLCs that the operator's hold invoices hold.
    pub(super) async fn lnd_list(&self, lnd: &Records, list: List) -> Result<Vec<Held>> {
        // Without the payments, a rebalance would be taken for a received payment.
        self.node.check_permission(LIST_PAYMENTS)?;
        if list == List::Invoices {
            self.node.check_permission(LIST_INVOICES)?;
        }
        let _reading = self.node.lock_payments().await;
        let source = LndLists {
            lnd,
            own_key: &self.identity.key,
            now_s: self.now_s,
            channels: OnceCell::new(),
            held: RefCell::default(),
        };
        let tables = self.tables()?;
        ListReader { list, source: &source, tables, progress: self.progress }.update().await?;
        Ok(source.held.take())
    }
}

impl ListSource for LndLists<'_> {
    async fn page(&self, list: List, query: ListQuery) -> Result<Vec<ListedRecord>> {
        if list == List::Invoices {
            let invoices = self.lnd.invoices(query).await?.items;
            return Ok(invoices.into_iter().map(|invoice| self.invoice(invoice)).collect());
        }
        let mut records = Vec::new();
        for payment in self.lnd.payments(query).await?.items {
            let Payment { index, hash, created_s, is_pending, htlcs } = payment;
            let mut entries = Vec::new();
            // A search backwards needs only the identities.
            for htlc in htlcs.iter().filter(|_| !query.is_reversed) {
                entries.push(self.sent(&hash, htlc).await?);
            }
            let cursor = Cursor { index, hash, created_s };
            records.push(ListedRecord { cursor, is_unfinished: is_pending, entries, label: None });
        }
        Ok(records)
    }
}

impl LndLists<'_> {
    async fn sent(&self, hash: &str, htlc: &Settled) -> Result<Entry> {
        let mut entry = Entry {
            reference: hash.to_owned(),
            kind: EntryKind::Sent,
            at_s: htlc.at_s,
            channel: htlc.first_channel,
            source: 0,
            amount_msat: htlc.amount_msat,
            fee_msat: signed(htlc.fee_msat),
        };
        if htlc.payee.is_some_and(|payee| payee.to_string() == self.own_key) {
            let open = self.channels.get_or_try_init(|| self.lnd.channels()).await?;
            let has_peers_id = |channel: &&OpenRecord| {
                channel.peers_id == htlc.last_channel && Some(channel.peer) == htlc.last_forwarder
            };
            entry.kind = EntryKind::Rebalance;
            entry.source = htlc.first_channel;
            entry.channel =
                open.iter().find(has_peers_id).map_or(htlc.last_channel, |open| open.id);
        }
        Ok(entry)
    }

    fn invoice(&self, invoice: Receipt) -> ListedRecord {
        let Receipt { index, hash, memo, created_s, htlcs, held, .. } = invoice;
        let is_rebalance = memo.starts_with(INVOICE_MEMO);
        if !is_rebalance {
            self.held.borrow_mut().extend(held);
        }
        let entries = htlcs.into_iter().map(|htlc| Entry {
            reference: htlc.set_id.unwrap_or_else(|| hash.clone()),
            kind: EntryKind::Received,
            at_s: htlc.at_s,
            channel: htlc.channel,
            source: 0,
            amount_msat: htlc.amount_msat,
            fee_msat: 0,
        });
        let entries: Vec<Entry> = entries.collect();
        // Only the payer checks that expiry, by its own clock.
        let is_reusable = invoice.reusable_until_s > Some(self.now_s.saturating_sub(DAY_S));
        ListedRecord {
            cursor: Cursor { index, hash, created_s },
            is_unfinished: invoice.is_pending || is_reusable,
            label: (is_rebalance && !entries.is_empty()).then_some(memo),
            entries,
        }
    }
}
