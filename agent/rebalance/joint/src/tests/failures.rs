//! Plans after a cycle has got stuck, or has failed without a usable position.

use super::*;
use crate::stuck::StuckHop;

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

    let directory = moves::place(state.path(), &[2; 33]);
    std::fs::create_dir_all(&directory).unwrap();

    for (between, expected) in [(3, StuckHop::ToOutsider(ChannelId(0))), (1, StuckHop::ToParty)] {
        let nodes = [5, between, 6].map(|node| key(node).to_string());
        let entry = r#""hash":"aa","mark":"open","at_s":1,"fee_msat":1,"is_stuck":true"#;
        let line = format!("{{{entry},\"route\":{{\"nodes\":{nodes:?}}}}}\n");
        std::fs::write(directory.join("payments.jsonl"), line).unwrap();

        planner.sync(NOW_S).unwrap();
        assert_eq!(planner.stuck_hop(&cycle), Some(expected));
        assert_eq!(world.plan(&mut planner, &world.offers(0)), []);
    }

    let mut request = PlanRequest::default();
    request.offers = world.offers(0);
    assert_eq!(planner.explain_request(&request, key(2), NOW_S), EmptyPlan::Stuck);
}
