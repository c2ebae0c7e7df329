//! Simulates the quiet node of experiment B9 with another tool instead of DEBAL.

use super::world::{HISTORY_DAYS, World};
use crate::alone::job::NOW_S;
use crate::alone::run::Customers as _;
use crate::alone::{DAY_S, HOUR_S};
use crate::benchmarks::BenchError;
use crate::train::b11::RivalNode;
use crate::train::inputs::FIXED_FEES;

/// The node's earnings and rebalancing costs under the other tool.
pub struct Earnings {
    pub net_sat: f64,
    pub spent_sat: f64,
}

/// Simulates `HISTORY_DAYS` of traffic without any tool, and then `days` with `rival`. It thus
/// starts when DEBAL's agent would.
pub fn simulate(world: &World, mut rival: RivalNode, days: u64) -> Result<Earnings, BenchError> {
    let mut node = world.node(FIXED_FEES)?;
    let mut customers = world;

    let start_s = NOW_S + HISTORY_DAYS * DAY_S;
    let mut spent_msat = 0;
    for now_s in (NOW_S..start_s + days * DAY_S).step_by(HOUR_S as usize) {
        if now_s >= start_s {
            spent_msat += node.run_rival(&mut rival, now_s);
        }
        customers.hour(&mut node, now_s + HOUR_S);
    }

    let spent_sat = spent_msat as f64 / 1e3;
    Ok(Earnings { net_sat: node.fees_since_msat(start_s) as f64 / 1e3 - spent_sat, spent_sat })
}
