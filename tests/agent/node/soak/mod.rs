//! Runs the real `debal` process through simulated weeks of a node. See `docs/dev/testing.md`.

mod cln;
mod clock;
mod commands;
mod dashboard;
mod events;
mod ids;
mod incidents;
mod lnd;
mod machine;
mod operator;
mod oracle;
mod package;
mod payback;
mod preludes;
mod real;
mod regressions;
mod run;
mod safeguards;
mod seeds;
mod steps;
mod views;
mod warnings;
mod webhook;
mod world;

use crate::common::Agent;
use debal_test_support::needs;
use events::Event;
use machine::Implementation::{self, Cln, Lnd};
use oracle::Oracle;
use run::Scenario;
use std::collections::{BTreeMap, BTreeSet};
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

#[needs(faketime)]
#[test]
fn every_writer_keeps_every_safeguard_on_lnd() {
    seeds::operate(Lnd, 2);
}

#[needs(faketime)]
#[test]
fn every_writer_keeps_every_safeguard_on_core_lightning() {
    seeds::operate(Cln, 1);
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
