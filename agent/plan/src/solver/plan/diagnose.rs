//! Explains why a problem has no plan: the amount that cannot be placed, the places that are cut
//! off, the capacities to raise, the conflicting minimums, and the best partial plan.
//!
//! A *place* is a node that holds funds. An amount is *placed* if it moves from a place with a
//! surplus to one with a deficit. A *minimum* is the least that an edge must carry if it is used.

use std::fmt;

use petgraph::graph::DiGraph;
use petgraph::visit::Dfs;

use super::progress::{DisplayUnit, Progress};
use super::stages::limits;
use super::{Plan, Problem, find};
use crate::solver::charge::{self, ChargeProblem, ChargedLink};
use crate::solver::convert::subgraph;
use crate::solver::simplex::{self, Arc};

/// The maximum number of solves in the search for conflicting minimums.
const MINIMUMS_CHECKS_MAX: u32 = 400;
/// Labels the progress reports of the auxiliary searches, which count whole units of funds.
const UNPLACED: DisplayUnit = DisplayUnit { figure: "units not placed", places: 0, offset: 0 };
/// The maximum length of each list in the message.
const NAMED_MAX: usize = 5;
/// The maximum number of branch-and-bound nodes in each auxiliary search.
const PARTIAL_NODES_MAX: u64 = 50_000;

/// An edge that would have to carry more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Raise {
    /// The edge.
    pub edge: u32,
    /// The capacity to add, or 0 if enabling the edge is enough.
    pub by: i64,
    /// Whether the edge is disabled, and must be enabled.
    pub off: bool,
}

/// The reasons for which there is no plan.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Diagnosis {
    /// The amount that no plan can place.
    pub shortfall: i128,
    /// Surplus places from which no deficit can be reached.
    pub stranded_sources: Vec<u32>,
    /// Deficit places that no surplus can reach.
    pub unreachable_sinks: Vec<u32>,
    /// The saturated edges of a minimum cut, which carry all flow that leaves the surplus side.
    pub cut: Vec<u32>,
    /// The smallest increase of capacities that places as much as the existing edges allow.
    pub raises: Vec<Raise>,
    /// Edges whose minimums together make the problem infeasible. Apart from those counted in
    /// `unexamined`, dropping any one of these minimums resolves this conflict.
    pub minimums: Vec<u32>,
    /// The number of `minimums` that were not examined before a limit was reached.
    pub unexamined: usize,
    /// The best plan for as much as can be placed, if it was found in time.
    pub partial: Option<Plan>,
    /// The diagnosis as a message for the user.
    pub message: String,
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Explains why `problem` has no plan.
pub(super) fn diagnose(problem: &Problem, watch: &mut dyn FnMut(&Progress) -> bool) -> Diagnosis {
    let mut diagnosis = Diagnosis::default();
    find_unreachable(problem, &mut diagnosis);
    let shortfall_without_minimums = record_minimum_cut(problem, &mut diagnosis);
    if shortfall_without_minimums == 0 {
        (diagnosis.minimums, diagnosis.unexamined) = conflicting_minimums(problem, watch);
        diagnosis.cut.clear();
    } else {
        diagnosis.raises = raises(problem);
    }

    let mut limited_watch =
        |p: &charge::Progress| p.nodes < PARTIAL_NODES_MAX && watch(&UNPLACED.convert(p));
    match placeable_supplies(problem, &mut limited_watch) {
        Some((supplies, unplaced)) => {
            diagnosis.shortfall = unplaced;
            let mut limited_watch = |p: &Progress| p.nodes < PARTIAL_NODES_MAX && watch(p);
            diagnosis.partial = find(&problem.with_supplies(supplies), &mut limited_watch).ok();
        }
        None => diagnosis.shortfall = shortfall_without_minimums,
    }

    diagnosis.message = describe(problem, &diagnosis);
    diagnosis
}

/// Finds the surpluses that reach no deficit, and the deficits that no surplus reaches.
fn find_unreachable(problem: &Problem, diagnosis: &mut Diagnosis) {
    let network = &problem.network;
    let supplies = problem.supplies();
    let mut open = subgraph(network, |_, link| !link.off && link.capacity != Some(0));
    // The places that can be reached from any place whose supply has this sign.
    let reached = |graph: &DiGraph<(), u32>, sign: i64| {
        let mut search = Dfs::empty(graph);
        search.stack.extend(graph.node_indices().filter(|v| supplies[v.index()].signum() == sign));
        while search.next(graph).is_some() {}
        search.discovered
    };
    let from_surplus = reached(&open, 1);
    open.reverse();
    let to_deficit = reached(&open, -1);

    let all = 0..supplies.len() as u32;
    let stranded = |&v: &u32| supplies[v as usize] > 0 && !to_deficit[v as usize];
    diagnosis.stranded_sources = all.clone().filter(stranded).collect();
    let cut_off = |&v: &u32| supplies[v as usize] < 0 && !from_surplus[v as usize];
    diagnosis.unreachable_sinks = all.filter(cut_off).collect();
}

