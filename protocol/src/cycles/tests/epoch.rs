//! The epochs of member a, in a group with b and x.

mod recovery;

use super::*;
use crate::cycles::lending::{Lending, Loan};
use crate::cycles::limits::{BUSY_CYCLES, KEPT_TURNS, ROUNDS, SUMMARY_CHANNELS};
use crate::cycles::refresh::{ALL_ROUNDS, Lender, Refresh, RefreshCause, spacing_ms};
use debal_types::NodeKey;

const LENGTH_MS: u64 = 600_000;

struct Driver {
    epoch: Epoch,
    view: EpochView,
    now_ms: u64,
}

fn summary(epoch: u64) -> Summary {
    Summary { epoch, ..Summary::default() }
}

fn busy_plan(epoch: u64, round: u8) -> Plan {
    Plan::new(epoch, round, (1..=BUSY_CYCLES as u64).map(|number| cycle(1_000 * number, 0, 60)))
}

impl Driver {
    /// Epoch 1 has begun, and a has published its summary.
    fn new(leader: Option<u8>) -> Self {
        let view = EpochView {
            length_ms: LENGTH_MS,
            leader: leader.map(key),
            members: [A, B, X].map(key).into(),
            online: [A, B, X].map(key).into(),
            offers_age_ms: Some(0),
            ..EpochView::default()
        };
        let mut driver = Self { epoch: Epoch::new(key(A)), view, now_ms: 0 };
        driver.next_epoch();
        driver
    }

    fn give(&mut self, input: EpochInput) -> Vec<EpochEffect> {
        self.epoch.handle(input, self.now_ms)
    }

    fn pass(&mut self, span_ms: u64) -> Vec<EpochEffect> {
        self.now_ms += span_ms;
        self.view.epoch = self.now_ms / LENGTH_MS;
        self.view.remaining_ms = LENGTH_MS - self.now_ms % LENGTH_MS;
        self.give(EpochInput::Tick(self.view.clone()))
    }

    fn next_epoch(&mut self) {
        assert_eq!(self.pass(LENGTH_MS), [EpochEffect::Summarize]);
        let own = summary(self.view.epoch);
        let published = EpochEffect::Publish(Message::Summary(own.clone()));
        let learned = EpochEffect::Learn(key(A), own.clone());
        assert_eq!(self.give(EpochInput::Summarized(own)), [published, learned]);
    }

    /// The round and the members of the plan that is requested after `span_ms`.
    fn requested(&mut self, span_ms: u64) -> Option<(u8, Vec<NodeKey>)> {
        self.pass(span_ms).into_iter().find_map(|effect| match effect {
            EpochEffect::Plan(request) => {
                Some((request.round, request.offers.into_keys().collect()))
            }
            _ => None,
        })
    }
}

#[test]
fn the_leader_plans_once_all_online_members_have_published() {
    let mut driver = Driver::new(Some(A));
    driver.give(EpochInput::Summary(key(B), summary(1)));
    assert_eq!(driver.requested(0), None);
    driver.give(EpochInput::Summary(key(X), summary(1)));
    assert_eq!(driver.requested(0), Some((0, [A, B, X].map(key).into())));
    assert_eq!(driver.requested(0), None, "the planner is still at work");
}

#[test]
fn the_leader_waits_20_seconds_for_a_summary_and_never_plans_alone() {
    let mut driver = Driver::new(Some(A));
    driver.give(EpochInput::Summary(key(B), summary(1)));
    assert_eq!(driver.requested(19_999), None);
    assert_eq!(driver.requested(1), Some((0, [A, B].map(key).into())));
    assert_eq!(Driver::new(Some(A)).requested(60_000), None);
}

fn loans(member: u8, epoch: u64) -> EpochInput {
    EpochInput::Lending(key(member), Lending::new(epoch, true, &BTreeSet::new(), []))
}

#[test]
fn the_leader_waits_for_a_lenders_loans_as_for_its_summary() {
    for arrive in [true, false] {
        let mut driver = Driver::new(None);
        driver.give(loans(B, 1));
        driver.pass(LENGTH_MS);
        driver.give(EpochInput::Summarized(summary(2)));
        driver.view.leader = Some(key(A));
        driver.give(EpochInput::Summary(key(B), summary(2)));
        driver.give(EpochInput::Summary(key(X), summary(2)));
        assert_eq!(driver.requested(19_998), None);

        if arrive {
            driver.give(loans(B, 2));
        }
        assert_eq!(driver.requested(1).is_some(), arrive);
        assert_eq!(driver.requested(1).is_some(), !arrive);
    }
}

