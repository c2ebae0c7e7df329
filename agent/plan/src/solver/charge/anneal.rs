//! Simulated annealing over the spanning trees of a flow, to find better incumbents.
//!
//! A move is a simplex pivot that is priced with the true fixed charges: it adds a link to the tree
//! and sends as much as possible around the cycle that this closes. The generator has a fixed seed
//! and moves are priced in integers, so every machine makes the same moves. The results are only
//! offered as incumbents, and never affect the validity of a bound.

use petgraph::unionfind::UnionFind;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::ChargeProblem;
use super::ascent::KeepGoing;
use super::inequality::Share;

/// Annealing makes one move for this many operations of the search, which gives it about a fifth
/// of the time.
const WORK_PER_MOVE: u64 = 500;
/// Most small problems are proven with fewer operations, and need no annealing.
const WORK_BEFORE_FIRST_RUN: u64 = 20_000_000;
/// The limits on the length of a run, in sweeps. A sweep is one move for each link. Within these
/// limits, each run is a quarter as long as all before it together.
const MIN_SWEEPS: u64 = 100;
const MAX_SWEEPS: u64 = 2_000;
/// A link is promising if the incumbent uses it, or the relaxations use this much of it on average.
const PROMISING_USE: f64 = 0.005;
/// A promising link enters the tree this many times as often as another.
const PROMISING_WEIGHT: usize = 8;
/// The number of temperature steps in a run. Successive runs cycle through these values. All runs
/// end at the same temperature, so a run with more steps starts hotter, and moves further from the
/// incumbent.
const TEMPERATURE_COUNTS: [u64; 3] = [32, 43, 54];
/// The last temperature is the mean charge of the incumbent's links, divided by this.
const LAST_TEMPERATURE_DIVISOR: i128 = 20;
/// Temperatures are in units of `2^-TEMPERATURE_BITS` of a cost.
const TEMPERATURE_BITS: u32 = 8;
/// The most moves between two calls of `keep_going`.
const MOVES_PER_POLL: u64 = 4_096;

/// Decides when to anneal and for how long, and learns from the search which links to prefer.
pub(super) struct Annealer {
    /// For each link, the sum of its *use* (its on/off variable, between 0 and 1) over `samples`
    /// solutions of the linear relaxation.
    total_use: Vec<f64>,
    samples: f64,
    runs: usize,
    /// The moves of all runs so far, per link.
    sweeps: u64,
}

impl Annealer {
    pub fn new(problem: &ChargeProblem) -> Annealer {
        Annealer { total_use: vec![0.0; problem.links.len()], samples: 0.0, runs: 0, sweeps: 0 }
    }

    pub fn record_use(&mut self, shares: &[Share]) {
        self.samples += 1.0;
        for (total, share) in self.total_use.iter_mut().zip(shares) {
            *total += share.used();
        }
    }

    /// Whether another run keeps annealing within its share of a search that has done this much
    /// work.
    pub fn is_due(&self, work: u64) -> bool {
        let moves = (self.sweeps + self.next_sweeps()) * self.total_use.len() as u64;
        moves * WORK_PER_MOVE + WORK_BEFORE_FIRST_RUN <= work
    }

    fn next_sweeps(&self) -> u64 {
        (self.sweeps / 4).clamp(MIN_SWEEPS, MAX_SWEEPS)
    }

    /// Anneals the feasible flow `start`. Returns the cheapest flow on the way, which may have
    /// cycles.
    pub fn run(
        &mut self,
        problem: &ChargeProblem,
        start: &[i64],
        keep_going: KeepGoing<'_>,
    ) -> Vec<i64> {
        let candidates = self.candidates(problem, start);
        let count = TEMPERATURE_COUNTS[self.runs % TEMPERATURE_COUNTS.len()];
        let moves_per_temperature = self.next_sweeps() * problem.links.len() as u64 / count;
        let mut rng = ChaCha8Rng::seed_from_u64(self.runs as u64);
        self.sweeps += self.next_sweeps();
        self.runs += 1;

        let mut basis = Basis::new(problem, start, &candidates);
        let mut cost = problem.cost(start);
        let mut best_cost = cost;
        let mut best_flows = start.to_vec();
        for temperature in temperatures(problem, start, count) {
            for number in 0..moves_per_temperature {
                if candidates.is_empty() || (number % MOVES_PER_POLL == 0 && !keep_going()) {
                    return best_flows;
                }

                // Scale a random 32-bit number to an index into `candidates`.
                let index = (u64::from(rng.next_u32()) * candidates.len() as u64) >> 32;
                let Some(pivot) = basis.evaluate(candidates[index as usize], &mut rng) else {
                    continue;
                };
                if pivot.cost_change > 0 && pivot.cost_change > threshold(temperature, &mut rng) {
                    continue;
                }

                basis.apply(&pivot);
                cost += pivot.cost_change;
                if cost < best_cost {
                    best_cost = cost;
                    best_flows.copy_from_slice(&basis.flows);
                }
            }
        }
        best_flows
    }

