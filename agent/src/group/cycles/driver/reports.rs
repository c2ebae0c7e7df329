//! Reports what the cycle driver does to the status, the books and the metrics. These reports never
//! influence a cycle.

pub(super) use crate::group::cycles::status::Route;

use super::group_service::GroupService;
use super::service::Service;
use super::spans;
use crate::clock;
use crate::group::cycles::policy::{BidResult, OwnChannel};
use crate::group::cycles::status::{Books, SharedGroupRecord, Status};
use crate::liquidity::Context;
use crate::metrics::Metrics;
use debal_crypto::Digest;
use debal_protocol::cycles::limits::ROUNDS;
use debal_protocol::cycles::participant::{Action, Payload, Update};
use debal_protocol::cycles::{CycleId, Event, Message, Outcome, Plan, Summary};
use debal_rebalance::group::Calibration;
use debal_rebalance::search::estimator::BalanceEstimate;
use debal_types::{ChannelId, NodeKey};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) struct Reports {
    status: Arc<Status>,
    books: Books,
    metrics: Arc<Metrics>,
}

#[derive(Clone)]
pub(super) struct GroupReports<'a> {
    status: &'a Status,
    record: SharedGroupRecord,
}

impl Reports {
    pub(crate) fn new(context: &Context, status: Arc<Status>, books: Books) -> Self {
        Self { status, books, metrics: Arc::clone(&context.metrics) }
    }

    pub(super) fn add_group(&self, id: Digest) -> GroupReports<'_> {
        GroupReports { status: &self.status, record: self.status.add_group(id) }
    }

    pub(super) fn private_channels(&self, own: &[OwnChannel]) {
        self.status.note_private_channels(own);
    }

    pub(super) fn poll(&self) {
        self.status.note_poll();
    }

    pub(super) fn lookup(&self, id: CycleId) {
        self.status.note_lookup(id);
    }

    pub(super) fn trust_changes(&self) {
        self.status.report_trust_once_named();
    }

    pub(super) fn failure(&self, text: String) {
        self.status.report_failure(text);
    }
}

impl GroupReports<'_> {
    pub(super) fn calibration(&self, calibration: Option<Calibration>) {
        self.status.note_calibration(calibration);
    }

    pub(super) fn bids(&self, bids: Vec<BidResult>) {
        self.record.lock().bids = bids;
    }
}

impl Service<'_> {
    /// Reports an action, before it is executed.
    pub(super) fn report_action(&mut self, id: Digest, action: &Action) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let _span = spans::epoch(id, group.group.view.epoch).entered();

        match action {
            Action::Publish(Payload::Messages(messages)) => {
                if let [Message::Summary(_)] = messages.as_slice() {
                    self.reports.status.expire_cycles(&group.group.view, &self.reports.books);
                }
            }
            Action::Learn(update) => group.report_update(update),
            Action::CheckPlan(plan) => group.report_plan(plan),
            _ => {}
        }
    }

    /// Reports an event of the member to the metrics, the books and the operator.
    pub(super) fn report_event(&self, event: &Event) {
        let Reports { status, books, metrics } = self.reports;
        metrics.cycle_event(event);
        let groups: Vec<_> = self.groups.values().map(|service| &service.group).collect();
        status.note_event(event, &groups, books);
    }
}

impl GroupService<'_> {
    pub(super) fn report_tick(&self) {
        self.reports.record.lock().network.sample(&self.group, clock::unix_ms());
    }

    pub(super) fn report_stop(&self) {
        self.reports.status.remove_group(self.id());
    }

    pub(super) fn report_estimates(
        &self,
        plan: &Plan,
        estimates: BTreeMap<ChannelId, BalanceEstimate>,
    ) {
        self.reports.record.lock().note_estimates(plan, estimates);
    }

    pub(super) fn report_routes(&self, plan: &Plan, routes: BTreeMap<CycleId, Route>, height: u32) {
        let me = self.group.view.me;
        for (id, cycle) in plan.identified().filter(|(_, cycle)| cycle.party(me).is_some()) {
            let _span = spans::cycle(Some(self.id()), Some(plan.epoch), id).entered();
            tracing::debug!(plan.round, amount_msat = cycle.amount_msat(), "cycle planned");
        }

        let scores = self.state.lock().participant.scores_of(plan).cloned();
        self.reports.status.note_routes(&self.group, plan, routes, scores, height);
    }

    fn report_update(&mut self, update: &Update) {
        match update {
            Update::Summary { member, summary } => self.report_channels(*member, summary),
            Update::Loans { member, lending } => {
                self.reports.record.lock().network.note_loans(*member, lending, clock::unix_ms());
            }
            Update::Refresh { member, summary } => {
                self.reports.record.lock().note_refresh();
                self.report_channels(*member, summary);
            }
            Update::Outcome { cycle, outcome: Outcome::Committed } => {
                let state = self.state.lock();
                self.reports.record.lock().note_commit(cycle, &state.latest().lending);
            }
            Update::Outcome { .. } | Update::RefusedChannels { .. } | Update::PrivateChannels => {}
        }
    }

    fn report_plan(&mut self, plan: &Plan) {
        let needs_explanation = self.reports.record.lock().note_plan(plan);
        if needs_explanation {
            self.explain(plan);
        }

        // If we have received balance through loans, wake the liquidity manager after the epoch's
        // last round. Otherwise the status would still show a request that the loans have served.
        let has_borrowed = self.reports.record.lock().has_borrowed();
        if plan.cycles.is_empty() && plan.round >= ROUNDS && has_borrowed {
            self.policy.approvals.wake();
        }
    }

    /// Has our own planner explain why a plan is empty, or which limits leave our needs unfinished.
    /// The leader's plan carries no reason, but every member has the offers from which it was made.
    fn explain(&mut self, plan: &Plan) {
        let epoch = plan.epoch;
        let Some(leader) = self.leader_of(epoch) else { return };
        let record = self.reports.record.clone();
        self.share_stuck_cycles();

        if plan.cycles.is_empty() {
            let reason = self.planner.explain_empty_plan(self.known_request(epoch), leader);
            self.spawn(async move {
                let reason = reason.await.ok();
                record.lock().note_empty_reason(epoch, reason);
            });
        } else if !self.policy.with_member(self.id(), |member| member.corrections()).is_empty() {
            let limits = self.planner.slowing_limits(self.known_request(epoch), leader);
            self.spawn(async move {
                let limits = limits.await.unwrap_or_default();
                record.lock().note_slowing_limits(epoch, limits);
            });
        }
    }

    /// Reports the channels in a member's summary. A summary does not say who their peers are, so
    /// the planner looks those up in the graph.
    fn report_channels(&mut self, member: NodeKey, summary: &Summary) {
        self.reports.record.lock().network.note_summary(member, summary);

        let peers = self.planner.peers(member, summary);
        let record = self.reports.record.clone();
        self.spawn(async move {
            if let Ok(peers) = peers.await {
                record.lock().network.note_peers(member, peers);
            }
        });
    }
}
