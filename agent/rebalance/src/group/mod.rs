//! Plans a group's cycles over the public graph.
//!
//! Every member holds a [`CyclePlanner`] and feeds it the group's gossip. The leader uses it to
//! plan, and an opener to check its route. It reads no clock, and only [`CyclePlanner::sync`]
//! touches the disk.
//!
//! Start reading at `plan`, which runs these steps:
//!
//! | step | module | result |
//! | --- | --- | --- |
//! | 1. score | `score` | the cost of each further sat on each arc, for loans or for bids |
//! | 2. circulate | `circulation` | the cheapest flow that changes no node's total balance |
//! | 3. cut into cycles | `cut` | routes that one payment each can carry, the best first |
//! | 4. share the costs | `terms` | each cycle's opener, amounts, fees and cost shares |
//!
//! The other modules supply their inputs, and explain their results:
//!
//! | module | job |
//! | --- | --- |
//! | `learn` | summaries and outcomes into the estimator, and our observations out of it |
//! | `circle`, `worth` | the members that lend to each other, and what their cycles improve |
//! | `forecast`, `price` | the demand that weights a cycle's score, and the score that it needs |
//! | `market` | the offers, less the amounts used by earlier cycles of the plan |
//! | `lenders` | the loans and open requests in a market, and the members that only stand by |
//! | `rebates` | the route of a rebate |
//! | `private` | the members' private channels as edges, and their ids in an onion |
//! | `shared` | one graph for the planners of several groups, and what they keep apart |
//! | `check` | the opener's check of a route |
//! | `refusals` | the routes that failed an opener's check |
//! | `stuck` | the routes on which a payment or a cycle is stuck |
//! | `explain` | for the operator: each hop's probability, and the bid that a need lacked |
//! | `source` | for the operator: where each hop's probability comes from |
//! | `empty` | for the operator: why a plan has no cycle |
//! | `diagnosis`, `relax`, `limit` | for a lender: the limits that stop or slow a correction |
//! | `estimates` | for a test network: the hidden balances as a plan assumed them |

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod check;
mod circle;
mod circulation;
mod cut;
mod diagnosis;
mod empty;
mod estimates;
mod explain;
mod failures;
mod forecast;
mod learn;
mod lenders;
mod lifts;
mod limit;
mod market;
mod network;
mod plan;
mod price;
mod private;
mod rebates;
mod refusals;
mod relax;
mod score;
mod scoring;
mod shared;
mod source;
mod stuck;
mod terms;
#[cfg(test)]
mod tests;
mod worth;

pub use crate::search::estimator::{Calibration, Prior};
pub use check::RouteError;
pub use empty::EmptyPlan;
pub use learn::UNREADABLE_FAILURE;
pub use limit::{Limit, LimitKind};
pub use private::PrivateGraph;
pub use rebates::rebate_route;
pub use scoring::Scoring;
pub use shared::IndexedGraph;
pub use source::HopSource;
pub use worth::channel_worth;

use crate::engine::journal::{self, JournalError};
use crate::engine::moves;
use crate::engine::node::PublicGraph;
use crate::search::estimator::{Beliefs, ChannelDirection, ModelGraph};
use debal_protocol::cycles::{Cycle, Observation, PlanRequest, Summary, Urgency};
use debal_types::{ChannelId, NodeKey};
use failures::FailureHistory;
use network::Network;
use score::search::Risks;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// One member's knowledge of the network, and the plans that follow from it.
#[derive(Clone, Debug)]
pub struct CyclePlanner {
    me: NodeKey,
    directory: Option<PathBuf>,
    network: Arc<Network>,
    beliefs: Beliefs,
    prior: Prior,
    scoring: Scoring,
    /// The number of channels with bounds when the GNN last ran.
    known_at_last_estimate: usize,
    /// A cache of each channel direction's risk of failure, for route searches.
    risks: Risks,
    /// Our channels and their balances, by our last summary.
    own: Vec<(ChannelDirection, u64)>,
    /// The epoch, sequence and observations of each member's last summary.
    last_summaries: BTreeMap<NodeKey, ((u64, u64), Vec<Observation>)>,
    /// By channel: the time and the moved amount of the last result of our own HTLCs that the group
    /// has been told. It keeps a result from being published twice.
    published: BTreeMap<u64, (u64, i64)>,
    /// Whether [`Self::sync`] has succeeded since the planner was created.
    synced: bool,
    failures: FailureHistory,
    lifts: lifts::Lifts,
    refusals: refusals::Refusals,
    stuck: stuck::StuckPayments,
    sees_inbound_fees: bool,
}

