//! Core Lightning behind the port: two small programs inside it hold legs, `sendpay` pays them.
//!
//! No leg may be taken unless both programs run: a single one that dies gives back what it holds
//! while this node's own leg is out. Each leg is told to both before its payment secret leaves.

mod alone;
mod incoming;
mod outgoing;

use crate::watch::Watches;
use async_trait::async_trait;
use debal_cln::Limits;
use debal_cln::payments::{OpenChannel, Payments};
use debal_htlc::{
    Channels, Error, Hold, HtlcNode, Incoming, LegState, LightningChannel, LightningKey,
    LightningNode, Occupied, Outgoing, PayPeer, Result,
};
use debal_protocol::htlc::{FoundLegs, Height, PaymentSecret};
use debal_protocol::{ChannelId, LockHash, Msat, Secret, TransferId};
use futures::stream::BoxStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Blocks before its expiry at which the holding programs give a leg back.
const GIVES_BACK_BEFORE: u32 = 20;

/// One Core Lightning node.
pub struct ClnNode {
    calls: Arc<Payments>,
    watches: Watches,
    /// Whether the log was told if this node can take legs.
    told: AtomicBool,
    socket: PathBuf,
}

impl std::fmt::Debug for ClnNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ClnNode({:?})", self.calls)
    }
}

impl ClnNode {
    /// A node by its socket; nothing is dialled yet.
    #[must_use]
    pub fn new(socket: PathBuf, limits: Limits) -> Self {
        let calls = Arc::new(Payments::new(socket.clone(), limits));
        Self { calls, watches: Watches::default(), told: AtomicBool::new(false), socket }
    }

    /// Whether this node can take legs: both holding programs run, and lightningd not without them.
    /// The first [`HtlcNode::info`] warns if not; [`HtlcNode::hold`] asks each time.
    ///
    /// # Errors
    /// [`Error::Refused`] names what is missing.
    pub async fn check_holders(&self) -> Result<()> {
        self.calls.holders().await.map_err(port_error)
    }

    /// The open channel with this id.
    async fn channel(&self, id: ChannelId) -> Result<OpenChannel> {
        let channels = self.calls.list_channels().await.map_err(port_error)?;
        let found = channels.into_iter().find(|channel| channel.channel_id == id.0);
        found.ok_or(Error::UnknownChannel(id))
    }
}

/// What a failed call means to the caller of the port. Nothing that pays comes through here.
pub(crate) fn port_error(error: debal_cln::Error) -> Error {
    use debal_cln::Error as Cln;
    match error {
        Cln::Refused { reason, .. } | Cln::Invalid(reason) => Error::Refused(reason),
        Cln::Unavailable { reason } => Error::Unavailable(reason),
        other => Error::Unavailable(other.to_string()),
    }
}

fn key(text: &str) -> Result<LightningKey> {
    text.parse().map_err(|_| Error::Refused(format!("{text:?} is not a node's public key")))
}

fn shown(open: &OpenChannel) -> Result<LightningChannel> {
    Ok(LightningChannel {
        channel: ChannelId(open.channel_id),
        peer: key(&open.peer)?,
        capacity_msat: Msat(open.capacity_msat),
        local_msat: Msat(open.ours_msat),
        remote_msat: Msat(open.theirs_msat),
        can_send_msat: Msat(open.can_send_msat),
        can_receive_msat: Msat(open.can_receive_msat),
        usable: open.active,
        open_htlcs: u32::try_from(open.htlcs.len()).unwrap_or(u32::MAX),
    })
}

/// Bytes in lower-case hex.
fn hex(bytes: &[u8; 32]) -> String {
    LockHash(*bytes).to_string()
}

/// Exactly 32 bytes of hex.
fn unhex(text: &str) -> Option<[u8; 32]> {
    text.parse::<LockHash>().ok().map(|bytes| bytes.0)
}

#[async_trait]
impl HtlcNode for ClnNode {
    async fn info(&self) -> Result<LightningNode> {
        let identity = self.calls.get_info().await.map_err(port_error)?;
        if !self.told.swap(true, Ordering::Relaxed)
            && let Err(error) = self.check_holders().await
        {
            tracing::warn!(%error, "this Core Lightning node cannot hold HTLCs");
        }
        // lightningd closes the channel if a claimed HTLC is still there half of cltv-delta before
        // its expiry, so a claim must be made earlier than that.
        let close_before = self.calls.cltv_delta().await.map_err(port_error)?.div_ceil(2);
        Ok(LightningNode {
            key: key(&identity.node)?,
            alias: identity.alias,
            implementation: format!("core lightning {}", identity.version_text),
            // The others say `mainnet`.
            chain: if identity.network == "bitcoin" { "mainnet".into() } else { identity.network },
            height: Height(identity.block_height),
            synced: identity.synced_to_chain,
            gives_back_before: GIVES_BACK_BEFORE.max(close_before),
        })
    }

    async fn channels(&self) -> Result<Channels> {
        let height = Height(self.calls.get_info().await.map_err(port_error)?.block_height);
        let open = self.calls.list_channels().await.map_err(port_error)?;
        let mut channels = open.iter().map(shown).collect::<Result<Vec<_>>>()?;
        channels.sort_by_key(|channel| channel.channel);
        Ok(Channels { height, channels })
    }

    async fn hold(&self, hold: Hold) -> Result<PaymentSecret> {
        self.prepare(&hold).await
    }

    async fn pay_peer(&self, pay: PayPeer) -> Result<()> {
        self.pay(pay, None).await
    }

    async fn pay_peer_for(&self, cycle: TransferId, pay: PayPeer) -> Result<()> {
        self.pay(pay, Some(cycle)).await
    }

    async fn open_legs(&self) -> Result<Vec<FoundLegs>> {
        self.found().await
    }

    async fn occupy(&self, _: &str) -> Result<Occupied> {
        Ok(alone::alone(&self.socket))
    }

    async fn fee_rate(&self) -> Result<Option<u64>> {
        let rates = self.calls.fee_rates().await.map_err(port_error)?;
        Ok(rates.range(..=6).next_back().map(|(_, rate)| u64::from(*rate)))
    }

    async fn claim(&self, secret: &Secret) -> Result<()> {
        self.resolve(secret).await
    }

    async fn give_back(&self, hash: LockHash) -> Result<()> {
        self.refuse(hash).await
    }

    async fn state(&self, hash: LockHash) -> Result<LegState> {
        let (incoming, outgoing) = tokio::join!(self.incoming(hash), self.outgoing(hash));
        Ok(LegState { incoming: incoming?, outgoing: outgoing? })
    }

    async fn incoming(&self, hash: LockHash) -> Result<Incoming> {
        self.read_incoming(hash).await
    }

    async fn outgoing(&self, hash: LockHash) -> Result<Outgoing> {
        self.read_outgoing(hash).await
    }

    async fn sign(&self, text: &str) -> Result<String> {
        self.calls.sign_message(text).await.map_err(port_error)
    }

    fn changes(&self) -> BoxStream<'static, LockHash> {
        let changes = self.watches.listen();
        self.follow_holders();
        changes
    }
}