#[test]
fn loans_that_follow_an_empty_plan_get_another_round_once() {
    let mut driver = Driver::new(Some(A));
    driver.give(EpochInput::Summary(key(B), summary(1)));
    driver.requested(20_000).unwrap();
    driver.give(loans(B, 1));
    driver.give(EpochInput::Planned(Plan::new(1, 0, [])));
    assert_eq!(driver.requested(0).unwrap().0, 1);

    driver.give(EpochInput::Planned(Plan::new(1, 1, [])));
    driver.give(loans(B, 1));
    assert_eq!(driver.requested(0), None);
}

#[test]
fn the_next_round_follows_the_last_report() {
    let mut driver = Driver::new(Some(A));
    driver.give(EpochInput::Summary(key(B), summary(1)));
    driver.requested(20_000).unwrap();
    let plan = Plan::new(1, 0, [cycle(500_000, 400, 60)]);
    let published = EpochEffect::Publish(Message::Plan(plan.clone()));
    let accepted = EpochEffect::Accept(plan.clone());
    assert_eq!(driver.give(EpochInput::Planned(plan.clone())), [published, accepted]);
    assert_eq!(driver.requested(1_000), None);
    driver.give(EpochInput::Reported(plan.identified().next().unwrap().0, Outcome::Committed));
    assert_eq!(driver.requested(0).unwrap().0, 1);
}

#[test]
fn a_member_gets_one_summary_for_this_epoch_and_one_for_the_next() {
    let mut driver = Driver::new(None);
    let learned = [0, 1, 1, 3, 2, 2]
        .map(|epoch| driver.give(EpochInput::Summary(key(B), summary(epoch))).len());
    assert_eq!(learned, [0, 1, 0, 0, 1, 0]);
}

#[test]
fn only_the_certified_leaders_plan_is_accepted_and_only_once() {
    let mut driver = Driver::new(None);
    let plan = busy_plan(1, 0);
    driver.give(EpochInput::Plan(key(X), Plan::new(1, 0, [])));
    driver.give(EpochInput::Plan(key(B), plan.clone()));
    driver.give(EpochInput::Plan(key(B), busy_plan(1, ROUNDS)));
    assert_eq!(driver.pass(10_000), []);
    driver.view.leader = Some(key(B));
    assert_eq!(driver.pass(0), [EpochEffect::Accept(plan.clone())]);
    driver.give(EpochInput::Plan(key(B), plan));
    assert_eq!(driver.pass(0), []);
}

#[test]
fn a_plan_without_a_certificate_expires() {
    let mut driver = Driver::new(None);
    driver.give(EpochInput::Plan(key(B), busy_plan(1, 0)));
    driver.pass(START_WITHIN_MS);
    driver.view.leader = Some(key(B));
    assert_eq!(driver.pass(0), []);
}

#[test]
fn the_turn_ends_with_an_empty_plan_or_after_half_the_epoch() {
    let mut driver = Driver::new(Some(B));
    assert_eq!(driver.give(EpochInput::Accepted(busy_plan(1, 0))), []);
    assert_eq!(driver.give(EpochInput::Accepted(Plan::new(0, 1, []))), []);
    assert_eq!(driver.give(EpochInput::Accepted(Plan::new(1, 1, []))), [EpochEffect::EndTurn]);
    driver.next_epoch();
    assert_eq!(driver.pass(LENGTH_MS / 2 - 1), []);
    assert_eq!(driver.pass(1), [EpochEffect::EndTurn]);
}

#[test]
fn a_busy_group_keeps_the_turn_five_times_in_a_row() {
    let mut driver = Driver::new(Some(B));
    for kept in 0..=KEPT_TURNS {
        let last = busy_plan(driver.view.epoch, ROUNDS - 1);
        let ends = driver.give(EpochInput::Accepted(last)) == [EpochEffect::EndTurn];
        assert_eq!(ends, kept == KEPT_TURNS);
        driver.next_epoch();
    }
}

#[test]
fn offers_are_prepared_a_minute_ahead_and_withdrawn_if_none_follow() {
    let mut driver = Driver::new(Some(B));
    assert_eq!(driver.pass(LENGTH_MS - 60_001), [EpochEffect::EndTurn]);
    assert_eq!(driver.pass(1), [EpochEffect::PrepareOffers]);
    assert_eq!(driver.pass(1), []);
    driver.view.offers_age_ms = Some(2 * LENGTH_MS + 1);
    assert_eq!(driver.pass(60_000), [EpochEffect::WithdrawOffers]);
    driver.view.offers_age_ms = Some(0);
    assert_eq!(driver.pass(1), [EpochEffect::Summarize]);
}

