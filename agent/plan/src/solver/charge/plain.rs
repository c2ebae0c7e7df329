//! Flows over links without charges and minimums: one minimum-cost flow, and what is left to choose
//! among all that cost as little.
//!
//! It must never call a flow optimal that the prices do not prove, nor close a link that some
//! optimal flow uses.

use super::acyclic::cancel_cycles;
use super::{Best, ChargeError, ChargeProblem, Progress};
use crate::solver::simplex::{Cost, Engine, Way};

/// Pivots between two looks at the clock.
const PIVOTS: u64 = 20_000;
/// The optimum is worth waiting for, and more so a first flow: so many times the pivots made when
/// time was up.
const PATIENCE: [u64; 2] = [2, 4];

/// The cheapest flow, and the prices that prove it.
pub(crate) struct Priced {
    pub best: Best,
    prices: Vec<i128>,
}

impl ChargeProblem {
    /// Whether no link that can be used has a charge or a minimum.
    pub(crate) fn is_plain(&self) -> bool {
        let plain = |link: &super::ChargedLink| link.fixed_cost == 0 && link.minimum <= 1;
        self.links.iter().all(|link| link.capacity == 0 || plain(link))
    }
}

/// Solves a plain problem. `watch` may end it; then the flow is what it was, with its proven bound.
///
/// # Errors
/// As [`super::solve`].
pub(crate) fn solve(
    problem: &ChargeProblem,
    watch: &mut dyn FnMut(&Progress) -> bool,
) -> Result<Priced, ChargeError> {
    let nodes = problem.supplies.len() as i128 + 2;
    let usable = || problem.links.iter().filter(|link| link.capacity > 0);
    let dearest = usable().map(|link| link.unit_cost).max().unwrap_or(0) + 1;
    // As in `relax`: a potential sums at most `nodes` arcs, each at most prohibitive.
    let span = dearest.checked_mul(nodes).and_then(|span| span.checked_mul(nodes * 64));
    let span = span.filter(|span| *span < 1 << 126).ok_or(ChargeError::Range)?;
    let worst = usable().try_fold(0i128, |sum, link| {
        sum.checked_add(link.unit_cost.checked_mul(i128::from(link.capacity))?)
    });
    worst.filter(|worst| *worst < i128::MAX >> 8).ok_or(ChargeError::Range)?;
    let prohibitive = dearest * nodes;
    if span < 1 << 62 {
        run::<i64>(problem, prohibitive, watch)
    } else {
        run::<i128>(problem, prohibitive, watch)
    }
}

fn run<C: Cost>(
    problem: &ChargeProblem,
    prohibitive: i128,
    watch: &mut dyn FnMut(&Progress) -> bool,
) -> Result<Priced, ChargeError> {
    let way = |link: &super::ChargedLink| {
        let (tail, head, cost) = (link.tail, link.head, C::narrow(link.unit_cost));
        Way { tail, head, capacity: link.capacity, cost }
    };
    let ways = problem.links.iter().map(way);
    let mut engine = Engine::new(&problem.supplies, ways, C::narrow(prohibitive));
    let (mut pivots, mut up) = (0, None);
    loop {
        let (made, finished) = engine.run(PIVOTS);
        pivots += made;
        if up.is_none() && !watch(&Progress { objective: None, bound: 0, nodes: 0, pivots }) {
            up = Some(pivots);
        }
        let patience = PATIENCE[usize::from(engine.is_short())];
        if finished || up.is_some_and(|up| pivots >= up * patience) {
            break;
        }
    }
    let finished = engine.run(0).1;
    if engine.is_short() {
        let stopped = ChargeError::Stopped { nodes: 1 };
        return Err(if finished { ChargeError::Infeasible } else { stopped });
    }
    let mut flows = engine.flows();
    // Links cost nothing or more, so a cycle in a cheapest flow costs nothing.
    let _ = cancel_cycles(problem, &mut flows);
    let prices: Vec<i128> = engine.potentials().into_iter().map(Cost::widen).collect();
    let objective = problem.cost(&flows);
    let bound = if finished { objective } else { bound(problem, &prices).min(objective) };
    let best = Best { flows, objective, bound, nodes: 1, pivots };
    Ok(Priced { best, prices })
}

/// What no flow costs less than, by any prices.
fn bound(problem: &ChargeProblem, prices: &[i128]) -> i128 {
    let sent = problem.supplies.iter().zip(prices);
    let sent = sent.fold(0i128, |sum, (&supply, price)| {
        sum.saturating_sub(price.saturating_mul(i128::from(supply)))
    });
    let saved = problem
        .links
        .iter()
        .map(|link| reduced(link, prices).min(0).saturating_mul(i128::from(link.capacity)));
    saved.fold(sent, i128::saturating_add).max(0)
}

fn reduced(link: &super::ChargedLink, prices: &[i128]) -> i128 {
    link.unit_cost + prices[link.tail as usize] - prices[link.head as usize]
}

