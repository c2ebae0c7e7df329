//! Closed channels, and the fee of each transaction of the wallet.
//!
//! lnd reports a fee only if the wallet owns all inputs. That of a close or a sweep is worked out
//! here, from the channel's capacity and the outputs of earlier transactions.

use super::labels::{LabelledTransaction, labelled};
use crate::lnd::client::Lnd;
use crate::lnd::error::Result;
use crate::lnd::onchain::Purpose;
use crate::lnd::permission::{CLOSED_CHANNELS, GET_TRANSACTIONS};
use crate::lnd::proto::lnrpc::{self, channel_close_record::Initiator};
use crate::lnd::proto::records::close::ClosureType;
use crate::lnd::proto::records::resolution::ResolutionType;
use crate::lnd::proto::records::{Close, Closes, Transaction, Transactions};
use crate::lnd::types::ChannelPoint;
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};

/// The value of an anchor output. Any other output of a commitment is above the dust limit.
const ANCHOR_SAT: i64 = 330;

/// Our part of a transaction's fee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fee {
    /// The amount is known.
    Paid {
        /// Negative for a sweep that gained an anchor output for less than its value.
        msat: i64,
    },
    /// A replaceable cooperative close. Either side may have paid: with `option_simple_close` both
    /// publish a transaction at their own expense, and lnd does not record whose has confirmed.
    EitherSide {
        /// The whole fee.
        msat: u64,
    },
    /// The peer's commitment of a channel that we opened. The wallet does not record it.
    PeersCommitment,
    /// The value of an input is unknown.
    Unknown,
}

/// The fee of one transaction, or one channel's equal share of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainFee {
    /// The transaction.
    pub txid: String,
    /// Unix seconds.
    pub at_s: u64,
    /// The reason for the transaction.
    pub purpose: Purpose,
    /// Our part of the fee.
    pub fee: Fee,
}

/// A channel whose close is fully resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosedRecord {
    /// The confirmed short channel id.
    pub id: u64,
    /// The other ids under which lnd has recorded its forwards.
    pub aliases: Vec<u64>,
    /// The peer.
    pub peer: NodeKey,
    /// The channel's capacity.
    pub capacity_sat: u64,
    /// Our output of the closing transaction.
    pub settled_sat: u64,
    /// The block of the closing transaction.
    pub height: u32,
    /// Whether we opened the channel.
    pub is_opener: bool,
}

/// The node's history on the chain.
#[derive(Clone, Debug, Default)]
pub struct Chain {
    /// Closed channels.
    pub closed: Vec<ClosedRecord>,
    /// The fees of confirmed transactions.
    pub fees: Vec<ChainFee>,
    /// The Unix second of each block that has a transaction of the wallet.
    pub block_times_s: BTreeMap<u32, u64>,
    /// The transactions that have a label.
    pub labelled: Vec<LabelledTransaction>,
}

impl Lnd {
    /// Reads the closed channels and the on-chain fees. `open` has the id of each open channel.
    pub(crate) async fn chain(&self, open: &BTreeMap<ChannelPoint, u64>) -> Result<Chain> {
        let mut closes: Closes =
            self.call(CLOSED_CHANNELS, &lnrpc::ClosedChannelsRequest {}).await?;
        closes.channels.retain(|close| {
            !matches!(close.close_type(), ClosureType::FundingCanceled | ClosureType::Abandoned)
        });

        let request = lnrpc::GetTransactionsRequest { start_height: 0, end_height: -1 };
        let wallet: Transactions = self.call(GET_TRANSACTIONS, &request).await?;

        let mut index = Index::new(&closes.channels, &wallet.transactions);
        for (point, id) in open {
            index.funded.entry(point.txid.to_string()).or_default().push(*id);
        }

        let fees = index.fees();
        let closed = closes.channels.iter().filter_map(closed_record).collect();
        Ok(Chain { closed, fees, block_times_s: index.block_times_s, labelled: labelled(&wallet) })
    }
}

