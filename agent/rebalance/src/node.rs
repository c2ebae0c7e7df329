//! What rebalancing asks of a Lightning node.
//!
//! A trait of its own, so that a simulated network can stand in its place. It must never offer a
//! call that could pay anybody but the node itself.

use crate::map::{Edge, Hop, Key, Policy};
use async_trait::async_trait;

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

/// A payment of ours that is to come back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Due {
    /// Its hash.
    pub hash: [u8; 32],
    /// Exactly so much.
    pub msat: u64,
    /// By this channel, as it was told.
    pub channel: u64,
    /// It does not expire before this block.
    pub expiry: u32,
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
pub enum End {
    /// Paid.
    Paid,
    /// It came back, and moved nothing.
    Failed {
        /// Who gave it back: 0 is our own node, 1 the first peer.
        at: usize,
        /// Why.
        why: Why,
    },
}

/// Why a node gave a payment back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Why {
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
pub enum Standing {
    /// Something may be on its way, or is held.
    Open,
    /// It was paid.
    Paid,
    /// Nothing is on its way, and nothing can arrive any more.
    Over,
}

/// A Lightning node that pays itself.
#[async_trait]
pub trait Node: Send + Sync {
    /// Who it is.
    async fn info(&self) -> Result<Info>;
    /// Whether it is synced and can check what comes back; asked before every payment.
    async fn ready(&self) -> Result<()> {
        Ok(())
    }
    /// Its channels.
    async fn channels(&self) -> Result<Vec<Channel>>;
    /// Other names of its channels.
    async fn channel_aliases(&self) -> Result<Vec<ChannelAliases>> {
        Ok(Vec::new())
    }
    /// The channel points of all channels in its graph, if it knows them.
    async fn channel_points(&self) -> Result<Option<Vec<ChannelAliases>>> {
        Ok(None)
    }
    /// The public graph, our own channels included. Their `max_msat` respects the limits on the
    /// amount in flight.
    async fn graph(&self) -> Result<Graph>;
    /// A part of [`Self::graph`] that costs the node little: our own channels, those of `nodes`,
    /// and `channels`. `None` if it can show only the whole graph.
    #[doc(hidden)]
    async fn edges(&self, _nodes: &[Key], _channels: &[u64]) -> Result<Option<Vec<Edge>>> {
        Ok(None)
    }
    /// What its own payments have found about other channels. It is only advice, so a node that
    /// keeps no such record, or refuses to show it, has none.
    async fn hop_results(&self) -> Vec<HopResult> {
        Vec::new()
    }
    /// Whether the node was still downloading its graph at the last call of [`Self::info`].
    #[doc(hidden)]
    fn is_graph_syncing(&self) -> bool {
        false
    }
    /// Whether its graph has inbound fees. Only lnd reads them from gossip.
    fn sees_inbound_fees(&self) -> bool {
        true
    }
    /// Gets ready to hold a payment of exactly this much; answers with the secret to show.
    async fn hold(&self, hash: [u8; 32], msat: u64) -> Result<[u8; 32]>;
    /// The same for a node that has to know more about it.
    async fn expect(&self, due: &Due) -> Result<[u8; 32]> {
        self.hold(due.hash, due.msat).await
    }
    /// [`Self::expect`] for a payment that may also arrive on one of `channels`. A node whose hold
    /// accepts every channel need not implement it.
    async fn expect_on_any(&self, due: &Due, _channels: &[u64]) -> Result<[u8; 32]> {
        self.expect(due).await
    }
    /// [`Self::expect_on_any`] for a payment that gets `label` in the node's records. The label
    /// never leaves the node.
    #[doc(hidden)]
    async fn expect_labelled(&self, due: &Due, channels: &[u64], _label: &str) -> Result<[u8; 32]> {
        self.expect_on_any(due, channels).await
    }
    /// Sends a payment and waits for its end. Never sends a hash twice.
    async fn send(&self, payment: &Payment) -> Result<End>;
    /// Waits until a payment is held.
    async fn arrival(&self, hash: [u8; 32]) -> Result<Arrival>;
    /// Takes a held payment.
    async fn settle(&self, preimage: [u8; 32]) -> Result<()>;
    /// Gives a held payment back, or refuses it in advance. Repeatable.
    async fn cancel(&self, hash: [u8; 32]) -> Result<()>;
    /// Where a payment of an earlier run stands.
    async fn standing(&self, hash: [u8; 32]) -> Result<Standing>;
    /// Deletes the records of a failed payment of ours, as far as the node permits. Called only
    /// after the failure is journaled.
    async fn delete_failed(&self, _hash: [u8; 32]) -> Result<()> {
        Ok(())
    }
}
