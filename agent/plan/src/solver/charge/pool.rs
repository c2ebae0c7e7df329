//! The pool of known cuts, and their weights (Lagrange multipliers).
//!
//! All nodes of the search share the pool, so each cut must hold for every acyclic flow.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;

use super::ChargeProblem;
use super::cuts::{Ascent, Charges, Cut, KeepGoing};
use super::relax::State;
use super::{round, sets};

/// The fixed-point value of a link that is used in full.
pub(super) const ONE: i64 = 1 << 20;
/// No cuts are added beyond this many, or beyond `BORDERS_MAX` links in all their borders.
const CUTS_MAX: usize = 30_000;
const BORDERS_MAX: usize = 3_000_000;

/// The index and weight of each cut whose weight is positive.
pub(super) type Weights = Rc<[(u32, i128)]>;

#[derive(Debug, Default)]
pub(super) struct Pool {
    cuts: Vec<Cut>,
    /// The cuts that subgradient steps update. All others have weight zero.
    active: Vec<u32>,
    is_active: Vec<bool>,
    known: HashSet<u64>,
    borders: usize,
}

impl Pool {
    pub fn new(raised: Vec<(Cut, i128)>) -> Pool {
        let mut pool = Pool::default();
        for (cut, _) in raised {
            pool.add(cut);
        }
        pool
    }

    /// Adds a cut as active, unless it is known.
    fn add(&mut self, cut: Cut) {
        let mut hasher = DefaultHasher::new();
        cut.hash(&mut hasher);
        // A hash collision loses a cut, which only weakens the bound.
        if self.known.insert(hasher.finish()) {
            self.active.push(self.cuts.len() as u32);
            self.is_active.push(true);
            self.borders += cut.border.len();
            self.cuts.push(cut);
        }
    }

    /// Activates exactly the cuts in `weights`, with these weights.
    pub fn set(&mut self, weights: &Weights) {
        for index in self.active.drain(..) {
            self.cuts[index as usize].weight = 0;
            self.is_active[index as usize] = false;
        }
        for &(index, weight) in weights.iter() {
            self.cuts[index as usize].weight = weight;
            self.is_active[index as usize] = true;
            self.active.push(index);
        }
    }

    pub fn activate_violated(&mut self, used: &[i64]) {
        for ((index, cut), is_active) in (0u32..).zip(&self.cuts).zip(&mut self.is_active) {
            if !*is_active && cut.left_side(used) < ONE {
                *is_active = true;
                self.active.push(index);
            }
        }
    }

    pub fn weights(&self) -> Weights {
        let weight = |&index: &u32| (index, self.cuts[index as usize].weight);
        self.active.iter().map(weight).filter(|(_, weight)| *weight > 0).collect()
    }

    /// The charges that remain after the weighted cuts are deducted. `None` on overflow.
    pub fn charges(&self, tight: &ChargeProblem, scale: i128) -> Option<Charges> {
        let mut charges = Charges::new(tight, scale);
        for &index in &self.active {
            let cut = &self.cuts[index as usize];
            if cut.weight == 0 {
                continue;
            }
            charges.constant = charges.constant.checked_add(cut.weight)?;
            for (link, part) in cut.deductions() {
                charges.remaining[link as usize] -= part?;
            }
        }
        charges.refund_negative();
        Some(charges)
    }

    /// Takes a subgradient step at `used`, with Polyak's length for raising the bound by `gain`.
    /// Returns false if there is no direction, or on overflow.
    pub fn step(&mut self, used: &[i64], gain: i128) -> bool {
        let slack = |&index: &u32| {
            let cut = &self.cuts[index as usize];
            let slack = ONE - cut.left_side(used);
            if cut.weight > 0 || slack > 0 { slack } else { 0 }
        };
        let slacks: Vec<i64> = self.active.iter().map(slack).collect();
        let norm: i128 = slacks.iter().map(|&slack| i128::from(slack) * i128::from(slack)).sum();
        if norm == 0 || gain <= 0 {
            return false;
        }
        let Some(gain) = gain.checked_mul(i128::from(ONE)) else { return false };
        for (&index, &slack) in self.active.iter().zip(&slacks).filter(|(_, slack)| **slack != 0) {
            let Some(product) = gain.checked_mul(i128::from(slack)) else { return false };
            let weight = &mut self.cuts[index as usize].weight;
            *weight = (*weight + product / norm).max(0);
        }
        true
    }

    /// Adds cuts that `used` violates, with weight zero. `states` must be those of the root, so
    /// that the cuts hold at every node.
    pub fn separate(
        &mut self,
        tight: &ChargeProblem,
        ascent: &mut Ascent<'_>,
        states: &[State],
        used: &[i64],
        keep_going: KeepGoing<'_>,
    ) {
        if self.cuts.len() > CUTS_MAX || self.borders > BORDERS_MAX {
            return;
        }
        // With these charges, sets grow over the most used links first, and keep the least used
        // ones in their borders.
        let open = |(link, &used): (&super::ChargedLink, &i64)| {
            if link.fixed_cost == 0 { 0 } else { i128::from((ONE - used).max(0)) }
        };
        let remaining: Vec<i128> = tight.links.iter().zip(used).map(open).collect();
        let refund = vec![0; remaining.len()];
        let mut unused_shares = Charges { remaining, refund, constant: 0 };
        for (cut, excess) in ascent.raise(states, &mut unused_shares, keep_going) {
            if let Some(cut) = round::most_violated_cut(tight, &cut.border, excess, used) {
                self.add(cut);
            }
        }
        for demand in sets::candidate_sets(tight, used) {
            if let Some(cut) = round::most_violated_cut(tight, &demand.border, demand.excess, used)
            {
                self.add(cut);
            }
        }
    }
}
