//! Two members on the ring a > x > b > y > a, where x and y are no members.

mod clock;
mod corrections;
mod dishonest;
mod epoch;
mod exposure;
mod groups;
mod lending;
mod participant;
mod unverified;

use crate::cycles::limits::{ARRIVE_WITHIN_MS, DUE_AFTER_MS, QUIET_MS, START_WITHIN_MS};
use crate::cycles::*;
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};

const NOW: u64 = 1_800_000_000_000;
const A: u8 = 1;
const B: u8 = 2;
const X: u8 = 8;
const Y: u8 = 9;

fn key(number: u8) -> NodeKey {
    NodeKey([number; 33])
}

/// A member that sends to `to` over channel `out`, and wants 1,000,000 sat from `from` over `into`.
fn member(
    me: u8,
    (into, from): (u64, u8),
    (out, to): (u64, u8),
    limits: CreditLimits,
) -> (Member, NodeState) {
    let offer = |id, local_sat, receive: &[Tier], send: &[Tier]| Offer {
        capacity_sat: Some(2_000_000),
        channels: vec![ChannelId(id)],
        local_sat,
        receive: receive.iter().copied().collect(),
        send: send.iter().copied().collect(),
        lone: Tiers::default(),
    };
    let peers = BTreeMap::from([
        (key(from), offer(into, 0, &[Tier::new(1_000_000, 200, true)], &[])),
        (key(to), offer(out, 2_000_000, &[], &[Tier::new(1_000_000, 10, true)])),
    ]);
    let mut member = Member::new(key(me), limits, []);
    member.set_offers(Offers { peers, made_ms: NOW, ..Offers::default() });
    let online = [key(A), key(B)].into();
    member.set_conditions(Conditions { budget_msat: 1_000_000, online, ..Conditions::default() });
    let channel = |id, peer, sat| ChannelState::new(ChannelId(id), key(peer), 2_000_000, sat);
    let node =
        NodeState::new(100, vec![channel(into, from, 0), channel(out, to, 2_000_000)], vec![]);
    let _ = member.handle(Input::Node(node.clone()), NOW);
    (member, node)
}

/// x and y charge 50 sat each, b charges `fee_sat`, and each member's price is 10 sat.
fn cycle(sat: u64, fee_sat: u64, share_sat: u64) -> Cycle {
    let amounts = [sat + 100 + fee_sat, sat + 50 + fee_sat, sat + 50, sat];
    let hops = (1..).zip(amounts).map(|(id, sat)| Hop::new(ChannelId(id), sat * 1_000, 40));
    let parties = vec![
        Party::new(key(A), 0, 10_000, (120 - share_sat) * 1_000),
        Party::new(key(B), 2, 10_000, share_sat * 1_000),
    ];
    Cycle::new(hops.collect(), parties, 900_000, Scorer::Model).unwrap()
}

struct Pair {
    a: Member,
    b: Member,
    node_b: NodeState,
    events: Vec<Event>,
    paid: Vec<CycleId>,
    statements: Vec<Statement>,
    journal_b: Vec<Record>,
    now_ms: u64,
}

impl Pair {
    fn new() -> Self {
        let limits = CreditLimits::default();
        let (a, _) = member(A, (4, Y), (1, X), limits);
        let (b, node_b) = member(B, (2, X), (3, Y), limits);
        Self {
            a,
            b,
            node_b,
            events: Vec::new(),
            paid: Vec::new(),
            statements: Vec::new(),
            journal_b: Vec::new(),
            now_ms: NOW,
        }
    }

    fn give(&mut self, who: u8, input: Input) {
        let step = if who == A { &mut self.a } else { &mut self.b }.handle(input, self.now_ms);
        self.journal_b.extend(step.records.into_iter().filter(|_| who == B));
        for effect in step.effects {
            match effect {
                Effect::Send(_, Message::Statement(statement)) => self.statements.push(statement),
                Effect::Send(_, message) | Effect::Publish(message) => {
                    self.give(A + B - who, Input::Message(key(who), message));
                }
                Effect::Pay(id, _) => self.paid.push(id),
                Effect::Event(event) => self.events.push(event),
            }
        }
    }

