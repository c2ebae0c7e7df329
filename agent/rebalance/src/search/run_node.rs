//! The Lightning node that pays for a rebalance, and the source of its channel graph.

use super::graph::Hop;
use crate::engine::node::PublicGraph;
use crate::engine::payer::Result;
use crate::engine::{Payer, Resolution};
use async_trait::async_trait;

/// A cache of the public channel graph, updated when payment failures show it to be outdated.
#[async_trait]
pub trait GraphSource: Send + Sync {
    /// Returns the graph for payments that start at `now_s`, and reads outdated parts from `node`.
    async fn graph(&self, node: &dyn Payer, now_s: u64) -> Result<PublicGraph>;

    /// Tells the graph cache how a payment over `hops` ended, so it can correct outdated channels.
    fn note_result(&self, hops: &[Hop], resolution: &Resolution);
}

/// The node on which a run pays.
#[derive(Clone, Copy)]
pub struct RunNode<'a> {
    pub(crate) payer: &'a dyn Payer,
    pub(crate) graph_source: Option<&'a dyn GraphSource>,
}

impl<'a> RunNode<'a> {
    /// A node whose whole graph is read for each run.
    pub const fn new(payer: &'a dyn Payer) -> Self {
        Self { payer, graph_source: None }
    }

    /// Takes the graph from `source` instead of the node.
    #[must_use]
    pub const fn with_graph(self, source: &'a dyn GraphSource) -> Self {
        Self { graph_source: Some(source), ..self }
    }

    pub(crate) async fn graph(&self, now_s: u64) -> Result<PublicGraph> {
        match self.graph_source {
            Some(source) => source.graph(self.payer, now_s).await,
            None => self.payer.graph().await,
        }
    }
}
