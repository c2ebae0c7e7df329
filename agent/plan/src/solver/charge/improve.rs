//! Heuristics that find good flows: slope scaling, and closing one link at a time. This module also
//! gives annealing and the neighbourhood search their shares of the work.
//!
//! Their flows are only offered as incumbents, and never affect the validity of a bound.

use super::acyclic::cancel_cycles;
use super::inequality::Share;
use super::neighbourhood::Neighbourhoods;
use super::relax::State;
use super::search::{Incumbent, Search, Ties};
use super::{ChargedLink, Watch};
use crate::solver::simplex::Cost;

const SLOPE_ROUNDS: usize = 24;
/// The rounds of slope scaling from a solution of the linear program.
const GUIDED_SLOPE_ROUNDS: usize = 3;
const CLOSE_ROUNDS: usize = 3;
/// Closing links is skipped if the number of links times that of used links exceeds this.
const CLOSE_WORK_MAX: usize = 30_000_000;
/// The most flows that are solved to make one of them respect the minimums.
const MAX_REPAIRS: usize = 100;
/// While a flow is repaired to respect the minimums, a link may be closed, then filled to its
/// minimum, and then closed again. After that it is left alone.
const MAX_CHANGES_PER_LINK: u8 = 3;
/// A link is filled up to its minimum if the linear program uses more of it than this.
const MOSTLY_USED: f64 = 0.7;
/// The charge of a link that the linear program does not use is spread over this share of its
/// capacity.
const LIKELY_LOAD: f64 = 0.125;
/// The work limit for slope scaling from solutions of the linear program: the work that was spent
/// on bounds, divided by this.
const GUIDED_WORK_DIVISOR: u64 = 7;
/// The neighbourhood search begins once this much work has been spent on bounds.
const WORK_BEFORE_NEIGHBOURHOODS: u64 = 25_000_000;

/// The work that the heuristics have done.
#[derive(Debug, Default)]
pub(super) struct Effort {
    /// The work of slope scaling from solutions of the linear program.
    guided: u64,
    neighbourhoods: u64,
    /// The part of `neighbourhoods` that has improved the incumbent.
    successful_neighbourhoods: u64,
}

impl Effort {
    /// Whether the neighbourhood search may do more work. It gets two fifths of `exact_work`, the
    /// work spent on bounds. Runs that improve the incumbent earn it more, up to twice
    /// `exact_work`.
    fn is_neighbourhood_due(&self, exact_work: u64) -> bool {
        let base = exact_work.saturating_sub(WORK_BEFORE_NEIGHBOURHOODS) / 5 * 2;
        let reward = 5 * self.successful_neighbourhoods;
        self.neighbourhoods < (base + reward).min(2 * exact_work)
    }
}

