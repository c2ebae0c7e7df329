//! The thread of the planner and the estimator. A plan can take seconds.

use crate::clock;
use crate::supervisor::{Supervisor, Task};
use debal_cycles::{
    Cycle, CycleId, NodeKey, Observation, Outcome, Plan, PlanRequest, RefusedChannels, Summary,
};
use debal_joint::{Calibration, EmptyPlan, HopSource, Limit, Planner, PrivateGraph};
use debal_rebalance::belief::BalanceEstimate;
use debal_rebalance::map::{Edge, Hop};
use debal_rebalance::node::Graph;
use debal_types::ChannelId;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::{mpsc, oneshot};

/// Jobs that wait. The summaries and reports of a full group's round fit.
const QUEUE: usize = 2_048;

struct Worker {
    me: NodeKey,
    planner: Planner,
    /// The node's graph, which also has its own private channels.
    edges: Vec<Edge>,
    /// The node's announced channels.
    public: BTreeSet<u64>,
    private: PrivateGraph,
    aliases: BTreeMap<NodeKey, String>,
}

type Job = Box<dyn FnOnce(&mut Worker, u64) + Send>;

/// A planned cycle in our own graph.
pub(super) struct Route {
    /// The sender of each hop with its alias; empty if the graph lacks a channel.
    pub(super) senders: Vec<(NodeKey, String)>,
    /// Our own estimate for each hop that no party has offered.
    pub(super) probabilities_ppm: Vec<Option<u32>>,
    pub(super) sources: Vec<HopSource>,
    /// The payment to send, if we open the cycle and the route passes our checks.
    pub(super) hops: Option<Vec<Hop>>,
    /// The channel at which it fails them.
    pub(super) refused_channel: Option<ChannelId>,
}

#[derive(Default)]
pub(super) struct Planned {
    pub(super) cycles: Vec<Cycle>,
    /// The balances between non-members, as the plan assumed them.
    pub(super) estimates: BTreeMap<ChannelId, BalanceEstimate>,
}

pub(super) struct Planning(mpsc::Sender<Job>);

impl Planning {
    /// The thread ends when this is dropped.
    pub(super) fn start(me: NodeKey, planner: Planner, supervisor: &Supervisor) -> Option<Self> {
        let (jobs, mut queue) = mpsc::channel::<Job>(QUEUE);
        let started = supervisor.spawn_thread(Task::Planner, async move || {
            let mut worker = Worker {
                me,
                planner,
                edges: Vec::new(),
                public: BTreeSet::new(),
                private: PrivateGraph::default(),
                aliases: BTreeMap::new(),
            };
            while let Some(job) = queue.recv().await {
                job(&mut worker, clock::unix_ms() / 1_000);
            }
        });
        started.map_err(|error| supervisor.fail(Task::Planner, error)).ok()?;
        Some(Self(jobs))
    }

    fn submit(&self, job: impl FnOnce(&mut Worker, u64) + Send + 'static) {
        if self.0.try_send(Box::new(job)).is_err() {
            tracing::debug!("the planner is overloaded; skipping a job");
        }
    }

    fn query<T: Send + 'static, F: FnOnce(&mut Worker, u64) -> T + Send + 'static>(
        &self,
        job: F,
    ) -> oneshot::Receiver<T> {
        let (answer, answered) = oneshot::channel();
        self.submit(move |worker, now_s| _ = answer.send(job(worker, now_s)));
        answered
    }

    /// Takes the node's announced channels, and its graph if that was read anew.
    pub(super) fn set_graph(&self, graph: Option<Graph>, public: BTreeSet<u64>) {
        self.submit(move |worker, now_s| {
            if graph.is_none() && worker.public == public {
                return;
            }
            worker.public = public;
            if let Some(Graph { edges, names }) = graph {
                worker.edges = edges;
                worker.aliases = names.into_iter().map(|(key, name)| (key.into(), name)).collect();
            }
            worker.update_graph(now_s);
        });
    }

    pub(super) fn set_private_graph(&self, private: PrivateGraph) {
        self.submit(move |worker, now_s| {
            worker.private = private;
            worker.update_graph(now_s);
        });
    }

    pub(super) fn learn_balances(&self, member: NodeKey, summary: Summary) {
        self.submit(move |worker, now_s| worker.planner.learn_balances(member, &summary, now_s));
    }

