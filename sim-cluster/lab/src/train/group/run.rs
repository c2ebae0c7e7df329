//! The epochs of a simulated group: summaries, plans, consent, cycles and rebates.
//!
//! Each member has its own [`Participant`], and a planner that remembers its own failures. The
//! leader of each epoch is drawn at random.

mod actions;
mod refreshes;

use super::rebates::Router;
use super::tally::Tally;
use super::world::{World, channel, key};
use super::{DAY_S, EPOCH_S, START_S, base_planner};
use crate::train::Error;
use debal_plan::topology::random::stream;
use debal_protocol::cycles::participant::{Participant, PassReading, Terms};
use debal_protocol::cycles::{
    AmountTag, ChannelState, Conditions, CreditLimits, Cycle, CycleId, Forward, Input, Member,
    NodeState, Observation, Offers, Outcome, PaybackRoom, PaymentHash, Plan, PlanRequest, Summary,
    Task,
};
use debal_rebalance::group::{CyclePlanner, Prior, RouteError};
use debal_types::{ChannelId, NodeKey};
use rand::RngExt;
use refreshes::Timeline;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

/// The time that a round of cycles takes over Tor.
const ROUND_S: u64 = 30;
/// The block height that every simulated node reports.
const HEIGHT: u32 = 900_000;

/// A member's liquidity manager, which owns its offers and its budget.
pub(crate) trait Manager {
    fn offers(&self, world: &World<'_>, now_s: u64) -> Offers;
    /// The remaining budget, after the cycles of `member`.
    fn cycle_budget_msat(&self, member: &Member, now_s: u64) -> u64;

    /// The remainder of the payback limit. Call [`Self::cycle_budget_msat`] first.
    fn payback_room(&self, _member: &Member, _now_s: u64) -> PaybackRoom {
        PaybackRoom::default()
    }

    /// Whether rebates have used up their fee limit. Call [`Self::cycle_budget_msat`] first.
    fn exceeds_rebate_fees(&self, _now_s: u64) -> bool {
        false
    }

    /// The channels whose bids are urgent.
    fn urgent_channels(&self) -> BTreeSet<ChannelId> {
        BTreeSet::new()
    }

    /// What the last pass has decided about loans. `None` if the member does not lend.
    fn lending_pass(&self) -> Option<PassReading<'_>> {
        None
    }
}

/// The ways in which a member cheats. The default is an honest one.
#[derive(Default)]
pub(crate) struct Cheating {
    /// The balances that the member reports in place of the true ones, by arc.
    pub(crate) local_msat: Option<Vec<u64>>,
    pub(crate) keeps_rebates: bool,
}

impl Cheating {
    /// The world as the member's agent reads it.
    pub(crate) fn view<'w, 'a>(&self, world: &'w World<'a>) -> Cow<'w, World<'a>> {
        match self.local_msat.clone() {
            Some(local_msat) => Cow::Owned(World { local_msat, ..world.clone() }),
            None => Cow::Borrowed(world),
        }
    }
}

pub(crate) struct Agent<M> {
    pub(crate) node: usize,
    pub(crate) member: Member,
    participant: Participant,
    pub(crate) manager: M,
    pub(crate) planner: CyclePlanner,
    /// Whether policies may have changed since the planner read the graph.
    pub(crate) has_old_graph: bool,
    /// Whether the planner receives summaries and reports. One that never plans needs none.
    pub(crate) follows_gossip: bool,
    pub(crate) cheating: Cheating,
    /// The observations that wait for the member's next summary.
    unpublished: Vec<Observation>,
    /// The forwards that the member has not read from its node yet.
    forwards: Vec<Forward>,
}

impl<M: Manager> Agent<M> {
    pub(crate) fn budget_msat(&self, now_s: u64) -> u64 {
        self.manager.cycle_budget_msat(&self.member, now_s)
    }

    /// Lets the planner read the graph again if it may have changed. That runs the GNN and is slow,
    /// so a member does it only just before it uses its planner.
    pub(crate) fn update_graph(&mut self, world: &World<'_>, now_s: u64) {
        if std::mem::take(&mut self.has_old_graph) {
            self.planner.set_graph(&world.network.graph, now_s);
        }
    }

    /// Queues the observations from the member's own circular payments for its next summary.
    pub(crate) fn take_observations(&mut self, now_s: u64) {
        let next_s = now_s.next_multiple_of(EPOCH_S);
        let batches = std::iter::repeat_with(|| self.planner.observations(next_s));
        self.unpublished.extend(batches.take_while(|batch| !batch.is_empty()).flatten());
    }
}

struct Invoice {
    /// The index of the member that is owed.
    creditor: usize,
    msat: u64,
}

