//! Simulates a group with the goal `balance`, using the product's managers, consent checks and
//! planner. B12 measures it, and the tests check its properties.
//!
//! The members' own circular payments are left out, unless [`Settings::pays_alone`] is set.

#[cfg(test)]
mod bounds;
pub(crate) mod exact;
#[cfg(test)]
mod networks;
mod own_payments;
#[cfg(test)]
mod reasons;
#[cfg(test)]
mod tests;

use super::history::Histories;
use super::manager::{AgentLimits, Quotes, SimulatedAgent};
use super::run::Run;
use super::world::{World, key};
use super::{EPOCH_S, START_S};
use crate::train::Error;
use crate::train::inputs::FIXED_FEES;
use crate::train::ldk::PaymentAttempt;
use debal_fees::learn::pricing::Tuning;
use debal_liquidity::{ChannelSettings, Goal, Policy};
use debal_protocol::cycles::demand::Forecaster;
use debal_protocol::cycles::{CreditLimits, Member};
use debal_rebalance::group::{Prior, Scoring};
use debal_rebalance::manager::{Advisor, Terms};
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The step of the clock for agents without a group, and so the precision of the times in their
/// histories. It divides an epoch.
const LONE_TICK_S: u64 = 60;

/// The settings of every member.
#[derive(Clone)]
pub(crate) struct Settings {
    pub(crate) policy: Policy,
    pub(crate) advisor: Advisor,
    pub(crate) prior: Prior,
    pub(crate) scoring: Scoring,
    pub(crate) limits: AgentLimits,
    pub(crate) credit: CreditLimits,
    /// The seed from which the leaders are drawn.
    pub(crate) leader_seed: u64,
    /// Without a group, each member only sends its own circular payments.
    pub(crate) has_group: bool,
    /// If true, the world's other nodes are members whose agents are offline. Otherwise they are
    /// non-members.
    pub(crate) are_others_offline: bool,
    /// Whether the members send their own circular payments for the needs that cycles leave.
    pub(crate) pays_alone: bool,
}

impl Default for Settings {
    /// The settings of `debal init`, with the goal `balance` and shared forward counts. The prior
    /// is the fixed one, because no balance needs to be estimated if all nodes are members.
    fn default() -> Self {
        let mut policy = Terms::default_policy();
        policy.goal = Goal::Balance;
        Self {
            policy,
            advisor: Advisor::default(),
            prior: Prior::Fixed,
            scoring: Scoring { forecaster: Some(Forecaster::Gnn), ..Scoring::default() },
            limits: AgentLimits::default(),
            credit: CreditLimits::default(),
            leader_seed: 0,
            has_group: true,
            are_others_offline: true,
            pays_alone: false,
        }
    }
}

impl Settings {
    /// Sets `fee_max_ppm = 0` for each of these peers.
    pub(crate) fn forbid_paying_for(&mut self, peers: impl Iterator<Item = NodeKey>) {
        let unpaid = ChannelSettings { fee_max_ppm: Some(0), ..ChannelSettings::default() };
        for peer in peers {
            self.policy.settings.insert_peer(&peer, unpaid);
        }
    }
}

/// A simulated group and its clock. Under the goal `balance`, all its members trust each other.
pub(crate) struct Lenders<'a> {
    pub(crate) run: Run<'a, SimulatedAgent>,
    epoch: u64,
    /// The balances that the last passes have read.
    last_pass_msat: Vec<u64>,
    histories: Histories,
    scoring: Scoring,
    has_group: bool,
    pays_alone: bool,
}

impl<'a> Lenders<'a> {
    pub(crate) fn new(world: World<'a>, settings: &Settings) -> Result<Self, Error> {
        let online: BTreeSet<NodeKey> = world.members.iter().copied().map(key).collect();
        let mut roster = online.clone();
        if settings.are_others_offline {
            roster.extend((0..world.network.leaving.len()).map(key));
        }

        let manager = |node: &usize| {
            let policy = settings.policy.clone();
            let advisor = settings.advisor.clone();
            let tuning = Tuning::default();
            let mut manager = SimulatedAgent::new(
                &world,
                *node,
                policy,
                advisor,
                settings.limits,
                FIXED_FEES,
                tuning,
            )?;
            if settings.policy.goal == Goal::Balance {
                manager.partners.trusted = &roster - &BTreeSet::from([key(*node)]);
            }
            Ok(manager)
        };
        let managers = world.members.iter().map(manager).collect::<Result<_, Error>>()?;

        let mut run = Run::new(world, settings.prior, managers);
        run.offline = &roster - &online;
        run.now_s = START_S + EPOCH_S;
        run.leader_seed = settings.leader_seed;
        for agent in &mut run.agents {
            agent.member = Member::new(key(agent.node), settings.credit, []);
            agent.planner = agent.planner.clone().with_scoring(settings.scoring.clone());
            // The planners start with the built-in model's estimates, so they must read the graph
            // again to use another model.
            agent.has_old_graph = settings.scoring.balance_model.is_some();
        }

        let mut histories = Histories::new(&run.world.network);
        histories.begin(&run.world, run.now_s);

        let mut lenders = Self {
            run,
            epoch: 0,
            last_pass_msat: Vec::new(),
            histories,
            scoring: settings.scoring.clone(),
            has_group: settings.has_group,
            pays_alone: settings.pays_alone,
        };
        lenders.pass()?;
        Ok(lenders)
    }

