//! Simulates one month of experiment B11 for one *arm*, which is the strategy that all members
//! follow.
//!
//! Time advances in steps of two hours, and members rebalance in a round every 12 hours. A member
//! that has used up its hourly budget continues in the next steps, so that it can use its daily
//! budget as a running agent does. An *arc* is one direction of a channel.

use super::rivals::Rival;
use super::traffic::{Totals, Traffic, credit_fees, delivered_msat};
use super::world::{STEP_S, Scenario, is_due};
use super::{Arm, Job};
use crate::train::Error;
use crate::train::fees::learned_rules;
use crate::train::group::announced_limits::{AnnouncedLimits, LimitRule};
use crate::train::group::manager::{AgentLimits, Quotes, SimulatedAgent};
use crate::train::group::run::Run;
use crate::train::group::tally::Tally;
use crate::train::group::world::{World, channel, key};
use crate::train::group::{EPOCH_S, START_S, base_planner};
use crate::train::inputs::FIXED_FEES;
use debal_fees::announced::Rounding;
use debal_learn::needs::NeedModel;
use debal_plan::topology::random::stream;
use debal_protocol::cycles::limits::KEPT_TURNS;
use debal_protocol::cycles::{Cycle, Outcome};
use debal_rebalance::group::{CyclePlanner, Prior};
use debal_rebalance::manager::Advisor;
use rand::seq::SliceRandom;
use std::ops::Range;

const ROUND_S: u64 = 12 * 3_600;

/// One member's month.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Earnings {
    /// The change of the member's balances.
    pub(super) net_msat: i64,
    /// The fees from customers, and from the circular payments of nodes that are no members.
    pub(super) income_msat: u64,
    /// The fees from other members' circular payments.
    pub(super) from_members_msat: u64,
    pub(super) channels: usize,
    /// The mean number of its channels with a local balance below 10 %.
    pub(super) depleted: f64,
}

impl Earnings {
    /// The cost of its circular payments, cycles and rebates.
    pub(super) const fn spent_msat(&self) -> i64 {
        (self.income_msat + self.from_members_msat).cast_signed() - self.net_msat
    }
}

/// The totals of one kind of rebalancing.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Rebalances {
    pub(super) moved_sat: f64,
    pub(super) failed_htlcs: f64,
}

/// The results of one simulated month.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Month {
    pub(super) members: Vec<Earnings>,
    pub(super) customers: Totals,
    pub(super) circular: Rebalances,
    /// The cycles' totals, whose failed HTLCs include those of rebates.
    pub(super) cycles: Rebalances,
    /// The cycles that a member refused.
    pub(super) refused: f64,
    /// The rebates that are still owed a day after the month.
    pub(super) unpaid_msat: u64,
}

impl Month {
    /// A copy with only the first `members`.
    pub(super) fn of_first(&self, members: usize) -> Self {
        Self { members: self.members[..members].to_vec(), ..self.clone() }
    }
}

/// The state that all arms have, besides the balances.
struct Simulation<'a> {
    scenario: &'a Scenario<'a>,
    job: Job<'a>,
    advisor: Advisor,
    traffic: Traffic,
    /// Indexed by member: whether its hourly budget has run out, so that it rebalances again in the
    /// next step.
    is_waiting: Vec<bool>,
    circular: Tally,
    /// Indexed by node: the fees from members' circular payments.
    forwarded_msat: Vec<u64>,
    /// Indexed by member: its funds when the measured days began.
    start_funds_msat: Vec<u64>,
}

fn members_funds_msat(world: &World<'_>) -> Vec<u64> {
    world.members.iter().map(|node| world.funds_msat(*node)).collect()
}

fn steps(span_s: Range<u64>) -> impl Iterator<Item = u64> {
    span_s.step_by(STEP_S as usize)
}

pub(super) fn run(
    scenario: &Scenario<'_>,
    job: Job<'_>,
    model: &NeedModel,
) -> Result<Month, Error> {
    Ok(simulate(scenario, job, model)?.0)
}

