//! Joins the wallet's transactions with the channels, and works out each transaction's fee.

use super::closes::{PendingClose, channel_id};
use super::{ChainFee, Fee, txid_of};
use crate::lnd::onchain::Purpose;
use crate::lnd::proto::lnrpc::{PreviousOutPoint, channel_close_record::Initiator};
use crate::lnd::proto::records::close::ClosureType;
use crate::lnd::proto::records::resolution::ResolutionType;
use crate::lnd::proto::records::{Close, PendingChannels, Transaction};
use crate::lnd::records::OpenRecord;
use std::collections::{BTreeMap, BTreeSet};

/// The value of an anchor output. Any other output of a commitment is above the dust limit.
const ANCHOR_SAT: i64 = 330;

/// Whether a closing transaction signals replace-by-fee in the sequence number of its only input.
pub(super) fn is_replaceable(raw_hex: &str) -> bool {
    const VERSION_BYTES: usize = 4;
    const INPUT_COUNT_BYTES: usize = 1;
    const OUTPOINT_BYTES: usize = 36;
    // The input spends a segwit output, so its script is empty and has only a length.
    const SCRIPT_BYTES: usize = 1;

    // The sequence number follows these fields and the optional segwit marker.
    let marker_bytes = if raw_hex.get(8..12) == Some("0001") { 2 } else { 0 };
    let offset = VERSION_BYTES + marker_bytes + INPUT_COUNT_BYTES + OUTPOINT_BYTES + SCRIPT_BYTES;
    let start = 2 * offset;
    raw_hex.get(start..start + 8) == Some("fdffffff")
}

/// A channel, as an output of its funding transaction.
#[derive(Clone, Copy)]
pub(super) struct Funded {
    pub(super) channel: u64,
    /// The capacity if we opened the channel, and otherwise 0.
    pub(super) own_sat: i64,
}

/// The wallet's transactions and the node's channels, indexed by txid in hex and by outpoint
/// (`txid:index`).
#[derive(Default)]
pub(super) struct Index<'a> {
    pub(super) confirmed: BTreeMap<&'a str, &'a Transaction>,
    pub(super) unconfirmed: BTreeMap<&'a str, &'a Transaction>,
    /// The channels that each transaction has funded.
    pub(super) funded: BTreeMap<String, Vec<Funded>>,
    /// The capacity that each transaction puts into channels of ours that are not open yet.
    pub(super) opening_sat: BTreeMap<String, i64>,
    /// The channel that each transaction has closed.
    pub(super) closed_by: BTreeMap<&'a str, &'a Close>,
    /// The channels whose closes are not resolved yet.
    pub(super) unresolved: BTreeSet<u64>,
    /// The value of each known output.
    values_sat: BTreeMap<String, i64>,
    /// The channel of each output that lnd has resolved after a force close.
    pub(super) resolved: BTreeMap<String, u64>,
    /// Anchor outputs. They are a cost of the opener, and a gain of the side that sweeps them.
    anchors: BTreeSet<String>,
    /// The times of the blocks that contain a transaction of the wallet, by height.
    pub(super) block_times_s: BTreeMap<u32, u64>,
}

impl<'a> Index<'a> {
    pub(super) fn new(
        closes: &'a [Close],
        pending: Option<&'a [PendingClose]>,
        wallet: &'a [Transaction],
    ) -> Self {
        let mut index = Self::default();
        closes.iter().for_each(|close| index.add_close(close));
        for PendingClose { close, .. } in pending.unwrap_or_default() {
            index.add_close(close);
            index.unresolved.insert(channel_id(close));
        }

        let mined = wallet.iter().filter(|transaction| transaction.num_confirmations > 0);
        let inputs = mined.flat_map(|transaction| &transaction.previous_outpoints);
        let parents: BTreeSet<&str> = inputs.map(|input| txid_of(&input.outpoint)).collect();
        for transaction in wallet {
            let has_confirmed_child = parents.contains(transaction.tx_hash.as_str());
            index.add_transaction(transaction, has_confirmed_child);
        }
        index
    }

    fn add_close(&mut self, close: &'a Close) {
        let channel = channel_id(close);
        let own_sat = if close.open_initiator() == Initiator::Local { close.capacity } else { 0 };
        let funding = txid_of(&close.channel_point).to_owned();
        self.funded.entry(funding).or_default().push(Funded { channel, own_sat });
        if !close.closing_tx_hash.is_empty() {
            self.closed_by.insert(&close.closing_tx_hash, close);
        }

        self.values_sat.insert(close.channel_point.clone(), close.capacity);
        for resolution in &close.resolutions {
            let Some(point) = &resolution.outpoint else { continue };
            let outpoint = format!("{}:{}", point.txid_str, point.output_index);
            if resolution.resolution_type() == ResolutionType::Anchor {
                self.anchors.insert(outpoint.clone());
            }
            self.values_sat.insert(outpoint.clone(), resolution.amount_sat.cast_signed());
            self.resolved.insert(outpoint, channel);
        }
    }

