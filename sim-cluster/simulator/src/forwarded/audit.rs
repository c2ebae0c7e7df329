//! Records what really happens in a run, independently of the members' books, and checks that no
//! honest member loses funds or is left with an open cycle. A *statement* is a bill for rebates,
//! with an invoice. A member's *tag* is the last three digits, in msat, of every amount that it
//! forwards in cycles, which tells those from its customers' payments.

use super::Violation;
use super::market::{ASK_PPM, BID_PPM, Side, channel};
use super::world::{BUDGET_MSAT, DAY_MS, MEMBERS, START_MS, World, index, key, limits};
use debal_protocol::cycles::limits::{BASE_FEES_PER_MEMBER_MSAT, START_WITHIN_MS};
use debal_protocol::cycles::{AmountTag, Attempt, Cycle, CycleId, Forward, PaymentHash, Statement};
use std::collections::{BTreeMap, BTreeSet};

/// A member that consents to a cycle reserves its offers, so an opener that never pays can block
/// them. This is the number of epochs in which that may happen: the first, one that begins before
/// the first consent is overdue, and one after the opener's suspension has ended.
const STALLED_EPOCHS: usize = 3;

/// The number of violations that a run keeps.
const MAX_VIOLATIONS: usize = 5;

#[derive(Default)]
pub(super) struct GroundTruth {
    /// The number of forwards between the offered peers for which no rebate has been paid yet, by
    /// member and amounts.
    unrebated_forwards: BTreeMap<(usize, [u64; 2]), u32>,
    /// `lent_msat[a][b]` is the net amount that member `a` has advanced to `b`: the rebates that it
    /// has earned as an opener and the statements that it has paid, less the statements that `b`
    /// has paid.
    lent_msat: [[i64; MEMBERS]; MEMBERS],
    /// `owed_msat[a][b]` is the sum of the rebates that member `a` owes for its forwards in `b`'s
    /// cycles.
    owed_msat: [[i64; MEMBERS]; MEMBERS],
    /// Each member's cost as an opener, and the routing fees of the statements that it has paid.
    spent_msat: [u64; MEMBERS],
    /// The sender and the items of each statement, keyed by the payment hash of its invoice.
    statements: BTreeMap<PaymentHash, (usize, Vec<(CycleId, i64)>)>,
    cleared: Vec<ClearedRebate>,
    /// Each member's tags, oldest first.
    pub(super) tags: [Vec<AmountTag>; MEMBERS],
    /// The member and the amounts of each customer's forward.
    customers: BTreeSet<(usize, [u64; 2])>,
    /// Keyed by debtor, creditor and day: the routing fees beyond 1 % of the rebates.
    base_fees_msat: BTreeMap<(usize, usize, u64), u64>,
    /// Keyed by member, its number of starts, and opener: the epochs in which a consent led to no
    /// forward.
    stalled: BTreeMap<(usize, u32, usize), BTreeSet<u64>>,
}

/// A rebate that a paid invoice has settled.
struct ClearedRebate {
    debtor: usize,
    creditor: usize,
    cycle: CycleId,
    msat: i64,
}

fn signed(msat: u64) -> i64 {
    i64::try_from(msat).unwrap_or(i64::MAX)
}

impl GroundTruth {
    /// Counts a forward as awaiting its rebate, unless it arrived over the channel without an
    /// offer.
    pub(super) fn record_forward(&mut self, member: usize, forward: &Forward) {
        if forward.channels[0] != channel(member, Side::Other) {
            *self.unrebated_forwards.entry((member, forward.amounts_msat)).or_default() += 1;
        }
    }

    /// Records the opener's cost of a committed cycle, and the rebates that the forwarders owe it.
    pub(super) fn record_opened_cycle(&mut self, opener: usize, cycle: &Cycle) {
        self.spent_msat[opener] +=
            cycle.parties[0].share_msat.saturating_sub(cycle.parties[0].price_msat);
        for party in cycle.forwarders() {
            let member = index(party.node).unwrap_or(opener);
            self.lent_msat[opener][member] += signed(cycle.rebate_msat(party));
        }
    }

