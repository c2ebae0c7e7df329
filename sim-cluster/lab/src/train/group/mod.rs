//! A simulated group that runs the product's own managers, participants and planner. B11 and B12
//! measure it, and the GNN's training uses its networks and routes.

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
use debal_types::NodeKey;
use world::World;

pub(crate) use debal_types::DAY_S;

pub(crate) const EPOCH_S: u64 = 600;
pub(crate) const START_S: u64 = 1_800_000_000;
/// The default of `caps.cycles_per_plan`.
pub(crate) const CYCLES_PER_PLAN: usize = 32;
/// The maximum number of times that a member plans its own circular payments in one rebalance.
pub(crate) const MAX_PLANS: u64 = 100;

/// A planner that knows only the graph, from which the members' planners are forked. Its key
/// belongs to no node.
pub(crate) fn base_planner(world: &World<'_>, prior: Prior) -> CyclePlanner {
    let mut planner = CyclePlanner::new(NodeKey([3; 33]), None).with_prior(prior);
    planner.set_graph(&world.network.graph, START_S);
    planner
}
