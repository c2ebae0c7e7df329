//! A simulated member's liquidity manager, which runs the agent's own passes and budget.
//!
//! A pass gets no graph, so it searches for no route. Instead, the cycle planner treats the member
//! as a group of one, and finds its circular payments within the pass's bids and asks.

use super::history::{Histories, History};
use super::run::Manager;
use super::world::{World, channel, key};
use super::{CYCLES_PER_PLAN, DAY_S, EPOCH_S, MAX_PLANS, START_S};
use crate::train::fees::{self, FeeManager};
use crate::train::inputs::{TERMS, node_state};
use crate::train::{Error, failure};
use async_trait::async_trait;
use debal_fees::learn::pricing::Tuning;
use debal_fees::state::{Alternative, Peer};
use debal_fees::{NodeState, Rules};
use debal_liquidity::{
    Limit, Method, Need, Policy, Quote, Reason, Remaining, Reservation, Source, Spent, choose,
};
use debal_protocol::cycles::participant::PassReading;
use debal_protocol::cycles::{
    Attempt, ChannelSummary, Credit, Cycle, Member, Offers, Outcome, PaybackRoom, Summary, Tiers,
};
use debal_rebalance::engine::node::{Info, LocalChannel, PublicGraph};
use debal_rebalance::group::CyclePlanner;
use debal_rebalance::manager::NodeSnapshot;
use debal_rebalance::manager::lending::Partners;
use debal_rebalance::manager::pass::{FeePolicies, Inputs, Memory, Pass, Quoter};
use debal_rebalance::manager::{
    Advisor, ApprovalQueue, BookError, GroupOffers, GroupTerms, SpendingFile, Terms, payback,
};
use debal_types::{Bounded, ChannelId};
use std::collections::{BTreeMap, BTreeSet};
use std::task::{Context, Poll, Waker};

/// The block height that every simulated node reports.
const HEIGHT: u32 = 900_000;

/// The quotes for a member's own circular payments, by target channel.
pub(crate) type Quotes = BTreeMap<u64, Vec<Quote>>;

/// The reason for which a pass is run.
enum Purpose {
    Fees,
    Rebalancing(Quotes),
}

/// Stands in for the route search of one pass.
struct KnownQuotes {
    quotes: Quotes,
    /// The needs for which quotes were requested.
    needs: BTreeMap<u64, Need>,
}

#[async_trait(?Send)]
impl Quoter for KnownQuotes {
    async fn quotes(&mut self, need: &Need) -> Vec<Result<Quote, Reason>> {
        self.needs.insert(need.channel, need.clone());
        self.quotes.remove(&need.channel).unwrap_or_default().into_iter().map(Ok).collect()
    }
}

/// The peer of an arc, with the rates that other nodes now charge towards it.
fn peer(world: &World<'_>, arc: usize) -> Peer {
    let network = &world.network;
    let towards = network.leaving[network.arcs[arc].to].iter().map(|away| away ^ 1);
    let alternatives = towards.filter(|other| *other != arc).map(|other| Alternative {
        capacity: network.arcs[other].capacity_sat.cast_signed(),
        fee_ppm: network.arcs[other].policy.ppm.cast_signed(),
        disabled: false,
    });
    let alternatives = Some(alternatives.collect());
    Peer { alias: String::new(), num_channels: 0, total_capacity: 0, alternatives }
}

/// The member's spending on cycles in the last hour and the last day.
fn cycle_costs(member: &Member, now_s: u64) -> Spent {
    let spent_within = |span_s: u64| member.spent_msat((now_s - span_s) * 1_000);
    Spent::new(spent_within(3_600), spent_within(DAY_S))
}

/// The offers from which a member's own circular payments are planned. Each payment reduces them.
struct OwnOffers(BTreeMap<ChannelId, ChannelSummary>);

impl OwnOffers {
    fn has_bids(&self) -> bool {
        self.0.values().any(|channel| channel.receive.total_sat() > 0)
    }

