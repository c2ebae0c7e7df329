//! A simulated network whose channels open and close.
//!
//! The simulated network itself is fixed. It has every channel of a run, and this view of it hides
//! the peers to which none is open.

use async_trait::async_trait;
use debal_rebalance::engine::node::{
    Arrival, Channel, ChannelAliases, Graph, HopResult, Info, Payment, PaymentStatus, SendResult,
};
use debal_rebalance::engine::payer::{
    HoldRequest, Payer, PaymentHash, PaymentSecret, Preimage, Result,
};
use debal_rebalance::engine::{ChannelId, NodeKey};
use debal_rebalance::map::{Edge, Key};
use debal_rebalance::model::Network;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Clones share their state.
#[derive(Clone)]
pub struct Listed {
    pub all: Network,
    hidden: Arc<Mutex<BTreeSet<Key>>>,
    has_graph: bool,
}

impl Listed {
    pub fn new(all: Network) -> Self {
        Self { all, hidden: Arc::default(), has_graph: true }
    }

    /// For passes that should search for no route.
    pub fn without_graph(&self) -> Self {
        Self { has_graph: false, ..self.clone() }
    }

    fn hidden(&self) -> MutexGuard<'_, BTreeSet<Key>> {
        self.hidden.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Shows or hides the peer to which one of the node's arcs leads.
    pub fn set_listed(&self, arc: usize, is_listed: bool) {
        let map = self.all.map();
        let peer = map.key(map.arcs()[arc].to);
        if is_listed {
            self.hidden().remove(&peer);
        } else {
            self.hidden().insert(peer);
        }
    }
}

// For the released field `Keeper::node`.
debal_rebalance::impl_released_node!(Listed);

#[async_trait]
impl Payer for Listed {
    async fn info(&self) -> Result<Info> {
        self.all.info().await
    }

    async fn channels(&self) -> Result<Vec<Channel>> {
        let mut channels = self.all.channels().await?;
        let hidden = self.hidden();
        channels.retain(|channel| !hidden.contains(&channel.peer));
        Ok(channels)
    }

    async fn graph(&self) -> Result<Graph> {
        if !self.has_graph {
            return Ok(Graph::default());
        }
        let mut graph = self.all.graph().await?;
        let hidden = self.hidden();
        graph.edges.retain(|edge| !edge.ends.iter().any(|end| hidden.contains(end)));
        Ok(graph)
    }

    async fn ready(&self) -> Result<()> {
        Ok(())
    }

    async fn channel_aliases(&self) -> Result<Vec<ChannelAliases>> {
        Ok(Vec::new())
    }

    async fn channel_points(&self) -> Result<Option<Vec<ChannelAliases>>> {
        Ok(None)
    }

    async fn edges(&self, _: &[NodeKey], _: &[ChannelId]) -> Result<Option<Vec<Edge>>> {
        Ok(None)
    }

    async fn hop_results(&self) -> Vec<HopResult> {
        Vec::new()
    }

    fn is_graph_syncing(&self) -> bool {
        false
    }

    fn htlc_commit_fee_sat(&self, _: ChannelId) -> u64 {
        0
    }

    fn sees_inbound_fees(&self) -> bool {
        true
    }

    async fn hold(&self, request: &HoldRequest<'_>) -> Result<PaymentSecret> {
        self.all.hold(request).await
    }

    async fn send(&self, payment: &Payment) -> Result<SendResult> {
        self.all.send(payment).await
    }

    async fn arrival(&self, hash: PaymentHash) -> Result<Arrival> {
        self.all.arrival(hash).await
    }

    async fn settle(&self, preimage: &Preimage) -> Result<()> {
        self.all.settle(preimage).await
    }

    async fn cancel(&self, hash: PaymentHash) -> Result<()> {
        self.all.cancel(hash).await
    }

    async fn status(&self, hash: PaymentHash) -> Result<PaymentStatus> {
        self.all.status(hash).await
    }

    async fn delete_failed(&self, _: PaymentHash) -> Result<()> {
        Ok(())
    }
}
