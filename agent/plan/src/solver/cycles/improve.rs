//! What every channel can still move, and the search for short cycles that still gain there.
//!
//! It must never move a channel both ways, nor take a cycle that does not gain.
//!
//! A cycle that gains has a starting point from which every part of it gains so far (start after
//! the worst part), so the search starts at every direction that gains at the present prices and
//! drops whatever does not gain any more. The prices are the optimum's potentials: they cancel
//! around a cycle, and with them nearly every direction costs something. The directions that
//! leave a node stand cheapest first, so that the search ends at a node where it stops gaining.
//! Labels go level by level, one level per hop; a later level counts only where it is better.

mod meet;

use std::collections::BTreeMap;

use super::capped::{Caps, Disjoint, PlannedCycle, Turn};
use crate::solver::circulation::{Directions, ResidualArc};
use crate::solver::score::Score;
use meet::{Search, Waves};

/// A direction of a channel: its pieces, best first, and how much of them is used.
#[derive(Debug)]
struct Lane {
    tail: u32,
    head: u32,
    /// `(width, gain in ppm)`, best first.
    pieces: Vec<(u64, i128)>,
    moved: u64,
    /// The other direction of the same channel, if there is one.
    opposite: Option<u32>,
    /// Where it stands in `Market::ways` and in `Market::entering`.
    place: u32,
    entry: u32,
}

impl Lane {
    /// What `amount` more is worth; `None` if it does not fit.
    fn gain(&self, amount: u64) -> Option<i128> {
        let (mut skip, mut left, mut gain) = (self.moved, amount, 0i128);
        for &(width, ppm) in &self.pieces {
            let used = skip.min(width);
            let part = (width - used).min(left);
            (skip, left) = (skip - used, left - part);
            gain += ppm * i128::from(part);
        }
        (left == 0).then_some(gain)
    }

    /// How much more can move at the next slope, and that slope; `None` when full.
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

/// What the search reads of a direction.
#[derive(Debug, Clone, Copy)]
struct Way {
    /// What the next smallest amount costs at the present prices; [`CLOSED`] where it does not fit
    /// or may not be used.
    cost: i128,
    /// The node it leads to; among those that enter a node, the one it comes from.
    head: u32,
    lane: u32,
}

/// How many arcs one search may look at, try after try: near cycles everywhere come before the
/// proof that somewhere there is none. Only the last one proves that.
const SEARCHES: [u64; 3] = [1 << 9, 1 << 12, u64::MAX];

/// More than any path gains.
const CLOSED: i128 = i128::MAX / 4;

/// The state of a plan in the making.
#[derive(Debug)]
pub(super) struct Market<'a> {
    lanes: Vec<Lane>,
    /// Directions by their tail, cheapest first, and where each node's start.
    ways: Vec<Way>,
    start: Vec<u32>,
    /// The same by their head.
    entering: Vec<Way>,
    entries: Vec<u32>,
    potentials: &'a [i64],
    caps: &'a Caps,
    /// The fewest hops of a cycle.
    pub fewest_hops: usize,
    smallest: u64,
    /// The most that one cycle moves.
    pub largest: u64,
    cycles: Vec<PlannedCycle>,
    /// Nodes that no further cycle may visit.
    taken: Vec<bool>,
    /// How many more cycles may visit each node; empty where nothing limits that.
    room: Vec<u32>,
    value: i128,
    scans: u64,
    /// Pairs of directions that do not follow each other, ascending.
    barred: Vec<(u32, u32)>,
    waves: Waves,
}

