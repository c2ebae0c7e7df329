//! Turns lnd's payments and invoices into entries of the books.

use super::lists::{ListReader, ListSource};
use super::rebates::HAS_REBATES;
use super::swaps::Providers;
use super::{InFlight, Result, Unsettled, Update};
use crate::books::DAY_S;
use crate::node::{REBATE_DESCRIPTION, REBATE_MEMO};
use crate::store::reader::signed;
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::history::books::{Cursor, Entry, EntryKind, List, ListedRecord};
use debal_lightning::lnd::records::{
    LIST_INVOICES, LIST_PAYMENTS, ListQuery, OpenRecord, Payment, Receipt, Records, Settled,
};
use debal_rebalance::engine::lnd::INVOICE_MEMO;
use std::cell::RefCell;
use tokio::sync::OnceCell;

/// Fetches lnd's payments and invoices, and collects their pending HTLCs on the way.
struct LndLists<'a> {
    lnd: &'a Records,
    history: &'a FeeHistory,
    own_key: &'a str,
    now_s: u64,
    /// The open channels, fetched when the first circular payment needs them.
    channels: OnceCell<Vec<OpenRecord>>,
    providers: Providers,
    unsettled: RefCell<Unsettled>,
}

impl Update<'_> {
    /// Stores the new and changed records of a list, and returns its pending HTLCs.
    pub(super) async fn lnd_list(&self, lnd: &Records, list: List) -> Result<Unsettled> {
        // Without the payments, a rebalance would be taken for a received payment.
        self.node.check_permission(LIST_PAYMENTS)?;
        if list == List::Invoices {
            self.node.check_permission(LIST_INVOICES)?;
        }

        let _payments_lock = self.node.lock_payments().await;
        let tables = self.tables();
        let source = LndLists {
            lnd,
            history: &self.history,
            own_key: &self.identity.key,
            now_s: self.now_s,
            channels: OnceCell::new(),
            providers: Providers::load(tables)?,
            unsettled: RefCell::default(),
        };
        ListReader { list, source: &source, tables, progress: self.progress }.update().await?;
        if list == List::Payments && source.providers.had_pending_payments() {
            tables.end_deleted_provider_payments()?;
        }
        Ok(source.unsettled.take())
    }
}

impl ListSource for LndLists<'_> {
    async fn page(&self, list: List, query: ListQuery) -> Result<Vec<ListedRecord>> {
        if list == List::Invoices {
            let invoices = self.lnd.invoices(query).await?.items;
            if invoices.iter().any(|invoice| invoice.memo == REBATE_MEMO) {
                self.history.set_mark(HAS_REBATES, 1)?;
            }
            return Ok(invoices.into_iter().map(|invoice| self.invoice_record(invoice)).collect());
        }

        let payments = self.lnd.payments(query).await?.items;
        if payments.iter().any(|payment| payment.invoice.contains(REBATE_DESCRIPTION)) {
            self.history.set_mark(HAS_REBATES, 1)?;
        }

        let mut records = Vec::new();
        for payment in payments {
            let Payment { index, created_s, .. } = payment;
            let mut record = ListedRecord {
                cursor: Cursor { index, hash: payment.hash.clone(), created_s },
                is_unfinished: payment.is_pending,
                ..ListedRecord::default()
            };
            // A backward search needs only the cursors.
            if !query.is_reversed {
                for htlc in &payment.htlcs {
                    record.entries.push(self.htlc_entry(&payment.hash, htlc).await?);
                }
                record.to_provider = self.providers.recognise(&payment, self.now_s);
                self.record_in_flight(payment);
            }
            records.push(record);
        }
        Ok(records)
    }
}

impl LndLists<'_> {
    /// Notes the pending HTLCs of a payment to another node.
    fn record_in_flight(&self, payment: Payment) {
        let Payment { hash, created_s, payee, in_flight: htlcs, .. } = payment;
        let payments = &mut self.unsettled.borrow_mut().payments;
        // One update can list a payment twice.
        payments.remove(&hash);
        if htlcs.is_empty() || payee.is_some_and(|payee| payee.to_string() == self.own_key) {
            return;
        }

        let amount_msat = htlcs.iter().map(|htlc| htlc.amount_msat).fold(0, u64::saturating_add);
        payments.insert(hash, InFlight { amount_msat, created_s, htlcs });
    }

    /// The entry for a settled HTLC: a rebalance if we are the payee, and otherwise a sent payment.
    async fn htlc_entry(&self, hash: &str, htlc: &Settled) -> Result<Entry> {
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
            // The last hop may name our channel by the id that its peer has chosen.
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

    fn invoice_record(&self, invoice: Receipt) -> ListedRecord {
        let Receipt { index, hash, memo, created_s, htlcs, held, .. } = invoice;
        let is_rebalance = memo.starts_with(INVOICE_MEMO);
        if !is_rebalance {
            self.unsettled.borrow_mut().held.extend(held);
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

        // A reusable invoice can be paid again, so it stays unfinished until it expires. Only the
        // payer checks that expiry, so allow a day for an error in the payer's clock.
        let is_reusable = invoice.reusable_until_s > Some(self.now_s.saturating_sub(DAY_S));
        ListedRecord {
            cursor: Cursor { index, hash, created_s },
            is_unfinished: invoice.is_pending || is_reusable,
            label: (is_rebalance && !entries.is_empty()).then_some(memo),
            to_provider: None,
            entries,
        }
    }
}
