//! Executes the participants' actions on the network, the planner, the node and the manager.

use super::group_service::{GroupDone, GroupService, Reader};
use super::service::{Result, Service};
use super::spans;
use crate::clock;
use crate::group::link::Topic;
use debal_cycles::demand::Demand;
use debal_cycles::participant::{Action, Payload, Update};
use debal_cycles::{Cycle, GroupId, Message, NodeKey, Outcome, Party, Summary};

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

    fn run_action(&mut self, id: GroupId, action: Action) -> Result {
        let Some(group) = self.groups.get_mut(&id) else { return Ok(()) };
        let _span = spans::epoch(id, group.group.view.epoch).entered();

        match action {
            Action::PrepareOffers => self.handle.approvals.wake(),
            Action::Announce => group.prepare_summary(),
            Action::Refresh { asks_circle } => group.after_reading(Reader::Refresh { asks_circle }),
            Action::ForgetOffers => {
                group.offered = None;
                group.basis = None;
            }
            Action::Publish(payload) => group.publish(&payload),
            Action::Learn(update) => group.learn(update),
            Action::Plan(request) => group.plan(*request),
            Action::CheckPlan(plan) => group.check_plan(plan),
            Action::Apply(input) => self.apply_in(Some(id), input)?,
            Action::ReadForwards => group.after_reading(Reader::Forwards),
            Action::CheckStatement { from, statement } => self.check_statement(from, statement),
            Action::EndTurn => group.end_turn(),
        }
        Ok(())
    }
}

/// Each topic has its own limits on size and rate.
fn topic(payload: &Payload) -> Topic {
    match payload {
        Payload::Messages(messages) => match messages.first() {
            Some(Message::Summary(_)) => Topic::Summaries,
            Some(Message::Plan(_)) => Topic::Plans,
            _ => Topic::Receipts,
        },
        // They must not use up the plans' rate limit.
        Payload::Demand(Demand::Scores(_)) => Topic::Receipts,
        Payload::RefusedChannels(_) => Topic::Receipts,
        Payload::Urgency(_)
        | Payload::CycleLimit(_)
        | Payload::Lending(_)
        | Payload::Participation(_)
        | Payload::Refresh(_)
        | Payload::PrivateChannels(_)
        | Payload::Demand(Demand::Counts(_) | Demand::OlderWorth(_))
        | Payload::PartialLoans(_) => Topic::Summaries,
    }
}

impl GroupService<'_> {
    /// Collects the estimator's observations, and then waits for a reading of the node.
    fn prepare_summary(&mut self) {
        let foreign = self.foreign_nodes();
        let observations = self.planner.observations(foreign);
        self.spawn(async {
            // Observations that an overloaded planner keeps go into the next summary.
            GroupDone::Ready(Reader::Summary(observations.await.unwrap_or_default()))
        });
    }

    fn publish(&self, payload: &Payload) {
        if let Payload::Messages(messages) = payload
            && let [Message::Summary(summary)] = messages.as_slice()
        {
            self.state.lock().published = Some(summary.clone());
        }
        self.group.link.publish(topic(payload), payload.encode());
    }

    fn learn(&mut self, update: Update) {
        match update {
            Update::Summary { member, summary } => {
                self.note_channels(member, &summary);
                self.planner.learn_summary(member, summary);
            }
            Update::Loans { member, lending } => {
                self.state.lock().network.note_loans(member, &lending, clock::unix_ms());
            }
            Update::Refresh { member, summary } => {
                self.note_refresh(member, &summary);
                self.note_channels(member, &summary);
                self.planner.learn_balances(member, summary);
            }
            Update::Outcome { cycle, outcome } => {
                if outcome == Outcome::Committed {
                    self.note_commit(&cycle);
                }
                self.planner.learn_outcome(cycle, outcome);
            }
            Update::RefusedChannels { opener, refused } => {
                // Either graph may be the outdated one.
                refused.channels().iter().for_each(|channel| self.handle.graph.suspect(channel.0));
                self.planner.learn_refused(opener, refused);
            }
            Update::PrivateChannels => {
                self.planner.set_private_graph(self.private_graph());
                self.sharing.is_unsaved = true;
            }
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
            GroupDone::Nothing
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
