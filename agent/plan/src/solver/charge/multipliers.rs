//! Optimises the Lagrange multipliers (the weights of the cuts) by subgradient steps. The root's
//! long run of steps is here, and the short runs of other nodes are in `refine`.
//!
//! Any weights that are not negative give a valid bound, so the steps need not be exact.

use super::cuts::Charges;
use super::pool::{ONE, Pool, Weights};
use super::relax::State;
use super::search::Search;
use super::{ChargeProblem, Watch};
use crate::solver::simplex::Cost;

/// The steps between two scans of the pool for violated cuts.
pub(super) const SCAN_INTERVAL: usize = 5;

const ROOT_SCHEDULE: Schedule =
    Schedule { step_factor: 1, steps_before_halving: 20, average_shift: 3 };
const MAX_ROOT_STEPS: usize = 2_000;
/// A small problem gets fewer steps, because branching closes its gap sooner.
const MAX_ROOT_STEPS_PER_LINK: usize = 2;
/// The root's steps between two searches for new cuts.
const SEPARATION_INTERVAL: usize = 10;
/// A round at the root ends when the steps are this many times shorter than its first.
const MAX_STEP_DIVISOR: i128 = 512;
/// Another round follows if the last one raised the bound by `2^-ROUND_GAIN_BITS` of its value.
const ROUND_GAIN_BITS: u32 = 11;

/// The parameters of a run of subgradient steps.
#[derive(Default)]
pub(super) struct Schedule {
    /// The first steps are this multiple of Polyak's length.
    pub step_factor: i128,
    /// The steps without a better bound after which the step length is halved.
    pub steps_before_halving: usize,
    /// The moving average of the links' use spans about `2^average_shift` steps.
    pub average_shift: u32,
}

/// The state of a run of subgradient steps. Bounds are scaled.
#[derive(Default)]
pub(super) struct Subgradient {
    schedule: Schedule,
    pub first_bound: i128,
    pub best_bound: i128,
    pub best_used: Vec<i64>,
    pub best_weights: Weights,
    /// The exponential moving average of each link's use.
    pub mean_used: Vec<i64>,
    step_divisor: i128,
    steps_without_gain: usize,
}

impl Subgradient {
    pub fn new(schedule: Schedule) -> Subgradient {
        Subgradient { schedule, best_bound: i128::MIN, step_divisor: 1, ..Subgradient::default() }
    }

    /// Records the relaxation that was solved at the pool's current weights.
    pub fn record(&mut self, bound: i128, used: &[i64], pool: &Pool) {
        if self.mean_used.is_empty() {
            self.first_bound = bound;
            self.mean_used = used.to_vec();
        } else {
            self.mean_used = blend(&self.mean_used, used, self.schedule.average_shift);
        }

        self.steps_without_gain += 1;
        if bound > self.best_bound {
            self.best_bound = bound;
            self.best_used = used.to_vec();
            self.best_weights = pool.weights();
            self.steps_without_gain = 0;
        } else if self.steps_without_gain >= self.schedule.steps_before_halving {
            self.step_divisor *= 2;
            self.steps_without_gain = 0;
        }
    }

    /// Moves the weights so as to raise the bound by `gap`. Returns false if there is no direction.
    pub fn step(&self, pool: &mut Pool, used: &[i64], gap: i128) -> bool {
        let gain = (gap / self.step_divisor).saturating_mul(self.schedule.step_factor);
        // Mixing in the average damps the zigzag between consecutive steps.
        pool.step(&blend(&self.mean_used, used, 1), gain)
    }
}

impl<C: Cost> Search<'_, C> {
    /// Improves the weights at the root and adds cuts, until that gains little or `watch` stops it.
    /// Leaves the best weights in the pool. The search must have an incumbent.
    pub fn optimise_root_weights(&mut self, states: &[State], mut bound: i128, watch: Watch<'_>) {
        let mut subgradient = Subgradient::new(ROOT_SCHEDULE);
        let mut bound_for_next_round = i128::MIN;
        for step in 0..MAX_ROOT_STEPS.min(states.len() * MAX_ROOT_STEPS_PER_LINK) {
            let charges = self.remaining_charges(states);
            let Some(relaxed) = self.relaxation.solve(states, charges) else { break };
            let used = usage(self.tight, &relaxed.flows, self.relaxation.charges(), states);
            subgradient.record(relaxed.scaled, &used, &self.pool);
            bound = bound.max(relaxed.bound);
            self.annealer.record_use(&used);
            self.anneal_if_due(bound, watch);

            let best = subgradient.best_bound;
            if subgradient.step_divisor > MAX_STEP_DIVISOR {
                if best <= bound_for_next_round {
                    break;
                }
                // The cuts that this round has added need long steps again.
                bound_for_next_round = best.saturating_add(best >> ROUND_GAIN_BITS);
                subgradient.step_divisor = 1;
            }
            let progress = self.progress(bound);
            if !watch(&progress) || self.is_cut_off(bound) {
                break;
            }

            if step % SCAN_INTERVAL == 0 {
                self.pool.activate_violated(&used);
            }
            let gap = self.target().saturating_sub(relaxed.scaled);
            if !subgradient.step(&mut self.pool, &used, gap) {
                break;
            }
            if step % SEPARATION_INTERVAL == 0 {
                self.separate(&subgradient.mean_used, &mut || watch(&progress));
            }
        }
        self.pool.set(&subgradient.best_weights);
    }
}

/// Moves each value of `old` towards that of `new`, by `2^-shift` of their difference.
fn blend(old: &[i64], new: &[i64], shift: u32) -> Vec<i64> {
    old.iter().zip(new).map(|(old, new)| old + ((new - old) >> shift)).collect()
}

/// The share of each link's charge that the relaxation pays, as a fraction of [`ONE`].
pub(super) fn usage(
    tight: &ChargeProblem,
    flows: &[i64],
    charges: &Charges,
    states: &[State],
) -> Vec<i64> {
    let share = |link: usize| match states[link] {
        State::On => ONE,
        State::Off => 0,
        State::Free if charges.refund[link] > 0 => ONE,
        State::Free if flows[link] == 0 => 0,
        State::Free => {
            let capacity = i128::from(tight.links[link].capacity);
            (i128::from(flows[link]) * i128::from(ONE) / capacity.max(1)) as i64
        }
    };
    (0..flows.len()).map(share).collect()
}
