//! Plans on small networks whose balances the planner does not see.

mod failures;
mod lending;

use super::*;
use crate::engine::node::{HopResult, ResultOf};
use crate::search::graph::{Edge, Policy, RoutingGraph};
use debal_protocol::cycles::{
    AmountTag, ChannelSummary, Credit, FeePolicy, HopFailure, Outcome, Refusal, Scorer, Tier,
};
use debal_types::{Bounded, NodeKey};

const NOW_S: u64 = 1_800_000_000;
const CAPACITY_SAT: u64 = 4_000_000;

fn key(node: u8) -> NodeKey {
    NodeKey([node; 33])
}

/// A network with its true balances. A channel's id is its index in `edges`, and in `local_sat`,
/// which has the balance of its first end.
#[derive(Clone, Default)]
struct World {
    edges: Vec<Edge>,
    local_sat: Vec<u64>,
    /// Each member with its bid for a need, and its ask for going below half.
    members: Vec<(u8, u32, u32)>,
}

impl World {
    /// A channel is given as its two ends, the first end's share of the balance in percent, and the
    /// fee rate of each end.
    fn new(channels: &[(u8, u8, u64, u64, u64)], members: &[(u8, u32, u32)]) -> Self {
        let mut world = Self { members: members.to_vec(), ..Self::default() };
        for (id, (one, other, percent, ppm, back_ppm)) in (0..).zip(channels.iter().copied()) {
            let max_msat = CAPACITY_SAT * 1_000;
            let policy =
                |ppm| Policy { base_msat: 1_000, ppm, delta: 80, max_msat, ..Policy::default() };
            let policies = [Some(policy(ppm)), Some(policy(back_ppm))];
            let ends = [NodeKey([one; 33]), NodeKey([other; 33])];
            world.edges.push(Edge { id, capacity_sat: CAPACITY_SAT, ends, policies });
            world.local_sat.push(CAPACITY_SAT * percent / 100);
        }
        world
    }

    fn planner(&self, me: u8, state: Option<&Path>) -> CyclePlanner {
        let mut planner = CyclePlanner::new(key(me), state);
        planner.set_graph(&PublicGraph { edges: self.edges.clone(), names: Vec::new() }, NOW_S);
        planner
    }

    fn summary(&self, (node, bid, ask): (u8, u32, u32), epoch: u64) -> Summary {
        let half = CAPACITY_SAT / 2;
        let channels = self.edges.iter().zip(&self.local_sat).filter_map(|(edge, first)| {
            let end = edge.ends.iter().position(|end| *end == NodeKey([node; 33]))?;
            let local = if end == 0 { *first } else { CAPACITY_SAT - first };
            let mut channel = ChannelSummary::new(ChannelId(edge.id), local, CAPACITY_SAT);
            let deficit = half.saturating_sub(local);
            let spare = local.saturating_sub(half);
            let receive = [Tier::new(deficit, bid, true), Tier::new((half - spare) / 2, 0, false)];
            let send = [Tier::new(spare, 0, true), Tier::new((half - deficit) / 2, ask, false)];
            channel.receive = receive.into_iter().collect();
            channel.send = send.into_iter().collect();
            Some(channel)
        });
        let summary = Summary {
            epoch,
            channels: Bounded::first_of(channels),
            min_amount_sat: 50_000,
            max_amount_sat: 10_000_000,
            budget_sat: 1_000,
            credit: Some(Credit { total_sat: 10_000, per_member_sat: 2_000, ..Credit::default() }),
            ..Summary::default()
        };
        summary.with_tag(AmountTag::draw(u64::from(node) * 389 + epoch))
    }

    fn offers(&self, epoch: u64) -> BTreeMap<NodeKey, Summary> {
        self.members.iter().map(|member| (key(member.0), self.summary(*member, epoch))).collect()
    }

    /// Makes one plan, and checks it against every rule that members enforce.
    fn plan(&self, planner: &mut CyclePlanner, offers: &BTreeMap<NodeKey, Summary>) -> Vec<Cycle> {
        offers.iter().for_each(|(member, summary)| planner.learn_summary(*member, summary, NOW_S));
        let cycles = planner.plan(offers, &BTreeSet::new(), 7, NOW_S);
        self.assert_members_accept(planner, offers.clone(), &cycles);
        cycles
    }

