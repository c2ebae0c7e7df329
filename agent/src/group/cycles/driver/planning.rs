//! Runs the planners and their estimators on a separate thread, because a plan can take seconds.
//!
//! Each group has its own planner, so that no plan shows what another group has published (M5). The
//! planners take turns, and share one indexed graph. It is rebuilt for a group that has different
//! private channels.

use super::reports::Route;
use crate::clock;
use crate::supervisor::{Supervisor, Task};
use debal_protocol::cycles::lending::Lending;
use debal_protocol::cycles::{Attempt, Cycle, Outcome, PlanRequest, RefusedChannels, Summary};
use debal_rebalance::engine::node::PublicGraph;
use debal_rebalance::group::{
    Calibration, CyclePlanner, EmptyPlan, IndexedGraph, Limit, PrivateGraph,
};
use debal_rebalance::search::graph::{Edge, Hop};
use debal_types::{ChannelId, NodeKey};
use futures::stream::{self, StreamExt};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot, watch};

/// The capacity of one group's queue of jobs. It holds the summaries and reports of a full group's
/// round.
const QUEUE_CAPACITY: usize = 2_048;
/// How long one group's planner may run jobs before the next gets the thread. A job that has
/// started is never interrupted.
const TURN: Duration = Duration::from_millis(200);

/// The graph as the liquidity manager last read it.
#[derive(Clone, Default)]
struct NodeGraph {
    version: u64,
    /// The graph's channels, including the node's own private ones.
    edges: Arc<Vec<Edge>>,
    aliases: Arc<BTreeMap<NodeKey, String>>,
    /// The node's announced channels.
    public: Arc<BTreeSet<u64>>,
}

/// Identifies the graph that a group plans on.
#[derive(Clone, PartialEq, Eq)]
struct GraphKey {
    version: u64,
    private: Arc<PrivateGraph>,
}

/// The indexed graph of the last turn, which the next turn reuses if its key is the same.
struct CachedGraph {
    key: GraphKey,
    graph: IndexedGraph,
}

/// One group's planner on the thread.
pub(super) struct Worker {
    pub(super) me: NodeKey,
    pub(super) planner: CyclePlanner,
    jobs: mpsc::Receiver<Job>,
    graph: watch::Receiver<NodeGraph>,
    private: watch::Receiver<Arc<PrivateGraph>>,
    /// The graph that the planner's estimates are for.
    estimates_key: Option<GraphKey>,
}

/// Work for a planner. Its second argument is the time in Unix seconds.
type Job = Box<dyn FnOnce(&mut Worker, u64) + Send>;

/// The handle of the planners' thread.
pub(super) struct Planning {
    /// Hands the thread a worker for each group that the node enters.
    workers: mpsc::UnboundedSender<Worker>,
    graph: watch::Sender<NodeGraph>,
}

impl Planning {
    /// Starts the thread, which ends when this value and all its planners are dropped.
    pub(super) fn start(supervisor: &Supervisor) -> Self {
        let (workers, mut added) = mpsc::unbounded_channel::<Worker>();
        let started = supervisor.spawn_thread(Task::Planner, async move || {
            let indexed = RefCell::new(None);
            let workers = stream::poll_fn(|context| added.poll_recv(context));
            workers.for_each_concurrent(None, |worker| worker.run(&indexed)).await;
        });
        if let Err(error) = started {
            supervisor.fail(Task::Planner, error);
        }

        Self { workers, graph: watch::Sender::default() }
    }

    pub(super) fn add(&self, me: NodeKey, planner: CyclePlanner) -> GroupPlanner {
        let (jobs, queue) = mpsc::channel(QUEUE_CAPACITY);
        let private = watch::Sender::default();
        let worker = Worker {
            me,
            planner,
            jobs: queue,
            graph: self.graph.subscribe(),
            private: private.subscribe(),
            estimates_key: None,
        };

        // The supervisor reports a thread that has ended.
        let _ = self.workers.send(worker);
        GroupPlanner { jobs, private, is_overloaded: Cell::new(false) }
    }