    /// Makes the next epoch's leader use `forwards` as its demand forecast, in place of the forward
    /// counts that members publish.
    pub(crate) fn set_next_forecast(&mut self, forwards: BTreeMap<[NodeKey; 2], u32>) {
        let scoring = Scoring { exact_forwards: Some(Arc::new(forwards)), ..self.scoring.clone() };
        let leader = self.run.leader(self.epoch + 1);
        let planner = &mut self.run.agents[leader].planner;
        *planner = planner.clone().with_scoring(scoring);
    }

    /// Runs the next epoch, and returns whether a cycle has committed.
    pub(crate) fn step(&mut self) -> Result<bool, Error> {
        self.step_with(|_, _| Ok(Vec::new()))
    }

    /// Runs the next epoch while `customers` send the payments that are due at each time.
    pub(crate) fn step_with(
        &mut self,
        mut customers: impl FnMut(&mut World<'a>, u64) -> Result<Vec<PaymentAttempt>, Error>,
    ) -> Result<bool, Error> {
        self.epoch += 1;
        let moved_sat = self.run.tally.moved_sat;

        while self.run.now_s < START_S + (self.epoch + 1) * EPOCH_S {
            if self.has_group {
                self.tick_group()?;
            } else {
                self.tick_alone()?;
            }

            let attempts = customers(&mut self.run.world, self.run.now_s)?;
            self.record(&attempts);
        }
        Ok(self.run.tally.moved_sat > moved_sat)
    }

    /// Does what is due in the group, and advances the clock.
    fn tick_group(&mut self) -> Result<(), Error> {
        let wakeup = self.run.tick()?;
        if wakeup.is_turn_over && self.has_use_for_bids() {
            self.note_needed_prices();
        }

        let has_new_balances = self.last_pass_msat != self.run.world.local_msat;
        let pays_alone = wakeup.is_turn_over && self.pays_alone;
        if wakeup.needs_offers || pays_alone || (wakeup.is_turn_over && has_new_balances) {
            self.pass()?;
        }
        if pays_alone {
            self.send_own_payments()?;
        }
        self.run.advance();
        Ok(())
    }

    /// Lets lone agents rebalance once an epoch, which is their polling interval, and advances the
    /// clock.
    fn tick_alone(&mut self) -> Result<(), Error> {
        if (self.run.now_s - START_S).is_multiple_of(EPOCH_S) {
            self.pass()?;
            self.send_own_payments()?;
        }
        self.run.now_s += LONE_TICK_S;
        Ok(())
    }

    /// Records payments in the histories of the members on their routes.
    fn record(&mut self, attempts: &[PaymentAttempt]) {
        let network = &self.run.world.network;
        let mut nodes_on_routes = BTreeSet::new();
        for PaymentAttempt { hops, failed_hop } in attempts {
            self.histories.record(network, hops, *failed_hop, self.run.now_s);
            let arcs = hops.iter().map(|(arc, _)| network.arcs[*arc]);
            nodes_on_routes.extend(arcs.flat_map(|arc| [arc.from, arc.to]));
        }

        for index in 0..self.run.agents.len() {
            if self.has_group && nodes_on_routes.contains(&self.run.world.members[index]) {
                self.run.read_node(index);
            }
        }
    }

    /// The members that have used up `group.rebate_fees_sat`, and so forward no cycle (L8).
    pub(crate) fn members_at_fee_limit(&self) -> usize {
        self.run.agents.iter().filter(|agent| agent.member.offers().opens_only).count()
    }

    /// Stops the gossip to members that will never plan in a run of `epochs`, which saves time.
    pub(crate) fn mute_idle_planners(&mut self, epochs: u64) {
        if !self.has_use_for_bids() && !self.pays_alone {
            let leaders: BTreeSet<usize> =
                (1..=epochs).map(|epoch| self.run.leader(epoch)).collect();
            for (index, agent) in self.run.agents.iter_mut().enumerate() {
                agent.follows_gossip = leaders.contains(&index);
            }
        }
    }

    /// Whether bids can matter. A bid pays only non-members, and no cycle can pass a node that has
    /// a single channel.
    fn has_use_for_bids(&self) -> bool {
        let world = &self.run.world;
        let mut nodes = world.network.leaving.iter().enumerate();
        nodes.any(|(node, arcs)| arcs.len() > 1 && !world.members.contains(&node))
    }

    /// Runs a pass of every member's liquidity manager.
    fn pass(&mut self) -> Result<(), Error> {
        let run = &mut self.run;
        self.histories.sample(&run.world, run.now_s);
        for agent in &mut run.agents {
            let history = &self.histories.nodes[agent.manager.node];
            let member = self.has_group.then_some(&agent.member);
            let world = agent.cheating.view(&run.world);
            agent.manager.pass(&world, history, member, Quotes::new(), run.now_s)?;
        }
        self.last_pass_msat.clone_from(&run.world.local_msat);
        Ok(())
    }

    /// For each member with an open request, works out the bids that a cycle into its channels
    /// would need, and records them with the member.
    fn note_needed_prices(&mut self) {
        let run = &mut self.run;
        for agent in run.agents.iter_mut().filter(|agent| !agent.member.corrections().is_empty()) {
            let leader = key(agent.manager.node);
            let needed_ppm = agent.planner.needed_bids_in(&run.first_request, leader, run.now_s);
            agent.member.note_needed_prices(&needed_ppm);
        }
    }
}
