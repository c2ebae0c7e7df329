//! Converts lnd's closed channels to [`ClosedRecord`]s. Channels that are still closing are
//! converted to the same form, so that callers can treat both alike.

use super::txid_of;
use crate::lnd::proto::lnrpc::channel_close_record::Initiator;
use crate::lnd::proto::records::close::ClosureType;
use crate::lnd::proto::records::resolution::{ResolutionOutcome, ResolutionType};
use crate::lnd::proto::records::{
    Close, Closes, PendingChannel, PendingChannels, Resolution, Transaction, Transactions,
    WaitingCloseChannel,
};
use debal_types::NodeKey;
use std::collections::BTreeMap;

/// The block height in a provisional id, which is an id that we make up for a closing channel whose
/// real id is unknown. It lies above the heights in lnd's aliases, so the two cannot collide.
const PROVISIONAL_HEIGHT: u64 = 0xff_ffff;

/// A channel whose closing transaction is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosedRecord {
    /// The confirmed short channel id.
    pub id: u64,
    /// The other ids under which lnd has recorded its forwards.
    pub aliases: Vec<u64>,
    /// The funding output.
    pub point: String,
    /// The closing transaction.
    pub txid: String,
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
    /// Whether it was closed with a commitment transaction.
    pub is_forced: bool,
    /// The HTLCs that were resolved on chain: positive if we got them, negative if the peer did.
    pub htlcs_sat: Vec<i64>,
}

/// A channel whose close is not resolved yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosingRecord {
    /// The channel. Its id is provisional if it was never seen open.
    pub channel: ClosedRecord,
    /// lnd's estimate of the funds that will return to the wallet.
    pub limbo_sat: u64,
}

/// Whether an id stands for a closing channel that was never seen open.
#[must_use]
pub const fn is_provisional_id(channel: u64) -> bool {
    channel >> 40 == PROVISIONAL_HEIGHT
}

/// Makes up a short channel id for a closing channel whose real id is unknown. The first digits of
/// the funding txid take the place of the transaction's index in its block.
fn provisional_id(point: &str) -> u64 {
    let digits = point.get(..5).and_then(|digits| u64::from_str_radix(digits, 16).ok());
    let output = point.rsplit(':').next().and_then(|output| output.parse::<u16>().ok());
    PROVISIONAL_HEIGHT << 40 | digits.unwrap_or(0) << 16 | u64::from(output.unwrap_or(0))
}

/// The confirmed id of a channel. For a zero-conf channel, `chan_id` is only an alias.
pub(super) const fn channel_id(close: &Close) -> u64 {
    if close.zero_conf_confirmed_scid == 0 { close.chan_id } else { close.zero_conf_confirmed_scid }
}

/// The amount of an HTLC that was resolved on chain; negative if the peer got it. `None` for other
/// outputs, and for the first of two stages, which would count the HTLC twice.
fn htlc_sat(resolution: &Resolution) -> Option<i64> {
    use ResolutionOutcome::{Claimed, FirstStage, Timeout};
    let sat = i64::try_from(resolution.amount_sat).ok()?;
    match (resolution.resolution_type(), resolution.outcome()) {
        (_, FirstStage) => None,
        (ResolutionType::IncomingHtlc, Claimed) | (ResolutionType::OutgoingHtlc, Timeout) => {
            Some(sat)
        }
        (ResolutionType::IncomingHtlc | ResolutionType::OutgoingHtlc, _) => Some(-sat),
        _ => None,
    }
}

impl ClosedRecord {
    pub(super) fn new(close: &Close) -> Option<Self> {
        Some(Self {
            id: channel_id(close),
            aliases: close.alias_scids.iter().copied().chain([close.chan_id]).collect(),
            point: debal_text::printable(&close.channel_point, 80),
            txid: debal_text::printable(&close.closing_tx_hash, 64),
            peer: close.remote_pubkey.parse().ok()?,
            capacity_sat: close.capacity.try_into().ok()?,
            settled_sat: close.settled_balance.try_into().ok()?,
            height: close.close_height,
            is_opener: close.open_initiator() == Initiator::Local,
            is_forced: close.close_type() != ClosureType::CooperativeClose,
            htlcs_sat: close.resolutions.iter().filter_map(htlc_sat).collect(),
        })
    }
}

