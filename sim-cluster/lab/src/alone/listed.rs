//! A simulated network whose channels open and close.
//!
//! The simulated network itself is fixed. It has every channel of a run, and this view of it hides
//! the peers to which none is open.

use async_trait::async_trait;
use debal_rebalance::map::Key;
use debal_rebalance::model::Network;
use debal_rebalance::node::{Arrival, Channel, End, Graph, Info, Node, Payment, Result, Standing};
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

#[async_trait]
impl Node for Listed {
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

    async fn hold(&self, hash: [u8; 32], msat: u64) -> Result<[u8; 32]> {
        self.all.hold(hash, msat).await
    }

    async fn send(&self, payment: &Payment) -> Result<End> {
        self.all.send(payment).await
    }

    async fn arrival(&self, hash: [u8; 32]) -> Result<Arrival> {
        self.all.arrival(hash).await
    }

    async fn settle(&self, preimage: [u8; 32]) -> Result<()> {
        self.all.settle(preimage).await
    }

    async fn cancel(&self, hash: [u8; 32]) -> Result<()> {
        self.all.cancel(hash).await
    }

    async fn standing(&self, hash: [u8; 32]) -> Result<Standing> {
        self.all.standing(hash).await
    }
}
