//! Finds good paths (seeds) before the search for the Pareto front.
//!
//! That search prunes a label (a partial path to the target) that a seed strictly dominates. If it
//! reaches its label limit, the seeds also stand in for the paths that it did not find.
//!
//! Each seed minimises a weighted sum of fee, time and unreliability, and extends only one label
//! from each node. That is fast but inexact, so a seed need not be on the front.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use super::front::{Criteria, FrontSearch, Label};

/// The relative weights of fee, time and unreliability, as logarithms to base four.
const WEIGHT_EXPONENTS: [[u32; 3]; 13] = [
    [0, 0, 0],
    [1, 0, 0],
    [0, 1, 0],
    [0, 0, 1],
    [1, 1, 0],
    [1, 0, 1],
    [0, 1, 1],
    [3, 0, 0],
    [0, 3, 0],
    [0, 0, 3],
    [3, 3, 0],
    [3, 0, 3],
    [0, 3, 3],
];
/// The scale of the weights. A weight is this number divided by its criterion's range among the
/// first three seeds, so it must be large for the integer division to be precise.
const UNIT: u128 = 1 << 40;

impl FrontSearch<'_> {
    /// Finds the best path for each criterion alone, and then for weighted sums. The weights are
    /// normalised by the ranges of the criteria among those first paths.
    pub(crate) fn find_seeds(&mut self, start: Label, max_labels: usize) {
        for weights in [[1, 0, 0], [0, 1, 0], [0, 0, 1]] {
            self.find_seed(start, weights, max_labels);
        }

        let spread = |criterion: &dyn Fn(Criteria) -> u64| {
            let values = self.seeds.iter().map(|&seed| criterion(self.criteria(seed)));
            let (min, max) =
                values.fold((u64::MAX, 0), |(min, max), value| (value.min(min), value.max(max)));
            u128::from(max.saturating_sub(min)).max(1)
        };
        let spreads =
            [spread(&|c| c.amount_msat), spread(&|c| c.time), spread(&|c| c.unreliability)];

        for exponents in WEIGHT_EXPONENTS {
            let weight = |at: usize| (UNIT << (2 * exponents[at])) / spreads[at];
            self.find_seed(start, [weight(0), weight(1), weight(2)], max_labels);
        }
    }

    /// Runs Dijkstra's algorithm backwards from `start` on the sum of fee, time and unreliability
    /// with these `weights`. Adds the path to the seeds, or discards its labels if it finds none.
    fn find_seed(&mut self, start: Label, weights: [u128; 3], max_labels: usize) {
        let amount_msat = start.point.amount_msat;
        let weigh = |criteria: Criteria| {
            let parts = [criteria.amount_msat - amount_msat, criteria.time, criteria.unreliability];
            let parts = parts.iter().zip(weights).map(|(&part, w)| w.saturating_mul(part.into()));
            (parts.fold(0u128, u128::saturating_add), criteria)
        };

        let old_label_count = self.labels.len();
        let first = old_label_count as u32;
        self.labels.push(start);
        let mut queue = BinaryHeap::new();
        queue.extend(
            self.lower_bound(first).map(|lower_bound| Reverse((weigh(lower_bound), first))),
        );
        let mut settled = BTreeSet::new();

        while let Some(Reverse((_, index))) = queue.pop() {
            let label = self.labels[index as usize];
            if self.is_complete(index) {
                self.seeds.push(index);
                return;
            }
            if !settled.insert(label.point.node) || self.labels.len() >= max_labels {
                continue;
            }

            for &arc in self.graph.entering(label.point.node) {
                let Some(crossing) = self.search.cross(&label.point, arc) else { continue };
                let time = label.time.saturating_add(u64::from(self.times[arc as usize]));
                let new_index = self.labels.len() as u32;
                self.labels.push(Label { point: crossing.point, time, arc, next: index });
                match self.lower_bound(new_index) {
                    Some(lower_bound) => queue.push(Reverse((weigh(lower_bound), new_index))),
                    None => self.labels.truncate(new_index as usize),
                }
            }
        }
        self.labels.truncate(old_label_count);
    }

    /// Whether a seed strictly dominates these criteria. An equal path must not be pruned, because
    /// the search itself has to find it.
    pub(crate) fn seed_dominates(&self, seed: u32, criteria: Criteria) -> bool {
        let is_equal =
            self.criteria(seed) == Criteria { hops: self.criteria(seed).hops, ..criteria };
        self.path_dominates(seed, criteria) && !is_equal
    }

    /// Merges the seeds into the paths found, and keeps at most `max_paths` undominated ones.
    pub(crate) fn add_seeds(&mut self, max_paths: usize) {
        let mut all: Vec<u32> = self.paths_found.iter().chain(&self.seeds).copied().collect();
        all.sort_by_key(|&end| self.criteria(end));
        self.paths_found.clear();
        for end in all {
            let criteria = self.criteria(end);
            if !self.paths_found.iter().any(|&better| self.path_dominates(better, criteria)) {
                self.paths_found.push(end);
            }
        }
        self.paths_found.truncate(max_paths);
    }
}
