//! Turns lnd's channels and transactions into transfers, and into a reading of its funds.

use super::funds::{Balance, DUST_SAT, Funds, Observation, Resolution};
use super::{Channels, Result, Update, funding_height};
use crate::store::reader::signed;
use debal_fees_manager::history::books::{Funding, Transfer, TransferKind, WALLET};
use debal_lightning::lnd::records::{
    CHANNEL_BALANCE, Chain, ChainMove, ClosedRecord, Fee, KnownChannels, MoveKind, OpenRecord,
    PENDING_CHANNELS, Records, WALLET_BALANCE, is_provisional_id,
};
use std::collections::BTreeMap;

fn msat(sat: u64) -> i64 {
    signed(sat).saturating_mul(1_000)
}

pub(super) fn balances(open: &[OpenRecord]) -> BTreeMap<u64, Balance> {
    let balance = |channel: &OpenRecord| {
        // lnd rounds each HTLC down, so adding a sat gives an upper bound.
        let pending_msat = |is_incoming: bool| {
            let htlcs = channel.htlcs.iter().filter(|htlc| htlc.is_incoming == is_incoming);
            htlcs.map(|htlc| msat(htlc.sat.saturating_add(1))).fold(0, i64::saturating_add)
        };
        let (least_msat, most_msat) = channel.funds_msat().into_inner();
        Balance {
            funds_msat: signed(least_msat)..=signed(most_msat),
            incoming_msat: pending_msat(true),
            outgoing_msat: pending_msat(false),
            updates: channel.updates,
            has_assets: channel.has_assets,
        }
    };
    open.iter().map(|channel| (channel.id, balance(channel))).collect()
}

fn funding_of(channel: &OpenRecord) -> Funding {
    let dust = channel.htlcs.iter().filter(|htlc| htlc.sat < DUST_SAT);
    Funding {
        channel: channel.id,
        commitment_msat: Some(channel.commitment_sat.saturating_mul(1_000)),
        dust_msat: dust.map(|htlc| htlc.sat * 1_000).sum(),
    }
}

/// The evidence on how a close was resolved. `seen` is the channel's last state while it was open.
fn resolution(closed: &ClosedRecord, seen: Option<&Funding>, fee: Option<Fee>) -> Resolution {
    let likely_fee_msat = match fee {
        Some(Fee::EitherSide { msat }) => Some(msat),
        _ => seen.and_then(|seen| seen.commitment_msat),
    };
    let may_lose_dust = closed.is_forced || closed.settled_sat == 0;
    Resolution {
        txid: closed.txid.clone(),
        htlcs_msat: closed.htlcs_sat.iter().map(|sat| sat.saturating_mul(1_000)).collect(),
        seen_dust_msat: may_lose_dust.then(|| seen.map_or(0, |seen| signed(seen.dust_msat))),
        likely_fee_msat: likely_fee_msat.map_or(0, signed),
    }
}