    /// The opener receives the plan first, so its request overtakes the plan.
    fn plan(&mut self, cycles: &[Cycle]) {
        let plan = Plan::new(1, 0, cycles.iter().cloned());
        let own = || OwnCycle::new([X, B, Y, A].map(key).into(), [7; 32]);
        let routes = plan.identified().map(|(id, _)| (id, own())).collect();
        self.give(A, Input::Plan(plan.clone(), routes));
        self.give(B, Input::Plan(plan, BTreeMap::new()));
    }

    fn read_b(&mut self, forwarded: Option<&Cycle>) {
        let mut node = self.node_b.clone();
        node.forwards.extend(forwarded.map(|cycle| {
            let amounts = [cycle.hops[1].amount_msat, cycle.hops[2].amount_msat];
            Forward::new([ChannelId(2), ChannelId(3)], amounts, self.now_ms)
        }));
        self.give(B, Input::Node(node));
    }

    fn refusals(&self) -> Vec<(NodeKey, Refusal)> {
        let refusal = |event: &Event| match event {
            Event::Reported(_, _, Outcome::Refused { node, reason }) => Some((*node, *reason)),
            _ => None,
        };
        let mut all: Vec<_> = self.events.iter().filter_map(refusal).collect();
        all.dedup();
        all
    }

    /// The opener bills, and the statement reaches the debtor.
    fn bill(&mut self, change: impl FnOnce(&mut InvoiceTerms)) {
        self.give(A, Input::Tick);
        let [Task::CreateInvoice(member, msat)] = self.a.tasks()[..] else { panic!("not due") };
        self.give(A, Input::InvoiceCreated(member, [5; 32], "lnbc".to_owned()));
        let mut terms = InvoiceTerms::new(key(A), [5; 32], msat, self.now_ms / 1_000 + 1_800);
        terms.unused = true;
        change(&mut terms);
        let statement = self.statements.pop().unwrap();
        self.give(B, Input::Statement(key(A), statement, terms));
    }

    fn committed(fee_sat: u64) -> Self {
        let mut pair = Self::new();
        let cycle = cycle(500_000, fee_sat, 60);
        pair.plan(std::slice::from_ref(&cycle));
        pair.give(A, Input::CycleEnded(pair.paid[0], Outcome::Committed));
        pair.read_b(Some(&cycle));
        pair
    }
}

#[test]
fn a_rebate_is_the_fee_less_the_price_plus_the_share() {
    let pair = Pair::committed(400);
    assert_eq!(pair.a.balances(NOW)[0].net_msat, 450_000);
    assert_eq!(pair.b.balances(NOW)[0].net_msat, -450_000);
    assert_eq!((pair.a.spent_msat(0), pair.b.spent_msat(0)), (50_000, 50_000));
}

#[test]
fn a_share_above_the_bid_or_a_rebate_above_the_credit_is_refused() {
    for (cycle, refusal) in [
        (cycle(500_000, 400, 101), (key(B), Refusal::Price)),
        (cycle(500_000, 1_951, 60), (key(A), Refusal::Credit)),
        (cycle(1_000_000, 400, 60), (key(A), Refusal::Amount)),
    ] {
        let mut pair = Pair::new();
        pair.plan(&[cycle]);
        assert_eq!((pair.refusals(), pair.paid.len()), (vec![refusal], 0));
        assert_eq!(pair.a.in_flight().chain(pair.b.in_flight()).count(), 0);
    }
}

