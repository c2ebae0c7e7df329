//! Runs a group's `Participant`, the protocol's state machine, from publishing our summary to
//! accepting the leader's plan.
//!
//! `drive` gives the participant an input, and `run_action` executes the actions that it returns.
//! The functions for those actions follow in the order of an epoch. Each waits for the planner or
//! the node, and then gives the participant its next input.
//!
//! The planner runs on its own thread, and *drops* a query when it is overloaded. The *member* is
//! the protocol state that all of the node's groups share.

use super::group_service::GroupService;
use super::planning::Worker;
use super::reports::Route;
use super::service::{Result, Service};
use super::{interceptor, spans};
use crate::group::link::{Inbound, Topic};
use debal_crypto::Digest;
use debal_protocol::cycles::demand::{Demand, PlanScores};
use debal_protocol::cycles::limits::CONSENT_WAIT_MS;
use debal_protocol::cycles::participant::{
    Action, CheckedRoutes, Participant, PassReading, Payload,
};
use debal_protocol::cycles::refresh::spacing_ms;
use debal_protocol::cycles::{
    AmountTag, CycleId, Member, Message, NodeState, Observation, Plan, PlanRequest,
};
use debal_rebalance::engine::Preimage;
use debal_rebalance::engine::pay::Order;
use debal_rebalance::group::CyclePlanner;
use debal_rebalance::search::estimator::BalanceEstimate;
use debal_rebalance::search::graph::Hop;
use debal_types::{ChannelId, Now};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tracing::Instrument as _;

/// The pause before a dropped check of routes is repeated.
const RECHECK_AFTER: Duration = Duration::from_secs(1);
/// The maximum number of times that a dropped check of routes is repeated. After that, the other
/// parties have nearly stopped waiting for us.
const MAX_RECHECKS: u32 = 20;