    fn change(&mut self, id: u64, change: impl FnOnce(&mut ChannelSummary)) {
        if let Some(channel) = self.0.get_mut(&ChannelId(id)) {
            change(channel);
        }
    }

    /// The target channel of a cycle, and its quote.
    fn quote(&self, cycle: &Cycle) -> Option<(u64, Quote)> {
        let first = cycle.hops.first()?;
        let sat = cycle.amount_msat() / 1_000;
        let loss_msat = self.0.get(&first.channel)?.send.price_msat(sat * 1_000)?;
        let quote = Quote::new(Method::Circular, sat, cycle.fee_msat(), cycle.fee_msat());
        let no_alias = "";
        let source = Source::new(first.channel.0, no_alias, loss_msat);
        Some((cycle.hops.last()?.channel.0, quote.with_source(source)))
    }
}

/// The settings of an agent that are not part of its [`Policy`].
#[derive(Clone, Copy)]
pub(crate) struct AgentLimits {
    pub(crate) terms: Terms,
    pub(crate) lend_band_ppm: u32,
    pub(crate) trusted_band_ppm: u32,
    pub(crate) price_ppm: u32,
    pub(crate) exposure_sat: u64,
    pub(crate) min_cycle_sat: u64,
    pub(crate) max_cycle_sat: u64,
    pub(crate) cycles_per_plan: usize,
}

impl Default for AgentLimits {
    /// The defaults of the configuration.
    fn default() -> Self {
        let GroupTerms { lend_band_ppm, trusted_band_ppm, price_ppm, exposure_sat, .. } =
            GroupTerms::with_default_limits();
        let offers = Offers::default();
        Self {
            terms: TERMS,
            lend_band_ppm,
            trusted_band_ppm,
            price_ppm,
            exposure_sat,
            min_cycle_sat: offers.min_amount_sat,
            max_cycle_sat: offers.max_amount_sat,
            cycles_per_plan: CYCLES_PER_PLAN,
        }
    }
}

pub(crate) struct SimulatedAgent {
    pub(crate) node: usize,
    /// The members that this one trusts: all others under the goal `balance`.
    pub(crate) partners: Partners,
    limits: AgentLimits,
    queue: ApprovalQueue,
    memory: Memory,
    rules: Rules,
    fee_manager: FeeManager,
    /// The node's channels and peers. Each pass adds the balances and the forwards to a copy.
    state: NodeState,
    /// The results of the last pass, and its time.
    needs: BTreeMap<u64, Need>,
    offers: GroupOffers,
    awaiting_cycles: BTreeSet<u64>,
    last_pass_s: u64,
}

impl SimulatedAgent {
    pub(crate) fn new(
        world: &World<'_>,
        node: usize,
        policy: Policy,
        advisor: Advisor,
        limits: AgentLimits,
        rules: &str,
        tuning: Tuning,
    ) -> Result<Self, Error> {
        let queue = ApprovalQueue::new(limits.terms, SpendingFile::default());
        queue.set_policy(policy);
        queue.set_advisor(advisor);

        let channels = world.network.leaving[node].iter().map(|number| {
            let arc = &world.network.arcs[*number];
            (channel(*number).0, arc.capacity_sat, arc.policy)
        });
        let mut state = node_state(channels, START_S).map_err(failure)?;
        state.node.block_height = HEIGHT.into();
        for (channel, arc) in state.channels.iter().zip(&world.network.leaving[node]) {
            state.node.peers.insert(channel.remote_pubkey.clone(), peer(world, *arc));
        }

        let mut fee_manager = FeeManager::default();
        fee_manager.tuning = tuning;
        Ok(Self {
            node,
            partners: Partners::default(),
            limits,
            queue,
            memory: Memory::default(),
            rules: fees::compile(rules).map_err(failure)?,
            fee_manager,
            state,
            needs: BTreeMap::new(),
            offers: GroupOffers::default(),
            awaiting_cycles: BTreeSet::new(),
            last_pass_s: START_S,
        })
    }