#[test]
fn a_large_summary_is_cut_to_fit_its_topic() {
    let mut channel = ChannelSummary::new(ChannelId(u64::MAX), 0, 1);
    channel.send = [Tier::new(u64::MAX, u32::MAX, true); 4].into_iter().collect();
    let channels = vec![channel; SUMMARY_CHANNELS].try_into().unwrap();
    let large = Summary { channels, ..summary(1) };
    let effects = Driver::new(None).give(EpochInput::Summarized(large));
    let [EpochEffect::Publish(message)] = &effects[..] else { panic!("{effects:?}") };
    let bytes = Message::encode(std::slice::from_ref(message)).unwrap().len();
    assert!((13 << 10..=15 << 10).contains(&bytes), "{bytes}");
}

#[test]
fn a_leader_lets_no_member_open_that_it_has_suspended() {
    let mut driver = Driver::new(Some(A));
    for member in [B, X] {
        let opener = Summary { credit: Some(Credit::default()), ..summary(1) };
        driver.give(EpochInput::Summary(key(member), opener));
    }
    driver.view.suspended_openers = [key(X)].into();
    let [EpochEffect::Plan(request)] = &driver.pass(0)[..] else { panic!("no plan") };
    assert_eq!([B, X].map(|member| request.offers[&key(member)].credit.is_some()), [true, false]);
}

#[test]
fn the_planner_is_given_only_this_epochs_urgencies() {
    let mut driver = Driver::new(Some(A));
    let urgency = |epoch| crate::cycles::Urgency::new(epoch, [ChannelId(7)]).unwrap();
    for (member, epoch) in [(B, 1), (X, 0)] {
        driver.give(EpochInput::Urgency(key(member), urgency(epoch)));
        driver.give(EpochInput::Summary(key(member), summary(1)));
    }
    let [EpochEffect::Plan(request)] = &driver.pass(0)[..] else { panic!("no plan") };
    assert_eq!(request.urgent, [(key(B), urgency(1))].into());
}

fn refresh(member: u8, asks_circle: bool) -> EpochInput {
    let trusted = [A, B, X].map(key).into();
    let refresh = Refresh {
        summary: Summary { budget_sat: 500, ..summary(1) },
        lending: Lending::new(1, true, &trusted, []),
        participation: None,
        next_round: 0,
        asks_circle,
    };
    EpochInput::Refresh(key(member), refresh)
}

impl Driver {
    /// The leader a, after an empty first plan.
    fn after_ordinary_rounds() -> Self {
        let mut driver = Self::new(Some(A));
        driver.give(EpochInput::Summary(key(B), summary(1)));
        driver.give(EpochInput::Summary(key(X), summary(1)));
        driver.requested(0).unwrap();
        driver.give(EpochInput::Planned(Plan::new(1, 0, [])));
        driver
    }

    /// The seconds of the rest of the epoch at which a refreshes.
    fn refresh_times_s(&mut self, each_second: impl Fn(&mut Self)) -> Vec<u64> {
        let mut times_s = Vec::new();
        for second in 1..LENGTH_MS / 1_000 {
            each_second(self);
            for effect in self.pass(1_000) {
                if let EpochEffect::Refresh { asks_circle } = effect {
                    self.give(refresh(A, asks_circle));
                    times_s.push(second);
                }
            }
        }
        times_s
    }
}

#[test]
fn a_lender_refreshes_only_for_a_cause_or_a_trusted_member_and_once_a_minute_at_most() {
    let times_s = |cause, asker: Option<u8>| {
        let mut driver = Driver::new(Some(B));
        driver.view.lender = Some(Lender { trusted: [key(B)].into(), cause });
        driver.refresh_times_s(|driver| {
            if let Some(asker) = asker {
                driver.give(refresh(asker, true));
            }
        })
    };

    assert_eq!(times_s(None, None), [0; 0]);
    assert_eq!(times_s(None, Some(X)), [0; 0]);
    assert_eq!(times_s(None, Some(B)), [1, 61], "b has used up its ten by then");
    assert_eq!(times_s(Some(RefreshCause::News), None), Vec::from_iter((1..600).step_by(60)));
    assert_eq!(
        times_s(Some(RefreshCause::Unfinished), None),
        Vec::from_iter((60..600).step_by(60))
    );
}

#[test]
fn a_short_epoch_has_room_for_refreshes() {
    let spacings_ms = [600_000, 15_000, 5_000, 2_000].map(spacing_ms);
    assert_eq!(spacings_ms, [60_000, 3_000, 1_250, 1_000]);
}