/// Records the minimum cut of the problem without minimums, and returns its shortfall.
fn record_minimum_cut(problem: &Problem, diagnosis: &mut Diagnosis) -> i128 {
    let total = total_surplus(problem);
    let arc = |edge: &crate::solver::network::Edge| {
        let open = !edge.link.off;
        let capacity = edge.link.capacity.map_or(total, i128::from).min(total);
        let capacity = if open { i64::try_from(capacity).unwrap_or(i64::MAX) } else { 0 };
        let capacity = capacity.min(simplex::MAX_CAPACITY);
        Arc { tail: edge.tail, head: edge.head, capacity, cost: 0 }
    };

    let arcs = problem.network.edges().iter().map(arc).collect();
    let nodes = problem.supplies().len() as u32;
    let supplies = problem.supplies().to_vec();
    match simplex::solve(&simplex::Problem { nodes, supplies, arcs }) {
        Err(simplex::SolveError::Infeasible(cut)) => {
            diagnosis.cut = cut.arcs;
            i128::from(cut.excess)
        }
        _ => 0,
    }
}

fn total_surplus(problem: &Problem) -> i128 {
    problem.supplies().iter().map(|&s| i128::from(s.max(0))).sum()
}

/// Finds the smallest total increase of capacities that places as much as the edges allow.
fn raises(problem: &Problem) -> Vec<Raise> {
    let total = total_surplus(problem);
    let max_flow = i64::try_from(total).unwrap_or(i64::MAX).min(simplex::MAX_CAPACITY);
    let edges = problem.network.edges();
    let nodes = problem.supplies().len() as u32;

    // Each edge becomes two arcs: a free one for its usable capacity, and one for an increase,
    // which costs 1 per unit.
    let mut arcs = Vec::with_capacity(edges.len() * 2);
    for edge in edges {
        let capacity = edge.link.capacity.and_then(|c| i64::try_from(c).ok()).unwrap_or(max_flow);
        let usable = if edge.link.off { 0 } else { capacity.min(max_flow) };
        let tail = edge.tail;
        let head = edge.head;
        arcs.push(Arc { tail, head, capacity: usable, cost: 0 });
        arcs.push(Arc { tail, head, capacity: max_flow - usable, cost: 1 });
    }

    // Supply that no increase can place goes through an extra node, at more than any path costs.
    let overflow_cost = i64::from(nodes) + 1;
    for (place, &supply) in (0u32..).zip(problem.supplies()) {
        let (tail, head) = if supply > 0 { (place, nodes) } else { (nodes, place) };
        if supply != 0 {
            arcs.push(Arc { tail, head, capacity: supply.abs(), cost: overflow_cost });
        }
    }

    let mut supplies = problem.supplies().to_vec();
    supplies.push(0);
    let Ok(solution) = simplex::solve(&simplex::Problem { nodes: nodes + 1, supplies, arcs })
    else {
        return Vec::new();
    };

    let raise = |(edge, pair): (u32, &[i64])| {
        let extra = pair.get(1).copied().filter(|extra| *extra > 0)?;
        let link = &edges[edge as usize].link;
        let capacity = link.capacity.and_then(|c| i64::try_from(c).ok()).unwrap_or(i64::MAX);
        let by = if link.off { (extra - capacity).max(0) } else { extra };
        Some(Raise { edge, by, off: link.off })
    };
    let pairs = solution.flows[..edges.len() * 2].chunks(2);
    (0u32..).zip(pairs).filter_map(raise).collect()
}

/// The problem without any costs, and with only the minimums that `keeps_minimum` selects.
fn feasibility_problem(problem: &Problem, keeps_minimum: &dyn Fn(u32) -> bool) -> ChargeProblem {
    let total = total_surplus(problem);
    let link = |(number, edge): (u32, &crate::solver::network::Edge)| {
        let (mut capacity, mut minimum) = limits(edge, total);
        if !keeps_minimum(number) && !edge.link.off {
            let max_flow = edge.link.capacity.map_or(total, i128::from).min(total);
            capacity = i64::try_from(max_flow).unwrap_or(i64::MAX);
            minimum = 0;
        }
        let tail = edge.tail;
        let head = edge.head;
        ChargedLink { tail, head, capacity, minimum, unit_cost: 0, fixed_cost: 0 }
    };
    let links = (0u32..).zip(problem.network.edges()).map(link).collect();
    ChargeProblem { supplies: problem.supplies().to_vec(), links }
}

/// Returns the supplies of the largest partial plan, and the amount that it leaves unplaced. An
/// extra node takes that amount, at a cost of 1 per unit.
fn placeable_supplies(
    problem: &Problem,
    watch: &mut dyn FnMut(&charge::Progress) -> bool,
) -> Option<(Vec<i64>, i128)> {
    let mut extended = feasibility_problem(problem, &|_| true);
    let edges = extended.links.len();
    let overflow_node = problem.supplies().len() as u32;
    let mut places = Vec::new();
    for (place, &supply) in (0u32..).zip(problem.supplies()).filter(|(_, s)| **s != 0) {
        let (tail, head) = if supply > 0 { (place, overflow_node) } else { (overflow_node, place) };
        let unit_cost = i128::from(supply > 0);
        let capacity = supply.abs();
        let link = ChargedLink { tail, head, capacity, minimum: 0, unit_cost, fixed_cost: 0 };
        extended.links.push(link);
        places.push(place);
    }
    extended.supplies.push(0);

    let best = charge::solve(&extended, None, watch).ok()?;
    let mut supplies = problem.supplies().to_vec();
    for (&place, &left) in places.iter().zip(&best.flows[edges..]) {
        let supply = &mut supplies[place as usize];
        *supply -= if *supply > 0 { left } else { -left };
    }
    Some((supplies, best.objective))
}