impl<'a> Market<'a> {
    /// Nothing moved yet.
    pub fn new(
        nodes: u32,
        arcs: &[ResidualArc],
        scores: &[Score],
        directions: &Directions,
        potentials: &'a [i64],
        caps: &'a Caps,
    ) -> Market<'a> {
        let gain = |&arc: &u32| {
            let (arc, score) = (&arcs[arc as usize], scores[arc as usize]);
            (arc.capacity_msat, i128::from(arc.value_ppm) - i128::from(score.ppm()))
        };
        let lane = |direction: u32| {
            let parts = directions.arcs(direction);
            let ResidualArc { tail, head, .. } = arcs[parts[0] as usize];
            let pieces = parts.iter().map(gain).collect();
            Lane { tail, head, pieces, moved: 0, opposite: None, place: 0, entry: 0 }
        };
        let mut lanes: Vec<Lane> = (0..directions.count() as u32).map(lane).collect();
        for (one, other) in directions.opposites(arcs) {
            lanes[one as usize].opposite = Some(other);
            lanes[other as usize].opposite = Some(one);
        }
        let starts = |end: fn(&Lane) -> u32| {
            let mut start = vec![0u32; nodes as usize + 1];
            lanes.iter().for_each(|lane| start[end(lane) as usize + 1] += 1);
            (0..nodes as usize).for_each(|node| start[node + 1] += start[node]);
            start
        };
        let (start, entries) = (starts(|lane| lane.tail), starts(|lane| lane.head));
        let mut market = Market {
            lanes,
            ways: Vec::new(),
            start,
            entering: Vec::new(),
            entries,
            potentials,
            caps,
            fewest_hops: 2,
            smallest: caps.min_amount_msat.max(1),
            largest: u64::MAX,
            cycles: Vec::new(),
            taken: vec![false; nodes as usize],
            room: Vec::new(),
            value: 0,
            scans: 0,
            barred: Vec::new(),
            waves: Waves::new(nodes as usize),
        };
        market.ways = (0u32..)
            .zip(&market.lanes)
            .map(|(index, lane)| Way { cost: market.price(lane), head: lane.head, lane: index })
            .collect();
        let lanes = &mut market.lanes;
        market.ways.sort_by_key(|way| (lanes[way.lane as usize].tail, way.cost));
        (0u32..).zip(&market.ways).for_each(|(p, way)| lanes[way.lane as usize].place = p);
        let from = |way: &Way| Way { head: lanes[way.lane as usize].tail, ..*way };
        market.entering = market.ways.iter().map(from).collect();
        market.entering.sort_by_key(|way| (lanes[way.lane as usize].head, way.cost));
        (0u32..).zip(&market.entering).for_each(|(p, way)| lanes[way.lane as usize].entry = p);
        market
    }

    /// Lets at most so many cycles visit each node.
    pub fn limit(&mut self, room: &[u32]) {
        self.room = room.to_vec();
        for (taken, room) in self.taken.iter_mut().zip(room) {
            *taken |= *room == 0;
        }
    }

    /// Lets no cycle take these ways through nodes. `label` names the channel of a direction.
    pub fn bar(&mut self, turns: &[Turn], label: impl Fn(u32) -> u64) {
        if turns.is_empty() {
            return;
        }
        let lanes = || (0u32..).zip(&self.lanes);
        let leaving: BTreeMap<(u32, u64), u32> =
            lanes().map(|(index, lane)| ((lane.tail, label(index)), index)).collect();
        let entering: BTreeMap<(u32, u64), u32> =
            lanes().map(|(index, lane)| ((lane.head, label(index)), index)).collect();
        let pair = |turn: &Turn| {
            let from = entering.get(&(turn.node, turn.from))?;
            Some((*from, *leaving.get(&(turn.node, turn.to))?))
        };
        self.barred = turns.iter().filter_map(pair).collect();
        self.barred.sort_unstable();
    }

    /// Whether one direction may follow another.
    fn follows(&self, from: u32, to: u32) -> bool {
        self.barred.is_empty() || self.barred.binary_search(&(from, to)).is_err()
    }

    /// Whether each direction of a cycle may follow the one before.
    fn turns(&self, cycle: &[u32]) -> bool {
        let after = cycle.iter().cycle().skip(1);
        cycle.iter().zip(after).all(|(&from, &to)| self.follows(from, to))
    }

    /// What the cycles so far are worth.
    pub fn value(&self) -> i128 {
        self.value
    }

    /// The cycles so far.
    pub fn into_cycles(self) -> Vec<PlannedCycle> {
        self.cycles
    }

    /// Takes a cycle that fits and gains, if the caps still allow it.
    pub fn offer(&mut self, cycle: Vec<u32>, amount: u64) {
        let free = cycle.iter().all(|&lane| {
            let Lane { tail, .. } = self.lanes[lane as usize];
            self.cost(lane) < CLOSED && !self.taken[tail as usize]
        });
        let long = cycle.len() >= self.fewest_hops;
        if !free || !long || !self.turns(&cycle) {
            return;
        }
        let parts = amount.div_ceil(self.largest).max(1);
        for part in 0..parts {
            let open = |&lane: &u32| !self.taken[self.lanes[lane as usize].tail as usize];
            if self.cycles.len() < self.caps.max_cycles && cycle.iter().all(open) {
                // The first parts carry what does not divide evenly.
                let more = u64::from(part < amount % parts);
                self.take(cycle.clone(), amount / parts + more);
            }
        }
    }

    /// Adds cycles until none within the caps gains. False if the number of cycles or the effort
    /// ended first.
    pub fn improve(&mut self, least: &[u64]) -> bool {
        let gaining = self.ways.iter().filter(|way| way.cost < 0);
        let mut starts: Vec<(i128, u32)> = gaining.map(|way| (way.cost, way.lane)).collect();
        starts.sort_unstable();
        // Directions only get worse, so what does not gain now never will, and a search that ended
        // without a cycle need not be made again. One that was cut short is made again, longer.
        for scans in SEARCHES {
            let mut unfinished = Vec::new();
            for (cost, start) in starts {
                loop {
                    if self.scans >= self.caps.effort {
                        return false;
                    }
                    let cycle = match self.cycle_from(start, scans, scans == u64::MAX) {
                        Search::Cycle(cycle) => cycle,
                        Search::Nothing => break,
                        Search::Unfinished => {
                            unfinished.push((cost, start));
                            break;
                        }
                    };
                    if self.cycles.len() >= self.caps.max_cycles {
                        return false;
                    }
                    let amount = self.best_amount(&cycle).min(self.largest);
                    if cycle.iter().any(|&lane| least[lane as usize] > amount) {
                        break;
                    }
                    self.take(cycle, amount);
                }
            }
            starts = unfinished;
        }
        starts.is_empty()
    }

    /// Moves `amount` around `cycle`, unless that is worth nothing.
    fn take(&mut self, cycle: Vec<u32>, amount: u64) {
        let gain = |&lane: &u32| self.lanes[lane as usize].gain(amount);
        let Some(value) = cycle.iter().map(gain).sum::<Option<i128>>().filter(|gain| *gain > 0)
        else {
            return;
        };
        self.value += value;
        for &lane in &cycle {
            self.lanes[lane as usize].moved += amount;
            let cost = match self.caps.disjoint {
                Disjoint::Nothing => self.price(&self.lanes[lane as usize]),
                Disjoint::Channels | Disjoint::Nodes => CLOSED,
            };
            self.raise(lane, cost);
            let Lane { tail, opposite, .. } = self.lanes[lane as usize];
            let room = self.room.get_mut(tail as usize).map(|room| {
                *room = room.saturating_sub(1);
                *room
            });
            let full = room == Some(0) || self.caps.disjoint == Disjoint::Nodes;
            self.taken[tail as usize] |= full;
            if let Some(opposite) = opposite {
                self.raise(opposite, CLOSED);
            }
        }
        self.cycles.push(PlannedCycle { directions: cycle, amount_msat: amount, value });
    }

    fn cost(&self, lane: u32) -> i128 {
        self.ways[self.lanes[lane as usize].place as usize].cost
    }

    /// What the next smallest amount costs at the present prices.
    fn price(&self, lane: &Lane) -> i128 {
        let price = |node: u32| i128::from(self.potentials[node as usize]);
        let prices = (price(lane.tail) - price(lane.head)) * i128::from(self.smallest);
        lane.gain(self.smallest).map_or(CLOSED, |gain| prices - gain)
    }

    /// Sets a cost that is not below the one before, and moves the direction back in its node's
    /// list.
    fn raise(&mut self, lane: u32, cost: i128) {
        let Lane { tail, head, place, entry, .. } = self.lanes[lane as usize];
        let lanes = &mut self.lanes;
        let end = self.start[tail as usize + 1];
        move_back(&mut self.ways[..end as usize], place, cost, |lane, at| {
            lanes[lane as usize].place = at;
        });
        let end = self.entries[head as usize + 1];
        move_back(&mut self.entering[..end as usize], entry, cost, |lane, at| {
            lanes[lane as usize].entry = at;
        });
    }

    /// The amount of most gain around a cycle whose smallest amount gains.
    fn best_amount(&self, cycle: &[u32]) -> u64 {
        let mut amount = 0;
        loop {
            let mut slopes = cycle.iter().map(|&lane| self.lanes[lane as usize].slope(amount));
            let joined = slopes.try_fold((u64::MAX, 0i128), |(width, gain), slope| {
                let (more, ppm) = slope?;
                Some((width.min(more), gain + ppm))
            });
            match joined {
                Some((width, gain)) if gain > 0 || amount < self.smallest => amount += width,
                _ => return amount,
            }
            if joined.is_some_and(|(_, gain)| gain <= 0) {
                // Past the best amount only because the smallest one is larger.
                return self.smallest;
            }
        }
    }

    /// A closed walk falls into cycles without repeated nodes; the one that gains most.
    fn best_simple(&self, walk: &[u32]) -> Option<Vec<u32>> {
        let mut open: Vec<u32> = Vec::new();
        let mut best: Option<(i128, Vec<u32>)> = None;
        for &lane in walk {
            open.push(lane);
            let head = self.lanes[lane as usize].head;
            let closes = open.iter().position(|&lane| self.lanes[lane as usize].tail == head);
            if let Some(place) = closes {
                let cycle = open.split_off(place);
                let cost = cycle.iter().map(|&lane| self.cost(lane)).sum();
                let fits = cycle.len() >= self.fewest_hops && self.turns(&cycle);
                if cost < 0 && fits && best.as_ref().is_none_or(|(least, _)| cost < *least) {
                    best = Some((cost, cycle));
                }
            }
        }
        best.map(|(_, cycle)| cycle)
    }
}

/// Sets the cost of a direction in its node's list, which ends where `ways` does, and moves it back
/// behind those that cost less. Tells each that moved where it stands.
fn move_back(ways: &mut [Way], place: u32, cost: i128, mut stands: impl FnMut(u32, u32)) {
    let mut place = place as usize;
    ways[place].cost = cost;
    while place + 1 < ways.len() && ways[place + 1].cost < cost {
        ways.swap(place, place + 1);
        stands(ways[place].lane, place as u32);
        place += 1;
    }
    stands(ways[place].lane, place as u32);
}
