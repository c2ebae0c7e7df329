//! Runs experiment B11's models of other tools (the *rivals*) on the simulated node of experiment
//! B9, so that both experiments compare DEBAL with the same rivals.
//!
//! Each call converts the node's network to B11's types, runs the model, and copies the balances
//! back.

use super::cheapest::{self, MIN_SAT, Order};
use super::rivals::{LndgTargets, Rival};
use super::world::{STEP_S, is_due};
use crate::train::group::DAY_S;
use crate::train::group::history::History;
use crate::train::group::world::{Arc, Network, World, channel};
use debal_fees::state::{FailedForward, Forward};
use debal_rebalance::engine::node::PublicGraph;
use debal_rebalance::engine::simulated;
use debal_rebalance::search::graph::{self, Edge, RoutingGraph};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// Each end of a simulated channel keeps 1 % of the capacity as its reserve.
const RESERVE_MSAT_PER_SAT: u64 = 10;

/// The fee rates of a node's open channels in ppm, by channel id.
pub type FeeRates = BTreeMap<u64, u64>;

/// A node that runs another tool instead of DEBAL.
pub struct RivalNode {
    rival: Rival,
    /// If false, the tool only sets fees.
    pub rebalances: bool,
}

/// Converts `network` to a world of B11. A channel of the node that is missing from `rates` is
/// closed, and no route passes through its peer.
fn world(network: &simulated::Network, rates: &FeeRates) -> World<'static> {
    let routing = network.routing_graph();
    let me = routing.me() as usize;
    let mut arcs = Vec::new();
    let mut leaving = vec![Vec::new(); routing.nodes()];
    let mut closed_peers = Vec::new();

    for (number, public) in routing.arcs().iter().enumerate() {
        let mut arc = Arc {
            from: public.from as usize,
            to: public.to as usize,
            capacity_sat: public.capacity_sat,
            reserve_msat: public.capacity_sat * RESERVE_MSAT_PER_SAT,
            policy: public.policy,
        };
        if arc.from != me {
            leaving[arc.from].push(number);
        } else if let Some(ppm) = rates.get(&public.id) {
            arc.policy.ppm = *ppm;
            leaving[me].push(number);
        } else {
            closed_peers.push(arc.to);
        }
        arcs.push(arc);
    }

    for peer in closed_peers {
        leaving[peer].clear();
    }

    let balances = network.sendable().into_iter().zip(&arcs);
    let local_msat =
        balances.map(|(sendable_msat, arc)| sendable_msat + arc.reserve_msat).collect();

    let edges =
        routing.arcs().as_chunks().0.iter().map(|directions| edge(routing, directions)).collect();
    let graph = PublicGraph { edges, names: Vec::new() };
    let network = Cow::Owned(Network { name: String::new(), arcs, leaving, graph });
    World { network, members: vec![me], local_msat }
}

fn edge(routing: &RoutingGraph, [there, back]: &[graph::Arc; 2]) -> Edge {
    Edge {
        id: there.id,
        capacity_sat: there.capacity_sat,
        ends: [routing.key(there.from), routing.key(there.to)],
        policies: [Some(there.policy), Some(back.policy)],
    }
}

/// Converts the node's forwards to a history with the channel ids of B11.
fn history(routing: &RoutingGraph, forwards: &[Forward], failed: &[FailedForward]) -> History {
    let id = |own_id: u64| {
        routing.leaving(own_id, routing.me()).map_or(u64::MAX, |arc| channel(arc as usize).0)
    };
    let mut history = History::default();
    history.forwards.extend(forwards.iter().map(|forward| Forward {
        chan_id_in: id(forward.chan_id_in),
        chan_id_out: id(forward.chan_id_out),
        ..*forward
    }));
    history.failed.extend(
        failed.iter().map(|htlc| FailedForward { chan_id_out: id(htlc.chan_id_out), ..*htlc }),
    );
    history
}

impl RivalNode {
    /// The model of LNDg.
    #[must_use]
    pub const fn lndg() -> Self {
        Self { rival: Rival::LNDG, rebalances: true }
    }

    /// The model of LNDg's rebalancer at fixed fees. `marked` holds the node's outgoing arcs
    /// (channel directions) that the operator has enabled for refilling.
    #[must_use]
    pub const fn lndg_rebalancer(targets: LndgTargets, marked: BTreeSet<usize>) -> Self {
        Self { rival: Rival::Lndg { marked, targets, sets_fees: false }, rebalances: true }
    }

    /// The model of proportional fees with a fee-ratio rebalancer.
    #[must_use]
    pub const fn proportional() -> Self {
        Self { rival: Rival::Proportional, rebalances: true }
    }