    /// Takes the node's announced channels, and its graph if that was read anew.
    pub(super) fn set_graph(&self, graph: Option<PublicGraph>, public: BTreeSet<u64>) {
        self.graph.send_if_modified(|known| {
            if graph.is_none() && *known.public == public {
                return false;
            }

            known.version += 1;
            known.public = Arc::new(public);
            if let Some(PublicGraph { edges, names }) = graph {
                let aliases = names.into_iter();
                known.aliases = Arc::new(aliases.collect());
                known.edges = Arc::new(edges);
            }
            true
        });
    }
}

/// The handle through which a group sends jobs to its [`Worker`].
pub(super) struct GroupPlanner {
    jobs: mpsc::Sender<Job>,
    private: watch::Sender<Arc<PrivateGraph>>,
    is_overloaded: Cell<bool>,
}

impl GroupPlanner {
    fn submit(&self, job: impl FnOnce(&mut Worker, u64) + Send + 'static) {
        let span = tracing::Span::current();
        let job = move |worker: &mut Worker, now_s| span.in_scope(|| job(worker, now_s));

        // Only the first of consecutive dropped jobs causes a warning.
        let is_dropped = self.jobs.try_send(Box::new(job)).is_err();
        if !self.is_overloaded.replace(is_dropped) && is_dropped {
            tracing::warn!("the planner is overloaded, and drops jobs");
        }
    }

    /// Runs `job` on the thread, with the time in Unix seconds. An overloaded planner drops it.
    pub(super) fn query<T: Send + 'static, F: FnOnce(&mut Worker, u64) -> T + Send + 'static>(
        &self,
        job: F,
    ) -> oneshot::Receiver<T> {
        let (answer, answered) = oneshot::channel();
        self.submit(move |worker, now_s| _ = answer.send(job(worker, now_s)));
        answered
    }

    pub(super) fn set_private_graph(&self, private: PrivateGraph) {
        self.private.send_replace(Arc::new(private));
    }

    /// The other ends of a member's channels.
    pub(super) fn peers(
        &self,
        member: NodeKey,
        summary: &Summary,
    ) -> oneshot::Receiver<BTreeMap<ChannelId, NodeKey>> {
        let channels: Vec<ChannelId> =
            summary.channels.iter().map(|shared| shared.channel).collect();
        self.query(move |worker, _| {
            let with_peer = |channel| Some((channel, worker.planner.peer(member, channel)?));
            channels.into_iter().filter_map(with_peer).collect()
        })
    }

    pub(super) fn learn_balances(&self, member: NodeKey, summary: Summary) {
        self.submit(move |worker, now_s| worker.planner.learn_balances(member, &summary, now_s));
    }

    pub(super) fn learn_loans(&self, member: NodeKey, lending: Lending) {
        self.submit(move |worker, _| worker.planner.learn_loans(member, &lending));
    }

    pub(super) fn learn_summary(&self, member: NodeKey, summary: Summary) {
        self.submit(move |worker, now_s| worker.planner.learn_summary(member, &summary, now_s));
    }

    pub(super) fn learn_outcome(&self, cycle: Cycle, outcome: Outcome) {
        self.submit(move |worker, now_s| worker.planner.learn_outcome(&cycle, &outcome, now_s));
    }

    pub(super) fn set_stuck_cycles(&self, cycles: Vec<Attempt>, trusted: BTreeSet<NodeKey>) {
        self.submit(move |worker, _| {
            worker.planner.set_stuck_cycles(cycles);
            worker.planner.set_trusted(trusted);
        });
    }

    pub(super) fn learn_refused(&self, opener: NodeKey, refused: RefusedChannels) {
        self.submit(move |worker, now_s| {
            for channel in refused.channels() {
                worker.planner.learn_refused_channel(opener, *channel, now_s);
            }
        });
    }

