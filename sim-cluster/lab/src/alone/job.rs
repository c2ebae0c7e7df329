//! One wish on one network, and what a method made of it, read from the network's balances.
//!
//! Every method begins with the same balances and knows nothing of an earlier one.

use super::broken;
use crate::benchmarks::BenchError;
use debal_rebalance::engine::Outcome;
use debal_rebalance::engine::Payer;
use debal_rebalance::engine::journal::PaymentJournal;
use debal_rebalance::engine::simulated::Network;
use debal_rebalance::search::graph::RoutingGraph;
use debal_rebalance::search::session::{Session, Start, Try};
use debal_rebalance::search::targets::{Aim, NamedRequest, Read, Role};

/// Any time will do: nothing fades within a run.
pub const NOW_S: u64 = 1_800_000_000;

/// Channels that are to come to half. Directions are those that leave our node.
pub struct Job<'a> {
    pub network: &'a Network,
    pub ask: NamedRequest,
    pub full: Vec<u32>,
    pub drained: Vec<u32>,
}

/// What a method reached. What overshoots half does not count.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Reached {
    pub wished_sat: f64,
    pub sat: f64,
    pub fee_msat: f64,
    pub htlcs: f64,
    pub payments: f64,
    /// All that its payments carried.
    pub paid_sat: f64,
    pub seconds: f64,
}

/// What `debal rebalance` reads of a node.
pub async fn read(network: &Network) -> Result<Read, BenchError> {
    let all = tokio::try_join!(network.info(), network.channels(), network.graph());
    let (info, channels, graph) = all.map_err(broken)?;
    Ok(Read::new((info, channels, &graph), Default::default(), NOW_S))
}

impl<'a> Job<'a> {
    /// `--to-half`, for the channels in `to`, or for all drained ones.
    pub fn new(
        network: &'a Network,
        read: &Read,
        to: Vec<String>,
        max_ppm: u64,
    ) -> Result<Self, BenchError> {
        let ask = NamedRequest { from: vec![], to, avoid: vec![], aim: Aim::Share(50), max_ppm };
        let places = read.places(&ask).map_err(|failure| broken(failure.message))?;
        let arcs = |role| places.iter().filter(move |it| it.role == role).filter_map(|it| it.arc);
        let drained = arcs(Role::To).map(|arc| arc ^ 1).collect();
        Ok(Self { network, ask, full: arcs(Role::From).collect(), drained })
    }

    pub fn ours(&self) -> impl Iterator<Item = u32> {
        let map = self.network.map();
        map.entering(map.me()).iter().map(|arc| arc ^ 1)
    }

    pub fn peer(&self, arc: u32) -> Option<u32> {
        self.network.map().arc(arc).map(|arc| arc.to)
    }

    pub fn capacity(&self, arc: u32) -> u64 {
        self.network.map().arc(arc).map_or(0, |arc| arc.capacity_sat)
    }

    pub fn sendable_msat(&self, arc: u32) -> u64 {
        self.network.balances(|all| all.get(arc as usize).copied().unwrap_or(0))
    }

    /// With the reserve, sat.
    pub fn local(&self, arc: u32) -> u64 {
        self.sendable_msat(arc) / 1_000 + self.capacity(arc) / 100
    }

    pub fn need(&self, arc: u32) -> u64 {
        (self.capacity(arc) / 2).saturating_sub(self.local(arc))
    }

    pub fn spare(&self, arc: u32) -> u64 {
        self.local(arc).saturating_sub(self.capacity(arc) / 2)
    }

    /// Lets a method work, which answers with the amounts it paid, and restores the balances.
    pub async fn measure(
        &self,
        method: impl Future<Output = Result<Vec<u64>, BenchError>>,
    ) -> Result<Reached, BenchError> {
        let now = || {
            [
                self.drained.iter().map(|arc| self.need(*arc)).sum::<u64>() as f64,
                self.ours().map(|arc| self.sendable_msat(arc)).sum::<u64>() as f64,
                self.network.attempts() as f64,
                self.network.busy().as_secs_f64(),
            ]
        };
        let (balances, [wished_sat, had, htlcs_before, began]) = (self.network.sendable(), now());
        let paid = method.await?;
        let [left, has, htlcs, ended] = now();
        self.network.balances(|all| all.copy_from_slice(&balances));
        Ok(Reached {
            wished_sat,
            sat: wished_sat - left,
            fee_msat: had - has,
            htlcs: htlcs - htlcs_before,
            payments: paid.len() as f64,
            paid_sat: paid.iter().sum::<u64>() as f64,
            seconds: ended - began,
        })
    }

    /// `debal rebalance`, after it has read the node; the map is only borrowed from `read`.
    pub async fn debal(&self, read: &mut Read) -> Result<Reached, BenchError> {
        let places = read.places(&self.ask).map_err(|failure| broken(failure.message))?;
        let (wish, height) = (read.wish(&self.ask, &places), read.info.height);
        let map = std::mem::take(&mut read.map);
        let beliefs = read.beliefs.clone();
        let start = Start { map, beliefs, wish, now_s: NOW_S, height, ..Start::default() };
        let work = async {
            let (mut journal, mut tell) =
                (PaymentJournal::default(), |_: &RoutingGraph, _: &Try| {});
            let mut session = Session::on(
                Some(debal_rebalance::search::RunNode::new(self.network)),
                &mut journal,
                &mut tell,
                start,
            );
            session.run().await.map_err(broken)?;
            let (now, tries, _) = session.finish();
            read.map = now.map;
            let paid = tries.iter().filter(|one| matches!(one.outcome, Outcome::Paid(_)));
            Ok(paid.map(|one| one.sat).collect())
        };
        self.measure(work).await
    }
}
