//! Measures how often the guard reverts a change of all channels, on nodes with random customers.

use super::*;
use crate::learn::market::normal;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const SEEDS: u64 = 50;
const CHANNELS: u64 = 6;
const CHANGED_S: i64 = 30 * DAY_S;
const OLD_PPM: u64 = 300;

#[derive(Debug, Clone, Copy)]
struct Traffic {
    /// The forwards of each channel at the old rate.
    per_day: f64,
    /// The standard deviation of the logarithm of the whole node's demand, drawn every three days.
    swing: f64,
}

const BUSY: Traffic = Traffic { per_day: 65.0, swing: 0.0 };

#[derive(Debug, Clone, Copy)]
struct NewRate {
    fee_ppm: u64,
    /// The expected income, as a share of the old one.
    income: f64,
}

const HALVING: NewRate = NewRate { fee_ppm: 750, income: 0.5 };
const HARMLESS: NewRate = NewRate { fee_ppm: 400, income: 1.0 };

/// Draws a node whose channels all change to `rate` at `CHANGED_S`. Customers arrive as a Poisson
/// process, and after the change only as many stay as give `rate.income`.
fn node(traffic: Traffic, rate: NewRate, seed: u64) -> NodePast {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let end_s = CHANGED_S + 2 * WEEK_S;
    let demand_levels: Vec<f64> =
        (0..15).map(|_| (traffic.swing * normal(&mut rng)).exp()).collect();
    let remaining_share = rate.income * OLD_PPM as f64 / rate.fee_ppm as f64;

    let mut draw_channel = || {
        let mut forwards = Vec::new();
        let mut at_s = 0;
        loop {
            let per_day = traffic.per_day * demand_levels[(at_s / (3 * DAY_S)) as usize];
            at_s += (-(1.0 - rng.random::<f64>()).ln() * DAY_S as f64 / per_day) as i64;
            if at_s >= end_s {
                return ChannelPast { forwards, changes_s: vec![CHANGED_S] };
            }

            let amount_msat = 1_000 * rng.random_range(30_000..=70_000);
            let is_changed = at_s >= CHANGED_S;
            let fee_ppm = if is_changed { rate.fee_ppm } else { OLD_PPM };
            if !is_changed || rng.random_bool(remaining_share) {
                forwards.push(Forward {
                    at_s,
                    amount_msat,
                    fee_msat: amount_msat * fee_ppm / 1_000_000,
                });
            }
        }
    };
    NodePast::new((0..CHANNELS).map(|id| (id, draw_channel())).collect())
}

/// How often the guard has reverted the change, in percent.
#[derive(Debug)]
struct Reverted {
    /// The channels of all seeds that were reverted.
    channels: u64,
    /// The seeds in which every channel was reverted.
    all: u64,
    /// The seeds in which at least one channel was reverted.
    any: u64,
}

/// Runs the guard every four hours, with a threshold of 25 %.
fn reverted_within(days: i64, traffic: Traffic, rate: NewRate) -> Reverted {
    let watch = Watch { threshold: 0.25, ..Watch::default() };
    let count_reverted = |seed| {
        let node = node(traffic, rate, seed);
        let is_reverted = |channel: &u64| {
            let change =
                Change { channel: *channel, at_s: CHANGED_S, old_since_s: 0, samples: &[] };
            let mut passes_s = (1..=6 * days).map(|pass| CHANGED_S + pass * DAY_S / 6);
            passes_s.any(|now_s| matches!(change.judge(&watch, &node, now_s), Verdict::RollBack(_)))
        };
        (0..CHANNELS).filter(is_reverted).count() as u64
    };
    let counts: Vec<u64> = (1..=SEEDS).map(count_reverted).collect();
    let seeds_with = |least| counts.iter().filter(|count| **count >= least).count() as u64;

    let reverted = Reverted {
        channels: 100 * counts.iter().sum::<u64>() / (SEEDS * CHANNELS),
        all: 100 * seeds_with(CHANNELS) / SEEDS,
        any: 100 * seeds_with(1) / SEEDS,
    };
    println!("{traffic:?}, {rate:?}, {days} days: {reverted:?}");
    reverted
}

#[test]
fn a_busy_node_reverts_a_halved_income_within_a_week_and_keeps_a_harmless_change() {
    assert!(reverted_within(7, BUSY, HALVING).all >= 90);
    assert!(reverted_within(14, BUSY, HARMLESS).any <= 10);
}

#[test]
fn swings_of_the_whole_demand_are_blamed_on_at_most_a_quarter_of_harmless_changes() {
    let swinging = Traffic { swing: 0.3, ..BUSY };
    assert!(reverted_within(7, swinging, HALVING).channels >= 60);
    assert!(reverted_within(14, swinging, HARMLESS).channels <= 25);
}

#[test]
fn a_quiet_node_reverts_later_and_less_surely() {
    for per_day in [5.0, 2.0] {
        let quiet = Traffic { per_day, swing: 0.0 };
        let harmful = [7, 14].map(|days| reverted_within(days, quiet, HALVING).channels);
        let harmless = reverted_within(14, quiet, HARMLESS).channels;
        assert!(harmful[0] > 2 * harmless && harmless <= 10);
    }
}
