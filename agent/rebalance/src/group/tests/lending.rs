//! Plans for members with the goal `balance`.

mod demand;
mod scarcity;
mod splices;

use super::*;
use debal_protocol::cycles::lending::{Band, Lending, Loan};
use debal_protocol::cycles::participation::{OpenRequest, Participation};
use debal_types::NodeKey;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

const BAND: Band = Band { floor_sat: CAPACITY_SAT * 3 / 10, ceiling_sat: CAPACITY_SAT * 7 / 10 };

/// All members bid 1,000 ppm, and ask 100 ppm below half.
fn world(channels: &[(u8, u8, u64, u64, u64)], members: u8) -> World {
    World::new(channels, &(1..=members).map(|node| (node, 1_000, 100)).collect::<Vec<_>>())
}

fn ring(percents: &[u64]) -> World {
    let nodes = percents.len() as u8;
    let channel = |(node, percent): (u8, &u64)| (node, node % nodes + 1, *percent, 100, 100);
    world(&(1..).zip(percents).map(channel).collect::<Vec<_>>(), nodes)
}

impl World {
    fn balances(&self, node: u8) -> impl Iterator<Item = (ChannelId, u64)> {
        self.edges.iter().zip(&self.local_sat).filter_map(move |(edge, first_sat)| {
            let end = edge.ends.iter().position(|end| *end == NodeKey([node; 33]))?;
            Some((ChannelId(edge.id), [*first_sat, CAPACITY_SAT - first_sat][end]))
        })
    }

    /// The policy of one end of a channel.
    fn policy(&mut self, channel: usize, end: usize) -> &mut Policy {
        self.edges[channel].policies[end].as_mut().unwrap()
    }

    /// All members lend and have a request. Nobody trusts the `guests`.
    fn request(&self, guests: &[u8]) -> PlanRequest {
        let mut request = PlanRequest::default();
        request.offers = self.offers(1);
        request.members = request.offers.keys().copied().collect();

        let trusted = &request.members - &guests.iter().copied().map(key).collect();
        for (node, ..) in &self.members {
            let loans =
                self.balances(*node).map(|(id, sat)| Loan::new(id, CAPACITY_SAT, sat, BAND));
            request.lending.insert(key(*node), Lending::new(1, true, &trusted, loans));
        }
        request
    }

    fn plan_loans(&self, request: &PlanRequest) -> Vec<Cycle> {
        self.planner(1, None).plan_request(request, 7, NOW_S)
    }

    fn empty_reason(&self, request: &PlanRequest) -> EmptyPlan {
        assert_eq!(self.plan_loans(request), []);
        self.planner(1, None).explain_request(request, key(1), NOW_S)
    }

    /// Plans and pays one round.
    fn lend(&mut self) -> Vec<Cycle> {
        let cycles = self.plan_loans(&self.request(&[]));
        for cycle in &cycles {
            assert_eq!(self.pay(&mut self.planner(1, None), cycle), Outcome::Committed);
        }
        cycles
    }

    fn total_worth(&self) -> f64 {
        self.local_sat.iter().map(|sat| channel_worth(*sat as f64, CAPACITY_SAT as f64)).sum()
    }

    fn percents(&self) -> Vec<u64> {
        self.local_sat.iter().map(|sat| (sat * 100 + CAPACITY_SAT / 2) / CAPACITY_SAT).collect()
    }
}

fn is_free(cycle: &Cycle) -> bool {
    cycle.parties.iter().all(|party| party.price_msat == 0 && party.share_msat == 0)
}

#[test]
fn a_ring_is_balanced_by_one_free_cycle_and_then_rests() {
    let mut world = ring(&[90; 5]);
    let cycles = world.lend();
    assert!(cycles.len() == 1 && is_free(&cycles[0]), "{cycles:?}");
    assert_eq!(world.percents(), [51; 5]);
    assert_eq!(world.empty_reason(&world.request(&[])), EmptyPlan::Balanced);
}