    fn assert_members_accept(
        &self,
        planner: &CyclePlanner,
        mut offers: BTreeMap<NodeKey, Summary>,
        cycles: &[Cycle],
    ) {
        let mut owed = BTreeMap::new();
        let mut spent = BTreeMap::new();
        let mut sent = BTreeSet::new();
        for cycle in cycles {
            assert_eq!(planner.route(cycle).unwrap().len(), cycle.hops.len());
            let opener = cycle.opener().unwrap().node;
            let credit = offers[&opener].credit.clone().unwrap();
            for party in &cycle.parties {
                let (into, out) = cycle.hops_of(party).unwrap();
                let summary = offers.get_mut(&party.node).unwrap();
                let mut channels = summary.channels.to_vec();
                let index_of =
                    |id| channels.iter().position(|listed| listed.channel == id).unwrap();
                let from = index_of(into.channel);
                let to = index_of(out.channel);
                assert!(
                    party.share_msat
                        <= channels[from].receive.price_msat(into.amount_msat).unwrap()
                );
                assert!(party.price_msat >= channels[to].send.price_msat(out.amount_msat).unwrap());
                channels[from].receive.take(into.amount_msat);
                channels[to].send.take(out.amount_msat);
                summary.channels = Bounded::first_of(channels);
                assert!(cycle.amount_msat() >= summary.min_amount_sat * 1_000);
                assert!(cycle.hops[0].amount_msat <= summary.max_amount_sat * 1_000);
                let tag = summary.tag().filter(|_| party.hop > 0);
                assert!(tag.is_none_or(|tag| tag.matches(out.amount_msat)), "{cycle:?}");
                assert!(sent.insert((party.node, out.amount_msat)));
                let spent = spent.entry(party.node).or_insert(0);
                *spent += party.share_msat.saturating_sub(party.price_msat);
                assert!(*spent <= summary.budget_sat * 1_000);
                for (debtor, limit_sat) in
                    [(party.node, credit.per_member_sat), (key(0), credit.total_sat)]
                {
                    let owed = owed.entry((opener, debtor)).or_insert(0);
                    *owed += cycle.rebate_msat(party);
                    assert!(*owed <= limit_sat * 1_000);
                }
            }
        }
    }

    fn pay(&mut self, planner: &mut CyclePlanner, cycle: &Cycle) -> Outcome {
        let mut after = self.local_sat.clone();
        let mut outcome = Outcome::Committed;
        for ((hop, htlc), sender) in (0..).zip(&cycle.hops).zip(planner.nodes(cycle).unwrap()) {
            let index = htlc.channel.0 as usize;
            let sat = htlc.amount_msat / 1_000;
            let forward = NodeKey(self.edges[index].ends[0].0) == sender;
            let left =
                if forward { after[index].checked_sub(sat) } else { Some(after[index] + sat) };
            match left.filter(|left| *left <= CAPACITY_SAT) {
                Some(left) => after[index] = left,
                None => {
                    outcome = Outcome::RolledBack { hop, failure: HopFailure::Liquidity };
                    after.clone_from(&self.local_sat);
                    break;
                }
            }
        }
        self.local_sat = after;
        planner.learn_outcome(cycle, &outcome, NOW_S);
        outcome
    }

    /// Plans and pays until a plan is empty.
    fn run(&mut self, planner: &mut CyclePlanner, max_plans: u64) -> Vec<(Cycle, Outcome)> {
        let mut all = Vec::new();
        for round in 0..=max_plans {
            let cycles = self.plan(planner, &self.offers(round));
            if cycles.is_empty() {
                return all;
            }
            all.extend(cycles.into_iter().map(|cycle| (cycle.clone(), self.pay(planner, &cycle))));
        }
        panic!("not at rest after {max_plans} plans: {:?}", self.local_sat);
    }
}

/// Members 1 and 2 share no channel. Nodes 3 and 4 connect them in one direction, and node 5 in the
/// other. Node 3 holds `percent` of its channel to 4, which a costlier route over node 6 avoids.
fn apart(percent: u64) -> World {
    let channels = [
        (1, 3, 90, 700, 700),
        (3, 4, percent, 10, 10),
        (4, 2, 90, 50, 50),
        (2, 5, 90, 900, 900),
        (5, 1, 90, 60, 60),
        (3, 6, 95, 90, 90),
        (6, 4, 95, 90, 90),
    ];
    World::new(&channels, &[(1, 300, 500), (2, 200, 500)])
}

