//! Sends the simulated members' own circular payments, for the needs that no longer wait for the
//! group's cycles (L6).

use super::Lenders;
use crate::train::Error;
use crate::train::group::world::World;
use crate::train::ldk::PaymentAttempt;
use debal_protocol::cycles::{Cycle, Outcome};
use debal_rebalance::engine::node::PublicGraph;

/// The most that an arc (a channel direction) can send without falling below `FLOOR_PERCENT` of the
/// capacity, or ending further from half than it is now.
fn harmless_msat(world: &World<'_>, arc: usize) -> u64 {
    let band_msat = world.network.arcs[arc].capacity_sat * 10 * super::exact::FLOOR_PERCENT;
    world.local_msat[arc].saturating_sub(world.local_msat[arc ^ 1].max(band_msat))
}

/// A copy of the graph with lowered HTLC limits, so that a route of `payer` cannot unbalance the
/// other members' channels.
fn permitted_graph(world: &World<'_>, payer: usize) -> PublicGraph {
    let mut graph = world.network.graph.clone();
    for (number, arc) in world.network.arcs.iter().enumerate() {
        let ends = [arc.from, arc.to];
        let affects_partner =
            !ends.contains(&payer) && ends.iter().any(|node| world.members.contains(node));

        if affects_partner && let Some(policy) = &mut graph.edges[number / 2].policies[number % 2] {
            policy.max_msat = policy.max_msat.min(harmless_msat(world, number));
            policy.disabled |= policy.max_msat == 0;
        }
    }
    graph
}

impl Lenders<'_> {
    /// Lets each member pay for the needs that it would meet alone. Must be called after a pass.
    pub(super) fn send_own_payments(&mut self) -> Result<(), Error> {
        let run = &mut self.run;
        let mut attempts = Vec::new();

        for agent in run.agents.iter_mut().filter(|agent| agent.manager.would_pay_alone()) {
            let payer = agent.manager.node;
            if self.has_group {
                agent.planner.set_graph(&permitted_graph(&run.world, payer), run.now_s);
            } else {
                agent.manager.share_balances(&mut agent.planner, run.now_s);
                agent.planner.set_graph(&run.world.network.graph, run.now_s);
            }

            let send = |cycle: &Cycle| {
                let outcome = run.world.pay(cycle, payer);
                run.tally.count(cycle, outcome);

                let failed_hop = match outcome {
                    Outcome::RolledBack { hop, .. } => Some(hop.into()),
                    _ => None,
                };
                if let (None, Some(incoming)) = (failed_hop, cycle.hops.last()) {
                    run.tally.count_cost(&run.world, incoming, cycle.fee_msat());
                }

                let amounts = cycle.hops.iter().map(|hop| hop.amount_msat);
                let hops = run.world.arcs(cycle, payer).into_iter().zip(amounts).collect();
                attempts.push(PaymentAttempt { hops, failed_hop });
                outcome
            };
            agent.manager.rebalance(&mut agent.planner, send, run.now_s)?;
            agent.planner.set_graph(&run.world.network.graph, run.now_s);
        }

        self.record(&attempts);
        Ok(())
    }
}