fn closed_record(close: &Close) -> Option<ClosedRecord> {
    Some(ClosedRecord {
        id: channel_id(close),
        aliases: close.alias_scids.iter().copied().chain([close.chan_id]).collect(),
        peer: close.remote_pubkey.parse().ok()?,
        capacity_sat: close.capacity.try_into().ok()?,
        settled_sat: close.settled_balance.try_into().ok()?,
        height: close.close_height,
        is_opener: close.open_initiator() == Initiator::Local,
    })
}

const fn channel_id(close: &Close) -> u64 {
    if close.zero_conf_confirmed_scid == 0 { close.chan_id } else { close.zero_conf_confirmed_scid }
}

fn txid_of(outpoint: &str) -> &str {
    outpoint.split_once(':').map_or(outpoint, |(txid, _)| txid)
}

/// Whether a closing transaction signals RBF. Its one input spends a segwit output, so the sequence
/// follows the version, the segwit marker if any, the count, the outpoint and an empty script.
fn is_replaceable(raw_hex: &str) -> bool {
    let marker_bytes = if raw_hex.get(8..12) == Some("0001") { 2 } else { 0 };
    let start = 2 * (4 + marker_bytes + 1 + 36 + 1);
    raw_hex.get(start..start + 8) == Some("fdffffff")
}

/// The node's records, indexed by the texts that lnd uses for transactions and outpoints.
#[derive(Default)]
struct Index<'a> {
    confirmed: BTreeMap<&'a str, &'a Transaction>,
    /// The channels that each transaction has funded.
    funded: BTreeMap<String, Vec<u64>>,
    closed_by: BTreeMap<&'a str, &'a Close>,
    values_sat: BTreeMap<String, i64>,
    /// The channel of each output that lnd has resolved after a force close.
    resolved: BTreeMap<String, u64>,
    /// Anchor outputs. They are a cost of the opener, and a gain of the side that sweeps them.
    anchors: BTreeSet<String>,
    block_times_s: BTreeMap<u32, u64>,
}

impl<'a> Index<'a> {
    fn new(closes: &'a [Close], wallet: &'a [Transaction]) -> Self {
        let mut index = Self::default();
        for close in closes {
            let funding = txid_of(&close.channel_point).to_owned();
            index.funded.entry(funding).or_default().push(channel_id(close));
            index.closed_by.insert(&close.closing_tx_hash, close);
            index.values_sat.insert(close.channel_point.clone(), close.capacity);
            for resolution in &close.resolutions {
                let Some(point) = &resolution.outpoint else { continue };
                let outpoint = format!("{}:{}", point.txid_str, point.output_index);
                if resolution.resolution_type() == ResolutionType::Anchor {
                    index.anchors.insert(outpoint.clone());
                }
                index.values_sat.insert(outpoint.clone(), resolution.amount_sat.cast_signed());
                index.resolved.insert(outpoint, channel_id(close));
            }
        }

        for transaction in wallet {
            let txid = transaction.tx_hash.as_str();
            let close = index.closed_by.get(txid);
            let is_commitment =
                close.is_some_and(|close| close.close_type() != ClosureType::CooperativeClose);
            // Our force close pays nothing to the wallet, which never marks it as confirmed.
            if transaction.num_confirmations > 0 || close.is_some() {
                index.confirmed.insert(txid, transaction);
            }
            if let Ok(height @ 1..) = u32::try_from(transaction.block_height) {
                index.block_times_s.insert(height, transaction.time_stamp.unsigned_abs());
            }
            for output in &transaction.output_details {
                let outpoint = format!("{txid}:{}", output.output_index);
                if is_commitment && output.amount == ANCHOR_SAT {
                    index.anchors.insert(outpoint.clone());
                }
                index.values_sat.insert(outpoint, output.amount);
            }
        }
        index
    }

    /// The inputs less the outputs, with anchors at no value; `None` if an input is unknown.
    fn cost_msat(&self, transaction: &Transaction) -> Option<i64> {
        let value_sat = |outpoint: &str| {
            if self.anchors.contains(outpoint) { Some(&0) } else { self.values_sat.get(outpoint) }
        };
        let mut sat = transaction.previous_outpoints.first().map(|_| 0_i64)?;
        for input in &transaction.previous_outpoints {
            sat = sat.checked_add(*value_sat(&input.outpoint)?)?;
        }
        for output in &transaction.output_details {
            let outpoint = format!("{}:{}", transaction.tx_hash, output.output_index);
            sat = sat.checked_sub(*value_sat(&outpoint)?)?;
        }
        sat.checked_mul(1_000)
    }