fn channels(cycle: &Cycle) -> BTreeSet<u64> {
    cycle.hops.iter().map(|hop| hop.channel.0).collect()
}

#[test]
fn an_empty_plan_names_the_condition_that_the_offers_miss() {
    let reason = |channels: &[_], members: &[_]| {
        let world = World::new(channels, members);
        let mut planner = world.planner(1, None);
        assert_eq!(world.plan(&mut planner, &world.offers(1)), []);
        planner.explain_empty_plan(&world.offers(1), NOW_S)
    };
    let ring = |first, last| [(1, 2, first, 0, 0), (2, 3, 50, 300, 300), (1, 3, last, 0, 300)];
    let bidder = [(1, 100, 0)];
    assert_eq!(reason(&ring(100, 0), &[]), EmptyPlan::NoOffers);
    assert_eq!(reason(&ring(50, 50), &bidder), EmptyPlan::NoBids);
    assert_eq!(reason(&ring(0, 0), &bidder), EmptyPlan::NoSource);
    assert_eq!(reason(&[(1, 2, 100, 0, 0), (1, 3, 0, 0, 0)], &bidder), EmptyPlan::NoRoute);
    let too_expensive = reason(&ring(100, 0), &bidder);
    assert!(
        matches!(too_expensive, EmptyPlan::TooExpensive { bid_ppm: 100, needed_ppm: 600..650 }),
        "{too_expensive}"
    );
}

#[test]
fn only_a_hop_between_two_non_members_is_estimated() {
    let world = apart(90);
    let mut planner = world.planner(1, None);
    let cycle = &world.plan(&mut planner, &world.offers(1))[0];

    let sources = planner.hop_sources(cycle, NOW_S);
    assert_eq!(sources.len(), cycle.hops.len());
    for (hop, source) in cycle.hops.iter().zip(sources) {
        let is_hidden = [1, 5, 6].contains(&hop.channel.0);
        assert_eq!(source, if is_hidden { HopSource::Model } else { HopSource::Summary });
    }
}

#[test]
fn a_ring_of_members_is_balanced_for_nothing_within_their_credit() {
    let ring = [(1, 2, 90, 60, 60), (2, 3, 90, 2_500, 1), (3, 4, 90, 3_000, 1), (4, 1, 90, 800, 1)];
    let mut world = World::new(&ring, &[1, 2, 3, 4].map(|node| (node, 0, 0)));
    let done = world.run(&mut world.planner(1, None), 2);
    assert!(done.len() > 1, "one opener's credit does not cover it");
    for (cycle, outcome) in done {
        assert_eq!((outcome, cycle.probability_ppm), (Outcome::Committed, 1_000_000));
        assert_eq!(cycle.scorer, Scorer::Bounds, "the GNN has estimated no hop");
        assert!(cycle.parties.iter().all(|party| party.share_msat == 0 && party.price_msat == 0));
    }
    assert!(
        world.local_sat.iter().all(|sat| sat.abs_diff(2_000_000) < 60_000),
        "{:?}",
        world.local_sat
    );
}

#[test]
fn free_cycles_spread_an_imbalance_and_come_to_rest() {
    let ring = [(1, 2, 98, 60, 60), (2, 3, 50, 60, 60), (3, 1, 50, 60, 60)];
    let mut world = World::new(&ring, &[1, 2, 3].map(|node| (node, 0, 0)));
    world.run(&mut world.planner(1, None), 3);
    assert!((3_000_000..3_500_000).contains(&world.local_sat[0]), "{:?}", world.local_sat);
}

#[test]
fn two_members_share_the_fees_of_non_members_and_both_beat_their_bids() {
    let world = apart(90);
    let cycles = world.plan(&mut world.planner(1, None), &world.offers(0));
    let cycle = &cycles[0];
    assert_eq!((channels(cycle), cycle.scorer), ((0..5).collect(), Scorer::Model));
    assert_eq!(
        cycle.opener().unwrap().node,
        key(2),
        "its own fee is the higher, and needs no credit"
    );
    let [low, high] = [0, 1].map(|at| cycle.parties[at].share_msat);
    assert!((high * 2).abs_diff(low * 3) < high / 100, "shares follow the bids");
    assert!(high < cycle.amount_msat() * 100 / 1_000_000, "it has bid 300 ppm");
    assert!((100_000..900_000).contains(&cycle.probability_ppm));
}

