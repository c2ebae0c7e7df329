//! Adds short cycles that still gain on the remaining capacities of the channels.
//!
//! No channel is moved in both directions, and every accepted cycle gains.
//!
//! Costs are reduced by the optimum's potentials, which cancel around a cycle and leave few
//! directions with a negative cost. A gaining cycle can be rotated so that each of its prefixes
//! gains. The search therefore starts at each direction with a negative cost, and drops a path once
//! it no longer gains. A node's directions are sorted by cost, so the scan of a node ends at the
//! first one that is too expensive.

mod meet;

use super::capped::{Caps, Disjoint, PlannedCycle};
use crate::solver::circulation::{Directions, ResidualArc};
use crate::solver::score::Score;
use meet::{Outcome, Searches};

/// One direction of a channel, and the amount that the plan moves over it.
#[derive(Debug)]
struct Direction {
    tail: u32,
    head: u32,
    /// The linear pieces of its value, as `(width, gain in ppm)`, best first.
    pieces: Vec<(u64, i128)>,
    moved: u64,
    /// The other direction of the same channel, if there is one.
    opposite: Option<u32>,
    /// The direction's indices in `Planner::leaving` and `Planner::entering`.
    leaving_index: u32,
    entering_index: u32,
}

impl Direction {
    /// The value of moving a further `amount`. `None` if that exceeds the capacity.
    fn gain(&self, amount: u64) -> Option<i128> {
        let mut skip = self.moved;
        let mut remaining = amount;
        let mut gain = 0i128;
        for &(width, ppm) in &self.pieces {
            let used = skip.min(width);
            let part = (width - used).min(remaining);
            skip -= used;
            remaining -= part;
            gain += ppm * i128::from(part);
        }
        (remaining == 0).then_some(gain)
    }

    /// The remaining width and the gain in ppm of the piece that is reached after moving `ahead`
    /// more msat. `None` if the direction is full by then.
    fn slope(&self, ahead: u64) -> Option<(u64, i128)> {
        let mut skip = self.moved + ahead;
        for &(width, ppm) in &self.pieces {
            if skip < width {
                return Some((width - skip, ppm));
            }
            skip -= width;
        }
        None
    }
}

/// An entry of an adjacency list.
#[derive(Debug, Clone, Copy)]
struct Entry {
    /// The reduced cost of moving the minimum amount, or [`CLOSED`] if that is not possible.
    cost: i128,
    /// The node at the other end: the direction's head in `leaving`, and its tail in `entering`.
    head: u32,
    direction: u32,
}

/// The number of arcs that one search may scan, in each round. Cycles that are easy to find are
/// taken first. Only the last round proves that none is left.
const SCAN_LIMITS: [u64; 3] = [1 << 9, 1 << 12, u64::MAX];

/// The cost of a direction that can no longer be used. It exceeds any path's gain.
const CLOSED: i128 = i128::MAX / 4;

/// The cycles chosen so far, and the capacities that remain.
#[derive(Debug)]
pub(super) struct Planner<'a> {
    directions: Vec<Direction>,
    /// The directions, sorted by tail and then by cost. `leaving_starts` indexes them by node.
    leaving: Vec<Entry>,
    leaving_starts: Vec<u32>,
    /// The directions, sorted by head and then by cost.
    entering: Vec<Entry>,
    entering_starts: Vec<u32>,
    potentials: &'a [i64],
    caps: &'a Caps,
    /// The fewest hops of a cycle.
    pub fewest_hops: usize,
    min_amount: u64,
    cycles: Vec<PlannedCycle>,
    /// Nodes that no further cycle may visit.
    blocked: Vec<bool>,
    value: i128,
    /// The number of arcs that all searches have examined, which [`Caps::effort`] limits.
    scans: u64,
    searches: Searches,
}

impl<'a> Planner<'a> {
    pub fn new(
        nodes: u32,
        arcs: &[ResidualArc],
        scores: &[Score],
        grouped: &Directions,
        potentials: &'a [i64],
        caps: &'a Caps,
    ) -> Planner<'a> {
        let gain = |&arc: &u32| {
            let score = scores[arc as usize];
            let arc = &arcs[arc as usize];
            (arc.capacity_msat, i128::from(arc.value_ppm) - i128::from(score.ppm()))
        };
        let direction = |direction: u32| {
            let parts = grouped.arcs(direction);
            let ResidualArc { tail, head, .. } = arcs[parts[0] as usize];
            let pieces = parts.iter().map(gain).collect();
            Direction {
                tail,
                head,
                pieces,
                moved: 0,
                opposite: None,
                leaving_index: 0,
                entering_index: 0,
            }
        };
        let mut directions: Vec<Direction> = (0..grouped.count() as u32).map(direction).collect();
        for (one, other) in grouped.opposites(arcs) {
            directions[one as usize].opposite = Some(other);
            directions[other as usize].opposite = Some(one);
        }

