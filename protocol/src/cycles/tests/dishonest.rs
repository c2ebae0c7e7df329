//! The worst choices of a dishonest member. b is honest; all other keys are the adversary's.

mod waste;

use super::*;
use crate::cycles::limits::{BASE_FEES_MSAT, BASE_FEES_PER_MEMBER_MSAT, CONSENT_WAIT_MS, ROUNDS};
use debal_types::{HOUR_MS, NodeKey};

const EPOCH_MS: u64 = 600_000;
pub(super) const HOUR_BUDGET_MSAT: u64 = 1_000_000;
const FAILED: Outcome = Outcome::RolledBack { hop: 1, failure: HopFailure::Liquidity };

/// b, with a channel 2 to x that may receive and a channel 3 to y that may send.
pub(super) struct Victim {
    pub(super) member: Member,
    pub(super) node: NodeState,
    pub(super) now_ms: u64,
    pub(super) epoch: u64,
    offer_sat: u64,
    bid_ppm: u32,
    online: BTreeSet<NodeKey>,
    disconnected: BTreeSet<NodeKey>,
    hashes: u32,
}

/// A rebate payment that b has started.
pub(super) struct Started {
    pub(super) hash: PaymentHash,
    max_fee_msat: u64,
}

fn offer(channel: u64, local_sat: u64) -> Offer {
    Offer { channels: vec![ChannelId(channel)], local_sat, ..Offer::default() }
}

impl Victim {
    /// A victim that offers `offer_sat` in each direction, bids `bid_ppm` and asks no price.
    pub(super) fn new(offer_sat: u64, bid_ppm: u32) -> Self {
        let channel = |id, peer, sat| ChannelState::new(ChannelId(id), key(peer), 10_000_000, sat);
        let mut victim = Self {
            member: Member::new(key(B), CreditLimits::default(), []),
            node: NodeState::new(100, vec![channel(2, X, 0), channel(3, Y, 9_000_000)], vec![]),
            now_ms: NOW,
            epoch: 0,
            offer_sat,
            bid_ppm,
            online: (0..=u8::MAX).map(key).collect(),
            disconnected: BTreeSet::new(),
            hashes: 0,
        };
        victim.next_epoch();
        victim
    }

    pub(super) fn next_epoch(&mut self) {
        self.epoch += 1;
        self.now_ms += EPOCH_MS + 1_000;
        self.node.forwards.clear();
        let tiers = |ppm| [Tier::new(self.offer_sat, ppm, true)].into_iter().collect();
        self.member.set_offers(Offers {
            peers: BTreeMap::from([
                (key(X), Offer { receive: tiers(self.bid_ppm), ..offer(2, 0) }),
                (key(Y), Offer { send: tiers(0), ..offer(3, 9_000_000) }),
            ]),
            made_ms: self.now_ms,
            min_amount_sat: 50_000,
            max_cycles: 32,
            tag: Some(AmountTag::draw(self.epoch)),
            ..Offers::default()
        });
        self.read();
    }

    /// `sat` with the digits of b's summary.
    pub(super) fn tagged_msat(&self, sat: u64) -> u64 {
        sat * 1_000 + self.member.summary(self.epoch, 0).tag().unwrap().shortfall_msat(0)
    }

    /// The hourly budget, as the agent computes it before each input.
    fn budget_msat(&self) -> u64 {
        HOUR_BUDGET_MSAT.saturating_sub(self.spent_in_the_hour_msat())
    }

    pub(super) fn spent_in_the_hour_msat(&self) -> u64 {
        self.member.spent_msat(self.now_ms - HOUR_MS)
    }

    pub(super) fn give(&mut self, input: Input) -> Vec<Effect> {
        self.member.set_conditions(Conditions {
            budget_msat: self.budget_msat(),
            online: self.online.clone(),
            disconnected: self.disconnected.clone(),
            ..Conditions::default()
        });
        self.member.handle(input, self.now_ms).effects
    }

