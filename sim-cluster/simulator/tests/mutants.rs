//! Every planted bug is found within 500 seeds; otherwise the simulator is at fault.
//!
//! Needs the feature `mutants`; the unchanged core must never be tested in that build alone. The
//! whole list takes minutes and belongs to a release build; the short list is for every change.

#![allow(clippy::panic)]

use debal_simulator::mutants::{
    ALL, Found, LEG_FLAWS, OVER_LIGHTNING, hunt, hunt_flaw, hunt_over_lightning,
};
use debal_simulator::parallel::default_threads;
use std::time::Instant;

/// Seeds within which a bug must be found.
const SEEDS: u64 = 500;

type Hunt<Bug> = fn(Bug, u64, usize) -> Option<Found>;

/// Hunts each of these bugs and prints one line for it.
fn hunt_each<Bug>(hunt: Hunt<Bug>, bugs: impl Iterator<Item = (&'static str, &'static str, Bug)>) {
    let mut missed = Vec::new();
    println!("{:<26} {:<6} {:>5} {:>8}  found by", "injected bug", "breaks", "seed", "seconds");
    for (name, rule, mutant) in bugs {
        let began = Instant::now();
        match hunt(mutant, SEEDS, default_threads()) {
            Some(found) => {
                let (seed, by, wall_s) = (found.seed, found.rule, began.elapsed().as_secs_f64());
                println!("{name:<26} {rule:<6} {seed:>5} {wall_s:>8.1}  {by}");
            }
            None => missed.push(name),
        }
    }
    assert!(missed.is_empty(), "not found within {SEEDS} seeds: {missed:?}");
}

/// Hunts the bugs `wanted` picks.
fn hunt_all(wanted: impl Fn(&str) -> bool) {
    hunt_each(hunt, ALL.into_iter().filter(|(name, _, _)| wanted(name)));
}

#[test]
fn every_planted_bug_over_lightning_is_found_within_500_seeds() {
    hunt_each(hunt_over_lightning, OVER_LIGHTNING.into_iter());
}

#[test]
fn every_flaw_that_lets_a_member_take_a_leg_is_found_within_500_seeds() {
    hunt_each(hunt_flaw, LEG_FLAWS.iter().copied());
}

/// One bug of each kind: order, clock, secret, disk, caps, votes.
const SHORT: [&str; 6] = [
    "out-before-in",
    "cancel-before-out-ended",
    "reveal-early",
    "send-before-flush",
    "exposure-ignored",
    "double-endorse",
];

#[test]
fn a_planted_bug_of_each_kind_is_found_within_500_seeds() {
    assert!(SHORT.iter().all(|short| ALL.iter().any(|(name, _, _)| name == short)));
    hunt_all(|name| SHORT.contains(&name));
}

#[debal_test_support::needs(DEBAL_ALL_MUTANTS)]
#[test]
fn every_planted_bug_is_found_within_500_seeds() {
    assert!(ALL.len() >= 24);
    hunt_all(|name| !SHORT.contains(&name));
}

#[test]
fn every_planted_bug_of_swaps_costs_an_honest_member_funds_within_500_seeds() {
    for (name, mutant) in debal_simulator::swaps::MUTANTS {
        let found = debal_simulator::swaps::hunt(mutant, SEEDS, default_threads());
        let Some((seed, loss)) = found else { panic!("{name} was not found") };
        println!("{name:<26} {seed:>5}  {}", loss.detail);
    }
}

#[test]
fn every_planted_bug_of_cycles_harms_an_honest_member_within_500_seeds() {
    let hunt = |(name, mutant)| {
        let found = debal_simulator::forwarded::hunt(mutant, SEEDS, default_threads());
        println!("{name:<26} {found:?}");
        found.is_none().then_some(name)
    };
    let missed: Vec<_> =
        debal_simulator::forwarded::ALL_MUTANTS.iter().copied().filter_map(hunt).collect();
    assert!(missed.is_empty(), "not found: {missed:?}");
}

#[test]
fn a_replaced_identity_that_votes_beside_its_successor_is_found_within_500_seeds() {
    let mutant = debal_cycles::mutant::Mutant::ReplacedIdentityVotes;
    let (seed, violation) = debal_simulator::groups::hunt(mutant, SEEDS, default_threads())
        .unwrap_or_else(|| panic!("not found"));
    assert!(violation.detail.contains("replaced a seat"), "seed {seed}: {violation:?}");
}
