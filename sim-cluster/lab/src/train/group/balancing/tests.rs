//! Tests the properties of the goal `balance` on random networks.

use super::exact::{self, Objective};
use super::{Lenders, Settings, networks, reasons};
use crate::train::group::EPOCH_S;
use crate::train::group::world::World;
use debal_protocol::cycles::lending::{REQUEST_EPOCHS, WAIT_EPOCHS};
use debal_rebalance::group::channel_worth;
use std::collections::BTreeMap;
use std::ops::Range;

/// A network is at rest after this many epochs without a cycle. An hourly budget can delay a
/// correction for six epochs, and its request then waits again.
const QUIET_EPOCHS: u64 = 3_600 / EPOCH_S + WAIT_EPOCHS + REQUEST_EPOCHS;
/// Two days.
const MAX_EPOCHS: u64 = 288;

/// Returns whether the network has come to rest.
fn run_to_rest(lenders: &mut Lenders<'_>) -> bool {
    let mut quiet_epochs = 0;
    while quiet_epochs < QUIET_EPOCHS && lenders.epoch < MAX_EPOCHS {
        quiet_epochs = if lenders.step().unwrap() { 0 } else { quiet_epochs + 1 };
    }
    quiet_epochs == QUIET_EPOCHS
}

/// The worth of all balances, in sat.
fn total_worth(world: &World<'_>) -> f64 {
    let of_channel = |arc: usize| {
        channel_worth(world.local_sat(arc) as f64, world.network.arcs[arc].capacity_sat as f64)
    };
    (0..world.local_msat.len()).step_by(2).map(of_channel).sum()
}

/// The most that the exact solution would move in one channel.
fn remainder_sat(world: &World<'_>) -> u64 {
    let best = exact::best(world, Objective::Worth).unwrap();
    let moved_sat = |arc: usize| best.local_sat(arc).abs_diff(world.local_sat(arc));
    (0..world.local_msat.len()).map(moved_sat).max().unwrap_or(0)
}

/// The networks of a run, by how they have ended.
#[derive(Debug, Default)]
struct Endings {
    /// The networks that have reached 0.9 of the exact solution's gain.
    reached: usize,
    /// The others, by the kind of a limit that they name and whose removal lets a cycle through.
    limited: BTreeMap<&'static str, usize>,
    unexplained: usize,
    /// The misses whose remainder is less than the smallest cycle.
    negligible: usize,
}

/// Checks that each network of `seeds` comes to rest.
fn run_networks(seeds: Range<u64>) -> Endings {
    let channels = networks::mainnet_channels();
    let settings = Settings::default();
    let mut endings = Endings::default();

    for seed in seeds {
        let start = networks::draw(&channels, seed);
        let mut lenders = Lenders::new(start.clone(), &settings).unwrap();
        assert!(run_to_rest(&mut lenders), "network {seed} does not come to rest");

        let gain = |end: &World<'_>| total_worth(end) - total_worth(&start);
        let best = exact::best(&start, Objective::Worth).unwrap();
        if gain(&lenders.run.world) >= 0.9 * gain(&best) {
            endings.reached += 1;
            continue;
        }

        let left_sat = remainder_sat(&lenders.run.world);
        endings.negligible += usize::from(left_sat < settings.policy.min_payment_sat());
        match reasons::verified_limit(&lenders) {
            Ok(kind) => *endings.limited.entry(kind).or_default() += 1,
            Err(reasons) => {
                println!("network {seed} leaves {left_sat} sat: {reasons:?}");
                endings.unexplained += 1;
            }
        }
    }

    println!("{endings:#?}");
    endings
}

#[test]
fn a_network_comes_to_rest_near_the_exact_solution_or_names_its_limits() {
    let endings = run_networks(0..12);
    assert!(endings.reached >= 11 && endings.unexplained == 0);
}

/// This test takes two minutes. The bounds are for any seed; 2000 gives 440 and 4.
#[debal_test_support::needs(DEBAL_ALL_NETWORKS)]
#[test]
fn five_hundred_networks_come_to_rest() {
    let first = debal_test_support::seed();
    let endings = run_networks(first..first + 500);
    assert!(endings.reached >= 425 && endings.unexplained <= 8);
}
