//! Reads lnd's channels, payments, invoices and wallet.

use super::closes::LastBalance;
use super::funds::Funds;
use super::swaps::store_transactions;
use super::{Channels, OpenChannel, PendingForceClose, Result, Update, Updated, funding_height};
use crate::books::{DAY_S, Part};
use debal_fees_manager::history::books::{Entry, EntryKind, Forwards, List};
use debal_lightning::lnd::onchain::Purpose;
use debal_lightning::lnd::records::{
    Chain, ClosingRecord, Fee, OpenRecord, Records, is_provisional_id,
};
use std::collections::BTreeMap;

/// The mark (a named number in the fee history) with the Unix time at which `clear_asset_sales`
/// last ran.
const ASSETS_CHECKED: &str = "books_assets_checked_s";

const fn msat(sat: u64) -> u64 {
    sat.saturating_mul(1_000)
}

fn force_closes(chain: &Chain, channels: &Channels) -> Vec<PendingForceClose> {
    let forced = chain.closing.iter().flatten().filter(|closing| closing.channel.is_forced);
    let close = |ClosingRecord { channel, limbo_sat }: &ClosingRecord| PendingForceClose {
        id: Some(channel.id).filter(|id| !is_provisional_id(*id)),
        peer: channel.peer,
        alias: channels.alias_of(&channel.peer.to_string()),
        locked_msat: msat(*limbo_sat),
        is_certain: !channel.txid.is_empty(),
    };
    forced.map(close).collect()
}

impl Update<'_> {
    /// Reads the channels, payments, invoices and on-chain records, but not the forwards. Returns
    /// the node's funds, unless its wallet was not read.
    pub(super) async fn lnd(
        &self,
        lnd: &Records,
        open: &[OpenRecord],
        updated: &mut Updated,
    ) -> Result<Option<Funds>> {
        let mut channels = self.stored_channels()?;
        for channel in open {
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
                peer: channel.peer,
                close_id: channel.point.to_string(),
                is_active: channel.is_active,
                is_private: channel.is_private,
                is_leased: channel.is_leased(self.identity.height),
                has_htlcs: !channel.htlcs.is_empty(),
            });
        }
        channels.close_all_but(&updated.open, self.now_s);

        for (part, list) in [(Part::Payments, List::Payments), (Part::Invoices, List::Invoices)] {
            let result = self.lnd_list(lnd, list).await.map(drop);
            self.finish(part, &result, updated)?;
        }

        let mut block_times_s = BTreeMap::new();
        let mut funds = None;

        // The channels are stored even if reading the chain fails.
        let result = async {
            let chain = self.read_chain(lnd, open, &mut channels).await?;
            block_times_s.clone_from(&chain.block_times_s);
            updated.force_closes = Some(force_closes(&chain, &channels));
            self.lnd_chain(lnd, &chain, &mut channels).await?;
            self.store_transfers(self.lnd_transfers(open, &chain), &channels.ids)?;
            funds = Some(self.lnd_funds(lnd, open, &chain).await?);
            Ok(())
        };
        let result = result.await;

        for (id, row) in &mut channels.rows {
            let opened_s = self.block_time_s(funding_height(*id), &block_times_s);
            row.opened_s.get_or_insert(opened_s);
        }
        self.store_channels(&channels)?;
        self.finish(Part::Chain, &result, updated)?;
        Ok(funds)
    }

    /// Once a day, corrects the sales of Taproot Assets that were stored as forwarding fees. That
    /// happens while their channel is closing, because lnd then lists it neither as open nor as
    /// closed.
    async fn clear_asset_sales(&self, lnd: &Records) -> Result {
        if self.mark(ASSETS_CHECKED)?.is_some_and(|at_s| at_s.abs_diff(self.now_s) < DAY_S) {
            return Ok(());
        }
        for channel in lnd.asset_channels().await? {
            Forwards(&self.history).clear_fees(channel)?;
        }
        self.set_mark(ASSETS_CHECKED, self.now_s)
    }

    /// Stores the on-chain fees and swap transactions, and completes the rows of closed channels.
    async fn lnd_chain(&self, lnd: &Records, chain: &Chain, channels: &mut Channels) -> Result {
        self.clear_asset_sales(lnd).await?;
        for closed in &chain.closed {
            channels.row(closed.id, &closed.aliases);
        }
        self.store_fees(self.lnd_fees(chain, channels)?, &channels.ids)?;
        store_transactions(self.tables(), &chain.labelled)?;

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

    /// An entry for each on-chain fee. If lnd does not show our share of a closing fee, it is
    /// inferred from the channel's last balance.
    fn lnd_fees(&self, chain: &Chain, channels: &Channels) -> Result<Vec<Entry>> {
        let needs_inflows =
            chain.fees.iter().any(|paid| matches!(paid.fee, Fee::EitherSide { .. }));
        let inflows_msat =
            if needs_inflows { self.inflows_msat(channels)? } else { BTreeMap::new() };

        let closing = chain.closing.iter().flatten().map(|closing| &closing.channel);
        let closes: BTreeMap<u64, _> =
            chain.closed.iter().chain(closing).map(|closed| (closed.id, closed)).collect();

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
                fee => closes.get(&channel).and_then(|closed| {
                    let inflow_msat = inflows_msat.get(&channel).copied().unwrap_or(0);
                    LastBalance { closed, seen, inflow_msat }.our_fee_msat(fee)
                }),
            };

            // Only the first update after a close knew the last balance, from which the fee is
            // inferred. Do not replace that update's entry with an unknown fee.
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

    /// The net change of each channel's balance through its stored forwards and payments.
    fn inflows_msat(&self, channels: &Channels) -> Result<BTreeMap<u64, i128>> {
        let mut sums = BTreeMap::<u64, i128>::new();
        let mut add = |channel: u64, msat: i128| {
            *sums.entry(channels.ids.current(channel)).or_default() += msat;
        };

        for earning in self.history.earnings(0, i64::MAX)? {
            add(earning.channel, i128::from(earning.in_msat) - i128::from(earning.out_msat));
        }
        self.tables().visit_entries(0..u64::MAX, &mut |entry| {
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
        })?;
        Ok(sums)
    }
}
