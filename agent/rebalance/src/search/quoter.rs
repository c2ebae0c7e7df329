//! Repeated dry runs on one snapshot of the node.
//!
//! Indexing the public graph, and running the graph neural network (GNN) that estimates its
//! balances, take several times longer than a search. So the index is built once per [`Quoter`],
//! and the GNN runs only when its inputs have changed.

use crate::engine::journal::{PaymentJournal, Seen, learned};
use crate::engine::moves;
use crate::engine::node::{HopResult, Info, LocalChannel, PublicGraph};
use crate::search::estimator::{Beliefs, ModelGraph, PredictionCache};
use crate::search::graph::RoutingGraph;
use crate::search::options::Options;
use crate::search::report::RunResult;
use crate::search::request::Request;
use crate::search::run::{RunError, Terms, search};
use crate::search::targets::IndexedSnapshot;
use std::path::Path;

/// The stored results of a node's earlier circular payments.
#[derive(Debug, Default)]
pub struct RoutingHistory {
    beliefs: Beliefs,
    open_htlcs: Vec<Seen>,
    /// A copy of the payment journal, for its stuck payments.
    journal: PaymentJournal,
}

impl RoutingHistory {
    /// Loads the node's stored payment results from the directory `state`. They only guide the
    /// route search, so a read error yields an empty history.
    #[must_use]
    pub fn read(state: Option<&Path>, node: &Info) -> Self {
        let Some(state) = state else { return Self::default() };
        let directory = moves::node_directory(state, &node.key);
        let (beliefs, open_htlcs) = learned(&directory);
        Self { beliefs, open_htlcs, journal: PaymentJournal::snapshot(&directory) }
    }
}

/// Plans circular payments, and sends none.
#[derive(Debug)]
pub(crate) struct Quoter {
    snapshot: IndexedSnapshot,
    journal: PaymentJournal,
}

impl Quoter {
    /// Indexes a graph for dry runs. Skips the GNN if its result is in `predictions`.
    pub(crate) fn new(
        node: (Info, Vec<LocalChannel>, &PublicGraph),
        history: RoutingHistory,
        predictions: PredictionCache,
        now_s: u64,
    ) -> Self {
        let RoutingHistory { beliefs, open_htlcs, journal } = history;
        let graph = RoutingGraph::new(node.0.key, &node.2.edges);
        let model = ModelGraph::new(&graph).with_cache(predictions);
        let snapshot =
            IndexedSnapshot::indexed((graph, &model), node, (beliefs, &open_htlcs), now_s);
        Self { snapshot, journal }
    }

    /// Adds the node's payment history to the liquidity estimates.
    pub(crate) fn import(&mut self, results: &[HopResult]) {
        self.snapshot.beliefs.import(&self.snapshot.graph, results, self.snapshot.now_s);
    }

    /// Plans a rebalance without a fee budget, limited to what our `channels` can send and receive.
    ///
    /// # Errors
    /// The request contradicts itself or the settings.
    pub(crate) async fn plan_over(
        &mut self,
        channels: Vec<LocalChannel>,
        request: &Request,
        options: &Options,
    ) -> Result<RunResult, RunError> {
        self.snapshot.channels = channels;
        options.limit_sending(&mut self.snapshot.channels);

        let terms = Terms { dry_run: true, ..Terms::default() };
        let state = (&mut self.journal, &mut self.snapshot);
        // A dry run needs no node. The callbacks for attempts and for skipped channels do nothing.
        search(None, state, (request, &terms, options), &mut |_, _, _| {}, &mut |_| {}).await
    }
}