    /// The usable links, each repeated in proportion to how often it should be tried.
    fn candidates(&self, problem: &ChargeProblem, flows: &[i64]) -> Vec<u32> {
        let mut candidates = Vec::new();
        for (number, link) in problem.links.iter().enumerate() {
            if link.capacity > 0 {
                let is_promising =
                    flows[number] > 0 || self.total_use[number] > PROMISING_USE * self.samples;
                let weight = if is_promising { PROMISING_WEIGHT } else { 1 };
                candidates.extend(std::iter::repeat_n(number as u32, weight));
            }
        }
        candidates
    }
}

/// A geometric cooling schedule, in which each temperature is 15/16 of the one before.
fn temperatures(problem: &ChargeProblem, flows: &[i64], count: u64) -> Vec<i128> {
    let used = problem.links.iter().zip(flows).filter(|(_, flow)| **flow > 0);
    let charges: Vec<i128> =
        used.map(|(link, _)| link.fixed_cost).filter(|&charge| charge > 0).collect();
    let mean_charge = charges.iter().sum::<i128>() / charges.len().max(1) as i128;

    let last = (mean_charge << TEMPERATURE_BITS) / LAST_TEMPERATURE_DIVISOR;
    let hotter = |temperature: &i128| Some(temperature.saturating_add(temperature / 15));
    let mut schedule: Vec<i128> =
        std::iter::successors(Some(last), hotter).take(count as usize).collect();
    schedule.reverse();
    schedule
}

/// Draws the largest increase in cost that a move may cause: `temperature * -log2(u)` for a uniform
/// `u`, with the logarithm interpolated linearly between powers of two.
fn threshold(temperature: i128, rng: &mut ChaCha8Rng) -> i128 {
    let bits = rng.next_u32();
    // `-log2(u)` in sixteenths: the leading zeros are its whole part, and the lowest four bits
    // serve as its fraction.
    let sixteenths = bits.leading_zeros() * 16 + bits % 16;
    (temperature / 16).saturating_mul(i128::from(sixteenths)) >> TEMPERATURE_BITS
}

/// The tree link above a node.
#[derive(Debug, Clone, Copy)]
struct Parent {
    node: u32,
    link: u32,
}

/// A link of a cycle, and whether the cycle increases its flow.
#[derive(Debug, Clone, Copy)]
struct CycleLink {
    link: u32,
    forward: bool,
}

/// A move around [`Basis::cycle`].
struct Pivot {
    amount: i64,
    cost_change: i128,
    /// The index in the cycle of the link that leaves the tree.
    leaving: usize,
    /// The cycle's links before this index lie on the side of the entering link's tail.
    head_side: usize,
}

/// A flow, and a spanning forest that has as many as possible of its partly filled links.
struct Basis<'a> {
    problem: &'a ChargeProblem,
    flows: Vec<i64>,
    parents: Vec<Option<Parent>>,
    in_tree: Vec<bool>,
    /// The cycle that was evaluated last: the entering link, the path up from its tail, and the
    /// path up from its head.
    cycle: Vec<CycleLink>,
    /// For each node, the last value of `stamp` at which it was above the entering link's tail.
    marks: Vec<u64>,
    stamp: u64,
}

