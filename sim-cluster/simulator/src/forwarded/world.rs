//! The state of a simulation: the members' agents and their crashes, the messages between them, and
//! the virtual clock. A world runs one of two scenarios: the *market*, with cheats and random
//! cycles, or the *rings*, with honest members, real balances and the real planner.

use super::Outcome;
use super::audit::GroundTruth;
use super::customers::Customer;
use super::group::{self, Membership, Packet, Seat};
use super::liars::{Cheat, SingleBill};
use super::lightning::{Lightning, Node};
use super::loans::Loans;
use super::rings::Rings;
use crate::streams::{happens, stream};
use debal_protocol::cycles::participant::Payload;
use debal_protocol::cycles::{
    Conditions, CreditLimits, Cycle, CycleId, Effect, Event, Input, Member, Message, Record,
    Statement,
};
pub(super) use debal_types::DAY_MS;
use debal_types::{NodeKey, Now};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::ops::Range;

pub(super) const MEMBERS: usize = 4;
/// Each member's budget for the busy part of a run, which is shorter than a day.
pub(super) const BUDGET_MSAT: u64 = 900_000;
pub(super) const START_MS: u64 = 1_800_000_000_000;
pub(super) const TICK_MS: u64 = 2_000;
const EPOCH_MS: u64 = 120_000;
const EPOCHS: u64 = 8;
/// A wait that is long enough for every stuck HTLC to end and every consent to a cycle to lapse.
pub(super) const DRAIN_MS: u64 = 700_000;
/// The length of an outage.
pub(super) const DOWN_MS: Range<u64> = 2_000..200_000;
/// The chance that the others vote a dishonest member out, two epochs before the market closes.
const VOTE_OUT_PER_MILLE: u32 = 250;

pub(super) fn key(member: usize) -> NodeKey {
    NodeKey([u8::try_from(member).unwrap_or(0) + 1; 33])
}

pub(super) fn index(node: NodeKey) -> Option<usize> {
    (0..MEMBERS).find(|member| key(*member) == node)
}

pub(super) fn limits() -> CreditLimits {
    CreditLimits {
        // Low enough that three other members can exhaust it, as many would in a larger group.
        total_msat: 4_000_000,
        ..CreditLimits::default()
    }
}

pub(super) struct Agent {
    pub(super) member: Member,
    journal: Vec<Record>,
    /// The agent is down until this time.
    pub(super) down_until_ms: u64,
    /// The number of restarts. A payment's preimage does not survive one.
    pub(super) starts: u32,
    /// The agent's clock is ahead of the world's by this much.
    pub(super) skew_ms: u64,
    pub(super) cheat: Option<Cheat>,
    pub(super) node: Node,
}

/// The chances of faults, per mille. Unless noted, they apply to each message, to each agent and
/// tick, or to each forward.
#[derive(Clone, Copy, Default)]
pub(super) struct Faults {
    /// A message is lost.
    lost: u32,
    /// A message is delayed by up to minutes. With the same chance, it is duplicated.
    late: u32,
    pub(super) crash: u32,
    /// A forward skips the member's node, or is missing from its history.
    pub(super) forward_lost: u32,
    /// The payment of a statement finds no route.
    pub(super) unroutable: u32,
    /// A hop holds a cycle's payment for minutes.
    pub(super) held: u32,
    /// A hop fails a cycle's payment.
    pub(super) failed: u32,
    /// A node further on withholds the preimage of a forward.
    pub(super) withheld: u32,
    /// A job of a leader's planner is dropped.
    pub(super) plan_dropped: u32,
}

