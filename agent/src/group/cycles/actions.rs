//! Executes the participants' actions on the network, the planner, the node and the manager.

use super::group_service::GroupService;
use super::service::{Result, Service};
use super::spans;
use crate::group::link::Topic;
use debal_cycles::demand::Demand;
use debal_cycles::participant::{Action, Payload, Update};
use debal_cycles::{GroupId, Message};
use std::time::Duration;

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
        self.observe(id, &action);
        let Some(group) = self.groups.get_mut(&id) else { return Ok(()) };
        let _span = spans::epoch(id, group.group.view.epoch).entered();

        match action {
            Action::PrepareOffers => self.handle.approvals.wake(),
            Action::Announce => group.announce(),
            Action::Refresh { asks_circle } => group.refresh(asks_circle),
            Action::ForgetOffers => {
                group.offered = None;
                group.basis = None;
            }
            Action::Publish(payload) => group.group.link.publish(topic(&payload), payload.encode()),
            Action::Learn(update) => group.learn(update),
            Action::Plan(request) => group.plan(*request),
            Action::CheckPlan(plan) => group.check_plan(plan),
            Action::Apply(input) => self.apply_in(Some(id), input)?,
            Action::ReadForwards => group.after_poll(Duration::ZERO, |_, _| {}),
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
    /// Passes news to the estimator.
    fn learn(&mut self, update: Update) {
        match update {
            Update::Summary { member, summary } => self.planner.learn_summary(member, summary),
            Update::Refresh { member, summary } => self.planner.learn_balances(member, summary),
            Update::Outcome { cycle, outcome } => self.planner.learn_outcome(cycle, outcome),
            Update::Loans { .. } => {}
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
}