#[test]
fn an_unlikely_route_is_tried_only_for_a_surplus() {
    let cycles = |bid_ppm| {
        let ring: Vec<_> = (1..=9).map(|node| (node, node % 9 + 1, 90, 1, 1)).collect();
        let world = World::new(&ring, &[(1, bid_ppm, 0)]);
        let mut offers = world.offers(0);
        offers.values_mut().for_each(|summary| summary.min_amount_sat = 500_000);
        let graph = PublicGraph { edges: world.edges.clone(), names: Vec::new() };
        let mut planner = CyclePlanner::new(key(1), None).with_prior(Prior::Fixed);
        planner.set_graph(&graph, NOW_S);
        world.plan(&mut planner, &offers)
    };
    assert!((10_000..80_000).contains(&cycles(800)[0].probability_ppm));
    assert_eq!(cycles(40), []);
}

#[test]
fn a_failure_is_planned_around() {
    let mut world = apart(1);
    let done = world.run(&mut world.planner(7, None), 8);
    assert_eq!(done[0].1, Outcome::RolledBack { hop: 3, failure: HopFailure::Liquidity });
    assert!(
        done.iter()
            .any(|(cycle, outcome)| *outcome == Outcome::Committed && channels(cycle).contains(&5))
    );
    assert!(world.local_sat[0] < 2_100_000, "{:?}", world.local_sat);
}

#[test]
fn offline_hops_new_policies_and_stuck_channels_change_the_next_plan() {
    let world = apart(90);
    let offers = world.offers(0);
    let mut first = world.planner(2, None);
    let cycle = world.plan(&mut first, &offers).remove(0);
    let after = |outcome| {
        let mut planner = first.clone();
        planner.learn_outcome(&cycle, &outcome, NOW_S);
        planner.set_graph(&PublicGraph { edges: world.edges.clone(), names: Vec::new() }, NOW_S);
        world.plan(&mut planner, &offers)
    };
    let failed = |failure| after(Outcome::RolledBack { hop: 3, failure }).remove(0);
    assert!(!channels(&failed(HopFailure::Offline)).contains(&1));
    let policy =
        FeePolicy { ppm: 30, cltv_delta: 100, max_msat: 1_000_000_000, ..FeePolicy::default() };
    let repriced = failed(HopFailure::Policy(Some(policy)));
    let [into, out] = [2, 3].map(|hop| repriced.hops[hop]);
    assert_eq!(into.amount_msat - out.amount_msat, out.amount_msat * 30 / 1_000_000);
    assert!(into.cltv_delta - out.cltv_delta == 100 && out.amount_msat <= policy.max_msat);
    let around = first.plan(&offers, &BTreeSet::from([ChannelId(1)]), 0, NOW_S);
    assert!(!around.is_empty() && around.iter().all(|cycle| !channels(cycle).contains(&1)));
}

#[test]
fn another_members_report_steers_plans_for_one_epoch_and_no_route_check() {
    let world = apart(90);
    let offers = world.offers(0);
    let mut planner = world.planner(1, None);
    let cycle = world.plan(&mut planner, &offers).remove(0);
    let policy = FeePolicy { disabled: true, ..FeePolicy::default() };
    for failure in [HopFailure::Offline, HopFailure::Policy(Some(policy))] {
        let mut planner = planner.clone();
        (0..20).for_each(|_| {
            planner.learn_outcome(&cycle, &Outcome::RolledBack { hop: 3, failure }, NOW_S)
        });
        assert!(planner.route(&cycle).is_ok());
        let mut uses_it =
            |now_s| channels(&planner.plan(&offers, &BTreeSet::new(), 0, now_s)[0]).contains(&1);
        assert_eq!([uses_it(NOW_S + 599), uses_it(NOW_S + 600)], [false, true]);
    }
}

#[test]
fn a_price_above_the_public_fee_is_added_to_the_fee() {
    let channels = [(1, 2, 90, 5, 5), (2, 3, 50, 5, 5), (3, 1, 90, 5, 5)];
    let world = World::new(&channels, &[(1, 600, 700), (2, 0, 200)]);
    let mut offers = world.offers(0);
    offers.get_mut(&key(2)).unwrap().credit = None;
    let cycle = world.plan(&mut world.planner(1, None), &offers).remove(0);
    let lender = cycle.party(key(2)).unwrap();
    assert!(lender.price_msat > cycle.amount_msat() / 5_000);
    assert!(
        cycle.fee_received_msat(lender) >= lender.price_msat && cycle.rebate_msat(lender) < 5_000
    );
}

