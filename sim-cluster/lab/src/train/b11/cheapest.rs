//! The rebalancer of every node that does not run DEBAL.
//!
//! It sees all balances, so it finds the cheapest cycle that has liquidity and never fails an HTLC.
//! No real tool can do that. An *arc* is one direction of a channel, and `arc ^ 1` is the opposite
//! one.

use super::traffic::{Hops, price, sent_msat};
use crate::train::group::world::World;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The smallest amount for which a channel takes part in a cycle.
pub(super) const MIN_SAT: u64 = 50_000;
/// Base fees are compared as a rate of this amount.
const TYPICAL_SAT: u64 = 300_000;
/// A small cost for each hop, so that the shorter of two routes with equal fees wins.
const HOP_PPM: u64 = 2;

/// How much a node wants to move into or out of one channel.
#[derive(Clone, Copy, Default)]
pub(super) struct Order {
    pub(super) receive_sat: u64,
    /// The highest rate that the node pays for `receive_sat`.
    pub(super) max_ppm: u64,
    /// The amount that the channel can give as a source.
    pub(super) spare_sat: u64,
}

/// The cost of a hop in the search: its fees as a rate, and [`HOP_PPM`].
fn hop_cost_ppm(world: &World<'_>, arc: usize) -> u64 {
    let policy = &world.network.arcs[arc].policy;
    policy.ppm + policy.base_msat * 1_000 / TYPICAL_SAT + HOP_PPM
}

fn has_liquidity(world: &World<'_>, arc: usize) -> bool {
    world.spendable_msat(arc) >= MIN_SAT * 1_000
}

/// Finds the cycle whose cost is furthest below the `max_ppm` of the channel that it refills, and
/// returns its arcs. `orders` has an entry for each arc that leaves `node`.
fn route(world: &World<'_>, node: usize, orders: &[Order]) -> Option<Vec<usize>> {
    let network = &*world.network;

    // Indexed by peer: the most that a route to it may cost, and the arc from it back to us.
    let mut targets = vec![None; network.leaving.len()];
    let mut queue = BinaryHeap::new();
    for (arc, order) in network.leaving[node].iter().copied().zip(orders) {
        if order.receive_sat >= MIN_SAT && has_liquidity(world, arc ^ 1) {
            let left_ppm = order.max_ppm.saturating_sub(hop_cost_ppm(world, arc ^ 1));
            targets[network.arcs[arc].to] = Some((left_ppm, arc ^ 1));
        } else if order.spare_sat >= MIN_SAT {
            queue.push(Reverse((0, arc)));
        }
    }

    let bound_ppm = targets.iter().flatten().map(|(left_ppm, _)| *left_ppm).max()?;
    // Dijkstra's search from all sources. `margin_ppm` is the best saving found so far.
    let mut costs_ppm = vec![bound_ppm; network.leaving.len()];
    costs_ppm[node] = 0;
    let mut reached_by = vec![None; network.leaving.len()];
    let mut margin_ppm = 0;
    let mut last_hop = None;

    while let Some(Reverse((cost_ppm, arc))) = queue.pop() {
        let here = network.arcs[arc].to;
        if cost_ppm + margin_ppm >= bound_ppm {
            break;
        }
        if reached_by[here].is_some() {
            continue;
        }

        reached_by[here] = Some(arc);
        if let Some((left_ppm, last)) = targets[here]
            && left_ppm > cost_ppm + margin_ppm
        {
            margin_ppm = left_ppm - cost_ppm;
            last_hop = Some(last);
        }

        for next in network.leaving[here].iter().copied() {
            let longer_ppm = cost_ppm + hop_cost_ppm(world, next);
            let to = network.arcs[next].to;
            if longer_ppm < costs_ppm[to] && has_liquidity(world, next) {
                costs_ppm[to] = longer_ppm;
                queue.push(Reverse((longer_ppm, next)));
            }
        }
    }

    let before = |arc: &usize| reached_by[network.arcs[*arc].from];
    let mut route: Vec<usize> = std::iter::successors(Some(last_hop?), before).collect();
    route.reverse();
    Some(route)
}

/// Sends one circular payment, if any is worth its price. `order` returns the [`Order`] for each of
/// the node's arcs.
pub(super) fn pay(
    world: &mut World<'_>,
    node: usize,
    order: impl Fn(&World<'_>, usize) -> Order,
) -> Option<Hops> {
    let orders: Vec<Order> =
        world.network.leaving[node].iter().map(|arc| order(world, *arc)).collect();
    let route = route(world, node, &orders)?;

    let spare_sat = order(world, *route.first()?).spare_sat;
    let receive_sat = order(world, route.last()? ^ 1).receive_sat;
    let spendable_sat = route.iter().map(|arc| world.spendable_msat(*arc) / 1_000);
    let carried_sat = spendable_sat.fold(spare_sat, u64::min);

    let priced = |sat| price(&world.network, &route, sat, |arc| world.network.arcs[arc].policy.ppm);
    // The earlier hops also carry the fees.
    let fee_sat = sent_msat(&priced(carried_sat)).div_ceil(1_000) - carried_sat;
    let hops = priced(receive_sat.min(carried_sat.checked_sub(fee_sat)?));
    world.send(&hops).is_none().then_some(hops)
}
