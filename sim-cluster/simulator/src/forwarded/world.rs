//! Members, their agents' crashes, the network between them, and the passing of time.

use super::audit::GroundTruth;
use super::customers::Customer;
use super::group::{self, Packet};
use super::liars::{Cheat, Crumb};
use super::lightning::{Lightning, Node};
use super::loans::Loans;
use super::{Outcome, Violation};
use crate::streams::{happens, stream};
use debal_cycles::{
    Conditions, CreditLimits, CycleId, Effect, Epoch, EpochInput, EpochView, Event, Input, Member,
    Message, NodeKey, Record,
};
use debal_group::Group;
use rand::Rng;
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;

pub(super) const MEMBERS: usize = 4;
/// Each member's budget for the busy part of a run, which is shorter than a day.
pub(super) const BUDGET_MSAT: u64 = 900_000;
pub(super) const START_MS: u64 = 1_800_000_000_000;
const TICK_MS: u64 = 2_000;
pub(super) const EPOCH_MS: u64 = 120_000;
const EPOCHS: u64 = 8;
/// Long enough for every stuck HTLC to end and every consent to lapse.
const DRAIN_MS: u64 = 700_000;
pub(super) const DAY_MS: u64 = 86_400_000;

pub(super) fn key(member: usize) -> NodeKey {
    [u8::try_from(member).unwrap_or(0) + 1; 33].into()
}

pub(super) fn index(node: NodeKey) -> Option<usize> {
    (0..MEMBERS).find(|member| key(*member) == node)
}

pub(super) fn limits() -> CreditLimits {
    let mut limits = CreditLimits::default();
    // With three others, the total binds as it does in a larger group.
    limits.total_msat = 4_000_000;
    limits
}

pub(super) struct Agent {
    pub(super) group: Group,
    pub(super) is_connected: bool,
    /// `None` while it is no member.
    pub(super) view: Option<EpochView>,
    pub(super) epoch: Epoch,
    pub(super) member: Member,
    journal: Vec<Record>,
    /// It is down until then.
    pub(super) down_until_ms: u64,
    /// Counts its starts: a payment's preimage does not survive one.
    pub(super) starts: u32,
    /// Its clock is ahead of the world's by this much.
    pub(super) skew_ms: u64,
    pub(super) cheat: Option<Cheat>,
    pub(super) node: Node,
}

/// Per mille, of each message, of each agent and tick, and of each forward.
#[derive(Clone, Copy, Default)]
pub(super) struct Faults {
    lost: u32,
    late: u32,
    crash: u32,
    pub(super) forward_lost: u32,
    pub(super) unroutable: u32,
}

pub(super) struct World {
    pub(super) rng: ChaCha8Rng,
    pub(super) now_ms: u64,
    pub(super) agents: Vec<Agent>,
    pub(super) faults: Faults,
    pub(super) lightning: Lightning,
    /// `None` under the goal `earnings`.
    pub(super) loans: Option<Loans>,
    pub(super) truth: GroundTruth,
    pub(super) outcome: Outcome,
    /// Every cycle that was planned.
    pub(super) cycles: BTreeMap<CycleId, debal_cycles::Cycle>,
    pub(super) customers: Vec<Customer>,
    /// The cycles that have a customer's amounts.
    pub(super) copies: Vec<debal_cycles::Cycle>,
    pub(super) crumbs: Vec<Crumb>,
    /// By creditor and debtor.
    pub(super) held_back: BTreeMap<(usize, usize), debal_cycles::Statement>,
    /// By time of arrival and order of sending: the receiver and the packet.
    in_transit: BTreeMap<(u64, u64), (usize, Packet)>,
    sent: u64,
}

pub(super) fn run(seed: u64) -> Outcome {
    let Some(groups) = group::found(seed) else {
        let violation = Violation { rule: "stuck", detail: "no group was founded".to_owned() };
        return Outcome { violations: vec![violation], ..Outcome::default() };
    };
    World::new(seed, groups).run()
}

