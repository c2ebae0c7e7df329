//! Divides each change of the wallet's balance among the channels and the outside world.
//!
//! A *move* is an amount that a transaction transfers between two of these: the wallet, a channel
//! and another wallet. A transaction's moves and the fee that the wallet itself bears always add up
//! to the change of the wallet's balance.

use super::closes::channel_id;
use super::index::{Funded, Index};
use super::{ChainFee, Fee};
use crate::lnd::onchain::Purpose;
use crate::lnd::proto::records::close::ClosureType;
use crate::lnd::proto::records::{Close, Transaction};
use std::collections::BTreeSet;

/// The confirmations after which a mined coin can be spent.
const COINBASE_MATURITY: i32 = 100;
/// The suffix of the outpoint that a coinbase transaction spends, whose index is `u32::MAX`.
const COINBASE_INPUT: &str = ":4294967295";

/// The source and the destination of a [`ChainMove`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveKind {
    /// From the wallet into this channel. The channel then bears its part of the fee.
    WalletToChannel(u64),
    /// From another wallet into this channel.
    OutsideToChannel(u64),
    /// From another wallet into the node's.
    OutsideToWallet,
}

/// An amount that a transaction has moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainMove {
    /// The transaction.
    pub txid: String,
    /// Unix seconds; `None` for a funding that the wallet has not seen confirm.
    pub at_s: Option<u64>,
    /// The source and the destination.
    pub kind: MoveKind,
    /// The amount; negative for the opposite direction.
    pub msat: i64,
}

/// The sums of the wallet's confirmed transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalletSums {
    /// The balance.
    pub balance_sat: i64,
    /// The mined coins in that balance which lnd's own figure still leaves out.
    pub immature_sat: i64,
    /// The funds that have left the balance for channels that are not open yet.
    pub opening_sat: i64,
    /// Whether an unconfirmed transaction changes the balance.
    pub has_unconfirmed: bool,
}

const fn msat(sat: i64) -> i64 {
    sat.saturating_mul(1_000)
}

/// The fee that was paid for a purpose; 0 if there is none, or its amount is unknown.
fn paid_msat(fees: &[ChainFee], purpose: Purpose) -> i64 {
    match fees.iter().find(|paid| paid.purpose == purpose) {
        Some(ChainFee { fee: Fee::Paid { msat }, .. }) => *msat,
        _ => 0,
    }
}

/// Whether this is a coinbase transaction whose outputs cannot be spent yet.
fn is_immature(transaction: &Transaction) -> bool {
    transaction.num_confirmations < COINBASE_MATURITY
        && transaction.previous_outpoints.iter().any(|it| it.outpoint.ends_with(COINBASE_INPUT))
}

