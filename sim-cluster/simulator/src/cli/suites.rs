//! Runs `simulate --groups` and `--settlement forwarded`: either a batch of seeds, or a search for
//! a seed that exposes a planted bug.

use super::{Args, FAILED, HUNT_SEEDS, Progress, USAGE};
use crate::outcome::{Run, Violation};
use crate::parallel;
use crate::{forwarded, groups};
use debal_protocol::cycles::mutant::{self, Mutant};
use serde_json::json;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::time::Instant;

/// The text output lists this many failed seeds. JSON has all.
const MAX_LISTED_FAILURES: usize = 10;

/// A kind of simulation, with its command-line flag and its planted bugs.
pub(super) struct Suite {
    flag: &'static str,
    run: Run,
    /// Finds the first seed that exposes a planted bug, given the number of seeds and of threads.
    hunt: fn(Mutant, u64, usize) -> Option<(u64, Violation)>,
    mutants: &'static [(&'static str, Mutant)],
}

pub(super) const FORWARDED: Suite = Suite {
    flag: "--settlement forwarded",
    run: forwarded::run,
    hunt: forwarded::hunt,
    mutants: forwarded::ALL_MUTANTS,
};

pub(super) const GROUPS: Suite =
    Suite { flag: "--groups", run: groups::run, hunt: groups::hunt, mutants: groups::MUTANTS };

/// Prints the traffic per member and day for three sizes of a group (`simulate --group-traffic`).
pub(super) fn group_traffic(args: &Args) -> ExitCode {
    for members in [12, 50, 256] {
        let Some(bytes) = groups::traffic_per_day(members) else {
            eprintln!("simulate: a group of {members} elected no leader");
            return ExitCode::from(FAILED);
        };
        if args.json {
            println!("{}", json!({ "members": members, "bytes_sent_per_day": bytes }));
        } else {
            println!("{members:>3} members: each sends {:.1} MB a day", bytes as f64 / 1e6);
        }
    }
    ExitCode::SUCCESS
}

pub(super) fn run(suite: &Suite, args: &Args) -> ExitCode {
    match &args.mutant {
        Some(name) => hunt_mutants(suite, name, args),
        None => batch(suite, args),
    }
}

/// Runs a range of seeds, and prints the event counts and the failures.
fn batch(&Suite { flag, run, .. }: &Suite, args: &Args) -> ExitCode {
    let started = Instant::now();
    let mut progress = Progress::new();
    let mut counts = BTreeMap::<String, u64>::new();
    let mut failures = BTreeMap::new();
    let seeds = args.from..args.from.saturating_add(args.seeds);

    parallel::in_order(
        seeds,
        args.threads(),
        |seed| run(seed, None),
        |seed, outcome| {
            if args.story && !args.json {
                println!("seed {seed}\n  {}", outcome.story.join("\n  "));
            }
            for (event, count) in outcome.counts {
                *counts.entry(event).or_default() += count;
            }
            if !outcome.violations.is_empty() {
                failures.insert(seed, outcome.violations);
            }

            let done = seed - args.from + 1;
            let failed = failures.len();
            progress.show(|| format!("{done} of {} seeds run, {failed} failed", args.seeds));
            ControlFlow::Continue(())
        },
    );

    progress.clear();
    if args.json {
        println!("{:#}", json!({ "seeds": args.seeds, "counts": counts, "failures": failures }));
    } else {
        counts.iter().for_each(|(event, count)| println!("{count:>8}  {event}"));
        let failed = failures.len();
        let wall_s = started.elapsed().as_secs_f64();
        println!("{} seeds, {failed} failed, {wall_s:.1} s", args.seeds);
        for (seed, violations) in failures.iter().take(MAX_LISTED_FAILURES) {
            violations.iter().for_each(|violation| {
                println!("  seed {seed}: {}: {}", violation.rule, violation.detail)
            });
        }
        if let Some(seed) = failures.keys().next() {
            println!("repeat with: sim-cluster simulate {flag} --from {seed} --seeds 1 --story");
        }
    }
    if failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(FAILED) }
}

/// For the planted bug `name`, or for all, prints the first seed that exposes it. Fails if a bug
/// stays undetected.
fn hunt_mutants(suite: &Suite, name: &str, args: &Args) -> ExitCode {
    let chosen: Vec<_> =
        suite.mutants.iter().filter(|(known, _)| name == "all" || *known == name).collect();
    if chosen.is_empty() {
        let known = suite.mutants.iter().map(|(known, _)| *known).collect::<Vec<_>>().join(" ");
        eprintln!("simulate: unknown bug {name:?}; choose from: all {known}");
        return ExitCode::from(USAGE);
    }
    if !mutant::COMPILED {
        eprintln!("simulate: {name} needs a build with --features mutants");
        return ExitCode::from(USAGE);
    }

    let mut missed = false;
    println!("{:<20} {:>5}  found by", "injected bug", "seed");
    for (name, mutant) in chosen {
        match (suite.hunt)(*mutant, HUNT_SEEDS, args.threads()) {
            Some((seed, violation)) => println!("{name:<20} {seed:>5}  {}", violation.detail),
            None => {
                missed = true;
                println!("{name:<20} {:>5}  NOT FOUND in {HUNT_SEEDS} seeds", "-");
            }
        }
    }
    if missed { ExitCode::from(FAILED) } else { ExitCode::SUCCESS }
}
