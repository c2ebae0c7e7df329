//! Runs one rebalancing request with a given method, and measures the result from the network's
//! balances.
//!
//! Every method starts from the same balances, and knows nothing of an earlier one.
//!
//! An *arc* is one direction of a channel, and `arc ^ 1` is the opposite one.

use super::broken;
use crate::benchmarks::BenchError;
use debal_rebalance::engine::Outcome;
use debal_rebalance::engine::Payer;
use debal_rebalance::engine::journal::PaymentJournal;
use debal_rebalance::engine::simulated::Network;
use debal_rebalance::search::graph::RoutingGraph;
use debal_rebalance::search::session::{PaymentAttempt, RunState, Session};
use debal_rebalance::search::targets::{IndexedSnapshot, NamedRequest, RequestedAmount, Role};

/// An arbitrary time. No estimate decays within a run.
pub const NOW_S: u64 = 1_800_000_000;

/// A request to bring our channels to half their capacity. Each channel is given by the arc that
/// leaves our node.
pub struct Job<'a> {
    pub network: &'a Network,
    pub request: NamedRequest,
    /// The arcs of the channels that have more than half.
    pub full: Vec<u32>,
    /// The arcs of the channels to refill.
    pub drained: Vec<u32>,
}

/// The measurements of one run.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Measurement {
    /// The total by which the channels to refill were below half at the start.
    pub requested_sat: f64,
    /// The part of the request that has been refilled. Any excess over half does not count.
    pub sat: f64,
    pub fee_msat: f64,
    pub htlcs: f64,
    pub payments: f64,
    /// The total amount of the payments.
    pub paid_sat: f64,
    pub seconds: f64,
}

/// Totals that are read before and after a run. Their differences are its measurements.
struct Totals {
    need_sat: f64,
    sendable_msat: f64,
    htlcs: f64,
    busy_s: f64,
}

/// Reads the node as `debal rebalance` does.
pub async fn read(network: &Network) -> Result<IndexedSnapshot, BenchError> {
    let all = tokio::try_join!(network.info(), network.channels(), network.graph());
    let (info, channels, graph) = all.map_err(broken)?;
    Ok(IndexedSnapshot::new((info, channels, &graph), Default::default(), NOW_S))
}

impl<'a> Job<'a> {
    /// The request of `--to-half` for the channels in `to`, or for all drained ones if that is
    /// empty.
    pub fn new(
        network: &'a Network,
        snapshot: &IndexedSnapshot,
        to: Vec<String>,
        max_ppm: u64,
    ) -> Result<Self, BenchError> {
        let request = NamedRequest {
            from: vec![],
            to,
            avoid: vec![],
            aim: RequestedAmount::Share(50),
            max_ppm,
        };
        let assignments =
            snapshot.assign_roles(&request).map_err(|failure| broken(failure.message))?;

        let arcs = |role| {
            assignments
                .iter()
                .filter(move |assignment| assignment.role == role)
                .filter_map(|assignment| assignment.arc)
        };
        let drained = arcs(Role::To).map(|arc| arc ^ 1).collect();
        Ok(Self { network, request, full: arcs(Role::From).collect(), drained })
    }

    /// The arcs that leave our node.
    pub fn ours(&self) -> impl Iterator<Item = u32> {
        let graph = self.network.routing_graph();
        graph.entering(graph.me()).iter().map(|arc| arc ^ 1)
    }

    pub fn peer(&self, arc: u32) -> Option<u32> {
        self.network.routing_graph().arc(arc).map(|arc| arc.to)
    }

    pub fn capacity(&self, arc: u32) -> u64 {
        self.network.routing_graph().arc(arc).map_or(0, |arc| arc.capacity_sat)
    }

    pub fn sendable_msat(&self, arc: u32) -> u64 {
        self.network.balances(|all| all.get(arc as usize).copied().unwrap_or(0))
    }

    /// The local balance in sat, including the reserve of 1 %.
    pub fn local(&self, arc: u32) -> u64 {
        self.sendable_msat(arc) / 1_000 + self.capacity(arc) / 100
    }

    /// The amount in sat by which the local balance is below half.
    pub fn need(&self, arc: u32) -> u64 {
        (self.capacity(arc) / 2).saturating_sub(self.local(arc))
    }

    /// The amount in sat by which the local balance is above half.
    pub fn spare(&self, arc: u32) -> u64 {
        self.local(arc).saturating_sub(self.capacity(arc) / 2)
    }

    /// Measures a method, which returns the amounts that it has paid, and then restores the
    /// balances.
    pub async fn measure(
        &self,
        method: impl Future<Output = Result<Vec<u64>, BenchError>>,
    ) -> Result<Measurement, BenchError> {
        let balances = self.network.sendable();
        let before = self.totals();
        let paid = method.await?;
        let after = self.totals();
        self.network.balances(|all| all.copy_from_slice(&balances));

        Ok(Measurement {
            requested_sat: before.need_sat,
            sat: before.need_sat - after.need_sat,
            fee_msat: before.sendable_msat - after.sendable_msat,
            htlcs: after.htlcs - before.htlcs,
            payments: paid.len() as f64,
            paid_sat: paid.iter().sum::<u64>() as f64,
            seconds: after.busy_s - before.busy_s,
        })
    }

    fn totals(&self) -> Totals {
        Totals {
            need_sat: self.drained.iter().map(|arc| self.need(*arc)).sum::<u64>() as f64,
            sendable_msat: self.ours().map(|arc| self.sendable_msat(arc)).sum::<u64>() as f64,
            htlcs: self.network.attempts() as f64,
            busy_s: self.network.busy().as_secs_f64(),
        }
    }

    /// Runs `debal rebalance`. It takes the graph from `snapshot`, and puts it back afterwards.
    pub async fn debal(&self, snapshot: &mut IndexedSnapshot) -> Result<Measurement, BenchError> {
        let assignments =
            snapshot.assign_roles(&self.request).map_err(|failure| broken(failure.message))?;
        let goal = snapshot.search_goal(&self.request, &assignments);
        let height = snapshot.info.height;
        let graph = std::mem::take(&mut snapshot.graph);
        let beliefs = snapshot.beliefs.clone();
        let start = RunState { graph, beliefs, goal, now_s: NOW_S, height, ..RunState::default() };

        let work = async {
            let mut journal = PaymentJournal::default();
            let mut on_attempt = |_: &RoutingGraph, _: &PaymentAttempt| {};
            let mut session = Session::new(
                Some(debal_rebalance::search::RunNode::new(self.network)),
                &mut journal,
                &mut on_attempt,
                start,
            );

            session.run().await.map_err(broken)?;
            let (state, attempts, _) = session.finish();
            snapshot.graph = state.graph;
            let paid =
                attempts.iter().filter(|attempt| matches!(attempt.outcome, Outcome::Paid(_)));
            Ok(paid.map(|attempt| attempt.sat).collect())
        };
        self.measure(work).await
    }
}