/// A simulated group in its world, with one agent for each member that is online.
pub(crate) struct Run<'a, M> {
    pub(crate) world: World<'a>,
    /// The present epoch.
    epoch: u64,
    /// In the order of the world's members.
    pub(crate) agents: Vec<Agent<M>>,
    /// Each member's index in `agents`.
    indices: BTreeMap<NodeKey, usize>,
    /// The members whose agents do not run. Their nodes still forward.
    pub(crate) offline: BTreeSet<NodeKey>,
    /// The seed from which the leaders are drawn.
    pub(crate) leader_seed: u64,
    /// The inputs of the last epoch's first plan.
    pub(crate) first_request: PlanRequest,
    /// The cycles of the rounds that have not ended.
    planned: BTreeMap<CycleId, Cycle>,
    /// The open rebate invoices.
    invoices: BTreeMap<PaymentHash, Invoice>,
    /// The number of payment hashes that have been handed out.
    hash_count: u64,
    router: Router,
    /// Whether the leader has finished its plans for this epoch's summaries.
    is_turn_over: bool,
    /// The first planned route that its opener has found invalid. All members have the same graph,
    /// so this cannot be a disagreement between them, and ends the run with an error.
    invalid_route: Option<RouteError>,
    /// The state of a tick-by-tick run; `None` until [`Self::tick`] is called. Without it, a round
    /// and its rebates complete at once.
    timeline: Option<Timeline>,
    pub(crate) now_s: u64,
    pub(crate) tally: Tally,
}

/// An amount tag that varies with the member and the epoch, and is the same in every run.
fn amount_tag(index: usize, epoch: u64) -> AmountTag {
    AmountTag::draw(epoch * 389 + index as u64 * 97)
}

impl<'a, M: Manager> Run<'a, M> {
    /// `managers` are in the order of the world's members.
    pub(crate) fn new(world: World<'a>, prior: Prior, managers: Vec<M>) -> Self {
        let base = base_planner(&world, prior);
        let agent = |(node, manager): (&usize, M)| Agent {
            node: *node,
            member: Member::new(key(*node), CreditLimits::default(), []),
            // A simulated member has only one group, so it needs no group id. The 0 is its start
            // time.
            participant: Participant::new(key(*node), None, 0),
            manager,
            planner: base.fork(key(*node)),
            has_old_graph: false,
            follows_gossip: true,
            cheating: Cheating::default(),
            unpublished: Vec::new(),
            forwards: Vec::new(),
        };
        Self {
            epoch: 0,
            agents: world.members.iter().zip(managers).map(agent).collect(),
            indices: world.members.iter().map(|node| key(*node)).zip(0..).collect(),
            offline: BTreeSet::new(),
            leader_seed: 0,
            first_request: PlanRequest::default(),
            planned: BTreeMap::new(),
            invoices: BTreeMap::new(),
            hash_count: 0,
            router: Router::default(),
            is_turn_over: false,
            invalid_route: None,
            timeline: None,
            now_s: START_S,
            tally: Tally::default(),
            world,
        }
    }

    /// Moves the clock to `epoch`, and lets the members exchange their balances. No plan is made in
    /// that epoch.
    pub(crate) fn resume(&mut self, epoch: u64) {
        self.now_s = START_S + epoch * EPOCH_S;
        self.router = Router::default();
        for index in 0..self.agents.len() {
            self.agents[index].unpublished.clear();
            let mut offers = self.terms(index).offers;
            offers.tag = Some(amount_tag(index, epoch));

            let member = &mut self.agents[index].member;
            member.set_offers(offers);
            let summary = member.summary(epoch, self.now_s);
            self.gossip_summary(key(self.agents[index].node), &summary);
        }
    }

    fn gossip_summary(&mut self, member: NodeKey, summary: &Summary) {
        for agent in self.agents.iter_mut().filter(|agent| agent.follows_gossip) {
            agent.planner.learn_summary(member, summary, self.now_s);
        }
    }

    /// Runs an epoch. Returns whether the group has finished planning, so that the members may send
    /// their own payments for the needs that remain.
    pub(crate) fn run_epoch(&mut self, epoch: u64) -> Result<bool, Error> {
        self.now_s = START_S + epoch * EPOCH_S;
        self.epoch = epoch;
        self.tick_members(0..self.agents.len())?;
        // The leader continues until it has nothing left to do.
        while self.tick_members([self.current_leader()])? {}
        Ok(std::mem::take(&mut self.is_turn_over))
    }

    fn current_leader(&self) -> usize {
        self.leader(self.epoch)
    }

    /// The index of the member whose planner leads.
    pub(crate) fn leader(&self, epoch: u64) -> usize {
        stream(self.leader_seed, "leader", epoch).random_range(0..self.agents.len())
    }

    fn plan(&mut self, request: &PlanRequest) -> Plan {
        let PlanRequest { epoch, round, .. } = request;
        if *round == 0 {
            self.first_request = request.clone();
        }

        let index = self.leader(*epoch);
        let leader = &mut self.agents[index];
        leader.update_graph(&self.world, self.now_s);

        let began = Instant::now();
        let entropy = epoch << 8 | u64::from(*round);
        let cycles = leader.planner.plan_request(request, entropy, self.now_s);
        let took_s = began.elapsed().as_secs_f64();

        self.tally.slowest_plan_s = self.tally.slowest_plan_s.max(took_s);
        self.tally.planning_s += took_s;
        self.tally.plans += 1;

        Plan::new(*epoch, *round, cycles)
    }

