//! Runs the effects of the member's [`Epoch`] on the planner, the node and the liquidity manager.

use super::bids::BidResult;
use super::plan::LeaderEstimates;
use super::planning::{Planned, Route};
use super::service::{Done, Reader, Result, Service};
use super::{Handle, Pass, interceptor};
use crate::clock;
use crate::events::report_with;
use crate::group::link::Topic;
use debal_cycles::lending::Lending;
use debal_cycles::limits::ROUNDS;
use debal_cycles::participation::Participation;
use debal_cycles::{
    AmountTag, Cycle, CycleId, CycleLimit, Epoch, EpochEffect, EpochInput, EpochView,
    Extension as _, Input, Message, NodeKey, NodeState, Observation, Offers, OwnCycle, Party,
    PartyRole, Plan, PlanRequest, Tiers, Urgency,
};
use debal_liquidity::Policy;
use debal_rebalance::engine::Preimage;
use debal_rebalance::engine::pay::Order;
use debal_types::{Bounded, ChannelId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

pub(super) struct Epochs {
    machine: Epoch,
    clock: clock::Clock,
    /// The pass that the member's offers come from.
    offered: Option<Arc<Pass>>,
    /// The policy that the offers and the loans follow. A refresh renews it.
    pub(super) policy: Option<Arc<Policy>>,
    /// The last change of the trusted members or the private channels.
    pub(super) changed_at: Option<Instant>,
    /// The channels that have bids in our summary.
    bidding: BTreeSet<u64>,
}

impl Epochs {
    pub(super) fn new(me: NodeKey) -> Self {
        Self {
            machine: Epoch::new(me),
            clock: clock::Clock::start(),
            offered: None,
            policy: None,
            changed_at: None,
            bidding: BTreeSet::new(),
        }
    }

    /// Whether the operator has changed a setting since the offers were made.
    pub(super) fn has_outdated_offers(&self, handle: &Handle) -> bool {
        self.policy.as_ref().is_some_and(|policy| !Arc::ptr_eq(policy, &handle.desk.policy()))
    }
}

impl Service<'_> {
    /// Does what is due in this epoch.
    pub(super) fn tick_epoch(&mut self) {
        let Some(group) = &self.view else { return };
        let remaining = group.epoch_ends.saturating_duration_since(Instant::now());
        let online = group.members.iter().filter(|member| member.online);
        let pass = self.handle.current_pass();
        let mut view = EpochView::default();
        view.lender = pass.as_ref().and_then(|pass| self.lender(group, pass));
        let state = self.handle.state();
        view.epoch = group.epoch;
        view.length_ms = group.epoch_ms;
        view.remaining_ms = u64::try_from(remaining.as_millis()).unwrap_or(u64::MAX);
        view.leader = group.leader;
        view.members = group.members.iter().map(|member| member.key).collect();
        view.online = online.map(|member| member.key).collect();
        view.offers_age_ms = pass.map(|pass| clock::unix_ms().saturating_sub(pass.started_ms));
        let suspensions = state.member.suspensions(group.epoch);
        let openers = suspensions.filter(|suspension| suspension.role == PartyRole::Opener);
        view.suspended_openers = openers.map(|suspension| suspension.member).collect();
        view.cycle_limits = state.member.cycle_limits(group.epoch);
        drop(state);
        self.drive_epoch(EpochInput::Tick(view));
    }

    pub(super) fn drive_epoch(&mut self, input: EpochInput) {
        let Some(epochs) = &mut self.epochs else { return };
        for effect in epochs.machine.handle(input, epochs.clock.now().tick_ms) {
            self.run_effect(effect);
        }
    }

    fn leader_of(&self, epoch: u64) -> Option<NodeKey> {
        self.epochs.as_ref()?.machine.leader_of(epoch)
    }

    /// Takes a member's loans, which may be our own.
    pub(super) fn receive_lending(&mut self, from: NodeKey, lending: Lending) {
        let Some(view) = &self.view else { return };
        let mut state = self.handle.state();
        state.network.note_loans(from, &lending, clock::unix_ms());
        if state.lending.insert(from, lending.clone()).is_none() {
            state.lending.retain(|key, _| view.members.iter().any(|member| member.key == *key));
        }
        drop(state);
        self.drive_epoch(EpochInput::Lending(from, lending));
    }

    /// Takes a member's participation, which may be our own.
    pub(super) fn receive_participation(&mut self, from: NodeKey, participation: Participation) {
        let Some(view) = &self.view else { return };
        let mut state = self.handle.state();
        state.participation.retain(|_, known| known.epoch().abs_diff(view.epoch) <= 1);
        state.participation.insert(from, participation.clone());
        drop(state);
        self.drive_epoch(EpochInput::Participation(from, participation));
    }

    /// Our own payments follow the epoch's cycles, and must see the partners' balances after them.
    pub(super) fn use_up_loans(&self, cycle: &Cycle) {
        let me = self.view.as_ref().map(|view| view.me);
        let state = &mut *self.handle.state();
        state.network.note_cycle(cycle);
        let lends =
            |party: &Party| party.price_msat == 0 && state.lending.contains_key(&party.node);
        if cycle.parties.iter().all(lends) {
            for party in &cycle.parties {
                let Some((_, out)) = cycle.hops_of(party) else { continue };
                let sat = state.borrowed_sat.entry((party.node, out.channel)).or_default();
                *sat = sat.saturating_add(out.amount_msat / 1_000);
            }
        }
        for member in cycle.parties.iter().map(|party| party.node).filter(|node| Some(*node) != me)
        {
            if let Some(lending) = state.lending.get_mut(&member)
                && let Some(summary) = state.summaries.get(&member)
            {
                lending.use_up(cycle, member, summary);
            }
        }
    }

    fn run_effect(&mut self, effect: EpochEffect) {
        let handle = self.handle;
        let (Some(epochs), Some(planning), Some(view)) =
            (&mut self.epochs, &self.planning, &self.view)
        else {
            return;
        };
        match effect {
            EpochEffect::PrepareOffers => handle.desk.wake(),
            EpochEffect::Summarize => {
                let observations = planning.observations();
                self.spawn(async {
                    Done::Ready(Reader::Summary(observations.await.unwrap_or_default()))
                });
            }
            EpochEffect::WithdrawOffers => {
                epochs.offered = None;
                epochs.policy = None;
                handle.state().member.set_offers(Offers::default());
            }
            EpochEffect::Publish(message) => self.publish(message),
            EpochEffect::Learn(member, summary) => {
                handle.state().network.note_summary(member, &summary);
                let summaries = &mut handle.state().summaries;
                summaries.retain(|_, known| known.epoch.saturating_add(1) >= view.epoch);
                summaries.insert(member, summary.clone());
                planning.learn_summary(member, summary);
            }
            EpochEffect::Plan(request) => {
                let PlanRequest { epoch, round, .. } = request;
                let planned = planning.plan(request);
                self.spawn(async move {
                    let Planned { cycles, estimates } = planned.await.unwrap_or_default();
                    if round == 0 {
                        handle.state().estimates = Some(LeaderEstimates::new(epoch, estimates));
                    }
                    Done::Planned(Plan::new(epoch, round, cycles))
                });
            }
            EpochEffect::Accept(plan) => {
                if handle.state().plan_epoch.replace(plan.epoch) != Some(plan.epoch) {
                    handle.state().borrowed_sat.clear();
                }
                let follows_refresh = std::mem::take(&mut handle.state().awaits_plan);
                if plan.round == 0 || follows_refresh {
                    handle.state().plan_was_empty = plan.cycles.is_empty();
                    self.explain(&plan);
                }
                if plan.cycles.is_empty() {
                    // Without a pass, the status would still show the request.
                    if plan.round >= ROUNDS && !handle.state().borrowed_sat.is_empty() {
                        handle.desk.wake();
                    }
                    return self.drive_epoch(EpochInput::Accepted(plan));
                }
                let routes = planning.routes(plan.clone(), view.me);
                self.spawn(async {
                    Done::Ready(Reader::Plan(plan, routes.await.unwrap_or_default()))
                });
            }
            EpochEffect::EndTurn => self.end_turn(),
            EpochEffect::Refresh { asks_circle } => {
                self.readers.push(Reader::Refresh { asks_circle })
            }
            EpochEffect::LearnRefresh(member, refresh) => self.learn_refresh(member, &refresh),
            _ => {}
        }
    }

    /// The inputs of an epoch's first plan, as far as we have them.
    fn known_request(&self, epoch: u64) -> PlanRequest {
        let roster = self.view.iter().flat_map(|view| &view.members);
        let state = self.handle.state();

        let mut request = PlanRequest::default();
        request.members = roster.map(|member| member.key).collect();
        request.offers = state.summaries.clone();
        request.offers.retain(|_, summary| summary.epoch >= epoch);
        request.lending = state.lending.clone();
        request.lending.retain(|_, lending| lending.epoch() >= epoch);
        request.participation = state.participation.clone();
        request.participation.retain(|_, participation| participation.epoch() >= epoch);
        request
    }

    /// A plan carries no reason, but every member has the offers from which it was made.
    fn explain(&self, plan: &Plan) {
        let handle = self.handle;
        handle.state().empty_reason = None;
        handle.state().slowing_limits.clear();
        let epoch = plan.epoch;
        let Some((planning, leader)) = self.planning.as_ref().zip(self.leader_of(epoch)) else {
            return;
        };

        if plan.cycles.is_empty() {
            let reason = planning.explain_empty_plan(self.known_request(epoch), leader);
            self.spawn(async move {
                let reason = reason.await.ok();
                let mut state = handle.state();
                if state.plan_epoch == Some(epoch) {
                    state.empty_reason = reason;
                }
                Done::Nothing
            });
        } else if !handle.state().member.corrections().is_empty() {
            let limits = planning.slowing_limits(self.known_request(epoch), leader);
            self.spawn(async move {
                let limits = limits.await.unwrap_or_default();
                let mut state = handle.state();
                if state.plan_epoch == Some(epoch) {
                    state.slowing_limits = limits;
                }
                Done::Nothing
            });
        }
    }

    /// Leaves the needs that the plans have not served to the node's own payments (F8, L6).
    fn end_turn(&mut self) {
        let handle = self.handle;
        let epoch = handle.state().published.as_ref().map_or(0, |summary| summary.epoch);
        let request = self.known_request(epoch);
        let leader = self.leader_of(epoch).or(self.view.as_ref().map(|view| view.me));
        let Some((epochs, planning)) = self.epochs.as_mut().zip(self.planning.as_ref()) else {
            return;
        };

        let mut state = handle.state();
        let corrections = state.member.corrections();
        let mut unserved = std::mem::take(&mut epochs.bidding);
        let mut bids = Vec::new();
        if let Some(pass) = &epochs.offered {
            bids = BidResult::all(epoch, &pass.offers.peers, &state.member);
            unserved = &unserved - &pass.offers.awaiting_cycles(&corrections);
        }
        for channel in bids.iter().filter(|bid| bid.is_served()).flat_map(|bid| &bid.channels) {
            unserved.remove(&channel.0);
        }
        state.planned.extend(unserved);
        drop(state);

        let synced = planning.sync();
        let is_open = !corrections.is_empty() || !bids.iter().all(BidResult::is_served);
        let needed = leader.filter(|_| is_open).map(|leader| planning.needed_bids(request, leader));
        self.spawn(async move {
            handle.state().calibration = synced.await.ok();
            // Only now does the lone path know what this epoch's cycles have shown.
            handle.desk.wake();
            if let Some(needed) = needed {
                let Ok(needed_ppm) = needed.await else { return Done::Nothing };
                let member = &mut handle.state().member;
                member.note_needed_prices(&needed_ppm);
                let by_own_id =
                    |(id, ppm): (ChannelId, u32)| Some((member.offers().own_id(id)?, ppm));
                let needed_ppm = needed_ppm.into_iter().filter_map(by_own_id).collect();
                bids.iter_mut().for_each(|bid| bid.set_needed(&needed_ppm));
            }
            handle.state().bids = bids;
            Done::Nothing
        });
    }

    fn publish(&self, message: Message) {
        let payload = Message::encode(std::slice::from_ref(&message)).unwrap_or_default();
        if let Message::Summary(summary) = message {
            self.handle.state().published = Some(summary);
            self.handle.link.publish(Topic::Summaries, payload);
        } else {
            self.handle.link.publish(Topic::Plans, payload);
        }
    }

    /// The offers stay as they are published until the next summary, so that the plans fit them.
    pub(super) fn publish_summary(&mut self, observations: Vec<Observation>) {
        self.update_private_channels();
        let Some((view, epochs)) = self.view.as_ref().zip(self.epochs.as_mut()) else { return };
        let config = self.handle.config();
        let Some(pass) = self.handle.state().pass.clone() else { return };
        let Ok(entropy) = getrandom::u64() else {
            return tracing::error!("no summary is published: the system has no random numbers");
        };
        let mut offers = self.handle.offers_of(&pass);
        offers.tag = Some(AmountTag::draw(entropy));
        let is_forming = self.handle.link.is_forming();
        for offer in offers.peers.values_mut().filter(|_| is_forming) {
            offer.receive = Tiers::default();
        }
        let urgent = pass.offers.urgent.iter().copied().map(ChannelId);
        let is_offered =
            |id: &ChannelId| offers.peers.values().any(|offer| offer.channels.contains(id));
        let urgent = urgent.filter(is_offered).map(|id| offers.published_id(id));
        let urgency = Urgency::new(view.epoch, urgent);

        let mut unreported = Vec::new();
        let mut lending = None;
        let mut participation = None;
        let limits = self.handle.lending_limits(&pass);
        let mut summary = self.handle.with_budget(|state| {
            unreported = state.log.expire(view.epoch, &state.member);
            state.member.set_offers(offers);
            match limits {
                Some(limits) => {
                    lending = Some(state.member.lend(view.epoch, limits, clock::unix_ms()));
                    participation = state.member.participation(view.epoch);
                }
                None => state.member.stop_lending(),
            }
            state.member.summary(view.epoch, clock::unix_ms() / 1_000)
        });
        for entry in &unreported {
            self.books.write_entry(entry);
            let (kind, text) = entry.failure_news();
            report_with(&self.feed, kind, text, entry.detail());
        }
        summary.observations = Bounded::first_of(observations);
        // The summary of a paused member has no bids, so the group has yet to see its needs.
        let has_no_bids = self.handle.desk.is_paused() || is_forming;
        epochs.bidding = if has_no_bids { BTreeSet::new() } else { pass.offers.bidding.clone() };
        let me = view.me;
        epochs.policy = Some(Arc::clone(&pass.offers.policy));
        epochs.offered = Some(pass);
        // The leader may plan as soon as it has the summary.
        if let Some(limit) = CycleLimit::new(view.epoch, config.cycles_per_plan) {
            self.handle.link.publish(Topic::Summaries, limit.to_payload());
            self.handle.state().member.set_cycle_limit(view.me, limit);
        }
        if let Some(urgency) = &urgency {
            self.handle.link.publish(Topic::Summaries, urgency.to_payload());
            self.drive_epoch(EpochInput::Urgency(me, urgency.clone()));
        }
        if let Some(participation) = participation {
            self.handle.link.publish(Topic::Summaries, participation.to_payload());
            self.receive_participation(me, participation);
        }
        if let Some(lending) = lending {
            self.handle.link.publish(Topic::Summaries, lending.to_payload());
            self.receive_lending(me, lending);
        }
        self.handle.state().urgency = urgency;
        self.drive_epoch(EpochInput::Summarized(summary));
    }

    pub(super) fn publish_plan(&mut self, mut plan: Plan) {
        // A guest may have joined while the planner was at work (U4).
        self.update_private_channels();
        plan.cycles.retain(|cycle| self.may_publish(cycle));

        let me = self.view.as_ref().map(|view| view.me);
        if let Some(Message::Plan(plan)) =
            interceptor::outgoing(me, None, Message::Plan(plan)).pop()
        {
            tracing::debug!(plan.epoch, plan.round, cycles = plan.cycles.len(), "planned a round");
            self.drive_epoch(EpochInput::Planned(plan));
        }
    }

    /// Gives the member a plan, with the payments of the cycles that we would open.
    pub(super) fn consider(
        &mut self,
        plan: Plan,
        mut routes: BTreeMap<CycleId, Route>,
        node: &NodeState,
    ) -> Result {
        let Some(view) = &self.view else { return Ok(()) };
        let me = view.me;
        // The graph has no alias for a member without a public channel.
        let senders = routes.values_mut().flat_map(|route| &mut route.senders);
        for (key, alias) in senders.filter(|(_, alias)| alias.is_empty()) {
            alias.extend(
                view.members.iter().find(|member| member.key == *key).map(|member| &*member.alias),
            );
        }
        self.handle.state().log.planned(&plan, &routes, me, node.height);
        let mut own = BTreeMap::new();
        for (id, route) in routes {
            let Some((hops, preimage)) =
                route.hops.and_then(|it| Some(it).zip(Preimage::draw().ok()))
            else {
                continue;
            };
            let nodes: Vec<NodeKey> = hops.iter().map(|hop| hop.to.into()).collect();
            // The last peer may return the payment over any of its channels.
            let last = node.channels.iter().filter(|it| nodes.iter().nth_back(1) == Some(&it.peer));
            let channels = last.map(|channel| channel.id.0).collect();
            own.insert(id, OwnCycle::new(nodes, preimage.hash()));
            let msat = hops.last().map_or(0, |hop| hop.amount_msat);
            // The member ignores a cycle that it knows, and keeps the first hash.
            self.orders.entry(id).or_insert(Order {
                preimage,
                hops,
                msat,
                channels,
                height: node.height,
            });
        }
        self.handle.state().member.set_leader(self.leader_of(plan.epoch));
        self.apply(Input::Plan(plan.clone(), own))?;
        self.drive_epoch(EpochInput::Accepted(plan));
        Ok(())
    }
}
