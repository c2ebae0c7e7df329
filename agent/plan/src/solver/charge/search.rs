//! Branch and cut for fixed-charge flows, with best-first selection and diving.
//!
//! A node is pruned only if it cannot improve on the incumbent, so an exhausted tree proves
//! optimality. The search alternates with the heuristics of `improve`. Effort is divided between
//! them by estimated operations (*work*) and not by time, so that the result does not depend on the
//! machine's speed.
//!
//! A *tie* is another flow with the optimal cost. On request, the search also finds the *support*:
//! the links that any optimal flow may use. There are two relaxations: `program` is a linear
//! program in floating point with cuts, and `relaxation` is a weaker but exact minimum-cost flow.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::anneal::Annealer;
use super::ascent::Charges;
use super::branch::{Branch, Pseudocosts};
use super::improve::Effort;
use super::inequality::Share;
use super::neighbourhood::Neighbourhoods;
use super::pool::Pool;
use super::program::Program;
use super::refine::Refined;
use super::relax::{Relaxation, State};
use super::{Best, ChargeError, ChargeProblem, Outcome, Progress, Watch};
use crate::solver::simplex::Cost;

/// A dive ends when its bound exceeds the lowest open bound by more than the optimality gap divided
/// by this.
const DIVE_GAP_DIVISOR: i128 = 2;
/// One dive in this many continues to a leaf, where it may find a better flow.
const FULL_DIVE_INTERVAL: u64 = 8;
/// The search for ties may take as many nodes as the proof did, two for each link of the
/// optimum, and this many more.
const EXTRA_NODES_FOR_TIES: u64 = 200;
/// The estimated operations of processing a node, for each link.
const NODE_WORK_PER_LINK: u64 = 50;

const ROOT: u32 = 0;

/// A node of the search tree.
#[derive(Debug, Default)]
struct Node {
    parent: Option<u32>,
    /// The decisions that the node adds to those of its parent.
    decided: Vec<(u32, State)>,
    /// The branching decision that created the node, until its effect on the bound has been
    /// recorded in the pseudocosts.
    branch: Option<Branch>,
}

/// A node that remains to be searched. Nodes are ordered by bound, and then the newest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct OpenNode {
    bound: i128,
    id: Reverse<u32>,
}

/// How the search treats a node that can at best equal the incumbent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ties {
    /// The node is pruned.
    Ignore,
    /// The node is set aside until the incumbent is proven optimal.
    Postpone,
    /// The node is searched for the links that its optimal flows use.
    Explore,
}

/// The best flow so far.
#[derive(Debug, Clone)]
pub(super) struct Incumbent {
    pub flows: Vec<i64>,
    pub cost: i128,
}

pub(super) struct Search<'a, C> {
    pub problem: &'a ChargeProblem,
    /// `problem` with the capacities that an acyclic flow can use.
    pub tight: &'a ChargeProblem,
    pub relaxation: Relaxation<'a, C>,
    pub program: Program<'a>,
    pub pool: Pool<'a>,
    pseudocosts: Pseudocosts,
    pub annealer: Annealer,
    pub neighbourhoods: Neighbourhoods,
    pub effort: Effort,
    /// An upper bound on the cost of any flow.
    max_cost: i128,
    /// All costs are multiples of this.
    grid: i128,
    nodes: Vec<Node>,
    open: BTreeSet<OpenNode>,
    pub root_states: Vec<State>,
    pub incumbent: Option<Incumbent>,
    /// The number of nodes processed.
    pub processed: u64,
    pub ties: Ties,
    postponed: Vec<OpenNode>,
    /// The links that optimal flows may use in the leaves that were explored for ties.
    support: Vec<bool>,
}

