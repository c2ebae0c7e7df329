//! The leader a, after a party of its cycle has missed the plan or lost its report (L15).

use super::*;

impl Driver {
    /// The leader in a turn with a, b and x, while its planner works on the first round.
    fn in_turn() -> Self {
        let mut driver = Self::after_ordinary_rounds();
        for member in [A, B, X] {
            driver.give(refresh(member, false));
        }
        driver.requested(10_000).unwrap();
        driver
    }

    /// Publishes a cycle that a opens and b forwards.
    fn plan_cycle(&mut self) -> CycleId {
        let plan = Plan::new(1, ROUNDS, [cycle(500_000, 0, 60)]);
        let (id, _) = plan.identified().next().unwrap();
        self.give(EpochInput::Planned(plan));
        id
    }

    /// Returns the request that follows after `span_ms`, and answers it with an empty plan.
    fn next_request(&mut self, span_ms: u64) -> PlanRequest {
        let request = self.pass(span_ms).into_iter().find_map(|effect| match effect {
            EpochEffect::Plan(request) => Some(request),
            _ => None,
        });

        let request = request.unwrap();
        self.give(EpochInput::Planned(Plan::new(1, request.round, [])));
        request
    }
}

fn silence() -> Outcome {
    Outcome::Refused { node: key(B), reason: Refusal::Silent }
}

/// A refresh of the opener a, with a loan on one channel.
fn refresh_with_loan(channel: u64) -> EpochInput {
    let EpochInput::Refresh(opener, mut refresh) = refresh(A, false) else { unreachable!() };
    let loan = Loan::new(ChannelId(channel), 2_000_000, 1_600_000, Default::default());
    refresh.lending = Lending::new(1, true, &BTreeSet::new(), [loan]);
    EpochInput::Refresh(opener, refresh)
}

#[test]
fn a_silent_member_is_left_out_until_it_refreshes() {
    let mut driver = Driver::in_turn();
    let id = driver.plan_cycle();
    driver.give(EpochInput::Reported(id, silence()));
    assert!(!driver.next_request(30_000).offers.contains_key(&key(B)));

    driver.give(refresh(X, false));
    assert!(!driver.next_request(60_000).offers.contains_key(&key(B)));

    driver.give(refresh(B, false));
    assert!(driver.next_request(60_000).offers.contains_key(&key(B)));
}

#[test]
fn only_a_refresh_that_has_followed_the_plan_ends_the_silence() {
    for follows_plan in [true, false] {
        let mut driver = Driver::in_turn();
        driver.give(refresh(B, false));
        let id = driver.plan_cycle();

        driver.pass(10_000);
        if follows_plan {
            driver.give(refresh(B, false));
        }
        driver.give(EpochInput::Reported(id, silence()));

        assert_eq!(driver.next_request(20_000).offers.contains_key(&key(B)), follows_plan);
    }
}

#[test]
fn a_late_report_frees_the_channels_of_a_cycle_that_counted_as_stuck() {
    let mut driver = Driver::in_turn();
    let id = driver.plan_cycle();
    assert_eq!(driver.next_request(START_WITHIN_MS).avoid.len(), 4);

    driver.give(EpochInput::Reported(id, Outcome::Committed));
    assert!(driver.next_request(0).avoid.is_empty());
}

#[test]
fn a_new_loan_on_the_first_hop_stands_in_for_a_lost_report() {
    let mut driver = Driver::in_turn();
    driver.plan_cycle();
    driver.next_request(START_WITHIN_MS);

    driver.give(refresh_with_loan(7));
    assert_eq!(driver.next_request(60_000).avoid.len(), 4, "the cycle may still be open");

    driver.give(refresh_with_loan(1));
    assert!(driver.next_request(60_000).avoid.is_empty());
}

#[test]
fn a_restarted_leader_counts_its_earlier_turns_by_its_corrected_clock() {
    let mut driver = Driver::new(Some(A));
    driver.epoch = Epoch::new(key(A));
    let ahead = EpochView { remaining_ms: 100_000, ..driver.view.clone() };
    driver.now_ms += 61_000;
    driver.give(EpochInput::Tick(ahead));

    driver.give(refresh(B, false));
    driver.give(refresh(X, false));
    driver.next_request(20_000);
    assert_eq!(driver.next_request(0).round, 3 * ROUNDS);
}

/// G43.
#[test]
fn a_stand_in_plans_only_with_new_refreshes_and_with_unused_round_numbers() {
    let mut driver = Driver::new(Some(X));
    for member in [B, X] {
        driver.give(EpochInput::Summary(key(member), summary(1)));
        driver.give(refresh(member, false));
    }
    driver.give(EpochInput::Plan(key(X), Plan::new(1, 3 * ROUNDS, [])));
    driver.pass(30_000);

    driver.view.leader = Some(key(A));
    driver.view.members.remove(&key(X));
    driver.view.online.remove(&key(X));
    assert_eq!(driver.requested(0), None);
    driver.give(refresh(A, false));
    assert_eq!(driver.requested(20_000), None);

    driver.give(refresh(B, false));
    assert_eq!(driver.requested(10_000), Some((4 * ROUNDS, [A, B].map(key).into())));
}
