//! The minimum-cost circulation over the offers and the chosen channels, cut into cycles.
//!
//! A bid is a negative cost; asks, non-members' fees and the risk of failure are positive ones.
//! Members' public fees are no cost, because they are rebated.

mod loans;
mod ranking;

pub(crate) use loans::plan_loans;

use crate::market::{Market, Offer};
use crate::network::fee_ppm;
use crate::relax::IdealCycle;
use crate::search::steps;
use crate::terms::{self, SkipReason};
use crate::worth;
use debal_cycles::Tiers;
use debal_cycles::limits::{BUCKETS, HOPS, PLAN_CYCLES};
use debal_planner::simplex::{self, Problem};
use std::collections::{BTreeMap, VecDeque};

/// The solver's costs are integers of this many per ppm.
const SCALE: f64 = 1e5;
/// The value of moving a sat towards a target without a bid, at a distance of the whole
/// capacity. It is below any fee rate, so it decides only between free moves.
const PULL_PPM: f64 = 0.1;
/// The added value of an urgent bid. It outweighs [`PULL_PPM`], and loses to a bid of one ppm more.
const URGENT_PPM: f64 = 0.25;
/// Of two equal routes, the shorter is taken.
const HOP_PPM: f64 = 0.000_2;
/// Free tiers are valued in steps of this part of the capacity.
const PULL_STEPS: u64 = 8;
/// Above this public fee rate, a member's rebates soon use up an opener's credit.
const COSTLY_PPM: f64 = 2_000.0;
/// Cycles of one circulation that are priced.
const PRICED: usize = 4 * PLAN_CYCLES;

/// Rising amounts, each with the cost in ppm of the sats up to it.
type Costs = Vec<(u64, f64)>;

/// An arc with its flow. Nodes are numbered within the circulation.
struct Edge {
    arc: u32,
    ends: [usize; 2],
    sat: u64,
    /// The cost of its first sat.
    ppm: f64,
}

pub(crate) struct Circulation {
    edges: Vec<Edge>,
    /// By node.
    leaving: Vec<Vec<usize>>,
}

/// The costs of one direction of an offer; `cost` gives that of a tier's price.
///
/// A free move gains by its distance from the target, and the opposite move costs at least as much.
/// Every free cycle thus lowers the sum of squared distances, and none is undone later.
fn tier_costs(
    own: &Tiers,
    opposite: &Tiers,
    cost: impl Fn(u32) -> f64,
    capacity_sat: u64,
    fine: bool,
) -> Costs {
    let wanted = |tiers: &Tiers| {
        tiers
            .iter()
            .filter(|it| it.wanted)
            .map(|it| it.amount_sat.min(capacity_sat) as f64)
            .sum::<f64>()
    };
    let distance_sat = wanted(own) - wanted(opposite);
    let (mut costs, mut end_sat) = (Costs::new(), 0);
    for tier in own.iter() {
        let last_sat = capacity_sat.min(end_sat + tier.amount_sat.min(capacity_sat));
        let is_split = fine && tier.price_ppm == 0;
        let step_sat = if is_split { capacity_sat / PULL_STEPS + 1 } else { capacity_sat };
        while end_sat < last_sat {
            end_sat = last_sat.min(end_sat + step_sat);
            let left = (distance_sat - end_sat as f64) / capacity_sat as f64;
            let pull = if tier.wanted { left.max(0.0) + 0.02 } else { left.min(0.0) - 0.02 };
            let ppm = cost(tier.price_ppm) - PULL_PPM * pull;
            // Tiers are used in order, so a later one cannot count as better.
            costs.push((end_sat, costs.last().map_or(ppm, |(_, before)| ppm.max(*before))));
        }
    }
    costs
}