    fn read(&mut self) -> Vec<Effect> {
        self.give(Input::Node(self.node.clone()))
    }

    fn plan(&mut self, round: u8, cycle: Cycle) -> (CycleId, Vec<Effect>) {
        let plan = Plan::new(self.epoch, round, [cycle]);
        let id = plan.identified().next().unwrap().0;
        (id, self.give(Input::Plan(plan, BTreeMap::new())))
    }

    /// Plans a cycle and requests b's consent.
    pub(super) fn request(&mut self, round: u8, cycle: Cycle) -> Result<CycleId, Refusal> {
        let opener = cycle.parties[0].node;
        let (id, _) = self.plan(round, cycle);
        match self.give(Input::Message(opener, Message::Request(id)))[..] {
            [Effect::Send(_, Message::Consent(_))] => Ok(id),
            [Effect::Send(_, Message::Refuse(_, reason))] => Err(reason),
            _ => Err(Refusal::Silent),
        }
    }

    pub(super) fn forward(
        &mut self,
        channels: [u64; 2],
        out_msat: u64,
        fee_msat: u64,
    ) -> Vec<Effect> {
        let amounts = [out_msat + fee_msat, out_msat];
        self.node.forwards.push(Forward::new(channels.map(ChannelId), amounts, self.now_ms));
        self.read()
    }

    /// Runs a cycle of `sat` for which b owes `opener` the fee.
    fn owe(&mut self, opener: NodeKey, sat: u64, fee_msat: u64) -> (CycleId, i64) {
        let out_msat = self.tagged_msat(sat);
        let id = self.request(0, through_b(opener, out_msat, fee_msat, 0)).unwrap();
        self.forward([2, 3], out_msat, fee_msat);
        (id, fee_msat as i64)
    }

    pub(super) fn bill(&mut self, from: NodeKey, items: &[(CycleId, i64)]) -> Option<Started> {
        let statement = Statement::new(items.to_vec(), "lnbc");
        let mut hash = [0; 32];
        self.hashes += 1;
        hash[..4].copy_from_slice(&self.hashes.to_le_bytes());
        let mut terms = InvoiceTerms::new(from, hash, statement.total_msat()?, self.now_ms / 1_000);
        terms.unused = true;
        self.give(Input::Statement(from, statement, terms));
        self.member.tasks().into_iter().find_map(|task| match task {
            Task::PayInvoice { hash: paid, max_fee_msat, .. } if paid == hash => {
                Some(Started { hash, max_fee_msat })
            }
            _ => None,
        })
    }

    /// The fee that a creditor takes for billing one new rebate.
    fn fee_of_crumb(&mut self, creditor: NodeKey, sat: u64, rebate_msat: u64) -> Option<u64> {
        let item = self.owe(creditor, sat, rebate_msat);
        let Started { hash, max_fee_msat } = self.bill(creditor, &[item])?;
        self.give(Input::RebatePaid(hash, max_fee_msat));
        Some(max_fee_msat)
    }

    fn restart(&mut self) {
        let snapshot = Record::decode(&self.member.snapshot().encode().unwrap()).unwrap();
        self.member = Member::new(key(B), CreditLimits::default(), [snapshot]);
        self.next_epoch();
    }

    /// Lets a consent to a's cycle lapse without an HTLC. Returns whether b gave it.
    fn stall(&mut self, sat: u64) -> bool {
        let consent = self.request(0, through_b(key(A), self.tagged_msat(sat), 1_000, 0));
        for pause_ms in [START_WITHIN_MS + ARRIVE_WITHIN_MS, QUIET_MS] {
            self.now_ms += pause_ms;
            self.read();
        }
        self.next_epoch();
        consent.is_ok()
    }
}

