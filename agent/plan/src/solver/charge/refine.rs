//! Bounds one node of the search tree: solves its relaxation, and improves the weights of the cuts
//! by subgradient steps.
//!
//! All nodes share the pool, so new cuts are derived from the root's decisions, never the node's.

use super::Watch;
use super::cuts::{Charges, KeepGoing};
use super::multipliers::{SCAN_INTERVAL, Schedule, Subgradient, usage};
use super::pool::Weights;
use super::relax::{Relaxed, State};
use super::search::Search;
use crate::solver::simplex::Cost;

/// The most subgradient steps at one node.
const MAX_STEPS: usize = 30;
/// A node has few steps in which to reach the cutoff, so its first steps overshoot.
const SCHEDULE: Schedule = Schedule { step_factor: 3, steps_before_halving: 6, average_shift: 2 };
/// One node in this many searches for new cuts, before its last step.
const SEPARATION_INTERVAL: u64 = 4;
/// The steps at a node are worthwhile if they close its gap divided by this.
const WORTHWHILE_GAP_DIVISOR: i128 = 20;
/// The most nodes in a row at which [`Backoff`] skips the steps.
const MAX_SKIPPED_NODES: u64 = 31;

/// Skips some work at exponentially more nodes while it gains nothing.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    next_node: u64,
    skipped: u64,
}

impl Backoff {
    fn is_due(&self, node_count: u64) -> bool {
        node_count >= self.next_node
    }

    fn record(&mut self, node_count: u64, gained: bool) {
        self.skipped = if gained { 0 } else { (self.skipped * 2 + 1).min(MAX_SKIPPED_NODES) };
        self.next_node = node_count + self.skipped;
    }
}

/// The result of bounding a node that is not pruned.
pub(super) struct Refined {
    /// The relaxation that was solved last.
    pub relaxed: Relaxed,
    /// Whether links were fixed after `relaxed` was solved, so that its flow may violate them.
    pub is_stale: bool,
    /// The cycle that kept the flow of `relaxed` from becoming the incumbent.
    pub cycle: Option<Vec<u32>>,
    /// No flow of the node costs less.
    pub bound: i128,
    /// The decisions that reduced-cost fixing made.
    pub fixed: Vec<(u32, State)>,
    /// Each link's use in the best relaxation, as a fraction of [`super::pool::ONE`].
    pub used: Vec<i64>,
    /// The weights of the best relaxation.
    pub weights: Weights,
}

impl<C: Cost> Search<'_, C> {
    /// Bounds a node, and fixes links in `states`. `None` if the node is pruned or infeasible.
    pub(crate) fn refine(
        &mut self,
        node: u32,
        states: &mut [State],
        mut bound: i128,
        watch: Watch<'_>,
    ) -> Option<Refined> {
        self.pool.set(&self.nodes[node as usize].weights);
        let takes_steps = self.incumbent.is_some() && self.step_backoff.is_due(self.processed);
        let mut fixed = Vec::new();
        let mut subgradient = Subgradient::new(SCHEDULE);
        let mut step = 0;
        loop {
            let charges = self.remaining_charges(states);
            let relaxed = self.relaxation.solve(states, charges)?;
            bound = bound.max(relaxed.bound);
            let cycle = self.offer(&relaxed.flows);
            if self.prune(node, bound) {
                return None;
            }

            let used = usage(self.tight, &relaxed.flows, self.relaxation.charges(), states);
            let newly_fixed = self.fix_links(states, &relaxed);
            let is_stale = !newly_fixed.is_empty();
            fixed.extend(newly_fixed);

            subgradient.record(relaxed.scaled, &used, &self.pool);
            step += 1;
            let progress = self.progress(bound);
            if takes_steps && step <= MAX_STEPS && watch(&progress) {
                if step % SCAN_INTERVAL == 1 {
                    self.pool.activate_violated(&used);
                }
                if step == MAX_STEPS && self.processed.is_multiple_of(SEPARATION_INTERVAL) {
                    self.separate(&subgradient.mean_used, &mut || watch(&progress));
                }
                let gap = self.target().saturating_sub(relaxed.scaled);
                if subgradient.step(&mut self.pool, &used, gap) {
                    continue;
                }
            }

            if takes_steps {
                let gain = subgradient.best_bound - subgradient.first_bound;
                let gap = self.target().saturating_sub(subgradient.first_bound);
                self.step_backoff.record(self.processed, gain > gap / WORTHWHILE_GAP_DIVISOR);
            }
            let Subgradient { best_used: used, best_weights: weights, .. } = subgradient;
            return Some(Refined { relaxed, is_stale, cycle, bound, fixed, used, weights });
        }
    }

    /// Adds cuts that `used` violates to the pool.
    pub fn separate(&mut self, used: &[i64], keep_going: KeepGoing<'_>) {
        self.pool.separate(self.tight, &mut self.ascent, &self.root_states, used, keep_going);
    }

    /// The charges that the weighted cuts leave at a node.
    pub fn remaining_charges(&self, states: &[State]) -> Charges {
        let scale = self.relaxation.scale();
        let charges = self.pool.charges(self.tight, scale);
        charges.unwrap_or_else(|| Charges::new(self.tight, scale)).with_decisions(states)
    }
}