/// The costs of an arc with a member at one end or both.
fn offered_costs(market: &Market<'_>, number: u32, caution_ppm: f64) -> Costs {
    let (arc, room_sat) = (market.network.arc(number), market.room_sat(number));
    let [sender, receiver] = market.offers(number);
    let fine = (sender.is_some() && receiver.is_some()) || fee_ppm(arc) == 0.0 || caution_ppm < 1.0;
    let fine = fine && market.members.len() > 1;
    // Urgency counts only where the member pays.
    let value_ppm = |node: u32, offer: &Offer, bid_ppm: u32| {
        market.value_ppm(node, bid_ppm)
            + if offer.is_urgent && bid_ppm > 0 { URGENT_PPM } else { 0.0 }
    };
    let top = |offer: &Offer| {
        offer.receive.iter().next().map_or(0.0, |tier| value_ppm(arc.from, offer, tier.price_ppm))
    };
    let asks = |offer: &Offer| {
        let mut costs = tier_costs(&offer.send, &offer.receive, f64::from, arc.capacity_sat, fine);
        // An ask below the bid for the same peer would make sending there and back look profitable.
        let floor_ppm = if top(offer) > 0.0 { top(offer) + PULL_PPM } else { f64::MIN };
        let credit_ppm = (arc.policy.ppm as f64 - COSTLY_PPM).max(0.0) * caution_ppm * 2e-5;
        let credit_ppm = if market.members.len() > 1 { credit_ppm } else { 0.0 };
        costs.iter_mut().for_each(|(_, ppm)| *ppm = ppm.max(floor_ppm) + credit_ppm);
        costs
    };
    let bids = |offer: &Offer| {
        let mut costs = tier_costs(
            &offer.receive,
            &offer.send,
            |bid| -value_ppm(arc.to, offer, bid),
            arc.capacity_sat,
            fine,
        );
        // A budget that cannot pay the bid for the smallest amount lowers it.
        let budget_msat = market.members.get(&arc.to).map_or(0, |member| member.budget_msat);
        let most_ppm = budget_msat as f64 * 1e3 / market.least_sat as f64 + PULL_PPM;
        costs.iter_mut().for_each(|(_, ppm)| *ppm = ppm.max(-most_ppm));
        costs
    };
    let out = sender.map_or_else(|| vec![(room_sat, fee_ppm(arc))], asks);
    let into = receiver.map_or_else(|| vec![(room_sat, 0.0)], bids);
    let risk_ppm = HOP_PPM - caution_ppm * market.chance(number, 0).ln();
    let mut ends: Vec<u64> = out.iter().chain(&into).map(|(sat, _)| room_sat.min(*sat)).collect();
    ends.sort_unstable();
    ends.dedup();
    let at = |costs: &Costs, sat: u64| costs.iter().find(|(end, _)| *end >= sat).map(|it| it.1);
    let sum = |sat: u64| Some((sat, at(&out, sat)? + at(&into, sat)? + risk_ppm));
    ends.into_iter().filter(|_| room_sat >= market.least_sat).filter_map(sum).collect()
}

impl Circulation {
    /// `subgraph` has the arcs between non-members.
    pub(crate) fn solve(market: &Market<'_>, subgraph: &[u32], caution_ppm: f64) -> Self {
        let network = market.network;
        let offered =
            market.offered.iter().map(|arc| (*arc, offered_costs(market, *arc, caution_ppm)));
        let remote = subgraph.iter().map(|arc| {
            let ppm = fee_ppm(network.arc(*arc)) + HOP_PPM;
            (*arc, steps(market, *arc).map(|(sat, risk)| (sat, ppm + caution_ppm * risk)).collect())
        });
        let all: Vec<(u32, Costs)> = offered.chain(remote).collect();
        Self::cheapest(market, &all)
    }

    fn cheapest(market: &Market<'_>, all: &[(u32, Costs)]) -> Self {
        let network = market.network;
        let gain_ppm = all.iter().flat_map(|(_, costs)| costs).map(|it| -it.1).fold(0.0, f64::max);
        // All members of a circle can share the fee of one hop.
        let payers = market.members.len().min(if market.is_lending() { HOPS } else { 2 });
        let most_ppm = if payers > 1 { payers as f64 * gain_ppm + 1.0 } else { gain_ppm };
        let (mut numbers, mut problem) = (BTreeMap::new(), Problem::default());
        let (mut edges, mut owners) = (Vec::new(), Vec::new());
        for (number, costs) in all {
            let Some((_, first_ppm)) = costs.first().filter(|it| it.1 < most_ppm) else { continue };
            let arc = network.arc(*number);
            let [tail, head] = [arc.from, arc.to].map(|node| {
                let next = numbers.len() as u32;
                *numbers.entry(node).or_insert(next)
            });
            let mut start_sat = 0;
            for (end_sat, ppm) in costs.iter().take_while(|it| it.1 < most_ppm) {
                // The clamps keep any offer within the solver's range.
                let capacity = (end_sat - start_sat).min(1 << 40) as i64;
                let cost = (ppm.clamp(-1e6, 1e6) * SCALE).round() as i64;
                problem.arcs.push(simplex::Arc { tail, head, capacity, cost });
                owners.push(edges.len());
                start_sat = *end_sat;
            }
            let ends = [tail as usize, head as usize];
            edges.push(Edge { arc: *number, ends, sat: 0, ppm: *first_ppm });
        }
        (problem.nodes, problem.supplies) = (numbers.len() as u32, vec![0; numbers.len()]);
        let flows = simplex::solve(&problem).map(|solution| solution.flows).unwrap_or_default();
        owners.iter().zip(flows).for_each(|(edge, flow)| edges[*edge].sat += flow.unsigned_abs());
        edges.retain(|edge| edge.sat >= market.least_sat);
        edges.sort_by(|a, b| (a.ppm * a.sat as f64).total_cmp(&(b.ppm * b.sat as f64)));
        let mut leaving = vec![Vec::new(); numbers.len()];
        edges.iter().enumerate().for_each(|(index, edge)| leaving[edge.ends[0]].push(index));
        Self { edges, leaving }
    }