/// A cycle in which b forwards `out_msat` from x to y, for a fee and a share and without a price.
pub(super) fn through_b(opener: NodeKey, out_msat: u64, fee_msat: u64, share_msat: u64) -> Cycle {
    let amounts = [out_msat + fee_msat, out_msat + fee_msat, out_msat, out_msat];
    let hops = (1..).zip(amounts).map(|(id, msat)| Hop::new(ChannelId(id), msat, 1_008));
    let parties = vec![Party::new(opener, 0, share_msat, 0), Party::new(key(B), 2, 0, share_msat)];
    Cycle::new(hops.collect(), parties, 0, Scorer::Bounds).unwrap()
}

fn declined(id: CycleId) -> Effect {
    Effect::Publish(Message::Refuse(id, Refusal::Credit))
}

#[test]
fn a_customers_htlc_that_the_peer_holds_back_earns_no_rebate() {
    let mut b = Victim::new(2_000_000, 0);
    let copy = through_b(key(A), 1_000_000_000, 1_000_000, 0);
    assert_eq!(b.request(0, copy), Err(Refusal::Route));
    b.forward([2, 3], 1_000_000_000, 1_000_000);
    assert_eq!(b.member.balances(b.now_ms), []);
}

#[test]
fn a_customers_htlc_that_is_pending_or_settled_earns_no_rebate_even_with_the_tag() {
    let mut b = Victim::new(2_000_000, 0);
    b.node.channels[1].pending_sat = vec![1_000_000];
    b.forward([2, 3], b.tagged_msat(700_000), 1_000);
    for sat in [1_000_000, 700_000] {
        let copy = through_b(key(A), b.tagged_msat(sat), 1_000, 0);
        assert_eq!(b.request(0, copy), Err(Refusal::Amount));
    }
}

#[test]
fn a_tag_holds_for_its_summary_and_the_next() {
    let mut b = Victim::new(2_000_000, 0);
    let cycles = [A, X].map(|opener| through_b(key(opener), b.tagged_msat(100_000), 0, 0));
    let consents = cycles.map(|cycle| {
        b.next_epoch();
        b.request(0, cycle).map(drop)
    });
    assert_eq!(consents, [Ok(()), Err(Refusal::Route)]);
}

#[test]
fn only_two_endings_of_an_amount_get_a_consent() {
    let gets_consent = |ending_msat: &u64| {
        let mut b = Victim::new(2_000_000, 0);
        b.next_epoch();
        b.next_epoch();
        b.request(0, through_b(key(A), 100_000_000 + ending_msat, 0, 0)).is_ok()
    };

    assert_eq!((0..1_000).filter(gets_consent).count(), 2);
}

#[test]
fn a_tag_is_never_zero_and_keeps_the_order_of_summaries() {
    assert!((0..2_000).all(|entropy| !AmountTag::draw(entropy).matches(5_000)));
    let summary = |sequence| Summary { sequence, ..Summary::default() };
    let earlier = summary(NOW / 1_000).with_tag(AmountTag::draw(998));
    let later = summary(NOW / 1_000 + 1).with_tag(AmountTag::draw(0));
    assert!(earlier.sequence < later.sequence);
    assert_eq!([earlier.tag(), later.tag()].map(|tag| tag.unwrap().to_string()), ["999", "001"]);
    assert_eq!(summary(NOW / 1_000).tag(), None);
}

#[test]
fn the_books_hide_exactly_one_forward_for_each_cycle() {
    let mut b = Victim::new(2_000_000, 0);
    b.owe(key(A), 100_000, 1_000);
    let cycle = b.node.forwards[0];
    let customer = |settled_ms| Forward { settled_ms, ..cycle };
    let customers = [b.now_ms - 1, b.now_ms, b.now_ms + 1].map(customer);
    b.restart();
    let mut history = [&customers[..], &[cycle]].concat();
    b.member.retain_customer_forwards(&mut history, |forward| *forward);
    history.sort_by_key(|forward| forward.settled_ms);
    assert_eq!(history, customers);

    // A later page of the history has no cycle, and an open consent hides one forward at most.
    let out_msat = b.tagged_msat(200_000);
    let open = Forward::new(cycle.channels, [out_msat; 2], b.now_ms);
    b.request(0, through_b(key(A), out_msat, 0, 0)).unwrap();
    let mut history = vec![customers[2], open, open];
    b.member.retain_customer_forwards(&mut history, |forward| *forward);
    assert_eq!(history, [customers[2], open]);
}

