//! A clock that was 30 days ahead is corrected (F13).

use super::*;

const CORRECTED: u64 = NOW - 30 * DUE_AFTER_MS;

#[test]
fn a_cycle_from_the_future_uses_the_budget_and_falls_due_as_of_the_correction() {
    let mut pair = Pair::committed(400);
    pair.now_ms = CORRECTED;
    pair.give(A, Input::Tick);
    pair.give(B, Input::Tick);
    let restarted = Member::new(key(B), CreditLimits::default(), pair.journal_b.clone());
    for member in [&pair.a, &pair.b, &restarted] {
        assert_eq!([CORRECTED, CORRECTED + 1].map(|ms| member.spent_msat(ms)), [50_000, 0]);
    }
    assert_eq!(pair.a.tasks(), []);
    pair.now_ms += DUE_AFTER_MS;
    pair.give(A, Input::Tick);
    assert_eq!(pair.a.tasks(), [Task::CreateInvoice(key(B), 450_000)]);
}

#[test]
fn a_consent_from_the_future_lapses_after_a_restart() {
    let mut pair = Pair::new();
    pair.plan(&[cycle(500_000, 400, 60)]);
    pair.b = Member::new(key(B), CreditLimits::default(), pair.journal_b.clone());
    pair.now_ms = CORRECTED;
    for pause_ms in [0, START_WITHIN_MS + ARRIVE_WITHIN_MS, QUIET_MS] {
        assert_eq!(pair.b.in_flight().count(), 1);
        pair.now_ms += pause_ms;
        pair.read_b(None);
    }
    assert_eq!(pair.b.in_flight().count(), 0);
}
