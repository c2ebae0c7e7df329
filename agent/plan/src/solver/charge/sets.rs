//! Proposes sets of nodes from whose borders `round` derives cuts. The sets are found by merging
//! the ends of used links, and by growing them from the ends of fractional links.
//!
//! A link's *slack* is the distance of its flow from its minimum or its capacity. Rounding loses
//! that amount, so a good set has little slack on its *border*, the links that enter or leave it.
//!
//! `shares` is a solution of the relaxation, in which each link is a weighted mix of carrying its
//! minimum and its capacity. The sum of the two weights is the link's *use*, and a link is
//! *fractional* if its use is strictly between zero and one.

use std::collections::HashSet;

use rand::{Rng, RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::ChargeProblem;
use super::inequality::Share;
use super::relax::State;
use super::round::{Border, Crossing};

/// The most nodes in a set that is proposed by merging and, below, by growing.
const MAX_MERGED_NODES: usize = 200;
const MAX_GROWN_NODES: usize = 5;
/// The enumeration ends after this many visits to links, because a large hub is in very many sets.
const MAX_VISITS: u64 = 2_000_000;

/// Enumerates sets for one solution of the relaxation, and visits each once.
pub(super) struct Sets<'a> {
    tight: &'a ChargeProblem,
    shares: &'a [Share],
    /// The links at each node that are not off.
    incident: Vec<Vec<u32>>,
    /// The links that the solution uses.
    used: Vec<u32>,
    /// A set is identified by the sum of its nodes' random keys.
    keys: Vec<u64>,
    seen: HashSet<u64>,
    is_inside: Vec<bool>,
    rng: ChaCha8Rng,
    visit: &'a mut dyn FnMut(&Border),
    /// The number of links visited.
    pub visits: u64,
}

