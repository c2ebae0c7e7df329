//! Runs the effects of a group's epochs on the planner, the node and the liquidity manager.

use super::group_service::{GroupDone, GroupService, Reader};
use super::interceptor;
use super::planning::{Planned, Route};
use super::status::bid_results::BidResult;
use super::status::plan_report::LeaderEstimates;
use crate::clock;
use crate::group::link::Topic;
use debal_cycles::limits::ROUNDS;
use debal_cycles::{
    CycleId, EpochEffect, EpochInput, EpochView, Input, Message, NodeKey, NodeState, Offers,
    OwnCycle, PartyRole, Plan, PlanRequest,
};
use debal_rebalance::engine::Preimage;
use debal_rebalance::engine::pay::Order;
use debal_types::ChannelId;
use std::collections::BTreeMap;
use std::time::Instant;

impl GroupService<'_> {
    /// Does what is due in this epoch.
    pub(super) fn tick_epoch(&mut self) {
        let group = &self.group.view;
        let remaining = group.epoch_ends.saturating_duration_since(Instant::now());
        let online = group.members.iter().filter(|member| member.online);
        let pass = self.handle.current_pass().filter(|pass| pass.covers(&self.state.lock()));

        let mut view = EpochView::default();
        view.lender = pass.as_ref().and_then(|pass| self.lender(pass));
        view.epoch = group.epoch;
        view.length_ms = group.epoch_ms;
        view.remaining_ms = u64::try_from(remaining.as_millis()).unwrap_or(u64::MAX);
        view.leader = group.leader;
        view.members = self.group.roster();
        view.online = online.map(|member| member.key).collect();
        view.values_scarcity = self.values_scarcity;
        view.offers_age_ms = pass.map(|pass| clock::unix_ms().saturating_sub(pass.started_ms));
        self.with_member(|member| {
            let suspensions = member.suspensions(group.epoch);
            let openers = suspensions.filter(|suspension| suspension.role == PartyRole::Opener);
            view.suspended_openers = openers.map(|suspension| suspension.member).collect();
            view.cycle_limits = member.cycle_limits(group.epoch);
        });

        self.drive_epoch(EpochInput::Tick(view));
    }

    pub(super) fn drive_epoch(&mut self, input: EpochInput) {
        for effect in self.epoch.handle(input, self.clock.now().tick_ms) {
            self.run_effect(effect);
        }
    }

    fn run_effect(&mut self, effect: EpochEffect) {
        match effect {
            EpochEffect::PrepareOffers => self.handle.desk.wake(),
            EpochEffect::Summarize => {
                let foreign = self.foreign_nodes();
                let observations = self.planner.observations(foreign);
                self.spawn(async {
                    GroupDone::Ready(Reader::Summary(observations.await.unwrap_or_default()))
                });
            }
            EpochEffect::WithdrawOffers => {
                self.offered = None;
                self.basis = None;
                self.with_member(|member| member.set_offers(Offers::default()));
            }
            EpochEffect::Publish(message) => self.publish(message),
            EpochEffect::Learn(member, summary) => {
                self.note_summary(member, &summary);
                self.planner.learn_summary(member, summary);
            }
            EpochEffect::Plan(request) => self.plan(request),
            EpochEffect::Accept(plan) => self.accept(plan),
            EpochEffect::EndTurn => self.end_turn(),
            EpochEffect::Refresh { asks_circle } => {
                self.after_reading(Reader::Refresh { asks_circle })
            }
            EpochEffect::LearnRefresh(member, refresh) => self.learn_refresh(member, &refresh),
            _ => {}
        }
    }

    fn plan(&mut self, request: PlanRequest) {
        let PlanRequest { epoch, round, .. } = request;
        self.share_stuck_cycles();
        let planned = self.planner.plan(request);
        let state = self.state.clone();

        self.spawn(async move {
            let Planned { cycles, estimates } = planned.await.unwrap_or_default();
            if round == 0 {
                state.lock().estimates = Some(LeaderEstimates::new(epoch, estimates));
            }
            GroupDone::Planned(Plan::new(epoch, round, cycles))
        });
    }

    fn share_stuck_cycles(&self) {
        let cycles = self.handle.state().member.stuck_cycles(clock::unix_ms());
        self.planner.set_stuck_cycles(cycles);
    }

    fn accept(&mut self, plan: Plan) {
        self.share_stuck_cycles();

        let mut state = self.state.lock();
        if state.plan_epoch.replace(plan.epoch) != Some(plan.epoch) {
            state.borrowed_sat.clear();
        }
        let has_borrowed = !state.borrowed_sat.is_empty();
        let follows_refresh = std::mem::take(&mut state.awaits_plan);
        drop(state);

        if plan.round == 0 || follows_refresh {
            self.explain(&plan);
        }
        if plan.cycles.is_empty() {
            // Without a pass, the status would still show the request.
            if plan.round >= ROUNDS && has_borrowed {
                self.handle.desk.wake();
            }
            return self.drive_epoch(EpochInput::Accepted(plan));
        }

        let routes = self.planner.routes(plan.clone());
        self.spawn(async {
            GroupDone::Ready(Reader::Plan(plan, routes.await.unwrap_or_default()))
        });
    }

    /// The inputs of an epoch's first plan, as far as we have them.
    fn known_request(&self, epoch: u64) -> PlanRequest {
        let state = self.state.lock();

        let mut request = PlanRequest::default();
        request.members = self.group.roster();
        request.values_scarcity = self.values_scarcity;
        request.offers = state.summaries.clone();
        request.offers.retain(|_, summary| summary.epoch >= epoch);
        request.lending = state.lending.clone();
        request.lending.retain(|_, lending| lending.epoch() >= epoch);
        request.participation = state.participation.clone();
        request.participation.retain(|_, participation| participation.epoch() >= epoch);
        request
    }

    /// A plan carries no reason, but every member has the offers from which it was made.
    fn explain(&mut self, plan: &Plan) {
        let mut state = self.state.lock();
        state.plan_was_empty = plan.cycles.is_empty();
        state.empty_reason = None;
        state.slowing_limits.clear();
        drop(state);

        let epoch = plan.epoch;
        let Some(leader) = self.epoch.leader_of(epoch) else { return };
        let state = self.state.clone();

        if plan.cycles.is_empty() {
            let reason = self.planner.explain_empty_plan(self.known_request(epoch), leader);
            self.spawn(async move {
                let reason = reason.await.ok();
                let mut state = state.lock();
                if state.plan_epoch == Some(epoch) {
                    state.empty_reason = reason;
                }
                GroupDone::Nothing
            });
        } else if !self.with_member(|member| member.corrections()).is_empty() {
            let limits = self.planner.slowing_limits(self.known_request(epoch), leader);
            self.spawn(async move {
                let limits = limits.await.unwrap_or_default();
                let mut state = state.lock();
                if state.plan_epoch == Some(epoch) {
                    state.slowing_limits = limits;
                }
                GroupDone::Nothing
            });
        }
    }

    /// Leaves the needs that the plans have not served to the node's own payments (F8, L6).
    fn end_turn(&mut self) {
        let handle = self.handle;
        let id = self.id();
        let epoch = self.state.lock().published.as_ref().map_or(0, |summary| summary.epoch);

        let corrections = self.with_member(|member| member.corrections());
        let mut unserved = std::mem::take(&mut self.bidding);
        let mut bids = Vec::new();
        if let Some(pass) = &self.offered {
            let assignment = handle.assignment();
            let mut offers = pass.offers.peers.clone();
            offers.retain(|peer, _| assignment.home(*peer) == Some(self.group.link.slot()));

            bids = BidResult::all(id, epoch, &offers, &handle.state().member);
            // A surplus of another ring's channel waits for that ring's loans.
            unserved = &unserved - &pass.offers.awaiting_cycles(&handle.corrections());
        }
        for channel in bids.iter().filter(|bid| bid.is_served()).flat_map(|bid| &bid.channels) {
            unserved.remove(&channel.0);
        }
        handle.state().planned.extend(unserved);

        let foreign = self.foreign_nodes();
        let synced = self.planner.sync(foreign);
        let leader = self.epoch.leader_of(epoch).unwrap_or(self.group.view.me);
        let is_open = !corrections.is_empty() || !bids.iter().all(BidResult::is_served);
        let needed = is_open.then(|| self.planner.needed_bids(self.known_request(epoch), leader));
        let state = self.state.clone();
        self.spawn(async move {
            handle.state().calibration = synced.await.ok();
            // Only now do the node's own payments know what this epoch's cycles have shown.
            handle.desk.wake();

            if let Some(needed) = needed {
                let Ok(needed_ppm) = needed.await else { return GroupDone::Nothing };
                let needed_ppm = handle.state().member.in_group(id, |member| {
                    member.note_needed_prices(&needed_ppm);
                    let by_own_id =
                        |(id, ppm): (ChannelId, u32)| Some((member.offers().own_id(id)?, ppm));
                    needed_ppm.into_iter().filter_map(by_own_id).collect()
                });
                bids.iter_mut().for_each(|bid| bid.set_needed(&needed_ppm));
            }
            state.lock().bids = bids;
            GroupDone::Nothing
        });
    }

    fn publish(&self, message: Message) {
        let payload = Message::encode(std::slice::from_ref(&message)).unwrap_or_default();
        if let Message::Summary(summary) = message {
            self.state.lock().published = Some(summary);
            self.group.link.publish(Topic::Summaries, payload);
        } else {
            self.group.link.publish(Topic::Plans, payload);
        }
    }

    pub(super) fn publish_plan(&mut self, mut plan: Plan) {
        // A guest may have joined while the planner was at work (U4).
        self.update_private_channels();
        plan.cycles.retain(|cycle| self.may_publish(cycle));

        let me = Some(self.group.view.me);
        if let Some(Message::Plan(plan)) =
            interceptor::outgoing(me, None, Message::Plan(plan)).pop()
        {
            tracing::debug!(plan.epoch, plan.round, cycles = plan.cycles.len(), "planned a round");
            self.drive_epoch(EpochInput::Planned(plan));
        }
    }

    /// A plan as the member's input. The payments of the cycles that we would open go to `orders`.
    pub(super) fn prepare_plan(
        &mut self,
        plan: &Plan,
        mut routes: BTreeMap<CycleId, Route>,
        node: &NodeState,
        orders: &mut BTreeMap<CycleId, Order>,
    ) -> Input {
        self.name_refused_channels(&routes);
        self.withdraw_outdated_offers();
        self.with_member(|member| member.set_leader(self.epoch.leader_of(plan.epoch)));

        // The graph has no alias for a member without a public channel.
        let senders = routes.values_mut().flat_map(|route| &mut route.senders);
        for (key, alias) in senders.filter(|(_, alias)| alias.is_empty()) {
            alias.extend(self.group.member(*key).map(|member| &*member.alias));
        }
        self.handle.state().log.planned(self.id(), plan, &routes, self.group.view.me, node.height);

        let mut own = BTreeMap::new();
        for (id, route) in routes {
            let Some(hops) = route.hops else { continue };
            let Ok(preimage) = Preimage::draw() else { continue };

            let nodes: Vec<NodeKey> = hops.iter().map(|hop| hop.to.into()).collect();
            // The last peer may return the payment over any of its channels.
            let last_peer = nodes.iter().nth_back(1);
            let last = node.channels.iter().filter(|channel| Some(&channel.peer) == last_peer);
            let channels = last.map(|channel| channel.id.0).collect();
            let mut cycle = OwnCycle::new(nodes, preimage.hash());
            cycle.is_blocked = route.is_blocked;
            own.insert(id, cycle);

            let msat = hops.last().map_or(0, |hop| hop.amount_msat);
            // The member ignores a cycle that it knows, and keeps the first hash.
            orders.entry(id).or_insert(Order {
                preimage,
                hops,
                msat,
                channels,
                height: node.height,
            });
        }
        Input::Plan(plan.clone(), own)
    }
}
