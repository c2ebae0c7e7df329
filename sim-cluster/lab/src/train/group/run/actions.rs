//! Runs each simulated member's [`Participant`], the protocol's state machine, and executes its
//! actions at once.
//!
//! Full gossip would take quadratic time. No message is lost here, so three shortcuts are safe.
//! First, a payload reaches only the members that act on it. Second, each member gets only its own
//! cycles of a plan. Third, a summary or an outcome is passed to all planners once by its author,
//! instead of by each receiver.

use super::{Manager, ROUND_S, Run, amount_tag};
use crate::train::Error;
use crate::train::group::world::key;
use crate::train::group::{EPOCH_S, START_S};
use debal_protocol::cycles::limits::{INVOICE_EXPIRY_S, OBSERVATIONS};
use debal_protocol::cycles::participant::{
    Action, CheckedRoutes, GroupReading, Participant, PassReading, Payload, Update,
};
use debal_protocol::cycles::{Cycle, Effect, Input, InvoiceTerms, Member, Plan, Statement};
use debal_types::{NodeKey, Now};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// An action, and the index of the member that takes it.
pub(super) struct MemberAction {
    index: usize,
    action: Action,
}

/// One member's cycles in a plan.
#[derive(Clone, Default)]
struct PlanPart {
    cycles: Vec<Cycle>,
    routes: CheckedRoutes,
}

