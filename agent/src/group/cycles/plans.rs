//! A plan, from the leader's request to each party's acceptance.

use super::group_service::GroupService;
use super::interceptor;
use super::planning::{Route, Worker};
use crate::clock;
use debal_cycles::demand::PlanScores;
use debal_cycles::limits::CONSENT_WAIT_MS;
use debal_cycles::participant::CheckedRoutes;
use debal_cycles::{CycleId, Message, NodeKey, NodeState, Plan, PlanRequest};
use debal_joint::Planner;
use debal_rebalance::belief::BalanceEstimate;
use debal_rebalance::engine::Preimage;
use debal_rebalance::engine::pay::Order;
use debal_rebalance::map::Hop;
use debal_types::ChannelId;
use std::collections::BTreeMap;
use std::time::Duration;

/// The pause before a dropped check of routes is repeated.
const RECHECK_AFTER: Duration = Duration::from_secs(1);
/// After this many, the other parties have nearly stopped waiting for us.
const CHECKS: u32 = 20;

/// The leader's result for one round.
struct Planned {
    plan: Plan,
    scores: Option<PlanScores>,
    /// The balances between non-members, as the plan assumed them.
    estimates: BTreeMap<ChannelId, BalanceEstimate>,
}

/// A plan's cycles in our own graph.
#[derive(Default)]
struct CheckedPlan {
    routes: CheckedRoutes,
    /// Those that we open, and that have passed.
    payments: BTreeMap<CycleId, Payment>,
    descriptions: BTreeMap<CycleId, Route>,
}

struct Payment {
    preimage: Preimage,
    hops: Vec<Hop>,
}

impl GroupService<'_> {
    /// Plans a round as the leader, and publishes it.
    pub(super) fn plan(&mut self, request: PlanRequest) {
        let PlanRequest { epoch, round, .. } = request;
        self.share_stuck_cycles();
        let planned = self
            .planner
            .query(move |worker, now_s| plan_round(&mut worker.planner, &request, now_s));

        self.after(planned, move |group, planned| match planned {
            Ok(planned) => group.publish_plan(planned),
            Err(_) => {
                tracing::warn!(round, "the planner dropped a plan; retrying");
                group.state.lock().participant.planning_failed(epoch, group.clock.now());
            }
        });
    }

    fn publish_plan(&mut self, Planned { plan, scores, estimates }: Planned) {
        self.observe_estimates(&plan, estimates);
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
        if !plan.cycles.is_empty() {
            return self.check_routes(plan, 0);
        }

        self.share_stuck_cycles();
        let routes = CheckedRoutes::default();
        self.drive(|participant, member, now| participant.accept(member, plan, routes, now));
    }

    /// Checks the routes against our graph, polls the node, and accepts the plan. A dropped check
    /// is repeated, because leaders avoid a route for an hour once we have refused it (F3).
    fn check_routes(&mut self, plan: Plan, failures: u32) {
        self.share_stuck_cycles();
        let copy = plan.clone();
        let checked = self.planner.query(move |worker, now_s| check_cycles(worker, &copy, now_s));

        self.after(checked, move |group, checked| {
            if checked.is_err() && failures < CHECKS {
                tracing::warn!(plan.round, "the planner dropped a check of routes; retrying");
                let pause = tokio::time::sleep(RECHECK_AFTER);
                return group.after(pause, move |group, ()| group.check_routes(plan, failures + 1));
            }

            let checked = checked.unwrap_or_default();
            let patience = Duration::from_millis(CONSENT_WAIT_MS);
            group.after_poll(patience, |group, node| group.accept_plan(plan, checked, node));
        });
    }

    fn accept_plan(&mut self, plan: Plan, checked: CheckedPlan, node: &NodeState) {
        let CheckedPlan { routes, payments, descriptions } = checked;
        self.withdraw_outdated_offers();
        self.observe_routes(&plan, descriptions, node.height);

        for (id, payment) in payments {
            // The member ignores a cycle that it knows, and keeps the first hash.
            self.orders.entry(id).or_insert_with(|| order(payment, node));
        }
        self.drive(|participant, member, now| participant.accept(member, plan, routes, now));
    }

    pub(super) fn share_stuck_cycles(&self) {
        let cycles = self.handle.state().member.stuck_cycles(clock::unix_ms());
        self.planner.set_stuck_cycles(cycles, self.handle.trust.trusted_members(&self.group));
    }
}

/// Runs on the planner's thread.
fn plan_round(planner: &mut Planner, request: &PlanRequest, now_s: u64) -> Planned {
    // Without randomness amounts may repeat, which members refuse.
    let entropy = getrandom::u64().unwrap_or(now_s);
    let cycles = planner.plan_request(request, entropy, now_s);

    let members = request.offers.keys().copied().collect();
    Planned {
        scores: planner.scores(request, &cycles, now_s),
        estimates: planner.hidden_balances(&members, now_s),
        plan: Plan::new(request.epoch, request.round, cycles),
    }
}

/// Runs on the planner's thread.
fn check_cycles(worker: &Worker, plan: &Plan, now_s: u64) -> CheckedPlan {
    let mut checked = CheckedPlan::default();
    for (id, cycle) in plan.identified() {
        let _span = tracing::error_span!("route", cycle = ?id).entered();
        checked.descriptions.insert(id, worker.describe(cycle, now_s));
        if cycle.opener().is_none_or(|opener| opener.node != worker.me) {
            continue;
        }

        // Without random numbers, the member refuses the cycle.
        let Ok(preimage) = Preimage::draw() else { continue };
        match worker.planner.check_own_cycle(id, cycle, preimage.hash(), &mut checked.routes) {
            Ok(mut hops) => {
                worker.resolve(&mut hops);
                checked.payments.insert(id, Payment { preimage, hops });
            }
            Err(error) => tracing::info!(%error, "refused a planned route"),
        }
    }
    checked
}

fn order(Payment { preimage, hops }: Payment, node: &NodeState) -> Order {
    // The last peer may return the payment over any of its channels.
    let last_peer = hops.iter().nth_back(1).map(|hop| NodeKey::from(hop.to));
    let arrivals = node.channels.iter().filter(|channel| Some(channel.peer) == last_peer);

    Order {
        preimage,
        msat: hops.last().map_or(0, |hop| hop.amount_msat),
        channels: arrivals.map(|channel| channel.id.0).collect(),
        height: node.height,
        hops,
    }
}