impl Update<'_> {
    /// Reads the chain, and stores each channel's state, which lnd forgets once the channel closes.
    pub(super) async fn read_chain(
        &self,
        lnd: &Records,
        open: &[OpenRecord],
        channels: &mut Channels,
    ) -> Result<Chain> {
        let stored = self.tables().fundings()?;
        let mut seen: BTreeMap<String, Funding> =
            open.iter().map(|channel| (channel.point.to_string(), funding_of(channel))).collect();
        let chain = self.query_chain(lnd, open, &stored).await?;

        for closing in chain.closing.iter().flatten().map(|closing| &closing.channel) {
            if is_provisional_id(closing.id) {
                let funding = Funding { channel: closing.id, commitment_msat: None, dust_msat: 0 };
                seen.insert(closing.point.clone(), funding);
            }
        }
        for closed in &chain.closed {
            if let Some(earlier) = stored.get(&closed.point) {
                channels.row(closed.id, &[earlier.channel]);
            }
        }

        seen.retain(|point, funding| stored.get(point) != Some(funding));
        self.tables().add_fundings(&seen)?;
        Ok(chain)
    }

    async fn query_chain(
        &self,
        lnd: &Records,
        open: &[OpenRecord],
        fundings: &BTreeMap<String, Funding>,
    ) -> Result<Chain> {
        let ids = fundings.iter().map(|(point, funding)| (point.clone(), funding.channel));
        let ids = ids.chain(open.iter().map(|channel| (channel.point.to_string(), channel.id)));
        let may_list_pending = self.node.check_permission(PENDING_CHANNELS).is_ok();
        Ok(lnd.chain(KnownChannels { open, ids: &ids.collect(), may_list_pending }).await?)
    }

    /// The transfers for the funds that on-chain transactions have moved, and for the amounts that
    /// were pushed when the open channels were opened.
    pub(super) fn lnd_transfers(&self, open: &[OpenRecord], chain: &Chain) -> Vec<Transfer> {
        let opened_s = |channel| self.block_time_s(funding_height(channel), &chain.block_times_s);
        let of_move = |ChainMove { txid, at_s, kind, msat }: ChainMove| {
            let (kind, channel) = match kind {
                MoveKind::WalletToChannel(channel) => {
                    return Transfer::internal(txid, at_s.unwrap_or(self.now_s), channel, msat);
                }
                MoveKind::OutsideToChannel(id) if msat > 0 => (TransferKind::ForeignFunding, id),
                MoveKind::OutsideToChannel(id) => (TransferKind::ForeignPayout, id),
                MoveKind::OutsideToWallet => (TransferKind::Wallet, WALLET),
            };
            Transfer::change(txid, kind, at_s.unwrap_or_else(|| opened_s(channel)), channel, msat)
        };

        let pushes = open.iter().filter(|channel| channel.push_sat > 0).map(|channel| {
            let OpenRecord { id, point, push_sat, is_opener, .. } = channel;
            let change_msat = if *is_opener { -msat(*push_sat) } else { msat(*push_sat) };
            Transfer::change(point.to_string(), TransferKind::Push, opened_s(*id), *id, change_msat)
        });
        chain.moves.iter().cloned().map(of_move).chain(pushes).collect()
    }

    /// A reading of the node's funds: its open channels, its wallet, and all its other channels.
    pub(super) async fn lnd_funds(
        &self,
        lnd: &Records,
        open: &[OpenRecord],
        chain: &Chain,
    ) -> Result<Funds> {
        let fundings = self.tables().fundings()?;
        let fees: BTreeMap<&String, Fee> =
            chain.fees.iter().map(|paid| (&paid.txid, paid.fee)).collect();

        let mut others =
            BTreeMap::from([(WALLET, self.lnd_wallet(lnd, open, chain, &fundings).await?)]);
        for closed in &chain.closed {
            let fee = fees.get(&closed.txid).copied();
            let resolution = resolution(closed, fundings.get(&closed.point), fee);
            others.insert(closed.id, Observation::Resolved(resolution));
        }
        for channel in &chain.in_transit {
            others.insert(*channel, Observation::InTransit { estimate_msat: None });
        }
        for closing in chain.closing.iter().flatten() {
            let estimate_msat = msat(closing.limbo_sat);
            others.insert(closing.channel.id, Observation::Closing { estimate_msat });
        }

        // A closing channel that was never seen open has only a provisional id. Its forwards are
        // stored under its real id, which is then missing from these lists.
        let lists_all_channels = chain.closing.as_ref().is_some_and(|closing| {
            closing.iter().all(|closing| !is_provisional_id(closing.channel.id))
        });
        let lacks_permissions = [PENDING_CHANNELS, WALLET_BALANCE, CHANNEL_BALANCE]
            .into_iter()
            .any(|method| self.node.check_permission(method).is_err());
        Ok(Funds { before: balances(open), others, lists_all_channels, lacks_permissions })
    }

    /// The wallet's own balance if the node tells it, and otherwise the sum of its transactions.
    async fn lnd_wallet(
        &self,
        lnd: &Records,
        open: &[OpenRecord],
        chain: &Chain,
        fundings: &BTreeMap<String, Funding>,
    ) -> Result<Observation> {
        let sums = chain.wallet;
        let funds_msat = |sat: i64| sat.saturating_add(sums.opening_sat).saturating_mul(1_000);
        let by_transactions = Observation::Open(Balance::exact(funds_msat(sums.balance_sat)));
        if self.node.check_permission(WALLET_BALANCE).is_err() {
            return Ok(by_transactions);
        }
        let Ok(balance) = lnd.wallet_balance().await else { return Ok(by_transactions) };

        // The wallet cannot be compared while a transaction is unconfirmed, because its inputs are
        // missing from lnd's balance. If the balance differs from the sum of the transactions for
        // no such reason, a new one may have come between the two calls, so they are read again.
        let balance_sat = balance.confirmed_sat.saturating_add(sums.immature_sat);
        if sums.has_unconfirmed
            || balance.unconfirmed_sat != 0
            || (balance_sat != sums.balance_sat
                && self.query_chain(lnd, open, fundings).await?.wallet != sums)
        {
            return Ok(Observation::InTransit {
                estimate_msat: Some(funds_msat(sums.balance_sat)),
            });
        }
        Ok(Observation::Open(Balance::exact(funds_msat(balance_sat))))
    }
}
