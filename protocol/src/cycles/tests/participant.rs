//! Member b leads a group with a, and trusts its peers x and y too.

use super::*;
use crate::cycles::demand::{Demand, Forecaster, ForwardCounts, PlanScores};
use crate::cycles::lending::{Band, Lending, LendingLimits, RequestTarget};
use crate::cycles::participant::{Action, GroupReading, Participant, PassReading, Payload, Terms};
use debal_types::Now;

const EPOCH_MS: u64 = 600_000;

struct Driver {
    participant: Participant,
    member: Member,
    terms: Terms,
    group: GroupReading,
    now: Now,
}

impl Driver {
    /// A driver whose terms need every extension.
    fn new(member: Member) -> Self {
        let band = Band { floor_sat: 600_000, ceiling_sat: 1_400_000 };
        let limits = LendingLimits {
            trusted: [A, X, Y].map(key).into(),
            bands: [(key(X), band), (key(Y), band)].into(),
            requests: [(key(X), RequestTarget { local_sat: 1_000_000, is_operators: false })]
                .into(),
            ..LendingLimits::default()
        };
        let terms = Terms {
            offers: Offers { max_cycles: 2, ..member.offers().clone() },
            lending: Some(limits),
            urgent: [ChannelId(2)].into(),
            is_partial: true,
            ..Terms::default()
        };

        let now = Now { tick_ms: NOW, wall_ms: NOW };
        let group = GroupReading {
            epoch: 2,
            length_ms: EPOCH_MS,
            leader: Some(key(B)),
            members: [A, B].map(key).into(),
            ..GroupReading::default()
        };
        Self { participant: Participant::new(key(B), None, 0), member, terms, group, now }
    }

    fn tick_after(&mut self, pause_ms: u64) -> Vec<Action> {
        self.now.tick_ms += pause_ms;
        self.now.wall_ms += pause_ms;
        let remaining_ms = NOW + EPOCH_MS - self.now.tick_ms;
        let group = GroupReading { remaining_ms, ..self.group.clone() };

        let Terms { offers, lending, .. } = &self.terms;
        let pass = PassReading {
            made_ms: offers.made_ms,
            peers: &offers.peers,
            lending: lending.as_ref(),
        };
        self.participant.tick(&mut self.member, group, Some(pass), self.now)
    }

    fn announce(&mut self) -> Vec<Action> {
        assert!(matches!(self.tick_after(0)[..], [Action::Announce]));
        let terms = self.terms.clone();
        self.participant.announce(&mut self.member, terms, AmountTag::draw(1), vec![], self.now)
    }

    fn receive(&mut self, payload: Payload) {
        let _ = self.participant.receive(&mut self.member, key(A), payload, self.now);
    }

    fn first_request(&mut self) -> PlanRequest {
        self.receive(Message::Summary(Summary { epoch: 2, ..Summary::default() }).into());
        match &self.tick_after(0)[..] {
            [Action::Plan(request)] => *request.clone(),
            other => panic!("{other:?}"),
        }
    }
}

/// The first two bytes of each published payload, which must decode to itself.
fn headers(actions: Vec<Action>) -> Vec<[u8; 2]> {
    let header = |action| {
        let Action::Publish(payload) = action else { return None };
        let bytes = payload.encode();
        assert_eq!(Payload::decode(&bytes), Some(payload));
        bytes.first_chunk().copied()
    };
    actions.into_iter().filter_map(header).collect()
}

#[test]
fn extensions_precede_their_summary_or_refresh_in_the_released_order() {
    let mut driver = Driver::new(Pair::new().b);
    let summary = [[0xff, 5], [0xff, 3], [0xff, 7], [0xff, 11], [0xff, 6], [1, 0]];
    assert_eq!(headers(driver.announce()), summary);

    let refresh = driver.participant.refresh(&mut driver.member, driver.terms, true, driver.now);
    assert_eq!(headers(refresh), [[0xff, 11], [0xff, 8]]);
}

#[test]
fn an_unknown_or_truncated_payload_is_ignored() {
    for bytes in [&[0xff, 63, 1][..], &[0xff, 6], &[0xff], &[]] {
        assert_eq!(Payload::decode(bytes), None);
    }
}

#[test]
fn a_plan_is_explained_from_its_own_request() {
    let mut driver = Driver::new(Pair::new().b);
    driver.announce();

    let request = driver.first_request();
    assert_eq!(request.cycle_limits, [(key(B), 2)].into());
    assert_eq!(driver.participant.known_request(2), request);
}

#[test]
fn plans_use_a_members_first_loans_and_the_status_its_latest() {
    let mut driver = Driver::new(Pair::new().b);
    driver.announce();
    for has_request in [true, false] {
        driver.receive(Payload::Lending(Lending::new(2, has_request, &BTreeSet::new(), [])));
    }

    assert!(driver.first_request().lending[&key(A)].has_request());
    assert!(!driver.participant.latest().lending[&key(A)].has_request());
}

#[test]
fn a_dropped_planning_job_is_repeated_after_a_pause() {
    let mut driver = Driver::new(Pair::new().b);
    driver.announce();
    let request = driver.first_request();

    driver.participant.planning_failed(2, driver.now);
    assert!(driver.tick_after(999).is_empty());
    assert!(matches!(&driver.tick_after(1)[..], [Action::Plan(again)] if **again == request));
}

#[test]
fn a_loan_withheld_for_an_open_cycle_is_refreshed_once_that_has_ended() {
    let mut pair = Pair::new();
    pair.plan(&[cycle(500_000, 950, 60)]);
    let id = pair.paid[0];

    let mut driver = Driver::new(pair.b);
    driver.announce();
    assert_eq!(driver.participant.latest().lending[&key(B)].loans(), []);
    assert!(driver.tick_after(60_000).is_empty());

    let report = Message::Report(id, Outcome::RolledBack { hop: 0, failure: HopFailure::Other });
    let _ = driver.member.handle(Input::Message(key(A), report), driver.now.wall_ms);
    assert!(matches!(driver.tick_after(0)[..], [Action::Refresh { asks_circle: true }]));
}

