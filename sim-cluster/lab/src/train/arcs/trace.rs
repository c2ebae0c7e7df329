//! Trains the demand model on a user's graph and payment history (the trace), and scores its
//! forecasts on the last quarter of that history.
//!
//! A trace has payments and no routes, so each payment takes the route that a usual sender prefers.
//! Training starts from the shipped weights, and never sees the last quarter of the payments.

use super::balances::{LAYERS, log_uniform};
use super::demand::cross_entropy;
use super::module::Module;
use super::optimizer::{Schedule, State, adam};
use crate::train::group::routes::{Preference, forwarded_arcs};
use crate::train::group::world::Network;
use crate::train::{Error, Progress, ProgressFn, failure};
use debal_learn::gnn::demand::{DemandGnn, MODEL, from_counts};
use debal_learn::gnn::{Channel, Graph};
use debal_learn::model::ModelFile;
use debal_plan::topology::Topology;
use debal_plan::topology::random::stream;
use debal_protocol::cycles::demand::RoughCount;
use rand::RngExt as _;
use sim_cluster::cli::inputs::Payment;
use std::collections::BTreeMap;

/// The rate is lower than for random weights, because the shipped ones are already good.
pub(crate) const SCHEDULE: Schedule = Schedule { steps: 600, rate: 1e-3 };
/// The scored payments are the last of this many equal parts.
const PARTS: usize = 4;
/// The scored forwards are cut into this many periods. Each gives one sample for the confidence
/// intervals.
pub(crate) const PERIODS: usize = 10;
/// The fewest forwards in a scored period. Training needs as many as all periods together.
const MIN_PERIOD_FORWARDS: usize = 3;
/// The size limit of the graph, because each payment is routed over all of it.
const MAX_NODES: usize = 2_000;
/// The largest group, as in experiment B12.
const MAX_MEMBERS: usize = 256;

/// The forwards that the members have counted before a forecast.
#[derive(Clone, Copy)]
pub(crate) enum History {
    /// Only the most recent forwards, one for each arc on average, as in a new group.
    Short,
    /// All earlier forwards of the trace.
    Whole,
}

/// The source of a forecast.
#[derive(Clone, Copy)]
pub(crate) enum Method<'a> {
    Model(&'a DemandGnn),
    Counts,
    Uniform,
}

/// The forwards between the members of a network.
pub(crate) struct Forwards {
    /// The members and their channels, with parallel ones merged.
    graph: Graph,
    /// The arc of each forward, oldest first.
    arcs: Vec<usize>,
    /// The number of forwards that training may see.
    trained: usize,
}

/// The nodes that the topology marks as members, or all nodes if it has no such marks.
fn members(Topology { graph, members, .. }: &Topology) -> Vec<usize> {
    let is_member = |node: &usize| {
        members.as_ref().is_none_or(|keys| keys.contains(&graph.nodes[*node].pubkey))
    };
    (0..graph.nodes.len()).filter(is_member).collect()
}

/// The graph of `members`, in which a node is its position in that sorted list.
fn members_graph(topology: &Topology, members: &[usize]) -> Result<Graph, Error> {
    let mut capacities_msat = BTreeMap::<[u32; 2], u64>::new();
    for channel in &topology.graph.channels {
        if let [Ok(one), Ok(other)] = channel.ends.map(|end| members.binary_search(&end)) {
            let sum =
                capacities_msat.entry([one.min(other) as u32, one.max(other) as u32]).or_default();
            *sum = sum.saturating_add(channel.capacity_msat());
        }
    }

    let channel = |(ends, capacity_msat)| Channel { ends, capacity_msat, fees: [None; 2] };
    Graph::new(members.len() as u32, capacities_msat.into_iter().map(channel).collect())
        .map_err(failure)
}

