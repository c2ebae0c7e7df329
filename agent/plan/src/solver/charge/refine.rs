//! Bounds one node of the search tree: solves its linear program, and adds violated cuts while they
//! raise the bound.
//!
//! A *round* is one solve followed by one batch of cuts. `watch` is a callback that receives the
//! progress, and returns whether to continue.

use super::Watch;
use super::inequality::Share;
use super::program::DualBound;
use super::relax::State;
use super::search::Search;
use crate::solver::linear::Status;
use crate::solver::simplex::Cost;

/// The number of pivots between two calls of `watch`.
const PIVOTS_PER_POLL: usize = 100;
/// A solve that takes this many pivots for each link is cycling, and is given up.
const MAX_PIVOTS_PER_LINK: usize = 50;
/// The most cuts that a round adds. The root may add one more for each node of the network.
const CUTS_PER_ROUND: usize = 20;
/// A cut leaves the linear program after this many rounds in which it was slack.
const MAX_IDLE_ROUNDS: u32 = 2;
/// Below the root, new cuts are sought only while the operations spent on cuts are fewer than those
/// of the simplex divided by this.
const SEPARATION_WORK_DIVISOR: u64 = 4;
/// A rise of the objective by less than this share is only a rounding error.
const MIN_RELATIVE_RISE: f64 = 1e-6;
const ROOT_STALL: Stall = Stall { rounds: 3, gap_share: 0.02 };
const NODE_STALL: Stall = Stall { rounds: 1, gap_share: 0.1 };

/// A node gets no more cuts once the last `rounds` rounds have closed less than `gap_share` of the
/// gap between its objective and the incumbent.
struct Stall {
    rounds: usize,
    gap_share: f64,
}

/// The result of bounding a node that is not pruned.
pub(super) struct Refined {
    /// The lower bound on the cost of every flow in the node.
    pub bound: i128,
    /// The decisions that reduced-cost fixing made.
    pub fixed: Vec<(u32, State)>,
    /// The optimum of the linear program, if it was found.
    pub shares: Option<Vec<Share>>,
}

impl<C: Cost> Search<'_, C> {
    /// Bounds a node, and fixes links in `states`. `None` if the node is pruned.
    pub fn refine(
        &mut self,
        node: u32,
        states: &mut [State],
        bound: i128,
        watch: Watch<'_>,
    ) -> Option<Refined> {
        let is_root = self.processed == 1;
        let mut refined = Refined { bound, fixed: Vec::new(), shares: None };
        let mut objectives = Vec::new();
        loop {
            let status = self.solve_program(states, refined.bound, watch);
            let dual_bound = self.program.dual_bound(states);
            refined.bound = dual_bound.iter().map(DualBound::value).fold(refined.bound, i128::max);
            refined.shares = (status == Status::Optimal).then(|| self.program.shares());

            if let Some(shares) = &refined.shares {
                // Only the first solution shows the effect of branching without that of new cuts.
                if objectives.is_empty() {
                    self.learn_from_branch(node);
                }
                self.run_heuristics(shares, refined.bound, watch);
            }
            if self.prune(node, refined.bound) {
                return None;
            }

            if let Some(dual_bound) = &dual_bound {
                refined.fixed.extend(self.fix_links(states, dual_bound));
            }
            if is_root {
                self.root_states.copy_from_slice(states);
            }
            let Some(shares) = &refined.shares else { return Some(refined) };

            objectives.push(self.program.objective());
            let is_worthwhile = self.is_rising(&objectives, is_root);
            if !is_worthwhile || !self.add_cuts(shares, is_root, refined.bound, watch) {
                return Some(refined);
            }
        }
    }

    /// Solves the linear program in batches of pivots. Between them, it runs the heuristics that
    /// are due, and polls `watch`.
    fn solve_program(&mut self, states: &[State], mut bound: i128, watch: Watch<'_>) -> Status {
        self.program.set_states(states);
        let max_polls = states.len() * MAX_PIVOTS_PER_LINK / PIVOTS_PER_POLL;
        for _ in 0..=max_polls {
            let status = self.program.solve(self.cutoff_with_ties(), PIVOTS_PER_POLL);
            if status != Status::Unfinished {
                return status;
            }
            bound = self.program.dual_bound(states).map_or(bound, |dual| dual.value().max(bound));
            self.improve_if_due(bound, watch);
            if !watch(&self.progress(bound)) {
                break;
            }
        }
        Status::Unfinished
    }

    /// Whether the last rounds of cuts have closed enough of the gap to try another.
    fn is_rising(&self, objectives: &[f64], is_root: bool) -> bool {
        let Stall { rounds, gap_share } = if is_root { ROOT_STALL } else { NODE_STALL };
        let Some([first, .., last]) = objectives.rchunks_exact(rounds + 1).next() else {
            return true;
        };
        let gap = self.incumbent.as_ref().map_or(*last, |best| best.cost as f64 - first);
        last - first > (gap * gap_share).max(last * MIN_RELATIVE_RISE)
    }

    /// Adds violated cuts to the linear program. Returns false if there are none.
    fn add_cuts(&mut self, shares: &[Share], is_root: bool, bound: i128, watch: Watch<'_>) -> bool {
        let progress = self.progress(bound);
        if !watch(&progress) {
            return false;
        }

        let mut cuts = self.pool.cycle_cuts(shares);
        let mut links = self.tight.links.iter().zip(shares);
        if links.any(|(link, share)| link.needs_decision() && share.is_fractional()) {
            // Below the root, cuts are limited to a share of the work.
            if is_root || self.pool.work < self.program.work() {
                cuts.extend(self.pool.violated(shares));
            }
            if is_root || self.pool.work < self.program.work() / SEPARATION_WORK_DIVISOR {
                let keep_going = &mut || watch(&progress);
                cuts.extend(self.pool.separate(&self.root_states, shares, keep_going));
            }
        }

        let limit = CUTS_PER_ROUND + if is_root { self.tight.supplies.len() } else { 0 };
        let cuts = self.pool.select(cuts, shares, limit);
        if cuts.is_empty() {
            return false;
        }

        self.program.remove_idle_cuts(MAX_IDLE_ROUNDS);
        for cut in cuts {
            self.program.add_row(cut.inequality);
        }
        true
    }

    /// Reduced-cost fixing: decides the links whose other decision would be pruned at once.
    fn fix_links(&self, states: &mut [State], dual_bound: &DualBound) -> Vec<(u32, State)> {
        let cutoff = self.cutoff_with_ties();
        let mut fixed = Vec::new();
        for (link, state) in states.iter_mut().enumerate() {
            let (worse, bound) = dual_bound.worse_decision(link);
            if *state == State::Free && bound > cutoff && self.tight.links[link].needs_decision() {
                *state = if worse == State::On { State::Off } else { State::On };
                fixed.push((link as u32, *state));
            }
        }
        fixed
    }
}