    /// The channels whose closing outputs a transaction sweeps. Spending the wallet's own output of
    /// a cooperative close is no sweep, and lnd reports that fee itself.
    fn swept(&self, transaction: &Transaction) -> Vec<u64> {
        let channel = |input: &lnrpc::PreviousOutPoint| {
            let closed = self.closed_by.get(txid_of(&input.outpoint)).copied().map(channel_id);
            self.resolved.get(&input.outpoint).copied().or(closed)
        };
        let inputs = transaction.previous_outpoints.iter().filter(|_| transaction.total_fees == 0);
        let channels: BTreeSet<u64> = inputs.filter_map(channel).collect();
        channels.into_iter().collect()
    }

    /// Our part of the fee of a closing transaction; `None` if it is the peer's.
    fn closing_fee(&self, close: &Close) -> Option<Fee> {
        let is_opener = close.open_initiator() == Initiator::Local;
        let Some(transaction) = self.confirmed.get(close.closing_tx_hash.as_str()) else {
            let is_commitment = close.close_type() == ClosureType::RemoteForceClose;
            return is_opener.then_some(if is_commitment {
                Fee::PeersCommitment
            } else {
                Fee::Unknown
            });
        };

        let is_open_to_both = close.close_type() == ClosureType::CooperativeClose
            && is_replaceable(&transaction.raw_tx_hex);
        match self.cost_msat(transaction) {
            Some(msat) if is_open_to_both => Some(Fee::EitherSide { msat: msat.unsigned_abs() }),
            // Before lnd 0.9 the opener was not recorded.
            _ if close.open_initiator() == Initiator::Unknown => Some(Fee::Unknown),
            Some(msat) => is_opener.then_some(Fee::Paid { msat }),
            None => is_opener.then_some(Fee::Unknown),
        }
    }

    fn fees(&self) -> Vec<ChainFee> {
        let mut fees = self.closing_fees();
        for (txid, transaction) in &self.confirmed {
            if !self.closed_by.contains_key(txid) {
                fees.extend(self.wallet_fees(transaction));
            }
        }
        fees
    }

    fn closing_fees(&self) -> Vec<ChainFee> {
        let mut fees = Vec::new();
        for (txid, close) in &self.closed_by {
            let Some(fee) = self.closing_fee(close) else { continue };

            let recorded_s = self.confirmed.get(txid).map(|found| found.time_stamp.unsigned_abs());
            // The sweep of a peer's commitment follows within a few blocks.
            let later = self.block_times_s.range(close.close_height..).next();
            let nearest_s = later.or(self.block_times_s.last_key_value()).map(|(_, at_s)| *at_s);
            let at_s = recorded_s.or(nearest_s).unwrap_or(0);

            let purpose = Purpose::Closing(channel_id(close));
            fees.push(ChainFee { txid: (*txid).to_owned(), at_s, purpose, fee });
        }
        fees
    }