/// A closing channel. `close.closing_tx_hash` is empty until a closing transaction has confirmed.
pub(super) struct PendingClose {
    pub(super) close: Close,
    limbo_sat: u64,
}

impl PendingClose {
    fn new(channel: &PendingChannel, limbo_sat: i64, ids: &BTreeMap<String, u64>) -> Self {
        let point = &channel.channel_point;
        let close = Close {
            channel_point: point.clone(),
            chan_id: ids.get(point).copied().unwrap_or_else(|| provisional_id(point)),
            remote_pubkey: channel.remote_node_pub.clone(),
            capacity: channel.capacity,
            // The height is unknown, because lnd does not list it for a pending close.
            close_height: u32::MAX,
            settled_balance: channel.local_balance,
            // Assume a force close until `find_transaction` finds a cooperative one. It does not
            // matter which side has forced it.
            close_type: ClosureType::RemoteForceClose.into(),
            open_initiator: channel.initiator,
            ..Close::default()
        };
        Self { close, limbo_sat: limbo_sat.max(0).unsigned_abs() }
    }

    pub(super) fn record(&self) -> Option<ClosingRecord> {
        Some(ClosingRecord { channel: ClosedRecord::new(&self.close)?, limbo_sat: self.limbo_sat })
    }

    /// Looks for the closing transaction in the wallet, because lnd reports it only after several
    /// confirmations. The wallet may have that transaction itself, or one that spends an output of
    /// the commitment, such as its anchor.
    fn find_transaction(&mut self, waiting: &WaitingCloseChannel, wallet: &[Transaction]) {
        let commitments = waiting.commitments.iter().flat_map(|commitments| {
            [&commitments.local_txid, &commitments.remote_txid, &commitments.remote_pending_txid]
        });
        let commitments: Vec<&str> = commitments.map(String::as_str).collect();

        for transaction in wallet.iter().filter(|transaction| transaction.num_confirmations > 0) {
            for input in &transaction.previous_outpoints {
                let parent = txid_of(&input.outpoint);
                let spends_funding = input.outpoint == self.close.channel_point;
                if commitments.contains(&parent) {
                    parent.clone_into(&mut self.close.closing_tx_hash);
                } else if spends_funding {
                    self.close.closing_tx_hash.clone_from(&transaction.tx_hash);
                    if !commitments.contains(&transaction.tx_hash.as_str()) {
                        self.close.close_type = ClosureType::CooperativeClose.into();
                        self.close.settled_balance = transaction.amount;
                    }
                }
            }
        }
    }
}

/// The closing channels, without those that were resolved before `closes` was read. `ids` has the
/// known channel ids by funding output.
pub(super) fn pending(
    listed: &PendingChannels,
    ids: &BTreeMap<String, u64>,
    closes: &Closes,
    wallet: &Transactions,
) -> Vec<PendingClose> {
    let mut pending = Vec::new();
    for waiting in &listed.waiting_close_channels {
        let Some(channel) = &waiting.channel else { continue };
        let mut close = PendingClose::new(channel, waiting.limbo_balance, ids);
        close.find_transaction(waiting, &wallet.transactions);
        pending.push(close);
    }

    for forced in &listed.pending_force_closing_channels {
        let Some(channel) = &forced.channel else { continue };
        let mut close = PendingClose::new(channel, forced.limbo_balance, ids);
        close.close.closing_tx_hash.clone_from(&forced.closing_txid);
        pending.push(close);
    }

    pending.retain(|PendingClose { close, .. }| {
        closes.channels.iter().all(|closed| closed.channel_point != close.channel_point)
    });
    pending
}
