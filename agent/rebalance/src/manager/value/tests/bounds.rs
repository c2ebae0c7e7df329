//! The bounds that SECURITY.md and the guide state for faked demand and for the goal `balance`.

use super::*;
use crate::manager::outages::Outages;
use crate::manager::pass::OwnRecords;
use crate::search::graph::Edge;
use debal_liquidity::Goal;
use debal_liquidity::capacity::{Direction, Role};
use debal_types::NodeKey;

const FIRST_PEER: NodeKey = NodeKey([0; 33]);
const SECOND_PEER: NodeKey = NodeKey([1; 33]);

fn lender(local_sat: &[u64]) -> TestNode {
    let channel = |&local_sat: &u64| TestChannel { local_sat, ..QUIET };
    let mut node = TestNode::new(&local_sat.iter().map(channel).collect::<Vec<_>>());
    node.policy.thresholds = Thresholds::new(0, 200_000, Duration::from_secs(7_200));
    node.policy.goal = Goal::Balance;
    node
}

fn trusting_first_peer(node: &TestNode) -> GroupTerms {
    let mut terms = GroupTerms::with_default_limits();
    terms.public = node.snapshot().channels.iter().map(|channel| channel.id).collect();
    terms.partners.trusted.insert(FIRST_PEER);
    terms
}

fn with_survey<T>(
    node: &TestNode,
    snapshot: &NodeSnapshot,
    read: impl FnOnce(Survey<'_>) -> T,
) -> T {
    let no_files = &mut |_: &str| Err(String::new());
    let rules = Rules::compile(node.rules, "", no_files, Options::default()).unwrap();
    let state = node.state();
    let policy = Arc::new(node.policy.clone());

    let curves = Default::default();
    let survey = Survey::new(
        &TERMS,
        policy,
        snapshot,
        (&rules, &state),
        Spending::default(),
        BTreeSet::new(),
    );
    read(survey.with_history(node.demand.clone(), &curves))
}

/// The floor and the ceiling of each peer's loan.
fn band_percents(node: &TestNode, terms: &GroupTerms) -> Vec<[u64; 2]> {
    let offers = with_survey(node, &node.snapshot(), |survey| {
        Bidding::default().offers(&survey, terms, &BTreeMap::new())
    });

    let percent = |sat: u64| sat * 100 / CAPACITY_SAT;
    let bands = offers.lending.unwrap().bands.into_values();
    bands.map(|band| [band.floor_sat, band.ceiling_sat].map(percent)).collect()
}

#[test]
fn the_band_lies_around_the_target_and_is_wider_only_with_a_trusted_peer() {
    let mut node = lender(&[2_500_000; 2]);
    let mut terms = trusting_first_peer(&node);
    assert_eq!(band_percents(&node, &terms), [[30, 70]; 2]);

    terms.trusted_band_ppm = 500_000;
    assert_eq!(band_percents(&node, &terms), [[22, 78], [30, 70]]);

    terms.trusted_band_ppm = 0;
    terms.lend_band_ppm = 100_000;
    node.policy.target_ppm = 600_000;
    assert_eq!(band_percents(&node, &terms), [[50, 70]; 2]);
}

#[test]
fn a_listed_node_without_an_agent_keeps_its_expected_sales() {
    let mut node = lender(&[4_500_000; 2]);
    node.channels.iter_mut().for_each(|channel| channel.outgoing = 400);
    node.policy.goal_scope = debal_liquidity::GoalScope::Members;
    let terms = trusting_first_peer(&node);
    let unlisted = band_percents(&node, &terms)[1];
    assert!(unlisted[0] > 50, "{unlisted:?}");

    node.policy.members = [FIRST_PEER, SECOND_PEER].into();
    assert_eq!(band_percents(&node, &terms), [[30, 70], unlisted]);
}

#[test]
fn a_lender_without_a_request_neither_bids_nor_pays_whatever_it_sells() {
    let mut node = lender(&[1_000_000, 3_900_000]);
    node.channels[0].outgoing = 40;

    let at_theta = node.pass();
    assert!(!at_theta.offers.iter().any(Offer::has_bid));
    assert!(at_theta.payments.is_empty());

    node.channels[0].local_sat = 900_000;
    let below_theta = node.pass();
    assert!(below_theta.offers[0].has_bid());
    assert!(below_theta.payments.contains_key(&[1, 0]));
}

#[test]
fn failed_forwards_alone_cause_no_request_that_would_bid_the_fee_limit() {
    let mut node = lender(&[1_500_000]);
    node.failures = 700;
    let mut state = node.state();
    for (age, failed) in (1..).zip(state.node.failed_forwards.iter_mut().rev()) {
        failed.timestamp = state.node.now - age * 600;
        failed.amt_msat = 1_600_000_000;
    }

    let demand = debal_fees::demand::estimate(&state, TERMS.demand_days);
    let channel = demand.channel(node.id(0)).unwrap();
    assert!(channel.failed_sat > 0);

    let outlook = demand.outlook(channel, 1_500_000, 3_500_000);
    assert_eq!(outlook.depletion.quantile_s(0.5), None);
}

/// The minutes until a warning of low send capacity, on a node whose balance is mostly with a peer
/// that has no other channels; `None` if there is no warning within an hour.
fn minutes_until_capacity_warning(change_terms: fn(&mut GroupTerms)) -> Option<u64> {
    let mut node = lender(&[4_900_000, 100_000]);
    node.policy.least_capacity_sat.send = Some(1_000_000);
    let mut terms = trusting_first_peer(&node);
    terms.partners.epoch_s = 600;
    change_terms(&mut terms);

    let mut snapshot = node.snapshot();
    snapshot.graph.edges.push(Edge {
        id: 1,
        capacity_sat: 4 * CAPACITY_SAT,
        ends: [SECOND_PEER, NodeKey([7; 33])],
        policies: [Some(Default::default()); 2],
    });

    let mut book = Spending::default();
    (0..60).find(|minute| {
        snapshot.now_s = NOW_S + 60 * minute;
        with_survey(&node, &snapshot, |survey| {
            let offers = Bidding::default().offers(&survey, &terms, &BTreeMap::new());
            let mut reading =
                survey.read_capacity(&OwnRecords::default(), false, &mut Outages::default());
            reading.await_loans(Some((&offers, &terms)));
            reading.record(&mut book, &mut Vec::new());
        });
        book.capacity.warnings().next().is_some()
    })
}

#[test]
fn a_capacity_warning_waits_three_epochs_for_the_loans_of_trusted_members() {
    assert_eq!(minutes_until_capacity_warning(|_| ()), Some(30));
    assert_eq!(minutes_until_capacity_warning(|terms| terms.partners.epoch_s = 120), Some(6));
    assert_eq!(minutes_until_capacity_warning(|terms| terms.partners.trusted.clear()), Some(0));
}

#[test]
fn the_liquidity_of_a_declared_role_is_not_lent() {
    let mut shop = lender(&[600_000]).with_own(Direction::Receive, 250_000);
    shop.policy.role = Some(Role::Receiver);
    let terms = trusting_first_peer(&shop);

    let [_, ceiling_percent] = band_percents(&shop, &terms)[0];
    assert_eq!(ceiling_percent, 600_000 * 100 / CAPACITY_SAT);
}