#[test]
fn the_cycles_of_a_plan_share_the_payback_limit() {
    // Each cycle costs b 50 sat, and rebalances its channel with x.
    for (peer, peer_msat, total_msat, paid, published_sat) in [
        (X, 100_000, 100_000, 2, 100),
        (X, 99_999, 900_000, 1, 900),
        (X, 900_000, 99_999, 1, 90),
        (Y, 0, 0, 2, 1_000),
    ] {
        let mut pair = Pair::new();
        let payback = PaybackRoom { by_peer_msat: [(key(peer), peer_msat)].into(), total_msat };
        let online = [key(A), key(B)].into();
        let conditions =
            Conditions { budget_msat: 1_000_000, online, payback, ..Conditions::default() };
        pair.b.set_conditions(conditions);
        assert_eq!(pair.b.summary(1, 0).budget_sat, published_sat);
        pair.plan(&[cycle(400_000, 100, 60), cycle(410_000, 100, 60)]);
        let refusals = if paid == 2 { vec![] } else { vec![(key(B), Refusal::Budget)] };
        assert_eq!((pair.refusals(), pair.paid.len()), (refusals, paid));
    }
}

#[test]
fn two_cycles_of_one_amount_get_one_consent() {
    let mut pair = Pair::new();
    pair.plan(&[cycle(400_000, 100, 60), cycle(400_000, 100, 61)]);
    assert_eq!((pair.refusals(), pair.paid.len()), (vec![(key(B), Refusal::DuplicateAmount)], 1));
}

#[test]
fn a_debt_falls_due_at_half_the_credit_or_after_a_day() {
    let mut small = Pair::committed(400);
    small.give(A, Input::Tick);
    assert_eq!(small.a.tasks(), []);
    small.now_ms += DUE_AFTER_MS;
    small.give(A, Input::Tick);
    assert_eq!(small.a.tasks(), [Task::CreateInvoice(key(B), 450_000)]);
    let mut large = Pair::committed(950);
    large.give(A, Input::Tick);
    assert_eq!(large.a.tasks(), [Task::CreateInvoice(key(B), 1_000_000)]);
}

#[test]
fn a_restarted_debtor_follows_the_payment_that_it_began() {
    let mut pair = Pair::committed(950);
    pair.bill(|_| {});
    let tasks = pair.b.tasks();
    assert!(matches!(tasks[..], [Task::PayInvoice { max_fee_msat: 13_000, .. }]), "{tasks:?}");
    let journal =
        pair.journal_b.iter().map(|record| Record::decode(&record.encode().unwrap()).unwrap());
    pair.b = Member::new(key(B), CreditLimits::default(), journal);
    assert_eq!(pair.b.tasks(), tasks);
    pair.give(B, Input::RebatePaid([5; 32], 1_000));
    pair.give(A, Input::InvoicePaid([5; 32]));
    assert_eq!((pair.a.balances(NOW), pair.b.balances(NOW)), (vec![], vec![]));
    assert_eq!(pair.b.spent_msat(0), 51_000);
}

#[test]
fn a_repeat_of_a_paid_statement_accuses_nobody() {
    let mut pair = Pair::committed(950);
    pair.bill(|_| {});
    pair.now_ms += 2_000;
    pair.give(A, Input::Tick);
    let repeat = pair.statements.pop().unwrap();
    // The node is asked about the invoice before the payment, and its answer arrives after it.
    let mut terms = InvoiceTerms::new(key(A), [5; 32], 1_000_000, pair.now_ms / 1_000 + 1_800);
    terms.unused = true;
    pair.give(B, Input::RebatePaid([5; 32], 1_000));
    pair.events.clear();

    pair.give(B, Input::Statement(key(A), repeat, terms));
    assert_eq!(pair.events, []);
    assert_eq!(pair.a.tasks(), [Task::WatchInvoice([5; 32])]);

    let payment = RebatePayment { at_ms: pair.now_ms, fee_msat: 1_000, creditor: Some(key(A)) };
    assert_eq!(pair.b.rebate_payments().collect::<Vec<_>>(), [payment]);
}

#[test]
fn an_invoice_with_another_payee_or_amount_or_a_used_hash_is_not_paid() {
    let changes: [fn(&mut InvoiceTerms); 4] = [
        |terms| terms.payee = key(X),
        |terms| terms.amount_msat += 1,
        |terms| terms.unused = false,
        |terms| terms.expires_s += 86_400,
    ];
    for change in changes {
        let mut pair = Pair::committed(950);
        pair.bill(change);
        assert_eq!((pair.b.tasks(), pair.a.tasks()), (vec![], vec![Task::CancelInvoice([5; 32])]));
    }
}

