//! Implements [`MemberNode`] for lnd.

mod marker_lock;

use crate::lnd::payments::{OpenChannel, Payments};
use crate::lnd::{Config, Version};
use crate::node::{Channels, Error, LightningChannel, LightningNode, MemberNode, Occupied, Result};
use async_trait::async_trait;
use debal_types::Height;
use debal_types::{ChannelId, Msat};
use std::sync::Arc;

/// lnd's default `invoices.holdexpirydelta`: it cancels a held invoice this many blocks before its
/// HTLC expires.
pub fn hold_expiry_delta(version: Version) -> u32 {
    if version >= Version::new(0, 21, 0) { 18 } else { 12 }
}

/// One lnd node.
pub struct LndNode {
    calls: Arc<Payments>,
    /// The marker invoice that keeps other agents away from this node.
    lock: marker_lock::MarkerLock,
}

impl std::fmt::Debug for LndNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LndNode({:?})", self.calls)
    }
}

impl LndNode {
    /// Creates a client, without connecting.
    ///
    /// # Errors
    /// [`crate::lnd::Error::Invalid`] without a valid address.
    pub fn new(config: Config) -> crate::lnd::Result<Self> {
        Ok(Self {
            calls: Arc::new(Payments::new(config)?),
            lock: marker_lock::MarkerLock::default(),
        })
    }
}

/// Converts the error of a call that moves no funds, and so cannot be ambiguous.
pub(crate) fn to_node_error(error: crate::lnd::Error) -> Error {
    use crate::lnd::Error as Lnd;
    match error {
        Lnd::Denied { method, .. } => Error::Forbidden { call: method },
        Lnd::Refused { reason, .. } | Lnd::NotFound { reason } => Error::Refused(reason),
        Lnd::Invalid(reason) => Error::Refused(reason),
        Lnd::Unavailable { reason } => Error::Unavailable(reason),
        other => Error::Unavailable(other.to_string()),
    }
}

const fn msat(sat: u64) -> Msat {
    Msat(sat.saturating_mul(1_000))
}

fn to_channel(open: &OpenChannel) -> LightningChannel {
    let channel = &open.channel;
    LightningChannel {
        channel: ChannelId(open.public_id()),
        peer: channel.peer,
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
impl MemberNode for LndNode {
    async fn info(&self) -> Result<LightningNode> {
        let identity = self.calls.get_info().await.map_err(to_node_error)?;
        Ok(LightningNode {
            key: identity.node,
            alias: identity.alias,
            implementation: format!("lnd {}", identity.version_text),
            chain: identity.network,
            height: Height(identity.block_height),
            synced: identity.synced_to_chain,
        })
    }

    async fn channels(&self) -> Result<Channels> {
        let height = Height(self.calls.get_info().await.map_err(to_node_error)?.block_height);
        let open = self.calls.list_channels().await.map_err(to_node_error)?;
        let mut channels: Vec<LightningChannel> = open.iter().map(to_channel).collect();
        channels.sort_by_key(|channel| channel.channel);
        Ok(Channels { height, channels })
    }

    async fn occupy(&self, agent: &str) -> Result<Occupied> {
        self.lock.acquire(Arc::clone(&self.calls), agent).await
    }

    async fn vacate(&self) {
        self.lock.release(&self.calls).await;
    }

    async fn sign(&self, text: &str) -> Result<String> {
        let signed = self.calls.sign_message(text.as_bytes()).await;
        signed.map_err(|error| match error {
            crate::lnd::Error::Denied { .. } => Error::Refused(
                "this macaroon does not allow signing; see `debal permissions join`".into(),
            ),
            other => to_node_error(other),
        })
    }
}