pub(super) struct World {
    pub(super) rng: ChaCha8Rng,
    pub(super) now_ms: u64,
    pub(super) agents: Vec<Agent>,
    pub(super) memberships: BTreeMap<Seat, Membership>,
    pub(super) faults: Faults,
    pub(super) lightning: Lightning,
    /// The market's loans; `None` under the goal `earnings`.
    pub(super) loans: Option<Loans>,
    /// `None` in the market.
    pub(super) rings: Option<Rings>,
    pub(super) truth: GroundTruth,
    pub(super) outcome: Outcome,
    /// Every cycle that was planned.
    pub(super) cycles: BTreeMap<CycleId, Cycle>,
    /// The leader that planned each cycle.
    pub(super) planned_by: BTreeMap<CycleId, Seat>,
    pub(super) customers: Vec<Customer>,
    /// The cycles that have a customer's amounts.
    pub(super) copies: Vec<Cycle>,
    pub(super) single_bills: Vec<SingleBill>,
    /// The statements that dishonest creditors hold back, keyed by creditor and debtor.
    pub(super) held_back: BTreeMap<(usize, usize), Statement>,
    /// Keyed by the time of arrival, and then by the order of sending.
    in_transit: BTreeMap<(u64, u64), Packet>,
    sent_count: u64,
}

impl World {
    /// A world without a group. If `has_cheats`, up to two members cheat.
    pub(super) fn new(mut rng: ChaCha8Rng, has_cheats: bool) -> Self {
        // Each of the drawn faults is absent from half of the runs.
        let mut rate = |max| if rng.random() { rng.random_range(0..=max) } else { 0 };
        let faults = Faults {
            lost: rate(150),
            late: rate(100),
            crash: rate(8),
            forward_lost: rate(100),
            unroutable: rate(400),
            held: 150,
            failed: 200,
            withheld: 80,
            plan_dropped: 50,
        };

        let cheat_count = if has_cheats { [0, 1, 1, 2][rng.random_range(0..4)] } else { 0 };
        let agent = |member| Agent {
            member: Member::new(key(member), limits(), []),
            journal: Vec::new(),
            down_until_ms: 0,
            starts: 0,
            skew_ms: rng.random_range(0..300_000),
            cheat: (member < cheat_count).then(|| Cheat::draw(&mut rng)),
            node: Node::default(),
        };
        let agents = (0..MEMBERS).map(agent).collect();

        Self {
            rng,
            now_ms: START_MS,
            agents,
            faults,
            lightning: Lightning::default(),
            memberships: BTreeMap::new(),
            loans: None,
            rings: None,
            truth: GroundTruth::default(),
            outcome: Outcome::default(),
            cycles: BTreeMap::new(),
            planned_by: BTreeMap::new(),
            customers: Vec::new(),
            copies: Vec::new(),
            single_bills: Vec::new(),
            held_back: BTreeMap::new(),
            in_transit: BTreeMap::new(),
            sent_count: 0,
        }
    }

    /// Founds the group with this number.
    pub(super) fn add_group(
        &mut self,
        name: &str,
        group: usize,
        members: &[usize],
        epoch_ms: u64,
    ) -> Option<()> {
        let seats = members.iter().map(|&member| Seat { member, group });
        let founded = group::found_group(name, members, epoch_ms)?;
        self.memberships.extend(seats.zip(founded));
        Some(())
    }

    /// Creates the market scenario, with one group of all members.
    pub(super) fn market(seed: u64) -> Option<Self> {
        let has_cheats = true;
        let mut world = Self::new(stream(seed, "forwarded"), has_cheats);
        world.add_group(&seed.to_string(), 0, &[0, 1, 2, 3], EPOCH_MS)?;
        world.loans = Loans::draw(seed);
        Some(world)
    }

    pub(super) fn run_market(mut self) -> Outcome {
        self.advance((EPOCHS - 2) * EPOCH_MS);
        if self.agents[0].cheat.is_some() && happens(&mut self.rng, VOTE_OUT_PER_MILLE) {
            self.vote_out(Seat { member: 0, group: 0 });
        }
        self.advance(2 * EPOCH_MS);
        self.advance(DRAIN_MS);
        self.finish()
    }

    /// Audits the books, and then lets all accounts settle.
    pub(super) fn finish(mut self) -> Outcome {
        self.audit_budgets();
        self.audit_books();
        let disputes_possible = self.faults.forward_lost > 0;
        self.faults = Faults::default();

        // After a day every debt is due. Small debts are paid only at the operator's request.
        self.now_ms += DAY_MS;
        for _ in 0..3 {
            self.advance(60_000);
            (0..MEMBERS).for_each(|member| self.apply_input(member, Input::SettleAll));
        }

        self.advance(100_000);
        self.audit_end(disputes_possible);
        self.outcome
    }