impl World {
    pub(super) fn new(seed: u64, groups: Vec<Group>) -> Self {
        let mut rng = stream(seed, "forwarded");
        let mut rate = |max| if rng.random() { rng.random_range(0..=max) } else { 0 };
        let faults = Faults {
            lost: rate(150),
            late: rate(100),
            crash: rate(8),
            forward_lost: rate(100),
            unroutable: rate(400),
        };
        let cheats = [0, 1, 1, 2][rng.random_range(0..4)];
        let agent = |(member, group)| Agent {
            group,
            is_connected: false,
            view: None,
            epoch: Epoch::new(key(member)),
            member: Member::new(key(member), limits(), []),
            journal: Vec::new(),
            down_until_ms: 0,
            starts: 0,
            skew_ms: rng.random_range(0..300_000),
            cheat: (member < cheats).then(|| Cheat::draw(&mut rng)),
            node: Node::default(),
        };
        let agents = groups.into_iter().enumerate().map(agent).collect();
        Self {
            rng,
            now_ms: START_MS,
            agents,
            faults,
            lightning: Lightning::default(),
            loans: Loans::draw(seed),
            truth: GroundTruth::default(),
            outcome: Outcome::default(),
            cycles: BTreeMap::new(),
            customers: Vec::new(),
            copies: Vec::new(),
            crumbs: Vec::new(),
            held_back: BTreeMap::new(),
            in_transit: BTreeMap::new(),
            sent: 0,
        }
    }

    pub(super) fn run(mut self) -> Outcome {
        self.pass((EPOCHS - 2) * EPOCH_MS);
        if self.agents[0].cheat.is_some() && happens(&mut self.rng, 250) {
            self.vote_out(0);
        }
        self.pass(2 * EPOCH_MS);
        self.pass(DRAIN_MS);
        self.audit_budgets();
        self.audit_books();
        let disputes_possible = self.faults.forward_lost > 0;
        self.faults = Faults::default();
        // A day later every debt is due. Small ones need the operator's request.
        self.now_ms += DAY_MS;
        for _ in 0..3 {
            self.pass(60_000);
            (0..MEMBERS).for_each(|member| self.give(member, Input::SettleAll));
        }
        self.pass(100_000);
        self.audit_end(disputes_possible);
        self.outcome
    }

    pub(super) fn count(&mut self, what: &str) {
        *self.outcome.counts.entry(what.to_owned()).or_default() += 1;
    }

    pub(super) fn tell(&mut self, member: usize, what: &str) {
        self.count(what);
        let seconds = (self.now_ms - START_MS) / 1_000;
        self.outcome.story.push(format!("{seconds:>6} s  member {member}: {what}"));
    }

    /// Whether the members still make offers.
    pub(super) const fn is_busy(&self) -> bool {
        self.now_ms < START_MS + EPOCHS * EPOCH_MS
    }

    pub(super) fn is_honest(&self) -> bool {
        self.agents.iter().all(|agent| agent.cheat.is_none())
    }

    pub(super) fn is_up(&self, member: usize) -> bool {
        self.agents[member].down_until_ms <= self.now_ms
    }

    pub(super) fn clock_ms(&self, member: usize) -> u64 {
        self.now_ms + self.agents[member].skew_ms
    }

    fn pass(&mut self, span_ms: u64) {
        for _ in 0..span_ms / TICK_MS {
            self.now_ms += TICK_MS;
            self.move_payments();
            self.move_customers();
            self.move_balances();
            self.bill_crumbs();
            while let Some(entry) =
                self.in_transit.first_entry().filter(|it| it.key().0 <= self.now_ms)
            {
                let (to, packet) = entry.remove();
                if self.is_up(to) {
                    self.receive(to, packet);
                }
            }
            for member in 0..MEMBERS {
                if self.is_up(member) && happens(&mut self.rng, self.faults.crash) {
                    self.crash(member);
                }
                if self.is_up(member) {
                    self.tick_group(member);
                }
                if self.agents[member].member.awaits_forward() {
                    self.read_node(member);
                }
                self.give(member, Input::Tick);
                self.run_tasks(member);
                if let Some(view) = self.agents[member].view.clone() {
                    self.drive_epoch(member, EpochInput::Tick(view));
                }
            }
            self.audit_credit();
        }
    }

    fn crash(&mut self, member: usize) {
        self.tell(member, "agent crashed");
        let down_ms = self.rng.random_range(2_000..200_000);
        let agent = &mut self.agents[member];
        let journal = agent.journal.iter().filter_map(|it| Record::decode(&it.encode().ok()?).ok());
        agent.member = Member::new(key(member), limits(), journal);
        (agent.down_until_ms, agent.starts) = (self.now_ms + down_ms, agent.starts + 1);
        agent.epoch = Epoch::new(key(member));
        agent.is_connected = false;
        agent.view = None;
        self.restore_group(member);
    }

