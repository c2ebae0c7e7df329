//! Branch and bound for fixed-charge flows, with best-first selection and diving.
//!
//! A node is pruned only if it cannot improve on the incumbent, so an exhausted tree proves
//! optimality. The search alternates with simulated annealing. Their shares are counted in work and
//! not in time, so that the result does not depend on the machine's speed.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::rc::Rc;

use super::anneal::Annealer;
use super::cuts::{Ascent, Charges};
use super::pool::{ONE, Pool, Weights};
use super::refine::{Backoff, Refined};
use super::relax::{Relaxation, Relaxed, State};
use super::{Best, ChargeError, ChargeProblem, Outcome, Progress, Watch, improve};
use crate::solver::simplex::Cost;

/// A dive ends when its bound exceeds the lowest bound by the gap divided by this.
const DIVE_GAP_DIVISOR: i128 = 8;
/// One dive in this many continues to a leaf, where it may find a better flow.
const FULL_DIVE_INTERVAL: u64 = 8;
/// The search for ties may take as many nodes as the proof did, and this many more.
const EXTRA_NODES_FOR_TIES: u64 = 200;

const ROOT: u32 = 0;

/// A node of the search tree.
#[derive(Debug, Default)]
pub(super) struct Node {
    parent: Option<u32>,
    /// The decisions that the node adds to those of its parent.
    decided: Vec<(u32, State)>,
    /// The weights of cuts to start from. They are dropped when the node is closed.
    pub weights: Weights,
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
    problem: &'a ChargeProblem,
    /// `problem` with the capacities that an acyclic flow can use.
    pub tight: &'a ChargeProblem,
    pub relaxation: Relaxation<'a, C>,
    pub ascent: Ascent<'a>,
    pub pool: Pool,
    pub annealer: Annealer,
    /// All costs are multiples of this.
    grid: i128,
    pub nodes: Vec<Node>,
    open: BTreeSet<OpenNode>,
    pub root_states: Vec<State>,
    pub incumbent: Option<Incumbent>,
    /// The number of nodes processed.
    pub processed: u64,
    /// Skips the subgradient steps at nodes while they gain little.
    pub step_backoff: Backoff,
    ties: Ties,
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
    let root_state = |capacity| if capacity == 0 { State::Off } else { State::Free };
    let mut search = Search {
        problem,
        tight,
        relaxation: Relaxation::<C>::new(tight, scale),
        ascent: Ascent::new(tight),
        pool: Pool::default(),
        annealer: Annealer::new(tight),
        grid: grid(tight),
        nodes: vec![Node::default()],
        open: BTreeSet::from([OpenNode { bound: 0, id: Reverse(ROOT) }]),
        root_states: tight.links.iter().map(|link| root_state(link.capacity)).collect(),
        incumbent: start.map(incumbent),
        processed: 0,
        step_backoff: Backoff::default(),
        ties,
        postponed: Vec::new(),
        support: vec![false; tight.links.len()],
    };