    fn snapshot(&self, world: &World<'_>, now_s: u64) -> NodeSnapshot {
        let channels = world.network.leaving[self.node].iter().map(|number| LocalChannel {
            id: channel(*number).0,
            peer: key(world.network.arcs[*number].to),
            name: String::new(),
            capacity_sat: world.network.arcs[*number].capacity_sat,
            local_sat: world.local_sat(*number),
            commitment_sat: 0,
            can_send_sat: world.spendable_msat(*number) / 1_000,
            can_receive_sat: world.spendable_msat(number ^ 1) / 1_000,
            usable: true,
            closing: false,
            htlcs: Vec::new(),
            splice: None,
        });

        let info = Info { key: key(self.node), name: String::new(), height: HEIGHT };
        NodeSnapshot { info, channels: channels.collect(), graph: PublicGraph::default(), now_s }
    }

    fn node_state(&self, world: &World<'_>, history: &History, now_s: u64) -> NodeState {
        let mut state = self.state.clone();
        for (channel, arc) in state.channels.iter_mut().zip(&world.network.leaving[self.node]) {
            channel.funds.local_balance = world.local_sat(*arc).cast_signed();
            channel.funds.remote_balance = world.local_sat(arc ^ 1).cast_signed();
            channel.local_policy.fee_ppm = world.network.arcs[*arc].policy.ppm.cast_signed();
        }

        state.node.now = now_s.cast_signed();
        let since_s = now_s - u64::from(self.limits.terms.demand_days) * DAY_S;
        state.node.forwards = history.forwards_since(since_s).to_vec();
        state.node.failed_forwards = history.failed_since(since_s).to_vec();
        state
    }

    /// Runs a pass that also decides fees, and sets them.
    pub(crate) fn set_fees(
        &mut self,
        world: &mut World<'_>,
        histories: &Histories,
        member: Option<&Member>,
        now_s: u64,
    ) -> Result<(), Error> {
        let history = &histories.nodes[self.node];
        let arcs = world.network.leaving[self.node].clone();
        let policies = self.run_pass(world, history, member, Purpose::Fees, now_s)?;
        if let Some(fault) = &self.fee_manager.fault {
            return Err(failure(fault));
        }

        for arc in arcs {
            if let Some(policy) = policies.get(&channel(arc).0) {
                world.set_fee(arc, policy.fee_ppm.unsigned_abs());
            }
        }
        Ok(())
    }

    /// Runs a pass, which renews the needs and the offers.
    pub(crate) fn pass(
        &mut self,
        world: &World<'_>,
        history: &History,
        member: Option<&Member>,
        quotes: Quotes,
        now_s: u64,
    ) -> Result<(), Error> {
        self.run_pass(world, history, member, Purpose::Rebalancing(quotes), now_s).map(drop)
    }

    fn group_terms(&self, snapshot: &NodeSnapshot, member: Option<&Member>) -> GroupTerms {
        let AgentLimits { lend_band_ppm, trusted_band_ppm, price_ppm, exposure_sat, .. } =
            self.limits;
        let mut terms = GroupTerms {
            lend_band_ppm,
            trusted_band_ppm,
            price_ppm,
            exposure_sat,
            ..GroupTerms::default()
        };
        terms.public = snapshot.channels.iter().map(|channel| channel.id).collect();
        terms.has_partners = member.is_some();

        if let Some(member) = member {
            terms.partners =
                Partners { corrections: member.corrections(), ..self.partners.clone() };
            let cost = |cycle: &Attempt| {
                (cycle.peers[0], cycle.started_ms / 1_000, cycle.cost_msat().max(0).unsigned_abs())
            };
            terms.costs = member.committed_since(0).map(cost).collect();
        }
        terms
    }