#[test]
fn an_opener_rejects_routes_that_differ_from_its_graph() {
    let world = apart(90);
    let cycle = world.plan(&mut world.planner(1, None), &world.offers(0)).remove(0);
    let with = |change: fn(&mut Edge)| {
        let mut world = world.clone();
        change(&mut world.edges[2]);
        world.planner(2, None).route(&cycle).unwrap_err()
    };
    fn policy(edge: &mut Edge) -> &mut Policy {
        edge.policies[0].as_mut().unwrap()
    }
    let channel = ChannelId(2);
    assert_eq!(with(|edge| policy(edge).ppm = 51), RouteError::Underpaid(channel));
    assert_eq!(with(|edge| policy(edge).delta = 81), RouteError::Underpaid(channel));
    assert_eq!(with(|edge| policy(edge).ppm = 20), RouteError::Overpaid(channel));
    assert_eq!(with(|edge| policy(edge).max_msat = 9), RouteError::Unusable(channel));
    assert_eq!(with(|edge| edge.id = 99), RouteError::Disconnected(channel));
    assert_eq!(with(|edge| edge.ends[1] = NodeKey([6; 33])), RouteError::NotACycle);
    let hops = cycle.hops.to_vec();
    let mut parties = cycle.parties.to_vec();
    parties[1].node = key(4);
    let forged = Cycle::new(hops, parties, 0, Scorer::Bounds).unwrap();
    assert_eq!(world.planner(2, None).route(&forged), Err(RouteError::Misplaced(key(4))));
}

/// [`apart`] as lnd sees it if node 4 gives a discount of 40 on its 50 ppm.
fn discounted() -> World {
    let mut world = apart(90);
    world.edges[1].policies[1].as_mut().unwrap().inbound_ppm = -40;
    world
}

/// Offers in which only member 2 opens cycles.
fn opened_by_two(world: &World) -> BTreeMap<NodeKey, Summary> {
    let mut offers = world.offers(0);
    offers.get_mut(&key(1)).unwrap().credit = None;
    offers
}

fn refused() -> Outcome {
    Outcome::Refused { node: key(2), reason: Refusal::Route }
}

#[test]
fn an_opener_accepts_the_plan_of_a_leader_that_sees_other_inbound_fees() {
    let offers = opened_by_two(&apart(90));
    let lnd = |member| discounted().planner(member, None);
    let cln = |member| apart(90).planner(member, None).with_inbound_fees(false);
    let by_lnd = discounted().plan(&mut lnd(1), &offers).remove(0);
    let by_cln = apart(90).plan(&mut cln(1), &offers).remove(0);
    assert!(cln(2).route(&by_lnd).is_ok() && lnd(2).route(&by_cln).is_ok());
    let expects_discounts = apart(90).planner(2, None);
    assert_eq!(expects_discounts.route(&by_lnd), Err(RouteError::Underpaid(ChannelId(2))));
}

#[test]
fn a_refused_route_is_not_planned_again_for_an_hour() {
    let world = apart(90);
    let offers = opened_by_two(&world);
    let mut leader = world.planner(1, None);
    let first = world.plan(&mut leader, &offers).remove(0);
    leader.learn_outcome(&first, &refused(), NOW_S);
    let mut routes = |now_s| -> Vec<_> {
        leader.plan(&offers, &BTreeSet::new(), 0, now_s).iter().map(channels).collect()
    };
    let around = routes(NOW_S + 3_599);
    assert!(!around.is_empty() && !around.contains(&channels(&first)), "{around:?}");
    assert!(routes(NOW_S + 3_600).contains(&channels(&first)));
}

#[test]
fn a_channel_that_an_opener_names_is_avoided_in_its_cycles_only() {
    let world = apart(90);
    let mut leader = world.planner(1, None);
    let first = world.plan(&mut leader, &world.offers(0)).remove(0);
    leader.learn_outcome(&first, &refused(), NOW_S);
    leader.learn_refused_channel(key(2), ChannelId(4), NOW_S);
    assert_eq!(world.plan(&mut leader, &opened_by_two(&world)), []);
    let other = world.plan(&mut leader, &world.offers(0)).remove(0);
    assert_eq!((other.opener().unwrap().node, channels(&other)), (key(1), channels(&first)));
}

