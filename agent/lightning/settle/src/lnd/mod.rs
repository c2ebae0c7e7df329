//! lnd behind the port: held invoices take legs, payments over one given channel pay them.
//!
//! lnd takes more than was asked for, and by any channel. So a held payment is compared with the
//! note that its invoice carries. lnd also pays a failed hash again if it is told to:
//! [`HtlcNode::pay_peer`] asks first, and hands a hash over once.

mod found;
mod incoming;
mod outgoing;
mod post;

use crate::terms::Terms;
use crate::watch::Watches;
use async_trait::async_trait;
use debal_htlc::{
    Channels, Error, HashOwner, Hold, HtlcNode, Incoming, LegState, LightningChannel, LightningKey,
    LightningNode, Occupied, Outgoing, PayPeer, Result,
};
use debal_lnd::payments::{OpenChannel, PaymentHash, Payments};
use debal_lnd::{Config, Version};
use debal_protocol::htlc::{FoundLegs, Height, PaymentSecret};
use debal_protocol::{ChannelId, LockHash, Msat, Secret, TransferId};
use futures::stream::BoxStream;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// lnd's default `invoices.holdexpirydelta`: it cancels a held invoice this many blocks before its
/// HTLC expires.
#[must_use]
pub fn hold_expiry_delta(version: Version) -> u32 {
    if version >= Version::new(0, 21, 0) { 18 } else { 12 }
}

/// One lnd node.
pub struct LndNode {
    calls: Arc<Payments>,
    watches: Watches,
    /// Hashes handed to lnd whose payment was not yet seen on its disk.
    asked: Mutex<BTreeSet<LockHash>>,
    settled: incoming::Settled,
    /// The mark that this agent has set beside lnd.
    post: post::Post,
}

impl std::fmt::Debug for LndNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LndNode({:?})", self.calls)
    }
}

impl LndNode {
    /// A node by its address, certificate and macaroon; nothing is dialled yet.
    ///
    /// # Errors
    /// [`debal_lnd::Error::Invalid`] without any address, or for one that is none.
    pub fn new(config: Config) -> debal_lnd::Result<Self> {
        let (calls, asked) = (Arc::new(Payments::new(config)?), Mutex::default());
        let (settled, post) = Default::default();
        Ok(Self { calls, watches: Watches::default(), asked, settled, post })
    }

    fn asked(&self) -> MutexGuard<'_, BTreeSet<LockHash>> {
        // Every change under this lock is complete in itself.
        self.asked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The open channel with this id.
    async fn channel(&self, id: ChannelId) -> Result<OpenChannel> {
        let channels = self.calls.list_channels().await.map_err(port_error)?;
        let found = channels.into_iter().find(|channel| channel.public_id() == id.0);
        found.ok_or(Error::UnknownChannel(id))
    }
}

/// What a failed call means to the caller of the port. Nothing that pays comes through here.
pub(crate) fn port_error(error: debal_lnd::Error) -> Error {
    use debal_lnd::Error as Lnd;
    match error {
        Lnd::Denied { method, .. } => Error::Forbidden { call: method },
        Lnd::Refused { reason, .. } | Lnd::NotFound { reason } => Error::Refused(reason),
        Lnd::Invalid(reason) => Error::Refused(reason),
        Lnd::Unavailable { reason } => Error::Unavailable(reason),
        other => Error::Unavailable(other.to_string()),
    }
}

const fn wire(hash: LockHash) -> PaymentHash {
    PaymentHash(hash.0)
}

const fn msat(sat: u64) -> Msat {
    Msat(sat.saturating_mul(1_000))
}

fn shown(open: &OpenChannel) -> LightningChannel {
    let channel = &open.channel;
    LightningChannel {
        channel: ChannelId(open.public_id()),
        peer: LightningKey(channel.peer.0),
        capacity_msat: msat(channel.balance.capacity_sat),
        local_msat: msat(channel.balance.local_sat),
        remote_msat: msat(channel.balance.remote_sat),
        can_send_msat: Msat(open.can_send_msat()),
        can_receive_msat: Msat(open.can_receive_msat()),
        usable: channel.active,
        open_htlcs: u32::try_from(channel.pending.len()).unwrap_or(u32::MAX),
    }
}

#[async_trait]
impl HtlcNode for LndNode {
    async fn info(&self) -> Result<LightningNode> {
        let identity = self.calls.get_info().await.map_err(port_error)?;
        Ok(LightningNode {
            key: LightningKey(identity.node.0),
            alias: identity.alias,
            implementation: format!("lnd {}", identity.version_text),
            chain: identity.network,
            height: Height(identity.block_height),
            synced: identity.synced_to_chain,
            gives_back_before: hold_expiry_delta(identity.version),
        })
    }

    async fn channels(&self) -> Result<Channels> {
        let height = Height(self.calls.get_info().await.map_err(port_error)?.block_height);
        let open = self.calls.list_channels().await.map_err(port_error)?;
        let mut channels: Vec<LightningChannel> = open.iter().map(shown).collect();
        channels.sort_by_key(|channel| channel.channel);
        Ok(Channels { height, channels })
    }

    async fn hold(&self, hold: Hold) -> Result<PaymentSecret> {
        self.prepare(&hold, Terms::new(&hold, None)).await
    }

    async fn hold_for(&self, cycle: TransferId, hold: Hold) -> Result<PaymentSecret> {
        self.prepare(&hold, Terms::new(&hold, Some(cycle))).await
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

    async fn occupy(&self, agent: &str) -> Result<Occupied> {
        self.post.take(Arc::clone(&self.calls), agent).await
    }

    async fn fee_rate(&self) -> Result<Option<u64>> {
        Ok(Some(self.calls.estimate_fee(6).await.map_err(port_error)?.sat_per_kw))
    }

    async fn vacate(&self) {
        self.post.leave(&self.calls).await;
    }

    async fn claim(&self, secret: &Secret) -> Result<()> {
        self.settle(secret).await
    }

    async fn give_back(&self, hash: LockHash) -> Result<()> {
        self.cancel(hash).await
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

    async fn owner(&self, hash: LockHash) -> Result<HashOwner> {
        self.invoice_owner(hash).await
    }

    async fn sign(&self, text: &str) -> Result<String> {
        let signed = self.calls.sign_message(text.as_bytes()).await;
        signed.map_err(|error| match error {
            debal_lnd::Error::Denied { .. } => Error::Refused(
                "this macaroon does not allow signing; see `debal permissions join`".into(),
            ),
            other => port_error(other),
        })
    }

    fn changes(&self) -> BoxStream<'static, LockHash> {
        self.watches.listen()
    }
}