    /// Changes `rates` and rebalances, if the tool is due. Call it every hour, with the records of
    /// at least a week, oldest first.
    pub fn run(
        &mut self,
        network: &simulated::Network,
        rates: &mut FeeRates,
        forwards: &[Forward],
        failed: &[FailedForward],
        now_s: u64,
    ) {
        if !is_due(now_s, STEP_S) {
            return;
        }

        let routing = network.routing_graph();
        let me = routing.me() as usize;
        let mut world = world(network, rates);
        // Only LNDg reads the forwards, once a day.
        let history = is_due(now_s, DAY_S).then(|| history(routing, forwards, failed));
        self.rival.set_fees(&mut world, me, &history.unwrap_or_default(), now_s);
        if self.rebalances {
            self.rival.rebalance(&mut world, me, now_s);
        }

        for arc in world.network.leaving[me].iter().copied() {
            rates.insert(routing.arcs()[arc].id, world.network.arcs[arc].policy.ppm);
        }
        copy_balances(&world, network);
    }
}

fn copy_balances(world: &World<'_>, network: &simulated::Network) {
    network.balances(|sendable_msat| {
        for (arc, msat) in sendable_msat.iter_mut().enumerate() {
            *msat = world.spendable_msat(arc);
        }
    });
}

/// One rebalance by the rivals' rebalancer, which sees all balances. Channels are given by the arcs
/// that leave the node.
pub struct Purchase<'a> {
    /// The channel to refill.
    pub target: usize,
    /// The channels that may be emptied for it.
    pub sources: &'a [usize],
    /// The amount to move into `target`. A payment for less than `MIN_SAT` is raised to that.
    pub sat: u64,
    /// The highest fee rate to pay for it.
    pub max_ppm: u64,
}

impl Purchase<'_> {
    /// Moves as much of the amount as the routes within `max_ppm` can carry.
    pub fn pay(&self, network: &simulated::Network, rates: &FeeRates) {
        let me = network.routing_graph().me() as usize;
        let mut world = world(network, rates);
        let wanted_sat = world.local_sat(self.target) + self.sat;

        let order = |world: &World<'_>, arc: usize| {
            let lacking_sat = wanted_sat.saturating_sub(world.local_sat(arc));
            let mut order = Order { max_ppm: self.max_ppm, ..Order::default() };
            if arc == self.target && lacking_sat > 0 {
                order.receive_sat = lacking_sat.max(MIN_SAT);
            } else if self.sources.contains(&arc) {
                order.spare_sat = world.spendable_msat(arc) / 1_000;
            }
            order
        };
        while cheapest::pay(&mut world, me, order).is_some() {}
        copy_balances(&world, network);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::train::group::START_S;

    /// A full channel to `a`, an empty one to `b`, and a route between them for 100 ppm in all.
    fn triangle() -> simulated::Network {
        let text = "network triangle
            me a 1000000 900000 0 500 0 0 0 0
            me b 1000000 100000 0 500 0 0 50 0
            a b 10000000 5000000 0 50 0 0 50 0";
        simulated::Network::new(&simulated::read(text)[0].1)
    }

    fn own_arcs(network: &simulated::Network) -> impl Iterator<Item = (usize, u64)> {
        let routing = network.routing_graph();
        let arcs = routing.arcs().iter().enumerate();
        arcs.filter(|(_, arc)| arc.from == routing.me()).map(|(number, arc)| (number, arc.id))
    }

    fn own_sat(network: &simulated::Network) -> Vec<u64> {
        own_arcs(network).map(|(arc, _)| network.sendable()[arc] / 1_000).collect()
    }

    #[test]
    fn the_proportional_rival_prices_by_balance_and_pays_for_its_rebalance() {
        let network = triangle();
        let total_msat: u64 = network.sendable().iter().sum();
        assert_eq!(own_sat(&network), [887_000, 87_000]);
        let mut rates: FeeRates = own_arcs(&network).map(|(_, id)| (id, 500)).collect();
        RivalNode::proportional().run(&network, &mut rates, &[], &[], START_S);
        assert_eq!(rates.into_values().collect::<Vec<_>>(), [295, 1_815]);
        assert_eq!(own_sat(&network), [490_000, 483_960]);
        assert_eq!(network.sendable().iter().sum::<u64>(), total_msat);
    }

    #[test]
    fn a_rival_does_not_use_a_closed_channel() {
        let network = triangle();
        let mut rates: FeeRates = own_arcs(&network).skip(1).map(|(_, id)| (id, 500)).collect();
        RivalNode::proportional().run(&network, &mut rates, &[], &[], START_S);
        assert_eq!(rates.into_values().collect::<Vec<_>>(), [1_815]);
        assert_eq!(own_sat(&network), [887_000, 87_000]);
    }
}