    pub(super) fn set_conditions(&mut self, member: usize) {
        let mut conditions = Conditions::default();
        if let Some(view) = &self.agents[member].view {
            conditions.online = view.online.clone();
        }
        let since_ms = self.clock_ms(member) - DAY_MS;
        let machine = &mut self.agents[member].member;
        conditions.budget_msat = BUDGET_MSAT.saturating_sub(machine.spent_msat(since_ms));
        machine.set_conditions(conditions);
    }

    /// An agent that is down misses the input. One may also crash between its journal and its
    /// effects.
    pub(super) fn give(&mut self, member: usize, input: Input) {
        if !self.is_up(member) {
            return;
        }
        self.set_conditions(member);
        let now_ms = self.clock_ms(member);
        let step = self.agents[member].member.handle(input, now_ms);
        let crashes = !step.records.is_empty() && happens(&mut self.rng, self.faults.crash * 4);
        self.agents[member].journal.extend(step.records);
        if crashes {
            return self.crash(member);
        }
        for effect in step.effects {
            match effect {
                Effect::Send(to, message) => self.send(member, index(to), message),
                Effect::Publish(message) => self.send(member, None, message),
                Effect::Pay(id, deadline_ms) => self.open(member, id, deadline_ms),
                Effect::Event(event) => self.note(member, &event),
                _ => {}
            }
        }
    }

    fn note(&mut self, member: usize, event: &Event) {
        let what = match event {
            Event::Reported(id, _, outcome) => {
                return self.drive_epoch(member, EpochInput::Reported(*id, *outcome));
            }
            Event::Declined(id, forwarder) => {
                return self.drive_epoch(member, EpochInput::Declined(*id, *forwarder));
            }
            Event::Suspended(_) if self.is_honest() => "member suspended in an honest group",
            Event::Suspended(_) => "member suspended",
            Event::Committed(attempt) => {
                self.plan_crumbs(member, attempt);
                self.audit_terms(member, attempt);
                if attempt.is_opener() && self.is_honest() {
                    self.count("cycle committed in an honest group");
                }
                if attempt.is_opener() { "cycle committed" } else { "forward booked" }
            }
            Event::Released(attempt) if attempt.is_opener() => "cycle rolled back",
            Event::Released(attempt) => {
                self.audit_stall(member, attempt);
                "consent released"
            }
            Event::RebatePaid(..) => "statement paid",
            Event::Unroutable(..) => "rebate unroutable",
            Event::Disputed(..) => "claim disputed",
            Event::Overdue(..) => "claim overdue",
            _ => return,
        };
        self.tell(member, what);
    }

    /// To one member, or to all others.
    pub(super) fn send(&mut self, from: usize, to: Option<usize>, message: Message) {
        for message in self.tamper(from, to, message) {
            let payload = Message::encode(&[message]).unwrap_or_default();
            let bytes = self.act(from, |group, now| group.wrap(payload, now));
            self.transmit(from, to, bytes);
        }
    }

    /// The same for bytes of the group layer, which may be lost, late or repeated.
    pub(super) fn transmit(&mut self, from: usize, to: Option<usize>, bytes: Vec<u8>) {
        let packet = Packet { from, is_gossip: to.is_none(), bytes };
        let receives = |other: &usize| *other != from && to.is_none_or(|to| to == *other);
        for receiver in (0..MEMBERS).filter(receives) {
            let copies = 1 + u32::from(happens(&mut self.rng, self.faults.late));
            for _ in 0..copies {
                let late = happens(&mut self.rng, self.faults.late);
                let delay_ms = self.rng.random_range(1..if late { 150_000 } else { 3_000 });
                self.sent += 1;
                if !happens(&mut self.rng, self.faults.lost) {
                    let order = (self.now_ms + delay_ms, self.sent);
                    self.in_transit.insert(order, (receiver, packet.clone()));
                }
            }
        }
    }

    pub(super) fn deliver(&mut self, from: usize, to: usize, message: Message) {
        match message {
            Message::Plan(plan) => self.drive_epoch(to, EpochInput::Plan(key(from), plan)),
            Message::Summary(summary) => {
                self.drive_epoch(to, EpochInput::Summary(key(from), summary));
            }
            Message::Statement(statement) => self.statement_arrived(from, to, statement),
            message => self.give(to, Input::Message(key(from), message)),
        }
    }
}
