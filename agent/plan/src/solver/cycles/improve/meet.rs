//! Bidirectional search for a short gaining cycle through a given direction.
//!
//! A cycle gains if its reduced cost is negative. One half of the search runs forward from the
//! direction's head, and the other backward from its tail. A node that both reach closes a cycle.
//! Two half-length searches visit far fewer nodes than one of full length.
//!
//! A *direction* is one direction of a channel. Each half advances by *levels*: one level extends
//! the paths of the previous level by one hop.

use super::{Direction, Entry, Planner};

/// Marks the absence of a direction or label, at the start of a path.
const NONE: u32 = u32::MAX;

#[derive(Debug)]
pub(super) enum Outcome {
    Cycle(Vec<u32>),
    /// No short cycle through the start gains.
    Nothing,
    /// The search was incomplete, so a cycle may still exist.
    Unfinished,
}

/// A path that one half of the search has found.
#[derive(Debug, Clone, Copy)]
struct Label {
    node: u32,
    /// The path's reduced cost.
    cost: i128,
    /// The path's last direction, and the label that it extends.
    direction: u32,
    from: u32,
    hops: u32,
}

/// A node's best label. It is valid only during the search with the number `search`.
#[derive(Debug, Clone, Copy, Default)]
struct Best {
    search: u32,
    label: u32,
    cost: i128,
}

/// The forward or the backward half of the search.
#[derive(Debug)]
struct HalfSearch {
    labels: Vec<Label>,
    best: Vec<Best>,
    /// The index in `labels` at which the last level starts.
    level_start: usize,
}

impl HalfSearch {
    fn new(nodes: usize) -> HalfSearch {
        HalfSearch { labels: Vec::new(), best: vec![Best::default(); nodes], level_start: 0 }
    }

    fn restart(&mut self, search: u32, first: Label) {
        self.best[first.node as usize] = Best { search, label: 0, cost: first.cost };
        self.labels.clear();
        self.labels.push(first);
        self.level_start = 0;
    }

    /// The number of labels in the last level.
    fn width(&self) -> usize {
        self.labels.len() - self.level_start
    }

    /// Adds a label and returns its index, unless its node has one that is at least as cheap.
    fn insert(&mut self, search: u32, label: Label) -> Option<u32> {
        let best = &mut self.best[label.node as usize];
        if best.search == search && best.cost <= label.cost {
            return None;
        }
        let number = self.labels.len() as u32;
        *best = Best { search, label: number, cost: label.cost };
        self.labels.push(label);
        Some(number)
    }

    /// Whether a cheaper label for the same node exists among the first `last` labels.
    fn is_dominated(&self, number: usize, last: usize) -> bool {
        let best = self.best[self.labels[number].node as usize].label as usize;
        best != number && best < last
    }

    /// The directions of a label's path, in reverse order.
    fn path(&self, mut number: u32) -> Vec<u32> {
        let mut path = Vec::new();
        while let Some(label) = self.labels.get(number as usize).filter(|it| it.direction != NONE) {
            path.push(label.direction);
            number = label.from;
        }
        path
    }
}

/// A cycle that is closed by one label of each half.
#[derive(Debug, Clone, Copy)]
struct Meeting {
    cost: i128,
    forward_label: u32,
    backward_label: u32,
}

/// Both halves of the current search.
#[derive(Debug)]
pub(super) struct Searches {
    search: u32,
    forward: HalfSearch,
    backward: HalfSearch,
    /// The cheapest gaining cycle so far.
    met: Option<Meeting>,
}

impl Searches {
    pub fn new(nodes: usize) -> Searches {
        Searches {
            search: 0,
            forward: HalfSearch::new(nodes),
            backward: HalfSearch::new(nodes),
            met: None,
        }
    }

    /// Records the cycle through `node`, if both halves have reached it and it is the best so far.
    fn meet(&mut self, node: u32, fewest_hops: usize) {
        let forward = self.forward.best[node as usize];
        let backward = self.backward.best[node as usize];
        if forward.search != self.search || backward.search != self.search {
            return;
        }

        let hops = self.forward.labels[forward.label as usize].hops
            + self.backward.labels[backward.label as usize].hops;
        let cost = forward.cost + backward.cost;
        if hops as usize >= fewest_hops && cost < self.met.map_or(0, |best| best.cost) {
            let forward_label = forward.label;
            let backward_label = backward.label;
            self.met = Some(Meeting { cost, forward_label, backward_label });
        }
    }
}