#[test]
fn a_reported_failure_is_planned_around_although_our_own_result_stands() {
    let world = apart(90);
    let offers = opened_by_two(&world);
    let mut leader = world.planner(1, None);
    let direction = ChannelDirection { id: 1, capacity_sat: CAPACITY_SAT, back: false };
    leader.beliefs.passed(direction, 3_000_000, NOW_S);
    let first = world.plan(&mut leader, &offers).remove(0);
    let failed = Outcome::RolledBack { hop: 3, failure: HopFailure::Liquidity };
    leader.learn_outcome(&first, &failed, NOW_S);
    assert_eq!(leader.beliefs.bound(direction, NOW_S).low_sat, 3_000_000);
    let next = world.plan(&mut leader, &offers);
    let mut over_it = next.iter().filter(|cycle| channels(cycle).contains(&1));
    assert!(over_it.all(|cycle| cycle.amount_msat() <= first.hops[3].amount_msat / 2));
}

#[test]
fn what_is_imported_from_the_node_changes_neither_observations_nor_plans() {
    let world = apart(1);
    let direction = |id| ChannelDirection { id, capacity_sat: CAPACITY_SAT, back: false };
    let published = |results: &[HopResult]| {
        let state = tempfile::tempdir().unwrap();
        // What a circular payment of member 1 leaves in the state directory.
        let mut found = Beliefs::default();
        found.import(&RoutingGraph::new(NodeKey([1; 33]), &world.edges), results, NOW_S);
        let lone_chance = found.chance(direction(1), 100_000, NOW_S);
        found.passed(direction(1), 1_234_567, NOW_S);
        let journal = journal::PaymentJournal::open(
            &moves::node_directory(state.path(), &NodeKey([1; 33])),
            NOW_S,
        );
        journal.unwrap().learn(&found, &[], NOW_S).unwrap();
        let mut leader = world.planner(1, Some(state.path()));
        leader.sync(NOW_S).unwrap();
        (lone_chance, leader.observations(NOW_S), world.plan(&mut leader, &world.offers(1)))
    };
    let failed = |edge: &Edge| {
        [false, true].map(|back| {
            HopResult::failed(ResultOf::Channel { id: edge.id, back }, 50_000_000, NOW_S)
        })
    };
    let results: Vec<HopResult> = world.edges.iter().flat_map(failed).collect();
    let (lone_chance, observations, plan) = published(&[]);
    let (informed_chance, informed_observations, informed_plan) = published(&results);
    assert!(informed_chance < lone_chance / 2.0 && !observations.is_empty() && !plan.is_empty());
    assert_eq!(informed_observations, observations);
    assert_eq!(informed_plan, plan);
}

#[test]
fn no_observation_names_a_private_channel_of_other_members() {
    let name = debal_protocol::cycles::private::private_name("ab:0");
    let mut world = apart(1);
    world.edges[1].id = name.0;

    let mut planner = world.planner(1, None);
    for id in [name.0, 5] {
        let direction = ChannelDirection { id, capacity_sat: CAPACITY_SAT, back: false };
        planner.beliefs.passed(direction, 654_321, NOW_S);
    }

    let observations = planner.observations(NOW_S);
    let observed: Vec<_> = observations.iter().map(|observation| observation.channel).collect();
    assert_eq!(observed, [ChannelId(5)]);
}

