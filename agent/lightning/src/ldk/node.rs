//! The client of a `debal-ldk node` process: [`MemberNode`], and the calls that a test cluster
//! needs.

use crate::ldk::LegState;
use crate::ldk::wire::{
    ChannelFields, ChannelList, Hop, Invoice, LedgerFields, Network, NodeInfo, NodeRequest,
    Opening, Paid, StateFields,
};
use crate::ldk::{CallError, Caller};
use crate::node::{Channels, Error, LightningChannel, LightningNode, MemberNode, Result};
use async_trait::async_trait;
use debal_crypto::{LockHash, Secret};
use debal_types::{ChannelId, NodeKey};
use serde::de::DeserializeOwned;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The timeout for all calls except payments.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// How long we wait for a payment's result after its retry period, so that its last part can settle
/// or fail.
const PAYMENT_GRACE: Duration = Duration::from_secs(60);

/// A node process.
#[derive(Clone, Debug)]
pub struct LdkNode(pub(crate) Arc<Caller>);

impl LdkNode {
    /// Creates a client for the node at `address`, with its token in the file `token`. It does not
    /// connect yet.
    ///
    /// # Errors
    /// [`Error::Refused`] for an address outside this machine.
    pub fn new(address: SocketAddr, token: &Path) -> Result<Self> {
        Caller::new(address, token).map(|caller| Self(Arc::new(caller))).map_err(Error::Refused)
    }

    /// Like [`Self::new`], with the address as `host:port`.
    ///
    /// # Errors
    /// [`Error::Refused`] unless the text is a loopback address.
    pub fn at(address: &str, token: &Path) -> Result<Self> {
        let parsed = address.parse::<SocketAddr>();
        let wrong =
            |_| Error::Refused(format!("{address:?} is not an address such as 127.0.0.1:30100"));
        Self::new(parsed.map_err(wrong)?, token)
    }

    async fn ask<T: DeserializeOwned>(
        &self,
        request: NodeRequest,
    ) -> std::result::Result<T, CallError> {
        self.0.ask(&request, TIMEOUT).await
    }

    /// The node's identity, height, peer address and wallet script.
    pub async fn about(&self) -> std::result::Result<NodeInfo, CallError> {
        self.ask(NodeRequest::Info {}).await
    }

    /// Open channels with their funding outputs.
    pub async fn list(&self) -> std::result::Result<Vec<ChannelFields>, CallError> {
        let list: ChannelList = self.ask(NodeRequest::Channels {}).await?;
        Ok(list.channels)
    }

    /// Connects to a peer, now and whenever the connection is lost.
    pub async fn connect(
        &self,
        peer: NodeKey,
        address: SocketAddr,
    ) -> std::result::Result<(), CallError> {
        self.ask(NodeRequest::Connect { peer, address }).await
    }

    /// Opens a channel; it is usable once its transaction has a block.
    pub async fn open(
        &self,
        peer: NodeKey,
        capacity_sat: u64,
        peer_msat: u64,
    ) -> std::result::Result<Opening, CallError> {
        let request = NodeRequest::Open { peer, capacity_sat, peer_msat };
        self.0.call_once(&request, TIMEOUT).await
    }

    /// Sets the node's forwarding policy for a channel.
    pub async fn set_policy(
        &self,
        channel: ChannelId,
        (base_msat, ppm): (u32, u32),
        cltv: u16,
    ) -> std::result::Result<(), CallError> {
        self.ask(NodeRequest::Policy { channel, base_msat, ppm, cltv }).await
    }

    /// The channels that the node knows from gossip.
    pub async fn network(&self) -> std::result::Result<Network, CallError> {
        self.ask(NodeRequest::Network {}).await
    }

    /// Creates an invoice.
    pub async fn invoice(&self, amount_msat: u64) -> std::result::Result<Invoice, CallError> {
        self.ask(NodeRequest::Invoice { amount_msat }).await
    }

    /// Pays an invoice; new routes are tried, and the amount may be split, until `limit` has
    /// passed.
    ///
    /// # Errors
    /// After [`CallError::Lost`], the invoice may have been paid.
    pub async fn pay(
        &self,
        invoice: Invoice,
        limit: Duration,
        max_fee_msat: u64,
    ) -> std::result::Result<Paid, CallError> {
        let limit_ms = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
        let request = NodeRequest::Pay { invoice, limit_ms, max_fee_msat };
        self.0.call_once(&request, limit.saturating_add(PAYMENT_GRACE)).await
    }

    /// Pays an invoice over an explicit route, and reports the hop that failed. With the node's own
    /// invoice, this is a circular payment.
    ///
    /// # Errors
    /// After [`CallError::Lost`], the invoice may have been paid.
    pub async fn pay_route(
        &self,
        invoice: Invoice,
        hops: Vec<Hop>,
    ) -> std::result::Result<Paid, CallError> {
        self.0.call_once(&NodeRequest::PayRoute { invoice, hops }, PAYMENT_GRACE).await
    }

    /// The totals of the node's payments, receipts and fees.
    pub async fn ledger(&self) -> std::result::Result<LedgerFields, CallError> {
        self.ask(NodeRequest::Ledger {}).await
    }
}

/// Converts the error of an idempotent call, whose lost response needs no special handling.
fn to_node_error(error: CallError) -> Error {
    match error {
        CallError::Refused(refusal) => refusal.into(),
        other => Error::Unavailable(other.to_string()),
    }
}

impl LdkNode {
    /// Settles a held HTLC.
    pub async fn claim(&self, secret: &Secret) -> Result<()> {
        self.ask(NodeRequest::Claim { secret: secret.clone() }).await.map_err(to_node_error)
    }

    /// Fails a held HTLC back.
    pub async fn give_back(&self, hash: LockHash) -> Result<()> {
        self.ask(NodeRequest::GiveBack { hash }).await.map_err(to_node_error)
    }

    /// The state of the incoming and the outgoing HTLC with this payment hash.
    pub async fn state(&self, hash: LockHash) -> Result<LegState> {
        let state: StateFields =
            self.ask(NodeRequest::State { hash }).await.map_err(to_node_error)?;
        Ok(state.into())
    }
}

#[async_trait]
impl MemberNode for LdkNode {
    async fn info(&self) -> Result<LightningNode> {
        let info = self.about().await.map_err(to_node_error)?;
        let NodeInfo { key, alias, implementation, chain, height, synced, .. } = info;
        Ok(LightningNode { key, alias, implementation, chain, height, synced })
    }

    async fn channels(&self) -> Result<Channels> {
        let list: ChannelList = self.ask(NodeRequest::Channels {}).await.map_err(to_node_error)?;
        let channel = |fields: ChannelFields| LightningChannel {
            channel: fields.channel,
            peer: fields.peer,
            capacity_msat: fields.capacity_msat,
            local_msat: fields.local_msat,
            remote_msat: fields.remote_msat,
            can_send_msat: fields.can_send_msat,
            can_receive_msat: fields.can_receive_msat,
            usable: fields.usable,
            open_htlcs: fields.open_htlcs,
        };
        let channels = list.channels.into_iter().map(channel).collect();
        Ok(Channels { height: list.height, channels })
    }

    async fn sign(&self, text: &str) -> Result<String> {
        self.ask(NodeRequest::Sign { text: text.to_owned() }).await.map_err(to_node_error)
    }
}