#[test]
fn a_forward_that_the_node_does_not_show_is_disputed_and_uses_credit_until_it_is_cleared() {
    let mut pair = Pair::new();
    pair.plan(&[cycle(500_000, 950, 60)]);
    pair.give(A, Input::CycleEnded(pair.paid[0], Outcome::Committed));
    for pause_ms in [START_WITHIN_MS + ARRIVE_WITHIN_MS, QUIET_MS] {
        assert!(pair.b.awaits_forward());
        pair.now_ms += pause_ms;
        pair.read_b(None);
    }
    pair.bill(|_| {});
    pair.give(A, Input::InvoiceCancelled([5; 32]));
    assert!(pair.events.contains(&Event::Disputed(key(B), 1_000_000)));
    let credit = |pair: &Pair| pair.a.summary(2, 0).credit.unwrap().for_member_sat(key(B));
    assert_eq!((credit(&pair), pair.b.spent_msat(0)), (1_000, 0));
    pair.give(A, Input::WriteOff(key(B)));
    assert_eq!(credit(&pair), 2_000);
}

#[test]
fn a_consent_stays_reserved_while_its_htlc_is_pending() {
    let mut pair = Pair::new();
    pair.plan(&[cycle(500_000, 400, 60)]);
    pair.node_b.channels[1].pending_sat.push(500_050);
    for _ in 0..3 {
        pair.now_ms += DUE_AFTER_MS;
        pair.read_b(None);
    }
    assert_eq!(pair.b.spent_msat(NOW), 50_000);
    assert_eq!(pair.b.summary(2, 0).channels[0].receive.total_sat(), 400_000);
}

#[test]
fn a_cycle_is_stuck_once_it_is_overdue_and_its_htlc_is_pending() {
    let mut pair = Pair::new();
    pair.plan(&[cycle(500_000, 400, 60)]);
    let overdue_ms = NOW + limits::START_WITHIN_MS;
    let stuck =
        |pair: &Pair, now_ms| [&pair.a, &pair.b].map(|member| member.stuck_cycles(now_ms).len());
    assert_eq!(stuck(&pair, overdue_ms), [1, 0]);

    pair.node_b.channels[1].pending_sat.push(500_050);
    pair.read_b(None);
    assert_eq!(stuck(&pair, overdue_ms - 1), [0, 0]);
    assert_eq!(stuck(&pair, overdue_ms), [1, 1]);
}

#[test]
fn an_opener_refuses_the_route_of_its_stuck_payment() {
    let mut pair = Pair::new();
    let plan = Plan::new(1, 0, [cycle(500_000, 400, 60)]);
    let route =
        OwnCycle { is_blocked: true, ..OwnCycle::new([X, B, Y, A].map(key).into(), [7; 32]) };
    let routes = plan.identified().map(|(id, _)| (id, route.clone())).collect();

    pair.give(B, Input::Plan(plan.clone(), BTreeMap::new()));
    pair.give(A, Input::Plan(plan, routes));
    // The forwarder gets a reason that every release knows.
    assert_eq!(pair.refusals(), [(key(A), Refusal::Credit), (key(A), Refusal::StuckPayment)]);
}

#[test]
fn a_need_is_bid_at_its_value_only_as_far_as_the_node_cannot_serve_it_alone() {
    let quotes = [LoneQuote::new(400_000, 80, 500_000), LoneQuote::new(100_000, 900, 1_000_000)];
    let bids = [Tier::new(800_000, 400, true), Tier::new(200_000, 80, true)];
    assert_eq!(Tier::bids(1_000_000, 400, &quotes), bids);
}

