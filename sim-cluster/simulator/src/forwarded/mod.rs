//! Simulates a group's cycles and rebates under faults and with dishonest members. It runs the real
//! `Group`, `Participant` and `Member` on a model of the Lightning Network.
//!
//! The audit uses only the simulator's own record of the payments that really happened. An honest
//! member pays a rebate only for a forward that its node made, once, and to the opener. No cycle
//! costs it more than its offer or its budget allows, and no member gets more from it than its
//! credit limit. It keeps its customers' fees and their forwards in its books, pays a bounded sum
//! to route its rebates, and stops reserving its offers for an opener that never pays. It lends
//! only within its band (a range of the channel's balance), and only if it trusts the leader and
//! every party.
//!
//! Each seed runs two scenarios. In the *market*, some members cheat and the leader draws random
//! cycles. In the `rings`, honest members with the real planner must also make progress.

mod actions;
mod audit;
mod customers;
mod group;
mod liars;
mod lightning;
mod loans;
mod market;
mod rings;
mod world;

pub use crate::outcome::{Outcome, Violation};
use crate::outcome::{Run, find_exposing_seed};
use debal_protocol::cycles::mutant::Mutant;
use world::World;

/// The planted bugs, by name.
pub const ALL_MUTANTS: &[(&str, Mutant)] = &[
    ("any-share", Mutant::AnyShare),
    ("duplicate-amounts", Mutant::DuplicateAmounts),
    ("trust-report", Mutant::TrustReport),
    ("any-peers", Mutant::AnyPeers),
    ("open-cycles-free", Mutant::OpenCyclesFree),
    ("disputes-free", Mutant::DisputesFree),
    ("pay-unknown-items", Mutant::PayUnknownItems),
    ("any-payee", Mutant::AnyPayee),
    ("clears-later-items", Mutant::ClearsLaterItems),
    ("pay-twice", Mutant::PayTwice),
    ("copied-amounts", Mutant::CopiedAmounts),
    ("forget-waste", Mutant::ForgetWaste),
    ("unlimited-base-fees", Mutant::UnlimitedBaseFees),
    ("forget-withheld-loans", Mutant::ForgetWithheldLoans),
    ("stale-private-offers", Mutant::StalePrivateOffers),
    ("exposure-per-group", Mutant::ExposurePerGroup),
];

/// Runs one seed. A planted bug has an effect only with the feature `mutants`.
pub fn run(seed: u64, planted: Option<Mutant>) -> Outcome {
    let mut outcome = run_market(seed, planted);
    let rings = run_rings(seed, planted);

    let named = |text: String| format!("rings: {text}");
    outcome.counts.extend(rings.counts.into_iter().map(|(what, count)| (named(what), count)));
    outcome.story.extend(rings.story.into_iter().map(named));
    for Violation { rule, detail } in rings.violations {
        outcome.violations.push(Violation { rule, detail: named(detail) });
    }
    outcome
}

/// Runs only the market of a seed.
pub fn run_market(seed: u64, planted: Option<Mutant>) -> Outcome {
    with_bug(planted, || World::market(seed).map(World::run_market))
}

/// Runs only the rings of a seed.
pub fn run_rings(seed: u64, planted: Option<Mutant>) -> Outcome {
    with_bug(planted, || World::rings(seed).map(World::run_rings))
}

fn with_bug(planted: Option<Mutant>, run: impl FnOnce() -> Option<Outcome>) -> Outcome {
    debal_protocol::cycles::mutant::plant(planted);
    let outcome = run();
    debal_protocol::cycles::mutant::plant(None);

    outcome.unwrap_or_else(|| {
        let violation = Violation { rule: "stuck", detail: "no group was founded".to_owned() };
        Outcome { violations: vec![violation], ..Outcome::default() }
    })
}

/// Finds the first seed in which the bug harms an honest member, and which passes without the bug.
pub fn hunt(planted: Mutant, seeds_max: u64, threads: usize) -> Option<(u64, Violation)> {
    let search = |run: Run, rule| find_exposing_seed(run, planted, seeds_max, threads, Some(rule));
    match planted {
        Mutant::ForgetWithheldLoans => search(run_rings, "progress"),
        Mutant::StalePrivateOffers => search(run_rings, "privacy"),
        Mutant::ExposurePerGroup => search(run_rings, "funds"),
        _ => search(run_market, "funds"),
    }
}
