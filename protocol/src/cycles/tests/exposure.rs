//! Random plans, statements, disputes, held payments and restarts, from eight adversaries.

use super::dishonest::{HOUR_BUDGET_MSAT, Victim, through_b};
use super::*;
use debal_types::{Bounded, NodeKey};

struct Run {
    b: Victim,
    random: u64,
    /// The adversaries pay no invoice, and keep the shares small so that the budget lasts.
    is_greedy: bool,
    /// By member: the rebates that b has earned less those that it owes, less the net payments.
    owed_msat: BTreeMap<NodeKey, i64>,
    /// By member: b's rebates as that member would bill them.
    items: BTreeMap<NodeKey, Vec<(CycleId, i64)>>,
    statements_paid: u32,
}

impl Run {
    fn below(&mut self, end: u64) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random % end
    }

    fn step(&mut self, number: u64) -> Vec<Effect> {
        let other = key(3 + self.below(8) as u8 * 20);
        let out_msat = self.b.tagged_msat(50_000 + number);
        let fee_msat = self.below(2_200_000) >> self.below(3);
        let share_msat = self.below(if self.is_greedy { 2_000 } else { 50_000 });
        match self.below(12) {
            0 | 1 => {
                let _ = self.b.request(0, through_b(other, out_msat, fee_msat, share_msat));
                self.b.forward([2, 3], out_msat, fee_msat)
            }
            2..=4 => self.open(other, out_msat, fee_msat, share_msat),
            5 | 6 => {
                let known = self.items.get(&other).cloned().unwrap_or_default();
                let mut chosen: Vec<_> = known.into_iter().rev().take(4).collect();
                chosen.retain(|(_, msat)| self.below(4) < if *msat > 0 { 3 } else { 1 });
                self.statements_paid += u32::from(self.b.bill(other, &chosen).is_some());
                Vec::new()
            }
            7 if self.below(8) == 0 => {
                self.b.member =
                    Member::new(key(B), self.b.member.limits, [self.b.member.snapshot()]);
                self.b.next_epoch();
                Vec::new()
            }
            _ => {
                let input = self.finish_task(other, number);
                self.b.give(input)
            }
        }
    }

    /// b opens a cycle, and `other` consents.
    fn open(
        &mut self,
        other: NodeKey,
        out_msat: u64,
        fee_msat: u64,
        share_msat: u64,
    ) -> Vec<Effect> {
        let in_msat = out_msat + fee_msat;
        let hops = [(3, in_msat), (4, in_msat), (1, out_msat), (2, out_msat)];
        let hops = hops.map(|(id, msat)| Hop::new(ChannelId(id), msat, 40)).into();
        let parties =
            vec![Party::new(key(B), 0, 0, share_msat), Party::new(other, 2, share_msat, 0)];
        let Ok(cycle) = Cycle::new(hops, parties, 0, Scorer::Bounds) else { return Vec::new() };
        let plan = Plan::new(self.b.epoch, 0, [cycle]);
        let id = plan.identified().next().unwrap().0;
        let route = OwnCycle::new(vec![key(Y), other, key(X), key(B)], [1; 32]);
        self.b.give(Input::Plan(plan, [(id, route)].into()));
        let consent = Consent {
            cycle: id,
            peers: [key(Y), key(X)],
            amount_msat: out_msat,
            fee_msat,
            cost_msat: -(share_msat as i64),
            start_within_ms: START_WITHIN_MS,
            max_expiry: 1_000,
        };
        self.b.give(Input::Message(other, Message::Consent(consent)))
    }

    fn finish_task(&mut self, other: NodeKey, number: u64) -> Input {
        let tasks = self.b.member.tasks();
        match tasks.get(self.below(tasks.len() as u64 + 1) as usize) {
            Some(&Task::ResolveCycle(id, _)) => Input::CycleEnded(id, Outcome::Committed),
            Some(&Task::CreateInvoice(member, _)) => {
                let mut hash = [9; 32];
                hash[..8].copy_from_slice(&number.to_le_bytes());
                Input::InvoiceCreated(member, hash, "lnbc".to_owned())
            }
            Some(&Task::WatchInvoice(hash)) if !self.is_greedy && self.below(3) == 0 => {
                Input::InvoicePaid(hash)
            }
            Some(&Task::WatchInvoice(hash)) => {
                let mut disputed = self.items.get(&other).cloned().unwrap_or_default();
                disputed.retain(|_| self.below(2) == 0);
                let disputed = Bounded::first_of(disputed.into_iter().map(|(id, _)| id));
                Input::Message(other, Message::Unpaid(hash, disputed))
            }
            Some(&Task::CancelInvoice(hash)) => Input::InvoiceCancelled(hash),
            Some(&Task::PayInvoice { hash, .. }) if self.below(3) == 0 => Input::RebateFailed(hash),
            Some(&Task::PayInvoice { hash, max_fee_msat, .. }) => {
                Input::RebatePaid(hash, max_fee_msat)
            }
            None => Input::Tick,
        }
    }

    fn book(&mut self, effect: Effect) {
        match effect {
            Effect::Event(Event::Committed(attempt)) => {
                for (member, msat) in attempt.rebates() {
                    *self.owed_msat.entry(member).or_default() += msat;
                    self.items.entry(member).or_default().push((attempt.id, -msat));
                }
            }
            Effect::Event(Event::RebateReceived(member, msat)) => {
                *self.owed_msat.entry(member).or_default() -= msat as i64;
            }
            Effect::Event(Event::RebatePaid(member, msat, _)) => {
                *self.owed_msat.entry(member).or_default() += msat as i64;
            }
            _ => {}
        }
    }
}

#[test]
fn the_credit_limits_and_the_budget_bound_every_sequence() {
    let mut worst_member_msat = 0;
    let mut worst_total_msat = 0;
    for seed in 1..=30_u64 {
        let mut run = Run {
            b: Victim::new(9_000_000, 1_000),
            random: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15),
            is_greedy: seed % 2 == 0,
            owed_msat: BTreeMap::new(),
            items: BTreeMap::new(),
            statements_paid: 0,
        };
        for number in 0..1_200 {
            run.step(number).into_iter().for_each(|effect| run.book(effect));
            run.b.now_ms += 3_000;
            let claims = run.owed_msat.values().map(|msat| *msat.max(&0));
            worst_member_msat = claims.clone().fold(worst_member_msat, i64::max);
            worst_total_msat = claims.sum::<i64>().max(worst_total_msat);
            assert!(worst_member_msat <= 2_000_000, "seed {seed}: {:?}", run.owed_msat);
            assert!(worst_total_msat <= 10_000_000, "seed {seed}: {:?}", run.owed_msat);
            assert!(run.b.spent_in_the_hour_msat() <= HOUR_BUDGET_MSAT, "seed {seed}");
        }
        assert!(run.statements_paid > 0, "seed {seed}");
    }
    assert!(worst_member_msat > 1_900_000, "the limit was not reached: {worst_member_msat}");
    assert!(worst_total_msat > 9_500_000, "the limit was not reached: {worst_total_msat}");
}
