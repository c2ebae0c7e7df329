//! Short cycles that gain, found by two waves: one goes along the directions from where the first
//! of them leads, one against them from where it leaves, and a cycle is closed where they meet.
//!
//! Half the way from either end is a small part of all that lies within the whole way. It must
//! never say that no cycle is left before both waves have gone as far as one could reach.

use super::{Lane, Market, Way};

/// No direction, no label: where a way begins.
const NOWHERE: u32 = u32::MAX;

/// How a search ended.
#[derive(Debug)]
pub(super) enum Search {
    Cycle(Vec<u32>),
    /// No short cycle through the start gains.
    Nothing,
    /// It may not look any further.
    Unfinished,
}

/// A place that a wave has reached.
#[derive(Debug, Clone, Copy)]
struct Label {
    node: u32,
    /// What the way costs: from the start to here, or from here back to where the start leaves.
    cost: i128,
    /// The direction that led here, and the label it came from.
    lane: u32,
    from: u32,
    /// How many directions the way has.
    hops: u32,
}

/// The best label of a node in one wave, its cost, and the search it is of.
#[derive(Debug, Clone, Copy, Default)]
struct Best {
    search: u32,
    label: u32,
    cost: i128,
}

/// One of the two waves.
#[derive(Debug)]
struct Wave {
    labels: Vec<Label>,
    best: Vec<Best>,
    /// Where its last level starts.
    front: usize,
}

impl Wave {
    fn new(nodes: usize) -> Wave {
        Wave { labels: Vec::new(), best: vec![Best::default(); nodes], front: 0 }
    }

    fn restart(&mut self, search: u32, first: Label) {
        self.best[first.node as usize] = Best { search, label: 0, cost: first.cost };
        self.labels.clear();
        self.labels.push(first);
        self.front = 0;
    }

    fn breadth(&self) -> usize {
        self.labels.len() - self.front
    }

    /// Takes a place in, unless a way known already is as good. Its number.
    fn reach(&mut self, search: u32, label: Label) -> Option<u32> {
        let best = &mut self.best[label.node as usize];
        if best.search == search && best.cost <= label.cost {
            return None;
        }
        let number = self.labels.len() as u32;
        *best = Best { search, label: number, cost: label.cost };
        self.labels.push(label);
        Some(number)
    }

    /// Whether a better way to the same node was found on the same level: then only that goes on.
    fn is_beaten(&self, number: usize, last: usize) -> bool {
        let best = self.best[self.labels[number].node as usize].label as usize;
        best != number && best < last
    }

    /// The directions that led to a label, the last one first.
    fn way(&self, mut number: u32) -> Vec<u32> {
        let mut way = Vec::new();
        while let Some(label) = self.labels.get(number as usize).filter(|it| it.lane != NOWHERE) {
            way.push(label.lane);
            number = label.from;
        }
        way
    }
}

/// Both waves of the present search, and the best place where they have met.
#[derive(Debug)]
pub(super) struct Waves {
    search: u32,
    ahead: Wave,
    behind: Wave,
    met: Option<(i128, u32, u32)>,
    /// The direction that every cycle of the search begins with.
    start: u32,
}

impl Waves {
    /// For a graph of so many nodes.
    pub fn new(nodes: usize) -> Waves {
        Waves {
            search: 0,
            ahead: Wave::new(nodes),
            behind: Wave::new(nodes),
            met: None,
            start: NOWHERE,
        }
    }

    /// Notes where the waves meet, if that closes a better cycle of enough hops.
    fn meet(&mut self, node: u32, fewest: usize) {
        let (ahead, behind) = (self.ahead.best[node as usize], self.behind.best[node as usize]);
        if ahead.search != self.search || behind.search != self.search {
            return;
        }
        let hops = self.ahead.labels[ahead.label as usize].hops
            + self.behind.labels[behind.label as usize].hops;
        let cost = ahead.cost + behind.cost;
        if hops as usize >= fewest && cost < self.met.map_or(0, |(least, _, _)| least) {
            self.met = Some((cost, ahead.label, behind.label));
        }
    }
}