#[test]
fn a_stuck_cycle_uses_the_budget_of_its_own_hour_and_again_when_it_commits() {
    let mut b = Victim::new(1_500_000, 1_000);
    let out_msat = b.tagged_msat(1_000_000);
    b.request(0, through_b(key(A), out_msat, 0, HOUR_BUDGET_MSAT)).unwrap();
    assert_eq!(b.budget_msat(), 0);
    b.node.channels[1].pending_sat = vec![1_000_000];
    b.now_ms += HOUR_MS + 1;
    b.read();
    assert_eq!((b.budget_msat(), b.member.in_flight().count()), (HOUR_BUDGET_MSAT, 1));
    b.forward([2, 3], out_msat, 0);
    assert_eq!(b.budget_msat(), 0);
}

#[test]
fn a_statement_that_cannot_be_due_gets_no_base_fee() {
    let mut b = Victim::new(2_000_000, 0);
    assert_eq!(b.fee_of_crumb(key(A), 50_000, 999), None);
    assert_eq!(b.fee_of_crumb(key(A), 50_010, 9_999), Some(99));
    assert_eq!(b.fee_of_crumb(key(A), 50_020, 10_000), Some(3_100));
}

#[test]
fn our_own_operator_can_have_a_small_debt_paid() {
    let mut b = Victim::new(2_000_000, 0);
    let item = b.owe(key(A), 50_000, 2_000);
    b.give(Input::SettleAll);
    assert_eq!(b.bill(key(A), &[item]).unwrap().max_fee_msat, 3_020);
}

#[test]
fn billing_in_crumbs_costs_one_percent_and_a_daily_allowance_across_restarts() {
    let mut b = Victim::new(7_000_000, 0);
    let base_fees_msat = |b: &mut Victim, creditor| -> u64 {
        let fees = (0..32).map(|crumb| {
            if crumb == 4 {
                b.restart();
            }
            b.fee_of_crumb(key(creditor), 50_000 + 10 * crumb, 10_000).unwrap() - 100
        });
        fees.sum()
    };
    assert_eq!(base_fees_msat(&mut b, 100), BASE_FEES_PER_MEMBER_MSAT);
    b.next_epoch();
    let mut total_msat = BASE_FEES_PER_MEMBER_MSAT;
    for guest in 101..116 {
        total_msat += base_fees_msat(&mut b, guest);
        b.next_epoch();
    }
    assert_eq!(total_msat, BASE_FEES_MSAT);
    b.now_ms += DUE_AFTER_MS;
    assert_eq!(base_fees_msat(&mut b, 100), BASE_FEES_PER_MEMBER_MSAT);
}

#[test]
fn a_debtor_pauses_after_failed_payments_until_its_operator_settles() {
    let mut b = Victim::new(1_000_000, 0);
    let item = b.owe(key(A), 50_000, 20_000);
    let mut payments = 0;
    for _ in 0..1_000 {
        b.now_ms += 500;
        if let Some(started) = b.bill(key(A), &[item]) {
            b.give(Input::RebateFailed(started.hash));
            payments += 1;
        }
    }
    assert_eq!(payments, 8, "pauses of 2, 4, ... 128 seconds");
    b.give(Input::SettleAll);
    assert!(b.bill(key(A), &[item]).is_some());
}