#[test]
fn a_loan_overrides_a_marked_limit_until_a_cycle_fails_there() {
    let planned_sat = |limit_msat: u64, has_failed: bool| {
        let mut world = ring(&[90; 3]);
        world.policy(1, 0).max_msat = limit_msat;
        let request = world.request(&[]);
        let mut planner = world.planner(1, None);
        request.lending.iter().for_each(|(member, loans)| planner.learn_loans(*member, loans));

        let mut cycles = planner.plan_request(&request, 7, NOW_S);
        if has_failed {
            let hop = cycles[0].hops.iter().position(|hop| hop.channel == ChannelId(1)).unwrap();
            let failure = HopFailure::Liquidity;
            planner.learn_outcome(
                &cycles[0],
                &Outcome::RolledBack { hop: hop as u8, failure },
                NOW_S,
            );
            planner.learn_loans(key(2), &request.lending[&key(2)]);
            cycles = planner.plan_request(&request, 7, NOW_S);
        }
        cycles.iter().map(|cycle| cycle.hops[0].amount_msat / 1_000).sum::<u64>()
    };

    assert!(planned_sat(10_000_003, false) > CAPACITY_SAT / 3);
    assert!(planned_sat(10_000_003, true) <= 10_010);
    assert!(planned_sat(10_000_000, false) <= 10_010, "an unmarked limit is the operator's own");
}

#[test]
fn a_payment_that_is_stuck_beyond_a_ring_does_not_stop_its_cycles() {
    let mut channels = [(1, 2), (2, 3), (3, 1), (3, 9), (9, 1), (9, 2)]
        .map(|(one, other)| (one, other, 50, 100, 100));
    channels[..3].iter_mut().for_each(|channel| channel.2 = 90);
    let world = world(&channels, 3);
    let request = world.request(&[]);

    let cases: [(&[&[u8]], bool); 4] = [
        (&[&[2, 3, 9]], true),
        (&[&[9, 2, 3]], true),
        (&[&[2, 3]], false),
        // At most two payments are pending through one node.
        (&[&[2, 3, 9], &[2, 3, 9]], false),
    ];
    for (routes, is_planned) in cases {
        let state = tempfile::tempdir().unwrap();
        super::failures::journal_stuck_payments(state.path(), 1, routes);
        let mut planner = world.planner(1, Some(state.path()));
        planner.set_trusted(request.members.clone());
        planner.sync(NOW_S).unwrap();

        let cycles = planner.plan_request(&request, 7, NOW_S);
        assert_eq!(cycles.iter().any(is_free), is_planned, "{routes:?}");
    }
}

#[test]
fn a_balanced_channel_lends_up_to_the_edge_of_its_band() {
    let mut world = ring(&[100, 100, 50]);
    assert!(world.lend().iter().all(is_free));
    assert_eq!(world.percents(), [81, 81, 31]);
}

#[test]
fn nothing_is_lent_without_a_request() {
    let mut world = ring(&[70, 70, 50]);
    world.members = (1..=3).map(|node| (node, 0, 100)).collect();
    let mut request = world.request(&[]);
    assert_eq!(world.plan_loans(&request).len(), 1);

    for lending in request.lending.values_mut() {
        *lending = Lending::new(1, false, &request.members, lending.loans().to_vec());
    }
    assert_eq!(world.empty_reason(&request), EmptyPlan::NoRequest);
}

#[test]
fn a_lender_without_the_other_loans_is_not_told_to_set_its_goal() {
    let mut world = ring(&[50, 50, 50]);
    world.members = (1..=3).map(|node| (node, 0, 100)).collect();
    let mut request = world.request(&[]);

    request.lending.retain(|member, _| *member == key(1));
    assert_eq!(world.empty_reason(&request), EmptyPlan::NoOtherLoans);

    request.lending.clear();
    assert_eq!(world.empty_reason(&request), EmptyPlan::NoBids);
}

#[test]
fn a_guest_that_claims_the_goal_pays_the_ordinary_ask() {
    let world = ring(&[50, 100, 100]);
    let request = world.request(&[3]);
    let cycles = world.plan_loans(&request);

    assert!(cycles.iter().all(|cycle| cycle.party(key(3)).unwrap().share_msat > 0));
    assert!(!cycles.is_empty());
    world.assert_members_accept(&world.planner(1, None), request.offers, &cycles);
}

#[test]
fn a_newcomer_with_accomplices_does_not_split_the_leaders_circle() {
    let world = ring(&[100, 100, 50]);
    let mut request = world.request(&[]);
    let everyone: BTreeSet<NodeKey> = (1..=9).map(key).collect();
    for guest in 4..=9 {
        request.lending.insert(key(guest), Lending::new(1, true, &everyone, []));
    }
    let loans = request.lending[&key(2)].loans().to_vec();
    request.lending.insert(key(2), Lending::new(1, true, &(1..=4).map(key).collect(), loans));

    let cycles = world.plan_loans(&request);
    assert!(cycles.len() == 1 && is_free(&cycles[0]), "{cycles:?}");
}