impl Forwards {
    /// Routes `payments`, which must be in the order of their times.
    pub(crate) fn new(
        topology: &Topology,
        payments: &[Payment],
        on_progress: &mut ProgressFn<'_>,
    ) -> Result<Self, Error> {
        let nodes = topology.graph.nodes.len();
        let members = members(topology);
        if nodes > MAX_NODES || members.len() > MAX_MEMBERS {
            return Err(failure(format!(
                "the graph has {nodes} nodes and {} members, and may have {MAX_NODES} and \
                 {MAX_MEMBERS}; mark the members in the columns member1 and member2",
                members.len()
            )));
        }

        let graph = members_graph(topology, &members)?;
        let direction = |arc: usize| [members[graph.tail(arc)], members[graph.head(arc)]];
        let by_direction: BTreeMap<_, _> =
            (0..graph.arcs()).map(|arc| (direction(arc), arc)).collect();

        let network = Network::of_graph(&topology.graph);
        let total = payments.len();
        let mut arcs = Vec::new();
        let mut trained = 0;
        for (done, payment) in payments.iter().enumerate() {
            let ends = [payment.from, payment.to];
            let route = forwarded_arcs(&network, ends, payment.amount_msat, Preference::USUAL);
            let hops = route.map(|arc| [network.arcs[arc].from, network.arcs[arc].to]);
            arcs.extend(hops.filter_map(|hop| by_direction.get(&hop).copied()));

            if done < total - total / PARTS {
                trained = arcs.len();
            }
            on_progress(&Progress { stage: "routes", done, total, note: String::new() });
        }

        let forwards = Self { graph, arcs, trained };
        let needed = PERIODS * MIN_PERIOD_FORWARDS;
        if trained.min(forwards.scored()) < needed {
            return Err(failure(format!(
                "the trace has {trained} forwards between members to train on and {} to score, \
                 and needs {needed} of each. Payments below 10,000 sat and first hops do not count",
                forwards.scored()
            )));
        }
        Ok(forwards)
    }

    pub(crate) const fn trained(&self) -> usize {
        self.trained
    }

    pub(crate) const fn scored(&self) -> usize {
        self.arcs.len() - self.trained
    }

    /// The number of `forwards` on each arc.
    fn tally(&self, forwards: &[usize]) -> Vec<u32> {
        let mut counts = vec![0; self.graph.arcs()];
        forwards.iter().for_each(|arc| counts[*arc] += 1);
        counts
    }

    /// The counts that the members would publish for the last `length` forwards before `end`.
    fn published(&self, end: usize, length: usize) -> Vec<Option<u32>> {
        let counts = self.tally(&self.arcs[end.saturating_sub(length)..end]);
        counts.into_iter().map(|count| Some(RoughCount::new(count).payments())).collect()
    }

    /// Adapts the shipped model. Each step forecasts the forwards after a random moment from a
    /// history of a random length.
    pub(crate) fn train(
        &self,
        seed: u64,
        schedule: &Schedule,
        on_progress: &mut ProgressFn<'_>,
    ) -> Result<State, Error> {
        let shipped = ModelFile::read(MODEL).map_err(failure)?.tensors;
        let mut state =
            State::with_values(shipped.into_iter().flat_map(|tensor| tensor.values).collect());
        let module = Module::new(LAYERS, &state.values)?;

        let rng = &mut stream(seed, "demand of a trace", 0);
        for done in 1..=schedule.steps {
            let moment = rng.random_range(1..self.trained);
            let history = log_uniform(rng, 3.0, self.trained as f64) as usize;
            let future = &self.arcs[moment..self.trained.min(moment + self.scored())];
            let shares =
                self.tally(future).into_iter().map(|count| count as f32 / future.len() as f32);

            let loss =
                cross_entropy(&module, &self.graph, &self.published(moment, history), shares)?;
            adam(&mut state, module.gradient_of(&loss)?, schedule);
            module.set_weights(&state.values)?;
            on_progress(&Progress {
                stage: "steps",
                done,
                total: schedule.steps,
                note: String::new(),
            });
        }
        Ok(state)
    }

    /// For each scored period, the mean log loss of its forwards' arcs, in nats. The forecast knows
    /// only the forwards before the period.
    pub(crate) fn log_losses(
        &self,
        method: Method<'_>,
        history: History,
    ) -> Result<Vec<f64>, Error> {
        let start_of = |period: usize| self.trained + period * self.scored() / PERIODS;
        let length = match history {
            History::Short => self.graph.arcs(),
            History::Whole => usize::MAX,
        };

        let log_loss = |period: usize| {
            let counts = self.published(start_of(period), length);
            let forecast = match method {
                Method::Model(model) => model
                    .predict(&self.graph, &counts)
                    .map_err(|_| failure("the model's output is not finite"))?,
                Method::Counts => from_counts(&counts),
                Method::Uniform => vec![1.0; counts.len()],
            };

            let total: f64 = forecast.iter().sum();
            let forwards = &self.arcs[start_of(period)..start_of(period + 1)];
            let losses = forwards.iter().map(|arc| -(forecast[*arc] / total).ln());
            Ok(losses.sum::<f64>() / forwards.len() as f64)
        };
        (0..PERIODS).map(log_loss).collect()
    }
}
