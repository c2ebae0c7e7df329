//! The data that a [`Payer`](super::Payer) reports and receives.

use crate::search::graph::{Edge, Hop, Policy};
use debal_liquidity::status::PendingSplice;
use debal_types::NodeKey;

/// The result of a call to the node.
pub type Result<T> = std::result::Result<T, Error>;

/// The failure of a call to the node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The call was rejected, and had no effect.
    #[error("{0}")]
    Refused(String),
    /// The call may have taken effect; query the payment's status to find out.
    #[error("{0}")]
    Lost(String),
}

/// Our node's identity and chain tip.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Info {
    /// The node's public key.
    pub key: NodeKey,
    /// The node's alias.
    pub name: String,
    /// The current block height.
    pub height: u32,
}

/// A pending HTLC on one of our channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpenHtlc {
    /// Whether the peer offered the HTLC to us.
    pub incoming: bool,
    /// The amount, in sat.
    pub sat: u64,
    /// The CLTV expiry, as a block height.
    pub expiry: u32,
}

/// One of our channels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalChannel {
    /// The short channel id, as in the graph.
    pub id: u64,
    /// The peer's public key.
    pub peer: NodeKey,
    /// The peer's alias; empty if unknown.
    pub name: String,
    /// The channel capacity. During a splice, it is the capacity that the splice gives.
    pub capacity_sat: u64,
    /// The local balance. During a splice, it is the lowest of the balances under the current and
    /// the pending funding transactions.
    pub local_sat: u64,
    /// The commitment fee and anchors, where the node leaves them out of both balances.
    pub commitment_sat: u64,
    /// The outbound liquidity while the channel is `usable`. It may take several HTLCs to use.
    pub can_send_sat: u64,
    /// The inbound liquidity while the channel is `usable`. It may take several HTLCs to use.
    pub can_receive_sat: u64,
    /// Whether the channel is active, with its peer online.
    pub usable: bool,
    /// Whether the node still lists the channel during its close. It is then not `usable`.
    pub closing: bool,
    /// The pending HTLCs.
    pub htlcs: Vec<OpenHtlc>,
    /// A splice that is not locked yet.
    pub splice: Option<PendingSplice>,
}

impl LocalChannel {
    /// Takes the channel out of use, because it is closing.
    pub const fn mark_closing(&mut self) {
        self.usable = false;
        self.closing = true;
    }

    /// Whether the channel is unusable only until its peer returns.
    pub const fn is_offline(&self) -> bool {
        !self.usable && !self.closing
    }

    /// The amount of the pending HTLCs in both directions.
    pub fn htlcs_sat(&self) -> u64 {
        self.htlcs.iter().map(|htlc| htlc.sat).fold(0, u64::saturating_add)
    }

    /// The amount whose owner is not decided yet: the HTLCs, and what a splice will add.
    pub fn pending_sat(&self) -> u64 {
        self.htlcs_sat().saturating_add(self.splice_in_sat())
    }

    /// The local balance if every pending HTLC ends in our favour, and a pending splice confirms.
    pub fn highest_local_sat(&self) -> u64 {
        self.local_sat.saturating_add(self.pending_sat())
    }

    /// Whether the funder cannot pay the commitment fee of another HTLC without using its reserve.
    /// This is inferred: nothing else stops a channel from both sending and receiving while most
    /// of its capacity is not pending.
    pub fn is_funder_below_reserve(&self) -> bool {
        self.usable
            && self.can_send_sat == 0
            && self.can_receive_sat == 0
            && self.pending_sat() < self.capacity_sat / 2
    }
}

/// The alternative identifiers of a channel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChannelAliases {
    /// The short channel id, as in [`LocalChannel::id`].
    pub id: u64,
    /// Alias ids, such as the one that lnd lists for a zero-conf channel.
    pub ids: Vec<u64>,
    /// The funding output, `txid:index`.
    pub point: Option<String>,
    /// A channel id that does not change in a splice; `None` on lnd.
    pub permanent_id: Option<String>,
}

/// The public graph.
#[derive(Clone, Debug, Default)]
pub struct PublicGraph {
    /// The channels, with their routing policies.
    pub edges: Vec<Edge>,
    /// Each node's public key and alias.
    pub names: Vec<(NodeKey, String)>,
}

