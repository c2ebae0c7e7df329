//! Members that hold b's offers in vain (F10, F11).

use super::*;

#[test]
fn an_opener_that_never_pays_is_suspended_for_twice_as_long_each_time() {
    let mut b = Victim::new(1_000_000, 0);
    let consented: Vec<u64> = (1..=33).filter(|_| b.stall(500_000)).collect();
    assert_eq!(consented, [1, 6, 15, 32]);
    let suspension = Suspension { member: key(A), role: PartyRole::Opener, until_epoch: 65 };
    assert_eq!(b.member.suspensions(b.epoch).collect::<Vec<_>>(), [suspension]);
    let (id, effects) = b.plan(0, through_b(key(A), b.tagged_msat(500_000), 0, 0));
    assert_eq!(effects, [declined(id), Effect::Event(Event::Declined(id, key(B)))]);
    assert!(b.request(0, through_b(key(X), b.tagged_msat(500_000), 0, 0)).is_ok());
}

#[test]
fn committed_cycles_excuse_stalled_ones_only_up_to_their_amount() {
    for (committed_sat, is_excused) in [(600_000, false), (1_100_000, true)] {
        let mut b = Victim::new(2_000_000, 0);
        b.owe(key(A), committed_sat, 0);
        assert!(b.stall(500_000) && b.stall(500_000));
        assert_eq!(b.member.suspensions(b.epoch).count() == 0, is_excused);
    }
}

#[test]
fn one_restart_of_an_opener_suspends_nobody_but_a_second_does() {
    let mut b = Victim::new(1_000_000, 0);
    for suspensions in [0, 1] {
        let id = b.request(0, through_b(key(A), b.tagged_msat(500_000), 0, 0)).unwrap();
        b.disconnected.insert(key(A));
        b.read();
        b.disconnected.clear();
        b.now_ms += 75_000;
        b.read();
        b.give(Input::Message(key(A), Message::Report(id, FAILED)));
        b.next_epoch();
        assert_eq!(b.member.suspensions(b.epoch).count(), suspensions);
    }

    let mut b = Victim::new(1_000_000, 0);
    b.owe(key(A), 50_000, 0);
    assert!(b.stall(500_000) && b.stall(500_000), "a long outage after a committed cycle");
}

#[test]
fn an_htlc_that_a_later_hop_holds_does_not_count_against_the_opener() {
    let mut b = Victim::new(1_000_000, 0);
    b.request(0, through_b(key(A), b.tagged_msat(500_000), 0, 0)).unwrap();
    b.node.channels[1].pending_sat = vec![500_000];
    b.now_ms += HOUR_MS;
    b.read();
    assert_eq!(b.member.suspensions(b.epoch).count(), 0);
}

#[test]
fn a_cycle_that_a_hop_has_held_is_dated_from_its_commit() {
    let mut b = Victim::new(1_000_000, 0);
    let out_msat = b.tagged_msat(500_000);
    b.request(0, through_b(key(A), out_msat, 1_000, 0)).unwrap();
    b.now_ms += HOUR_MS;
    b.forward([2, 3], out_msat, 1_000);
    let (committed_ms, attempt) = b.member.commits().next().unwrap();
    assert!(committed_ms >= attempt.started_ms + HOUR_MS);
}

#[test]
fn an_opener_that_only_reports_failures_is_suspended_after_twelve_plans() {
    let mut b = Victim::new(1_000_000, 0);
    for plan in 0..12 {
        assert_eq!(b.member.suspensions(b.epoch).count(), 0);
        for sat in [100_000, 200_000] {
            let cycle = through_b(key(A), b.tagged_msat(sat), 0, 0);
            if let Ok(id) = b.request(plan % ROUNDS, cycle) {
                b.give(Input::Message(key(A), Message::Report(id, FAILED)));
            }
        }
        if plan % ROUNDS == ROUNDS - 1 {
            b.next_epoch();
        }
    }
    assert_eq!(b.member.suspensions(b.epoch).count(), 1);
}