#[test]
fn only_a_recent_debt_that_can_fall_due_to_an_online_member_holds_budget() {
    let mut b = Victim::new(2_000_000, 0);
    let budget_sat = |b: &mut Victim| {
        b.read();
        b.member.summary(1, 0).budget_sat
    };
    b.owe(key(100), 50_000, 9_999);
    assert_eq!(budget_sat(&mut b), 1_000);
    b.owe(key(A), 60_000, 1_000_000);
    assert_eq!(budget_sat(&mut b), 980);
    b.online.remove(&key(A));
    assert_eq!(budget_sat(&mut b), 1_000);
    b.online.insert(key(A));
    b.now_ms += 2 * DUE_AFTER_MS;
    b.next_epoch();
    assert_eq!(budget_sat(&mut b), 1_000);
}

#[test]
fn an_account_that_cannot_fall_due_expires_after_90_days() {
    let mut b = Victim::new(2_000_000, 0);
    b.owe(key(100), 50_000, 9_999);
    b.owe(key(A), 60_000, 10_000);
    b.now_ms += 90 * DUE_AFTER_MS - 1;
    for creditors in [vec![key(A), key(100)], vec![key(A)]] {
        b.give(Input::Tick);
        let balances = b.member.balances(b.now_ms);
        assert_eq!(balances.iter().map(|balance| balance.member).collect::<Vec<_>>(), creditors);
        b.now_ms += 1;
    }
}

#[test]
fn refusals_reveal_no_more_of_the_balance_than_the_summary() {
    // The share is above the bid, so nothing is reserved.
    let refusals = |offer_sat, moved_sat: u64| {
        let mut b = Victim::new(offer_sat, 0);
        b.node.channels[1].local_sat -= moved_sat;
        b.read();
        let guesses = (1_000_000..2_600_000).step_by(10_000);
        let refusal = |sat| b.request(0, through_b(key(A), b.tagged_msat(sat), 0, 1)).unwrap_err();
        guesses.map(refusal).collect::<Vec<_>>()
    };
    assert_eq!(refusals(2_345_678, 0), refusals(2_000_000, 0));
    assert_ne!(refusals(2_500_000, 0), refusals(2_000_000, 0));
    assert_eq!(refusals(2_000_000, 510_000), refusals(2_000_000, 990_000));
}

#[test]
fn a_guess_at_a_customers_payment_is_free_only_if_it_reveals_nothing() {
    let mut b = Victim::new(1_000_000, 0);
    let [private_msat, public_msat] = [123_456, 234_567].map(|sat| b.tagged_msat(sat));
    b.forward([77, 78], private_msat, 1_000);
    assert!(b.request(0, through_b(key(A), private_msat, 1_000, 0)).is_ok());
    // The rebate is above the limit, so nothing is reserved.
    b.forward([2, 3], public_msat, 3_000_000);
    for out_msat in [public_msat, public_msat + 1_000] {
        assert_eq!(b.request(0, through_b(key(A), out_msat, 3_000_000, 0)), Err(Refusal::Credit));
    }
}

#[test]
fn only_the_opener_is_told_the_reason_for_a_refusal() {
    let mut b = Victim::new(1_000_000, 0);
    let (id, _) = b.plan(0, through_b(key(A), b.tagged_msat(100_000), 0, 1));
    assert_eq!(b.give(Input::Message(key(X), Message::Request(id))), []);
    let refusal = Effect::Send(key(A), Message::Refuse(id, Refusal::Price));
    assert_eq!(b.give(Input::Message(key(A), Message::Request(id))), [refusal]);
}

#[test]
fn nothing_is_offered_for_a_peer_with_a_channel_that_the_offer_does_not_count() {
    let mut b = Victim::new(100_000, 1_000);
    b.node.channels.push(ChannelState::new(ChannelId(9), key(X), 10_000_000, 0));
    b.read();
    let summary = b.member.summary(1, 0);
    assert!(summary.channels.iter().all(|channel| channel.receive.total_sat() == 0));
    let cycle = through_b(key(A), b.tagged_msat(90_000), 0, 89_000);
    assert_eq!(b.request(0, cycle), Err(Refusal::Amount));
}
