//! Planted bugs: mistakes of the driver around the core, and of the core itself.
//!
//! The driver's are made by this crate's own driver. The core's need the feature `mutants`, which
//! compiles decision points into `debal-protocol`; no binary an operator runs enables it. A mutant
//! must never be active unless a run asks for it by name.

pub use crate::v1::planted::{Driver, LegFlaw, Mutant};

use crate::parallel;
use crate::v1::run::{Options, run, run_with_flaw};
use crate::v1::scenario::Scenario;
use debal_protocol::mutant::Mutant as Core;
use std::ops::ControlFlow;

/// All planted bugs: name, rule of `protocol/v1/SPEC.md` it breaks, bug. `trace`: it breaks
/// no rule,
/// but the seed does not give the same run twice.
pub const ALL: [(&str, &str, Mutant); 29] = [
    ("send-before-flush", "T6", Mutant::Driver(Driver::SendBeforeFlush)),
    ("ignore-flush-error", "T6", Mutant::Driver(Driver::IgnoreFlushError)),
    ("forget-record", "T6", Mutant::Driver(Driver::ForgetRecord)),
    ("fold-twice", "T13", Mutant::Driver(Driver::FoldTwice)),
    ("reorder-records", "T6", Mutant::Driver(Driver::ReorderRecords)),
    ("lose-timers", "T5", Mutant::Driver(Driver::LoseTimers)),
    ("lose-peer-up", "T5", Mutant::Driver(Driver::LosePeerUp)),
    ("verify-nothing", "W5", Mutant::Driver(Driver::VerifyNothing)),
    ("map-iteration", "trace", Mutant::Driver(Driver::MapIteration)),
    ("out-before-in", "T1", Mutant::Core(Core::OutBeforeIn)),
    ("gap-zero", "T2", Mutant::Core(Core::GapZero)),
    ("ladder-reversed", "T2", Mutant::Core(Core::LadderReversed)),
    ("release-in-the-middle", "T4", Mutant::Core(Core::ReleaseInTheMiddle)),
    ("cancel-before-out-ended", "T4", Mutant::Core(Core::CancelBeforeOutEnded)),
    ("reveal-early", "T3", Mutant::Core(Core::RevealEarly)),
    ("abort-after-reveal", "T5", Mutant::Core(Core::AbortAfterReveal)),
    ("commit-twice", "T13", Mutant::Core(Core::CommitTwice)),
    ("double-endorse", "E5", Mutant::Core(Core::DoubleEndorse)),
    ("stale-summary", "I8", Mutant::Core(Core::StaleSummary)),
    ("no-dedupe", "C5", Mutant::Core(Core::NoDedupe)),
    ("fee-forgotten", "I2", Mutant::Core(Core::FeeForgotten)),
    ("any-amount", "T8", Mutant::Core(Core::AnyAmount)),
    ("settle-pays-back", "I2", Mutant::Core(Core::SettlePaysBack)),
    ("reserve-ignored", "I3", Mutant::Core(Core::ReserveIgnored)),
    ("reservations-ignored", "P8", Mutant::Core(Core::ReservationsIgnored)),
    ("exposure-ignored", "P8", Mutant::Core(Core::ExposureIgnored)),
    ("secret-to-payee", "T3", Mutant::Core(Core::SecretToPayee)),
    ("claim-before-flush", "T6", Mutant::Core(Core::ClaimBeforeFlush)),
    ("forget-proposals", "T6", Mutant::Core(Core::ForgetProposals)),
];

/// Planted bugs of settlement over Lightning; hunted on such networks.
pub const OVER_LIGHTNING: [(&str, &str, Mutant); 7] = [
    ("claim-before-journal", "L5", Mutant::Core(Core::ClaimBeforeFlush)),
    ("give-back-in-flight", "T4", Mutant::Core(Core::CancelBeforeOutEnded)),
    ("unlisted-is-failed", "T4", Mutant::Core(Core::UnlistedIsFailed)),
    ("no-gap", "T2", Mutant::Core(Core::GapZero)),
    ("any-channel", "L2", Mutant::Core(Core::AnyChannel)),
    ("too-little", "L2", Mutant::Core(Core::AnyAmount)),
    ("pay-again", "L3", Mutant::Core(Core::PayAgain)),
];