/// Member 1 requests the last channel of a ring, and the agent of member 3 is offline.
fn with_bystander(world: &World, is_overdue: bool) -> PlanRequest {
    let mut request = world.request(&[]);
    request.offers.remove(&key(3));
    request.lending.remove(&key(3));

    let channel = ChannelId(world.edges.len() as u64 - 1);
    let open = OpenRequest { channel, is_overdue, target_sat: None };
    request.participation.insert(key(1), Participation::new(1, false, [open]).unwrap());
    request
}

#[test]
fn a_bystander_is_paid_only_for_an_overdue_request() {
    let mut world = ring(&[90; 4]);
    let limit = Limit { member: key(3), kind: LimitKind::Bystander };
    assert_eq!(world.empty_reason(&with_bystander(&world, false)), EmptyPlan::Blocked(vec![limit]));

    for cycle in world.plan_loans(&with_bystander(&world, true)) {
        assert!(cycle.party(key(3)).is_none() && cycle.external_fee_msat() > 0);
        assert_eq!(world.pay(&mut world.planner(1, None), &cycle), Outcome::Committed);
    }
    assert!(
        world.percents().iter().all(|percent| (50..=55).contains(percent)),
        "{:?}",
        world.percents()
    );
}

#[test]
fn a_whole_circle_shares_a_fee_that_no_two_bids_would_pay() {
    let mut world = ring(&[90; 6]);
    world.members.iter_mut().for_each(|member| member.1 = 25);

    let cycles = world.plan_loans(&with_bystander(&world, true));
    assert!(cycles[0].parties.iter().all(|party| party.share_msat > 0), "{cycles:?}");
}

#[test]
fn no_shortage_is_passed_to_a_bystander() {
    let world = ring(&[90, 50, 90, 90]);
    assert_eq!(world.plan_loans(&with_bystander(&world, true)), []);
}

#[test]
fn a_cycle_ends_where_either_channel_of_a_bystander_reaches_half() {
    for channel in [1, 2] {
        let mut percents = [95; 4];
        percents[channel] = 60;
        let mut world = ring(&percents);

        for cycle in world.plan_loans(&with_bystander(&world, true)) {
            assert_eq!(world.pay(&mut world.planner(1, None), &cycle), Outcome::Committed);
        }
        assert!((50..60).contains(&world.percents()[channel]), "{:?}", world.percents());
    }
}

#[test]
fn a_member_that_withholds_its_loans_is_paid_only_for_an_overdue_request() {
    let mut world = ring(&[50, 50, 50, 90]);
    world.members = vec![(1, 1_000, 100), (2, 0, 100), (3, 0, 100), (4, 0, 100)];

    let plan = |is_overdue| {
        let mut request = with_bystander(&world, is_overdue);
        request.offers = world.offers(1);
        world.plan_loans(&request)
    };
    assert_eq!(plan(false), []);

    // As a party it is bound by its own offers, which go past half.
    let cycles = plan(true);
    assert!(!cycles.is_empty());
    assert!(cycles.iter().all(|cycle| cycle.party(key(3)).unwrap().price_msat > 0), "{cycles:?}");
}

#[test]
fn a_member_of_two_circles_lends_in_both() {
    let triangles = [(1, 2), (2, 3), (3, 1), (1, 4), (4, 5), (5, 1)];
    let mut world = world(&triangles.map(|(one, other)| (one, other, 90, 100, 100)), 5);
    let mut request = world.request(&[]);
    for circle in [[1, 2, 3], [1, 4, 5]] {
        for member in &circle[1..] {
            let loans = request.lending[&key(*member)].loans().to_vec();
            let lending = Lending::new(1, true, &circle.map(key).into(), loans);
            request.lending.insert(key(*member), lending);
        }
    }

    for cycle in world.plan_loans(&request) {
        assert!(is_free(&cycle));
        world.pay(&mut world.planner(1, None), &cycle);
    }
    assert_eq!(world.percents(), [51; 6]);
}