        let starts = |end: fn(&Direction) -> u32| {
            let mut starts = vec![0u32; nodes as usize + 1];
            directions.iter().for_each(|direction| starts[end(direction) as usize + 1] += 1);
            (0..nodes as usize).for_each(|node| starts[node + 1] += starts[node]);
            starts
        };
        let leaving_starts = starts(|direction| direction.tail);
        let entering_starts = starts(|direction| direction.head);

        let mut planner = Planner {
            directions,
            leaving: Vec::new(),
            leaving_starts,
            entering: Vec::new(),
            entering_starts,
            potentials,
            caps,
            fewest_hops: 2,
            min_amount: caps.min_amount_msat.max(1),
            cycles: Vec::new(),
            blocked: vec![false; nodes as usize],
            value: 0,
            scans: 0,
            searches: Searches::new(nodes as usize),
        };
        planner.sort_adjacency_lists();
        planner
    }

    fn sort_adjacency_lists(&mut self) {
        let entry = |(index, direction): (u32, &Direction)| Entry {
            cost: self.reduced_cost(direction),
            head: direction.head,
            direction: index,
        };
        self.leaving = (0u32..).zip(&self.directions).map(entry).collect();
        let directions = &mut self.directions;
        self.leaving.sort_by_key(|entry| (directions[entry.direction as usize].tail, entry.cost));
        for (index, entry) in (0u32..).zip(&self.leaving) {
            directions[entry.direction as usize].leaving_index = index;
        }

        let reversed =
            |entry: &Entry| Entry { head: directions[entry.direction as usize].tail, ..*entry };
        self.entering = self.leaving.iter().map(reversed).collect();
        self.entering.sort_by_key(|entry| (directions[entry.direction as usize].head, entry.cost));
        for (index, entry) in (0u32..).zip(&self.entering) {
            directions[entry.direction as usize].entering_index = index;
        }
    }

    /// The total value of the cycles so far.
    pub fn value(&self) -> i128 {
        self.value
    }

    pub fn into_cycles(self) -> Vec<PlannedCycle> {
        self.cycles
    }

    /// Adds a cycle if it fits the capacities, gains, and is within the caps.
    pub fn offer(&mut self, cycle: Vec<u32>, amount: u64) {
        let is_open = cycle.iter().all(|&direction| {
            let Direction { tail, .. } = self.directions[direction as usize];
            self.cost(direction) < CLOSED && !self.blocked[tail as usize]
        });
        let has_room = self.cycles.len() < self.caps.max_cycles;
        if is_open && has_room && cycle.len() >= self.fewest_hops {
            self.take(cycle, amount);
        }
    }

    /// Adds cycles until none within the caps gains. Returns false if the limit on cycles or on
    /// effort was reached first.
    pub fn improve(&mut self, min_amounts: &[u64]) -> bool {
        let gaining = self.leaving.iter().filter(|entry| entry.cost < 0);
        let mut starts: Vec<(i128, u32)> =
            gaining.map(|entry| (entry.cost, entry.direction)).collect();
        starts.sort_unstable();

        // Costs only rise, so a complete search without a result need not be repeated. A search
        // that reached its scan limit is repeated in the next round.
        for scan_limit in SCAN_LIMITS {
            let is_last_round = scan_limit == u64::MAX;
            let mut unfinished = Vec::new();
            for (cost, start) in starts {
                loop {
                    if self.scans >= self.caps.effort {
                        return false;
                    }
                    let cycle = match self.cycle_from(start, scan_limit, is_last_round) {
                        Outcome::Cycle(cycle) => cycle,
                        Outcome::Nothing => break,
                        Outcome::Unfinished => {
                            unfinished.push((cost, start));
                            break;
                        }
                    };

                    if self.cycles.len() >= self.caps.max_cycles {
                        return false;
                    }
                    let amount = self.best_amount(&cycle);
                    if cycle.iter().any(|&direction| min_amounts[direction as usize] > amount) {
                        break;
                    }
                    self.take(cycle, amount);
                }
            }
            starts = unfinished;
        }
        starts.is_empty()
    }

    /// Moves `amount` around `cycle`, if that gains.
    fn take(&mut self, cycle: Vec<u32>, amount: u64) {
        let gain = |&direction: &u32| self.directions[direction as usize].gain(amount);
        let Some(value) = cycle.iter().map(gain).sum::<Option<i128>>().filter(|gain| *gain > 0)
        else {
            return;
        };

        self.value += value;
        for &direction in &cycle {
            self.directions[direction as usize].moved += amount;
            let cost = match self.caps.disjoint {
                Disjoint::Nothing => self.reduced_cost(&self.directions[direction as usize]),
                Disjoint::Channels | Disjoint::Nodes => CLOSED,
            };
            self.raise_cost(direction, cost);

            let Direction { tail, opposite, .. } = self.directions[direction as usize];
            self.blocked[tail as usize] |= self.caps.disjoint == Disjoint::Nodes;
            if let Some(opposite) = opposite {
                self.raise_cost(opposite, CLOSED);
            }
        }
        self.cycles.push(PlannedCycle { directions: cycle, amount_msat: amount, value });
    }

    fn cost(&self, direction: u32) -> i128 {
        self.leaving[self.directions[direction as usize].leaving_index as usize].cost
    }

    /// The reduced cost of moving the minimum amount over a direction.
    fn reduced_cost(&self, direction: &Direction) -> i128 {
        let potential = |node: u32| i128::from(self.potentials[node as usize]);
        let difference_ppm = potential(direction.tail) - potential(direction.head);
        let potential_cost = difference_ppm * i128::from(self.min_amount);
        direction.gain(self.min_amount).map_or(CLOSED, |gain| potential_cost - gain)
    }

    /// Raises a direction's cost, and keeps both adjacency lists sorted.
    fn raise_cost(&mut self, direction: u32, cost: i128) {
        let Direction { tail, head, leaving_index, entering_index, .. } =
            self.directions[direction as usize];
        let directions = &mut self.directions;
        let end = self.leaving_starts[tail as usize + 1];
        move_back(&mut self.leaving[..end as usize], leaving_index, cost, |direction, at| {
            directions[direction as usize].leaving_index = at;
        });
        let end = self.entering_starts[head as usize + 1];
        move_back(&mut self.entering[..end as usize], entering_index, cost, |direction, at| {
            directions[direction as usize].entering_index = at;
        });
    }

    /// The amount with the largest gain around a cycle on which the minimum amount gains.
    fn best_amount(&self, cycle: &[u32]) -> u64 {
        let mut amount = 0;
        loop {
            let mut slopes =
                cycle.iter().map(|&direction| self.directions[direction as usize].slope(amount));
            // The cycle's next linear piece has the smallest width, and the sum of the slopes.
            let piece = slopes.try_fold((u64::MAX, 0i128), |(width, gain), slope| {
                let (hop_width, ppm) = slope?;
                Some((width.min(hop_width), gain + ppm))
            });
            match piece {
                Some((width, gain)) if gain > 0 || amount < self.min_amount => amount += width,
                _ => return amount,
            }
            if piece.is_some_and(|(_, gain)| gain <= 0) {
                // The best amount is below the minimum.
                return self.min_amount;
            }
        }
    }

    /// Splits a closed walk into simple cycles, and returns the one with the largest gain.
    fn best_simple_cycle(&self, walk: &[u32]) -> Option<Vec<u32>> {
        let mut path: Vec<u32> = Vec::new();
        let mut best: Option<(i128, Vec<u32>)> = None;
        for &direction in walk {
            path.push(direction);
            let head = self.directions[direction as usize].head;
            let cycle_start =
                path.iter().position(|&direction| self.directions[direction as usize].tail == head);
            if let Some(first) = cycle_start {
                let cycle = path.split_off(first);
                let cost: i128 = cycle.iter().map(|&direction| self.cost(direction)).sum();
                let is_best = best.as_ref().is_none_or(|(best_cost, _)| cost < *best_cost);
                if cost < 0 && is_best && cycle.len() >= self.fewest_hops {
                    best = Some((cost, cycle));
                }
            }
        }
        best.map(|(_, cycle)| cycle)
    }
}

/// Raises the cost of `entries[index]`, and moves it behind the cheaper entries. `entries` must end
/// where the adjacency list that holds the entry ends, so that it stays in its own node's list.
/// `on_move` receives each moved direction and its new index.
fn move_back(entries: &mut [Entry], index: u32, cost: i128, mut on_move: impl FnMut(u32, u32)) {
    let mut index = index as usize;
    entries[index].cost = cost;
    while index + 1 < entries.len() && entries[index + 1].cost < cost {
        entries.swap(index, index + 1);
        on_move(entries[index].direction, index as u32);
        index += 1;
    }
    on_move(entries[index].direction, index as u32);
}
