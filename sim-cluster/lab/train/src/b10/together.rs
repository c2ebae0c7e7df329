//! The arms in which the members form a group, and pay alone for the needs that it leaves.

use super::arm::{EPOCHS, Lone};
use crate::Error;
use crate::group::run::{Manager, Run};
use crate::group::tally::Tally;
use crate::group::world::{World, key};
use crate::group::{EPOCH_S, START_S};
use debal_cycles::{LoneQuote, Member, Offers};
use debal_joint::Prior;
use std::collections::{BTreeMap, BTreeSet};

impl Manager for Lone {
    fn offers(&self, world: &World<'_>, now_s: u64) -> Offers {
        world.offers(self.node, &self.quotes, now_s * 1_000)
    }

    fn cycle_budget_msat(&self, member: &Member, now_s: u64) -> u64 {
        self.budget_msat(now_s, |since_s| member.spent_msat(since_s * 1_000))
    }
}

/// Runs the group until it is at rest.
pub(super) fn run(world: World<'_>, prior: Prior) -> Result<Tally, Error> {
    let managers = world.members.iter().copied().map(Lone::new).collect();
    let mut run = Run::new(world.clone(), prior, managers);
    run.resume(0);
    for epoch in 1..=EPOCHS {
        run.now_s = START_S + epoch * EPOCH_S;
        (0..run.agents.len()).for_each(|place| run.quote(place));
        if run.epoch(epoch)? {
            (0..run.agents.len()).for_each(|place| run.fall_back(place));
        }
        if run.tally.end_epoch(&run.world) {
            break;
        }
    }
    Ok(run.finish(&world))
}

impl Run<'_, Lone> {
    /// The needs that this epoch has left unserved go to the member's own circular payments.
    fn fall_back(&mut self, place: usize) {
        let (agent, now_s) = (&mut self.agents[place], self.now_s);
        let (budget_msat, needs) = (agent.budget_msat(now_s), agent.lone.needs(&self.world));
        if agent.lone.is_resting(&self.world, now_s) || Lone::is_short(budget_msat) {
            return;
        }

        agent.lone.rebalance(
            &mut self.world,
            &mut agent.planner,
            (&needs, budget_msat),
            &mut self.tally,
            now_s,
        );
        agent.take_observations(now_s);
        agent.lone.has_routes = Lone::is_short(agent.budget_msat(now_s));
    }

    /// The member's quotes for rebalancing alone.
    fn quote(&mut self, place: usize) {
        let agent = &mut self.agents[place];
        agent.lone.quotes.clear();
        if !agent.lone.has_routes || Lone::is_short(agent.budget_msat(self.now_s)) {
            return;
        }
        let (node, needs) = (agent.node, agent.lone.needs(&self.world));
        let summary = self.world.lone_summary(node, &needs, agent.budget_msat(self.now_s));
        let offers = BTreeMap::from([(key(node), summary)]);
        for cycle in agent.planner.plan(&offers, &BTreeSet::new(), 0, self.now_s) {
            let Some(last) = self.world.arcs(&cycle, node).pop() else { continue };
            let ppm = (cycle.fee_msat() * 1_000_000).div_ceil(cycle.amount_msat()) as u32;
            // As in the agent, a quote counts as certain: a rebalance tries other routes.
            let quote = LoneQuote::new(cycle.amount_msat() / 1_000, ppm, 1_000_000);
            agent.lone.quotes.entry(last ^ 1).or_default().push(quote);
        }
        agent.lone.has_routes = !agent.lone.quotes.is_empty();
    }

    /// A debt that is unpaid when it is due is lost.
    fn finish(mut self, before: &World<'_>) -> Tally {
        self.settle_debts();
        self.tally.close(before, &self.world);
        for (agent, gain_sat) in self.agents.iter().zip(&mut self.tally.gains_sat) {
            let balances = agent.member.balances(self.now_s * 1_000);
            let owed_sat: f64 = balances.iter().map(|it| (-it.net_msat).max(0) as f64 / 1e3).sum();
            (*gain_sat, self.tally.unpaid_sat) =
                (*gain_sat - owed_sat, self.tally.unpaid_sat + owed_sat);
        }
        self.tally
    }
}