    pub(super) fn learn_summary(&self, member: NodeKey, summary: Summary) {
        self.submit(move |worker, now_s| worker.planner.learn_summary(member, &summary, now_s));
    }

    pub(super) fn learn_outcome(&self, cycle: Cycle, outcome: Outcome) {
        self.submit(move |worker, now_s| worker.planner.learn_outcome(&cycle, &outcome, now_s));
    }

    pub(super) fn learn_refused(&self, opener: NodeKey, refused: RefusedChannels) {
        self.submit(move |worker, now_s| {
            for channel in refused.channels() {
                worker.planner.learn_refused_channel(opener, *channel, now_s);
            }
        });
    }

    /// Exchanges knowledge with the node's own circular payments.
    pub(super) fn sync(&self) -> oneshot::Receiver<Calibration> {
        self.query(Worker::sync)
    }

    /// Observations from our own HTLCs since the last call.
    pub(super) fn observations(&self) -> oneshot::Receiver<Vec<Observation>> {
        self.query(|worker, now_s| {
            worker.sync(now_s);
            worker.planner.observations(now_s)
        })
    }

    pub(super) fn plan(&self, request: PlanRequest) -> oneshot::Receiver<Planned> {
        self.query(move |worker, now_s| {
            // Without randomness amounts may repeat, which members refuse.
            let entropy = getrandom::u64().unwrap_or(now_s);
            let cycles = worker.planner.plan_request(&request, entropy, now_s);
            let members = request.offers.keys().copied().collect();
            Planned { cycles, estimates: worker.planner.hidden_balances(&members, now_s) }
        })
    }

    /// The bid that the cheapest cycle into each of our channels needs.
    pub(super) fn needed_bids(
        &self,
        request: PlanRequest,
        leader: NodeKey,
    ) -> oneshot::Receiver<BTreeMap<ChannelId, u32>> {
        self.query(move |worker, now_s| worker.planner.needed_bids_in(&request, leader, now_s))
    }

    pub(super) fn slowing_limits(
        &self,
        request: PlanRequest,
        leader: NodeKey,
    ) -> oneshot::Receiver<Vec<Limit>> {
        self.query(move |worker, now_s| worker.planner.slowing_limits(&request, leader, now_s))
    }

    pub(super) fn explain_empty_plan(
        &self,
        request: PlanRequest,
        leader: NodeKey,
    ) -> oneshot::Receiver<EmptyPlan> {
        self.query(move |worker, now_s| worker.planner.explain_request(&request, leader, now_s))
    }

    pub(super) fn routes(
        &self,
        plan: Plan,
        me: NodeKey,
    ) -> oneshot::Receiver<BTreeMap<CycleId, Route>> {
        self.query(move |worker, now_s| {
            plan.identified().map(|(id, it)| (id, worker.route(it, me, now_s))).collect()
        })
    }
}

impl Worker {
    /// A plan goes to all members, so the planner must not know a private channel by its own id.
    fn update_graph(&mut self, now_s: u64) {
        let me = self.me.into();
        let is_public = |edge: &&Edge| !edge.ends.contains(&me) || self.public.contains(&edge.id);
        let public = self.edges.iter().filter(is_public).cloned();
        let graph =
            Graph { edges: public.chain(self.private.edges()).collect(), ..Graph::default() };
        self.planner.set_graph(&graph, now_s);
    }

    fn sync(&mut self, now_s: u64) -> Calibration {
        if let Err(error) = self.planner.sync(now_s) {
            tracing::debug!(%error, "the estimator's state was not saved");
        }
        self.planner.calibration()
    }

    fn route(&self, cycle: &Cycle, me: NodeKey, now_s: u64) -> Route {
        let named = |key| (key, self.aliases.get(&key).cloned().unwrap_or_default());
        let senders = self.planner.nodes(cycle).into_iter().flatten().map(named).collect();
        let opened = cycle.opener().filter(|opener| opener.node == me);
        let probabilities_ppm = self.planner.hop_probabilities_ppm(cycle, now_s);
        let sources = self.planner.hop_sources(cycle, now_s);
        let mut route =
            Route { senders, probabilities_ppm, sources, hops: None, refused_channel: None };
        match opened.map(|_| self.planner.route(cycle)) {
            Some(Ok(hops)) => self.private.resolve(route.hops.insert(hops)),
            Some(Err(error)) => {
                tracing::info!(%error, "a planned route does not match our graph");
                route.refused_channel = error.channel();
            }
            None => {}
        }
        route
    }
}