impl<'a> Basis<'a> {
    fn new(problem: &'a ChargeProblem, flows: &[i64], candidates: &[u32]) -> Basis<'a> {
        let nodes = problem.supplies.len();
        let mut basis = Basis {
            problem,
            flows: flows.to_vec(),
            parents: vec![None; nodes],
            in_tree: vec![false; flows.len()],
            cycle: Vec::new(),
            marks: vec![0; nodes],
            stamp: 0,
        };

        let mut used: Vec<u32> =
            (0..flows.len() as u32).filter(|&link| flows[link as usize] > 0).collect();
        // Partly filled links come first, so that the forest prefers them.
        used.sort_by_key(|&link| {
            let limits = &problem.links[link as usize];
            [limits.minimum, limits.capacity].contains(&flows[link as usize])
        });
        let mut components = UnionFind::new(nodes);
        for &link in used.iter().chain(candidates) {
            let ends = &problem.links[link as usize];
            if components.union(ends.tail, ends.head) {
                basis.attach(ends.tail, link, None);
            }
        }
        basis
    }

    /// Prices the move in which `entering` joins the tree. `None` if it is in the tree already, or
    /// the move cannot fill a new link up to its minimum.
    fn evaluate(&mut self, entering: u32, rng: &mut ChaCha8Rng) -> Option<Pivot> {
        if self.in_tree[entering as usize] {
            return None;
        }
        let links = &self.problem.links;
        let flow = self.flows[entering as usize];
        let has_room = flow < links[entering as usize].capacity;
        let forward = flow == 0 || (has_room && rng.next_u32().is_multiple_of(2));
        let head_side = self.trace_cycle(entering, forward);

        // The link with the least room limits the amount and leaves. Ties are broken at random.
        let mut amount = i64::MAX;
        let mut leaving = 0;
        for (index, &CycleLink { link, forward }) in self.cycle.iter().enumerate() {
            let flow = self.flows[link as usize];
            let room = if forward { links[link as usize].capacity - flow } else { flow };
            if room < amount || (room == amount && rng.next_u32().is_multiple_of(2)) {
                amount = room;
                leaving = index;
            }
        }

        // A link that is not emptied stops at its minimum. That may keep another from emptying.
        while let Some(index) = self.cycle.iter().position(|&CycleLink { link, forward }| {
            !forward && links[link as usize].is_short(self.flows[link as usize] - amount)
        }) {
            let link = self.cycle[index].link as usize;
            amount = self.flows[link] - links[link].minimum;
            leaving = index;
        }

        let mut unit_cost = 0;
        let mut charges = 0;
        for &CycleLink { link, forward } in &self.cycle {
            let before = self.flows[link as usize];
            let after = if forward { before + amount } else { before - amount };
            let link = &links[link as usize];
            if link.is_short(after) {
                return None;
            }
            unit_cost += if forward { link.unit_cost } else { -link.unit_cost };
            if (before == 0) != (after == 0) {
                charges += if forward { link.fixed_cost } else { -link.fixed_cost };
            }
        }
        let cost_change = unit_cost * i128::from(amount) + charges;
        Some(Pivot { amount, cost_change, leaving, head_side })
    }

    /// Fills `cycle`, and returns the index at which the path from the head begins.
    fn trace_cycle(&mut self, entering: u32, forward: bool) -> usize {
        let links = &self.problem.links;
        let ends = &links[entering as usize];
        self.stamp += 1;
        let mut node = ends.tail;
        self.marks[node as usize] = self.stamp;
        while let Some(parent) = self.parents[node as usize] {
            node = parent.node;
            self.marks[node as usize] = self.stamp;
        }

        // The apex is the lowest common ancestor of the entering link's ends.
        let mut apex = ends.head;
        while self.marks[apex as usize] != self.stamp
            && let Some(parent) = self.parents[apex as usize]
        {
            apex = parent.node;
        }

        self.cycle.clear();
        self.cycle.push(CycleLink { link: entering, forward });
        self.push_path(ends.tail, apex, !forward);
        let head_side = self.cycle.len();
        self.push_path(ends.head, apex, forward);
        head_side
    }

    /// Appends the tree path from `node` to `apex`, along which the cycle runs `upwards` or down.
    fn push_path(&mut self, mut node: u32, apex: u32, upwards: bool) {
        while node != apex
            && let Some(parent) = self.parents[node as usize]
        {
            let points_up = self.problem.links[parent.link as usize].tail == node;
            self.cycle.push(CycleLink { link: parent.link, forward: points_up == upwards });
            node = parent.node;
        }
    }

    fn apply(&mut self, pivot: &Pivot) {
        for &CycleLink { link, forward } in &self.cycle {
            self.flows[link as usize] += if forward { pivot.amount } else { -pivot.amount };
        }
        if pivot.leaving == 0 {
            // The entering link has itself reached a limit, so the tree stays as it is.
            return;
        }

        let entering = self.cycle[0].link;
        let leaving = self.cycle[pivot.leaving].link;
        let ends = &self.problem.links[entering as usize];
        let detached = if pivot.leaving < pivot.head_side { ends.tail } else { ends.head };
        self.in_tree[leaving as usize] = false;
        self.attach(detached, entering, Some(leaving));
    }

    /// Hangs `node` below the other end of `link`. The path above `node` is reversed up to the link
    /// `leaving`, which is dropped, or else up to its root.
    fn attach(&mut self, mut node: u32, link: u32, leaving: Option<u32>) {
        self.in_tree[link as usize] = true;
        let mut parent = Parent { node: self.problem.links[link as usize].other_end(node), link };
        while let Some(old) = self.parents[node as usize].replace(parent)
            && Some(old.link) != leaving
        {
            parent = Parent { node, link: old.link };
            node = old.node;
        }
    }
}