#[test]
fn an_operators_target_is_restored_at_the_cost_of_balance() {
    let world = ring(&[50; 3]);
    let mut request = world.request(&[]);
    assert_eq!(world.empty_reason(&request), EmptyPlan::Balanced);

    // A member lends nothing below its target.
    let mut loans = request.lending[&key(1)].loans().to_vec();
    loans[1].send_sat = 0;
    request.lending.insert(key(1), Lending::new(1, true, &request.members, loans));

    let target_sat = Some(CAPACITY_SAT * 65 / 100);
    let open = OpenRequest { channel: ChannelId(2), is_overdue: false, target_sat };
    request.participation.insert(key(1), Participation::new(1, false, [open]).unwrap());
    let [cycle] = world.plan_loans(&request).try_into().unwrap();
    assert!(is_free(&cycle));
    assert!((550_000..=600_000).contains(&(cycle.amount_msat() / 1_000)), "{cycle:?}");
}

fn opener(cycles: &[Cycle]) -> NodeKey {
    assert!(cycles.iter().all(is_free));
    cycles[0].opener().unwrap().node
}

#[test]
fn a_member_that_cannot_forward_opens_the_cycle() {
    let opens_only = || Participation::new(1, true, []).unwrap();
    for node in 1..=4 {
        let mut world = ring(&[90; 4]);
        let mut request = world.request(&[]);
        request.participation.insert(key(node), opens_only());
        assert_eq!(opener(&world.plan_loans(&request)), key(node));

        request.participation.insert(key(node % 4 + 1), opens_only());
        let EmptyPlan::Blocked(limits) = world.empty_reason(&request) else { panic!() };
        assert!(matches!(limits[..], [Limit { kind: LimitKind::OpensOnly, .. }]));

        world.policy(usize::from(node) - 1, 0).disabled = true;
        assert_eq!(opener(&world.plan_loans(&world.request(&[]))), key(node));
    }
}

#[test]
fn a_member_whose_rebate_has_no_route_opens_the_cycle() {
    let mut world = ring(&[90; 4]);
    // Member 3 can send nothing below 1,000 sat, and would owe 157 sat.
    world.policy(2, 0).min_msat = 1_000_000;
    world.policy(1, 1).min_msat = 1_000_000;

    let cycles = world.plan_loans(&world.request(&[]));
    assert!(!cycles.is_empty());
    for cycle in cycles {
        let rebate_msat = cycle.rebate_msat(cycle.party(key(3)).unwrap());
        assert!(!(10_000..1_000_000).contains(&rebate_msat), "{cycle:?}");
    }
}

#[test]
fn only_the_bidder_pays_a_non_member_while_its_partner_lends() {
    let mut world = world(&[(1, 2, 50, 100, 100), (2, 3, 60, 100, 100), (3, 1, 100, 50, 50)], 2);
    let cycles = world.lend();
    assert!(!cycles.is_empty());
    for cycle in cycles {
        assert!(cycle.parties.iter().all(|party| party.price_msat == 0));
        assert_eq!(cycle.party(key(1)).unwrap().share_msat, cycle.external_fee_msat());
    }
}

#[test]
fn an_empty_plan_names_trust_although_channels_with_a_guest_have_no_loans() {
    let mut world = ring(&[50, 90, 90]);
    world.members = (1..=3).map(|node| (node, 0, 100)).collect();
    let mut request = world.request(&[3]);
    let trusted = BTreeSet::from([key(1), key(2)]);
    for member in &trusted {
        let mut loans = request.lending[member].loans().to_vec();
        loans.retain(|loan| loan.channel.0 == world.edges[0].id);
        request.lending.insert(*member, Lending::new(1, true, &trusted, loans));
    }
    let limit = Limit { member: key(1), kind: LimitKind::Trust { other: key(3) } };
    assert_eq!(world.empty_reason(&request), EmptyPlan::Blocked(vec![limit]));
}

#[test]
fn an_empty_plan_names_the_limit_that_prevents_a_cycle() {
    let long = ring(&[90; 13]);
    let mut request = long.request(&[]);
    assert_eq!(long.empty_reason(&request), EmptyPlan::HopLimit { hops: 13 });
    request.lending.clear();
    assert_eq!(long.empty_reason(&request), EmptyPlan::HopLimit { hops: 13 });

    let short = ring(&[90; 3]);
    let limits = |world: &World, change: fn(&mut Summary)| {
        let mut request = world.request(&[]);
        request.offers.values_mut().for_each(change);
        let EmptyPlan::Blocked(limits) = world.empty_reason(&request) else { panic!() };
        limits.iter().map(|limit| limit.kind).collect::<Vec<_>>()
    };
    assert_eq!(
        limits(&short, |summary| summary.credit = Some(Credit::default())),
        [LimitKind::Credit { left_sat: 0, limit_sat: 0 }]
    );
    assert_eq!(
        limits(&short, |summary| summary.min_amount_sat = 3_000_000),
        [LimitKind::MinAmount { sat: 3_000_000 }; 3]
    );

    let mut narrow = short.clone();
    narrow.policy(1, 0).max_msat = 20_000_000;
    let channel = ChannelId(1);
    assert_eq!(limits(&narrow, |_| ()), [LimitKind::MaxHtlc { channel, sat: 20_000 }]);
}