/// What other flows that cost as little may still change: links whose reduced cost is zero, but for
/// those that hang on nothing else and must carry what they carry.
pub(crate) struct Choice {
    /// Per link, whether it is open to choice.
    open: Vec<bool>,
    /// What every cheapest flow has on the others.
    settled: Vec<i64>,
    /// What is left to send and take over the open links.
    supplies: Vec<i64>,
}

impl Priced {
    /// What is left to choose; nothing if the flow is the only one.
    pub fn choice(&self, problem: &ChargeProblem) -> Option<Choice> {
        let links = &problem.links;
        let free = |link: &super::ChargedLink| {
            link.capacity > 0 && link.tail != link.head && reduced(link, &self.prices) == 0
        };
        let mut open: Vec<bool> = links.iter().map(free).collect();
        close_leaves(problem, &mut open);
        if !open.contains(&true) {
            return None;
        }
        let mut supplies = problem.supplies.clone();
        let mut settled = self.best.flows.clone();
        for ((link, flow), open) in links.iter().zip(&mut settled).zip(&open) {
            if *open {
                *flow = 0;
            } else {
                supplies[link.tail as usize] -= *flow;
                supplies[link.head as usize] += *flow;
            }
        }
        Some(Choice { open, settled, supplies })
    }
}

impl Choice {
    /// The part of another problem over the same links that is open to choice, and what the rest
    /// costs there.
    pub fn of(&self, mut problem: ChargeProblem) -> (ChargeProblem, i128) {
        let settled = problem.cost(&self.settled);
        problem.supplies.clone_from(&self.supplies);
        for (link, open) in problem.links.iter_mut().zip(&self.open) {
            if !open {
                link.capacity = 0;
            }
        }
        (problem, settled)
    }

    /// The open part of a flow.
    pub fn part(&self, flows: &[i64]) -> Vec<i64> {
        flows.iter().zip(&self.settled).map(|(flow, settled)| flow - settled).collect()
    }

    /// The whole flow of an open part.
    pub fn whole(&self, part: &[i64]) -> Vec<i64> {
        part.iter().zip(&self.settled).map(|(flow, settled)| flow + settled).collect()
    }
}

/// Closes links at whose one end no other open link is, again and again: their flow is given.
fn close_leaves(problem: &ChargeProblem, open: &mut [bool]) {
    let nodes = problem.supplies.len();
    let mut around: Vec<Vec<u32>> = vec![Vec::new(); nodes];
    for (number, link) in (0u32..).zip(&problem.links).filter(|(n, _)| open[*n as usize]) {
        around[link.tail as usize].push(number);
        around[link.head as usize].push(number);
    }
    let mut degrees: Vec<usize> = around.iter().map(Vec::len).collect();
    let mut leaves: Vec<u32> = (0..nodes as u32).filter(|&v| degrees[v as usize] == 1).collect();
    while let Some(leaf) = leaves.pop() {
        for &number in &around[leaf as usize] {
            if !std::mem::replace(&mut open[number as usize], false) {
                continue;
            }
            let link = &problem.links[number as usize];
            for node in [link.tail, link.head] {
                degrees[node as usize] -= 1;
                if degrees[node as usize] == 1 {
                    leaves.push(node);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::super::ChargedLink;
    use super::*;

    fn link(tail: u32, head: u32, capacity: i64, unit_cost: i128) -> ChargedLink {
        ChargedLink { tail, head, capacity, minimum: 0, unit_cost, fixed_cost: 0 }
    }

    /// 0 sends 10 to 3: over 1 for 2 a unit, over 2 for 3, and 4 of them directly for nothing.
    fn problem(by_two: i128) -> ChargeProblem {
        let links = vec![
            link(0, 1, 10, 1),
            link(1, 3, 10, 1),
            link(0, 2, 10, by_two),
            link(2, 3, 10, 1),
            link(0, 3, 4, 0),
        ];
        ChargeProblem { supplies: vec![10, 0, 0, -10], links }
    }

    #[test]
    fn the_only_cheapest_flow_leaves_no_choice() {
        let problem = problem(2);
        let found = solve(&problem, &mut |_| true).unwrap();
        assert_eq!((found.best.flows.as_slice(), found.best.objective), (&[6, 6, 0, 0, 4][..], 12));
        assert!(found.best.is_proven() && found.choice(&problem).is_none());
    }

    #[test]
    fn equal_ways_are_open_to_choice_and_nothing_else() {
        let problem = problem(1);
        let found = solve(&problem, &mut |_| true).unwrap();
        let choice = found.choice(&problem).unwrap();
        assert_eq!(choice.open, [true, true, true, true, false]);
        assert_eq!(choice.supplies, [6, 0, 0, -6]);
        let part = choice.part(&found.best.flows);
        assert_eq!(choice.whole(&part), found.best.flows);
        let (open, settled) = choice.of(problem);
        assert_eq!((open.links.last().unwrap().capacity, settled), (0, 0));
    }

    #[test]
    fn what_cannot_be_sent_is_infeasible_even_if_time_is_up() {
        let mut problem = problem(1);
        problem.links.truncate(1);
        let refused = solve(&problem, &mut |_| false).map(|found| found.best);
        assert_eq!(refused, Err(ChargeError::Infeasible));
    }
}