    fn add_transaction(&mut self, transaction: &'a Transaction, has_confirmed_child: bool) {
        let txid = transaction.tx_hash.as_str();
        let close = self.closed_by.get(txid);
        let is_commitment =
            close.is_some_and(|close| close.close_type() != ClosureType::CooperativeClose);

        // The wallet never marks a transaction as confirmed that pays nothing to it. So being a
        // channel's closing transaction, or having a confirmed child, also proves confirmation.
        if transaction.num_confirmations > 0 || close.is_some() || has_confirmed_child {
            self.confirmed.insert(txid, transaction);
        } else {
            self.unconfirmed.insert(txid, transaction);
        }
        if let Ok(height @ 1..) = u32::try_from(transaction.block_height) {
            self.block_times_s.insert(height, transaction.time_stamp.unsigned_abs());
        }

        for output in &transaction.output_details {
            let outpoint = format!("{txid}:{}", output.output_index);
            if is_commitment && output.amount == ANCHOR_SAT {
                self.anchors.insert(outpoint.clone());
            }
            self.values_sat.insert(outpoint, output.amount);
        }
    }

    /// Adds the channels that are open or opening.
    pub(super) fn add_fundings(&mut self, open: &[OpenRecord], pending: Option<&PendingChannels>) {
        for channel in open {
            let own_sat = if channel.is_opener { channel.capacity_sat.cast_signed() } else { 0 };
            let funded = self.funded.entry(channel.point.txid.to_string()).or_default();
            // The channel may have begun to close since it was listed.
            if funded.iter().all(|known| known.channel != channel.id) {
                funded.push(Funded { channel: channel.id, own_sat });
            }
        }

        let opening = pending.iter().flat_map(|pending| &pending.pending_open_channels);
        for channel in opening.filter_map(|opening| opening.channel.as_ref()) {
            let txid = txid_of(&channel.channel_point);
            let is_from_wallet = self.confirmed.get(txid).is_some_and(|tx| tx.total_fees > 0);
            if is_from_wallet && channel.initiator() == Initiator::Local {
                let sat = self.opening_sat.entry(txid.to_owned()).or_default();
                *sat = sat.saturating_add(channel.capacity);
            }
        }
    }

    /// The value of an output, where an anchor counts as 0; `None` if it is unknown.
    pub(super) fn value_sat(&self, outpoint: &str) -> Option<i64> {
        // After a restart, lnd may report every output of a commitment but the anchor. So an
        // unknown output of a commitment whose other outputs are reported is taken for the anchor.
        let is_unreported_anchor = || {
            self.closed_by.get(txid_of(outpoint)).is_some_and(|close| {
                !close.resolutions.is_empty() && close.close_type() != ClosureType::BreachClose
            })
        };
        if self.anchors.contains(outpoint) {
            return Some(0);
        }
        self.values_sat.get(outpoint).copied().or_else(|| is_unreported_anchor().then_some(0))
    }

    /// The value of a transaction's inputs less that of its outputs, which is its fee apart from
    /// anchors. `None` if an input is unknown, or the result is impossible.
    fn cost_msat(&self, transaction: &Transaction) -> Option<i64> {
        let inputs = &transaction.previous_outpoints;
        if inputs.is_empty() {
            return None;
        }

        let mut sat = 0_i64;
        for input in inputs {
            sat = sat.checked_add(self.value_sat(&input.outpoint)?)?;
        }
        for output in &transaction.output_details {
            let outpoint = format!("{}:{}", transaction.tx_hash, output.output_index);
            sat = sat.checked_sub(self.value_sat(&outpoint)?)?;
        }

        // Only anchors can make a transaction gain anything.
        let is_possible = sat >= -ANCHOR_SAT * i64::try_from(inputs.len()).ok()?;
        sat.checked_mul(1_000).filter(|_| is_possible)
    }

    /// The channel whose close an input sweeps.
    pub(super) fn swept_channel(&self, input: &PreviousOutPoint) -> Option<u64> {
        let of_close = |outpoint| self.closed_by.get(txid_of(outpoint)).copied().map(channel_id);
        // The input may spend the output of a second-stage HTLC transaction. That transaction's
        // input at the same position spends the commitment, which identifies the channel.
        let of_first_stage = || {
            let (txid, position) = input.outpoint.split_once(':')?;
            let parent = self.confirmed.get(txid)?;
            of_close(&parent.previous_outpoints.get(position.parse::<usize>().ok()?)?.outpoint)
        };

        if input.is_our_output {
            return None;
        }
        let resolved = self.resolved.get(&input.outpoint).copied();
        resolved.or_else(|| of_close(&input.outpoint)).or_else(of_first_stage)
    }