/// Planted bugs that only a dishonest member can exploit; hunted by [`hunt_flaw`].
pub const LEG_FLAWS: &[(&str, &str, LegFlaw)] = &[
    ("shared-hash", "L7", LegFlaw::SharedHash),
    ("extra-htlc-cancels", "L2", LegFlaw::ExtraHtlcCancels),
    ("alias-resolved-late", "L2", LegFlaw::AliasResolvedLate),
];

/// The bug of that name.
#[must_use]
pub fn named(name: &str) -> Option<Mutant> {
    let mut all = ALL.iter().chain(&OVER_LIGHTNING);
    all.find(|(known, _, _)| *known == name).map(|(_, _, mutant)| *mutant)
}

/// What a hunt found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The seed that shows it. The core without the bug holds everything on that seed.
    pub seed: u64,
    /// The rule that failed.
    pub rule: String,
    /// Seeds that failed before, but fail without the bug as well: no proof of anything.
    pub unrelated: Vec<u64>,
}

/// Hunts one bug: runs seeds from 0 until one fails with the bug and holds without it, at most
/// `seeds_max`.
#[must_use]
pub fn hunt(mutant: Mutant, seeds_max: u64, threads: usize) -> Option<Found> {
    hunt_in(seeds_max, threads, |seed| shows(mutant, &Scenario::from_seed(seed)))
}

/// As [`hunt`], on a network that settles over Lightning.
#[must_use]
pub fn hunt_over_lightning(mutant: Mutant, seeds_max: u64, threads: usize) -> Option<Found> {
    hunt_in(seeds_max, threads, |seed| shows(mutant, &Scenario::from_seed(seed).over_lightning()))
}

/// As [`hunt_over_lightning`], for a flaw.
#[must_use]
pub fn hunt_flaw(flaw: LegFlaw, seeds_max: u64, threads: usize) -> Option<Found> {
    hunt_in(seeds_max, threads, |seed| {
        let scenario = Scenario::from_seed(seed).over_lightning();
        let outcome = run_with_flaw(&scenario, Options::default(), Some(flaw));
        confirmed(outcome.failure().map(str::to_owned), &scenario)
    })
}

fn hunt_in(seeds_max: u64, threads: usize, shows: impl Fn(u64) -> Shown + Sync) -> Option<Found> {
    let (mut found, mut unrelated) = (None, Vec::new());
    let look = |seed| (shows(seed), seed);
    parallel::in_order(0..seeds_max, threads, look, |_, (shown, seed)| match shown {
        Shown::Nothing => ControlFlow::Continue(()),
        Shown::Unrelated => {
            unrelated.push(seed);
            ControlFlow::Continue(())
        }
        Shown::Broken(rule) => {
            found = Some((seed, rule));
            ControlFlow::Break(())
        }
    });
    found.map(|(seed, rule)| Found { seed, rule, unrelated })
}

enum Shown {
    Nothing,
    Unrelated,
    Broken(String),
}

/// Whether a seed shows a bug.
fn shows(mutant: Mutant, scenario: &Scenario) -> Shown {
    let options = Options { mutant: Some(mutant), story: false };
    let outcome = run(scenario, options);
    let rule = outcome.failure().map(str::to_owned).or_else(|| {
        // What breaks only determinism shows when a seed is run again.
        let maps = mutant == Mutant::Driver(Driver::MapIteration);
        let again = maps.then(|| run(scenario, options))?;
        (again.trace != outcome.trace).then(|| "trace".to_owned())
    });
    confirmed(rule, scenario)
}

/// A broken rule counts only if the seed holds without the bug.
fn confirmed(rule: Option<String>, scenario: &Scenario) -> Shown {
    let Some(rule) = rule else { return Shown::Nothing };
    let holds = run(scenario, Options::default()).violations.is_empty();
    if holds { Shown::Broken(rule) } else { Shown::Unrelated }
}
