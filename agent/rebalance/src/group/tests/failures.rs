//! Plans after a cycle has got stuck, or has failed without a usable position.

use super::*;
use crate::group::stuck::StuckHop;

/// Replaces the journal of the node `me`. Each route has the nodes from its first peer to its last.
pub(super) fn journal_stuck_payments(state: &Path, me: u8, routes: &[&[u8]]) {
    let line = |(index, route): (usize, &&[u8])| {
        let nodes: Vec<String> = route.iter().map(|node| key(*node).to_string()).collect();
        let entry = r#""mark":"open","at_s":1,"fee_msat":1,"is_stuck":true"#;
        format!("{{\"hash\":\"{index:02}\",{entry},\"route\":{{\"nodes\":{nodes:?}}}}}\n")
    };

    let directory = moves::node_directory(state, &NodeKey([me; 33]));
    std::fs::create_dir_all(&directory).unwrap();
    let lines: String = routes.iter().enumerate().map(line).collect();
    std::fs::write(directory.join("payments.jsonl"), lines).unwrap();
}

#[test]
fn an_unreadable_failure_limits_the_remote_hops_and_a_cancelled_cycle_does_not() {
    let cancelled = Outcome::RolledBack { hop: 0, failure: HopFailure::Other };

    for (outcome, hops) in [(UNREADABLE_FAILURE, 1..4), (cancelled, 0..1)] {
        let world = apart(90);
        let mut planner = world.planner(2, None);
        let cycle = world.plan(&mut planner, &world.offers(0)).remove(0);
        planner.learn_outcome(&cycle, &outcome, NOW_S);

        let limited: BTreeSet<u64> =
            planner.failures.limits_sat(NOW_S).keys().map(|(id, _)| *id).collect();
        assert_eq!(limited, cycle.hops[hops].iter().map(|hop| hop.channel.0).collect());
    }
}

#[test]
fn a_stuck_cycle_is_planned_around_until_it_ends() {
    let world = apart(90);
    let offers = world.offers(0);
    let mut planner = world.planner(1, None);
    let cycle = world.plan(&mut planner, &offers).remove(0);

    let mut is_repeated_after = |outcome| {
        planner.learn_outcome(&cycle, &outcome, NOW_S);
        world.plan(&mut planner, &offers).iter().any(|next| channels(next) == channels(&cycle))
    };
    assert!(!is_repeated_after(Outcome::Stuck));
    assert!(is_repeated_after(Outcome::Refused { node: key(2), reason: Refusal::Unavailable }));
}

#[test]
fn a_journaled_stuck_payment_keeps_cycles_off_the_nodes_between_its_peers() {
    let world = apart(90);
    let state = tempfile::tempdir().unwrap();
    let mut planner = world.planner(2, Some(state.path()));
    let cycle = world.plan(&mut planner, &world.offers(0)).remove(0);
    assert_eq!(planner.stuck_hop(&cycle), None);

    for (between, expected) in [(3, StuckHop::ToOutsider(ChannelId(0))), (1, StuckHop::ToParty)] {
        journal_stuck_payments(state.path(), 2, &[&[5, between, 6]]);
        planner.sync(NOW_S).unwrap();
        assert_eq!(planner.stuck_hop(&cycle), Some(expected));
        assert_eq!(world.plan(&mut planner, &world.offers(0)), []);
    }

    let request = PlanRequest { offers: world.offers(0), ..PlanRequest::default() };
    assert_eq!(planner.explain_request(&request, key(2), NOW_S), EmptyPlan::Stuck);
}