/// The rest of a group's work, once an asynchronous task has ended.
pub(super) type Continuation = Box<dyn FnOnce(&mut GroupService<'_>)>;

type WithReading = Box<dyn FnOnce(&mut GroupService<'_>, &NodeState)>;

/// A group's work that waits for the next poll of the node, which all groups share.
pub(super) struct AfterPoll {
    pub(super) group: Digest,
    /// After a failed poll, the work waits for another one until this time.
    pub(super) until: Instant,
    pub(super) work: WithReading,
}

impl<'a> GroupService<'a> {
    /// Gives the participant the time, the roster and the manager's newest pass.
    pub(super) fn tick_participant(&mut self) {
        let group = self.reading();
        let pass = self.policy.current_pass().filter(|pass| pass.covers(&self.state.lock()));
        let lending = pass.as_ref().and_then(|pass| self.policy.lending_limits(&self.group, pass));
        let pass = pass.as_ref().map(|pass| PassReading {
            made_ms: pass.started_ms,
            peers: &pass.offers.peers,
            lending: lending.as_ref(),
        });

        self.drive(|participant, member, now| participant.tick(member, group, pass, now));
    }

    pub(super) fn receive(&mut self, Inbound { from, payload }: Inbound) {
        // This trace lets an operator see everything that the group sends to this node.
        let in_hex = || debal_liquidity::hex(&payload);
        tracing::trace!(target: "group_payloads", ?from, payload = in_hex(), "received a payload");

        let Some(payload) = Payload::decode(&payload) else {
            return tracing::debug!(?from, "a member sent a malformed or unknown payload");
        };
        self.drive(|participant, member, now| participant.receive(member, from, payload, now));
    }

    /// Gives the participant an input, and queues its actions.
    pub(super) fn drive(
        &mut self,
        input: impl FnOnce(&mut Participant, &mut Member, Now) -> Vec<Action>,
    ) {
        let mut shared = self.policy.state();
        let mut state = self.state.lock();
        self.actions.extend(input(&mut state.participant, &mut shared.member, self.clock.now()));
    }

    /// Gives the participant an input that depends on the budget, which stays locked meanwhile.
    fn drive_with_budget(
        &mut self,
        input: impl FnOnce(&mut Participant, &mut Member, Now) -> Vec<Action>,
    ) {
        let actions = self.policy.with_budget(|shared| {
            input(&mut self.state.lock().participant, &mut shared.member, self.clock.now())
        });
        self.actions.extend(actions);
    }

    /// Calls `then` with the result of `task`, unless the group has stopped by then.
    fn after<T: 'static>(
        &mut self,
        task: impl Future<Output = T> + 'a,
        then: impl FnOnce(&mut GroupService<'_>, T) + 'static,
    ) {
        let task = async move {
            let result = task.await;
            let continuation: Continuation = Box::new(move |group| then(group, result));
            Some(continuation)
        };
        self.spawned.push(Box::pin(task.in_current_span()));
    }

    /// Calls `work` once the member has a fresh reading of the node. Failed polls are repeated
    /// until `timeout`, after which the work is of no use.
    fn after_poll(
        &mut self,
        timeout: Duration,
        work: impl FnOnce(&mut GroupService<'_>, &NodeState) + 'static,
    ) {
        let until = Instant::now() + timeout;
        self.awaiting_poll.push(AfterPoll { group: self.id(), until, work: Box::new(work) });
    }
}

impl Service<'_> {
    /// Executes every queued action, and those that follow from it.
    pub(super) fn run_actions(&mut self) -> Result {
        loop {
            let mut groups = self.groups.iter_mut();
            let next = groups.find_map(|(id, group)| Some((*id, group.actions.pop_front()?)));
            let Some((id, action)) = next else { return Ok(()) };
            self.run_action(id, action)?;
        }
    }

    fn run_action(&mut self, id: Digest, action: Action) -> Result {
        self.report_action(id, &action);
        let Some(group) = self.groups.get_mut(&id) else { return Ok(()) };
        let _span = spans::epoch(id, group.group.view.epoch).entered();

        match action {
            Action::PrepareOffers => self.policy.approvals.wake(),
            Action::Announce => group.announce(),
            Action::Refresh { asks_circle } => group.refresh(asks_circle),
            Action::ForgetOffers => group.offering.forget(),
            Action::Publish(payload) => group.publish(&payload),
            Action::Learn(update) => group.learn(update, self.graph),
            Action::Plan(request) => group.plan(*request),
            Action::CheckPlan(plan) => group.check_plan(plan),
            Action::Apply(input) => self.apply_in(Some(id), input)?,
            // The poll itself reads the forwards, so no work follows it.
            Action::ReadForwards => group.after_poll(Duration::ZERO, |_, _| {}),
            Action::CheckStatement { from, statement } => self.check_statement(from, statement),
            Action::EndTurn => group.end_turn(),
        }
        Ok(())
    }
}

impl GroupService<'_> {
    /// Collects our observations of other nodes' channel balances, polls the node, and publishes
    /// our summary with the offers of the newest pass.
    fn announce(&mut self) {
        // Foreign nodes belong to our other groups, but not to this one. Observations of their
        // channels are withheld (M5).
        let foreign = self.foreign_nodes();
        let observations = self.planner.query(move |worker, now_s| {
            worker.sync(&foreign, now_s);
            let mut observations = worker.planner.observations(now_s);
            observations.retain(|observed| !worker.planner.may_touch(observed.channel, &foreign));
            observations
        });

        self.after(observations, |group, observations| {
            // If an overloaded planner has dropped the query, its observations go into the next
            // summary.
            let observations = observations.unwrap_or_default();
            group.after_poll(group.epoch_left(), |group, _| group.publish_summary(observations));
        });
    }

    fn publish_summary(&mut self, observations: Vec<Observation>) {
        self.update_private_channels();
        let Ok(entropy) = getrandom::u64() else {
            return tracing::error!("no summary is published: the system has no random numbers");
        };

        let Some(terms) = self.offering.summary_terms(&self.group) else { return };
        self.drive_with_budget(|participant, member, now| {
            participant.announce(member, terms, AmountTag::draw(entropy), observations, now)
        });
    }

    /// Polls the node, and publishes a *refresh*: our current balances and loans, between two
    /// summaries (L9). `asks_circle` asks the members that we trust to publish one too.
    fn refresh(&mut self, asks_circle: bool) {
        // `spacing` is the minimum time between two refreshes. After that, the next one can replace
        // this one, so there is no point in waiting longer for the node.
        let spacing = Duration::from_millis(spacing_ms(self.group.view.epoch_ms));
        self.after_poll(spacing.min(self.epoch_left()), move |group, _| {
            group.publish_refresh(asks_circle)
        });
    }

    fn publish_refresh(&mut self, asks_circle: bool) {
        self.update_private_channels();
        let Some(terms) = self.offering.refresh_terms(&self.group) else { return };
        self.drive_with_budget(|participant, member, now| {
            participant.refresh(member, terms, asks_circle, now)
        });
        tracing::debug!(asks_circle, "refreshed the loans");
    }

    fn publish(&self, payload: &Payload) {
        if let Payload::Messages(messages) = payload
            && let [Message::Summary(summary)] = messages.as_slice()
        {
            self.state.lock().published = Some(summary.clone());
        }
        self.group.link.publish(topic(payload), payload.encode());
    }

    /// Plans a round as the leader, and publishes it.
    fn plan(&mut self, request: PlanRequest) {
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
        self.report_estimates(&plan, estimates);
        self.update_private_channels();

        // Tests can rewrite the plan here, to play a dishonest leader.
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

    /// Processes the certified leader's plan, which may be our own. An empty plan has no routes to
    /// check, and is accepted at once.
    fn check_plan(&mut self, plan: Plan) {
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
            if checked.is_err() && failures < MAX_RECHECKS {
                tracing::warn!(plan.round, "the planner dropped a check of routes; retrying");
                let pause = tokio::time::sleep(RECHECK_AFTER);
                return group.after(pause, move |group, ()| group.check_routes(plan, failures + 1));
            }

            let checked = checked.unwrap_or_default();
            let timeout = Duration::from_millis(CONSENT_WAIT_MS);
            group.after_poll(timeout, |group, node| group.accept_plan(plan, checked, node));
        });
    }

    fn accept_plan(&mut self, plan: Plan, checked: CheckedPlan, node: &NodeState) {
        let CheckedPlan { routes, payments, descriptions } = checked;
        self.offering.withdraw_outdated(&self.group);
        self.report_routes(&plan, descriptions, node.height);

        for (id, payment) in payments {
            // The member ignores a cycle that it already knows, and keeps its first payment hash.
            // So the first order must stay too.
            self.orders.entry(id).or_insert_with(|| payment_order(payment, node));
        }
        self.drive(|participant, member, now| participant.accept(member, plan, routes, now));
    }
}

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
    /// The payments of the cycles that we open, and whose routes have passed the check.
    payments: BTreeMap<CycleId, Payment>,
    descriptions: BTreeMap<CycleId, Route>,
}

