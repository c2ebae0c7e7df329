//! Follows the participants' actions for the status. No cycle depends on anything here.

use super::plan_report::LeaderEstimates;
use crate::clock;
use crate::events::report_with;
use crate::group::cycles::group_service::GroupService;
use crate::group::cycles::planning::Route;
use crate::group::cycles::service::Service;
use crate::group::cycles::spans;
use debal_cycles::limits::ROUNDS;
use debal_cycles::participant::{Action, Payload, Update};
use debal_cycles::{Cycle, CycleId, GroupId, Message, NodeKey, Outcome, Party, Plan, Summary};
use debal_rebalance::belief::BalanceEstimate;
use debal_types::ChannelId;
use std::collections::BTreeMap;

impl Service<'_> {
    /// Takes note of an action, before it is executed.
    pub(in crate::group::cycles) fn observe(&mut self, id: GroupId, action: &Action) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let _span = spans::epoch(id, group.group.view.epoch).entered();

        match action {
            Action::Publish(Payload::Messages(messages)) => {
                if let [Message::Summary(summary)] = messages.as_slice() {
                    group.state.lock().published = Some(summary.clone());
                    self.report_expired_cycles(id);
                }
            }
            Action::Learn(update) => group.note_update(update),
            Action::CheckPlan(plan) => group.note_plan(plan),
            _ => {}
        }
    }

    /// Ends the logged cycles of earlier epochs that their openers have not reported.
    fn report_expired_cycles(&mut self, id: GroupId) {
        let Some(group) = self.groups.get(&id) else { return };
        let unreported = {
            let state = &mut *self.handle.state();
            state.log.expire(&group.group.view, &state.member)
        };

        for entry in &unreported {
            self.books.write_entry(entry);
            let (kind, text) = entry.failure_news();
            report_with(&self.feed, kind, text, entry.detail());
        }
    }
}

impl GroupService<'_> {
    /// Keeps the estimates behind the first plan that we make in an epoch.
    pub(in crate::group::cycles) fn observe_estimates(
        &self,
        plan: &Plan,
        estimates: BTreeMap<ChannelId, BalanceEstimate>,
    ) {
        if plan.round == 0 {
            self.state.lock().estimates = Some(LeaderEstimates::new(plan.epoch, estimates));
        }
    }

    /// Logs the cycles of a plan that has been checked.
    pub(in crate::group::cycles) fn observe_routes(
        &self,
        plan: &Plan,
        mut routes: BTreeMap<CycleId, Route>,
        height: u32,
    ) {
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
        self.handle.state().log.planned(self.id(), plan, &routes, me, height);

        let scores = self.state.lock().participant.scores_of(plan).cloned();
        if let Some(scores) = scores {
            self.handle.state().log.scored(plan, &scores);
        }
    }

    fn note_update(&mut self, update: &Update) {
        match update {
            Update::Summary { member, summary } => self.note_channels(*member, summary),
            Update::Loans { member, lending } => {
                self.state.lock().network.note_loans(*member, lending, clock::unix_ms());
            }
            Update::Refresh { member, summary } => {
                self.note_refresh(*member, summary);
                self.note_channels(*member, summary);
            }
            Update::Outcome { cycle, outcome: Outcome::Committed } => self.note_commit(cycle),
            Update::Outcome { .. } | Update::RefusedChannels { .. } | Update::PrivateChannels => {}
        }
    }

    fn note_plan(&mut self, plan: &Plan) {
        let mut state = self.state.lock();
        if state.plan_epoch.replace(plan.epoch) != Some(plan.epoch) {
            state.borrowed_sat.clear();
        }
        let has_borrowed = !state.borrowed_sat.is_empty();
        let follows_refresh = std::mem::take(&mut state.awaits_plan);
        drop(state);

        if plan.round == 0 || follows_refresh {
            self.explain(plan);
        }

        // Without a pass, the status would still show the request.
        if plan.cycles.is_empty() && plan.round >= ROUNDS && has_borrowed {
            self.handle.approvals.wake();
        }
    }

    /// A plan carries no reason, but every member has the offers from which it was made.
    fn explain(&mut self, plan: &Plan) {
        let mut state = self.state.lock();
        state.plan_was_empty = plan.cycles.is_empty();
        state.empty_reason = None;
        state.slowing_limits.clear();
        drop(state);

        let epoch = plan.epoch;
        let Some(leader) = self.leader_of(epoch) else { return };
        let state = self.state.clone();
        self.share_stuck_cycles();

        if plan.cycles.is_empty() {
            let reason = self.planner.explain_empty_plan(self.known_request(epoch), leader);
            self.spawn(async move {
                let reason = reason.await.ok();
                let mut state = state.lock();
                if state.plan_epoch == Some(epoch) {
                    state.empty_reason = reason;
                }
            });
        } else if !self.with_member(|member| member.corrections()).is_empty() {
            let limits = self.planner.slowing_limits(self.known_request(epoch), leader);
            self.spawn(async move {
                let limits = limits.await.unwrap_or_default();
                let mut state = state.lock();
                if state.plan_epoch == Some(epoch) {
                    state.slowing_limits = limits;
                }
            });
        }
    }

    /// Keeps a member's channels for the status. Only the graph has their other ends.
    fn note_channels(&mut self, member: NodeKey, summary: &Summary) {
        self.state.lock().network.note_summary(member, summary);

        let peers = self.planner.peers(member, summary);
        let state = self.state.clone();
        self.spawn(async move {
            if let Ok(peers) = peers.await {
                state.lock().network.note_peers(member, peers);
            }
        });
    }

    fn note_refresh(&self, member: NodeKey, summary: &Summary) {
        let mut state = self.state.lock();
        if member == self.group.view.me {
            let observations = state.published.take().unwrap_or_default().observations;
            state.published.insert(summary.clone()).observations = observations;
        }

        // The last plan's reason was for other loans.
        state.empty_reason = None;
        state.awaits_plan = true;
    }

    /// Moves the balances on the status's map, and counts the amounts of a cycle of loans.
    fn note_commit(&self, cycle: &Cycle) {
        let mut state = self.state.lock();
        state.network.note_cycle(cycle, clock::unix_ms());

        let lending = &state.latest().lending;
        let lends = |party: &Party| party.price_msat == 0 && lending.contains_key(&party.node);
        if !cycle.parties.iter().all(lends) {
            return;
        }

        for party in &cycle.parties {
            let Some((_, out)) = cycle.hops_of(party) else { continue };
            let sat = state.borrowed_sat.entry((party.node, out.channel)).or_default();
            *sat = sat.saturating_add(out.amount_msat / 1_000);
        }
    }
}
