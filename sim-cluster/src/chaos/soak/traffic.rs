//! Generates the customers' payments for one day of a soak test. They drain the channels of one
//! cycle in the same direction, which gives the group something to rebalance.

use super::liquidity::{Direction, Liquidity};
use crate::demand::Payment;
use debal_plan::topology::Graph;
use rand::RngExt;
use rand::seq::IndexedRandom as _;

/// The share of the days on which the drained cycle may pass nodes without an agent.
const ANY_CYCLE_PROBABILITY: f64 = 0.3;
/// Payments between random nodes. They earn fees, and let the nodes' totals drift.
const RANDOM_PAYMENTS: usize = 3;

/// Draws one payment for each hop of a random cycle, and a few small ones between random nodes. The
/// hops all carry the same amount, which leaves the emptiest sender with 5 to 15 % of its channel.
pub(super) fn draw(
    graph: &Graph,
    members: &[usize],
    liquidity: &Liquidity,
    rng: &mut impl RngExt,
) -> Vec<Payment> {
    let mut payments = Vec::new();
    for _ in 0..RANDOM_PAYMENTS {
        let nodes = graph.nodes.len();
        let from = rng.random_range(0..nodes);
        let to = (from + rng.random_range(1..nodes)) % nodes;
        // 0.5 to 2.5 % of the median capacity, converted from sat to msat.
        let amount_msat = graph.median_capacity_sat() * rng.random_range(5..=25);
        payments.push(Payment { at_ms: 0, from, to, amount_msat });
    }

    let passes_any = rng.random_bool(ANY_CYCLE_PROBABILITY);
    let remaining_share = rng.random_range(0.05..0.15);
    let is_usable = |hop: Direction| passes_any || members.contains(&hop.to);
    let firsts: Vec<_> = liquidity.directions().filter(|hop| members.contains(&hop.from)).collect();
    let mut cycles =
        firsts.sample(rng, firsts.len()).map(|first| liquidity.cycles(*first, is_usable));
    let cycles = cycles.find(|cycles| !cycles.is_empty()).unwrap_or_default();
    let Some(cycle) = cycles.choose(rng) else { return payments };

    let spare_msat = cycle.iter().map(|hop| liquidity.above_msat(*hop, remaining_share));
    let amount_msat = spare_msat.min().unwrap_or(0) / 1_000 * 1_000;
    let drains =
        cycle.iter().map(|hop| Payment { at_ms: 0, from: hop.from, to: hop.to, amount_msat });
    drains.filter(|_| amount_msat > 0).chain(payments).collect()
}
