//! Runs the members' participants, and executes their actions at once.
//!
//! Full gossip would be quadratic. No message is lost here, so a payload reaches only the members
//! that act on it, each member gets only its own cycles of a plan, and all planners learn from the
//! author's participant.

use super::{Manager, ROUND_S, Run, tag};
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

/// An action of the member at `place`.
pub(super) struct Work {
    place: usize,
    action: Action,
}

/// One member's cycles in a plan.
#[derive(Clone, Default)]
struct Part {
    cycles: Vec<Cycle>,
    routes: CheckedRoutes,
}

impl<M: Manager> Run<'_, M> {
    const fn now(&self) -> Now {
        Now { tick_ms: self.now_s * 1_000, wall_ms: self.now_s * 1_000 }
    }

    /// Gives one member's participant an input.
    pub(super) fn drive(
        &mut self,
        place: usize,
        input: impl FnOnce(&mut Participant, &mut Member, Now) -> Vec<Action>,
    ) -> Vec<Work> {
        let now = self.now();
        let agent = &mut self.agents[place];
        let actions = input(&mut agent.participant, &mut agent.member, now);
        actions.into_iter().map(|action| Work { place, action }).collect()
    }

    /// Gives some members the time, and then runs their actions. Returns whether they had any.
    pub(super) fn tick_members(
        &mut self,
        places: impl IntoIterator<Item = usize>,
    ) -> Result<bool, Error> {
        let group = self.reading();
        let now = self.now();
        let no_loans = PassReading { made_ms: now.wall_ms, peers: &BTreeMap::new(), lending: None };

        let mut work = Vec::new();
        for place in places {
            let may_refresh = self.may_refresh(place);
            let agent = &mut self.agents[place];
            let pass = agent.lone.lending_pass().filter(|_| may_refresh).unwrap_or(no_loans);
            let actions = agent.participant.tick(&mut agent.member, group.clone(), Some(pass), now);
            work.extend(actions.into_iter().map(|action| Work { place, action }));
            self.note_wish_to_refresh(place);
        }

        let has_work = !work.is_empty();
        self.run(work);
        match self.invalid_route.take() {
            Some(error) => Err(Error::Usage(format!("a planned route is invalid: {error}"))),
            None => Ok(has_work),
        }
    }

    fn reading(&self) -> GroupReading {
        let online: BTreeSet<NodeKey> = self.places.keys().copied().collect();
        GroupReading {
            epoch: self.epoch,
            length_ms: EPOCH_S * 1_000,
            remaining_ms: (START_S + (self.epoch + 1) * EPOCH_S - self.now_s) * 1_000,
            leader: Some(key(self.agents[self.present_leader()].node)),
            members: &online | &self.offline,
            online,
            ..GroupReading::default()
        }
    }

    pub(super) fn give(&mut self, place: usize, input: Input) {
        self.run(vec![Work { place, action: Action::Apply(input) }]);
    }

    /// Executes actions, and all that follow from them.
    pub(super) fn run(&mut self, work: Vec<Work>) {
        let mut queue = VecDeque::from(work);
        while let Some(Work { place, action }) = queue.pop_front() {
            match action {
                Action::PrepareOffers => self.request_offers(),
                Action::Announce => queue.extend(self.announce(place)),
                Action::Refresh { asks_circle } => self.queue_refresh(place, asks_circle),
                Action::Publish(payload) => queue.extend(self.publish(place, &payload)),
                Action::Learn(update) => self.learn(place, update),
                Action::Plan(request) => {
                    let plan = self.plan(&request);
                    queue.extend(
                        self.drive(place, |leader, member, now| leader.planned(member, plan, now)),
                    );
                }
                Action::CheckPlan(plan) => self.run_round(&plan),
                Action::Apply(input) => queue.extend(self.apply(place, input)),
                Action::CheckStatement { from, statement } => {
                    if let Some(terms) = self.invoice_terms(from, &statement) {
                        queue.extend(self.apply(place, Input::Statement(from, statement, terms)));
                    }
                }
                // The others see only their own cycles, and so take most plans for the last.
                Action::EndTurn => self.is_turn_over |= place == self.present_leader(),
                // The managers keep no published offers, and each round ends with a reading.
                Action::ForgetOffers | Action::ReadForwards => {}
            }
        }
    }

    fn announce(&mut self, place: usize) -> Vec<Work> {
        let terms = self.terms(place);
        let tag = tag(place, self.epoch);
        let unpublished = &mut self.agents[place].unpublished;
        let observations = unpublished.drain(..unpublished.len().min(OBSERVATIONS)).collect();

        self.drive(place, |participant, member, now| {
            participant.announce(member, terms, tag, observations, now)
        })
    }

    fn publish(&mut self, author: usize, payload: &Payload) -> Vec<Work> {
        let mut recipients = match payload {
            Payload::Messages(messages) => {
                let cycles =
                    messages.iter().filter_map(|message| self.planned.get(&message.cycle()?));
                let parties = cycles.flat_map(|cycle| &cycle.parties);
                parties.map(|party| self.places[&party.node]).collect()
            }
            Payload::Refresh(refresh) if self.is_news_to_all(refresh) => {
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
        if !recipients.contains(&self.present_leader()) {
            recipients.push(self.present_leader());
        }

        let others = recipients.into_iter().filter(|place| *place != author);
        others.flat_map(|place| self.send(author, place, payload.clone())).collect()
    }

    fn send(&mut self, author: usize, place: usize, payload: Payload) -> Vec<Work> {
        let from = key(self.agents[author].node);
        self.drive(place, |participant, member, now| {
            participant.receive(member, from, payload, now)
        })
    }

    fn learn(&mut self, place: usize, update: Update) {
        let me = key(self.agents[place].node);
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
            // No other planner plans before the next summaries replace these balances.
            Update::Refresh { member, summary } if member == me => {
                let leader = self.present_leader();
                self.agents[leader].planner.learn_balances(me, &summary, self.now_s);
            }
            // The author has passed these on.
            Update::Summary { .. } | Update::Outcome { .. } | Update::Refresh { .. } => {}
            // There is no status, and all members have the same, public graph.
            Update::Loans { .. } | Update::RefusedChannels { .. } | Update::PrivateChannels => {}
        }
    }

    /// Gives each member its part of a plan. All have reserved their cycles before one is paid.
    fn run_round(&mut self, plan: &Plan) {
        let mut parts = self.split(plan);
        let parties: Vec<usize> = parts.keys().copied().collect();
        parts.entry(self.present_leader()).or_default().cycles = plan.cycles.to_vec();

        let mut work = Vec::new();
        for place in 0..self.agents.len() {
            let Part { cycles, routes } = parts.remove(&place).unwrap_or_default();
            let part = Plan::new(plan.epoch, plan.round, cycles);
            work.extend(self.drive(place, |participant, member, now| {
                participant.accept(member, part, routes, now)
            }));
        }
        self.run(work);

        if self.timeline.is_some() {
            return self.begin_round(plan, parties);
        }
        parties.into_iter().for_each(|place| self.read_node(place));
        self.planned.clear();
        self.now_s += ROUND_S;
        self.settle();
    }

    /// The parts of a plan by place. Each opener checks its routes.
    fn split(&mut self, plan: &Plan) -> BTreeMap<usize, Part> {
        let mut parts: BTreeMap<usize, Part> = BTreeMap::new();
        for (id, cycle) in plan.identified() {
            self.planned.insert(id, cycle.clone());
            for party in &cycle.parties {
                parts.entry(self.places[&party.node]).or_default().cycles.push(cycle.clone());
            }

            let opener = self.places[&cycle.parties[0].node];
            self.agents[opener].update_graph(&self.world, self.now_s);
            let hash = self.hash();
            let routes = &mut parts.entry(opener).or_default().routes;
            if let Err(error) = self.agents[opener].planner.check_own_cycle(id, cycle, hash, routes)
            {
                self.invalid_route.get_or_insert(error);
            }
        }
        parts
    }

    fn apply(&mut self, place: usize, input: Input) -> Vec<Work> {
        let mut work = Vec::new();
        for effect in self.agents[place].member.handle(input, self.now_s * 1_000).effects {
            match effect {
                Effect::Send(to, message) => {
                    work.extend(self.send(place, self.places[&to], message.into()));
                }
                Effect::Publish(message) => work.extend(self.publish(place, &message.into())),
                Effect::Event(event) => {
                    work.extend(self.drive(place, |participant, member, now| {
                        participant.on_event(member, &event, now)
                    }))
                }
                Effect::Pay(id, _) => match &mut self.timeline {
                    Some(timeline) => timeline.send_cycle(id, place),
                    None => {
                        let ended = Input::CycleEnded(id, self.pay(id, place));
                        work.push(Work { place, action: Action::Apply(ended) });
                    }
                },
            }
        }
        work
    }

    /// A model invoice is the number of its hash.
    fn invoice_terms(&self, payee: NodeKey, statement: &Statement) -> Option<InvoiceTerms> {
        let number = statement.invoice().parse::<u64>().ok()?.to_be_bytes();
        let hash = std::array::from_fn(|index| number.get(index).copied().unwrap_or(0));
        let (_, msat) = self.invoices.get(&hash)?;

        let expires_s = self.now_s + u64::from(INVOICE_EXPIRY_S);
        let mut terms = InvoiceTerms::new(payee, hash, *msat, expires_s);
        terms.unused = true;
        Some(terms)
    }
}