    /// Reads a member's node, and returns its manager's offers.
    fn terms(&mut self, index: usize) -> Terms {
        self.read_node(index);

        let agent = &self.agents[index];
        Terms {
            offers: agent.manager.offers(&agent.cheating.view(&self.world), self.now_s),
            lending: agent.manager.lending_pass().and_then(|pass| pass.lending.cloned()),
            urgent: agent.manager.urgent_channels(),
            ..Terms::default()
        }
    }

    /// Gives a member its node's state and its remaining budget.
    pub(crate) fn read_node(&mut self, index: usize) {
        let agent = &mut self.agents[index];
        let world = agent.cheating.view(&self.world);
        let conditions = Conditions {
            budget_msat: agent.budget_msat(self.now_s),
            payback: agent.manager.payback_room(&agent.member, self.now_s),
            opens_only: agent.manager.exceeds_rebate_fees(self.now_s),
            online: self.indices.keys().copied().collect(),
            ..Conditions::default()
        };
        agent.member.set_conditions(conditions);

        let channels = world.network.leaving[agent.node].iter().map(|number| {
            let arc = world.network.arcs[*number];
            ChannelState::new(
                channel(*number),
                key(arc.to),
                arc.capacity_sat,
                world.local_sat(*number),
            )
        });
        let node = NodeState::new(HEIGHT, channels.collect(), std::mem::take(&mut agent.forwards));
        self.apply_input(index, Input::Node(node));
    }

    /// A new payment hash, which begins with its serial number.
    fn next_hash(&mut self) -> PaymentHash {
        self.hash_count += 1;
        let mut hash = [0; 32];
        hash[..8].copy_from_slice(&self.hash_count.to_be_bytes());
        hash
    }

    /// Sends a planned cycle. If it commits, its costs and forwards are recorded.
    fn pay(&mut self, id: CycleId, opener: usize) -> Outcome {
        let cycle = &self.planned[&id];
        let outcome = self.world.pay(cycle, self.agents[opener].node);
        self.tally.count(cycle, outcome);
        if outcome != Outcome::Committed {
            return outcome;
        }

        for party in &cycle.parties {
            let Some((into, _)) = cycle.hops_of(party) else { continue };
            let cost_msat = party.share_msat.saturating_sub(party.price_msat);
            self.tally.count_cost(&self.world, into, cost_msat);
        }
        for party in cycle.forwarders() {
            let Some((into, out)) = cycle.hops_of(party) else { continue };
            let amounts = [into.amount_msat, out.amount_msat];
            let forward = Forward::new([into.channel, out.channel], amounts, self.now_s * 1_000);
            self.agents[self.indices[&party.node]].forwards.push(forward);
        }
        outcome
    }

    /// Bills and pays the rebates that are due.
    fn settle_rebates(&mut self) {
        (0..self.agents.len()).for_each(|index| self.apply_input(index, Input::Tick));

        // Visit every member three times, because an invoice is created, paid, and cancelled if the
        // payment fails.
        for index in (0..3).flat_map(|_| 0..self.indices.len()).collect::<Vec<_>>() {
            for task in self.agents[index].member.tasks() {
                match task {
                    Task::CreateInvoice(debtor, msat) => {
                        let hash = self.next_hash();
                        self.invoices.insert(hash, Invoice { creditor: index, msat });
                        self.apply_input(
                            index,
                            Input::InvoiceCreated(debtor, hash, self.hash_count.to_string()),
                        );
                    }
                    Task::CancelInvoice(hash) => {
                        self.invoices.remove(&hash);
                        self.apply_input(index, Input::InvoiceCancelled(hash));
                    }
                    Task::PayInvoice { hash, max_fee_msat, .. } if self.has_rebate_ended(hash) => {
                        self.pay_invoice(index, hash, max_fee_msat)
                    }
                    _ => {}
                }
            }
        }
    }

    fn pay_invoice(&mut self, debtor: usize, hash: PaymentHash, max_fee_msat: u64) {
        let pays = !self.agents[debtor].cheating.keeps_rebates;
        let invoice = self.invoices.remove(&hash).filter(|_| pays);
        let paid = invoice.and_then(|Invoice { creditor, msat }| {
            let ends = [debtor, creditor].map(|index| self.agents[index].node);
            let fee_msat =
                self.router.pay(&mut self.world, ends, msat, max_fee_msat, &mut self.tally);
            Some((creditor, fee_msat?))
        });

        let Some((creditor, fee_msat)) = paid else {
            self.tally.undelivered_rebates += 1;
            return self.apply_input(debtor, Input::RebateFailed(hash));
        };
        self.apply_input(debtor, Input::RebatePaid(hash, fee_msat));
        self.apply_input(creditor, Input::InvoicePaid(hash));
    }

    /// Advances the clock by a day, after which every debt is due, and pays the rebates.
    pub(crate) fn settle_debts(&mut self) {
        self.end_timeline();
        self.now_s += DAY_S;
        (0..self.agents.len()).for_each(|index| self.read_node(index));
        self.settle_rebates();
    }
}