#[test]
fn a_lender_asks_twice_more_for_a_plan_that_does_not_come() {
    for (is_planned, expected_s) in [(true, &[][..]), (false, &[60, 120])] {
        let mut driver = Driver::new(Some(B));
        let trusted = BTreeSet::from([key(B)]);
        driver.view.lender = Some(Lender { trusted, cause: Some(RefreshCause::News) });
        assert_eq!(driver.pass(0), [EpochEffect::Refresh { asks_circle: true }]);

        driver.view.lender.as_mut().unwrap().cause = None;
        if is_planned {
            driver.give(EpochInput::Accepted(Plan::new(1, ROUNDS, [])));
        }
        assert_eq!(driver.refresh_times_s(|_| ()), expected_s);
    }
}

#[test]
fn a_round_after_refreshes_has_only_their_members_and_no_budget() {
    let mut driver = Driver::after_ordinary_rounds();
    driver.give(loans(X, 1));
    driver.requested(0).unwrap();
    driver.give(EpochInput::Planned(Plan::new(1, 1, [])));
    driver.give(refresh(A, false));
    driver.give(refresh(B, true));
    assert_eq!(driver.requested(9_999), None, "x has lent, and was asked");

    let [EpochEffect::Plan(request)] = &driver.pass(1)[..] else { panic!("no plan") };
    assert_eq!(request.round, ROUNDS);
    assert!(request.offers.keys().eq(&[key(A), key(B)]));
    assert!(request.lending.keys().eq(request.offers.keys()));
    assert!(request.offers.values().all(|summary| summary.budget_sat == 0));
}

#[test]
fn members_that_refresh_all_the_time_get_four_rounds_a_minute() {
    let mut driver = Driver::after_ordinary_rounds();
    let mut rounds = Vec::new();
    for second in 0..599 {
        if second % 30 == 0 {
            driver.give(refresh(if second % 60 == 0 { B } else { X }, true));
        }
        while let Some((round, _)) = driver.requested(0) {
            let plan = Plan::new(1, round, [cycle(500_000, 400, 60)]);
            let (id, _) = plan.identified().next().unwrap();
            driver.give(EpochInput::Planned(plan));
            driver.give(EpochInput::Reported(id, Outcome::Committed));
            rounds.push((second, round));
        }
        driver.now_ms += 1_000;
    }

    assert!(rounds.iter().map(|(_, round)| *round).eq(ROUNDS..ALL_ROUNDS), "{rounds:?}");
    let turns_s: Vec<u64> = rounds.iter().step_by(4).map(|(second, _)| *second).collect();
    assert!(turns_s.windows(2).all(|pair| pair[1] - pair[0] >= 60), "{turns_s:?}");
}

#[test]
fn a_restarted_leader_skips_the_turns_that_it_may_have_led() {
    let first_turn = |restart_ms: u64| {
        let mut driver = Driver::new(Some(A));
        driver.epoch = Epoch::new(key(A));
        driver.pass(restart_ms);
        driver.give(refresh(B, false));
        driver.give(refresh(X, false));

        let (ordinary_round, _) = driver.requested(20_000).unwrap();
        driver.give(EpochInput::Planned(Plan::new(1, ordinary_round, [])));
        let (round, _) = driver.requested(0).unwrap();
        round
    };

    assert_eq!([0, 5_000, 61_000, 550_000].map(first_turn), [4, 8, 12, 40]);
}

#[test]
fn a_restarted_member_keeps_its_loans_after_the_cycles_that_it_has_forgotten() {
    let remaining_sat = |outcome: Outcome| {
        let mut driver = Driver::after_ordinary_rounds();
        driver.give(refresh(B, false));
        driver.give(refresh(X, false));
        let (round, _) = driver.requested(10_000).unwrap();
        let plan = Plan::new(1, round, [cycle(500_000, 0, 60)]);
        let (id, _) = plan.identified().next().unwrap();
        driver.give(EpochInput::Planned(plan));
        driver.give(EpochInput::Reported(id, outcome));

        let loan = Loan {
            channel: ChannelId(3),
            capacity_sat: 2_000_000,
            local_sat: 1_600_000,
            send_sat: 600_000,
            receive_sat: 0,
        };
        let after_restart = Refresh {
            summary: summary(1),
            lending: Lending::new(1, true, &BTreeSet::new(), [loan]),
            participation: None,
            next_round: 0,
            asks_circle: false,
        };
        driver.give(EpochInput::Refresh(key(B), after_restart));

        let [EpochEffect::Plan(request)] = &driver.pass(60_000)[..] else { panic!("no plan") };
        request.lending[&key(B)].loans()[0].send_sat
    };

    assert_eq!(remaining_sat(Outcome::Committed), 600_000);
    assert_eq!(remaining_sat(Outcome::Stuck), 99_950, "it may still settle");
}
