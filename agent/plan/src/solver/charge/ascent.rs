//! Cut-set inequalities, and the dual ascent that finds them.
//!
//! A set of nodes with a surplus must pay for a link that leaves it, and one with a deficit for a
//! link that enters it. Weighting such a cut moves a part of its links' charges into a constant.
//! The constant plus the relaxation with the remaining charges is still a lower bound.
//!
//! The links of a cut are its set's *border*, and the amount that must cross them is its *excess*.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::relax::State;
use super::round::{Border, Crossing};
use super::{ChargeProblem, ChargedLink};

/// One ascent stops after visiting this many links.
const MAX_VISITS: usize = 200_000_000;

/// Returns whether there is time left.
pub(super) type KeepGoing<'w> = &'w mut dyn FnMut() -> bool;

/// The links visited between two checks of the time limit.
const LINKS_PER_POLL: usize = 1_000_000;

/// The scaled charges that remain after cuts have moved a part of them into `constant`.
#[derive(Debug, Clone)]
pub(super) struct Charges {
    pub remaining: Vec<i128>,
    pub constant: i128,
}

impl Charges {
    /// The full charges, without any cut.
    pub fn new(tight: &ChargeProblem, scale: i128) -> Charges {
        let remaining: Vec<i128> = tight.links.iter().map(|link| link.fixed_cost * scale).collect();
        Charges { remaining, constant: 0 }
    }
}

/// A link's share of an excess is a fixed-point number, in which `2^SHARE_BITS` stands for one.
const SHARE_BITS: u32 = 30;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Side {
    /// A set that holds a surplus, and the links that leave it.
    Surplus,
    /// A set that has a deficit, and the links that enter it.
    Deficit,
}

impl Side {
    /// The end of a border link that is outside the set.
    fn far_end(self, link: &ChargedLink) -> u32 {
        if self == Side::Surplus { link.head } else { link.tail }
    }
}

/// The number of a node's links that lead into one set.
#[derive(Clone, Copy, Default)]
struct LinksIntoSet {
    /// The value of `Ascent::stamp` that identifies that set.
    stamp: u32,
    count: u32,
}

/// The adjacency lists and buffers of the dual ascent.
pub(super) struct Ascent<'a> {
    /// The problem with tightened capacities.
    tight: &'a ChargeProblem,
    leaving: Vec<Vec<u32>>,
    entering: Vec<Vec<u32>>,
    /// A node is in the current set if its mark equals `stamp`.
    marks: Vec<u32>,
    /// For each node, the number of its links into the last set that it was a neighbour of.
    links_into_set: Vec<LinksIntoSet>,
    stamp: u32,
    inside: Vec<u32>,
    border: Vec<u32>,
    /// The links out of the set that have no remaining charge, but are too small for the supply of
    /// the *seed*, which is the node from which the set has grown.
    small_links: Vec<u32>,
    /// The number of links that the last ascent has visited.
    pub visits: usize,
}