/// The hop that a [`HopResult`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ResultOf {
    /// Any channel from one node to another, as lnd records it.
    Pair {
        /// The node that forwards.
        from: NodeKey,
        /// The next node.
        to: NodeKey,
    },
    /// One direction of a channel, as Core Lightning records it.
    Channel {
        /// The short channel id.
        id: u64,
        /// Whether the direction is towards the node with the smaller public key.
        back: bool,
    },
}

/// The result of a payment attempt at one hop, from the node's own records. Any program may have
/// sent the payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HopResult {
    /// The node pair or channel direction that the HTLC tried to cross.
    pub of: ResultOf,
    /// The amount of the HTLC.
    pub amount_msat: u64,
    /// Whether the hop had enough liquidity for the amount.
    pub passed: bool,
    /// The time of the attempt, in Unix seconds.
    pub at_s: u64,
}

impl HopResult {
    /// The hop forwarded the amount.
    #[must_use]
    pub const fn passed(of: ResultOf, amount_msat: u64, at_s: u64) -> Self {
        Self { of, amount_msat, passed: true, at_s }
    }

    /// The hop lacked the balance for the amount.
    #[must_use]
    pub const fn failed(of: ResultOf, amount_msat: u64, at_s: u64) -> Self {
        Self { of, amount_msat, passed: false, at_s }
    }
}

/// A circular payment, ready to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payment {
    /// The payment hash.
    pub hash: [u8; 32],
    /// The payment secret of our hold invoice.
    pub secret: [u8; 32],
    /// The route, which starts and ends with our channels. Expiries are relative to `height`.
    pub hops: Vec<Hop>,
    /// The block height when the payment was prepared.
    pub height: u32,
}

/// The incoming HTLC of a circular payment, held by our node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// The payment hash.
    pub hash: [u8; 32],
    /// The payment secret of the invoice that accepted the HTLC.
    pub secret: [u8; 32],
    /// The short channel id of the incoming channel.
    pub channel: u64,
    /// The amount, in msat.
    pub msat: u64,
    /// The CLTV expiry, as a block height.
    pub expiry: u32,
}

/// The final result of an outgoing payment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendResult {
    /// The payment settled.
    Paid,
    /// The HTLC was failed back, and no balance changed.
    Failed {
        /// The failing node's position on the route: 0 is our own node, 1 the first peer.
        at: usize,
        /// The failure that the node reported.
        why: FailureReason,
    },
}

/// The reason why a node failed an HTLC back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailureReason {
    /// The outgoing channel lacks liquidity (`temporary_channel_failure`).
    Balance,
    /// The HTLC violates the channel's fee, CLTV or minimum amount policy. Holds the current policy
    /// if the failure included a channel update.
    Policy(Option<Policy>),
    /// The next peer is offline or unknown, or the channel is disabled or closed.
    Offline,
    /// Our node, as the recipient, rejected the HTLC: it did not match the payment, or the invoice
    /// was cancelled or never existed.
    Ours,
    /// Any other failure, with the code that the node reported.
    Other(String),
}

/// The combined state of a circular payment's outgoing HTLC and hold invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PaymentStatus {
    /// An HTLC may be in flight or held, or the invoice can still accept one.
    Open,
    /// The payment settled.
    Paid,
    /// The payment failed or was never sent: no HTLC is in flight, and none can be accepted.
    Failed,
}

impl From<Error> for super::PayerError {
    fn from(error: Error) -> Self {
        match error {
            Error::Refused(_) => Self::rejected(error),
            Error::Lost(_) => Self::no_response(error),
        }
    }
}

impl From<super::PayerError> for Error {
    fn from(error: super::PayerError) -> Self {
        let text = error.to_string();
        if error.may_have_changed() { Self::Lost(text) } else { Self::Refused(text) }
    }
}

impl From<debal_lightning::lnd::Error> for Error {
    fn from(error: debal_lightning::lnd::Error) -> Self {
        super::PayerError::from(error).into()
    }
}

impl From<debal_lightning::cln::Error> for Error {
    fn from(error: debal_lightning::cln::Error) -> Self {
        super::PayerError::from(error).into()
    }
}
