//! Reads lnd's channels, payments, invoices and wallet.

use super::closes::LastBalance;
use super::{Channels, OpenChannel, Result, Update, Updated, funding_height};
use crate::books::{DAY_S, Part};
use crate::store::reader::signed;
use debal_fees_history::books::{Entry, EntryKind};
use debal_lnd::onchain::Purpose;
use debal_lnd::records::{
    Chain, Fee, LIST_INVOICES, LIST_PAYMENTS, OpenRecord, Payment, PaymentQuery, Records, Settled,
};
use std::collections::BTreeMap;

/// The marks of the indexes up to which every payment and invoice has ended and is stored.
const PAYMENTS_AFTER: &str = "books_payments_after";
const INVOICES_AFTER: &str = "books_invoices_after";
/// The longest time for which a payment can be pending: 2,016 blocks.
const PENDING_MAX_S: u64 = 14 * DAY_S;

const fn msat(sat: u64) -> u64 {
    sat.saturating_mul(1_000)
}

impl Update<'_> {
    pub(super) async fn lnd(&self, lnd: &Records, updated: &mut Updated) -> Result {
        let open = lnd.channels().await?;
        let mut channels = self.stored_channels()?;
        for channel in &open {
            let row = channels.row(channel.id, &channel.aliases);
            row.peer = channel.peer.to_string();
            if !channel.alias.is_empty() {
                row.alias.clone_from(&channel.alias);
            }
            row.capacity_msat = msat(channel.capacity_sat);
            row.local_msat = msat(channel.local_sat.saturating_add(channel.commitment_sat));
            row.commitment_msat = Some(msat(channel.commitment_sat));
            updated.open.push(OpenChannel {
                id: channel.id,
                peer: channel.peer.0,
                close_id: channel.point.to_string(),
                is_active: channel.is_active,
                is_private: channel.is_private,
                is_leased: channel.is_leased,
                has_htlcs: channel.has_htlcs,
            });
        }
        channels.close_all_but(&updated.open, self.now_s);
        self.finish(Part::Payments, &self.lnd_payments(lnd, &open).await, updated)?;
        self.finish(Part::Invoices, &self.lnd_invoices(lnd).await, updated)?;

        let mut block_times_s = BTreeMap::new();
        let result = match lnd.chain(&open).await {
            Ok(chain) => {
                block_times_s.clone_from(&chain.block_times_s);
                self.lnd_chain(lnd, &chain, &mut channels).await
            }
            Err(error) => Err(error.into()),
        };
        for (id, row) in &mut channels.rows {
            let opened_s = self.block_time_s(funding_height(*id), &block_times_s);
            row.opened_s.get_or_insert(opened_s);
        }
        self.store_channels(&channels)?;
        self.finish(Part::Chain, &result, updated)
    }

    async fn lnd_payments(&self, lnd: &Records, open: &[OpenRecord]) -> Result {
        self.node.check_permission(LIST_PAYMENTS)?;
        let mut after = self.mark(PAYMENTS_AFTER)?.unwrap_or(0);
        // A migration of lnd's database can number the payments anew.
        if after > 0 && lnd.last_payment_index().await? < after {
            after = 0;
        }
        // A node may have millions of failed payments, so the first reading leaves them out. It
        // then misses the pending ones too, and the next begins where one might have been.
        let mut query = PaymentQuery { after, since_s: 0, with_incomplete: after > 0 };
        let mut is_complete = true;
        let mut count = 0;
        loop {
            let page = lnd.payments(query).await?;
            let mut entries = Vec::new();
            for payment in &page.items {
                entries.extend(payment.htlcs.iter().map(|htlc| self.sent(payment, htlc, open)));
                let is_old = payment.created_s.saturating_add(PENDING_MAX_S) < self.now_s;
                is_complete &= is_old || (query.with_incomplete && !payment.is_pending);
                if is_complete {
                    after = payment.index;
                }
            }
            self.tables()?.add_entries(&entries)?;
            self.set_mark(PAYMENTS_AFTER, after)?;
            count += page.items.len() as u64;
            (self.progress)("payments", count);
            let Some(next) = page.next else { return Ok(()) };
            query.after = next;
        }
    }

    fn sent(&self, payment: &Payment, htlc: &Settled, open: &[OpenRecord]) -> Entry {
        let mut entry = Entry {
            reference: payment.hash.clone(),
            kind: EntryKind::Sent,
            at_s: htlc.at_s,
            channel: htlc.first_channel,
            source: 0,
            amount_msat: htlc.amount_msat,
            fee_msat: signed(htlc.fee_msat),
        };
        if htlc.payee.is_some_and(|payee| payee.to_string() == self.identity.key) {
            let has_peers_id = |channel: &&OpenRecord| {
                channel.peers_id == htlc.last_channel && Some(channel.peer) == htlc.last_forwarder
            };
            entry.kind = EntryKind::Rebalance;
            entry.source = htlc.first_channel;
            entry.channel =
                open.iter().find(has_peers_id).map_or(htlc.last_channel, |open| open.id);
        }
        entry
    }

    async fn lnd_invoices(&self, lnd: &Records) -> Result {
        // Without the payments, a rebalance would be taken for a received payment.
        self.node.check_permission(LIST_PAYMENTS)?;
        self.node.check_permission(LIST_INVOICES)?;
        let mut after = self.mark(INVOICES_AFTER)?.unwrap_or(0);
        let mut offset = after;
        let mut is_complete = true;
        let mut count = 0;
        loop {
            let page = lnd.invoices(offset).await?;
            let mut entries = Vec::new();
            for invoice in &page.items {
                entries.extend(invoice.htlcs.iter().map(|htlc| Entry {
                    reference: invoice.hash.clone(),
                    kind: EntryKind::Received,
                    at_s: htlc.at_s,
                    channel: htlc.channel,
                    source: 0,
                    amount_msat: htlc.amount_msat,
                    fee_msat: 0,
                }));
                is_complete &= !invoice.is_pending;
                if is_complete {
                    after = invoice.index;
                }
            }
            self.tables()?.add_entries(&entries)?;
            self.set_mark(INVOICES_AFTER, after)?;
            count += page.items.len() as u64;
            (self.progress)("invoices", count);
            let Some(next) = page.next else { return Ok(()) };
            offset = next;
        }
    }

    async fn lnd_chain(&self, lnd: &Records, chain: &Chain, channels: &mut Channels) -> Result {
        for closed in &chain.closed {
            channels.row(closed.id, &closed.aliases);
        }
        self.tables()?.add_entries(&self.lnd_fees(chain, channels)?)?;
        for closed in &chain.closed {
            if channels.row(closed.id, &[]).is_final {
                continue;
            }
            let peer = closed.peer.to_string();
            let alias = match channels.alias_of(&peer) {
                Some(alias) => alias,
                None => lnd.announcement(&closed.peer).await.unwrap_or_default().alias,
            };
            let row = channels.row(closed.id, &[]);
            row.peer = peer;
            row.alias = alias;
            row.capacity_msat = msat(closed.capacity_sat);
            row.local_msat = msat(closed.settled_sat);
            row.commitment_msat = None;
            row.closed_s = Some(self.block_time_s(closed.height, &chain.block_times_s));
            row.is_final = true;
        }
        Ok(())
    }

    fn lnd_fees(&self, chain: &Chain, channels: &Channels) -> Result<Vec<Entry>> {
        let needs_inflows =
            chain.fees.iter().any(|paid| matches!(paid.fee, Fee::EitherSide { .. }));
        let inflows_msat =
            if needs_inflows { self.inflows_msat(channels)? } else { BTreeMap::new() };
        let mut entries = Vec::new();
        for paid in &chain.fees {
            let (kind, channel) = match paid.purpose {
                Purpose::Opening(channel) => (EntryKind::Opening, channel),
                Purpose::Closing(channel) => (EntryKind::Closing, channel),
                _ => (EntryKind::Wallet, 0),
            };
            let seen = channels.rows.get(&channel);
            let fee_msat = match paid.fee {
                Fee::Paid { msat } => Some(msat),
                fee => chain.closed.iter().find(|closed| closed.id == channel).and_then(|closed| {
                    let inflow_msat = inflows_msat.get(&channel).copied().unwrap_or(0);
                    LastBalance { closed, seen, inflow_msat }.our_fee_msat(fee)
                }),
            };
            // The first reading of a close knew the last balance, and its result stands.
            if fee_msat.is_none()
                && paid.fee != Fee::Unknown
                && seen.is_some_and(|row| row.is_final)
            {
                continue;
            }
            entries.push(Entry {
                reference: paid.txid.clone(),
                kind: if fee_msat.is_some() { kind } else { EntryKind::UnknownClosing },
                at_s: paid.at_s,
                channel,
                source: 0,
                amount_msat: 0,
                fee_msat: fee_msat.unwrap_or(0),
            });
        }
        Ok(entries)
    }

    /// The sum of each channel's stored forwards and payments.
    fn inflows_msat(&self, channels: &Channels) -> Result<BTreeMap<u64, i128>> {
        let mut sums = BTreeMap::<u64, i128>::new();
        let mut add = |channel: u64, msat: i128| {
            *sums.entry(channels.ids.current(channel)).or_default() += msat;
        };
        for earning in self.history.earnings(0, i64::MAX)? {
            add(earning.channel, i128::from(earning.in_msat) - i128::from(earning.out_msat));
        }
        for entry in self.tables()?.entries(0..u64::MAX)? {
            let amount_msat = i128::from(entry.amount_msat);
            let sent_msat = amount_msat + i128::from(entry.fee_msat);
            match entry.kind {
                EntryKind::Received => add(entry.channel, amount_msat),
                EntryKind::Sent => add(entry.channel, -sent_msat),
                EntryKind::Rebalance => {
                    add(entry.channel, amount_msat);
                    add(entry.source, -sent_msat);
                }
                _ => {}
            }
        }
        Ok(sums)
    }
}