    /// Runs a pass and keeps its results. Returns the fee policies that it has decided.
    fn run_pass(
        &mut self,
        world: &World<'_>,
        history: &History,
        member: Option<&Member>,
        purpose: Purpose,
        now_s: u64,
    ) -> Result<FeePolicies, Error> {
        let snapshot = self.snapshot(world, now_s);
        let mut inputs =
            Inputs::new(&snapshot, &self.rules, self.node_state(world, history, now_s));
        inputs.demand = Some(self.fee_manager.read(&history.fees, &inputs.state));
        inputs.income_msat = Some(history.income_msat(now_s));

        if let Some(member) = member {
            inputs.cycle_fees = cycle_costs(member, now_s);
            let noted = self
                .queue
                .update(|book| debal_rebalance::manager::note_cycle_purchases(book, member));
            noted.and_then(|()| self.charge_cycles(member, now_s)).map_err(failure)?;
        }
        inputs.group = Some(self.group_terms(&snapshot, member));

        let pass = Pass::open(&self.queue, inputs).map_err(failure)?;
        let mut known = KnownQuotes { quotes: Quotes::new(), needs: BTreeMap::new() };
        let fees = match purpose {
            Purpose::Fees => {
                self.fee_manager.decide(&self.rules, pass.state(), pass.refill_costs())
            }
            Purpose::Rebalancing(quotes) => {
                known.quotes = quotes;
                self.fee_manager.unchanged()
            }
        };

        // A pass without a graph never has to wait, so one poll completes it and no async runtime
        // is needed.
        let context = &mut Context::from_waker(Waker::noop());
        let polled = std::pin::pin!(pass.decide(fees, &mut self.memory, &mut known)).poll(context);
        let Poll::Ready(decided) = polled else {
            return Err(failure("a pass of the liquidity manager has blocked"));
        };

        let decision = decided.map_err(failure)?.store(&self.queue).map_err(failure)?;
        self.needs = known.needs;
        self.offers = decision.offers.unwrap_or_default();

        let corrections = member.map(Member::corrections).unwrap_or_default();
        self.awaiting_cycles = self.offers.awaiting_cycles(&corrections);
        self.last_pass_s = now_s;
        Ok(decision.fees)
    }

    /// Charges the member's cycles to the budget and to the payback limit.
    fn charge_cycles(&self, member: &Member, now_s: u64) -> Result<(), BookError> {
        let policy = self.queue.policy();
        self.queue.update(|book| {
            book.mirror_cycle_fees(cycle_costs(member, now_s));
            payback::mirror_cycles(book, member, &policy, now_s);
            let is_trusted = |creditor| self.partners.trusted.contains(&creditor);
            payback::mirror_rebate_fees(book, member, is_trusted, now_s);
        })
    }

    pub(crate) fn has_needs(&self) -> bool {
        !self.needs.is_empty()
    }

    /// Whether the member bids for a need that does not wait for the group's cycles (L6).
    pub(crate) fn would_pay_alone(&self) -> bool {
        self.has_needs() && self.own_offers().has_bids()
    }

    /// The remaining budget for cycles.
    fn remaining(&self, now_s: u64) -> Remaining {
        let limits = self.queue.policy().limits;
        let no_peer = "";
        self.queue.book(|book| book.read().remaining(&limits, Method::Cycle, no_peer, now_s))
    }

    /// Whether less than a tenth of the hourly budget is left, and that budget is the tightest.
    pub(crate) fn awaits_budget(&self, now_s: u64) -> bool {
        let remaining = self.remaining(now_s);
        remaining.limit == Limit::RoutingHour && remaining.msat < remaining.limit_msat / 10
    }

