//! Checks that the simulator finds every planted bug within 500 seeds.
//!
//! This needs the feature `mutants`. The protocol must also be tested in a build without it.

#![allow(clippy::panic)]

use debal_simulator::parallel::default_threads;

/// Seeds within which a bug must be found.
const SEEDS: u64 = 500;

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
    let mutant = debal_protocol::cycles::mutant::Mutant::ReplacedIdentityVotes;
    let (seed, violation) = debal_simulator::groups::hunt(mutant, SEEDS, default_threads())
        .unwrap_or_else(|| panic!("not found"));
    assert!(violation.detail.contains("replaced a seat"), "seed {seed}: {violation:?}");
}