/// Simulates a month, and also returns the world at its end.
pub(super) fn simulate<'a>(
    scenario: &Scenario<'a>,
    job: Job<'_>,
    model: &NeedModel,
) -> Result<(Month, World<'a>), Error> {
    let mut world = scenario.world.clone();
    world.members.truncate(job.members);

    // Needs come from the learned policy, or in the arm `Rule` from the agent's hand-written rule.
    // Without rebalancing, the learned policy would only cost time.
    let is_by_rule = job.arm == Arm::Rule || job.experiment.no_rebalancing;
    let mut simulation = Simulation {
        scenario,
        job,
        advisor: if is_by_rule { Advisor::default() } else { Advisor::deciding(model.clone()) },
        traffic: scenario.traffic.clone(),
        is_waiting: vec![false; job.members],
        circular: Tally::default(),
        forwarded_msat: vec![0; world.network.leaving.len()],
        start_funds_msat: members_funds_msat(&world),
    };

    let mut cycles = Tally::default();
    match job.arm {
        Arm::Off => {
            steps(simulation.span_s()).for_each(|now_s| simulation.step(&mut world, now_s));
        }
        Arm::Lndg => simulation.run_with_rival(&mut world, &Rival::LNDG),
        Arm::Proportional => simulation.run_with_rival(&mut world, &Rival::Proportional),
        Arm::Together | Arm::FeesTogether => cycles = simulation.run_together(&mut world)?,
        Arm::Rule
        | Arm::Alone
        | Arm::Reordered
        | Arm::Fees
        | Arm::LargeFees
        | Arm::Market
        | Arm::LargeMarket => simulation.run_alone(&mut world)?,
        Arm::Limits => {
            let rule = LimitRule::Debal(Rounding::Down);
            simulation.traffic.limits = AnnouncedLimits::new(rule, &world);
            simulation.run_alone(&mut world)?;
        }
    }
    Ok((simulation.finish(&world, &cycles), world))
}