impl<'a> Ascent<'a> {
    pub fn new(tight: &'a ChargeProblem) -> Ascent<'a> {
        let nodes = tight.supplies.len();
        let mut leaving = vec![Vec::new(); nodes];
        let mut entering = vec![Vec::new(); nodes];
        for (number, link) in (0u32..).zip(&tight.links).filter(|(_, link)| link.capacity > 0) {
            leaving[link.tail as usize].push(number);
            entering[link.head as usize].push(number);
        }

        Ascent {
            tight,
            leaving,
            entering,
            marks: vec![0; nodes],
            links_into_set: vec![LinksIntoSet::default(); nodes],
            stamp: 0,
            inside: Vec::new(),
            border: Vec::new(),
            small_links: Vec::new(),
            visits: 0,
        }
    }

    /// Grows a set from each node with a supply, over links without a remaining charge, and raises
    /// the weight of its cut, shortest border first. Ends when no set has an excess, or time is up.
    /// Returns the borders of the cuts.
    pub fn raise(
        &mut self,
        states: &[State],
        charges: &mut Charges,
        keep_going: KeepGoing<'_>,
    ) -> Vec<Border> {
        let mut raised = Vec::new();
        let mut last_poll = 0;
        self.visits = 0;
        if charges.remaining.iter().all(|remaining| *remaining == 0) {
            return raised;
        }

        let supplies = &self.tight.supplies;
        let seeds = (0u32..).zip(supplies).filter(|(_, supply)| **supply != 0);
        let mut queue: BinaryHeap<_> = seeds.map(|(seed, _)| Reverse((0usize, seed))).collect();
        while let Some(Reverse((queued_size, seed))) = queue.pop() {
            if self.visits > MAX_VISITS {
                break;
            }
            if self.visits - last_poll > LINKS_PER_POLL {
                last_poll = self.visits;
                if !keep_going() {
                    break;
                }
            }

            let side = if supplies[seed as usize] > 0 { Side::Surplus } else { Side::Deficit };
            let Some(excess) = self.grow_set(seed, side, states, &charges.remaining) else {
                continue;
            };
            if self.border.len() > queued_size {
                // The border has grown since it was queued, so shorter ones go first.
                queue.push(Reverse((self.border.len(), seed)));
                continue;
            }

            if self.raise_one(excess, charges).is_some() {
                let crossing = |&link: &u32| Crossing { link, is_forward: true };
                let crossings = self.border.iter().map(crossing).collect();
                raised.push(Border { crossings, excess });
                queue.push(Reverse((self.border.len(), seed)));
            }
        }
        raised
    }

    /// Grows the set that `seed` reaches (or is reached from) over links without a remaining
    /// charge. Returns the amount that must cross the charged links of its border, or `None` if
    /// there is no such amount or link.
    ///
    /// A link without a charge that is too small for the seed's supply is not crossed at first.
    /// Counting it as full gives a stronger cut.
    fn grow_set(
        &mut self,
        seed: u32,
        side: Side,
        states: &[State],
        remaining: &[i128],
    ) -> Option<i128> {
        self.stamp += 1;
        self.inside.clear();
        self.border.clear();
        self.small_links.clear();
        self.inside.push(seed);
        self.marks[seed as usize] = self.stamp;

        let seed_supply = self.tight.supplies[seed as usize].abs();
        let mut next = 0;
        let mut excess = 0i128;
        loop {
            while let Some(&node) = self.inside.get(next) {
                next += 1;
                excess += i128::from(self.tight.supplies[node as usize]);
                self.visit_links(node, side, states, remaining, seed_supply);
                self.add_enclosed_neighbours(node, side, states);
            }

            let links = &self.tight.links;
            let marks = &self.marks;
            let stamp = self.stamp;
            let leads_outside = |&number: &u32| {
                let link = &links[number as usize];
                let other = side.far_end(link);
                marks[other as usize] != stamp
            };
            self.small_links.retain(leads_outside);
            let small_capacity: i128 =
                self.small_links.iter().map(|&n| i128::from(links[n as usize].capacity)).sum();
            let imbalance = if side == Side::Surplus { excess } else { -excess };
            if imbalance > small_capacity {
                self.border.retain(leads_outside);
                return (!self.border.is_empty()).then_some(imbalance - small_capacity);
            }
            if self.small_links.is_empty() {
                return None;
            }

            // The small links could carry the whole imbalance, so grow the set across them.
            for number in std::mem::take(&mut self.small_links) {
                let link = &self.tight.links[number as usize];
                let other = side.far_end(link);
                if self.marks[other as usize] != self.stamp {
                    self.marks[other as usize] = self.stamp;
                    self.inside.push(other);
                }
            }
        }
    }

    /// Adds each node whose links all lead into the set, and whose surplus or deficit must
    /// therefore cross the set's border too.
    fn add_enclosed_neighbours(&mut self, node: u32, side: Side, states: &[State]) {
        let incident = if side == Side::Surplus { &self.entering } else { &self.leaving };
        self.visits += incident[node as usize].len();
        for &number in &incident[node as usize] {
            let link = &self.tight.links[number as usize];
            let other = if side == Side::Surplus { link.tail } else { link.head };
            let supply = self.tight.supplies[other as usize];
            let has_same_sign = if side == Side::Surplus { supply > 0 } else { supply < 0 };
            let marked = self.marks[other as usize] == self.stamp;
            if marked || !has_same_sign || states[number as usize] == State::Off {
                continue;
            }

            let known = self.links_into_set[other as usize];
            let count = if known.stamp == self.stamp { known.count + 1 } else { 1 };
            self.links_into_set[other as usize] = LinksIntoSet { stamp: self.stamp, count };

            let is_open = |&&n: &&u32| states[n as usize] != State::Off;
            let own_links = if side == Side::Surplus { &self.leaving } else { &self.entering };
            let open_links = own_links[other as usize].iter().filter(is_open).count();
            if count as usize == open_links {
                self.marks[other as usize] = self.stamp;
                self.inside.push(other);
            }
        }
    }

    /// Visits the links that leave (or enter) one node of the set. Each becomes a border link or a
    /// small link, or else its other end joins the set.
    fn visit_links(
        &mut self,
        node: u32,
        side: Side,
        states: &[State],
        remaining: &[i128],
        seed_supply: i64,
    ) {
        let incident = if side == Side::Surplus { &self.leaving } else { &self.entering };
        self.visits += incident[node as usize].len();
        for &number in &incident[node as usize] {
            if states[number as usize] == State::Off {
                continue;
            }
            let link = &self.tight.links[number as usize];
            let other = side.far_end(link);
            if self.marks[other as usize] == self.stamp {
                continue;
            }
            if remaining[number as usize] > 0 {
                self.border.push(number);
            } else if link.capacity < seed_supply {
                self.small_links.push(number);
            } else {
                self.marks[other as usize] = self.stamp;
                self.inside.push(other);
            }
        }
    }

    /// Gives the cut of the current border the largest weight that the remaining charges allow, and
    /// deducts it from them. `None` if that weight is zero, or overflows.
    ///
    /// A link's share is the part of the excess that it can carry. In every plan, the shares of the
    /// border's used links sum to at least one. Shares and deductions are rounded up, so the bound
    /// stays valid.
    fn raise_one(&mut self, excess: i128, charges: &mut Charges) -> Option<()> {
        let share = |&number: &u32| {
            let capacity = i128::from(self.tight.links[number as usize].capacity);
            if capacity >= excess { 1 << SHARE_BITS } else { (capacity << SHARE_BITS) / excess + 1 }
        };
        let shares: Vec<i128> = self.border.iter().map(share).collect();

        let mut weight = i128::MAX;
        for (&link, share) in self.border.iter().zip(&shares) {
            let remaining = charges.remaining[link as usize];
            weight = weight.min(remaining.checked_mul(1 << SHARE_BITS)? / share);
        }
        if weight == 0 {
            return None;
        }

        for (&link, share) in self.border.iter().zip(&shares) {
            charges.remaining[link as usize] -= ((weight * share - 1) >> SHARE_BITS) + 1;
        }
        charges.constant += weight;
        Some(())
    }
}
