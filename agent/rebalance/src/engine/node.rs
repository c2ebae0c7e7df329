//! The data that a [`Payer`](super::Payer) reports and receives. These types are released, so
//! their ids and keys are plain integers and arrays.

use crate::search::graph::{Edge, Hop, Key, Policy};

/// The result of a call.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a call did not work.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Nothing was changed.
    #[error("{0}")]
    Refused(String),
    /// Whether something was changed is not known: the payment's state tells.
    #[error("{0}")]
    Lost(String),
}

/// The node itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Info {
    /// Its key.
    pub key: Key,
    /// Its name.
    pub name: String,
    /// The newest block.
    pub height: u32,
}

/// An HTLC open in a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpenHtlc {
    /// To us.
    pub incoming: bool,
    /// How much.
    pub sat: u64,
    /// The block at which it expires.
    pub expiry: u32,
}

/// One of our channels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Channel {
    /// Its short id, as the graph has it.
    pub id: u64,
    /// The other end.
    pub peer: Key,
    /// The other end's name, if it has one.
    pub name: String,
    /// All of it.
    pub capacity_sat: u64,
    /// Ours.
    pub local_sat: u64,
    /// The most that can leave while it is `usable`, in one HTLC or several.
    pub can_send_sat: u64,
    /// The most that can arrive while it is `usable`, in one HTLC or several.
    pub can_receive_sat: u64,
    /// The peer is there.
    pub usable: bool,
    /// What is under way in it.
    pub open: Vec<OpenHtlc>,
}

/// Other names of a channel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChannelAliases {
    /// The id that [`Channel`] has.
    pub id: u64,
    /// Alias ids, such as the one that lnd lists for a zero-conf channel.
    pub ids: Vec<u64>,
    /// The funding output, `txid:index`.
    pub point: Option<String>,
    /// An id that survives a splice, on a node that splices.
    pub permanent_id: Option<String>,
}

/// The public graph.
#[derive(Clone, Debug, Default)]
pub struct Graph {
    /// Channels.
    pub edges: Vec<Edge>,
    /// Names of nodes.
    pub names: Vec<(Key, String)>,
}

/// The hop that a [`HopResult`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ResultOf {
    /// Any channel from one node to another, as lnd records it.
    Pair {
        /// The node that forwards.
        from: Key,
        /// The next node.
        to: Key,
    },
    /// One direction of a channel, as Core Lightning records it.
    Channel {
        /// Its short id.
        id: u64,
        /// Towards the smaller key.
        back: bool,
    },
}

/// What one of the node's payments, by whichever program, found at a hop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HopResult {
    /// The hop.
    pub of: ResultOf,
    /// The amount of the HTLC.
    pub amount_msat: u64,
    /// Whether the hop had the balance for it.
    pub passed: bool,
    /// Unix seconds.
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

/// A payment to ourselves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payment {
    /// Its hash.
    pub hash: [u8; 32],
    /// What our own invoice asks to be shown.
    pub secret: [u8; 32],
    /// The way, ours first and last; expiries are counted from `height`.
    pub hops: Vec<Hop>,
    /// The newest block when it was priced.
    pub height: u32,
}

/// What came back to us and is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// Its hash.
    pub hash: [u8; 32],
    /// The secret of the invoice that took it.
    pub secret: [u8; 32],
    /// By this channel.
    pub channel: u64,
    /// So much.
    pub msat: u64,
    /// It expires at this block.
    pub expiry: u32,
}

/// How a payment ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendResult {
    /// Paid.
    Paid,
    /// It came back, and moved nothing.
    Failed {
        /// Who gave it back: 0 is our own node, 1 the first peer.
        at: usize,
        /// FailureReason.
        why: FailureReason,
    },
}

/// Why a node gave a payment back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailureReason {
    /// Too little on the next channel.
    Balance,
    /// The channel asks something else than we thought; what it asks, if it said so.
    Policy(Option<Policy>),
    /// The next peer is away, or the channel is switched off.
    Away,
    /// We did not want it: what arrived was not what was sent, or we gave up.
    Ours,
    /// Anything else, as the node says it.
    Other(String),
}

/// Where both sides of a payment to ourselves stand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PaymentStatus {
    /// Something may be on its way, or is held.
    Open,
    /// It was paid.
    Paid,
    /// Nothing is on its way, and nothing can arrive any more.
    Over,
}
