//! The interface to a Lightning node that pays itself.

pub use debal_types::PaymentSecret;

use super::ChannelId;
use super::node::{
    Arrival, ChannelAliases, HopResult, Info, LocalChannel, Payment, PaymentStatus, PublicGraph,
    SendResult,
};
use crate::search::graph::Edge;
use async_trait::async_trait;
pub use debal_lightning::lnd::payments::PaymentHash;
use debal_types::NodeKey;
use sha2::{Digest, Sha256};

/// A Lightning node that can send a payment to itself, and hold the HTLC that returns.
///
/// [`super::pay::pay`] gives the order of the calls. No method has a default, so an implementation
/// states each thing that its node cannot do.
#[async_trait]
pub trait Payer: Send + Sync {
    /// Returns the node's key, alias and block height.
    async fn info(&self) -> Result<Info>;

    /// Lists the node's open channels.
    async fn channels(&self) -> Result<Vec<LocalChannel>>;

    /// Lists the alias ids and funding outpoints of the node's open channels.
    async fn channel_aliases(&self) -> Result<Vec<ChannelAliases>>;

    /// Lists the funding outpoints of all channels in the graph, or `None` if the node lacks them.
    async fn channel_points(&self) -> Result<Option<Vec<ChannelAliases>>>;

    /// Returns the public graph with our own channels, whose `max_msat` respects the limits on the
    /// amount in flight.
    async fn graph(&self) -> Result<PublicGraph>;

    /// Returns a part of the graph at little cost: our own channels, those of `nodes`, and
    /// `channels`. `None` if the node can only return the whole graph.
    async fn edges(&self, nodes: &[NodeKey], channels: &[ChannelId]) -> Result<Option<Vec<Edge>>>;

    /// Lists the node's record of hops that carried or failed its payments. The record is only
    /// advice, so it is empty if the node has none or refuses to show it.
    async fn hop_results(&self) -> Vec<HopResult>;

    /// Whether the node was still downloading its graph at the last call of [`Self::info`].
    fn is_graph_syncing(&self) -> bool;

    /// Whether the graph has inbound fees. Only lnd reads them from gossip.
    fn sees_inbound_fees(&self) -> bool;

    /// The commitment fee by which each pending HTLC lowers a channel's reported local balance, as
    /// of the last call of [`Self::channels`]. Only lnd deducts it, where we are the funder.
    fn htlc_commit_fee_sat(&self, channel: ChannelId) -> u64;

    /// Succeeds if the node is synced to the chain, and can hold an HTLC.
    async fn ready(&self) -> Result<()>;

    /// Makes the node hold the HTLC of a payment when it arrives, and returns the payment secret.
    /// The node gets only the hash, so it cannot settle by itself.
    async fn hold(&self, request: &HoldRequest<'_>) -> Result<PaymentSecret>;

    /// Sends one HTLC over exactly the given route, and waits until it settles or fails. The
    /// caller must use each hash once, because lnd sends a failed one again. An HTLC that a pending
    /// splice of our channel does not cover fails for lack of balance, without being sent.
    async fn send(&self, payment: &Payment) -> Result<SendResult>;

    /// Waits until an HTLC with this hash is held, and reports it as our own node sees it.
    async fn arrival(&self, hash: PaymentHash) -> Result<Arrival>;

    /// Settles the held HTLC, which reveals the preimage to the route. It can be repeated.
    async fn settle(&self, preimage: &Preimage) -> Result<()>;

    /// Fails the held HTLC back, and any that arrives later with this hash. It can be repeated.
    async fn cancel(&self, hash: PaymentHash) -> Result<()>;

    /// Returns the state of a payment, also of one that an earlier process has sent.
    async fn status(&self, hash: PaymentHash) -> Result<PaymentStatus>;

    /// Deletes the records of a failed payment, as far as the node permits. Journal the failure
    /// first.
    async fn delete_failed(&self, hash: PaymentHash) -> Result<()>;
}

/// The HTLC with which a payment is expected to return.
#[derive(Clone, Debug)]
pub struct HoldRequest<'a> {
    /// The payment hash.
    pub hash: PaymentHash,
    /// The exact amount of the HTLC.
    pub amount_msat: u64,
    /// The last channel of the route.
    pub last_hop: ChannelId,
    /// The channels on which the HTLC may arrive, as the peer can choose among parallel ones.
    pub channels: Vec<ChannelId>,
    /// The earliest block height at which the HTLC may expire. Ignored on lnd, whose hold invoice
    /// requires [`super::verify::LEFT_BLOCKS`] until expiry instead.
    pub expiry: u32,
    /// The payment's label in the node's records. It never leaves the node.
    pub label: Option<&'a str>,
}