impl Index<'_> {
    /// The moves of all transactions, including fundings and payouts that bypass the wallet.
    pub(super) fn moves(&self) -> Vec<ChainMove> {
        let mut moves = Vec::new();
        for transaction in self.confirmed.values() {
            self.add_wallet_moves(transaction, &mut moves);
        }
        moves.extend(self.closed_by.values().filter_map(|close| self.foreign_payout(close)));

        for (txid, funded) in self.funded.iter().filter(|(txid, _)| !self.is_from_wallet(txid)) {
            moves.extend(funded.iter().map(|Funded { channel, own_sat }| ChainMove {
                txid: txid.clone(),
                at_s: None,
                kind: MoveKind::OutsideToChannel(*channel),
                msat: msat(*own_sat),
            }));
        }
        moves.retain(|moved| moved.msat != 0);
        moves
    }

    /// Whether the wallet owns all inputs of a transaction. Only then does lnd report its fee.
    fn is_from_wallet(&self, txid: &str) -> bool {
        let transaction = self.confirmed.get(txid).or_else(|| self.unconfirmed.get(txid));
        transaction.is_some_and(|transaction| transaction.total_fees > 0)
    }

    /// Adds the moves of one transaction, which is a close, a sweep, a funding or a plain transfer.
    fn add_wallet_moves(&self, transaction: &Transaction, moves: &mut Vec<ChainMove>) {
        let txid = &transaction.tx_hash;
        let at_s = Some(transaction.time_stamp.unsigned_abs());
        let mut add = |kind, msat| moves.push(ChainMove { txid: txid.clone(), at_s, kind, msat });

        // The part of the wallet's gain that no move accounts for yet.
        let mut left_msat = msat(transaction.amount);
        if let Some(close) = self.closed_by.get(txid.as_str()) {
            return add(MoveKind::WalletToChannel(channel_id(close)), left_msat.saturating_neg());
        }

        let fees = self.wallet_fees(transaction);
        let mut swept = self.swept(transaction);
        if let Some(last) = swept.pop_last() {
            // The last channel gets the remainder, so that the moves add up.
            for channel in swept {
                let fee_msat = paid_msat(&fees, Purpose::Closing(channel));
                let payout_msat = self.swept_msat(transaction, channel).saturating_sub(fee_msat);
                add(MoveKind::WalletToChannel(channel), payout_msat.saturating_neg());
                left_msat = left_msat.saturating_sub(payout_msat);
            }
            return add(MoveKind::WalletToChannel(last), left_msat.saturating_neg());
        }

        let funded = self.funded.get(txid).filter(|_| self.is_from_wallet(txid));
        for Funded { channel, own_sat } in funded.into_iter().flatten() {
            let fee_msat = paid_msat(&fees, Purpose::Opening(*channel));
            let spent_msat = msat(*own_sat).saturating_add(fee_msat);
            add(MoveKind::WalletToChannel(*channel), spent_msat);
            left_msat = left_msat.saturating_add(spent_msat);
        }

        let opening_msat = msat(self.opening_sat.get(txid).copied().unwrap_or(0));
        let fee_msat = paid_msat(&fees, Purpose::Wallet);
        let external_msat = left_msat.saturating_add(opening_msat).saturating_add(fee_msat);
        add(MoveKind::OutsideToWallet, external_msat);
    }

    /// The value that a sweep takes from a channel's close, less the second-stage HTLC outputs that
    /// it creates, which have yet to be swept.
    fn swept_msat(&self, transaction: &Transaction, channel: u64) -> i64 {
        let inputs = transaction.previous_outpoints.iter();
        let inputs = inputs.filter(|input| self.swept_channel(input) == Some(channel));
        let taken_sat = inputs.filter_map(|input| self.value_sat(&input.outpoint));

        let second_stages = transaction.output_details.iter().filter(|output| {
            let outpoint = format!("{}:{}", transaction.tx_hash, output.output_index);
            self.resolved.get(&outpoint) == Some(&channel)
        });
        let kept_sat = second_stages.map(|output| output.amount.saturating_neg());
        msat(taken_sat.chain(kept_sat).fold(0, i64::saturating_add))
    }

    /// Our output of a cooperative close, if it went to another wallet.
    fn foreign_payout(&self, close: &Close) -> Option<ChainMove> {
        let transaction = self.confirmed.get(close.closing_tx_hash.as_str());
        let is_foreign = close.close_type() == ClosureType::CooperativeClose
            && transaction.is_none_or(|transaction| transaction.amount == 0);
        is_foreign.then(|| ChainMove {
            txid: close.closing_tx_hash.clone(),
            at_s: Some(self.closing_time_s(close)),
            kind: MoveKind::OutsideToChannel(channel_id(close)),
            msat: msat(close.settled_balance).saturating_neg(),
        })
    }

    pub(super) fn wallet_sums(&self) -> WalletSums {
        let mut sums = WalletSums {
            opening_sat: self.opening_sat.values().copied().fold(0, i64::saturating_add),
            has_unconfirmed: self.unconfirmed.values().any(|transaction| transaction.amount != 0),
            ..WalletSums::default()
        };
        for transaction in self.confirmed.values() {
            sums.balance_sat = sums.balance_sat.saturating_add(transaction.amount);
            if is_immature(transaction) {
                sums.immature_sat = sums.immature_sat.saturating_add(transaction.amount);
            }
        }
        sums
    }

    /// The channels whose moves are not final: their funding from the wallet is unconfirmed, or
    /// they are part of a sweep that includes an unresolved close.
    pub(super) fn in_transit(&self) -> BTreeSet<u64> {
        let mut channels = BTreeSet::new();
        for (txid, funded) in &self.funded {
            if self.unconfirmed.contains_key(txid.as_str()) && self.is_from_wallet(txid) {
                channels.extend(funded.iter().map(|funded| funded.channel));
            }
        }

        // The fee of a sweep of several channels may be unknown until all their closes are
        // resolved.
        for transaction in self.confirmed.values().filter(|_| !self.unresolved.is_empty()) {
            let swept = self.swept(transaction);
            if !swept.is_disjoint(&self.unresolved) {
                channels.extend(swept);
            }
        }
        channels
    }
}