impl<C: Cost> Search<'_, C> {
    /// Makes `flows` the incumbent, after cancelling their cycles, if they are cheaper and respect
    /// the minimums. Returns the links of a cycle that the minimums do not allow to cancel.
    pub fn offer(&mut self, flows: &[i64]) -> Option<Vec<u32>> {
        let problem = self.problem;
        let is_dearer =
            self.incumbent.as_ref().is_some_and(|best| problem.cost(flows) >= best.cost);
        if is_dearer || problem.links.iter().zip(flows).any(|(link, &flow)| link.is_short(flow)) {
            return None;
        }

        let mut flows = flows.to_vec();
        if let Err(cycle) = cancel_cycles(problem, &mut flows) {
            return Some(cycle);
        }
        self.incumbent = Some(Incumbent { cost: problem.cost(&flows), flows });
        None
    }

    /// Finds the first flows, starting from the costs of the last relaxation.
    pub fn find_first_flows(&mut self, bound: i128, watch: Watch<'_>) {
        let costs = self.relaxation.unit_costs();
        self.scale_slopes(costs, self.usable_links(), SLOPE_ROUNDS, bound, watch);
        if self.incumbent.is_none() {
            self.avoid_minimums();
        }
        self.close_links(bound, watch);
    }

    /// Offers the flow that uses as little as possible of the links with a minimum.
    pub fn avoid_minimums(&mut self) {
        let unit_cost = |link: &ChargedLink| if link.minimum > 0 { i128::MAX } else { 1 };
        let costs: Vec<i128> = self.tight.links.iter().map(unit_cost).collect();
        self.offer_repaired(&costs, self.usable_links());
    }

    /// Runs the heuristics whose turn it is, after the linear program was solved.
    pub fn run_heuristics(&mut self, shares: &[Share], bound: i128, watch: Watch<'_>) {
        self.annealer.record_use(shares);
        let is_due = self.effort.guided <= self.exact_work() / GUIDED_WORK_DIVISOR;
        if is_due && self.needs_better_flow(bound) {
            let before = self.relaxation.work;
            self.follow_shares(shares, bound, watch);
            self.effort.guided += self.relaxation.work - before;
        }
        self.improve_if_due(bound, watch);
    }

    /// Runs annealing and the neighbourhood search if they are behind their shares of the work.
    pub fn improve_if_due(&mut self, bound: i128, watch: Watch<'_>) {
        let progress = self.progress(bound);
        let mut keep_going = || watch(&progress);
        if let Some(best) = &self.incumbent
            && self.needs_better_flow(progress.bound)
            && self.annealer.is_due(self.exact_work())
        {
            let flows = self.annealer.run(self.tight, &best.flows, &mut keep_going);
            self.offer(&flows);
        }

        while let Some(best) = &self.incumbent
            && Neighbourhoods::suits(self.tight)
            && self.needs_better_flow(progress.bound)
            && self.effort.is_neighbourhood_due(self.exact_work())
            && keep_going()
        {
            let Incumbent { mut flows, cost } = best.clone();
            let work = self.neighbourhoods.improve(self.tight, &mut flows, &mut keep_going);
            self.offer(&flows);
            let has_improved = self.incumbent.as_ref().is_some_and(|best| best.cost < cost);
            self.effort.neighbourhoods += work;
            self.effort.successful_neighbourhoods += if has_improved { work } else { 0 };
        }
    }

    /// Whether a cheaper incumbent may still exist. There is none once optimality is proven, and
    /// the search only looks for other flows of the same cost.
    fn needs_better_flow(&self, bound: i128) -> bool {
        self.ties != Ties::Explore && !self.is_cut_off(bound)
    }

    fn usable_links(&self) -> Vec<State> {
        self.tight.links.iter().map(State::initial).collect()
    }

    /// Runs slope scaling from a solution of the linear program. The more of a link's charge that
    /// solution pays, the cheaper the link starts.
    fn follow_shares(&mut self, shares: &[Share], bound: i128, watch: Watch<'_>) {
        let scale = self.relaxation.scale();
        let mut states = self.usable_links();
        let mut costs = Vec::new();
        for ((link, share), state) in self.tight.links.iter().zip(shares).zip(&mut states) {
            let amount =
                if share.is_used() { share.flow(link) } else { link.capacity as f64 * LIKELY_LOAD };
            let unpaid = (link.fixed_cost * scale) as f64 * (1.0 - share.used()).max(0.0);
            let unpaid_per_unit = (unpaid / amount.max(1.0)) as i128;
            costs.push((link.unit_cost * scale).saturating_add(unpaid_per_unit));

            if link.minimum > 0 && share.used() > MOSTLY_USED {
                *state = State::On;
            }
        }
        self.scale_slopes(costs, states, GUIDED_SLOPE_ROUNDS, bound, watch);
    }

    /// Slope scaling: repeatedly solves the flow in which each link's unit cost is its average cost
    /// at its last flow.
    fn scale_slopes(
        &mut self,
        mut costs: Vec<i128>,
        states: Vec<State>,
        rounds: usize,
        bound: i128,
        watch: Watch<'_>,
    ) {
        let scale = self.relaxation.scale();
        let mut last = None;
        for _ in 0..rounds {
            if self.is_cut_off(bound) || !watch(&self.progress(bound)) {
                return;
            }
            let flows = self.offer_repaired(&costs, states.clone());
            // Stop when there is no flow, or it no longer changes.
            let Some(flows) = flows.filter(|flows| last.as_ref() != Some(flows)) else { return };

            for ((cost, link), &flow) in costs.iter_mut().zip(&self.tight.links).zip(&flows) {
                if flow > 0 {
                    *cost = link.unit_cost * scale + link.fixed_cost * scale / i128::from(flow);
                }
            }
            last = Some(flows);
        }
    }

    /// Closes one used link at a time. Its flow is rerouted over used links, whose charges are paid
    /// already, or over others at their full charge.
    fn close_links(&mut self, bound: i128, watch: Watch<'_>) {
        let links = &self.tight.links;
        let scale = self.relaxation.scale();
        for _ in 0..CLOSE_ROUNDS {
            let Some(start) = self.incumbent.clone() else { return };
            let used: Vec<usize> = (0..links.len())
                .filter(|&l| start.flows[l] > 0 && links[l].fixed_cost > 0)
                .collect();
            if used.len().saturating_mul(links.len()) > CLOSE_WORK_MAX {
                return;
            }

            for closed in used {
                if self.is_cut_off(bound) || !watch(&self.progress(bound)) {
                    return;
                }
                let Some(Incumbent { flows, .. }) = &self.incumbent else { return };
                let amount = i128::from(flows[closed]);
                if amount == 0 {
                    continue;
                }

                let mut states = self.usable_links();
                let mut costs = Vec::new();
                for ((link, &flow), state) in links.iter().zip(flows).zip(&mut states) {
                    let share = if flow > 0 { 0 } else { link.fixed_cost * scale / amount };
                    costs.push(link.unit_cost * scale + share);
                    if flow == 0 && i128::from(link.minimum) > amount {
                        *state = State::Off;
                    }
                }
                states[closed] = State::Off;
                self.offer_repaired(&costs, states);
            }
            if self.incumbent.as_ref().is_some_and(|best| best.cost == start.cost) {
                return;
            }
        }
    }

    /// Offers the cheapest flow at these scaled unit costs, after making it respect the minimums.
    ///
    /// A link that falls short of its minimum is closed. If the flow cannot avoid it, it is filled
    /// up to its minimum instead. Returns the last flow, which may still fall short.
    fn offer_repaired(&mut self, costs: &[i128], mut states: Vec<State>) -> Option<Vec<i64>> {
        let mut changes = vec![0u8; states.len()];
        let mut last = None;
        for _ in 0..MAX_REPAIRS {
            let flows = self.relaxation.solve_with(&states, costs)?;
            let mut to_change: Vec<usize> = (0..flows.len())
                .filter(|&link| self.tight.links[link].is_short(flows[link]))
                .collect();
            if to_change.is_empty() {
                let Some(cycle) = self.offer(&flows) else { return Some(flows) };
                // The flow has a cycle that its minimums keep from being cancelled, so change one
                // of that cycle's links.
                let with_minimum = cycle.into_iter().map(|link| link as usize);
                let with_minimum = with_minimum.filter(|&link| self.tight.links[link].minimum > 0);
                to_change.extend(with_minimum.min_by_key(|&link| (changes[link], flows[link])));
            }

            last = Some(flows);
            to_change.retain(|&link| changes[link] < MAX_CHANGES_PER_LINK);
            if to_change.is_empty() {
                break;
            }
            for link in to_change {
                changes[link] += 1;
                states[link] = if states[link] == State::Off { State::On } else { State::Off };
            }
        }
        last
    }
}
