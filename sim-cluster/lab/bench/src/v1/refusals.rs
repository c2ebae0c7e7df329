//! How much of what leaders plan their members refuse, on a network of real agents' cores in
//! virtual time.
//!
//! Members, leaders and planner are the simulator's, and so the agent's own; nothing goes wrong in
//! this world but what they decide. It must never count a cycle that silence ended as accepted.

use crate::states::State;
use debal_simulator::scenario::{ChannelPlan, DiskModel, LinkModel, Payment, PaymentKind, Wishes};
use debal_simulator::{Options as RunOptions, Outcome, Scenario, run};
use debal_train::world::demand;
use std::collections::BTreeMap;

/// What is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Epochs with payments.
    pub epochs: u64,
    /// Payments in all.
    pub payments: usize,
    /// What members ask for lending, ppm.
    pub price_ppm: u32,
    /// Seed of demand and everything else drawn.
    pub seed: u64,
}

/// What came of the plans.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusals {
    /// Cycles planned.
    pub planned: u64,
    /// Cycles that a member refused, or that silence ended.
    pub refused: u64,
    /// Cycles committed.
    pub committed: u64,
    /// What they moved.
    pub moved_sat: u64,
    /// Refused cycles by reason.
    pub reasons: BTreeMap<String, u64>,
    /// Payments committed.
    pub payments: u64,
    /// What the simulator found wrong; must be empty.
    pub violations: Vec<String>,
}

impl Refusals {
    /// Refused cycles in a hundred.
    #[must_use]
    pub fn percent(&self) -> f64 {
        100.0 * self.refused as f64 / self.planned.max(1) as f64
    }
}

/// Length of an epoch: as a cluster of some fifty processes has it.
const EPOCH_MS: u64 = 15_000;
/// The agent's defaults.
const CYCLE_MIN_MSAT: u64 = 1_000_000;
const EXPOSURE_MSAT: u64 = 20_000_000_000;

/// Lets the network live and counts.
#[must_use]
pub fn measure(state: &State, options: &Options) -> Refusals {
    let outcome = run(&scenario(state, options), RunOptions::default());
    counted(outcome)
}

fn counted(outcome: Outcome) -> Refusals {
    let marks = outcome.marks.0.iter();
    let reasons = marks.filter_map(|(name, count)| {
        name.strip_prefix("refusal.").map(|reason| (reason.to_owned(), *count))
    });
    let reasons: BTreeMap<String, u64> = reasons.collect();
    Refusals {
        planned: outcome.planned,
        refused: reasons.values().sum(),
        committed: outcome.cycles,
        moved_sat: outcome.moved_msat / 1_000,
        reasons,
        payments: outcome.payments,
        violations: outcome.violations.iter().map(|found| format!("{found:?}")).collect(),
    }
}

fn scenario(state: &State, options: &Options) -> Scenario {
    let channels = (1u64..).zip(&state.channels).map(|(number, channel)| ChannelPlan {
        number,
        a: channel.ends[0] as usize,
        b: channel.ends[1] as usize,
        capacity_msat: channel.capacity_msat,
        a_msat: channel.held_msat,
    });
    Scenario {
        seed: options.seed,
        nodes: state.nodes as usize,
        real_curves: false,
        epoch_ms: EPOCH_MS,
        chaos_ms: options.epochs * EPOCH_MS,
        channels: channels.collect(),
        link: LinkModel {
            delay_min_ms: 5,
            delay_max_ms: 25,
            queue_max: usize::MAX,
            loss_per_mille: 0,
            duplicate_per_mille: 0,
            corrupt_per_mille: 0,
        },
        disk: DiskModel { flush_min_ms: 1, flush_max_ms: 5, damage_per_mille: 0 },
        wishes: Wishes {
            base_msat: 0,
            ppm: 0,
            price_ppm: options.price_ppm,
            summary_bits: 4,
            reserve_msat: 0,
            exposure_msat: EXPOSURE_MSAT,
            greed_percent: 100,
            cycle_min_msat: CYCLE_MIN_MSAT,
        },
        payments: payments(state, options),
        faults: Vec::new(),
        modes: Vec::new(),
        rounds: 10,
        identities: Vec::new(),
        lightning: false,
    }
}

/// Demand that drifts, evenly spread over the time.
fn payments(state: &State, options: &Options) -> Vec<Payment> {
    let drawn = demand::payments(state, options.payments, 0.05, options.seed);
    let each_ms = options.epochs * EPOCH_MS / (drawn.len() as u64).max(1);
    let payment = |(number, one): (u64, demand::Payment)| Payment {
        at_ms: number * each_ms,
        from: one.from as usize,
        to: one.to as usize,
        amount_msat: one.amount_msat,
        route: number,
        kind: PaymentKind::Plain,
    };
    (0u64..).zip(drawn).map(payment).collect()
}