struct Payment {
    preimage: Preimage,
    hops: Vec<Hop>,
}

fn plan_round(planner: &mut CyclePlanner, request: &PlanRequest, now_s: u64) -> Planned {
    // If the system has no random numbers, the time is used. The cycles' amounts may then repeat,
    // and members refuse such cycles.
    let entropy = getrandom::u64().unwrap_or(now_s);
    let cycles = planner.plan_request(request, entropy, now_s);

    let members = request.offers.keys().copied().collect();
    Planned {
        scores: planner.scores(request, &cycles, now_s),
        estimates: planner.hidden_balances(&members, now_s),
        plan: Plan::new(request.epoch, request.round, cycles),
    }
}

/// Describes a plan's cycles and checks those that we open, on the planner's thread.
fn check_cycles(worker: &Worker, plan: &Plan, now_s: u64) -> CheckedPlan {
    let mut checked = CheckedPlan::default();
    for (id, cycle) in plan.identified() {
        let _span = tracing::error_span!("route", cycle = ?id).entered();
        checked.descriptions.insert(id, worker.describe(cycle, now_s));
        if cycle.opener().is_none_or(|opener| opener.node != worker.me) {
            continue;
        }

        // Without random numbers there is no preimage. The cycle then stays unchecked, so the
        // member refuses it.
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

/// Builds the order for the payment engine from a checked route.
fn payment_order(Payment { preimage, hops }: Payment, node: &NodeState) -> Order {
    // The last peer may return the payment over any of its channels.
    let last_peer = hops.iter().nth_back(1).map(|hop| hop.to);
    let arrivals = node.channels.iter().filter(|channel| Some(channel.peer) == last_peer);

    Order {
        preimage,
        msat: hops.last().map_or(0, |hop| hop.amount_msat),
        channels: arrivals.map(|channel| channel.id.0).collect(),
        height: node.height,
        hops,
    }
}

/// The gossip topic of a payload. Each topic has its own limits on size and rate.
fn topic(payload: &Payload) -> Topic {
    match payload {
        Payload::Messages(messages) => match messages.first() {
            Some(Message::Summary(_)) => Topic::Summaries,
            Some(Message::Plan(_)) => Topic::Plans,
            _ => Topic::Receipts,
        },
        // Scores must not use up the rate limit of the plans.
        Payload::Demand(Demand::Scores(_)) => Topic::Receipts,
        Payload::RefusedChannels(_) => Topic::Receipts,
        Payload::Urgency(_)
        | Payload::CycleLimit(_)
        | Payload::Lending(_)
        | Payload::Participation(_)
        | Payload::Refresh(_)
        | Payload::PrivateChannels(_)
        | Payload::Demand(Demand::Counts(_))
        | Payload::PartialLoans(_) => Topic::Summaries,
    }
}