    /// The channels whose closing outputs a transaction sweeps. The set is empty if lnd reports the
    /// transaction's fee, because the wallet then owns all inputs. Spending the wallet's own output
    /// of a cooperative close is therefore not a sweep.
    pub(super) fn swept(&self, transaction: &Transaction) -> BTreeSet<u64> {
        let inputs = transaction.previous_outpoints.iter().filter(|_| transaction.total_fees == 0);
        inputs.filter_map(|input| self.swept_channel(input)).collect()
    }

    /// Our part of the fee of a closing transaction; `None` if it is the peer's.
    fn closing_fee(&self, close: &Close) -> Option<Fee> {
        let is_opener = close.open_initiator() == Initiator::Local;
        let Some(transaction) = self.confirmed.get(close.closing_tx_hash.as_str()) else {
            let is_commitment = matches!(
                close.close_type(),
                ClosureType::RemoteForceClose | ClosureType::LocalForceClose
            );
            return is_opener.then_some(if is_commitment { Fee::Commitment } else { Fee::Unknown });
        };

        // In a cooperative close with replace-by-fee, either side may have paid the fee.
        let either_side_pays = close.close_type() == ClosureType::CooperativeClose
            && is_replaceable(&transaction.raw_tx_hex);
        match self.cost_msat(transaction) {
            Some(msat) if either_side_pays => Some(Fee::EitherSide { msat: msat.unsigned_abs() }),
            // Before lnd 0.9 the opener was not recorded.
            _ if close.open_initiator() == Initiator::Unknown => Some(Fee::Unknown),
            Some(msat) => is_opener.then_some(Fee::Paid { msat }),
            None => is_opener.then_some(Fee::Unknown),
        }
    }

    /// The node's on-chain fees, for closing transactions and for the wallet's confirmed ones.
    pub(super) fn fees(&self) -> Vec<ChainFee> {
        let mut fees = Vec::new();
        for (txid, close) in &self.closed_by {
            let Some(fee) = self.closing_fee(close) else { continue };
            let purpose = Purpose::Closing(channel_id(close));
            let at_s = self.closing_time_s(close);
            fees.push(ChainFee { txid: (*txid).to_owned(), at_s, purpose, fee });
        }
        for (txid, transaction) in &self.confirmed {
            if !self.closed_by.contains_key(txid) {
                fees.extend(self.wallet_fees(transaction));
            }
        }
        fees
    }

    /// The time of a closing transaction. If the wallet lacks it, this is the time of the wallet's
    /// next transaction, or else of its last one.
    pub(super) fn closing_time_s(&self, close: &Close) -> u64 {
        if let Some(transaction) = self.confirmed.get(close.closing_tx_hash.as_str()) {
            return transaction.time_stamp.unsigned_abs();
        }
        // The sweep of a peer's commitment follows within a few blocks.
        let later = self.block_times_s.range(close.close_height..).next();
        later.or(self.block_times_s.last_key_value()).map_or(0, |(_, at_s)| *at_s)
    }

    /// The fee of a sweep, a funding or any other transaction that does not close a channel.
    pub(super) fn wallet_fees(&self, transaction: &Transaction) -> Vec<ChainFee> {
        let swept = self.swept(transaction);
        let mut msat = Some(transaction.total_fees.saturating_mul(1_000));
        let purposes = if !swept.is_empty() {
            msat = self.cost_msat(transaction);
            swept.into_iter().map(Purpose::Closing).collect()
        } else if let Some(funded) = self.funded.get(&transaction.tx_hash) {
            funded.iter().map(|funded| Purpose::Opening(funded.channel)).collect()
        } else {
            vec![Purpose::Wallet]
        };

        if msat == Some(0) { Vec::new() } else { split_fee(transaction, msat, purposes) }
    }
}

/// Divides a fee equally among its purposes. The amount is `None` if it is unknown.
fn split_fee(
    transaction: &Transaction,
    mut left_msat: Option<i64>,
    purposes: Vec<Purpose>,
) -> Vec<ChainFee> {
    let mut fees = Vec::new();
    for (shares_left, purpose) in (1..=purposes.len() as i64).rev().zip(purposes) {
        let fee = left_msat.as_mut().map_or(Fee::Unknown, |left_msat| {
            let msat = *left_msat / shares_left;
            *left_msat -= msat;
            Fee::Paid { msat }
        });
        let at_s = transaction.time_stamp.unsigned_abs();
        fees.push(ChainFee { txid: transaction.tx_hash.clone(), at_s, purpose, fee });
    }
    fees
}
