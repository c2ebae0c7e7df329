//! Many dry runs on one reading of the node.
//!
//! On the public graph, indexing it and running the GNN take several times longer than a search.
//! So the index is built once per [`Quoter`], and the GNN runs once per set of balances.

use crate::ask::{Ask, Read};
use crate::belief::{Beliefs, ModelGraph};
use crate::failure::Failure;
use crate::journal::{Journal, Seen, learned};
use crate::map::Map;
use crate::node::{Channel, Graph, HopResult, Info, Node};
use crate::options::Options;
use crate::report::{Report, RunResult};
use crate::request::Request;
use crate::run::{RunError, Terms, place_of, search};
use std::path::Path;

/// The stored results of a node's earlier circular payments.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct RoutingHistory {
    beliefs: Beliefs,
    open_htlcs: Vec<Seen>,
}

impl RoutingHistory {
    /// Reads it from the directory `state`. It is only advice, so an unreadable one is empty.
    #[must_use]
    pub fn read(state: Option<&Path>, node: &Info) -> Self {
        let Some(state) = state else { return Self::default() };
        let (beliefs, open_htlcs) = learned(&place_of(state, node));
        Self { beliefs, open_htlcs }
    }
}

/// Plans circular payments, and sends none.
#[derive(Debug)]
pub struct Quoter {
    read: Read,
    model: ModelGraph,
}

impl Quoter {
    /// Indexes a graph. `state` is the directory with the results of earlier payments.
    #[must_use]
    pub fn new(node: (Info, Vec<Channel>, &Graph), state: Option<&Path>, now_s: u64) -> Self {
        let history = RoutingHistory::read(state, &node.0);
        Self::with_history(node, history, now_s)
    }

    /// [`Self::new`] without IO.
    #[doc(hidden)]
    #[must_use]
    pub fn with_history(
        node: (Info, Vec<Channel>, &Graph),
        history: RoutingHistory,
        now_s: u64,
    ) -> Self {
        let map = Map::new(node.0.key, &node.2.edges);
        let model = ModelGraph::new(&map);
        Self::indexed((map, model), node, history, now_s)
    }

    /// Takes new balances and payment results. The graph must be the one given to [`Self::new`].
    #[must_use]
    pub fn updated(
        self,
        node: (Info, Vec<Channel>, &Graph),
        state: Option<&Path>,
        now_s: u64,
    ) -> Self {
        let history = RoutingHistory::read(state, &node.0);
        Self::indexed((self.read.map, self.model), node, history, now_s)
    }

    fn indexed(
        (map, model): (Map, ModelGraph),
        node: (Info, Vec<Channel>, &Graph),
        history: RoutingHistory,
        now_s: u64,
    ) -> Self {
        let RoutingHistory { beliefs, open_htlcs } = history;
        Self { read: Read::indexed((map, &model), node, (beliefs, &open_htlcs), now_s), model }
    }

    /// Uses the results of [`Node::hop_results`] until the next [`Self::updated`], as a run does.
    pub fn import(&mut self, results: &[HopResult]) {
        self.read.beliefs.import(&self.read.map, results, self.read.now_s);
    }

    /// A dry run without a fee budget. Only the channels are read from `node`, for their limits.
    ///
    /// # Errors
    /// [`RunError`].
    pub async fn plan(
        &mut self,
        node: &dyn Node,
        request: &Request,
        options: &Options,
    ) -> Result<RunResult, RunError> {
        self.read.channels = node.channels().await?;
        let terms = Terms { dry_run: true, ..Terms::default() };
        let state = (&mut Journal::default(), &mut self.read);
        search(node, state, (request, &terms, options), &mut |_, _, _| {}, &mut |_| {}).await
    }

    /// [`Self::plan`] for an operator's words.
    ///
    /// # Errors
    /// As [`crate::run::rebalance_with`].
    pub async fn dry_run(
        &mut self,
        node: &dyn Node,
        ask: &Ask,
        options: &Options,
    ) -> Result<Report, Failure> {
        self.read.channels = node.channels().await.map_err(RunError::Node)?;
        let request = ask.resolve(&self.read, &mut |_| {})?;
        Ok(self.plan(node, &request, options).await?.report)
    }
}