    /// The fee of a sweep, a funding or any other transaction that does not close a channel.
    fn wallet_fees(&self, transaction: &Transaction) -> Vec<ChainFee> {
        let swept = self.swept(transaction);
        let mut msat = Some(transaction.total_fees.saturating_mul(1_000));
        let purposes = if !swept.is_empty() {
            msat = self.cost_msat(transaction);
            swept.into_iter().map(Purpose::Closing).collect()
        } else if let Some(funded) = self.funded.get(&transaction.tx_hash) {
            funded.iter().copied().map(Purpose::Opening).collect()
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lnd::proto::records::Resolution;

    fn transaction(txid: &str, inputs: &[&str], outputs: &[i64], fee_sat: i64) -> Transaction {
        let output = |(output_index, amount): (i64, &i64)| lnrpc::OutputDetail {
            output_index,
            amount: *amount,
        };
        let input = |outpoint: &&str| lnrpc::PreviousOutPoint { outpoint: (*outpoint).to_owned() };
        Transaction {
            tx_hash: txid.to_owned(),
            num_confirmations: 1,
            block_height: 100,
            time_stamp: 50,
            total_fees: fee_sat,
            output_details: (0..).zip(outputs).map(output).collect(),
            previous_outpoints: inputs.iter().map(input).collect(),
            ..Transaction::default()
        }
    }

    fn closed(id: u64, opener: Initiator, kind: ClosureType) -> Close {
        let funding = if opener == Initiator::Local { "open" } else { "theirs" };
        Close {
            channel_point: format!("{funding}:{id}"),
            chan_id: id,
            closing_tx_hash: format!("close{id}"),
            capacity: 10_000,
            close_height: 100,
            close_type: kind.into(),
            open_initiator: opener.into(),
            ..Close::default()
        }
    }

    fn fees(closes: &[Close], wallet: &[Transaction]) -> Vec<(Purpose, Fee)> {
        let fees = Index::new(closes, wallet).fees();
        assert!(fees.iter().all(|paid| paid.at_s == 50));
        fees.into_iter().map(|paid| (paid.purpose, paid.fee)).collect()
    }

    const fn paid(msat: i64) -> Fee {
        Fee::Paid { msat }
    }

    #[test]
    fn a_close_costs_its_opener_and_a_sweep_its_sender() {
        let mut by_peer = closed(3, Initiator::Local, ClosureType::RemoteForceClose);
        let outpoint = lnrpc::OutPoint { txid_str: "close3".to_owned(), ..Default::default() };
        let resolution =
            Resolution { outpoint: Some(outpoint), amount_sat: 900, resolution_type: 4 };
        by_peer.resolutions.push(resolution);
        let closes = [
            closed(1, Initiator::Local, ClosureType::CooperativeClose),
            closed(2, Initiator::Remote, ClosureType::LocalForceClose),
            by_peer,
        ];
        let wallet = [
            transaction("open", &["coin:0"], &[5, 10_000, 5, 10_000], 301),
            transaction("close1", &["open:1"], &[4_000, 5_800], 0),
            transaction("send", &["close1:0"], &[3_950], 50),
            Transaction {
                num_confirmations: 0,
                ..transaction("close2", &["theirs:2"], &[7_000, 2_000], 0)
            },
            transaction("sweep2", &["close2:0"], &[6_930], 0),
            transaction("sweep3", &["close3:0"], &[820], 0),
        ];
        let expected = [
            (Purpose::Closing(1), paid(200_000)),
            (Purpose::Closing(3), Fee::PeersCommitment),
            (Purpose::Opening(1), paid(150_500)),
            (Purpose::Opening(3), paid(150_500)),
            (Purpose::Wallet, paid(50_000)),
            (Purpose::Closing(2), paid(70_000)),
            (Purpose::Closing(3), paid(80_000)),
        ];
        assert_eq!(fees(&closes, &wallet), expected);
    }

    #[test]
    fn the_opener_pays_both_anchors_and_a_sweep_regains_one() {
        let closes = [closed(1, Initiator::Local, ClosureType::LocalForceClose)];
        let wallet = [
            transaction("close1", &["open:1"], &[330, 330, 9_000], 0),
            transaction("sweep", &["close1:0", "close1:2"], &[9_200], 0),
        ];
        let expected = [paid(1_000_000), paid(-200_000)].map(|fee| (Purpose::Closing(1), fee));
        assert_eq!(fees(&closes, &wallet), expected);
    }

    #[test]
    fn a_replaceable_close_is_not_charged_to_the_opener_unseen() {
        for marker in ["", "0001"] {
            let raw =
                |sequence: &str| format!("02000000{marker}01{}00{sequence}02", "ab".repeat(36));
            assert!(!is_replaceable(&raw("ffffffff")));
            let closes = [closed(2, Initiator::Remote, ClosureType::CooperativeClose)];
            let close = transaction("close2", &["theirs:2"], &[4_000, 5_800], 0);
            let wallet = [Transaction { raw_tx_hex: raw("fdffffff"), ..close }];
            let expected = [(Purpose::Closing(2), Fee::EitherSide { msat: 200_000 })];
            assert_eq!(fees(&closes, &wallet), expected);
        }
    }
}
