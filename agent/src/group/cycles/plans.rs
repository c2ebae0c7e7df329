//! A plan's way through the planner's thread: its making, and the check of our routes in it.

use super::group_service::{GroupDone, GroupService, Reader};
use super::planning::{Planned, Route};
use super::status::plan_report::LeaderEstimates;
use super::{interceptor, spans};
use crate::clock;
use debal_cycles::demand::PlanScores;
use debal_cycles::limits::ROUNDS;
use debal_cycles::participant::CheckedRoutes;
use debal_cycles::{CycleId, Message, NodeKey, NodeState, OwnCycle, Plan, PlanRequest};
use debal_rebalance::engine::Preimage;
use debal_rebalance::engine::pay::Order;
use debal_rebalance::map::Hop;
use std::collections::BTreeMap;
use std::time::Duration;

/// The pause before a dropped check of routes is repeated.
const RECHECK_AFTER: Duration = Duration::from_secs(1);
/// After this many, the other parties have nearly stopped waiting for us.
const CHECKS: u32 = 20;

impl GroupService<'_> {
    /// Plans a round as the leader.
    pub(super) fn plan(&mut self, request: PlanRequest) {
        let PlanRequest { epoch, round, .. } = request;
        self.share_stuck_cycles();
        let planned = self.planner.plan(request);
        let state = self.state.clone();

        self.spawn(async move {
            let Ok(Planned { cycles, scores, estimates }) = planned.await else {
                tracing::warn!(round, "the planner dropped a plan; retrying");
                return GroupDone::PlanningFailed { epoch };
            };

            if round == 0 {
                state.lock().estimates = Some(LeaderEstimates::new(epoch, estimates));
            }
            GroupDone::Planned { plan: Plan::new(epoch, round, cycles), scores }
        });
    }

    pub(super) fn publish_plan(&mut self, plan: Plan, scores: Option<PlanScores>) {
        self.update_private_channels();

        let mut sent = interceptor::outgoing(Some(self.group.view.me), None, Message::Plan(plan));
        if let Some(Message::Plan(plan)) = sent.pop() {
            tracing::debug!(plan.epoch, plan.round, cycles = plan.cycles.len(), "planned a round");
            if let Some(scores) = scores {
                self.drive(|participant, member, now| {
                    participant.scored(member, &plan, scores, now)
                });
            }
            self.drive(|participant, member, now| participant.planned(member, plan, now));
        }
    }

    /// Takes the certified leader's plan, which may be our own.
    pub(super) fn check_plan(&mut self, plan: Plan) {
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
        if !plan.cycles.is_empty() {
            return self.check_routes(plan, 0);
        }

        // Without a pass, the status would still show the request.
        if plan.round >= ROUNDS && has_borrowed {
            self.handle.approvals.wake();
        }
        let routes = CheckedRoutes::default();
        self.drive(|participant, member, now| participant.accept(member, plan, routes, now));
    }

    /// Checks the routes against our graph. A dropped check is repeated, because leaders avoid a
    /// route for an hour once we have refused it (F3).
    pub(super) fn check_routes(&mut self, plan: Plan, failures: u32) {
        self.share_stuck_cycles();
        let routes = self.planner.routes(plan.clone());

        self.spawn(async move {
            match routes.await {
                Err(_) if failures < CHECKS => {
                    tracing::warn!(plan.round, "the planner dropped a check of routes; retrying");
                    tokio::time::sleep(RECHECK_AFTER).await;
                    GroupDone::CheckFailed { plan, failures: failures + 1 }
                }
                routes => {
                    GroupDone::Ready(Reader::Plan { plan, routes: routes.unwrap_or_default() })
                }
            }
        });
    }

    /// Gives the participant a checked plan. The payments that we would send go to `orders`.
    pub(super) fn accept_plan(
        &mut self,
        plan: Plan,
        mut routes: BTreeMap<CycleId, Route>,
        node: &NodeState,
        orders: &mut BTreeMap<CycleId, Order>,
    ) {
        self.withdraw_outdated_offers();
        self.log_plan(&plan, &mut routes, node.height);

        let mut checked = CheckedRoutes::default();
        for (id, route) in routes {
            checked.refused.extend(route.refused_channel);
            let Some(order) = route.hops.and_then(|hops| order(hops, node)) else { continue };

            let nodes = order.hops.iter().map(|hop| hop.to.into()).collect();
            let mut cycle = OwnCycle::new(nodes, order.preimage.hash());
            cycle.is_blocked = route.is_blocked;
            checked.own.insert(id, cycle);

            // The member ignores a cycle that it knows, and keeps the first hash.
            orders.entry(id).or_insert(order);
        }

        self.drive(|participant, member, now| participant.accept(member, plan, checked, now));
    }

    fn log_plan(&self, plan: &Plan, routes: &mut BTreeMap<CycleId, Route>, height: u32) {
        let me = self.group.view.me;
        for (id, cycle) in plan.identified().filter(|(_, cycle)| cycle.party(me).is_some()) {
            let _span = spans::cycle(Some(self.id()), Some(plan.epoch), id).entered();
            tracing::debug!(plan.round, amount_msat = cycle.amount_msat(), "cycle planned");
        }

        // The graph has no alias for a member without a public channel.
        let senders = routes.values_mut().flat_map(|route| &mut route.senders);
        for (key, alias) in senders.filter(|(_, alias)| alias.is_empty()) {
            alias.extend(self.group.member(*key).map(|member| &*member.alias));
        }
        self.handle.state().log.planned(self.id(), plan, routes, me, height);

        let scores = self.state.lock().participant.scores_of(plan).cloned();
        if let Some(scores) = scores {
            self.handle.state().log.scored(plan, &scores);
        }
    }

    fn share_stuck_cycles(&self) {
        let cycles = self.handle.state().member.stuck_cycles(clock::unix_ms());
        self.planner.set_stuck_cycles(cycles);
    }
}

/// The payment of a route, with a fresh preimage; `None` if the system has no random numbers.
fn order(hops: Vec<Hop>, node: &NodeState) -> Option<Order> {
    // The last peer may return the payment over any of its channels.
    let last_peer = hops.iter().nth_back(1).map(|hop| NodeKey::from(hop.to));
    let arrivals = node.channels.iter().filter(|channel| Some(channel.peer) == last_peer);

    Some(Order {
        preimage: Preimage::draw().ok()?,
        msat: hops.last().map_or(0, |hop| hop.amount_msat),
        channels: arrivals.map(|channel| channel.id.0).collect(),
        height: node.height,
        hops,
    })
}