#[test]
fn the_leader_replans_on_what_is_left() {
    let pair = Pair::new();
    let mut leader = Leader::default();
    leader.add(key(A), pair.a.summary(1, 0));
    leader.add(key(B), pair.b.summary(1, 0));
    let plan = Plan::new(1, 0, [cycle(500_000, 400, 60)]);
    leader.planned(&plan, NOW);
    assert_eq!(leader.next_round(NOW), None);
    leader.ended(plan.identified().next().unwrap().0, Outcome::Committed);
    assert_eq!(leader.next_round(NOW), Some(1));
    let left = &leader.offers()[&key(A)];
    assert_eq!(left.channels[0].receive.total_sat(), 500_000);
    assert_eq!(left.credit.as_ref().unwrap().for_member_sat(key(B)), 1_550);
}

#[test]
fn a_statement_does_not_clear_a_cycle_that_commits_after_it_was_accepted() {
    let mut pair = Pair::committed(950);
    let later = cycle(400_000, 400, 60);
    let later_id = Plan::new(1, 0, [later.clone()]).identified().next().unwrap().0;
    let statement = Statement::new([(pair.paid[0], 1_000_000), (later_id, -1)], "lnbc");
    let mut terms = InvoiceTerms::new(key(A), [5; 32], 999_999, NOW / 1_000);
    terms.unused = true;
    pair.give(B, Input::Statement(key(A), statement, terms));
    pair.plan(std::slice::from_ref(&later));
    pair.read_b(Some(&later));
    pair.give(B, Input::RebatePaid([5; 32], 0));
    assert_eq!(pair.b.balances(NOW)[0].net_msat, -450_000);
}

#[test]
fn a_forwarder_refuses_to_owe_more_than_the_limit() {
    let mut pair = Pair::new();
    let generous = CreditLimits { per_member_msat: u64::MAX, total_msat: u64::MAX };
    pair.a = member(A, (4, Y), (1, X), generous).0;
    pair.plan(&[cycle(500_000, 100_000, 60)]);
    assert_eq!(pair.refusals(), [(key(B), Refusal::Credit)]);
}

#[test]
fn a_write_off_beyond_the_credit_limit_takes_our_own_debt_with_it() {
    use crate::cycles::account::{Account, Item};
    use crate::cycles::state::{Change, State};
    let plan = Plan::new(1, 0, [1, 2, 3].map(|number| cycle(100_000 * number, 0, 60)));
    let item = |msat| Item { msat, at_ms: NOW, disputed: msat > 0 };
    let items = plan.identified().map(|(id, _)| id).zip([3_500_000, -1_900_000, -50_000].map(item));
    let accounts = [(key(B), Account { items: items.collect(), ..Account::default() })].into();
    let journal = [Record(Change::Snapshot(State { accounts, ..State::default() }))];
    let mut member = Member::new(key(A), CreditLimits::default(), journal);
    let step = member.handle(Input::WriteOff(key(B)), NOW);
    assert_eq!(step.effects, [Effect::Event(Event::WrittenOff(key(B), 1_600_000))]);
    assert_eq!(member.balances(NOW)[0].net_msat, -50_000);
}

#[test]
fn an_observer_pays_no_statement() {
    let mut pair = Pair::committed(950);
    pair.b.set_conditions(Conditions { read_only: true, ..Conditions::default() });
    pair.bill(|_| {});
    assert_eq!(pair.b.tasks(), []);
}

#[test]
fn a_consent_is_released_early_if_its_opener_has_forgotten_the_cycle() {
    let mut pair = Pair::new();
    pair.plan(&[cycle(500_000, 400, 60)]);
    pair.now_ms += 5_000;
    pair.read_b(None);
    assert!(pair.b.awaits_forward());
    pair.a = Member::new(key(A), CreditLimits::default(), []);
    pair.read_b(None);
    assert!(!pair.b.awaits_forward());
}

