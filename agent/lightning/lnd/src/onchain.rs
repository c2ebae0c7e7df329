//! The on-chain fees that the node has paid, by purpose.
//!
//! lnd reports a fee only if the wallet owns all inputs. That of a close or a sweep is worked out
//! here, from the channel's capacity and the outputs of earlier transactions.

use crate::client::Lnd;
use crate::error::Result;
use crate::permission::{CLOSED_CHANNELS, GET_TRANSACTIONS};
use crate::proto::lnrpc::channel_close_record::Initiator;
use crate::proto::lnrpc::{self, ChannelCloseRecord, TransactionRecord};
use std::collections::BTreeMap;

/// What a fee was paid for. A channel has its confirmed id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Purpose {
    /// The funding transaction of this channel.
    Opening(u64),
    /// The closing transaction of this channel, and the sweeps of its outputs.
    Closing(u64),
    /// Any other transaction of the wallet.
    Wallet,
}

/// The fees of the confirmed transactions of a period.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct OnchainFees {
    /// The sums, in msat. Channels that share a transaction share its fee equally.
    pub msat: BTreeMap<Purpose, u64>,
    /// The closed channels with a fee that is ours, but that the wallet's records do not show.
    pub incomplete: Vec<u64>,
}

impl Lnd {
    /// The on-chain fees since a Unix second.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn onchain_fees(&self, since_s: u64) -> Result<OnchainFees> {
        let open = self.list_channels().await?;
        let closed: lnrpc::ChannelCloseRecords =
            self.call(CLOSED_CHANNELS, &lnrpc::ClosedChannelsRequest {}).await?;
        let request = lnrpc::GetTransactionsRequest { start_height: 0, end_height: -1 };
        let wallet: lnrpc::TransactionRecords = self.call(GET_TRANSACTIONS, &request).await?;
        let mut chain = Chain::new(&closed.channels, &wallet.transactions);
        for channel in open {
            let id = channel.confirmed_id.unwrap_or(channel.channel_id);
            chain.funded.entry(channel.point.txid.to_string()).or_default().push(id);
        }
        Ok(chain.fees(i64::try_from(since_s).unwrap_or(i64::MAX)))
    }
}

fn channel_id(closed: &ChannelCloseRecord) -> u64 {
    if closed.zero_conf_confirmed_scid == 0 {
        closed.chan_id
    } else {
        closed.zero_conf_confirmed_scid
    }
}

fn txid_of(outpoint: &str) -> &str {
    outpoint.split_once(':').map_or(outpoint, |(txid, _)| txid)
}

/// The node's records, indexed by the texts that lnd uses for transactions and outpoints.
struct Chain<'a> {
    closed: &'a [ChannelCloseRecord],
    confirmed: BTreeMap<&'a str, &'a TransactionRecord>,
    /// The channels that each transaction has funded.
    funded: BTreeMap<String, Vec<u64>>,
    closed_by: BTreeMap<&'a str, &'a ChannelCloseRecord>,
    values_sat: BTreeMap<String, i64>,
    /// The channel of each output that lnd has resolved after a force close.
    resolved: BTreeMap<String, u64>,
}

impl<'a> Chain<'a> {
    fn new(closed: &'a [ChannelCloseRecord], wallet: &'a [TransactionRecord]) -> Self {
        let mut chain = Self {
            closed,
            confirmed: BTreeMap::new(),
            funded: BTreeMap::new(),
            closed_by: BTreeMap::new(),
            values_sat: BTreeMap::new(),
            resolved: BTreeMap::new(),
        };
        for channel in closed {
            let funding = txid_of(&channel.channel_point).to_owned();
            chain.funded.entry(funding).or_default().push(channel_id(channel));
            chain.closed_by.insert(&channel.closing_tx_hash, channel);
            chain.values_sat.insert(channel.channel_point.clone(), channel.capacity);
            for resolution in &channel.resolutions {
                let Some(point) = &resolution.outpoint else { continue };
                let outpoint = format!("{}:{}", point.txid_str, point.output_index);
                chain.values_sat.insert(outpoint.clone(), resolution.amount_sat.cast_signed());
                chain.resolved.insert(outpoint, channel_id(channel));
            }
        }
        for transaction in wallet {
            let txid = transaction.tx_hash.as_str();
            // Our force close pays nothing to the wallet, which never marks it as confirmed.
            if transaction.num_confirmations > 0 || chain.closed_by.contains_key(txid) {
                chain.confirmed.insert(txid, transaction);
            }
            for output in &transaction.output_details {
                let outpoint = format!("{txid}:{}", output.output_index);
                chain.values_sat.insert(outpoint, output.amount);
            }
        }
        chain
    }

    /// The inputs less the outputs; `None` if the value of an input is unknown.
    fn fee_sat(&self, transaction: &TransactionRecord) -> Option<i64> {
        let mut inputs = transaction.previous_outpoints.iter();
        let input_sat = inputs
            .try_fold(0_i64, |sum, input| sum.checked_add(*self.values_sat.get(&input.outpoint)?));
        let mut outputs = transaction.output_details.iter();
        let fee_sat = outputs.try_fold(input_sat?, |left, output| left.checked_sub(output.amount));
        fee_sat.filter(|sat| *sat >= 0 && !transaction.previous_outpoints.is_empty())
    }