    /// The offers for the member's own payments, from the last pass: its bids with a price above
    /// zero, and the cost of taking balance from each channel. A need that waits for the group's
    /// cycles has no bid.
    fn own_offers(&self) -> OwnOffers {
        let mut channels = BTreeMap::new();
        self.queue.last_pass(|snapshot| {
            for (channel, _) in &snapshot.channels {
                let id = ChannelId(channel.id);
                let mut summary = ChannelSummary::new(id, channel.local_sat, channel.capacity_sat);
                let offer = self.offers.peers.get(&channel.peer);
                if let Some(offer) = offer.filter(|_| !self.awaiting_cycles.contains(&channel.id)) {
                    let paid = offer.receive.iter().filter(|tier| tier.price_ppm > 0);
                    summary.receive = paid.copied().collect();
                }
                summary.send =
                    self.offers.source_costs.get(&channel.id).cloned().unwrap_or_default();
                channels.insert(id, summary);
            }
        });
        OwnOffers(channels)
    }

    fn summary(&self, offers: &OwnOffers, now_s: u64) -> Summary {
        Summary {
            epoch: now_s / EPOCH_S,
            channels: Bounded::first_of(offers.0.values().cloned()),
            budget_sat: self.remaining(now_s).msat / 1_000,
            min_amount_sat: self.offers.policy.min_payment_sat(),
            max_amount_sat: u64::MAX,
            credit: Some(Credit::default()),
            ..Summary::default()
        }
    }

    /// Gives the member's own planner the balances of the last pass.
    pub(crate) fn share_balances(&self, planner: &mut CyclePlanner, now_s: u64) {
        planner.learn_summary(key(self.node), &self.summary(&self.own_offers(), now_s), now_s);
    }

    /// Plans the member's circular payments, as cycles of a group of one.
    fn plan(
        &self,
        planner: &mut CyclePlanner,
        offers: &OwnOffers,
        round: u64,
        now_s: u64,
    ) -> Vec<Cycle> {
        if !offers.has_bids() {
            return Vec::new();
        }
        let summaries = BTreeMap::from([(key(self.node), self.summary(offers, now_s))]);
        planner.plan(&summaries, &BTreeSet::new(), round, now_s)
    }

    /// The quotes for meeting the last pass's needs with the member's own circular payments. That
    /// pass must have been run with empty `Quotes`.
    pub(crate) fn quotes(&self, planner: &mut CyclePlanner, now_s: u64) -> Quotes {
        let offers = self.own_offers();
        let mut quotes = Quotes::new();
        let round = 0;
        for cycle in self.plan(planner, &offers, round, now_s) {
            if let Some((target, quote)) = offers.quote(&cycle) {
                quotes.entry(target).or_default().push(quote);
            }
        }
        quotes
    }

    /// Sends circular payments with `send`, until no route is worth its price or the budget ends.
    /// The last pass must have been run with empty `Quotes`. Returns whether any liquidity has
    /// moved.
    pub(crate) fn rebalance(
        &self,
        planner: &mut CyclePlanner,
        mut send: impl FnMut(&Cycle) -> Outcome,
        now_s: u64,
    ) -> Result<bool, Error> {
        let mut offers = self.own_offers();
        let mut has_moved = false;
        for round in 0..MAX_PLANS {
            let cycles = self.plan(planner, &offers, round, now_s);
            if cycles.is_empty() {
                break;
            }

            for cycle in cycles {
                let Some(reservation) = self.reserve(&cycle, &mut offers, now_s)? else { continue };
                let outcome = send(&cycle);
                planner.learn_unreported(&cycle, &outcome, now_s);

                let is_committed = outcome == Outcome::Committed;
                if is_committed {
                    let first = cycle.hops[0];
                    offers.change(first.channel.0, |source| source.send.take(first.amount_msat));
                    let received_msat = cycle.amount_msat();
                    offers.change(reservation.channel, |target| target.receive.take(received_msat));
                    has_moved = true;
                }
                self.finish(&reservation, &cycle, is_committed, now_s)?;
            }
        }
        Ok(has_moved)
    }

