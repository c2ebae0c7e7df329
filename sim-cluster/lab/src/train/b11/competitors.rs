//! Simulates the routing nodes that compete with the members in experiment B11 under
//! `--world hard`. They adapt their fees, and some of them rebalance.
//!
//! A *candidate* is a node that can be made a member. An *arc* is one direction of a channel.

use super::WEEK_S;
use super::cheapest::{self, Order};
use super::traffic::Traffic;
use super::world::{STEP_S, is_due};
use crate::train::group::DAY_S;
use crate::train::group::history::Volume;
use crate::train::group::world::{Network, World};
use debal_plan::topology::random::stream;
use rand::RngExt;

/// The shares of the non-candidates that set fees by volume and by balance. The rest keep theirs.
const BY_VOLUME_SHARE: f64 = 0.35;
const BY_BALANCE_SHARE: f64 = 0.35;
/// The share of the nodes with either policy that also rebalance.
const REBALANCING_SHARE: f64 = 0.4;
const BY_BALANCE_EVERY_S: u64 = 6 * 3_600;
const PAYMENTS_PER_DAY: usize = 6;
/// A channel is in demand if its weekly volume exceeds this.
const IN_DEMAND_SAT: f64 = 50_000.0;

#[derive(Clone, Copy)]
enum FeePolicy {
    ByVolume,
    ByBalance,
}

struct Competitor {
    node: usize,
    fees: FeePolicy,
    rebalances: bool,
}

#[derive(Default)]
pub(super) struct Competitors {
    nodes: Vec<Competitor>,
    /// Indexed by arc: its rate in the graph file.
    listed_ppm: Vec<u64>,
}

/// The next rate in ppm under [`FeePolicy::ByVolume`]: higher while a channel is in demand, and
/// lower after three days without a sale.
fn rate_by_volume(world: &World<'_>, arc: usize, volume: &Volume, now_s: u64) -> f64 {
    let channel = &world.network.arcs[arc];
    let factor = if world.local_share(arc) < 0.1 {
        if volume.week_sold_sat + volume.week_failed_sat > IN_DEMAND_SAT { 1.05 } else { 1.0 }
    } else if volume.day_sold_sat > 0.03 * channel.capacity_sat as f64 {
        1.1
    } else if now_s - volume.last_sale_s >= 3 * DAY_S {
        0.95
    } else {
        1.0
    };
    (channel.policy.ppm as f64 * factor).clamp(10.0, 5_000.0)
}

/// How a competitor rebalances one channel. A channel that is in demand is refilled to 30 %, for at
/// most half its fee rate. Any balance above half the capacity can pay for refills.
fn order(world: &World<'_>, arc: usize, volume: &Volume) -> Order {
    let channel = &world.network.arcs[arc];
    let target_sat =
        if volume.week_sold_sat > IN_DEMAND_SAT { channel.capacity_sat * 3 / 10 } else { 0 };
    Order {
        receive_sat: target_sat.saturating_sub(world.local_sat(arc)),
        max_ppm: channel.policy.ppm / 2,
        spare_sat: world.local_sat(arc).saturating_sub(channel.capacity_sat / 2),
    }
}

/// Decays the weekly sums by one step, and resets the daily sum once a day.
fn decay_volumes(volumes: &mut [Volume], now_s: u64) {
    let kept = (-(STEP_S as f64) / WEEK_S as f64).exp();
    for volume in volumes {
        volume.week_sold_sat *= kept;
        volume.week_failed_sat *= kept;
        if is_due(now_s, DAY_S) {
            volume.day_sold_sat = 0.0;
        }
    }
}

impl Competitors {
    /// All candidates set their fees by volume, so a member starts with rates that fit the demand.
    pub(super) fn new(network: &Network, candidates: &[usize], seed: u64) -> Self {
        let rng = &mut stream(seed, "b11 competitors", 0);
        let draw = |node: usize| {
            let policy_draw: f64 = rng.random();
            let rebalances = rng.random_bool(REBALANCING_SHARE);
            let fees = if candidates.contains(&node) || policy_draw < BY_VOLUME_SHARE {
                FeePolicy::ByVolume
            } else if policy_draw < BY_VOLUME_SHARE + BY_BALANCE_SHARE {
                FeePolicy::ByBalance
            } else {
                return None;
            };
            Some(Competitor { node, fees, rebalances })
        };

        Self {
            nodes: (0..network.leaving.len()).filter_map(draw).collect(),
            listed_ppm: network.arcs.iter().map(|arc| arc.policy.ppm).collect(),
        }
    }

    /// The next rate in ppm under [`FeePolicy::ByBalance`], from a quarter of the listed rate when
    /// full to four times when empty. `None` if it would change by a tenth or less.
    fn rate_by_balance(&self, world: &World<'_>, arc: usize) -> Option<f64> {
        let middle_ppm = self.listed_ppm[arc].clamp(50, 1_500) as f64;
        let ppm = middle_ppm * 16_f64.powf(0.5 - world.local_share(arc));
        let present_ppm = world.network.arcs[arc].policy.ppm as f64;
        ((ppm - present_ppm).abs() > 0.1 * present_ppm).then_some(ppm)
    }

    /// Sets the competitors' fees and rebalances them, at the start of a step. The `members` no
    /// longer follow these policies.
    pub(super) fn act(
        &self,
        world: &mut World<'_>,
        traffic: &mut Traffic,
        members: &[usize],
        now_s: u64,
    ) {
        let active = || self.nodes.iter().filter(|other| !members.contains(&other.node));
        // Shifts each node's clock, so that the nodes do not all act in the same step.
        let own_time_s = |node: usize| now_s + node as u64 * STEP_S;

        for Competitor { node, fees, .. } in active() {
            for arc in world.network.leaving[*node].clone() {
                let ppm = match fees {
                    FeePolicy::ByVolume if is_due(now_s, DAY_S) => {
                        Some(rate_by_volume(world, arc, &traffic.histories.volumes[arc], now_s))
                    }
                    FeePolicy::ByBalance if is_due(own_time_s(*node), BY_BALANCE_EVERY_S) => {
                        self.rate_by_balance(world, arc)
                    }
                    _ => None,
                };
                if let Some(ppm) = ppm {
                    world.set_fee(arc, ppm.round() as u64);
                }
            }
        }

        decay_volumes(&mut traffic.histories.volumes, now_s);

        for other in active().filter(|other| other.rebalances) {
            if !is_due(own_time_s(other.node), DAY_S) {
                continue;
            }
            for _ in 0..PAYMENTS_PER_DAY {
                let volumes = &traffic.histories.volumes;
                let order = |world: &World<'_>, arc: usize| order(world, arc, &volumes[arc]);
                let Some(hops) = cheapest::pay(world, other.node, order) else { break };
                traffic.settle(&world.network, &hops, now_s);
            }
        }
    }
}
