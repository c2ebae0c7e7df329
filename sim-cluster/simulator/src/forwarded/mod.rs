//! A group under faults and against dishonest members: the real `Group`, `Epoch` and `Member` on a
//! model of the Lightning Network.
//!
//! The world knows every payment that really happened, and judges by that alone. An honest member
//! pays a rebate only for a forward that its node made, once, and to the opener; no cycle costs it
//! more than its offer or its budget allows; and no member gets more from it than its credit limit.
//! It keeps its customers' fees and their forwards in its books, pays a bounded sum to route its
//! rebates, and stops holding its offers for an opener that never pays. It lends only within
//! its band, and only if it trusts the leader and every party.

mod audit;
mod customers;
mod group;
mod liars;
mod lightning;
mod loans;
mod planner;
mod world;

pub use crate::outcome::{Outcome, Violation};
use debal_cycles::mutant::Mutant;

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
];

/// The first ten of [`ALL_MUTANTS`].
pub const MUTANTS: [(&str, Mutant); 10] = match ALL_MUTANTS.first_chunk() {
    Some(first) => *first,
    None => unreachable!(),
};

/// Runs one seed. A planted bug has an effect only with the feature `mutants`.
#[must_use]
pub fn run(seed: u64, planted: Option<Mutant>) -> Outcome {
    debal_cycles::mutant::plant(planted);
    let outcome = world::run(seed);
    debal_cycles::mutant::plant(None);
    outcome
}

/// The first seed in which an honest member loses funds with the bug, and all holds without it.
#[must_use]
pub fn hunt(planted: Mutant, seeds_max: u64, threads: usize) -> Option<(u64, Violation)> {
    crate::outcome::hunt_in(run, planted, seeds_max, threads)
}