    /// The cycle through an edge with the fewest hops, over edges that carry at least `sat`.
    fn shortest(&self, first: usize, sat: u64, max_hops: usize) -> Option<Vec<usize>> {
        self.shortest_over(first, max_hops, |edge| self.edges[edge].sat >= sat)
    }

    fn shortest_over(
        &self,
        first: usize,
        max_hops: usize,
        is_usable: impl Fn(usize) -> bool,
    ) -> Option<Vec<usize>> {
        let [home, start] = self.edges[first].ends;
        let mut reached_by = vec![usize::MAX; self.leaving.len()];
        reached_by[start] = first;
        let mut queue = VecDeque::from([(start, 1)]);
        while let Some((node, hops)) = queue.pop_front().filter(|(_, hops)| *hops < max_hops) {
            for index in &self.leaving[node] {
                let [_, next] = self.edges[*index].ends;
                if reached_by[next] != usize::MAX
                    || !is_usable(*index)
                    || (next == home && hops == 1)
                {
                    continue;
                }
                reached_by[next] = *index;
                if next == home {
                    let before = |edge: &usize| {
                        (*edge != first).then(|| reached_by[self.edges[*edge].ends[0]])
                    };
                    let mut cycle: Vec<usize> =
                        std::iter::successors(Some(*index), before).collect();
                    cycle.reverse();
                    return Some(cycle);
                }
                queue.push_back((next, hops + 1));
            }
        }
        None
    }

    /// The length of its shortest cycle that gains anything, even beyond the hop limit.
    pub(crate) fn fewest_hops(&self) -> Option<usize> {
        let gaining = self.edges.partition_point(|edge| edge.ppm < 0.0).min(PRICED);
        (0..gaining).filter_map(|first| Some(self.shortest(first, 1, usize::MAX)?.len())).min()
    }

    /// Its cycles that would add enough worth, and are more than a remainder.
    pub(crate) fn worthwhile_cycles(mut self, market: &Market<'_>) -> Vec<IdealCycle> {
        let bucket_sat = |arc: u32| market.network.arc(arc).capacity_sat / u64::from(BUCKETS);
        let is_worthwhile = |IdealCycle { arcs, sat }: &IdealCycle| {
            worth::is_enough(market, arcs, *sat) && arcs.iter().any(|arc| *sat >= bucket_sat(*arc))
        };

        let firsts = 0..self.edges.len().min(PRICED);
        let cycles = firsts.filter_map(|first| self.cut(first, market.least_sat));
        cycles.map(|(arcs, sat)| IdealCycle { arcs, sat }).filter(is_worthwhile).collect()
    }

    /// Takes a wide and short cycle through an edge out of the flow.
    fn cut(&mut self, first: usize, least_sat: u64) -> Option<(Vec<u32>, u64)> {
        let flow_sat = Some(self.edges[first].sat).filter(|sat| *sat >= least_sat);
        let narrower = |sat: &u64| (*sat > least_sat).then(|| least_sat.max(sat / 2));
        let mut widths =
            std::iter::successors(flow_sat.map(|sat| least_sat.max(sat / 2)), narrower);
        let cycle = widths.find_map(|sat| self.shortest(first, sat, HOPS))?;
        let sat = cycle.iter().map(|edge| self.edges[*edge].sat).min()?;
        cycle.iter().for_each(|edge| self.edges[*edge].sat -= sat);
        Some((cycle.iter().map(|edge| self.edges[*edge].arc).collect(), sat))
    }

    /// Adds its cycles to the plan, the most valuable first.
    pub(crate) fn plan(mut self, market: &mut Market<'_>) {
        let gaining = self.edges.partition_point(|edge| edge.ppm < 0.0);
        let (mut first, mut priced) = (0, 0);
        while first < gaining && priced < PRICED && !market.is_full() {
            let Some((arcs, mut left_sat)) = self.cut(first, market.least_sat) else {
                first += 1;
                continue;
            };
            // Credit and the members' maximum can split a cycle; another opener may take the rest.
            for part in 0..HOPS {
                priced += 1;
                match terms::best(market, &arcs, left_sat) {
                    Ok((arcs, cycle)) => {
                        left_sat = left_sat.saturating_sub(cycle.amount_msat() / 1_000);
                        market.add(&arcs, cycle);
                    }
                    // A cycle that only a lifted bid pays for keeps its source for the lone path.
                    Err(SkipReason::Because(arc)) if part == 0 && !market.lifts_bids => {
                        market.banned.insert(arc);
                        break;
                    }
                    Err(_) => break,
                }
                if left_sat < market.least_sat || market.is_full() {
                    break;
                }
            }
        }
    }
}