impl CyclePlanner {
    /// A planner without a graph. `state` is the state directory of `debal rebalance`.
    #[must_use]
    pub fn new(me: NodeKey, state: Option<&Path>) -> Self {
        Self {
            me,
            directory: state.map(|state| moves::node_directory(state, &me)),
            network: Arc::new(Network::new(&PublicGraph::default())),
            beliefs: Beliefs::default(),
            prior: Prior::default(),
            scoring: Scoring::default(),
            known_at_last_estimate: 0,
            risks: Risks::default(),
            own: Vec::new(),
            last_summaries: BTreeMap::new(),
            published: BTreeMap::new(),
            synced: false,
            failures: FailureHistory::default(),
            lifts: lifts::Lifts::default(),
            refusals: refusals::Refusals::default(),
            stuck: stuck::StuckPayments::default(),
            sees_inbound_fees: true,
        }
    }

    /// Sets the assumed distribution of unknown balances, which applies from the next
    /// [`Self::set_graph`] on.
    #[must_use]
    pub fn with_prior(self, prior: Prior) -> Self {
        Self { prior, ..self }
    }

    /// Sets whether the node's graph has inbound fees; see `Payer::sees_inbound_fees`.
    #[must_use]
    pub fn with_inbound_fees(self, sees_inbound_fees: bool) -> Self {
        Self { sees_inbound_fees, ..self }
    }

    /// The planner of another member that has received the same gossip, without a state directory.
    /// It shares the graph, so that a simulation can afford one for each member.
    #[must_use]
    pub fn fork(&self, member: NodeKey) -> Self {
        Self { me: member, directory: None, own: Vec::new(), ..self.clone() }
    }

    /// Replaces the graph. Reports about channels that it lacks are dropped.
    pub fn set_graph(&mut self, graph: &PublicGraph, now_s: u64) {
        self.set_indexed_graph(IndexedGraph::new(graph), now_s);
    }

    /// Estimates the hidden balances again, which outdates the cached risks.
    fn estimate(&mut self, now_s: u64) {
        let built_in: &ModelGraph = &self.network.model;
        let model = self.scoring.balance_model.clone();
        let replaced = model.map(|model| built_in.clone().with_model(model));

        self.beliefs.estimate(replaced.as_ref().unwrap_or(built_in), self.prior, &self.own, now_s);
        self.known_at_last_estimate = self.beliefs.known_channels().len();
        self.risks = Risks::default();
    }

    /// The GNN runs for each new graph, and whenever the number of known channels has tripled.
    fn refresh_estimates(&mut self, now_s: u64) {
        if self.beliefs.known_channels().len() > 3 * self.known_at_last_estimate {
            self.estimate(now_s);
        }
    }

    /// Exchanges liquidity estimates with the node's own rebalances, through the state directory,
    /// and reads the routes of their stuck payments.
    ///
    /// # Errors
    /// An I/O error. The planner then continues with its current state.
    pub fn sync(&mut self, now_s: u64) -> Result<(), JournalError> {
        let Some(directory) = &self.directory else { return Ok(()) };
        self.risks = Risks::default();
        self.stuck.payments = journal::stuck_routes(directory);
        journal::share(directory, &mut self.beliefs, now_s)?;
        if !std::mem::replace(&mut self.synced, true) {
            // These moves may have been published before a restart; they must not count twice.
            for found in self.beliefs.own_findings(now_s) {
                self.published.entry(found.id).or_default().1 = found.moved_sat;
            }
        }
        Ok(())
    }

    /// How well the GNN and the simpler estimators have predicted our own payment attempts, and
    /// which of them is in use.
    pub fn calibration(&self) -> Calibration {
        self.beliefs.calibration()
    }

    /// Plans the cycles of one round. They use up the price tiers of each offer in order, and can
    /// run concurrently.
    ///
    /// `offers` are the members' summaries, less the amounts used in earlier rounds. No cycle
    /// passes a channel in `avoid`. `entropy` varies the last digits of the amounts.
    pub fn plan(
        &mut self,
        offers: &BTreeMap<NodeKey, Summary>,
        avoid: &BTreeSet<ChannelId>,
        entropy: u64,
        now_s: u64,
    ) -> Vec<Cycle> {
        self.plan_with_urgency(offers, &BTreeMap::new(), avoid, entropy, now_s)
    }

    /// Plans like [`Self::plan`], but of equally good plans takes the one that serves `urgent`
    /// bids.
    pub(crate) fn plan_with_urgency(
        &mut self,
        offers: &BTreeMap<NodeKey, Summary>,
        urgent: &BTreeMap<NodeKey, Urgency>,
        avoid: &BTreeSet<ChannelId>,
        entropy: u64,
        now_s: u64,
    ) -> Vec<Cycle> {
        let request = PlanRequest {
            offers: offers.clone(),
            urgent: urgent.clone(),
            avoid: avoid.clone(),
            ..PlanRequest::default()
        };
        self.plan_request(&request, entropy, now_s)
    }
}