#[test]
fn a_forwarder_declines_an_opener_that_is_silent_or_reports_falsely() {
    let blame = Outcome::Refused { node: key(B), reason: Refusal::Silent };
    let own_refusal = Outcome::Refused { node: key(A), reason: Refusal::Budget };
    for (report, declines) in [
        (None, true),
        (Some(blame), true),
        (Some(Outcome::Committed), true),
        (Some(own_refusal), false),
    ] {
        let mut b = Victim::new(1_000_000, 0);
        let (id, _) = b.plan(0, through_b(key(A), b.tagged_msat(100_000), 0, 0));
        b.now_ms += CONSENT_WAIT_MS;
        let report = report.map(|outcome| Input::Message(key(A), Message::Report(id, outcome)));
        assert_eq!(b.give(report.unwrap_or(Input::Tick)).contains(&declined(id)), declines);
        assert_eq!(b.member.in_flight().count(), 0);
    }
}

#[test]
fn an_opener_gives_no_credit_to_a_forwarder_that_is_silent_three_times() {
    let mut pair = Pair::new();
    let credit_sat = |pair: &Pair| pair.a.summary(1, 0).credit.unwrap().for_member_sat(key(B));
    for round in 0..3 {
        assert_eq!(credit_sat(&pair), 2_000);
        let plan = Plan::new(1, round, [cycle(500_000, 400, 60)]);
        let route = OwnCycle::new([X, B, Y, A].map(key).into(), [7; 32]);
        let routes = plan.identified().map(|(id, _)| (id, route.clone())).collect();
        pair.give(A, Input::Plan(plan, routes));
        pair.now_ms += CONSENT_WAIT_MS;
        pair.give(A, Input::Tick);
    }
    assert_eq!(credit_sat(&pair), 0);
}

fn leader_of_pair() -> Leader {
    let pair = Pair::new();
    let mut leader = Leader::default();
    leader.add(key(A), pair.a.summary(1, 0));
    leader.add(key(B), pair.b.summary(1, 0));
    leader
}

fn play_round(leader: &mut Leader, round: u8, outcome: Outcome) -> CycleId {
    let plan = Plan::new(1, round, [cycle(100_000, 400, 60)]);
    let id = plan.identified().next().unwrap().0;
    leader.planned(&plan, NOW);
    leader.ended(id, outcome);
    id
}

#[test]
fn a_member_that_spoils_two_rounds_and_serves_none_loses_its_offers() {
    let refused = Outcome::Refused { node: key(B), reason: Refusal::DuplicateAmount };
    let own_hop = Outcome::RolledBack { hop: 2, failure: HopFailure::Liquidity };
    for (outcomes, stays) in [
        ([FAILED, FAILED, refused], true),
        ([FAILED, own_hop, refused], false),
        ([Outcome::Committed, refused, refused], true),
    ] {
        let mut leader = leader_of_pair();
        for (round, outcome) in (0..).zip(outcomes) {
            play_round(&mut leader, round, outcome);
        }
        assert_eq!(leader.offers().contains_key(&key(B)), stays, "{outcomes:?}");
    }
}

#[test]
fn a_forwarders_own_refusal_outweighs_the_openers_report() {
    let blame = Outcome::Refused { node: key(B), reason: Refusal::Silent };
    for lie in [blame, Outcome::Committed, Outcome::Stuck] {
        let mut leader = leader_of_pair();
        let before = leader.offers()[&key(B)].clone();
        let id = play_round(&mut leader, 0, lie);
        leader.declined(id, key(B));
        assert_eq!(leader.offers()[&key(B)], before);
        assert_eq!(leader.offers()[&key(A)].credit, None);
        assert_eq!((leader.stuck_channels().len(), leader.next_round(NOW)), (0, Some(1)));
    }
}
