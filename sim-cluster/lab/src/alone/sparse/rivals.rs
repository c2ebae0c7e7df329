//! The quiet node with another tool instead of DEBAL.

use super::world::{HISTORY_DAYS, World};
use crate::alone::job::NOW_S;
use crate::alone::node::RoutingNode;
use crate::alone::run::Customers as _;
use crate::alone::{DAY_S, HOUR_S};
use crate::benchmarks::BenchError;
use crate::train::b11::{FeeRates, RivalNode};
use crate::train::keeper::FIXED_FEES;

/// The result of a rival's arm.
pub struct Earnings {
    pub net_sat: f64,
    pub spent_sat: f64,
}

/// Lets the tool set fees and rebalance, if it is due. Returns what it has spent, in msat.
fn run_tool(rival: &mut RivalNode, node: &mut RoutingNode, now_s: u64) -> u64 {
    let open = node.channels.iter().filter(|channel| channel.is_open);
    let mut rates: FeeRates = open
        .map(|channel| (channel.state.chan_id, channel.state.local_policy.fee_ppm.unsigned_abs()))
        .collect();

    let before_msat = node.funds_msat();
    let since_s = now_s - 7 * DAY_S;
    let forwards = node.forwards_since(since_s);
    rival.run(&node.network, &mut rates, forwards, node.failed_since(since_s), now_s);

    for channel in &mut node.channels {
        if let Some(ppm) = rates.get(&channel.state.chan_id) {
            channel.state.local_policy.fee_ppm = ppm.cast_signed();
        }
    }
    before_msat - node.funds_msat()
}

/// Simulates the history and then `days` with the tool, which starts when the agent would.
pub fn simulate(world: &World, mut rival: RivalNode, days: u64) -> Result<Earnings, BenchError> {
    let mut node = world.node(FIXED_FEES)?;
    let mut customers = world;

    let start_s = NOW_S + HISTORY_DAYS * DAY_S;
    let mut spent_msat = 0;
    for now_s in (NOW_S..start_s + days * DAY_S).step_by(HOUR_S as usize) {
        if now_s >= start_s {
            spent_msat += run_tool(&mut rival, &mut node, now_s);
        }
        customers.hour(&mut node, now_s + HOUR_S);
    }

    let spent_sat = spent_msat as f64 / 1e3;
    Ok(Earnings { net_sat: node.fees_since_msat(start_s) as f64 / 1e3 - spent_sat, spent_sat })
}
