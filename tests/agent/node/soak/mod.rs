//! Runs the real `debal` process through simulated weeks of a node. See `docs/dev/testing.md`.

mod cln;
mod clock;
mod events;
mod ids;
mod lnd;
mod machine;
mod operator;
mod oracle;
mod package;
mod payback;
mod real;
mod run;
mod safeguards;
mod steps;
mod warnings;
mod webhook;
mod world;

use crate::common::Agent;
use debal_test_support::needs;
use events::Event;
use machine::Implementation::{self, Cln, Lnd};
use operator::Operator;
use oracle::{Oracle, Violation};
use run::Scenario;
use std::collections::{BTreeMap, BTreeSet};
use steps::Step;
use world::Business;
pub(super) use world::Random;

/// Long enough for every event to occur once.
const DAYS: u64 = 14;

/// Runs the seeds of `DEBAL_SOAK_SEEDS`, or else the fixed one.
fn soak(business: Business, fixed_seed: u64, run: impl Fn(Scenario) -> Oracle) {
    let seeds = std::env::var("DEBAL_SOAK_SEEDS").unwrap_or_else(|_| fixed_seed.to_string());
    let days = std::env::var("DEBAL_SOAK_DAYS").map_or(DAYS, |text| text.parse().unwrap());
    let keeps_process = std::env::var_os("DEBAL_SOAK_ONE_PROCESS").is_some();
    let mut events = Event::ALL.to_vec();
    events.retain(|event| !(keeps_process && event.ends_process()));

    let mut failures = BTreeMap::new();
    for seed in seeds.split_whitespace().map(|text| text.parse::<u64>().unwrap()) {
        let has_role = seed % 4 < 2;
        let oracle = run(Scenario { business, seed, has_role, days, events: events.clone() });
        if oracle.violations.is_empty() {
            assert!(oracle.rebalances + oracle.deliveries.len() > 0, "the agent has done nothing");
        } else {
            failures.insert(seed, oracle.violations);
        }
    }
    assert!(failures.is_empty(), "violations by seed: {failures:?}");
}

fn implementation(seed: u64) -> Implementation {
    if seed.is_multiple_of(2) { Lnd } else { Cln }
}

#[needs(faketime)]
#[test]
fn a_router_keeps_exact_books_and_gets_no_warning() {
    soak(Business::Router, 2, |scenario| scenario.run(implementation(scenario.seed)));
}

#[needs(faketime)]
#[test]
fn a_router_with_a_fifth_of_its_capacity_local_rebalances() {
    soak(Business::Router, 3, |scenario| scenario.run(implementation(scenario.seed)));
}

#[needs(faketime)]
#[test]
fn a_losing_router_stays_within_the_payback_limit() {
    soak(Business::LosingRouter, 1, |scenario| scenario.run(implementation(scenario.seed)));
}

#[needs(faketime)]
#[test]
fn a_payer_is_warned_of_every_shortage_and_of_no_other() {
    soak(Business::Payer, 4, |scenario| scenario.run(implementation(scenario.seed)));
}

#[needs(faketime)]
#[test]
fn a_shop_gets_the_same_true_warnings_on_lnd_and_core_lightning() {
    soak(Business::Shop, 6, |mut scenario| {
        scenario.events.retain(|event| !event.depends_on_implementation());
        let mut oracle = scenario.run(Lnd);
        oracle.compare(scenario.run(Cln));
        oracle
    });
}

/// The first step at which each rule is broken, with the commands and events of the run.
struct Findings {
    first_steps: BTreeMap<Violation, usize>,
    transcript: Vec<String>,
}

fn run_steps(seed: u64, steps: &[Step], finishes: bool) -> Findings {
    let mut operator = Operator::new(implementation(seed), seed);
    let mut first_steps = BTreeMap::new();
    for number in 0..steps.len() + usize::from(finishes) {
        match steps.get(number) {
            Some(step) => operator.take(*step),
            None => operator.finish(),
        }

        for violation in std::mem::take(&mut operator.oracle.violations) {
            first_steps.entry(violation).or_insert(number);
            let step = steps.get(number).map_or("the end".to_owned(), |step| format!("{step:?}"));
            println!("  seed {seed}: {violation:?} at step {number}, {step}");
        }
    }
    Findings { first_steps, transcript: operator.transcript }
}