#[test]
fn a_debt_that_we_wrote_off_is_paid_only_together_with_the_claim_and_an_invented_one_never() {
    use crate::cycles::account::{Account, Item};
    use crate::cycles::state::{Change, State};
    let old = Plan::new(0, 0, [1, 2, 3].map(|number| cycle(100_000 * number, 0, 60)));
    let [claim, debt, invented] = [0, 1, 2].map(|at| old.identified().nth(at).unwrap().0);
    for (billed, paid) in [
        (vec![(claim, -250_000), (debt, 150_000)], true),
        (vec![(debt, 150_000)], false),
        (vec![(claim, -250_000), (debt, 150_001)], false),
        (vec![(claim, -250_000), (invented, 150_000)], false),
    ] {
        let mut pair = Pair::committed(950);
        let item = |msat| Item { msat, at_ms: 0, disputed: false };
        let items = [(claim, item(250_000)), (debt, item(-150_000))].into();
        let accounts = [(key(A), Account { items, ..Account::default() })].into();
        let before = [
            Change::Snapshot(State { accounts, ..State::default() }),
            Change::WrittenOff { member: key(A), cycles: vec![claim, debt] },
        ];
        let journal = before.map(Record).into_iter().chain(pair.journal_b.clone());
        pair.b = Member::new(key(B), CreditLimits::default(), journal);
        let statement = Statement::new(billed.into_iter().chain([(pair.paid[0], 1_000_000)]), "ln");
        let mut terms = InvoiceTerms::new(key(A), [5; 32], statement.total_msat().unwrap(), 0);
        terms.unused = true;
        pair.give(B, Input::Statement(key(A), statement.clone(), terms));
        assert_eq!(matches!(pair.b.tasks()[..], [Task::PayInvoice { .. }]), paid, "{statement:?}");
    }
}

#[test]
fn cycles_leave_the_budget_for_routing_an_open_debt() {
    let pair = Pair::committed(950);
    // Of 1,000 sat, the cycle's share is given and 13 sat are kept for routing its rebate.
    assert_eq!(pair.b.summary(2, 0).budget_sat, 930);
}

#[test]
fn a_cycle_locks_funds_for_a_week_at_most() {
    for (blocks, checked) in [(1_008, Ok(())), (1_009, Err(CycleError::Expiries))] {
        let Cycle { hops, parties, .. } = cycle(500_000, 400, 60);
        let mut hops = hops.into_vec();
        hops[0].cltv_delta = blocks;
        assert_eq!(Cycle::new(hops, parties.into_vec(), 0, Scorer::Model).map(drop), checked);
    }
}

/// A snapshot with one forwarded cycle, the payment of its rebate, and a second cycle.
#[test]
fn a_released_journal_opens_and_survives_a_snapshot() {
    let record = |line: &str| {
        let byte = |at| u8::from_str_radix(&line[at..at + 2], 16).unwrap();
        let bytes: Vec<u8> = (0..line.len()).step_by(2).map(byte).collect();
        let record = Record::decode(&bytes).unwrap();
        assert_eq!(record.encode().unwrap(), bytes);
        record
    };
    let journal = include_str!("tests/released_journal.txt").lines().map(record);
    let opened = Member::new(key(B), CreditLimits::default(), journal);
    let snapshot = Record::decode(&opened.snapshot().encode().unwrap()).unwrap();
    for member in [Member::new(key(B), CreditLimits::default(), [snapshot]), opened] {
        assert_eq!((member.balances(NOW)[0].net_msat, member.spent_msat(0)), (-450_000, 101_000));
        let forward = |amounts, at_ms| Forward::new([2, 3].map(ChannelId), amounts, at_ms);
        let first = [501_000_000, 500_050_000];
        let customer = forward(first, NOW + DUE_AFTER_MS);
        let second = forward([300_450_000, 300_050_000], NOW);
        let mut history = vec![forward(first, NOW), second, customer];
        member.retain_customer_forwards(&mut history, |forward| *forward);
        assert_eq!(history, [customer]);
    }
}

#[test]
fn a_cycle_beyond_a_members_limit_is_refused_for_that_reason() {
    let mut pair = Pair::new();
    pair.b.set_offers(Offers { max_cycles: 1, ..pair.b.offers().clone() });
    for member in [&mut pair.a, &mut pair.b] {
        member.set_cycle_limit(key(B), CycleLimit::new(1, 1).unwrap());
    }
    pair.plan(&[cycle(400_000, 100, 60), cycle(410_000, 100, 60)]);
    assert_eq!((pair.refusals(), pair.paid.len()), (vec![(key(B), Refusal::CycleLimit)], 1));
}