#[test]
fn counts_are_rounded_cover_only_members_and_need_a_trusted_roster() {
    let mut driver = Driver::new(Pair::new().b);
    driver.terms.lending.as_mut().unwrap().forward_counts = [(key(X), 13), (key(Y), 2)].into();
    driver.announce();

    let published = |roster: &[u8]| -> Option<Vec<u32>> {
        let roster = roster.iter().copied().map(key).collect();
        let own = driver.member.forward_counts(2, &roster, &[].into())?;
        Some(own.counts.iter().map(|forward| forward.count.payments()).collect())
    };
    assert_eq!(published(&[A, B, X]), Some(vec![8]));
    assert_eq!(published(&[A, B]), None);
    assert_eq!(published(&[A, B, X, 99]), None);
}

#[test]
fn only_the_leaders_scores_of_the_same_round_are_shown() {
    let mut driver = Driver::new(Pair::new().b);
    driver.announce();
    let plan = Plan::new(2, 0, Vec::new());
    let none = debal_types::Bounded::default();
    let scores = PlanScores { epoch: 2, round: 0, forecaster: Forecaster::Uniform, scores: none };

    driver.receive(Payload::Demand(Demand::Scores(scores.clone())));
    assert_eq!(driver.participant.scores_of(&plan), None);

    let actions = driver.participant.scored(&mut driver.member, &plan, scores.clone(), driver.now);
    assert_eq!(headers(actions), [[0xff, 12]]);
    assert_eq!(driver.participant.scores_of(&plan), Some(&scores));
    assert_eq!(driver.participant.scores_of(&Plan::new(2, 1, Vec::new())), None);
}

#[test]
fn a_newcomer_sees_no_score_that_the_members_counts_have_weighted() {
    let mut driver = Driver::new(Pair::new().b);
    driver.announce();
    let counts = ForwardCounts { epoch: 2, counts: debal_types::Bounded::default() };
    driver.receive(Payload::Demand(Demand::Counts(counts)));

    let published = |driver: &mut Driver| {
        let none = debal_types::Bounded::default();
        let scores = PlanScores { epoch: 2, round: 0, forecaster: Forecaster::Gnn, scores: none };
        let plan = Plan::new(2, 0, Vec::new());
        driver.participant.scored(&mut driver.member, &plan, scores, driver.now).len()
    };
    assert_eq!(published(&mut driver), 1);

    driver.group.members.insert(key(99));
    driver.tick_after(0);
    assert_eq!(published(&mut driver), 0);
}

#[test]
fn an_older_member_is_left_out_of_plans_but_its_rebates_are_settled() {
    let mut driver = Driver::new(Pair::new().b);
    driver.group.online = [A, B].map(key).into();
    driver.group.older = [key(A)].into();
    let mut actions = driver.announce();

    driver.receive(Message::Summary(Summary { epoch: 2, ..Summary::default() }).into());
    actions.extend(driver.tick_after(EPOCH_MS / 2));
    let plans_with_older = |action: &Action| match action {
        Action::Plan(request) => request.offers.contains_key(&key(A)),
        _ => false,
    };
    assert!(!actions.iter().any(plans_with_older), "{actions:?}");

    let Driver { participant, member, now, .. } = &mut driver;
    let actions = participant.receive(member, key(A), Message::RequestStatement.into(), *now);
    assert!(matches!(actions[..], [Action::Apply(_)]), "{actions:?}");
}

#[test]
fn an_older_leader_is_not_followed() {
    let mut driver = Driver::new(Pair::new().b);
    driver.group.leader = Some(key(A));
    driver.group.older = [key(A)].into();

    driver.tick_after(0);
    assert_eq!(driver.participant.leader_of(2), None);
}

fn asks_circle(actions: &[Action]) -> bool {
    actions.iter().any(|action| matches!(action, Action::Refresh { asks_circle: true }))
}

#[test]
fn a_lender_that_starts_within_an_epoch_asks_its_circle() {
    for (start_ms, asks) in [(0, false), (100_000, true)] {
        let mut driver = Driver::new(Pair::new().b);
        driver.now.tick_ms += start_ms;
        driver.announce();

        assert_eq!(asks_circle(&driver.tick_after(5_000)), asks);
    }
}

#[test]
fn a_lender_asks_its_circle_when_a_trusted_member_has_reconnected() {
    let mut driver = Driver::new(Pair::new().b);
    driver.announce();
    let disconnected = [key(A)].into();
    driver.member.set_conditions(Conditions { disconnected, ..Conditions::default() });
    assert!(!asks_circle(&driver.tick_after(60_000)));

    driver.member.set_conditions(Conditions::default());
    assert!(!asks_circle(&driver.tick_after(1_000)), "further connections may follow");
    assert!(asks_circle(&driver.tick_after(4_000)));
}

#[test]
fn a_lender_refreshes_from_a_new_pass_when_a_channel_is_active_again() {
    let mut driver = Driver::new(Pair::new().b);
    driver.announce();
    driver.participant.set_offline_peers([key(A)].into());
    assert!(driver.tick_after(1_000).is_empty());

    driver.participant.set_offline_peers(BTreeSet::new());
    assert!(matches!(driver.tick_after(1_000)[..], [Action::PrepareOffers]));
    assert!(!asks_circle(&driver.tick_after(5_000)));

    driver.terms.offers.made_ms = driver.now.wall_ms;
    assert!(asks_circle(&driver.tick_after(0)));
}
