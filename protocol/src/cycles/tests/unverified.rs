//! b has lost its journal, and a bills what b owed before (D10).

use super::*;
use debal_types::NodeKey;

fn item(number: u8, sat: i64) -> (CycleId, i64) {
    (debal_types::codec::decode(&[number; 32], 32).unwrap(), sat * 1_000)
}

struct Debtor {
    member: Member,
    invoices: u8,
}

impl Debtor {
    fn new(has_lost_records: bool) -> Self {
        let mut member = Member::new(key(B), CreditLimits::default(), []);
        let conditions =
            Conditions { budget_msat: 100_000, has_lost_records, ..Conditions::default() };
        member.set_conditions(conditions);
        Self { member, invoices: 0 }
    }

    /// Returns whether b disputes the statement.
    fn disputes(&mut self, items: &[(CycleId, i64)]) -> bool {
        self.invoices += 1;
        let statement = Statement::new(items.to_vec(), "lnbc");
        let msat = statement.total_msat().unwrap();
        let mut terms = InvoiceTerms::new(key(A), [self.invoices; 32], msat, NOW / 1_000);
        terms.unused = true;
        let step = self.member.handle(Input::Statement(key(A), statement, terms), NOW);
        step.effects.iter().any(|effect| matches!(effect, Effect::Send(_, Message::Unpaid(..))))
    }

    fn is_paying(&self) -> bool {
        self.member.tasks().iter().any(|task| matches!(task, Task::PayInvoice { .. }))
    }

    fn pending(&self) -> Vec<(NodeKey, u64)> {
        self.member.unverified_debts().collect()
    }
}

#[test]
fn an_approval_pays_the_items_that_were_shown_once() {
    let debt = [item(1, 900), item(2, -600)];
    let mut b = Debtor::new(true);
    assert!(!b.disputes(&debt) && !b.disputes(&[item(3, 2_000)]) && !b.is_paying());
    assert_eq!(b.pending(), [(key(A), 300_000)]);

    b.member.decide_unverified_debt(key(A), true);
    let request = Effect::Send(key(A), Message::Unpaid([2; 32], debal_types::Bounded::new()));
    assert_eq!(b.member.handle(Input::Tick, NOW).effects, [request]);
    assert!(b.disputes(&debt[..1]), "without the item in our favour");
    assert!(!b.disputes(&debt) && b.is_paying());
    let _ = b.member.handle(Input::RebatePaid([b.invoices; 32], 0), NOW);
    assert!(b.disputes(&debt) && !b.is_paying() && b.pending().is_empty());
}

#[test]
fn a_declined_debt_an_impossible_one_and_any_with_an_intact_journal_are_disputed() {
    let mut b = Debtor::new(true);
    assert!(b.disputes(&[item(1, 2_001)]) && b.pending().is_empty());
    assert!(!b.disputes(&[item(1, 2_000)]));
    b.member.decide_unverified_debt(key(A), false);
    assert!(b.disputes(&[item(1, 2_000)]) && b.pending().is_empty());
    assert!(Debtor::new(false).disputes(&[item(1, 10)]));
}