impl Market<'_> {
    /// A short cycle through `start` that gains, with no node twice. With `whole`, the answer that
    /// there is none holds.
    pub(super) fn cycle_from(&mut self, start: u32, scans: u64, whole: bool) -> Search {
        let Lane { tail: home, head, .. } = self.lanes[start as usize];
        let cost = self.cost(start);
        if cost >= 0 || self.taken[home as usize] || self.taken[head as usize] {
            return Search::Nothing;
        }
        self.waves.search += 1;
        let search = self.waves.search;
        let first = Label { node: head, cost, lane: start, from: NOWHERE, hops: 1 };
        self.waves.ahead.restart(search, first);
        let last = Label { node: home, cost: 0, lane: NOWHERE, from: NOWHERE, hops: 0 };
        self.waves.behind.restart(search, last);
        (self.waves.met, self.waves.start) = (None, start);
        let most = self.scans.saturating_add(scans).min(self.caps.effort);
        // What the wave ahead has gained at most pays for the wave behind: to be sure, that one
        // starts when the other has gone half the way.
        let half = self.caps.max_hops / 2;
        for level in 1..self.caps.max_hops {
            let [ahead, behind] = [&self.waves.ahead, &self.waves.behind].map(Wave::breadth);
            let forward = match whole {
                true => level < half.max(2),
                false => behind == 0 || (ahead > 0 && ahead <= behind),
            };
            if !self.advance(forward, most) {
                return self.closed().map_or(Search::Unfinished, Search::Cycle);
            }
            if let Some(cycle) = self.closed() {
                return Search::Cycle(cycle);
            }
        }
        if whole { Search::Nothing } else { Search::Unfinished }
    }

    /// One level more of a wave; false if it may not look any further.
    fn advance(&mut self, forward: bool, most: u64) -> bool {
        let wave = if forward { &self.waves.ahead } else { &self.waves.behind };
        let (first, last) = (wave.front, wave.labels.len());
        let able = match forward {
            true => 0,
            false => -self.waves.ahead.labels.iter().map(|label| label.cost).min().unwrap_or(0),
        };
        for from in first..last {
            if self.scans >= most {
                return false;
            }
            self.expand(forward, from, last, able);
        }
        if forward {
            self.waves.ahead.front = last
        } else {
            self.waves.behind.front = last
        }
        true
    }

    /// Reaches all places next to a label as long as the way there costs less than `able`.
    fn expand(&mut self, forward: bool, from: usize, last: usize, able: i128) {
        let (ways, starts) =
            if forward { (&self.ways, &self.start) } else { (&self.entering, &self.entries) };
        let wave = if forward { &self.waves.ahead } else { &self.waves.behind };
        if wave.is_beaten(from, last) {
            return;
        }
        let here = wave.labels[from];
        // Where this way closes a cycle by itself, and the hops that the other wave adds there.
        let other = if forward { &self.waves.behind } else { &self.waves.ahead };
        let Label { node: end_of_way, hops: rest, .. } = other.labels[0];
        let (begin, end) = (starts[here.node as usize], starts[here.node as usize + 1]);
        for &Way { cost, head: node, lane } in &ways[begin as usize..end as usize] {
            self.scans += 1;
            let cost = here.cost + cost;
            if cost >= able {
                // The others cost more.
                break;
            }
            let hops = here.hops + 1;
            // What closes too short a cycle must not hide the longer ones.
            let short = node == end_of_way && ((hops + rest) as usize) < self.fewest_hops;
            let follows = match (forward, here.lane) {
                (true, before) => self.follows(before, lane),
                (false, NOWHERE) => self.follows(lane, self.waves.start),
                (false, after) => self.follows(lane, after),
            };
            if self.taken[node as usize] || short || !follows {
                continue;
            }
            let label = Label { node, cost, lane, from: from as u32, hops };
            let wave = if forward { &mut self.waves.ahead } else { &mut self.waves.behind };
            if wave.reach(self.waves.search, label).is_some() {
                self.waves.meet(node, self.fewest_hops);
            }
        }
    }

    /// The cycle that the waves have closed.
    fn closed(&self) -> Option<Vec<u32>> {
        let (_, ahead, behind) = self.waves.met?;
        let mut walk = self.waves.ahead.way(ahead);
        walk.reverse();
        walk.extend(self.waves.behind.way(behind));
        self.best_simple(&walk)
    }
}