/// Finds an irreducible set of minimums that make the problem infeasible. Returns it with the
/// number of its members that were not examined. A conflict is usually small, so minimums are
/// dropped in groups, which are halved in each round.
fn conflicting_minimums(
    problem: &Problem,
    watch: &mut dyn FnMut(&Progress) -> bool,
) -> (Vec<u32>, usize) {
    let edges = problem.network.edges();
    let has_minimum = |number: &u32| {
        let link = &edges[*number as usize].link;
        link.min_amount > 0 && !link.off
    };
    let mut conflict: Vec<u32> = (0..edges.len() as u32).filter(has_minimum).collect();

    let mut checks = 0;
    let mut group_size = conflict.len().div_ceil(2).max(1);
    loop {
        let mut at = 0;
        let mut undecided = 0;
        while at < conflict.len() {
            let end = (at + group_size).min(conflict.len());
            let without: Vec<u32> = [&conflict[..at], &conflict[end..]].concat();
            checks += 1;
            if checks > MINIMUMS_CHECKS_MAX {
                // While groups are larger than one, no single minimum has been examined.
                let unexamined =
                    if group_size == 1 { conflict.len() - at + undecided } else { conflict.len() };
                return (conflict, unexamined);
            }
            match is_infeasible(problem, &without, watch) {
                Some(true) => conflict = without,
                Some(false) => at = end,
                None => (at, undecided) = (end, undecided + end - at),
            }
        }
        if group_size == 1 {
            return (conflict, undecided);
        }
        group_size = group_size.div_ceil(2);
    }
}

/// Whether these minimums alone make the problem infeasible. `None` if a limit was reached first.
fn is_infeasible(
    problem: &Problem,
    minimums: &[u32],
    watch: &mut dyn FnMut(&Progress) -> bool,
) -> Option<bool> {
    let keeps_minimum = |number: u32| minimums.binary_search(&number).is_ok();
    // The first flow found answers the question.
    let mut limited_watch = |p: &charge::Progress| {
        p.objective.is_none() && p.nodes < PARTIAL_NODES_MAX && watch(&UNPLACED.convert(p))
    };
    match charge::solve(&feasibility_problem(problem, &keeps_minimum), None, &mut limited_watch) {
        Ok(_) => Some(false),
        Err(charge::ChargeError::Infeasible) => Some(true),
        Err(_) => None,
    }
}

fn describe(problem: &Problem, diagnosis: &Diagnosis) -> String {
    let network = &problem.network;
    let names = |places: &[u32]| {
        let shown = places.iter().map(|&v| network.name(v).to_owned());
        abbreviate(shown.collect())
    };
    let edge = |number: u32| {
        let edge = &network.edges()[number as usize];
        format!("e{number} ({} to {})", edge.link.src, edge.link.dest)
    };

    let mut parts =
        vec![format!("{} of {} cannot be placed", diagnosis.shortfall, total_surplus(problem))];
    if !diagnosis.stranded_sources.is_empty() {
        parts.push(format!("no deficit is reachable from {}", names(&diagnosis.stranded_sources)));
    }
    if !diagnosis.unreachable_sinks.is_empty() {
        parts.push(format!("no surplus reaches {}", names(&diagnosis.unreachable_sinks)));
    }
    if !diagnosis.minimums.is_empty() {
        let one = |&number: &u32| {
            let minimum = network.edges()[number as usize].link.min_amount;
            format!("{} has a minimum of {minimum}", edge(number))
        };
        let list = abbreviate(diagnosis.minimums.iter().map(one).collect());
        parts.push(format!("caused by minimum amounts: {list}"));
    }
    if diagnosis.unexamined > 0 {
        let count = diagnosis.unexamined;
        let all = diagnosis.minimums.len();
        parts.push(format!(
            "{count} of these {all} minimums were not examined and may not be the cause"
        ));
    }
    if !diagnosis.raises.is_empty() {
        let one = |raise: &Raise| match (raise.off, raise.by) {
            (true, 0) => format!("enable {}", edge(raise.edge)),
            (true, by) => format!("enable {} and raise it by {by}", edge(raise.edge)),
            (false, by) => format!("raise {} by {by}", edge(raise.edge)),
        };
        parts.push(abbreviate(diagnosis.raises.iter().map(one).collect()));
    }
    parts.join("; ")
}

/// Joins the first items of a list, and counts the others.
fn abbreviate(list: Vec<String>) -> String {
    let extra = list.len().saturating_sub(NAMED_MAX);
    let shown = list[..list.len() - extra].join(", ");
    if extra == 0 { shown } else { format!("{shown} and {extra} more") }
}