impl Simulation<'_> {
    const fn span_s(&self) -> Range<u64> {
        START_S..self.scenario.scale.end_s()
    }

    /// Runs a step of the customers and the other nodes. Resets the totals when the measured days
    /// begin.
    fn step(&mut self, world: &mut World<'_>, now_s: u64) {
        self.scenario.events.step(world, &mut self.traffic, self.job.month, now_s);
        if self.is_last_unmeasured_step(now_s) {
            self.traffic.reset_totals();
            self.circular = Tally::default();
            self.forwarded_msat.fill(0);
            self.start_funds_msat = members_funds_msat(world);
        }
    }

    /// Whether the measured days begin after the step at `now_s`.
    const fn is_last_unmeasured_step(&self, now_s: u64) -> bool {
        now_s + STEP_S == self.scenario.scale.measured_s()
    }

    fn managers(&self, world: &World<'_>) -> Result<Vec<SimulatedAgent>, Error> {
        let Job { arm, experiment, small_members, has_payback_limit, .. } = self.job;
        let manager = |(index, node): (usize, &usize)| {
            let keeps_rates = arm.is_for_large_members() && small_members.contains(&index);
            let rules = arm.learning_start().filter(|_| !keeps_rates).map(learned_rules);
            let rules = rules.as_deref().unwrap_or(FIXED_FEES);
            let policy = experiment.policy(has_payback_limit);
            SimulatedAgent::new(
                world,
                *node,
                policy,
                self.advisor.clone(),
                AgentLimits::default(),
                rules,
                experiment.tuning(),
            )
        };
        world.members.iter().enumerate().map(manager).collect()
    }

    /// Whether members set learned fees in this step. That happens twice a day, which is the
    /// agent's gossip limit.
    const fn sets_fees(&self, now_s: u64) -> bool {
        self.job.arm.learning_start().is_some() && is_due(now_s, ROUND_S)
    }

    /// The indices of all members, in the order in which they may rebalance in this step.
    fn member_order(&self, now_s: u64) -> Vec<usize> {
        if self.job.experiment.no_rebalancing {
            return Vec::new();
        }
        let mut indices: Vec<usize> = (0..self.job.members).collect();
        let purpose = if self.job.arm == Arm::Reordered { "b11 other order" } else { "b11 order" };
        indices.shuffle(&mut stream(self.scenario.seed, purpose, now_s));
        indices
    }

    /// The indices of the members that rebalance in this step, in their order.
    fn due_members(&self, now_s: u64) -> Vec<usize> {
        let is_round = is_due(now_s, ROUND_S);
        let mut indices = self.member_order(now_s);
        indices.retain(|index| is_round || self.is_waiting[*index]);
        indices
    }

    /// Sends a member's circular payment. The other members record it at `now_s`.
    fn send(&mut self, world: &mut World<'_>, node: usize, cycle: &Cycle, now_s: u64) -> Outcome {
        let outcome = world.pay(cycle, node);
        self.circular.count(cycle, outcome);
        let amounts = cycle.hops.iter().map(|hop| hop.amount_msat);
        let hops: Vec<(usize, u64)> = world.arcs(cycle, node).into_iter().zip(amounts).collect();

        if let Outcome::RolledBack { hop, .. } = outcome {
            self.traffic.histories.record(&world.network, &hops, Some(hop.into()), now_s);
            return outcome;
        }

        self.traffic.histories.record(&world.network, &hops, None, now_s);
        credit_fees(&world.network, &hops, &mut self.forwarded_msat);
        outcome
    }

    /// Runs the month with `tool` instead of DEBAL on each member.
    fn run_with_rival(&mut self, world: &mut World<'_>, tool: &Rival) {
        let members = world.members.clone();
        let mut tools = vec![tool.clone(); members.len()];
        for now_s in steps(self.span_s()) {
            for (node, tool) in members.iter().zip(&mut tools) {
                tool.set_fees(world, *node, &self.traffic.histories.nodes[*node], now_s);
            }

            for index in self.member_order(now_s) {
                for hops in tools[index].rebalance(world, members[index], now_s) {
                    self.circular.moved_sat += delivered_msat(&hops) as f64 / 1e3;
                    self.traffic.histories.record(&world.network, &hops, None, now_s);
                    credit_fees(&world.network, &hops, &mut self.forwarded_msat);
                }
            }
            self.step(world, now_s);
        }
    }

    /// Runs the month with separate agents, which rebalance in turn and share no knowledge.
    fn run_alone(&mut self, world: &mut World<'_>) -> Result<(), Error> {
        let mut managers = self.managers(world)?;
        let base = base_planner(world, Prior::Model);
        let mut planners: Vec<CyclePlanner> =
            world.members.iter().map(|node| base.fork(key(*node))).collect();

        for now_s in steps(self.span_s()) {
            for manager in managers.iter_mut().filter(|_| self.sets_fees(now_s)) {
                manager.set_fees(world, &self.traffic.histories, None, now_s)?;
            }

            for index in self.due_members(now_s) {
                let manager = &mut managers[index];
                let planner = &mut planners[index];
                let history = &self.traffic.histories.nodes[manager.node];
                manager.pass(world, history, None, Quotes::new(), now_s)?;
                if manager.has_needs() {
                    manager.share_balances(planner, now_s);
                    planner.set_graph(&world.network.graph, now_s);
                    let send = |cycle: &Cycle| self.send(world, manager.node, cycle, now_s);
                    manager.rebalance(planner, send, now_s)?;
                }
                self.is_waiting[index] = manager.awaits_budget(now_s);
            }
            self.step(world, now_s);
        }
        Ok(())
    }

    /// Runs the month with a group, and returns the totals of its cycles.
    fn run_together(&mut self, world: &mut World<'_>) -> Result<Tally, Error> {
        let mut run = Run::new(world.clone(), Prior::Model, self.managers(world)?);

        for now_s in steps(self.span_s()) {
            for agent in run.agents.iter_mut().filter(|_| self.sets_fees(now_s)) {
                let histories = &self.traffic.histories;
                agent.manager.set_fees(&mut run.world, histories, Some(&agent.member), now_s)?;
            }

            let due = self.due_members(now_s);
            if !due.is_empty() {
                self.run_round(&mut run, &due, now_s)?;
            }

            self.step(&mut run.world, now_s);
            if self.is_last_unmeasured_step(now_s) {
                run.tally = Tally::default();
            }
        }

        run.now_s = self.span_s().end;
        run.settle_debts();
        let balances = run.agents.iter().flat_map(|agent| agent.member.balances(run.now_s * 1_000));
        run.tally.unpaid_sat = balances.map(|debt| (-debt.net_msat).max(0) as f64 / 1e3).sum();

        *world = run.world;
        Ok(run.tally)
    }

    /// Runs a pass of one member's liquidity manager.
    fn pass(
        &self,
        run: &mut Run<'_, SimulatedAgent>,
        index: usize,
        quotes: Quotes,
    ) -> Result<(), Error> {
        let agent = &mut run.agents[index];
        let history = &self.traffic.histories.nodes[agent.manager.node];
        agent.manager.pass(&run.world, history, Some(&agent.member), quotes, run.now_s)
    }

    /// Runs one round of rebalancing in the group.
    ///
    /// The group's cycles come first, with bids that are capped by what a member would pay alone.
    /// Then the members send their own circular payments. For the needs that remain they have no
    /// route of their own, so they bid the full value in one more epoch.
    fn run_round(
        &mut self,
        run: &mut Run<'_, SimulatedAgent>,
        due: &[usize],
        step_s: u64,
    ) -> Result<(), Error> {
        let mut epoch = (step_s - START_S) / EPOCH_S;
        run.resume(epoch);
        for agent in &mut run.agents {
            agent.has_old_graph = true;
        }

        // Each member finds its needs, and then caps its bids by the quotes for its own routes.
        for index in due.iter().copied() {
            self.pass(run, index, Quotes::new())?;
            let agent = &mut run.agents[index];
            agent.update_graph(&run.world, run.now_s);
            let quotes = agent.manager.quotes(&mut agent.planner, run.now_s);
            if !quotes.is_empty() {
                self.pass(run, index, quotes)?;
            }
        }

        // The group plans for one epoch, or for several while it has much to do. The members' own
        // payments wait for at most `KEPT_TURNS` further epochs.
        for _ in 0..=KEPT_TURNS {
            epoch += 1;
            if run.run_epoch(epoch)? {
                break;
            }
        }

        // Members with remaining needs pay alone.
        for index in due.iter().copied() {
            if !run.agents[index].manager.has_needs() {
                continue;
            }
            self.pass(run, index, Quotes::new())?;
            let agent = &mut run.agents[index];
            let node = agent.manager.node;
            let send = |cycle: &Cycle| self.send(&mut run.world, node, cycle, step_s);
            let has_moved = agent.manager.rebalance(&mut agent.planner, send, run.now_s)?;
            agent.take_observations(run.now_s);
            if has_moved {
                self.pass(run, index, Quotes::new())?;
            }
        }

        // The last epoch, in which the members bid the full value of their remaining needs.
        run.run_epoch(epoch + 1)?;
        for (is_waiting, agent) in self.is_waiting.iter_mut().zip(&run.agents) {
            *is_waiting = agent.manager.awaits_budget(run.now_s);
        }
        Ok(())
    }

    /// Collects the month's results.
    fn finish(&self, world: &World<'_>, cycles: &Tally) -> Month {
        let measured_s = self.scenario.scale.measured_s().cast_signed();
        let depleted_share = |arc: &usize| {
            let history = &self.traffic.histories.nodes[world.network.arcs[*arc].from];
            let samples = history.fees.samples(channel(*arc).0);
            let first = samples.partition_point(|sample| sample.at_s <= measured_s);
            let tenth_msat = world.network.arcs[*arc].capacity_sat * 100;
            let measured = &samples[first..];
            let low = measured.iter().filter(|sample| sample.outbound_msat < tenth_msat);
            low.count() as f64 / measured.len() as f64
        };

        let earnings = |(node, start_msat): (&usize, &u64)| Earnings {
            net_msat: world.funds_msat(*node).cast_signed() - start_msat.cast_signed(),
            income_msat: self.traffic.income_msat[*node],
            from_members_msat: self.forwarded_msat[*node],
            channels: world.network.leaving[*node].len(),
            depleted: world.network.leaving[*node].iter().map(depleted_share).sum(),
        };
        let totals =
            |tally: &Tally| Rebalances { moved_sat: tally.moved_sat, failed_htlcs: tally.failed };

        Month {
            members: world.members.iter().zip(&self.start_funds_msat).map(earnings).collect(),
            customers: self.traffic.totals,
            circular: totals(&self.circular),
            cycles: totals(cycles),
            refused: cycles.refused,
            unpaid_msat: (cycles.unpaid_sat * 1e3) as u64,
        }
    }
}