impl<M: Manager> Run<'_, M> {
    const fn now(&self) -> Now {
        Now { tick_ms: self.now_s * 1_000, wall_ms: self.now_s * 1_000 }
    }

    /// Calls one member's participant, and returns the actions that result.
    pub(super) fn call_participant(
        &mut self,
        index: usize,
        input: impl FnOnce(&mut Participant, &mut Member, Now) -> Vec<Action>,
    ) -> Vec<MemberAction> {
        let now = self.now();
        let agent = &mut self.agents[index];
        let actions = input(&mut agent.participant, &mut agent.member, now);
        actions.into_iter().map(|action| MemberAction { index, action }).collect()
    }

    /// Ticks some members' participants, and runs their actions. Returns whether they had any.
    pub(super) fn tick_members(
        &mut self,
        indices: impl IntoIterator<Item = usize>,
    ) -> Result<bool, Error> {
        let group = self.group_reading();
        let now = self.now();
        // A member that does not lend, or may not refresh yet, gets this empty pass.
        let no_loans = PassReading { made_ms: now.wall_ms, peers: &BTreeMap::new(), lending: None };

        let mut work = Vec::new();
        for index in indices {
            let may_refresh = self.may_refresh(index);
            let agent = &mut self.agents[index];
            let pass = agent.manager.lending_pass().filter(|_| may_refresh).unwrap_or(no_loans);
            let actions = agent.participant.tick(&mut agent.member, group.clone(), Some(pass), now);
            work.extend(actions.into_iter().map(|action| MemberAction { index, action }));
            self.note_wish_to_refresh(index);
        }

        let has_work = !work.is_empty();
        self.execute(work);
        match self.invalid_route.take() {
            Some(error) => Err(Error::Usage(format!("a planned route is invalid: {error}"))),
            None => Ok(has_work),
        }
    }

    fn group_reading(&self) -> GroupReading {
        let online: BTreeSet<NodeKey> = self.indices.keys().copied().collect();
        GroupReading {
            epoch: self.epoch,
            length_ms: EPOCH_S * 1_000,
            remaining_ms: (START_S + (self.epoch + 1) * EPOCH_S - self.now_s) * 1_000,
            leader: Some(key(self.agents[self.current_leader()].node)),
            members: &online | &self.offline,
            online,
            ..GroupReading::default()
        }
    }

    /// Applies an input to a member, and executes all that follows from it.
    pub(super) fn apply_input(&mut self, index: usize, input: Input) {
        self.execute(vec![MemberAction { index, action: Action::Apply(input) }]);
    }

    /// Executes actions, and all that follow from them.
    pub(super) fn execute(&mut self, work: Vec<MemberAction>) {
        let mut queue = VecDeque::from(work);
        while let Some(MemberAction { index, action }) = queue.pop_front() {
            match action {
                Action::PrepareOffers => self.request_offers(),
                Action::Announce => queue.extend(self.announce(index)),
                Action::Refresh { asks_circle } => self.queue_refresh(index, asks_circle),
                Action::Publish(payload) => queue.extend(self.publish(index, &payload)),
                Action::Learn(update) => self.learn(index, update),
                Action::Plan(request) => {
                    let plan = self.plan(&request);
                    queue.extend(self.call_participant(index, |leader, member, now| {
                        leader.planned(member, plan, now)
                    }));
                }
                Action::CheckPlan(plan) => self.run_round(&plan),
                Action::Apply(input) => queue.extend(self.apply(index, input)),
                Action::CheckStatement { from, statement } => {
                    if let Some(terms) = self.invoice_terms(from, &statement) {
                        queue.extend(self.apply(index, Input::Statement(from, statement, terms)));
                    }
                }
                // `EndTurn` says that the group has finished planning for this epoch. Only the
                // leader's counts, because the others see only their own cycles and usually
                // conclude that too early.
                Action::EndTurn => self.is_turn_over |= index == self.current_leader(),
                // The simulated managers keep no published offers, and the nodes are read after
                // each round anyway.
                Action::ForgetOffers | Action::ReadForwards => {}
            }
        }
    }

    fn announce(&mut self, index: usize) -> Vec<MemberAction> {
        let terms = self.terms(index);
        let tag = amount_tag(index, self.epoch);
        let unpublished = &mut self.agents[index].unpublished;
        let observations = unpublished.drain(..unpublished.len().min(OBSERVATIONS)).collect();

        self.call_participant(index, |participant, member, now| {
            participant.announce(member, terms, tag, observations, now)
        })
    }

    /// Delivers a payload to the members that act on it, and to the leader.
    fn publish(&mut self, author: usize, payload: &Payload) -> Vec<MemberAction> {
        let mut recipients = match payload {
            Payload::Messages(messages) => {
                let cycles =
                    messages.iter().filter_map(|message| self.planned.get(&message.cycle()?));
                let parties = cycles.flat_map(|cycle| &cycle.parties);
                parties.map(|party| self.indices[&party.node]).collect()
            }
            Payload::Refresh(refresh) if self.concerns_all(refresh) => {
                (0..self.agents.len()).collect()
            }
            Payload::PrivateChannels(_) => (0..self.agents.len()).collect(),
            // Only the leader plans with these.
            Payload::Refresh(_)
            | Payload::RefusedChannels(_)
            | Payload::Urgency(_)
            | Payload::CycleLimit(_)
            | Payload::Lending(_)
            | Payload::Participation(_)
            | Payload::Demand(_)
            | Payload::PartialLoans(_) => Vec::new(),
        };
        if !recipients.contains(&self.current_leader()) {
            recipients.push(self.current_leader());
        }

        let others = recipients.into_iter().filter(|index| *index != author);
        others.flat_map(|index| self.send(author, index, payload.clone())).collect()
    }

    fn send(&mut self, author: usize, index: usize, payload: Payload) -> Vec<MemberAction> {
        let from = key(self.agents[author].node);
        self.call_participant(index, |participant, member, now| {
            participant.receive(member, from, payload, now)
        })
    }

    /// Passes a member's own summary, refresh or outcome on to the planners that need it.
    fn learn(&mut self, index: usize, update: Update) {
        let me = key(self.agents[index].node);
        match update {
            Update::Summary { member, summary } if member == me => {
                self.gossip_summary(me, &summary)
            }
            Update::Outcome { cycle, outcome } if cycle.parties[0].node == me => {
                self.tally.count_refusal(outcome);
                for agent in self.agents.iter_mut().filter(|agent| agent.follows_gossip) {
                    agent.planner.learn_outcome(&cycle, &outcome, self.now_s);
                }
            }
            // Only the leader needs refreshed balances. No other member plans before the next
            // epoch's summaries replace them.
            Update::Refresh { member, summary } if member == me => {
                let leader = self.current_leader();
                self.agents[leader].planner.learn_balances(me, &summary, self.now_s);
            }
            // These are other members' updates, which their authors have passed on.
            Update::Summary { .. } | Update::Outcome { .. } | Update::Refresh { .. } => {}
            // The simulation shows no status, and all members have the same public graph.
            Update::Loans { .. } | Update::RefusedChannels { .. } | Update::PrivateChannels => {}
        }
    }

    /// Runs a plan by giving each member its own cycles, and the leader all of them. Every party
    /// has reserved its cycles before the first one is paid.
    fn run_round(&mut self, plan: &Plan) {
        let mut parts = self.split(plan);
        let parties: Vec<usize> = parts.keys().copied().collect();
        parts.entry(self.current_leader()).or_default().cycles = plan.cycles.to_vec();

        let mut work = Vec::new();
        for index in 0..self.agents.len() {
            let PlanPart { cycles, routes } = parts.remove(&index).unwrap_or_default();
            let part = Plan::new(plan.epoch, plan.round, cycles);
            work.extend(self.call_participant(index, |participant, member, now| {
                participant.accept(member, part, routes, now)
            }));
        }
        self.execute(work);

        if self.timeline.is_some() {
            return self.begin_round(plan, parties);
        }
        parties.into_iter().for_each(|index| self.read_node(index));
        self.planned.clear();
        self.now_s += ROUND_S;
        self.settle_rebates();
    }

    /// The parts of a plan by member index. Each opener checks its routes.
    fn split(&mut self, plan: &Plan) -> BTreeMap<usize, PlanPart> {
        let mut parts: BTreeMap<usize, PlanPart> = BTreeMap::new();
        for (id, cycle) in plan.identified() {
            self.planned.insert(id, cycle.clone());
            for party in &cycle.parties {
                parts.entry(self.indices[&party.node]).or_default().cycles.push(cycle.clone());
            }

            let opener = self.indices[&cycle.parties[0].node];
            self.agents[opener].update_graph(&self.world, self.now_s);
            let hash = self.next_hash();
            let routes = &mut parts.entry(opener).or_default().routes;
            if let Err(error) = self.agents[opener].planner.check_own_cycle(id, cycle, hash, routes)
            {
                self.invalid_route.get_or_insert(error);
            }
        }
        parts
    }

    /// Gives an input to a member, and returns the actions that result from its effects.
    fn apply(&mut self, index: usize, input: Input) -> Vec<MemberAction> {
        let mut work = Vec::new();
        for effect in self.agents[index].member.handle(input, self.now_s * 1_000).effects {
            match effect {
                Effect::Send(to, message) => {
                    work.extend(self.send(index, self.indices[&to], message.into()));
                }
                Effect::Publish(message) => work.extend(self.publish(index, &message.into())),
                Effect::Event(event) => {
                    work.extend(self.call_participant(index, |participant, member, now| {
                        participant.on_event(member, &event, now)
                    }))
                }
                Effect::Pay(id, _) => match &mut self.timeline {
                    Some(timeline) => timeline.send_cycle(id, index),
                    None => {
                        let ended = Input::CycleEnded(id, self.pay(id, index));
                        work.push(MemberAction { index, action: Action::Apply(ended) });
                    }
                },
            }
        }
        work
    }

    /// Decodes the rebate invoice in a statement. A simulated invoice is just the serial number of
    /// its payment hash, as text.
    fn invoice_terms(&self, payee: NodeKey, statement: &Statement) -> Option<InvoiceTerms> {
        let number = statement.invoice().parse::<u64>().ok()?.to_be_bytes();
        let hash = std::array::from_fn(|index| number.get(index).copied().unwrap_or(0));
        let msat = self.invoices.get(&hash)?.msat;

        let expires_s = self.now_s + u64::from(INVOICE_EXPIRY_S);
        let mut terms = InvoiceTerms::new(payee, hash, msat, expires_s);
        terms.unused = true;
        Some(terms)
    }
}
