//! A simulated group, on the product's own managers, participants and planner. B11 and B12 measure
//! it, and the GNN's training takes its networks and routes.

use debal_types::NodeKey;
pub(crate) mod announced_limits;
pub(crate) mod balancing;
pub(crate) mod demand;
pub(crate) mod history;
pub(crate) mod manager;
mod rebates;
pub(crate) mod routes;
pub(crate) mod run;
pub(crate) mod tally;
pub(crate) mod world;

use debal_rebalance::group::{CyclePlanner, Prior};
use world::World;

pub(crate) const DAY_S: u64 = 86_400;
pub(crate) const EPOCH_S: u64 = 600;
pub(crate) const START_S: u64 = 1_800_000_000;
/// The default of `caps.cycles_per_plan`.
pub(crate) const CYCLES_PER_PLAN: usize = 32;
/// Plans of one lone rebalance, at most.
pub(crate) const PLANS: u64 = 100;

/// A planner that knows the graph and nothing else. Its key is no node's.
pub(crate) fn blank(world: &World<'_>, prior: Prior) -> CyclePlanner {
    let mut planner = CyclePlanner::new(NodeKey([3; 33]), None).with_prior(prior);
    planner.set_graph(&world.network.graph, START_S);
    planner
}