    /// The channels whose closing outputs a transaction sweeps. Spending the wallet's own output of
    /// a cooperative close is no sweep, and lnd reports that fee itself.
    fn swept(&self, transaction: &TransactionRecord) -> Vec<u64> {
        let channel = |input: &lnrpc::PreviousOutPoint| {
            let closed = self.closed_by.get(txid_of(&input.outpoint)).copied().map(channel_id);
            self.resolved.get(&input.outpoint).copied().or(closed)
        };
        let inputs = transaction.previous_outpoints.iter().filter(|_| transaction.total_fees == 0);
        let mut channels: Vec<u64> = inputs.filter_map(channel).collect();
        channels.sort_unstable();
        channels.dedup();
        channels
    }

    fn fees(&self, since_s: i64) -> OnchainFees {
        let mut fees = OnchainFees::default();
        let mut first_height = i64::MAX;
        for (txid, transaction) in &self.confirmed {
            if transaction.time_stamp < since_s {
                continue;
            }
            if transaction.block_height > 0 {
                first_height = first_height.min(transaction.block_height.into());
            }
            let closing = match self.closed_by.get(txid) {
                // The opener pays for the closing transaction.
                Some(closed) if closed.open_initiator() != Initiator::Local => continue,
                Some(closed) => vec![channel_id(closed)],
                None => self.swept(transaction),
            };
            if closing.is_empty() {
                let funded = self.funded.get(*txid);
                let opened = funded.map(|ids| ids.iter().copied().map(Purpose::Opening).collect());
                fees.share(transaction.total_fees, opened.unwrap_or_else(|| vec![Purpose::Wallet]));
            } else if let Some(fee_sat) = self.fee_sat(transaction) {
                fees.share(fee_sat, closing.into_iter().map(Purpose::Closing).collect());
            } else {
                fees.incomplete.extend(closing);
            }
        }
        // The wallet does not record a peer's force close, only our sweep of it.
        let unrecorded = self.closed.iter().filter(|closed| {
            closed.open_initiator() == Initiator::Local
                && i64::from(closed.close_height) >= first_height
                && !self.confirmed.contains_key(closed.closing_tx_hash.as_str())
        });
        fees.incomplete.extend(unrecorded.map(channel_id));
        fees.incomplete.sort_unstable();
        fees.incomplete.dedup();
        fees
    }
}

impl OnchainFees {
    fn share(&mut self, fee_sat: i64, purposes: Vec<Purpose>) {
        let mut left_msat = u64::try_from(fee_sat).unwrap_or(0).saturating_mul(1_000);
        if left_msat == 0 {
            return;
        }
        for (sharing, purpose) in (1..=purposes.len() as u64).rev().zip(purposes) {
            let msat = left_msat / sharing;
            left_msat -= msat;
            let sum = self.msat.entry(purpose).or_default();
            *sum = sum.saturating_add(msat);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transaction(txid: &str, input: &str, outputs: &[i64], fee_sat: i64) -> TransactionRecord {
        let output = |(output_index, amount): (i64, &i64)| lnrpc::OutputDetail {
            output_index,
            amount: *amount,
        };
        TransactionRecord {
            tx_hash: txid.to_owned(),
            num_confirmations: 1,
            block_height: 100,
            time_stamp: 50,
            total_fees: fee_sat,
            output_details: (0..).zip(outputs).map(output).collect(),
            previous_outpoints: vec![lnrpc::PreviousOutPoint { outpoint: input.to_owned() }],
            ..TransactionRecord::default()
        }
    }

    fn closed(id: u64, opener: Initiator) -> ChannelCloseRecord {
        ChannelCloseRecord {
            channel_point: format!("open:{id}"),
            chan_id: id,
            closing_tx_hash: format!("close{id}"),
            capacity: 10_000,
            close_height: 100,
            open_initiator: opener.into(),
            ..ChannelCloseRecord::default()
        }
    }

    #[test]
    fn a_close_costs_its_opener_and_a_sweep_its_sender() {
        let mut by_peer = closed(3, Initiator::Local);
        let outpoint = lnrpc::OutPoint { txid_str: "close3".to_owned(), ..Default::default() };
        by_peer.resolutions.push(lnrpc::Resolution { outpoint: Some(outpoint), amount_sat: 900 });
        let mut peers = closed(2, Initiator::Remote);
        peers.channel_point = "theirs:0".to_owned();
        let channels = [closed(1, Initiator::Local), peers, by_peer];
        let wallet = [
            transaction("open", "coin:0", &[5, 10_000, 5, 10_000], 301),
            TransactionRecord {
                num_confirmations: 0,
                ..transaction("close1", "open:1", &[4_000, 5_800], 0)
            },
            transaction("send", "close1:0", &[3_950], 50),
            transaction("close2", "theirs:0", &[7_000, 2_000], 0),
            transaction("sweep2", "close2:0", &[6_930], 0),
            transaction("sweep3", "close3:0", &[820], 0),
        ];
        let chain = Chain::new(&channels, &wallet);
        let expected = [
            (Purpose::Opening(1), 150_500),
            (Purpose::Opening(3), 150_500),
            (Purpose::Closing(1), 200_000),
            (Purpose::Closing(2), 70_000),
            (Purpose::Closing(3), 80_000),
            (Purpose::Wallet, 50_000),
        ];
        assert_eq!(chain.fees(50), OnchainFees { msat: expected.into(), incomplete: vec![3] });
        assert_eq!(chain.fees(51), OnchainFees::default());
    }
}