impl<'a> Sets<'a> {
    pub fn new(
        tight: &'a ChargeProblem,
        states: &[State],
        shares: &'a [Share],
        seed: u64,
        visit: &'a mut dyn FnMut(&Border),
    ) -> Sets<'a> {
        let nodes = tight.supplies.len();
        let mut incident = vec![Vec::new(); nodes];
        let mut used = Vec::new();
        for (number, link) in (0u32..).zip(&tight.links) {
            if states[number as usize] != State::Off {
                incident[link.tail as usize].push(number);
                incident[link.head as usize].push(number);
                used.extend(shares[number as usize].is_used().then_some(number));
            }
        }

        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let keys = (0..nodes).map(|_| rng.next_u64()).collect();
        let is_inside = vec![false; nodes];
        let seen = HashSet::new();
        Sets { tight, shares, incident, used, keys, seen, is_inside, rng, visit, visits: 0 }
    }

    /// The distance of a link's flow from the nearer of its limits, which are scaled by its use.
    fn slack(&self, number: u32) -> f64 {
        let link = &self.tight.links[number as usize];
        let Share { at_minimum, at_capacity } = self.shares[number as usize];
        let at_minimum = if link.needs_decision() { at_minimum } else { 1.0 - at_capacity };
        at_minimum.min(at_capacity) * (link.capacity - link.minimum) as f64
    }

    /// Visits each set that arises when the ends of links are merged, in several orders.
    pub fn merge(&mut self) {
        let by_use = self.order(|sets, link| {
            let is_free = !sets.tight.links[link as usize].needs_decision();
            if is_free { 1.0 } else { sets.shares[link as usize].used() }
        });
        let by_slack = self.order(|sets, link| sets.slack(link) + sets.rng.random::<f64>());
        for order in [by_use, by_slack] {
            self.merge_in_order(&order);
        }
    }

    /// The used links, in order of decreasing `priority`.
    fn order(&mut self, priority: impl Fn(&mut Self, u32) -> f64) -> Vec<u32> {
        let mut links: Vec<(f64, u32)> =
            self.used.clone().into_iter().map(|link| (priority(self, link), link)).collect();
        links.sort_by(|one, other| other.0.total_cmp(&one.0));
        links.into_iter().map(|(_, link)| link).collect()
    }

    /// Starts with one set for each node, and merges the sets at the ends of each link in turn.
    fn merge_in_order(&mut self, order: &[u32]) {
        let nodes = self.incident.len() as u32;
        let mut set_of: Vec<u32> = (0..nodes).collect();
        let mut members: Vec<Vec<u32>> = (0..nodes).map(|node| vec![node]).collect();
        for &link in order {
            let link = &self.tight.links[link as usize];
            let mut larger = set_of[link.tail as usize] as usize;
            let mut smaller = set_of[link.head as usize] as usize;
            if larger == smaller {
                continue;
            }

            if members[larger].len() < members[smaller].len() {
                std::mem::swap(&mut larger, &mut smaller);
            }
            let moved = std::mem::take(&mut members[smaller]);
            moved.iter().for_each(|&node| set_of[node as usize] = larger as u32);
            members[larger].extend(moved);

            if members[larger].len() <= MAX_MERGED_NODES {
                self.propose(&members[larger]);
            }
        }
    }

    /// Grows a set from each end of a fractional link, across the link with the most slack, or at
    /// random where no link has any.
    pub fn grow(&mut self) {
        let mut is_seed = vec![false; self.incident.len()];
        for &number in &self.used {
            let link = &self.tight.links[number as usize];
            if link.needs_decision() && self.shares[number as usize].is_fractional() {
                is_seed[link.tail as usize] = true;
                is_seed[link.head as usize] = true;
            }
        }

        for seed in (0..is_seed.len() as u32).filter(|&node| is_seed[node as usize]) {
            let mut set = Vec::new();
            // The nodes that could join the set next, as `(priority, node)`.
            let mut frontier = vec![(0.0, seed)];
            while set.len() < MAX_GROWN_NODES
                && !self.is_exhausted()
                && let Some(&(_, node)) = frontier.iter().max_by(|a, b| f64::total_cmp(&a.0, &b.0))
            {
                set.push(node);
                self.propose(&set);

                frontier.retain(|&(_, other)| other != node);
                self.visits += self.incident[node as usize].len() as u64;
                for &link in &self.incident[node as usize] {
                    let other = self.tight.links[link as usize].other_end(node);
                    if self.shares[link as usize].is_used() && !set.contains(&other) {
                        let noise: f64 = self.rng.random();
                        let priority = (self.slack(link) + 1.0) * (0.1 + noise);
                        frontier.push((priority, other));
                    }
                }
            }
        }
    }

    fn is_exhausted(&self) -> bool {
        self.visits > MAX_VISITS
    }

    /// Visits a set's border in both directions, unless the set was visited before.
    fn propose(&mut self, set: &[u32]) {
        let key = set.iter().fold(0u64, |sum, &node| sum.wrapping_add(self.keys[node as usize]));
        if self.is_exhausted() || !self.seen.insert(key) {
            return;
        }

        set.iter().for_each(|&node| self.is_inside[node as usize] = true);
        let mut border = Border { crossings: Vec::new(), excess: 0 };
        for &node in set {
            border.excess += i128::from(self.tight.supplies[node as usize]);
            self.visits += self.incident[node as usize].len() as u64;
            for &number in &self.incident[node as usize] {
                let link = &self.tight.links[number as usize];
                if !self.is_inside[link.other_end(node) as usize] {
                    border.crossings.push(Crossing { link: number, is_forward: link.tail == node });
                }
            }
        }
        set.iter().for_each(|&node| self.is_inside[node as usize] = false);

        border.crossings.sort_unstable_by_key(|crossing| crossing.link);
        (self.visit)(&border);

        // The same border, seen from outside the set.
        border.excess = -border.excess;
        border.crossings.iter_mut().for_each(|crossing| crossing.is_forward ^= true);
        (self.visit)(&border);
    }
}