#[test]
fn one_members_payment_results_reach_anothers_own_payments() {
    let world = apart(1);
    let state = tempfile::tempdir().unwrap();
    let place = |node: u8| moves::node_directory(state.path(), &NodeKey([node; 33]));
    let direction = |id| ChannelDirection { id, capacity_sat: CAPACITY_SAT, back: false };
    let [mut reporter, mut listener] = [1, 2].map(|node| world.planner(node, Some(state.path())));
    reporter.sync(NOW_S).unwrap();
    let mut found = Beliefs::default();
    found.passed(direction(0), 123_456, NOW_S);
    found.refused(direction(1), 123_456, NOW_S);
    found.passed(direction(5), 654_321, NOW_S);
    found.moved(direction(5), 200_000, true, NOW_S);
    journal::PaymentJournal::open(&place(1), NOW_S).unwrap().learn(&found, &[], NOW_S).unwrap();
    reporter.sync(NOW_S).unwrap();
    let mut summary = world.summary((1, 0, 0), 1);
    summary.observations = Bounded::first_of(reporter.observations(NOW_S));
    let expected = [
        Observation::new(ChannelId(1), 0, 130_000, 0),
        Observation::new(ChannelId(5), 450_000, 3_800_000, 0).with_moved(200_000),
    ];
    assert_eq!((&summary.observations[..], reporter.observations(NOW_S)), (&expected[..], vec![]));
    listener.learn_summary(key(1), &summary, NOW_S);
    summary.sequence += 1;
    listener.learn_summary(key(1), &summary, NOW_S);
    listener.sync(NOW_S).unwrap();
    let bound = |id| journal::learned(&place(2)).0.bound(direction(id), NOW_S);
    assert_eq!(
        (bound(1).high_sat, bound(5).low_sat, bound(0).low_sat),
        (130_000, 450_000, 3_560_000)
    );
    assert_eq!(listener.observations(NOW_S), [], "hearsay is not passed on");
}

#[test]
fn random_networks_and_extreme_offers_give_only_plans_that_members_accept() {
    let mut state = 1_u64;
    let mut planned = 0;
    let mut draw = |values: &[u64]| {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        values[(state >> 33) as usize % values.len()]
    };
    for _ in 0..150 {
        let fees = [0, 1, 40, 150, 900, 20_000, u32::MAX.into()];
        let pairs = (1..12).flat_map(|one| (one + 1..=12).map(move |other| (one, other)));
        let channels: Vec<_> = pairs
            .filter_map(|(one, other)| {
                let channel = (one, other, draw(&[1, 10, 50, 85, 99]), draw(&fees), draw(&fees));
                (draw(&[0, 1, 2]) == 0).then_some(channel)
            })
            .collect();
        let prices = [0, 0, 200, 700, u32::MAX.into()];
        let members: Vec<_> = (1..=draw(&[1, 3, 6, 12]) as u8)
            .map(|node| (node, draw(&prices) as u32, draw(&prices) as u32))
            .collect();
        let mut world = World::new(&channels, &members);
        for policy in world.edges.iter_mut().flat_map(|edge| edge.policies.iter_mut().flatten()) {
            policy.base_msat = draw(&[0, 0, 1_000, 90_000]);
            policy.inbound_ppm = draw(&[0, 100, 100, 100, 130]) as i64 - 100;
            policy.max_msat = draw(&[300_000_000, 3_900_000_000, 3_900_000_000, u64::MAX]);
        }
        let mut offers = world.offers(0);
        for summary in offers.values_mut() {
            summary.budget_sat = draw(&[0, 30, 1_000, 1 << 40]);
            summary.min_amount_sat = draw(&[0, 50_000, 400_000]);
            summary.max_amount_sat = draw(&[500_000, 1 << 40]);
        }
        planned += world.plan(&mut world.planner(1, None), &offers).len();
    }
    assert!(planned > 100, "{planned}");
}

#[test]
fn tags_cost_a_free_cycle_through_non_members_nothing() {
    // The members 1, 3, 5 and 7 bid nothing, and the non-members between them charge nothing.
    let ring: Vec<_> =
        (1..=8).map(|node| (node, node % 8 + 1, 90, 300 * u64::from(node % 2), 0)).collect();
    let mut world = World::new(&ring, &[(1, 0, 0), (3, 0, 0), (5, 0, 0), (7, 0, 0)]);
    let policies = world.edges.iter_mut().flat_map(|edge| edge.policies.iter_mut().flatten());
    policies.for_each(|policy| policy.base_msat = 0);
    for epoch in 0..200 {
        let mut offers = world.offers(epoch);
        // An earlier agent has no tag.
        offers.entry(key(5)).and_modify(|summary| summary.sequence = NOW_S);
        let cycles = world.plan(&mut world.planner(1, None), &offers);
        assert_eq!((cycles[0].parties.len(), cycles[0].external_fee_msat()), (4, 0));
    }
}