/// The secret that settles a payment. It is never stored or logged.
#[derive(Clone)]
pub struct Preimage([u8; 32]);

impl std::fmt::Debug for Preimage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Preimage(..)")
    }
}

impl Preimage {
    /// Generates a random preimage.
    ///
    /// # Errors
    /// The system's random number generator has failed.
    pub fn draw() -> std::result::Result<Self, getrandom::Error> {
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes).map(|()| Self(bytes))
    }

    /// Returns the payment hash.
    pub fn hash(&self) -> [u8; 32] {
        Sha256::digest(self.0).into()
    }

    /// A preimage that was drawn earlier.
    pub const fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the secret bytes, for [`Payer::settle`] alone.
    pub const fn expose(&self) -> &[u8; 32] {
        &self.0
    }
}

/// The result of a call to a [`Payer`].
pub type Result<T> = std::result::Result<T, PayerError>;

/// An error of the lnd or Core Lightning client.
type ClientError = Box<dyn std::error::Error + Send + Sync>;

/// The failure of a call to a [`Payer`]; see [`PayerError::may_have_changed`].
#[derive(Debug, thiserror::Error)]
pub enum PayerError {
    /// The node or its client has refused the call.
    #[error(transparent)]
    Rejected(ClientError),
    /// The connection has failed, or the response was lost.
    #[error(transparent)]
    NoResponse(ClientError),
    /// The payment may have been sent, but the named node does not report its result.
    #[error("{0} did not report the payment's outcome")]
    OutcomeUnknown(&'static str),
    /// The node is behind the chain, and would misjudge expiries.
    #[error("the node is not synced to the chain; try again when it is")]
    NotSynced,
    /// Core Lightning runs without the plugins that hold HTLCs.
    #[error(
        "nothing was paid: Core Lightning needs the hold plugins to verify a payment's incoming \
         channel. {0}. --dry-run works without them"
    )]
    NoHoldPlugins(debal_lightning::cln::Error),
    /// The node already knows the payment hash.
    #[error("the payment hash was already used")]
    DuplicateHash,
    /// The node does not hold or await an HTLC with this hash.
    #[error("the hold has ended, and no HTLC is held")]
    NotHeld,
    /// The HTLC can no longer be failed back.
    #[error("the HTLC is already settled")]
    AlreadySettled,
}

impl PayerError {
    /// Wraps a client's error after which the node is unchanged.
    pub fn rejected(error: impl Into<ClientError>) -> Self {
        Self::Rejected(error.into())
    }

    /// Wraps a client's error after which the call may have taken effect.
    pub fn no_response(error: impl Into<ClientError>) -> Self {
        Self::NoResponse(error.into())
    }

    /// Whether the call may have taken effect. Only [`Payer::status`] can then tell, and the
    /// payment must not be counted as failed.
    pub(crate) const fn may_have_changed(&self) -> bool {
        match self {
            Self::NoResponse(_) | Self::OutcomeUnknown(_) => true,
            Self::Rejected(_)
            | Self::NotSynced
            | Self::NoHoldPlugins(_)
            | Self::DuplicateHash
            | Self::NotHeld
            | Self::AlreadySettled => false,
        }
    }
}