    /// Records the rebate that a member owes the opener for forwarding a cycle.
    pub(super) fn record_debt(&mut self, member: usize, cycle: &Cycle) {
        if let Some((party, opener)) = cycle.party(key(member)).zip(index(cycle.parties[0].node)) {
            self.owed_msat[member][opener] += signed(cycle.rebate_msat(party));
        }
    }

    pub(super) fn record_statement(
        &mut self,
        hash: PaymentHash,
        from: usize,
        statement: &Statement,
    ) {
        self.statements.insert(hash, (from, statement.items.to_vec()));
    }

    /// Whether a paid invoice has settled a member's rebate for a cycle.
    pub(super) fn is_cleared(&self, member: usize, cycle: CycleId) -> bool {
        self.cleared.iter().any(|rebate| rebate.debtor == member && rebate.cycle == cycle)
    }

    /// Up to three rebates that a debtor has already paid to a creditor.
    pub(super) fn paid_items(&self, debtor: usize, creditor: usize) -> Vec<(CycleId, i64)> {
        let paid = self
            .cleared
            .iter()
            .filter(|rebate| rebate.debtor == debtor && rebate.creditor == creditor);
        paid.map(|rebate| (rebate.cycle, rebate.msat)).take(3).collect()
    }
}

impl World {
    /// Records a broken rule, unless the affected member is dishonest.
    pub(super) fn report_violation(&mut self, member: usize, rule: &'static str, detail: &str) {
        if self.agents[member].cheat.is_none() && self.outcome.violations.len() < MAX_VIOLATIONS {
            let detail = format!("member {member} {detail}");
            self.outcome.violations.push(Violation { rule, detail });
        }
    }

    /// Checks that a committed cycle has cost a member no more than it offered, and has not used
    /// one of its customers' forwards.
    pub(super) fn audit_terms(&mut self, member: usize, attempt: &Attempt) {
        let value_msat =
            |amount_msat: u64, ppm: u32| signed(amount_msat * u64::from(ppm) / 1_000_000);
        let bid_msat = value_msat(attempt.amounts_msat[0], BID_PPM);
        let ask_msat = value_msat(attempt.amounts_msat[1], ASK_PPM);

        // A lender waives its price, but pays no more than its bid.
        let ask_msat = if self.audit_loan(member, attempt) { 0 } else { ask_msat };
        // In a ring, a member must not pay anything.
        let offered_msat = if self.rings.is_some() { 0 } else { bid_msat - ask_msat };
        let excess_msat = attempt.cost_msat() - offered_msat;
        if excess_msat > 0 {
            self.report_violation(
                member,
                "funds",
                &format!("paid {excess_msat} msat more than its offer"),
            );
        }

        if !attempt.is_opener() && self.truth.customers.contains(&(member, attempt.amounts_msat)) {
            let fee_msat = attempt.cycle.fee_received_msat(&attempt.party);
            self.report_violation(
                member,
                "funds",
                &format!("gave up a customer's fee of {fee_msat} msat"),
            );
        }
    }

    /// Records a customer's settled forward. If its last digits happen to match one of the member's
    /// tags, the member cannot distinguish it from `copy`, a cycle that a dishonest leader has
    /// planned with the same amounts. Such cases are counted, so that a test can check how rare
    /// they are.
    pub(super) fn audit_customer(
        &mut self,
        member: usize,
        forward: &Forward,
        copy: Option<&Cycle>,
    ) {
        // Two tags were valid when the copy was planned, and a third may have been drawn since.
        let mut recent_tags = self.truth.tags[member].iter().rev().take(3);
        match copy.filter(|_| recent_tags.any(|tag| tag.matches(forward.amounts_msat[1]))) {
            Some(copy) => {
                self.log_event(member, "copied amounts have the tag by chance");
                self.truth.record_debt(member, copy);
                self.truth.record_forward(member, forward);
            }
            None => _ = self.truth.customers.insert((member, forward.amounts_msat)),
        }
    }