#[test]
fn urgency_decides_between_equal_bids_and_loses_to_a_higher_one() {
    // Member 1 has 400,000 sat to spare, and two empty channels: numbers 3 and 4.
    let edges =
        [(1, 5, 60, 0, 0), (5, 3, 99, 9, 9), (5, 4, 99, 9, 9), (3, 1, 90, 9, 9), (4, 1, 90, 9, 9)];
    let world = World::new(&edges, &[(1, 300, 5_000)]);
    let served = |urgent: u64, last_bid_ppm| {
        let mut offers = world.offers(0);
        let summary = offers.get_mut(&key(1)).unwrap();
        let mut own = summary.channels.to_vec();
        own[2].receive = [Tier::new(1_600_000, last_bid_ppm, true)].into_iter().collect();
        summary.channels = Bounded::first_of(own);
        let urgent = [(key(1), Urgency::new(0, [ChannelId(urgent)]).unwrap())].into();
        let mut planner = world.planner(1, None).with_prior(Prior::Fixed);
        planner.set_graph(&PublicGraph { edges: world.edges.clone(), names: Vec::new() }, NOW_S);
        let cycles = planner.plan_with_urgency(&offers, &urgent, &BTreeSet::new(), 7, NOW_S);
        world.assert_members_accept(&planner, offers, &cycles);
        cycles.iter().map(|cycle| cycle.hops.last().unwrap().channel.0).collect::<BTreeSet<_>>()
    };
    assert_eq!(served(3, 300), [3].into());
    assert_eq!(served(4, 300), [4].into());
    assert_eq!(served(3, 301), [4].into());
}

#[test]
fn the_needed_bid_is_the_one_from_which_a_cycle_is_planned() {
    let bidding = |bid_ppm| World { members: vec![(1, bid_ppm, 500), (2, 40, 500)], ..apart(90) };
    let world = bidding(50);
    let mut planner = world.planner(1, None);
    assert_eq!(world.plan(&mut planner, &world.offers(0)), []);
    // The non-members charge 10, 50 and 60 ppm and a base fee each, and member 2 bids 40.
    let needed_ppm = planner.needed_bids_ppm(&world.offers(0), NOW_S)[&ChannelId(4)];
    assert_eq!(needed_ppm, 86);

    let world = bidding(needed_ppm + 1);
    let cycle = world.plan(&mut planner, &world.offers(1)).remove(0);
    let estimates = planner.hop_probabilities_ppm(&cycle, NOW_S);
    let estimated = cycle.hops.iter().zip(estimates).filter(|(_, ppm)| ppm.is_some());
    assert_eq!(estimated.map(|(hop, _)| hop.channel.0).collect::<Vec<_>>(), [1]);
}

/// 1 and 2 both need a rebalance, which non-member 3 or the dearer 4 can carry.
fn two_routes() -> World {
    let channels = [
        (1, 2, 90, 100, 100),
        (2, 3, 90, 100, 10),
        (3, 1, 90, 10, 100),
        (2, 4, 90, 100, 50),
        (4, 1, 90, 50, 100),
    ];
    World::new(&channels, &[(1, 500, 0), (2, 500, 0)])
}

#[test]
fn a_plan_has_no_more_cycles_of_a_member_than_it_accepts() {
    let world = two_routes();
    let mut offers = world.offers(1);
    offers.values_mut().for_each(|summary| summary.max_amount_sat = 100_000);
    let planned = |max_cycles| {
        let mut request = PlanRequest { offers: offers.clone(), ..PlanRequest::default() };
        request.cycle_limits.insert(key(2), max_cycles);
        let cycles = world.planner(1, None).plan_request(&request, 7, NOW_S);
        cycles.iter().filter(|cycle| cycle.party(key(2)).is_some()).count()
    };
    assert_eq!([planned(0), planned(2)], [0, 2]);
    assert!(planned(32) > 2);
}

#[test]
fn no_cycle_passes_a_member_that_lists_no_channel() {
    let world = two_routes();
    let passes = |offers: &BTreeMap<NodeKey, Summary>| {
        let mut planner = world.planner(1, None);
        let cycles = world.plan(&mut planner, offers);
        assert!(!cycles.is_empty());
        cycles.iter().any(|cycle| planner.nodes(cycle).unwrap().contains(&key(3)))
    };
    let mut offers = world.offers(1);
    assert!(passes(&offers));
    offers.insert(key(3), Summary::default());
    assert!(!passes(&offers));
}
