//! Runs a batch of seeds that every change must pass, and the scenarios that once failed.
//!
//! These tests must take less than a minute. Longer runs are made with `sim-cluster simulate`.

#![allow(clippy::panic, clippy::unwrap_used)]

use debal_simulator::{forwarded, parallel};
use std::ops::ControlFlow;

#[test]
fn the_number_of_threads_changes_no_result() {
    let outcomes = |threads| {
        let mut outcomes = Vec::new();
        let run = |seed| forwarded::run_market(seed, None);
        parallel::in_order(40..48, threads, run, |_, outcome| {
            outcomes.push(outcome);
            ControlFlow::Continue(())
        });
        outcomes
    };

    let alone = outcomes(1);
    assert_eq!(alone, outcomes(2));
    assert_eq!(alone, outcomes(5));
}

#[test]
fn forwarded_cycles_cost_no_honest_member_more_than_its_limits() {
    let mut counts = std::collections::BTreeMap::<String, u64>::new();
    for seed in 0..=150 {
        let outcome = debal_simulator::forwarded::run_market(seed, None);
        assert_eq!(outcome.violations, [], "seed {seed}");
        outcome
            .counts
            .into_iter()
            .for_each(|(what, count)| *counts.entry(what).or_default() += count);
    }
    println!("{counts:#?}");
    for what in [
        "cycle committed",
        "cycle rolled back",
        "statement paid",
        "claim disputed",
        "loan committed",
        "payload: refresh",
        "payload: refused channels",
    ] {
        assert!(counts[what] > 50, "{what}");
    }
    let copies = counts["lie: leader copies a customer's amounts"];
    let matched = counts.get("copied amounts have the tag by chance").copied().unwrap_or(0);
    assert!(copies > 100 && matched * 100 <= copies, "{matched} of {copies}");
}

#[test]
fn rings_remove_their_shortages_after_faults_and_then_rest() {
    let seeds = std::env::var("DEBAL_RING_SEEDS").map_or(20, |count| count.parse().unwrap());
    let mut reached = std::collections::BTreeMap::<String, u64>::new();
    for seed in 0..seeds {
        let outcome = debal_simulator::forwarded::run_rings(seed, None);
        assert_eq!(outcome.violations, [], "seed {seed}");
        for (what, count) in outcome.counts {
            *reached.entry(what).or_default() += count;
        }
    }
    println!("{reached:#?}");

    for what in [
        "agent crashed",
        "customer's forward during a cycle",
        "cycle in a second group",
        "cycle over a private channel",
        "forwarder stops",
        "leader stops",
        "node stops",
        "opener stops",
        "payload: cycle limit",
        "payload: partial loans",
        "payload: participation",
        "payload: refresh",
        "payload: urgency",
        "planning job dropped",
        "recovery in time",
        "shortage removed",
    ] {
        assert!(reached.contains_key(what), "{what}");
    }
}

#[test]
fn groups_outlive_absent_members_partitions_and_cheats() {
    for seed in 0..9 {
        assert_eq!(debal_simulator::groups::run(seed, None).violations, [], "seed {seed}");
    }
}

#[test]
fn partitions_heal_in_seeds_that_once_failed() {
    for seed in [266, 930_092, 930_417, 930_710, 930_769, 932_425] {
        assert_eq!(debal_simulator::groups::run(seed, None).violations, [], "seed {seed}");
    }
}

#[test]
fn a_listed_node_returns_after_losing_its_seat_to_its_abandoned_identity() {
    assert_eq!(debal_simulator::groups::run(94_000_510, None).violations, []);
}

#[test]
fn a_listed_node_returns_although_only_its_vanished_inviter_knew_its_identity() {
    for seed in [95_000_138, 95_001_527, 96_000_788] {
        assert_eq!(debal_simulator::groups::run(seed, None).violations, [], "seed {seed}");
    }
}

#[test]
fn two_lost_identities_with_unknown_capabilities_are_both_replaced() {
    assert_eq!(debal_simulator::groups::run(98_000_826, None).violations, []);
}

#[test]
fn a_member_of_twelve_sends_under_20_mb_a_day() {
    let bytes = debal_simulator::groups::traffic_per_day(12);
    assert!(bytes.is_some_and(|bytes| (5_000_000..20_000_000).contains(&bytes)), "{bytes:?}");
}
