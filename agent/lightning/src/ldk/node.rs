//! A `debal-ldk node` process behind the port to Lightning nodes, and what a cluster asks of it
//! beyond that.

use crate::ldk::LegState;
use crate::ldk::wire::{
    ChannelFields, ChannelList, Hop, Invoice, LedgerFields, LegFields, Network, NodeInfo,
    NodeRequest, Opening, Paid, StateFields,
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

/// Time of every question but payments.
pub(crate) const LIMIT: Duration = Duration::from_secs(60);
/// A payment may take so much longer than its time for new routes: the last part has to end.
const PAY_MORE: Duration = Duration::from_secs(60);

/// A node process.
#[derive(Clone, Debug)]
pub struct LdkNode(pub(crate) Arc<Caller>);

impl LdkNode {
    /// The node that listens at `address` and wants the token in this file. Nothing is dialled yet.
    ///
    /// # Errors
    /// [`Error::Refused`] for an address outside this machine.
    pub fn new(address: SocketAddr, token: &Path) -> Result<Self> {
        Caller::new(address, token).map(|caller| Self(Arc::new(caller))).map_err(Error::Refused)
    }

    /// The same from `host:port` as text.
    ///
    /// # Errors
    /// [`Error::Refused`] for a text that is no address, or none of this machine.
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
        self.0.ask(&request, LIMIT).await
    }

    /// Everything `info` tells, the wallet's script among it.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn about(&self) -> std::result::Result<NodeInfo, CallError> {
        self.ask(NodeRequest::Info {}).await
    }

    /// Open channels with their funding outputs.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn list(&self) -> std::result::Result<Vec<ChannelFields>, CallError> {
        let list: ChannelList = self.ask(NodeRequest::Channels {}).await?;
        Ok(list.channels)
    }

    /// Connects to a peer, now and whenever the connection is lost.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn connect(
        &self,
        peer: NodeKey,
        address: SocketAddr,
    ) -> std::result::Result<(), CallError> {
        self.ask(NodeRequest::Connect { peer, address }).await
    }

    /// Opens a channel; it is usable once its transaction has a block.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn open(
        &self,
        peer: NodeKey,
        capacity_sat: u64,
        peer_msat: u64,
    ) -> std::result::Result<Opening, CallError> {
        let request = NodeRequest::Open { peer, capacity_sat, peer_msat };
        self.0.ask_once(&request, LIMIT).await
    }

    /// Sets what the node asks for payments that leave it over a channel.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn set_policy(
        &self,
        channel: ChannelId,
        (base_msat, ppm): (u32, u32),
        cltv: u16,
    ) -> std::result::Result<(), CallError> {
        self.ask(NodeRequest::Policy { channel, base_msat, ppm, cltv }).await
    }

    /// What the node knows of the network.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn network(&self) -> std::result::Result<Network, CallError> {
        self.ask(NodeRequest::Network {}).await
    }

    /// An invoice of this node.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn invoice(&self, amount_msat: u64) -> std::result::Result<Invoice, CallError> {
        self.ask(NodeRequest::Invoice { amount_msat }).await
    }

    /// Pays an invoice; new routes are tried, and the amount may be split, until `limit` has
    /// passed.
    ///
    /// # Errors
    /// [`CallError`]; after [`CallError::Lost`] it may have been paid.
    pub async fn pay(
        &self,
        invoice: Invoice,
        limit: Duration,
        max_fee_msat: u64,
    ) -> std::result::Result<Paid, CallError> {
        let limit_ms = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
        let request = NodeRequest::Pay { invoice, limit_ms, max_fee_msat };
        self.0.ask_once(&request, limit.saturating_add(PAY_MORE)).await
    }

    /// Pays an invoice along a route and tells the hop that failed. The node's own invoice makes it
    /// a circular payment.
    ///
    /// # Errors
    /// [`CallError`]; after [`CallError::Lost`] it may have been paid.
    pub async fn pay_route(
        &self,
        invoice: Invoice,
        hops: Vec<Hop>,
    ) -> std::result::Result<Paid, CallError> {
        self.0.ask_once(&NodeRequest::PayRoute { invoice, hops }, PAY_MORE).await
    }

    /// Both legs under every hash that it ever had, or only what is held or in flight.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn legs(
        &self,
        open: bool,
    ) -> std::result::Result<Vec<(LockHash, LegState)>, CallError> {
        let legs: Vec<LegFields> = self.ask(NodeRequest::Legs { open }).await?;
        Ok(legs.into_iter().map(|leg| (leg.hash, leg.state.into())).collect())
    }

    /// What went through the node's hands.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn ledger(&self) -> std::result::Result<LedgerFields, CallError> {
        self.ask(NodeRequest::Ledger {}).await
    }

    /// Ends the process.
    ///
    /// # Errors
    /// [`CallError`]; it may be gone before it answers.
    pub async fn stop(&self) -> std::result::Result<(), CallError> {
        self.ask(NodeRequest::Stop {}).await
    }
}

/// A question that changes nothing when it is asked again.
fn repeatable(error: CallError) -> Error {
    match error {
        CallError::Refused(refusal) => refusal.into(),
        other => Error::Unavailable(other.to_string()),
    }
}

impl LdkNode {
    /// Acts on a held HTLC.
    pub async fn claim(&self, secret: &Secret) -> Result<()> {
        self.ask(NodeRequest::Claim { secret: secret.clone() }).await.map_err(repeatable)
    }

    /// Acts on a held HTLC.
    pub async fn give_back(&self, hash: LockHash) -> Result<()> {
        self.ask(NodeRequest::GiveBack { hash }).await.map_err(repeatable)
    }

    /// Acts on a held HTLC.
    pub async fn state(&self, hash: LockHash) -> Result<LegState> {
        let state: StateFields = self.ask(NodeRequest::State { hash }).await.map_err(repeatable)?;
        Ok(state.into())
    }
}

#[async_trait]
impl MemberNode for LdkNode {
    async fn info(&self) -> Result<LightningNode> {
        let info = self.about().await.map_err(repeatable)?;
        let NodeInfo { key, alias, implementation, chain, height, synced, .. } = info;
        Ok(LightningNode { key, alias, implementation, chain, height, synced })
    }

    async fn channels(&self) -> Result<Channels> {
        let list: ChannelList = self.ask(NodeRequest::Channels {}).await.map_err(repeatable)?;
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
        self.ask(NodeRequest::Sign { text: text.to_owned() }).await.map_err(repeatable)
    }
}
