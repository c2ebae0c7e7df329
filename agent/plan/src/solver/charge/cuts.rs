//! Cut-set inequalities, and the dual ascent that finds them.
//!
//! A set of nodes with a surplus must pay for a link that leaves it, and one with a deficit for a
//! link that enters it. Weighting such a cut moves a part of its links' charges into a constant.
//! The constant plus the relaxation with the remaining charges is still a lower bound.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::hash::{Hash, Hasher};

use super::ChargeProblem;
use super::relax::State;

/// One ascent stops after visiting this many links.
const MAX_VISITS: usize = 200_000_000;

/// Returns whether there is time left.
pub(super) type KeepGoing<'w> = &'w mut dyn FnMut() -> bool;

/// The links visited between two checks of the time limit.
const LINKS_PER_POLL: usize = 1_000_000;

/// The scaled charges that remain after cuts have moved a part of them into `constant`.
#[derive(Debug, Clone)]
pub(super) struct Charges {
    pub left: Vec<i128>,
    /// The amount that cuts deducted beyond the charge. It is subtracted from the constant unless
    /// the link is off.
    pub refund: Vec<i128>,
    pub constant: i128,
}

impl Charges {
    /// The full charges, without any cut.
    pub fn new(tight: &ChargeProblem, scale: i128) -> Charges {
        let left: Vec<i128> = tight.links.iter().map(|link| link.fixed_cost * scale).collect();
        let refund = vec![0; left.len()];
        Charges { left, refund, constant: 0 }
    }

    /// Applies a node's decisions: a link that is on pays its remaining charge, and one that is off
    /// loses its refund.
    pub fn decided(mut self, states: &[State]) -> Charges {
        for (link, state) in states.iter().enumerate() {
            if *state == State::On {
                self.constant += std::mem::take(&mut self.left[link]);
            }
            if *state == State::Off {
                self.constant += std::mem::take(&mut self.refund[link]);
            }
        }
        self
    }

    /// Turns charges below zero into refunds.
    pub fn settle(&mut self) {
        for (left, refund) in self.left.iter_mut().zip(&mut self.refund) {
            if *left < 0 {
                self.constant += *left;
                *refund -= std::mem::take(left);
            }
        }
    }
}

/// Shares are fractions of `2^WHOLE_SHIFT`.
const WHOLE_SHIFT: u32 = 30;

/// An inequality over the border of a set: in every plan, the shares of the used links sum to at
/// least one.
#[derive(Debug, Clone)]
pub(super) struct Cut {
    pub border: Vec<u32>,
    /// The share of each link of the border, rounded up.
    shares: Vec<i64>,
    /// The cut's Lagrange multiplier, scaled.
    pub weight: i128,
}

impl Hash for Cut {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.border, &self.shares).hash(state);
    }
}

impl Cut {
    /// The cut in which the `counts` of the used links of `border` sum to at least `enough`, with
    /// weight zero. `None` on overflow.
    pub fn new(border: Vec<u32>, counts: &[i128], enough: i128) -> Option<Cut> {
        let share = |&count: &i128| {
            let up = count.min(enough).checked_mul(1 << WHOLE_SHIFT)?.checked_add(enough - 1)?;
            i64::try_from(up / enough).ok()
        };
        let shares = counts.iter().map(share).collect::<Option<Vec<i64>>>()?;
        Some(Cut { border, shares, weight: 0 })
    }