    pub(super) fn count(&mut self, what: &str) {
        *self.outcome.counts.entry(what.to_owned()).or_default() += 1;
    }

    /// Counts an event, and adds it to the event log.
    pub(super) fn log_event(&mut self, member: usize, what: &str) {
        self.count(what);
        self.narrate(member, what);
    }

    /// Adds a line to the event log of `--story`, without counting it.
    pub(super) fn narrate(&mut self, member: usize, what: &str) {
        let seconds = (self.now_ms - START_MS) / 1_000;
        self.outcome.story.push(format!("{seconds:>6} s  member {member}: {what}"));
    }

    /// Whether the market's members still make offers.
    pub(super) const fn is_market_open(&self) -> bool {
        self.rings.is_none() && self.now_ms < START_MS + EPOCHS * EPOCH_MS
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

    pub(super) fn now(&self, member: usize) -> Now {
        Now { tick_ms: self.now_ms, wall_ms: self.clock_ms(member) }
    }

    /// Advances the clock by `span_ms`, tick by tick.
    pub(super) fn advance(&mut self, span_ms: u64) {
        for _ in 0..span_ms / TICK_MS {
            self.now_ms += TICK_MS;
            self.tick_payments();
            self.tick_customers();
            self.tick_lenders();
            self.send_single_bills();
            self.tick_rings();

            while let Some(entry) =
                self.in_transit.first_entry().filter(|entry| entry.key().0 <= self.now_ms)
            {
                let packet = entry.remove();
                if self.is_up(packet.to.member) {
                    self.receive(packet);
                }
            }

            (0..MEMBERS).for_each(|member| self.tick_agent(member));
            self.audit_credit();
        }
    }

    fn tick_agent(&mut self, member: usize) {
        if self.is_up(member) && happens(&mut self.rng, self.faults.crash) {
            self.crash(member);
        }
        if !self.is_up(member) {
            return;
        }

        let seats = self.seats_of(member);
        seats.iter().for_each(|seat| self.tick_group(*seat));
        if self.agents[member].member.awaits_forward() {
            self.read_node(member);
        }
        self.apply_input(member, Input::Tick);
        self.run_tasks(member);
        seats.iter().for_each(|seat| self.tick_participant(*seat));
    }

    /// Stops an agent for a random time, and rebuilds its state from its journal. Each record is
    /// encoded and decoded first, as if it had been stored.
    pub(super) fn crash(&mut self, member: usize) {
        self.log_event(member, "agent crashed");
        let down_ms = self.rng.random_range(DOWN_MS);
        let agent = &mut self.agents[member];
        let journal =
            agent.journal.iter().filter_map(|record| Record::decode(&record.encode().ok()?).ok());
        agent.member = Member::new(key(member), limits(), journal);
        agent.down_until_ms = self.now_ms + down_ms;
        agent.starts += 1;

        self.seats_of(member).into_iter().for_each(|seat| self.restore_group(seat));
        self.rings.iter_mut().for_each(|rings| rings.restart(member));
    }

    /// Gives a member the current online members and its remaining budget.
    pub(super) fn set_conditions(&mut self, member: usize) {
        let seats = self.seats_of(member);
        let readings = seats.iter().flat_map(|seat| &self.memberships[seat].reading);
        let mut conditions = Conditions {
            online: readings.flat_map(|reading| &reading.online).copied().collect(),
            has_several_groups: seats.len() > 1,
            disconnected: self.disconnected_members(),
            ..Conditions::default()
        };

        let since_ms = self.clock_ms(member) - DAY_MS;
        let state = &mut self.agents[member].member;
        conditions.budget_msat = BUDGET_MSAT.saturating_sub(state.spent_msat(since_ms));
        state.set_conditions(conditions);
    }

    /// Gives a member an input that concerns its whole node.
    pub(super) fn apply_input(&mut self, member: usize, input: Input) {
        self.apply_input_from(member, None, input);
    }

    /// Gives a member an input from the group of `source`, and executes the effects. An agent that
    /// is down misses the input. An agent may also crash after writing its journal, before any
    /// effect.
    pub(super) fn apply_input_from(&mut self, member: usize, source: Option<Seat>, input: Input) {
        if !self.is_up(member) {
            return;
        }
        self.set_conditions(member);
        let now_ms = self.clock_ms(member);
        let state = &mut self.agents[member].member;
        let step = match source.map(|seat| self.memberships[&seat].group.group_id()) {
            Some(group) => state.in_group(group, |state| state.handle(input, now_ms)),
            None => state.handle(input, now_ms),
        };

        let crashes = !step.records.is_empty() && happens(&mut self.rng, self.faults.crash * 4);
        self.agents[member].journal.extend(step.records);
        if crashes {
            return self.crash(member);
        }

        for effect in step.effects {
            let Some(seat) = self.seat_for(member, &effect, source) else { continue };
            match effect {
                Effect::Send(to, message) => self.send(seat, index(to), message),
                Effect::Publish(message) => self.send(seat, None, message),
                Effect::Pay(id, deadline_ms) => self.send_cycle(member, id, deadline_ms),
                Effect::Event(event) => {
                    self.record_event(member, &event);
                    self.drive_participant(seat, |participant, member, now| {
                        participant.on_event(member, &event, now)
                    });
                }
            }
        }
    }

    /// Chooses the group for an effect: that of its cycle, or else that of `source`, or else the
    /// oldest group that contains the recipient (M1).
    fn seat_for(&self, member: usize, effect: &Effect, source: Option<Seat>) -> Option<Seat> {
        let mut seats = self.seats_of(member);
        if let Effect::Send(to, _) = effect {
            let recipient = index(*to)?;
            seats
                .retain(|seat| self.memberships.contains_key(&Seat { member: recipient, ..*seat }));
        }

        let group = effect.cycle().and_then(|cycle| self.agents[member].member.group_of(cycle));
        let cycle_seat =
            seats.iter().find(|seat| Some(self.memberships[seat].group.group_id()) == group);
        let source_seat = source.filter(|seat| seats.contains(seat));
        cycle_seat.copied().or(source_seat).or(seats.first().copied())
    }

    /// Logs a member's event, and runs the audits that belong to it.
    fn record_event(&mut self, member: usize, event: &Event) {
        let what = match event {
            Event::Reported(
                _,
                cycle,
                outcome @ debal_protocol::cycles::Outcome::Refused { .. },
            ) if cycle.parties[0].node == key(member) => {
                return self.narrate(member, &format!("reports {outcome:?}"));
            }
            Event::Suspended(_) if self.is_honest() => "member suspended in an honest group",
            Event::Suspended(_) => "member suspended",
            Event::Committed(attempt) => {
                self.plan_single_bills(member, attempt);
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
        self.log_event(member, what);
    }

    /// Sends a message to one member, or to all others.
    pub(super) fn send(&mut self, from: Seat, to: Option<usize>, message: Message) {
        for message in self.tamper(from.member, to, message) {
            self.send_payload(from, to, &message.into());
        }
    }

    pub(super) fn send_payload(&mut self, from: Seat, to: Option<usize>, payload: &Payload) {
        self.audit_privacy(from, payload);
        if let Some(bytes) = self.call_group(from, |group, now| group.wrap(payload.encode(), now)) {
            self.transmit(from, to, &bytes);
        }
    }

    /// Sends a message of the group protocol, which may be lost, delayed or duplicated.
    pub(super) fn transmit(&mut self, from: Seat, to: Option<usize>, bytes: &[u8]) {
        let receives = |other: &Seat| to.is_none_or(|to| to == other.member);
        for receiver in self.other_seats(from).into_iter().filter(receives) {
            let packet = Packet {
                from: from.member,
                to: receiver,
                is_gossip: to.is_none(),
                bytes: bytes.to_vec(),
            };
            let copies = 1 + u32::from(happens(&mut self.rng, self.faults.late));
            for _ in 0..copies {
                let late = happens(&mut self.rng, self.faults.late);
                let delay_ms = self.rng.random_range(1..if late { 150_000 } else { 3_000 });
                self.sent_count += 1;
                if !happens(&mut self.rng, self.faults.lost) {
                    let order = (self.now_ms + delay_ms, self.sent_count);
                    self.in_transit.insert(order, packet.clone());
                }
            }
        }
    }
}