    /// Ends a reservation, and records the payment if it has settled.
    fn finish(
        &self,
        reservation: &Reservation,
        cycle: &Cycle,
        is_committed: bool,
        now_s: u64,
    ) -> Result<(), Error> {
        let finished = self.queue.update(|book| {
            let outcome = if is_committed {
                let amount_sat = cycle.amount_msat() / 1_000;
                book.note_purchase(reservation.channel, amount_sat, cycle.fee_msat(), now_s);
                debal_liquidity::Outcome::Moved { cost_msat: cycle.fee_msat() }
            } else {
                // One failed route is not a failed rebalance, so it starts no cooldown.
                debal_liquidity::Outcome::Released
            };
            book.finish(reservation.id, outcome, now_s);
        });
        finished.map_err(failure)
    }

    /// Asks the manager whether it would make this payment, and if so reserves its fee in the
    /// budget. Otherwise returns `None` and reduces `offers`, so that the cycle is not planned
    /// again.
    fn reserve(
        &self,
        cycle: &Cycle,
        offers: &mut OwnOffers,
        now_s: u64,
    ) -> Result<Option<Reservation>, Error> {
        let Some((target, quote)) = offers.quote(cycle) else { return Ok(None) };
        let policy = self.queue.policy();
        let chosen = match self.needs.get(&target) {
            Some(need) => self
                .queue
                .book(|book| choose(need, vec![quote.clone()], &policy, book.read(), now_s)),
            None => Err(Vec::new()),
        };

        match chosen.as_deref().map_err(Vec::as_slice) {
            Ok([proposal]) if proposal.quote.amount_sat == quote.amount_sat => {
                let reserved = self.queue.update(|book| book.reserve(proposal, &policy, now_s));
                return reserved.map_err(failure)?.map(Some).map_err(failure);
            }
            // The manager allows only a smaller amount.
            Ok([smaller]) => offers.change(target, |target| {
                target.receive = target.receive.limited(smaller.quote.amount_sat);
            }),
            // The source is in a cooldown.
            Err([Reason::Cooldown(_)]) => {
                offers.change(quote.source_id(), |source| source.send = Tiers::default());
            }
            _ => offers.change(target, |target| target.receive = Tiers::default()),
        }
        Ok(None)
    }
}

impl Manager for SimulatedAgent {
    fn offers(&self, _: &World<'_>, _: u64) -> Offers {
        let mut offers = Offers::default();
        offers.made_ms = self.last_pass_s * 1_000;
        offers.peers = self.offers.peers.clone();
        offers.min_amount_sat = self.limits.min_cycle_sat.max(self.offers.policy.min_payment_sat());
        offers.max_amount_sat = self.limits.max_cycle_sat;
        offers.max_cycles = self.limits.cycles_per_plan;
        offers.opens_only = self.offers.opens_only;
        offers
    }

    fn urgent_channels(&self) -> BTreeSet<ChannelId> {
        self.offers.urgent.iter().copied().map(ChannelId).collect()
    }

    fn lending_pass(&self) -> Option<PassReading<'_>> {
        let limits = self.offers.lending.as_ref()?;
        Some(PassReading {
            peers: &self.offers.peers,
            made_ms: self.last_pass_s * 1_000,
            lending: Some(limits),
        })
    }

    fn cycle_budget_msat(&self, member: &Member, now_s: u64) -> u64 {
        self.charge_cycles(member, now_s).map_or(0, |()| self.remaining(now_s).msat)
    }

    fn exceeds_rebate_fees(&self, now_s: u64) -> bool {
        let policy = self.queue.policy();
        self.queue.book(|book| book.read().exceeds_rebate_fees(&policy, now_s))
    }

    fn payback_room(&self, member: &Member, now_s: u64) -> PaybackRoom {
        let policy = self.queue.policy();
        let offers = member.offers().peers.iter().chain(&self.offers.peers);
        self.queue.book(|book| payback::cycle_room(book.read(), &policy, offers, now_s))
    }
}