    /// Each link of the border, and the amount that the cut deducts from its charge, rounded up.
    /// The amount is `None` on overflow.
    pub fn parts(&self) -> impl Iterator<Item = (u32, Option<i128>)> + '_ {
        self.border.iter().zip(&self.shares).map(|(&link, &share)| {
            let product = self.weight.checked_mul(i128::from(share));
            let up = product.and_then(|p| p.checked_add((1 << WHOLE_SHIFT) - 1));
            (link, up.map(|up| up >> WHOLE_SHIFT))
        })
    }

    /// The left side of the cut at `used`, in the units of `used`.
    pub fn paid(&self, used: &[i64]) -> i64 {
        let part = |(&link, &share): (&u32, &i64)| (used[link as usize] * share) >> WHOLE_SHIFT;
        self.border.iter().zip(&self.shares).map(part).sum()
    }

    /// The largest weight that makes none of the charges in `left` negative.
    fn most(&self, left: &[i128]) -> Option<i128> {
        let most = |(&link, &share): (&u32, &i64)| {
            let scaled = left[link as usize].checked_mul(1 << WHOLE_SHIFT)?;
            Some(scaled / i128::from(share))
        };
        self.border.iter().zip(&self.shares).map(most).min().flatten()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Side {
    /// A set that holds a surplus, and the links that leave it.
    Surplus,
    /// A set that has a deficit, and the links that enter it.
    Deficit,
}

/// The adjacency lists and buffers of the dual ascent.
pub(super) struct Ascent<'a> {
    tight: &'a ChargeProblem,
    leaving: Vec<Vec<u32>>,
    entering: Vec<Vec<u32>>,
    marks: Vec<u32>,
    /// Per node, how many of its links lead into the set with this stamp.
    seen: Vec<(u32, u32)>,
    stamp: u32,
    inside: Vec<u32>,
    border: Vec<u32>,
    small: Vec<u32>,
    walked: usize,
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
        let inside = Vec::new();
        let border = Vec::new();
        let small = Vec::new();
        Ascent {
            tight,
            leaving,
            entering,
            marks: vec![0; nodes],
            seen: vec![(0, 0); nodes],
            stamp: 0,
            inside,
            border,
            small,
            walked: 0,
        }
    }

    /// Grows a set from each node with a supply, over links without a remaining charge, and raises
    /// the weight of its cut, shortest border first. Ends when no set has an excess, or time is up.
    /// Returns each cut with the amount that must cross its border.
    pub fn raise(
        &mut self,
        states: &[State],
        charges: &mut Charges,
        keep_going: KeepGoing<'_>,
    ) -> Vec<(Cut, i128)> {
        let mut raised = Vec::new();
        let mut last_poll = 0;
        self.walked = 0;
        if charges.left.iter().all(|left| *left == 0) {
            return raised;
        }
        let supplies = &self.tight.supplies;
        let seeds = (0u32..).zip(supplies).filter(|(_, supply)| **supply != 0);
        let mut queue: BinaryHeap<_> = seeds.map(|(seed, _)| Reverse((0usize, seed))).collect();
        while let Some(Reverse((size, seed))) = queue.pop() {
            if self.walked > MAX_VISITS {
                break;
            }
            if self.walked - last_poll > LINKS_PER_POLL {
                last_poll = self.walked;
                if !keep_going() {
                    break;
                }
            }
            let side = if supplies[seed as usize] > 0 { Side::Surplus } else { Side::Deficit };
            let Some(excess) = self.grow(seed, side, states, &charges.left) else { continue };
            if self.border.len() > size {
                queue.push(Reverse((self.border.len(), seed)));
                continue;
            }
            if let Some(cut) = self.raise_one(excess, charges) {
                raised.push((cut, excess));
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
    fn grow(&mut self, seed: u32, side: Side, states: &[State], left: &[i128]) -> Option<i128> {
        self.stamp += 1;
        self.inside.clear();
        self.border.clear();
        self.small.clear();
        self.inside.push(seed);
        self.marks[seed as usize] = self.stamp;
        let enough = self.tight.supplies[seed as usize].abs();
        let mut next = 0;
        let mut excess = 0i128;
        loop {
            while let Some(&node) = self.inside.get(next) {
                next += 1;
                excess += i128::from(self.tight.supplies[node as usize]);
                self.step(node, side, states, left, enough);
                self.absorb(node, side, states);
            }
            let links = &self.tight.links;
            let marks = &self.marks;
            let stamp = self.stamp;
            let outside = |&number: &u32| {
                let link = &links[number as usize];
                let other = if side == Side::Surplus { link.head } else { link.tail };
                marks[other as usize] != stamp
            };
            self.small.retain(outside);
            let carried: i128 =
                self.small.iter().map(|&n| i128::from(links[n as usize].capacity)).sum();
            let held = if side == Side::Surplus { excess } else { -excess };
            if held > carried {
                self.border.retain(outside);
                return (!self.border.is_empty()).then_some(held - carried);
            }
            if self.small.is_empty() {
                return None;
            }
            for number in std::mem::take(&mut self.small) {
                let link = &self.tight.links[number as usize];
                let other = if side == Side::Surplus { link.head } else { link.tail };
                if self.marks[other as usize] != self.stamp {
                    self.marks[other as usize] = self.stamp;
                    self.inside.push(other);
                }
            }
        }
    }

    /// Adds each node whose links all lead into the set, and whose surplus or deficit must
    /// therefore cross the set's border too.
    fn absorb(&mut self, node: u32, side: Side, states: &[State]) {
        let incident = if side == Side::Surplus { &self.entering } else { &self.leaving };
        self.walked += incident[node as usize].len();
        for &number in &incident[node as usize] {
            let link = &self.tight.links[number as usize];
            let other = if side == Side::Surplus { link.tail } else { link.head };
            let supply = self.tight.supplies[other as usize];
            let helps = if side == Side::Surplus { supply > 0 } else { supply < 0 };
            let marked = self.marks[other as usize] == self.stamp;
            if marked || !helps || states[number as usize] == State::Off {
                continue;
            }
            let seen = &mut self.seen[other as usize];
            *seen = if seen.0 == self.stamp { (self.stamp, seen.1 + 1) } else { (self.stamp, 1) };
            let open = |&&n: &&u32| states[n as usize] != State::Off;
            let its = if side == Side::Surplus { &self.leaving } else { &self.entering };
            if seen.1 as usize == its[other as usize].iter().filter(open).count() {
                self.marks[other as usize] = self.stamp;
                self.inside.push(other);
            }
        }
    }

    /// Visits the links that leave (or enter) one node of the set.
    fn step(&mut self, node: u32, side: Side, states: &[State], left: &[i128], enough: i64) {
        let incident = if side == Side::Surplus { &self.leaving } else { &self.entering };
        self.walked += incident[node as usize].len();
        for &number in &incident[node as usize] {
            if states[number as usize] == State::Off {
                continue;
            }
            let link = &self.tight.links[number as usize];
            let other = if side == Side::Surplus { link.head } else { link.tail };
            if self.marks[other as usize] == self.stamp {
                continue;
            }
            if left[number as usize] > 0 {
                self.border.push(number);
            } else if link.capacity < enough {
                self.small.push(number);
            } else {
                self.marks[other as usize] = self.stamp;
                self.inside.push(other);
            }
        }
    }

    /// Gives the cut of the current border the largest weight that the remaining charges allow, and
    /// deducts it from them. `None` if that weight is zero, or overflows.
    fn raise_one(&mut self, excess: i128, charges: &mut Charges) -> Option<Cut> {
        let links = &self.tight.links;
        let capacity = |&number: &u32| i128::from(links[number as usize].capacity);
        let counts: Vec<i128> = self.border.iter().map(capacity).collect();
        let mut cut = Cut::new(self.border.clone(), &counts, excess)?;
        cut.weight = cut.most(&charges.left).filter(|most| *most > 0)?;
        if cut.parts().any(|(_, part)| part.is_none()) {
            return None;
        }

        for (number, part) in cut.parts() {
            charges.left[number as usize] -= part.unwrap_or(0);
        }
        charges.constant += cut.weight;
        Some(cut)
    }
}