impl Planner<'_> {
    /// Searches for a short simple cycle that begins with `start` and gains. Only an `exhaustive`
    /// search can prove that there is none.
    pub(super) fn cycle_from(&mut self, start: u32, max_scans: u64, exhaustive: bool) -> Outcome {
        let Direction { tail: origin, head, .. } = self.directions[start as usize];
        let cost = self.cost(start);
        if cost >= 0 || self.blocked[origin as usize] || self.blocked[head as usize] {
            return Outcome::Nothing;
        }

        self.searches.search += 1;
        let search = self.searches.search;
        let first = Label { node: head, cost, direction: start, from: NONE, hops: 1 };
        self.searches.forward.restart(search, first);
        let last = Label { node: origin, cost: 0, direction: NONE, from: NONE, hops: 0 };
        self.searches.backward.restart(search, last);
        self.searches.met = None;

        let scan_limit = self.scans.saturating_add(max_scans).min(self.caps.effort);

        // The backward half is limited by the forward half's largest gain. An exhaustive search
        // therefore completes the forward half first.
        // Any other search advances the half whose last level is smaller, unless that is empty.
        let half = self.caps.max_hops / 2;
        for level in 1..self.caps.max_hops {
            let [forward, backward] =
                [&self.searches.forward, &self.searches.backward].map(HalfSearch::width);
            let is_forward = match exhaustive {
                true => level < half.max(2),
                false => backward == 0 || (forward > 0 && forward <= backward),
            };
            if !self.advance(is_forward, scan_limit) {
                return self.closed_cycle().map_or(Outcome::Unfinished, Outcome::Cycle);
            }
            if let Some(cycle) = self.closed_cycle() {
                return Outcome::Cycle(cycle);
            }
        }
        if exhaustive { Outcome::Nothing } else { Outcome::Unfinished }
    }

    /// Adds one level to one half. Returns false if the scan limit was reached.
    fn advance(&mut self, is_forward: bool, scan_limit: u64) -> bool {
        let half_search = if is_forward { &self.searches.forward } else { &self.searches.backward };
        let first = half_search.level_start;
        let last = half_search.labels.len();

        // A forward path must gain by itself. A backward path may cost as much as the best forward
        // path gains.
        let max_cost = match is_forward {
            true => 0,
            false => {
                -self.searches.forward.labels.iter().map(|label| label.cost).min().unwrap_or(0)
            }
        };
        for from in first..last {
            if self.scans >= scan_limit {
                return false;
            }
            self.expand(is_forward, from, last, max_cost);
        }

        if is_forward {
            self.searches.forward.level_start = last
        } else {
            self.searches.backward.level_start = last
        }
        true
    }

    /// Extends the label `from` by each direction that keeps its cost below `max_cost`.
    fn expand(&mut self, is_forward: bool, from: usize, last: usize, max_cost: i128) {
        let (entries, starts) = if is_forward {
            (&self.leaving, &self.leaving_starts)
        } else {
            (&self.entering, &self.entering_starts)
        };
        let half_search = if is_forward { &self.searches.forward } else { &self.searches.backward };
        if half_search.is_dominated(from, last) {
            return;
        }
        let here = half_search.labels[from];

        // A path that reaches the other half's first node closes a cycle by itself.
        let other = if is_forward { &self.searches.backward } else { &self.searches.forward };
        let Label { node: closing_node, hops: closing_hops, .. } = other.labels[0];
        let begin = starts[here.node as usize];
        let end = starts[here.node as usize + 1];
        for &Entry { cost, head: node, direction } in &entries[begin as usize..end as usize] {
            self.scans += 1;
            let cost = here.cost + cost;
            if cost >= max_cost {
                // The entries are sorted by cost.
                break;
            }

            let hops = here.hops + 1;
            // A label that closes too short a cycle must not dominate longer paths.
            let too_short =
                node == closing_node && ((hops + closing_hops) as usize) < self.fewest_hops;
            if self.blocked[node as usize] || too_short {
                continue;
            }

            let label = Label { node, cost, direction, from: from as u32, hops };
            let half_search =
                if is_forward { &mut self.searches.forward } else { &mut self.searches.backward };
            if half_search.insert(self.searches.search, label).is_some() {
                self.searches.meet(node, self.fewest_hops);
            }
        }
    }

    /// The best simple cycle at the point where the two halves have met.
    fn closed_cycle(&self) -> Option<Vec<u32>> {
        let meeting = self.searches.met?;
        let mut walk = self.searches.forward.path(meeting.forward_label);
        walk.reverse();
        walk.extend(self.searches.backward.path(meeting.backward_label));
        self.best_simple_cycle(&walk)
    }
}