    /// Exchanges balance estimates between this planner and the estimator of the node's own
    /// circular payments. The planner learns nothing about the channels of `foreign` nodes, which
    /// belong only to the node's other groups.
    pub(super) fn sync(&self, foreign: BTreeSet<NodeKey>) -> oneshot::Receiver<Calibration> {
        self.query(move |worker, now_s| worker.sync(&foreign, now_s))
    }

    /// For each of our channels, the bid in ppm that would pay for the cheapest cycle into it.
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
}

impl Worker {
    async fn run(mut self, indexed: &RefCell<Option<CachedGraph>>) {
        while let Some(first) = self.jobs.recv().await {
            self.take_turn(first, &mut indexed.borrow_mut());
            tokio::task::yield_now().await;
        }
    }

    /// Runs `first`, and then further queued jobs until [`TURN`] has passed. The planner holds the
    /// shared graph only during its turn.
    fn take_turn(&mut self, first: Job, indexed: &mut Option<CachedGraph>) {
        self.attach_graph(indexed);
        let started = Instant::now();
        first(self, clock::unix_ms() / 1_000);

        while started.elapsed() < TURN
            && let Ok(job) = self.jobs.try_recv()
        {
            if self.estimates_key != Some(self.graph_key()) {
                self.attach_graph(indexed);
            }
            job(self, clock::unix_ms() / 1_000);
        }

        let graph = self.planner.detach_graph();
        *indexed = self.estimates_key.clone().map(|key| CachedGraph { key, graph });
    }

    fn graph_key(&self) -> GraphKey {
        GraphKey { version: self.graph.borrow().version, private: self.private.borrow().clone() }
    }

    fn attach_graph(&mut self, indexed: &mut Option<CachedGraph>) {
        let key = self.graph_key();
        // The last graph is freed before the next is built.
        let last = indexed.take().filter(|last| last.key == key);
        let graph = last.map_or_else(|| self.index(&key.private), |last| last.graph);

        if self.estimates_key.as_ref() == Some(&key) {
            self.planner.attach_graph(graph);
        } else {
            self.planner.set_indexed_graph(graph, clock::unix_ms() / 1_000);
            self.estimates_key = Some(key);
        }
    }

    /// Indexes the public graph together with a group's private channels. A plan goes to all
    /// members, so the planner must know a private channel only by the name that the group uses for
    /// it, and not by its real id.
    fn index(&self, private: &PrivateGraph) -> IndexedGraph {
        let NodeGraph { edges, public, .. } = self.graph.borrow().clone();
        let me = self.me;
        let is_public = |edge: &&Edge| !edge.ends.contains(&me) || public.contains(&edge.id);

        let edges = edges.iter().filter(is_public).cloned().chain(private.edges()).collect();
        IndexedGraph::new(&PublicGraph { edges, ..PublicGraph::default() })
    }

    pub(super) fn sync(&mut self, foreign: &BTreeSet<NodeKey>, now_s: u64) -> Calibration {
        if let Err(error) = self.planner.sync_except(foreign, now_s) {
            tracing::debug!(%error, "the estimator's state was not saved");
        }
        self.planner.calibration()
    }

    /// Replaces the names of private channels in a route by the ids that the nodes know.
    pub(super) fn resolve(&self, hops: &mut [Hop]) {
        self.estimates_key.iter().for_each(|graph| graph.private.resolve(hops));
    }

    pub(super) fn describe(&self, cycle: &Cycle, now_s: u64) -> Route {
        let aliases = Arc::clone(&self.graph.borrow().aliases);
        let named = |key| (key, aliases.get(&key).cloned().unwrap_or_default());
        Route {
            senders: self.planner.nodes(cycle).into_iter().flatten().map(named).collect(),
            probabilities_ppm: self.planner.hop_probabilities_ppm(cycle, now_s),
            sources: self.planner.hop_sources(cycle, now_s),
        }
    }
}