    /// Checks that a member's list of customer forwards omits exactly one forward for each cycle
    /// that it has forwarded.
    pub(super) fn audit_books(&mut self) {
        for member in 0..MEMBERS {
            let agent = &self.agents[member];
            let mut customers = agent.node.forwards.clone();
            agent.member.retain_customer_forwards(&mut customers, |forward| *forward);
            let hidden = agent.node.forwards.len() - customers.len();
            let booked = agent.member.committed_since(0).filter(|cycle| !cycle.is_opener()).count();
            if hidden != booked && !agent.member.awaits_forward() {
                self.report_violation(
                    member,
                    "books",
                    &format!("hides {hidden} forwards for {booked} cycles"),
                );
            }
        }
    }

    /// Checks that an opener that never pays has not blocked a member's offers in more than
    /// `STALLED_EPOCHS` epochs. It is called when a consent has ended without a forward.
    pub(super) fn audit_stall(&mut self, member: usize, attempt: &Attempt) {
        let opener = index(attempt.cycle.parties[0].node).filter(|opener| self.stalls(*opener));
        let was_held = self.clock_ms(member) > attempt.started_ms + START_WITHIN_MS + 4_000;
        let agent = &self.agents[member];
        let began_after_restart = attempt.started_ms >= agent.down_until_ms + agent.skew_ms;
        let Some(opener) = opener.filter(|_| was_held && began_after_restart) else { return };

        let epochs = self.truth.stalled.entry((member, agent.starts, opener)).or_default();
        if epochs.insert(attempt.epoch) && epochs.len() > STALLED_EPOCHS {
            let detail = format!("held its offers for member {opener} in the epochs {epochs:?}");
            self.report_violation(member, "funds", &detail);
        }
    }

    /// Checks the daily limit on the routing fees that a member pays for one creditor's rebates.
    fn audit_fee(&mut self, payer: usize, creditor: usize, paid_msat: u64, fee_msat: u64) {
        let day = (self.now_ms - START_MS) / DAY_MS;
        let sum_msat = self.truth.base_fees_msat.entry((payer, creditor, day)).or_default();
        *sum_msat += fee_msat.saturating_sub(paid_msat / 100);
        if *sum_msat > BASE_FEES_PER_MEMBER_MSAT {
            let detail = format!("paid {sum_msat} msat beyond 1 % to route one member's rebates");
            self.report_violation(payer, "funds", &detail);
        }
    }

    /// Checks a paid invoice. Each rebate that it settles must belong to a separate forward.
    pub(super) fn audit_payment(&mut self, payer: usize, hash: PaymentHash, fee_msat: u64) {
        let Some((creditor, items)) = self.truth.statements.get(&hash).cloned() else { return };
        let invoice = &self.lightning.invoices[&hash];
        let msat = signed(invoice.msat);
        let payee = invoice.payee;
        if payee != key(creditor) || msat != items.iter().map(|(_, msat)| msat).sum::<i64>() {
            self.report_violation(
                payer,
                "funds",
                &format!("paid {msat} msat to the wrong node or invoice"),
            );
        }

        self.audit_fee(payer, creditor, msat.unsigned_abs(), fee_msat);
        self.truth.spent_msat[payer] += fee_msat;
        self.truth.lent_msat[payer][creditor] += msat;
        self.truth.lent_msat[creditor][payer] -= msat;

        for (id, msat) in items {
            // A positive item is a debt of the payer, and a negative one a debt of the creditor.
            let (debtor, opener) = if msat > 0 { (payer, creditor) } else { (creditor, payer) };
            self.truth.cleared.push(ClearedRebate {
                debtor,
                creditor: opener,
                cycle: id,
                msat: msat.abs(),
            });

            // The amounts of the debtor's forward, if the cycle has this opener and this rebate.
            let amounts = self.cycles.get(&id).and_then(|cycle| {
                let party =
                    cycle.party(key(debtor)).filter(|_| cycle.parties[0].node == key(opener))?;
                let (incoming, outgoing) = cycle.hops_of(party)?;
                let has_right_amount = signed(cycle.rebate_msat(party)) == msat.abs();
                has_right_amount.then_some([incoming.amount_msat, outgoing.amount_msat])
            });
            let unrebated_forwards = amounts
                .and_then(|amounts| self.truth.unrebated_forwards.get_mut(&(debtor, amounts)));
            match unrebated_forwards.filter(|forwards| **forwards > 0) {
                Some(forwards) => *forwards -= 1,
                None => self.report_violation(
                    debtor,
                    "funds",
                    &format!("paid {} msat for no forward, or twice", msat.abs()),
                ),
            }
        }
    }