/// Searches until the optimum is proven or `watch` stops the search.
pub(super) fn run<C: Cost>(
    problem: &ChargeProblem,
    tight: &ChargeProblem,
    scale: i128,
    start: Option<&[i64]>,
    ties: Ties,
    watch: Watch<'_>,
) -> Result<Outcome, ChargeError> {
    let incumbent = |flows: &[i64]| Incumbent { flows: flows.to_vec(), cost: problem.cost(flows) };
    let root_states: Vec<State> = tight.links.iter().map(State::initial).collect();
    let mut relaxation = Relaxation::<C>::new(tight, scale);
    let relaxed = relaxation.solve(&root_states, Charges::new(tight, scale));
    let relaxed = relaxed.ok_or(ChargeError::Infeasible)?;

    let mut search = Search {
        problem,
        tight,
        relaxation,
        program: Program::new(tight, tight.cost(&relaxed.flows)),
        pool: Pool::new(tight),
        pseudocosts: Pseudocosts::new(tight.links.len()),
        neighbourhoods: Neighbourhoods::new(),
        effort: Effort::default(),
        max_cost: tight.max_cost(),
        annealer: Annealer::new(tight),
        grid: grid(tight),
        nodes: vec![Node::default()],
        open: BTreeSet::from([OpenNode { bound: relaxed.bound, id: Reverse(ROOT) }]),
        root_states,
        incumbent: start.map(incumbent),
        processed: 0,
        ties,
        postponed: Vec::new(),
        support: vec![false; tight.links.len()],
    };

    search.offer(&relaxed.flows);
    let finished = search.explore(watch);
    if !finished && search.incumbent.is_none() {
        search.avoid_minimums();
    }
    let Some(Incumbent { flows, cost }) = search.incumbent.clone() else {
        let nodes = search.processed;
        return Err(if finished {
            ChargeError::Infeasible
        } else {
            ChargeError::Stopped { nodes }
        });
    };

    let Progress { bound, .. } = search.progress(cost);
    let support = (finished && ties == Ties::Postpone).then(|| search.find_support(cost, watch));

    let Progress { nodes, pivots, .. } = search.progress(cost);
    let work = search.exact_work() + search.relaxation.work;
    Ok(Outcome { best: Best { flows, objective: cost, bound, nodes, pivots }, support, work })
}

/// The greatest common divisor of all costs.
pub(crate) fn grid(problem: &ChargeProblem) -> i128 {
    let usable = problem.links.iter().filter(|link| link.capacity > 0);
    let divisor = usable.fold(0, |g, link| gcd(gcd(g, link.unit_cost), link.fixed_cost));
    divisor.max(1)
}

fn gcd(mut one: i128, mut other: i128) -> i128 {
    while other != 0 {
        (one, other) = (other, one % other);
    }
    one
}