    let finished = search.explore(watch);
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
    Ok(Outcome { best: Best { flows, objective: cost, bound, nodes, pivots }, support })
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
        Progress { objective, bound, nodes: self.processed, pivots: self.relaxation.pivots }
    }

    /// The highest cost of a flow that beats the incumbent or, `with_ties`, equals it.
    fn cutoff(&self, with_ties: bool) -> i128 {
        let margin = if with_ties { 0 } else { self.grid };
        self.incumbent.as_ref().map_or(i128::MAX, |best| best.cost - margin)
    }

    /// Whether a node with this bound needs no search now.
    pub fn is_cut_off(&self, bound: i128) -> bool {
        bound > self.cutoff(self.ties == Ties::Explore)
    }

    /// The scaled bound at which subgradient steps aim: the next cost above the cutoff.
    pub fn target(&self) -> i128 {
        let cutoff = self.cutoff(self.ties == Ties::Explore);
        cutoff.saturating_add(self.grid).saturating_mul(self.relaxation.scale())
    }

    /// Returns whether `node` needs no search now, and postpones it if it may hold a tie.
    pub fn prune(&mut self, node: u32, bound: i128) -> bool {
        if !self.is_cut_off(bound) {
            return false;
        }
        if self.ties == Ties::Postpone && bound <= self.cutoff(true) {
            self.postponed.push(OpenNode { bound, id: Reverse(node) });
        } else {
            self.nodes[node as usize].weights = Weights::default();
        }
        true
    }

    /// Returns true when the tree is exhausted, and false when `watch` stops the search.
    fn explore(&mut self, watch: Watch<'_>) -> bool {
        let mut dives = 0u64;
        while let Some(mut node) = self.open.pop_first() {
            dives += 1;
            while !self.prune(node.id.0, node.bound) {
                let progress = self.progress(node.bound);
                if !watch(&progress) {
                    // The root's relaxation bounds every node.
                    node.bound = node.bound.max(self.solve_root_relaxation().unwrap_or(0));
                    self.open.insert(node);
                    return false;
                }

                self.processed += 1;
                let Some(child) = self.process_node(node, watch) else { break };
                self.anneal_if_due(child.bound, watch);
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
        let max_nodes = self.processed * 2 + EXTRA_NODES_FOR_TIES;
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

    /// Tries to find an incumbent for a search that was stopped without one, by solving the root's
    /// relaxation without cuts. Returns its bound, or `None` if there is an incumbent already or no
    /// flow exists.
    fn solve_root_relaxation(&mut self) -> Option<i128> {
        if self.incumbent.is_some() {
            return None;
        }
        let charges = Charges::new(self.tight, self.relaxation.scale());
        let relaxed = self.relaxation.solve(&self.root_states, charges)?;
        self.offer(&relaxed.flows);
        Some(relaxed.bound)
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
        if self.processed == 1 {
            self.prepare_root(&states, watch)?;
        }
        let refined = self.refine(id, &mut states, node.bound, watch)?;
        self.annealer.record_use(&refined.used);

        let mut preferred = None;
        if let Some(link) = self.branching_link(&states, &refined) {
            let on = self.add_child(id, &refined, Some((link, State::On)));
            let off = self.add_child(id, &refined, Some((link, State::Off)));
            let is_mostly_used = refined.used[link as usize] * 2 >= ONE;
            self.open.insert(if is_mostly_used { off } else { on });
            preferred = Some(if is_mostly_used { on } else { off });
        } else if refined.is_stale {
            preferred = Some(self.add_child(id, &refined, None));
        } else if let Some(cycle) = &refined.cycle {
            // The flow was refused for its cycle, so one link of that cycle must stay unused.
            for &link in cycle {
                let minimum = self.problem.links[link as usize].minimum;
                if states[link as usize] != State::On || minimum == 0 {
                    let child = self.add_child(id, &refined, Some((link, State::Off)));
                    self.open.insert(child);
                }
            }
        } else {
            self.close_leaf(id, &refined.relaxed.flows);
            return None;
        }
        self.nodes[id as usize].weights = Weights::default();
        preferred
    }

    fn add_child(
        &mut self,
        parent: u32,
        refined: &Refined,
        decision: Option<(u32, State)>,
    ) -> OpenNode {
        let id = Reverse(self.nodes.len() as u32);
        let decided = decision.into_iter().chain(refined.fixed.iter().copied()).collect();
        let weights = Rc::clone(&refined.weights);
        self.nodes.push(Node { parent: Some(parent), decided, weights });
        OpenNode { bound: refined.bound, id }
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

    /// Finds the first cuts, their weights, and good flows. `None` if there is no flow.
    fn prepare_root(&mut self, states: &[State], watch: Watch<'_>) -> Option<()> {
        let mut charges = Charges::new(self.tight, self.relaxation.scale());
        let progress = Progress { nodes: 0, ..self.progress(0) };
        self.pool = Pool::new(self.ascent.raise(states, &mut charges, &mut || watch(&progress)));
        let relaxed = self.relaxation.solve(states, charges)?;
        self.offer(&relaxed.flows);
        self.improve_incumbent(relaxed.bound, watch);

        if self.incumbent.is_some() && !self.is_cut_off(relaxed.bound) {
            self.optimise_root_weights(states, relaxed.bound, watch);
            let charges = self.remaining_charges(states);
            // The smaller charges lead the heuristics to other flows.
            let relaxed = self.relaxation.solve(states, charges)?;
            self.improve_incumbent(relaxed.bound, watch);
        }
        self.nodes[ROOT as usize].weights = self.pool.weights();
        Some(())
    }

    /// Runs the heuristics that start from the root's last relaxation.
    fn improve_incumbent(&mut self, bound: i128, watch: Watch<'_>) {
        let nodes = self.processed;
        let going = &mut |objective, pivots| watch(&Progress { objective, bound, nodes, pivots });
        improve::scale_slopes(self.problem, &mut self.relaxation, &mut self.incumbent, going);
        improve::close_links(self.problem, &mut self.relaxation, &mut self.incumbent, going);
        self.anneal_if_due(bound, watch);
    }

    pub fn anneal_if_due(&mut self, node_bound: i128, watch: Watch<'_>) {
        if let Some(best) = &self.incumbent
            && self.ties != Ties::Explore
            && !self.is_cut_off(node_bound)
            && self.annealer.is_due(self.relaxation.solves)
        {
            let progress = self.progress(node_bound);
            let flows = self.annealer.run(self.tight, &best.flows, &mut || watch(&progress));
            self.offer(&flows);
        }
    }

    /// Makes `flows` the incumbent if they are feasible and cheaper. Returns the links of a cycle
    /// if only that cycle prevents it.
    pub fn offer(&mut self, flows: &[i64]) -> Option<Vec<u32>> {
        improve::offer(self.problem, flows, &mut self.incumbent)
    }

    /// Reduced-cost fixing: decides the links whose other decision would be pruned at once.
    pub fn fix_links(&self, states: &mut [State], relaxed: &Relaxed) -> Vec<(u32, State)> {
        let cutoff = self.cutoff(self.ties != Ties::Ignore);
        let mut fixed = Vec::new();
        for (link, &flow) in (0u32..).zip(&relaxed.flows) {
            let state = &mut states[link as usize];
            if *state != State::Free {
                continue;
            }
            let penalty = self.relaxation.penalty(link, flow);
            let rise_if_off = self.relaxation.refund(link) + if flow > 0 { penalty } else { 0 };
            if relaxed.bound + rise_if_off > cutoff {
                *state = State::On;
            } else if flow == 0 && relaxed.bound + penalty > cutoff {
                *state = State::Off;
            } else {
                continue;
            }
            fixed.push((link, *state));
        }
        fixed
    }

    /// The undecided link whose use is most fractional, weighted by its charge, or else the used
    /// link that the relaxation underprices most. `None` if every link that is used and has a
    /// charge, or is below its minimum, is decided.
    fn branching_link(&self, states: &[State], refined: &Refined) -> Option<u32> {
        let undecided = || (0..states.len() as u32).filter(|&l| states[l as usize] == State::Free);
        let fractional = |link: u32| {
            let used = refined.used[link as usize];
            let charge = self.problem.links[link as usize].fixed_cost;
            let score = i128::from(used * (ONE - used)).saturating_mul(charge);
            let is_fractional = (ONE / 16..=ONE - ONE / 16).contains(&used);
            (is_fractional && score > 0).then_some((score, Reverse(link)))
        };
        if let Some((_, Reverse(link))) = undecided().filter_map(fractional).max() {
            return Some(link);
        }

        let underpriced = |link: u32| {
            let flow = refined.relaxed.flows[link as usize];
            let limits = &self.problem.links[link as usize];
            let is_short = flow < limits.minimum;
            // Even a charge that cuts have covered in full may be avoidable.
            (flow > 0 && (is_short || limits.fixed_cost > 0)).then(|| {
                (is_short, self.relaxation.promise(link, flow), limits.fixed_cost, Reverse(link))
            })
        };
        undecided().filter_map(underpriced).max().map(|(.., Reverse(link))| link)
    }
}
