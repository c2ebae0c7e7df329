//! Simulates an ordinary node without DEBAL: with no rebalancing, with the rebalancer of the tool
//! LNDg, and with an ideal rebalancer that foresees each payment.

use super::Earnings;
use super::world::{HISTORY_DAYS, Payment, World};
use crate::alone::job::NOW_S;
use crate::alone::node::RoutingNode;
use crate::alone::{DAY_S, HOUR_S};
use crate::benchmarks::BenchError;
use crate::train::b11::{LndgTargets, Purchase, RivalNode};
use std::collections::BTreeSet;
use std::ops::Range;

/// The LNDg settings that `attentive_targets` tries in every combination, besides the defaults.
const FILL_PERCENT: [u64; 4] = [10, 30, 50, 80];
const FLOOR_PERCENT: [u64; 3] = [5, 35, 75];
const COST_PERCENT: [u64; 2] = [65, 90];

const HISTORY: Range<u64> = NOW_S..NOW_S + HISTORY_DAYS * DAY_S;

#[derive(Clone, Copy)]
pub enum Tool {
    None,
    Lndg(LndgTargets),
    /// Learns of each payment a moment before it comes, and rebalances just enough to forward it.
    Foresight,
}

/// The channels over which customers tried to send more out of the node than into it in `period`.
fn sinks(world: &World, period: Range<u64>) -> BTreeSet<usize> {
    let mut net_outflow_sat = vec![0_i64; world.traits.channels];
    for payment in world.payments(period) {
        let Some(incoming) = payment.ways_in.first() else { continue };
        net_outflow_sat[payment.outgoing] += payment.sat.cast_signed();
        net_outflow_sat[*incoming] -= payment.sat.cast_signed();
    }
    (0..net_outflow_sat.len()).filter(|index| net_outflow_sat[*index] > 0).collect()
}

/// Rebalances so that the node can forward a customer's payment: first to get the missing inbound
/// liquidity on the incoming channel, and then the missing balance on the outgoing one. Each
/// rebalance may cost at most the outgoing channel's fee rate. Returns the cost in msat.
fn prepare_for(payment: &Payment, node: &RoutingNode, sinks: &BTreeSet<usize>) -> u64 {
    let ways_in = payment.ways_in.iter().map(|index| &node.channels[*index]);
    let Some(incoming) = ways_in.max_by_key(|channel| node.receivable_msat(channel)) else {
        return 0;
    };
    let outgoing = &node.channels[payment.outgoing];
    let fee_ppm = outgoing.state.local_policy.fee_ppm.unsigned_abs();
    let arriving_sat = payment.sat + (payment.sat * fee_ppm).div_ceil(1_000_000);
    let before_msat = node.funds_msat();

    let buy = |sat: u64, sources: &[usize]| {
        if sat > 0 {
            let purchase = Purchase { target: outgoing.arc, sources, sat, max_ppm: fee_ppm };
            purchase.pay(&node.network, &node.fee_rates());
        }
    };
    buy(arriving_sat.saturating_sub(node.receivable_msat(incoming) / 1_000), &[incoming.arc]);

    let others = (0..node.channels.len()).filter(|index| !sinks.contains(index));
    let sources: Vec<usize> = others.map(|index| node.channels[index].arc).collect();
    buy(payment.sat.saturating_sub(node.spendable_msat(outgoing) / 1_000), &sources);
    before_msat - node.funds_msat()
}

/// Simulates the node from its beginning, with the tool during `period`.
fn simulate_period(world: &World, tool: Tool, period: Range<u64>) -> Result<Earnings, BenchError> {
    let mut node = world.node()?;
    // The operator tells LNDg to refill the channels that were sinks during the history.
    let marked = sinks(world, HISTORY).into_iter().map(|index| node.channels[index].arc);
    let mut lndg = match tool {
        Tool::Lndg(targets) => Some(RivalNode::lndg_rebalancer(targets, marked.collect())),
        Tool::None | Tool::Foresight => None,
    };
    let future_sinks = sinks(world, period.clone());

    let mut spent_msat = 0;
    for now_s in (NOW_S..period.end).step_by(HOUR_S as usize) {
        let is_running = period.contains(&now_s);
        if let Some(lndg) = lndg.as_mut().filter(|_| is_running) {
            spent_msat += node.run_rival(lndg, now_s);
        }

        for payment in world.begin_hour(&node, now_s + HOUR_S) {
            if is_running && matches!(tool, Tool::Foresight) {
                spent_msat += prepare_for(payment, &node, &future_sinks);
            }
            payment.send(&mut node);
        }
    }
    Ok(Earnings::of(&node, period.start, spent_msat as f64 / 1e3))
}

/// Simulates the history and then `days` with the tool, which starts when the agent would.
pub fn simulate(world: &World, tool: Tool, days: u64) -> Result<Earnings, BenchError> {
    simulate_period(world, tool, HISTORY.end..HISTORY.end + days * DAY_S)
}

/// The LNDg settings that an attentive operator would choose: those that would have netted most
/// during the history.
pub fn attentive_targets(world: &World) -> Result<LndgTargets, BenchError> {
    let net_sat =
        |targets| simulate_period(world, Tool::Lndg(targets), HISTORY).map(|month| month.net_sat);
    let mut best = LndgTargets::DEFAULT;
    let mut best_sat = net_sat(best)?;

    for fill_percent in FILL_PERCENT {
        for floor_percent in FLOOR_PERCENT {
            for cost_percent in COST_PERCENT {
                let max_ppm = u64::MAX;
                let targets = LndgTargets { fill_percent, floor_percent, cost_percent, max_ppm };
                let sat = net_sat(targets)?;
                if sat > best_sat {
                    best = targets;
                    best_sat = sat;
                }
            }
        }
    }
    Ok(best)
}