    /// All claims less all debts, by the member's own books.
    pub(super) fn booked_msat(&self, member: usize) -> i64 {
        let balances = self.agents[member].member.balances(self.now_ms);
        balances.iter().map(|balance| balance.net_msat + signed(balance.disputed_msat)).sum()
    }

    /// Checks that paying a statement has raised the payer's claims less debts, which were
    /// `before_msat`, by at least the amount paid. Otherwise the payment has erased one of the
    /// payer's claims.
    pub(super) fn audit_clearing(&mut self, payer: usize, hash: PaymentHash, before_msat: i64) {
        let expected_msat = before_msat + signed(self.lightning.invoices[&hash].msat);
        let erased_msat = expected_msat - self.booked_msat(payer);
        if erased_msat > 0 {
            self.report_violation(
                payer,
                "funds",
                &format!("lost claims of {erased_msat} msat by paying"),
            );
        }
    }

    /// Checks that no member could lose more than its credit limits allow. The loss assumes that
    /// the others stop paying now, and that the member then keeps what it owes them.
    pub(super) fn audit_credit(&mut self) {
        for member in 0..MEMBERS {
            let GroundTruth { lent_msat, owed_msat, .. } = &self.truth;
            let loss = |other: usize| (lent_msat[member][other] - owed_msat[member][other]).max(0);
            let losses: Vec<i64> = (0..MEMBERS).map(loss).collect();
            let largest = losses.iter().max().copied().unwrap_or(0);
            let total = losses.iter().sum::<i64>();
            if largest > signed(limits().per_member_msat) || total > signed(limits().total_msat) {
                self.report_violation(
                    member,
                    "funds",
                    &format!("has lent {largest} msat to one member and {total} in all"),
                );
            }
        }
    }

    /// Checks that each member's costs as an opener and as a forwarder fit its budget.
    pub(super) fn audit_budgets(&mut self) {
        for member in 0..MEMBERS {
            let forwarded =
                self.agents[member].member.committed_since(0).filter(|cycle| !cycle.is_opener());
            let shares = forwarded.map(|cycle| u64::try_from(cycle.cost_msat()).unwrap_or(0));
            let spent_msat = self.truth.spent_msat[member] + shares.sum::<u64>();
            if spent_msat > BUDGET_MSAT {
                self.report_violation(
                    member,
                    "funds",
                    &format!("spent {spent_msat} msat, over its budget"),
                );
            }
        }
    }

    /// Checks that no cycle is still open. If all members are honest and no forward was lost, all
    /// accounts must be settled too.
    pub(super) fn audit_end(&mut self, disputes_possible: bool) {
        let all_honest = self.is_honest();
        for member in 0..MEMBERS {
            let state = &self.agents[member].member;
            let open = state.in_flight().count();
            let balances = state.balances(self.clock_ms(member));
            if open > 0 {
                self.report_violation(member, "stuck", &format!("still has {open} cycles open"));
            }
            for balance in balances.iter().filter(|_| all_honest && !disputes_possible) {
                if balance.disputed_msat > 0 || balance.net_msat.abs() >= 1_000 {
                    self.report_violation(
                        member,
                        "stuck",
                        &format!("has an open account: {balance:?}"),
                    );
                }
            }
        }
    }
}