impl<C: Cost> Search<'_, C> {
    /// The state of the search while a node with the bound `node_bound` is being processed.
    pub fn progress(&self, node_bound: i128) -> Progress {
        let objective = self.incumbent.as_ref().map(|best| best.cost);
        let lowest = self.open.first().map_or(node_bound, |open| open.bound.min(node_bound));
        let bound = lowest.min(objective.unwrap_or(lowest));
        let pivots = self.relaxation.pivots + self.program.pivots();
        Progress { objective, bound, nodes: self.processed, pivots }
    }

    /// An estimate of the operations that went into bounds.
    pub fn exact_work(&self) -> u64 {
        let node_work = NODE_WORK_PER_LINK * self.processed * self.tight.links.len() as u64;
        self.program.work() + self.pool.work + node_work
    }

    /// The highest cost of a flow that beats the incumbent or, `with_ties`, equals it.
    fn cutoff(&self, with_ties: bool) -> i128 {
        let margin = if with_ties { 0 } else { self.grid };
        self.incumbent.as_ref().map_or(self.max_cost, |best| best.cost - margin)
    }

    /// Whether a node with this bound needs no search now.
    pub fn is_cut_off(&self, bound: i128) -> bool {
        bound > self.cutoff(self.ties == Ties::Explore)
    }

    /// The highest cost of a flow that the search needs, now or after the proof.
    pub fn cutoff_with_ties(&self) -> i128 {
        self.cutoff(self.ties != Ties::Ignore)
    }

    /// Returns whether `node` needs no search now, and postpones it if it may hold a tie.
    pub fn prune(&mut self, node: u32, bound: i128) -> bool {
        if !self.is_cut_off(bound) {
            return false;
        }
        if self.ties == Ties::Postpone && bound <= self.cutoff_with_ties() {
            self.postponed.push(OpenNode { bound, id: Reverse(node) });
        }
        true
    }

    /// Dives from the open nodes, best first. Returns true when the tree is exhausted, and false
    /// when `watch` stops the search.
    fn explore(&mut self, watch: Watch<'_>) -> bool {
        let mut dives = 0u64;
        while let Some(mut node) = self.open.pop_first() {
            dives += 1;
            while !self.prune(node.id.0, node.bound) {
                let progress = self.progress(node.bound);
                if !watch(&progress) {
                    self.open.insert(node);
                    return false;
                }

                self.processed += 1;
                let Some(child) = self.process_node(node, watch) else { break };

                let rise = child.bound - progress.bound;
                let gap = progress.objective.map(|best| best - progress.bound);
                let is_far = gap.is_some_and(|gap| rise * DIVE_GAP_DIVISOR > gap);
                if is_far && !dives.is_multiple_of(FULL_DIVE_INTERVAL) {
                    self.open.insert(child);
                    break;
                }
                node = child;
            }
        }
        true
    }

    /// After the proof, marks every link that an optimal flow may use. There can be very many ties,
    /// so this search is limited, and a node that it leaves open contributes all its links.
    fn find_support(&mut self, optimum: i128, watch: Watch<'_>) -> Vec<bool> {
        self.ties = Ties::Explore;
        self.open.extend(self.postponed.drain(..));
        let flows = self.incumbent.iter().flat_map(|best| &best.flows);
        let used_links = flows.filter(|&&flow| flow > 0).count() as u64;
        let max_nodes = (self.processed + used_links) * 2 + EXTRA_NODES_FOR_TIES;
        self.explore(&mut |progress| {
            progress.nodes < max_nodes && watch(&Progress { bound: optimum, ..*progress })
        });

        let mut support = std::mem::take(&mut self.support);
        for node in self.open.iter().take_while(|node| node.bound <= optimum) {
            for (marked, state) in support.iter_mut().zip(self.states_of(node.id.0)) {
                *marked |= state != State::Off;
            }
        }
        support
    }

    /// The decisions of a node and its ancestors.
    fn states_of(&self, node: u32) -> Vec<State> {
        let mut states = self.root_states.clone();
        for id in std::iter::successors(Some(node), |&id| self.nodes[id as usize].parent) {
            for &(link, state) in &self.nodes[id as usize].decided {
                // A deeper decision overrides an earlier one, and is met first.
                if states[link as usize] == State::Free {
                    states[link as usize] = state;
                }
            }
        }
        states
    }

    /// Bounds a node and branches on it. Returns the child with which the dive continues, and
    /// queues the others. `None` ends the dive: the node was pruned or solved, or all children were
    /// queued.
    fn process_node(&mut self, node: OpenNode, watch: Watch<'_>) -> Option<OpenNode> {
        let id = node.id.0;
        let mut states = self.states_of(id);
        let mut bound = node.bound;
        if self.processed == 1 {
            bound = bound.max(self.prepare_root(&states, watch)?);
            if self.prune(id, bound) {
                return None;
            }
        }

        let mut refined = self.refine(id, &mut states, bound, watch)?;
        let Some(shares) = refined.shares.take() else {
            return self.branch_exactly(id, &states, refined);
        };

        let links = &self.tight.links;
        let undecided = (0u32..).zip(shares.iter().copied()).filter(|&(link, _)| {
            states[link as usize] == State::Free && links[link as usize].needs_decision()
        });
        let fractional = undecided.clone().filter(|(_, share)| share.is_fractional());
        let cutoff = self.cutoff_with_ties();
        if let Some(branches) = self.pseudocosts.choose(&mut self.program, fractional, cutoff) {
            let [first, second] = branches.map(|branch| {
                let child = self.add_child(id, &refined, branch.link, branch.state);
                self.nodes[child.id.0 as usize].branch = Some(branch);
                child
            });
            self.open.insert(second);
            return Some(first);
        }

        if let Some(cycle) = self.offer_rounded(&states, &shares) {
            self.branch_on_cycle(id, &states, &refined, &cycle);
            return None;
        }
        if self.prune(id, refined.bound) {
            return None;
        }

        // The solution is integral, but rounding errors or ties keep the node open.
        match undecided.clone().find(|(_, share)| share.is_used()) {
            Some((link, _)) => Some(self.branch_on(id, &refined, link)),
            None => self.branch_exactly(id, &states, refined),
        }
    }

    /// Offers the cheapest flow over the links that an integral solution of the program uses.
    /// Returns the links of a cycle if only that cycle keeps it from becoming the incumbent.
    fn offer_rounded(&mut self, states: &[State], shares: &[Share]) -> Option<Vec<u32>> {
        if self.incumbent.as_ref().is_some_and(|best| !self.program.is_clearly_below(best.cost)) {
            return None;
        }
        let mut states = states.to_vec();
        for ((state, share), link) in states.iter_mut().zip(shares).zip(&self.tight.links) {
            if *state == State::Free && link.needs_decision() {
                *state = if share.is_used() { State::On } else { State::Off };
            }
        }
        let charges = Charges::new(self.tight, self.relaxation.scale());
        let relaxed = self.relaxation.solve(&states, charges)?;
        self.offer(&relaxed.flows)
    }

    /// Closes a node or branches on it by the exact relaxation alone. The search therefore ends
    /// with the right result, whatever the linear program has returned.
    fn branch_exactly(
        &mut self,
        node: u32,
        states: &[State],
        mut refined: Refined,
    ) -> Option<OpenNode> {
        let charges = Charges::new(self.tight, self.relaxation.scale());
        let relaxed = self.relaxation.solve(states, charges)?;
        refined.bound = refined.bound.max(relaxed.bound);
        let cycle = self.offer(&relaxed.flows);
        if self.prune(node, refined.bound) {
            return None;
        }

        // Branch on an undecided link that carries less than its minimum, or whose fixed charge the
        // relaxation may pay only in part. A link below its minimum has priority, and then the link
        // with the highest charge.
        let priority = |link: u32| {
            let limits = &self.tight.links[link as usize];
            let flow = relaxed.flows[link as usize];
            let is_short = limits.is_short(flow);
            let is_open = flow > 0 && states[link as usize] == State::Free;
            let is_candidate = is_open && (is_short || limits.fixed_cost > 0);
            is_candidate.then_some((is_short, limits.fixed_cost, link))
        };
        let candidate = (0..states.len() as u32).filter_map(priority).max();
        match (candidate, cycle) {
            (Some((.., link)), _) => return Some(self.branch_on(node, &refined, link)),
            (None, Some(cycle)) => self.branch_on_cycle(node, states, &refined, &cycle),
            (None, None) => self.close_leaf(node, &relaxed.flows),
        }
        None
    }

    /// Queues the child in which `link` is off, and returns the one in which it is on.
    fn branch_on(&mut self, node: u32, refined: &Refined, link: u32) -> OpenNode {
        let off = self.add_child(node, refined, link, State::Off);
        self.open.insert(off);
        self.add_child(node, refined, link, State::On)
    }

    /// Queues a child for each link of a cycle, because one of them must stay unused.
    fn branch_on_cycle(&mut self, node: u32, states: &[State], refined: &Refined, cycle: &[u32]) {
        for &link in cycle.iter().filter(|&&link| states[link as usize] == State::Free) {
            let child = self.add_child(node, refined, link, State::Off);
            self.open.insert(child);
        }
    }

    fn add_child(&mut self, parent: u32, refined: &Refined, link: u32, state: State) -> OpenNode {
        let id = Reverse(self.nodes.len() as u32);
        let mut decided = vec![(link, state)];
        // The root's decisions are in `root_states`.
        if self.processed > 1 {
            decided.extend(&refined.fixed);
        }
        self.nodes.push(Node { parent: Some(parent), decided, branch: None });
        OpenNode { bound: refined.bound, id }
    }

    /// Records by how much the decision that created `node` has raised the program's objective.
    pub fn learn_from_branch(&mut self, node: u32) {
        if let Some(branch) = self.nodes[node as usize].branch.take() {
            self.pseudocosts.record(&branch, self.program.objective() - branch.objective);
        }
    }

    /// Closes a node in which no flow costs less than `flows`, the solution of its relaxation.
    fn close_leaf(&mut self, node: u32, flows: &[i64]) {
        if self.prune(node, self.problem.cost(flows)) {
            return;
        }
        for (link, &flow) in (0u32..).zip(flows) {
            self.support[link as usize] |= flow > 0 || self.relaxation.may_enter_at_no_cost(link);
        }
    }

    /// Finds the first cuts by dual ascent, and the first flows. Returns a bound, or `None` if
    /// there is no flow.
    fn prepare_root(&mut self, states: &[State], watch: Watch<'_>) -> Option<i128> {
        let mut charges = Charges::new(self.tight, self.relaxation.scale());
        let progress = Progress { nodes: 0, ..self.progress(0) };
        let borders = self.pool.ascent.raise(states, &mut charges, &mut || watch(&progress));
        for cut in borders.iter().filter_map(|border| border.capacity_cut(self.tight)) {
            self.pool.add(cut);
        }

        let relaxed = self.relaxation.solve(states, charges)?;
        self.offer(&relaxed.flows);
        self.find_first_flows(relaxed.bound, watch);
        Some(relaxed.bound)
    }
}
