//! Three members close their ring through one of two relays, of which only the fees are known.

use super::*;
use crate::engine::node::PublicGraph;
use crate::group::{Prior, Scoring};
use crate::search::graph::{Edge, Policy};
use debal_learn::gnn::balances::{BINS, BalanceModel, MODEL};
use debal_learn::model::ModelFile;
use debal_protocol::cycles::{ChannelSummary, Credit, Cycle, HopFailure, Outcome, Summary, Tier};
use debal_types::{Bounded, NodeKey};

const NOW_S: u64 = 1_800_000_000;
const AMOUNT_SAT: u64 = 1_000_000;
/// The channels of a relay that is probably empty, as it charges more towards the exit than back.
const EMPTY_RELAY: [u64; 2] = [4, 5];
/// The channels of a relay that is probably full, and costs a little more.
const FULL_RELAY: [u64; 2] = [6, 7];

/// Members 1 to 3, the gate 4, the relays 5 and 6, and the exit 7.
fn graph() -> PublicGraph {
    let edge = |id, ends: [u8; 2], capacity_sat: u64, rates_ppm: [u64; 2]| {
        let max_msat = capacity_sat * 900;
        let policy = |ppm| Some(Policy { ppm, delta: 80, max_msat, ..Policy::default() });
        Edge {
            id,
            capacity_sat,
            ends: ends.map(|end| NodeKey([end; 33])),
            policies: rates_ppm.map(policy),
        }
    };
    let edges = vec![
        edge(0, [7, 1], 4_000_000, [20, 100]),
        edge(1, [1, 2], 4_000_000, [100, 100]),
        edge(2, [2, 3], 4_000_000, [100, 100]),
        edge(3, [3, 4], 4_000_000, [100, 100]),
        edge(4, [4, 5], 6_000_000, [40, 1]),
        edge(5, [5, 7], 6_000_000, [40, 1]),
        edge(6, [4, 6], 6_000_000, [45, 600]),
        edge(7, [6, 7], 6_000_000, [45, 600]),
    ];
    PublicGraph { edges, names: Vec::new() }
}

fn summary(member: u8) -> Summary {
    let mut depleted = ChannelSummary::new(ChannelId(u64::from(member) - 1), 400_000, 4_000_000);
    depleted.receive = [Tier::new(AMOUNT_SAT, 300, true)].into_iter().collect();
    let mut full = ChannelSummary::new(ChannelId(member.into()), 3_600_000, 4_000_000);
    full.send = [Tier::new(AMOUNT_SAT, 0, true)].into_iter().collect();

    let credit = Credit { total_sat: 10_000, per_member_sat: 2_000, ..Credit::default() };

    Summary {
        channels: Bounded::first_of([depleted, full]),
        min_amount_sat: 50_000,
        max_amount_sat: 10_000_000,
        budget_sat: 1_000,
        credit: Some(credit),
        ..Summary::default()
    }
}

fn members() -> BTreeSet<NodeKey> {
    (1..=3).map(|member| NodeKey([member; 33])).collect()
}

fn leader(prior: Prior) -> CyclePlanner {
    let mut planner = CyclePlanner::new(NodeKey([1; 33]), None).with_prior(prior);
    planner.set_graph(&graph(), NOW_S);
    planner
}

fn first_cycle(planner: &mut CyclePlanner) -> Cycle {
    let offers: BTreeMap<_, _> = members().into_iter().zip((1..).map(summary)).collect();
    for (member, summary) in &offers {
        planner.learn_summary(*member, summary, NOW_S);
    }
    planner.plan(&offers, &BTreeSet::new(), 7, NOW_S).remove(0)
}

fn relay_of(cycle: &Cycle) -> Vec<u64> {
    cycle.hops.iter().map(|hop| hop.channel.0).filter(|id| *id >= EMPTY_RELAY[0]).collect()
}

fn chance(planner: &CyclePlanner, channel: u64) -> f64 {
    let arc = planner.network.arc_index((channel, false)).unwrap();
    planner.beliefs.chance(planner.network.direction(arc), AMOUNT_SAT, NOW_S)
}

#[test]
fn before_any_attempt_the_full_relay_scores_twenty_points_above_the_empty_one() {
    let mut planner = leader(Prior::Model);
    assert_eq!(relay_of(&first_cycle(&mut planner)), FULL_RELAY);

    for channels in FULL_RELAY.into_iter().zip(EMPTY_RELAY) {
        let [full, empty] = <[u64; 2]>::from(channels).map(|id| chance(&planner, id));
        assert!(full >= empty + 0.2, "{full} against {empty}");
    }
}

#[test]
fn other_weights_change_the_scores_and_the_route() {
    // With its readout reversed, the model expects each balance at the other end.
    let mut file = ModelFile::read(MODEL).unwrap();
    for readout in file.tensors.iter_mut().rev().take(2) {
        readout.values.chunks_mut(BINS).for_each(<[f32]>::reverse);
    }
    let balance_model = Some(BalanceModel::new(&file).unwrap());
    let scoring = Scoring { balance_model, ..Scoring::default() };
    let mut mirrored = leader(Prior::Model).with_scoring(scoring);
    mirrored.estimate(NOW_S);

    let mut shipped = leader(Prior::Model);
    let [usual, other] = [&mut shipped, &mut mirrored].map(first_cycle);
    assert_eq!([relay_of(&usual), relay_of(&other)], [FULL_RELAY, EMPTY_RELAY]);
    assert_ne!(usual.probability_ppm, other.probability_ppm);
    assert!(chance(&mirrored, FULL_RELAY[0]) < chance(&shipped, FULL_RELAY[0]) - 0.2);
}

#[test]
fn the_recorded_estimates_cover_the_hidden_channels_and_follow_a_failure() {
    let mut planner = leader(Prior::Model);
    let cycle = first_cycle(&mut planner);
    let channel = ChannelId(FULL_RELAY[0]);

    let before = planner.hidden_balances(&members(), NOW_S);
    assert!(before.keys().map(|id| id.0).eq(4..8));
    let estimate = &before[&channel];
    assert!(estimate.is_by_gnn && estimate.quantiles_sat[1] > 3_000_000, "{estimate:?}");
    for informed in [estimate.gnn.unwrap(), estimate.rule] {
        assert!(informed.log_loss(0.97) < estimate.fixed.log_loss(0.97));
        assert!(informed.log_loss(0.03) > estimate.fixed.log_loss(0.03));
    }

    let hop = cycle.hops.iter().position(|hop| hop.channel == channel).unwrap() as u8;
    let outcome = Outcome::RolledBack { hop, failure: HopFailure::Liquidity };
    planner.learn_outcome(&cycle, &outcome, NOW_S);
    let after = planner.hidden_balances(&members(), NOW_S);
    assert!(after[&channel].quantiles_sat[1] < AMOUNT_SAT, "{after:?}");
}

#[test]
fn the_fixed_prior_takes_the_cheaper_relay_and_records_no_estimate_of_the_gnn() {
    let mut planner = leader(Prior::Fixed);
    assert_eq!(relay_of(&first_cycle(&mut planner)), EMPTY_RELAY);

    let estimate = &planner.hidden_balances(&members(), NOW_S)[&ChannelId(FULL_RELAY[0])];
    assert!(!estimate.is_by_gnn && estimate.gnn.is_none());
}