/// Prints the fewest steps that break the rule which was broken first.
fn explain(seed: u64, steps: &[Step], findings: &Findings) {
    let attempts = std::env::var("DEBAL_SOAK_SHRINK").map_or(12, |text| text.parse().unwrap());
    let first = findings.first_steps.iter().min_by_key(|(_, number)| **number);
    let Some((violation, number)) = first.filter(|_| attempts > 0) else { return };
    let Some(failing) = steps.get(..=*number) else {
        return println!("{}", findings.transcript.join("\n"));
    };

    let fails = |steps: &[Step]| run_steps(seed, steps, false).first_steps.contains_key(violation);
    let shortest = steps::shrink(failing.to_vec(), attempts, fails);
    let transcript = run_steps(seed, &shortest, false).transcript.join("\n");
    println!("{violation:?} in {} steps of DEBAL_SOAK_SEEDS={seed}:\n{transcript}", shortest.len());
}

fn print_counts(steps: &[Step]) {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for step in steps {
        let mut kinds = vec![
            format!("{:?} / {:?}", step.action, step.state),
            format!("before: {:?}", step.prelude),
        ];
        if step.action.is_command() {
            kinds.push(format!("naming: {:?}", step.naming));
            kinds.push(format!("account: {:?}", step.account));
            kinds.push(format!("ending: {:?}", step.ending));
            kinds.extend(
                step.fault.map(|fault| format!("fault: answer lost {}", fault.loses_answer)),
            );
        }
        kinds.into_iter().for_each(|kind| *counts.entry(kind).or_default() += 1);
    }
    counts.iter().for_each(|(kind, count)| println!("{count:>6}  {kind}"));
}

/// Runs the operator's steps for the seeds of `DEBAL_SOAK_SEEDS` that belong to this node, or else
/// the first half of the fixed seed's steps.
fn operate(node: Implementation, fixed_seed: u64) {
    let chosen = std::env::var("DEBAL_SOAK_SEEDS").ok();
    let parts = if chosen.is_some() { 1 } else { 2 };
    let seeds = chosen.unwrap_or_else(|| fixed_seed.to_string());
    let seeds = seeds.split_whitespace().map(|text| text.parse::<u64>().unwrap());
    let mut taken = Vec::new();
    let mut failures = BTreeMap::new();

    for seed in seeds.filter(|seed| implementation(*seed) == node) {
        let mut steps = steps::draw(seed);
        steps.truncate(steps.len().div_ceil(parts));
        let findings = run_steps(seed, &steps, true);
        explain(seed, &steps, &findings);
        if !findings.first_steps.is_empty() {
            failures.insert(seed, findings.first_steps);
        }
        taken.extend(steps);
    }
    print_counts(&taken);
    assert!(failures.is_empty(), "the first step of each violation, by seed: {failures:?}");
}

#[needs(faketime)]
#[test]
fn every_writer_keeps_every_safeguard_on_lnd() {
    operate(Lnd, 2);
}

#[needs(faketime)]
#[test]
fn every_writer_keeps_every_safeguard_on_core_lightning() {
    operate(Cln, 1);
}

#[test]
fn every_command_is_classified_as_a_writer_or_not() {
    let agent = Agent::new();
    agent.text("manual --out man");
    let pages = agent.path("man").read_dir().unwrap().map(|page| page.unwrap().file_name());
    let name = |page: std::ffi::OsString| {
        Some(page.to_str()?.strip_prefix("debal-")?.strip_suffix(".1")?.to_owned())
    };
    let commands: BTreeSet<String> = pages.filter_map(name).collect();

    let classified = [steps::WRITING_COMMANDS, steps::OTHER_COMMANDS].join(" ");
    assert_eq!(commands, classified.split_whitespace().map(str::to_owned).collect());
}
