//! What a node remembers, as data, and questions about it.
//!
//! Only [`Durable::apply`], in the file above, may change it.

use crate::amount::Msat;
use crate::channel::{Channel, LockKey, StateError};
use crate::htlc::Height;
use crate::ids::{ChannelId, Epoch, TransferId};
use crate::input::OpenChannel;
use crate::transfer::{LegStatus, Transfer};
use debal_crypto::{LockHash, NodeId, Secret};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A receive we prepared.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receive {
    /// The secret, once it is ours to use.
    pub secret: Option<Secret>,
    /// Exact amount.
    pub amount_msat: Msat,
    /// Unix milliseconds after which it is refused.
    pub expires_ms: u64,
    /// The transfer that pays it; one hash is used by one transfer for ever.
    pub transfer: Option<TransferId>,
    /// The operator does not want it any more.
    pub cancelled: bool,
}

/// A fee spent on a cycle, for the budgets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spent {
    /// Unix milliseconds.
    pub at_ms: u64,
    /// How much.
    pub fee_msat: Msat,
}

/// A peer that let legs over Lightning hang.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hung {
    /// How often in a row.
    pub times: u32,
    /// No cycles with it before this, Unix milliseconds.
    pub until_ms: u64,
}

/// Why a record does not fit the state it is applied to. At replay: the journal is not ours or was
/// written by a defect. Live: a defect. Either way the node stops.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// A record names a channel that is not there.
    #[error("record refers to unknown channel {0}")]
    NoChannel(ChannelId),
    /// A record names a transfer that is not there.
    #[error("record refers to unknown transfer {0}")]
    NoTransfer(TransferId),
    /// A channel state cannot follow.
    #[error("channel {channel}: {error}")]
    State {
        /// The channel.
        channel: ChannelId,
        /// Why.
        error: StateError,
    },
    /// Something happens a second time, or in an order that cannot be.
    #[error("{0}")]
    Order(&'static str),
}

/// The durable state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Durable {
    /// This node.
    pub node: NodeId,
    /// Open channels.
    pub channels: BTreeMap<ChannelId, Channel>,
    /// Channels we agreed to or proposed, not open yet.
    pub openings: BTreeMap<ChannelId, Opening>,
    /// Transfers, open and recently done.
    pub transfers: BTreeMap<TransferId, Transfer>,
    /// Receives.
    pub receives: BTreeMap<LockHash, Receive>,
    /// Newest summary sequence number used.
    pub summary_seq: u64,
    /// Whether we take part in rebalancing.
    pub rebalancing: bool,
    /// Cycle fees of the last day.
    pub spent: Vec<Spent>,
    /// Epoch and round of the newest plan we published as leader.
    pub led: Option<(Epoch, u8)>,
    /// Over Lightning: when each open leg expires; of one that has not come, the least we take. It
    /// has a snapshot of its own, so that older journals open.
    #[serde(skip)]
    pub expiries: BTreeMap<LockKey, Height>,
    /// Closed channels, and what the end of each was called: their names are not used again, and a
    /// peer that missed our answer gets it once more. It has a snapshot of its own as well.
    #[serde(skip)]
    pub closed: BTreeMap<ChannelId, TransferId>,
    /// Over Lightning: peers that let legs hang. In a snapshot of its own, for the same reason.
    #[serde(skip)]
    pub hung: BTreeMap<NodeId, Hung>,
}

/// A channel on its way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opening {
    /// What was agreed.
    pub open: OpenChannel,
    /// Whether we proposed it (and wait for the peer) or expect its proposal.
    pub proposed_by_us: bool,
}

impl Durable {
    /// Nothing has happened yet.
    #[must_use]
    pub const fn new(node: NodeId, rebalancing: bool) -> Self {
        Self {
            node,
            channels: BTreeMap::new(),
            openings: BTreeMap::new(),
            transfers: BTreeMap::new(),
            receives: BTreeMap::new(),
            summary_seq: 0,
            rebalancing,
            spent: Vec::new(),
            led: None,
            expiries: BTreeMap::new(),
            closed: BTreeMap::new(),
            hung: BTreeMap::new(),
        }
    }

    /// Promised to consented cycles on this channel and not locked yet (P8).
    #[must_use]
    pub fn reserved_msat(&self, channel: ChannelId) -> Msat {
        self.open_transfers()
            .filter_map(|(_, transfer)| transfer.outgoing)
            .filter(|leg| leg.channel == channel)
            .filter(|leg| matches!(leg.status, LegStatus::Waiting | LegStatus::Asked))
            .fold(Msat::ZERO, |sum, leg| sum.plus_capped(leg.amount_msat))
    }

    /// Transfers that are not over.
    pub fn open_transfers(&self) -> impl Iterator<Item = (&TransferId, &Transfer)> {
        self.transfers.iter().filter(|(_, transfer)| !transfer.is_done())
    }

    /// Fees spent on rebalancing since `since_ms`, and reserved by what is open.
    #[must_use]
    pub fn fees_since(&self, since_ms: u64) -> Msat {
        let spent = self.spent.iter().filter(|spent| spent.at_ms >= since_ms);
        let spent = spent.fold(Msat::ZERO, |sum, spent| sum.plus_capped(spent.fee_msat));
        self.open_transfers()
            .filter(|(_, transfer)| transfer.is_rebalancing())
            .fold(spent, |sum, (_, transfer)| sum.plus_capped(transfer.net_fee_msat()))
    }
}