#[test]
fn credit_is_named_where_it_only_slows_a_correction() {
    let world = ring(&[90; 3]);
    let slowing =
        |request: &PlanRequest| world.planner(1, None).slowing_limits(request, key(1), NOW_S);
    let mut request = world.request(&[]);
    assert_eq!(slowing(&request), []);

    let credits = request.offers.values_mut().filter_map(|summary| summary.credit.as_mut());
    credits.for_each(|credit| credit.per_member_sat = 10);
    assert!(!world.plan_loans(&request).is_empty());
    assert!(matches!(
        slowing(&request)[..],
        [Limit { kind: LimitKind::Credit { limit_sat: 10, .. }, .. }]
    ));
}

fn random_world(rng: &mut SmallRng) -> World {
    let nodes = rng.random_range(3..=10);
    let mut channels = Vec::new();
    for one in 1..=nodes {
        for other in one + 1..=nodes {
            if rng.random_ratio(1, 2) {
                channels.push((
                    one,
                    other,
                    0,
                    rng.random_range(0..2_000),
                    rng.random_range(0..500),
                ));
            }
        }
    }

    let mut world = world(&channels, nodes);
    world.local_sat.fill_with(|| rng.random_range(0..=CAPACITY_SAT));
    world
}

fn check_cycle(before: &World, after: &World, cycle: &Cycle) {
    assert!(is_free(cycle));
    assert!(after.total_worth() > before.total_worth());

    for (old_sat, new_sat) in before.local_sat.iter().zip(&after.local_sat) {
        assert!((BAND.floor_sat.min(*old_sat)..=BAND.ceiling_sat.max(*old_sat)).contains(new_sat));
    }
    for (node, ..) in &before.members {
        let total_sat = |world: &World| world.balances(*node).map(|(_, sat)| sat).sum::<u64>();
        assert!(total_sat(before).abs_diff(total_sat(after)) <= cycle.fee_msat().div_ceil(1_000));
    }
}

#[test]
fn every_cycle_adds_worth_keeps_the_totals_and_stays_within_the_bands() {
    let mut rng = SmallRng::seed_from_u64(debal_test_support::seed());
    let mut checked = 0;
    for _ in 0..60 {
        let mut world = random_world(&mut rng);
        let mut planner = world.planner(1, None);
        for round in 0.. {
            assert!(round < 20, "not at rest: {:?}", world.local_sat);
            let mut request = world.request(&[]);
            // Each leader has another forecast, and the network must rest all the same.
            demand::publish_counts(&mut request, |_, _| rng.random_range(0..6_u32).pow(5));
            let cycles = planner.plan_request(&request, round, NOW_S);
            if cycles.is_empty() {
                break;
            }

            for cycle in &cycles {
                let before = world.clone();
                assert_eq!(world.pay(&mut planner, cycle), Outcome::Committed);
                check_cycle(&before, &world, cycle);
                checked += 1;
            }
        }
    }
    assert!(checked > 20);
}

#[test]
fn a_bystander_that_no_request_would_pay_is_named() {
    let world = ring(&[90; 4]);
    let mut request = with_bystander(&world, false);
    request.participation.clear();

    let limit = Limit { member: key(3), kind: LimitKind::UnpaidBystander };
    assert_eq!(world.empty_reason(&request), EmptyPlan::Blocked(vec![limit]));
}

/// Channel 0 lends 600,000 sat, and two equal routes lead back.
#[test]
fn a_loan_is_not_split_into_cycles_below_the_smallest() {
    let channel = |(one, other, percent)| (one, other, percent, 100, 100);
    let channels = [(1, 2, 46), (2, 3, 95), (3, 1, 95), (2, 4, 95), (4, 1, 95)];
    let world = world(&channels.map(channel), 4);
    let mut request = world.request(&[]);
    request.offers.values_mut().for_each(|summary| summary.min_amount_sat = 400_000);

    let cycles = world.plan_loans(&request);
    assert!(cycles.len() == 1 && cycles[0].amount_msat() > 590_000_000, "{cycles:?}");
}
