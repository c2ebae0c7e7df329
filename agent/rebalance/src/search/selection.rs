//! Chooses the route and amount of the next payment.
//!
//! Remote balances are unknown, so they are sampled from the liquidity estimates, and the best
//! allocation to all routes is solved for each sample. The chosen payment has the highest mean
//! gain, net of its opportunity cost to other routes. The choice is only advice: each payment must
//! be priced and checked before it is sent.

mod cheaper;
mod sampling;

pub(crate) use sampling::NetworkView;

use crate::search::amounts::{AmountRange, FirstAmount, Sample, first_amount};
use crate::search::fee_limits::FeeLimits;
use crate::search::graph::RoutingGraph;
use crate::search::packing::{Allocation, Packing, Solver};
use crate::search::routes::Route;
use std::collections::{BTreeMap, BTreeSet};

/// The number of top-ranked routes whose expected gain is computed exactly when choosing a payment.
const FINALISTS: usize = 4;
/// The number of candidate routes for which the amount to try first is optimized.
const SHORTLIST: usize = 8;
/// The default minimum that an attempt must be expected to move, as a fraction of the run's
/// expected total amount.
const MIN_ATTEMPT_COST_SHARE: f64 = 0.005;
/// After this many attempts to one target channel, the next must be expected to move 1 % of the
/// remaining amount. The threshold grows quadratically, so that a run stops trying poor routes.
const ATTEMPTS_BEFORE_BACKOFF: f64 = 30.0;
/// The maximum number of routes compared; the best-ranked are kept.
const MAX_CANDIDATES: usize = 400;
/// Multipliers of a payment's opportunity cost, tried in turn until some payment has a net gain.
const OPPORTUNITY_WEIGHTS: [f64; 3] = [1.0, 0.25, 0.0625];
/// An allowance for the rounding errors in a payment's expected gain, as a fraction of its amount.
const GAIN_TOLERANCE: f64 = 1e-3;

/// The tuning parameters of route selection. The defaults were tuned on 200 random networks.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Weights {
    /// The number of samples of the network's liquidity.
    pub samples: usize,
    /// The value of moving one sat, as a multiple of the fee limit. It exceeds 1, so that route
    /// selection favors moving more over saving fees.
    pub sat_value: f64,
    /// The weight of a payment's opportunity cost: the value lost by using liquidity that other
    /// routes need. It is high because a payment can be made later, but an overpaid fee is lost.
    pub opportunity_cost: f64,
    /// The amount that an HTLC must be expected to move to be worth sending, as a fraction of the
    /// mean amount per attempt.
    pub attempt_cost: f64,
    /// The cap on the expected amount that makes an HTLC worth sending, as a fraction of the amount
    /// requested for its target channel.
    pub max_attempt_cost: f64,
    /// The floor on the expected amount that makes an HTLC worth sending, in sat. The cap
    /// `max_attempt_cost` takes precedence.
    pub min_attempt_cost_sat: f64,
    /// A run allows one more concurrent HTLC each time it completes this many attempts.
    pub attempts_per_slot: usize,
}

impl Default for Weights {
    fn default() -> Self {
        Self {
            samples: 96,
            sat_value: 3.0,
            opportunity_cost: 192.0,
            attempt_cost: 0.01,
            max_attempt_cost: 0.05,
            min_attempt_cost_sat: 1_000.0,
            attempts_per_slot: 5,
        }
    }
}

/// A source or target channel, with the amounts that it may send or receive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndChannel {
    /// The channel direction, as an index into [`RoutingGraph::arcs`].
    pub arc: u32,
    /// The maximum amount still to send or receive.
    pub max_sat: u64,
    /// For a target channel, the smallest payment to try at first: a smaller one also fits a
    /// parallel channel, which the peer might forward over instead.
    pub min_sat: u64,
}

/// The channels, amounts and fee limit of a rebalance, as input to the search.
#[derive(Clone, Debug, Default)]
pub struct SearchGoal {
    /// The source channels.
    pub from: Vec<EndChannel>,
    /// The target channels.
    pub to: Vec<EndChannel>,
    /// The maximum total amount still to move.
    pub max_sat: u64,
    /// The fee limit.
    pub max_ppm: u64,
    /// The minimum payment. Only a last payment that completes the rebalance may be smaller.
    pub min_sat: u64,
}

/// The route and amount chosen for a payment attempt.
#[derive(Clone, Debug, PartialEq)]
pub struct Choice {
    /// The route, as indices into [`RoutingGraph::arcs`].
    pub arcs: Vec<u32>,
    /// The amount to deliver, excluding fees.
    pub sat: u64,
    /// The success probability, from 0 to 1.
    pub chance: f64,
    /// The expected gain of trying this route, net of attempt and opportunity costs.
    pub yields_sat: f64,
}

/// The totals of a run's earlier attempts to one target channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TargetProgress {
    /// The amount settled or in flight.
    pub sat: u64,
    /// The number of attempts.
    pub attempts: usize,
}

/// The candidate routes and liquidity samples from which the next payment is chosen.
pub(crate) struct Candidates<'a> {
    weights: Weights,
    goal: &'a SearchGoal,
    routes: Vec<&'a Route>,
    packing: Packing,
    /// For each random sample: the liquidity of each channel direction, then the total amount to
    /// move, in sat.
    samples: Vec<Vec<f64>>,
    /// By route: the indices of its liquidity constraints in the linear program.
    rows: Vec<Vec<usize>>,
    /// Directions in which an HTLC of ours is in flight.
    busy: BTreeSet<u32>,
    /// By route: the smallest amount that meets its HTLC minimums and the fee limit, in sat.
    smallest: Vec<u64>,
    /// By route: the minimum payment, sat.
    minimum: Vec<u64>,
    /// By target channel: the largest payment in sat, if a maximum HTLC on our channels limits it.
    largest: BTreeMap<u32, u64>,
    /// Whether the chosen payment may be replaced by a less likely one over a cheaper route.
    tries_cheaper: bool,
}

/// A candidate route whose first amount is not chosen yet.
struct Prospect {
    route: usize,
    range: AmountRange,
    samples: Vec<Sample>,
    /// The value of the route's whole liquidity, summed over the samples.
    rough_gain: f64,
}

impl<'a> Candidates<'a> {
    /// Builds the linear program for `routes`, and samples the liquidity of their channels.
    #[must_use]
    pub fn new(
        view: NetworkView<'_>,
        goal: &'a SearchGoal,
        routes: &'a [Route],
        weights: Weights,
    ) -> Self {
        let routes: Vec<&Route> = routes.iter().take(MAX_CANDIDATES).collect();
        let arcs: BTreeSet<u32> = routes.iter().flat_map(|route| &route.arcs).copied().collect();

        // The linear program has one constraint per channel direction, then one on the total sent.
        let row_of: BTreeMap<u32, usize> = arcs.iter().copied().zip(0..).collect();
        let total_row = row_of.len();
        // The value of moving one sat, in ppm, before a route's fee.
        let value = weights.sat_value * (goal.max_ppm.max(1) as f64);
        let mut packing = Packing::default();
        let mut rows = Vec::new();
        for route in &routes {
            let forward = route.arcs.iter().filter_map(|arc_index| row_of.get(arc_index).copied());
            let forward: Vec<usize> = forward.chain([total_row]).collect();
            // A payment adds liquidity to the reverse directions, at `arc_index ^ 1`.
            let reverse =
                route.arcs.iter().filter_map(|arc_index| row_of.get(&(arc_index ^ 1)).copied());
            let uses = forward.iter().map(|row| (*row as u32, 1.0));
            let uses = uses.chain(reverse.map(|row| (row as u32, -1.0)));

            packing.values.push(value - route.milli_ppm as f64 / 1_000.0);
            packing.uses.push(uses.collect());
            rows.push(forward);
        }

        let in_flight = view.held.iter().filter(|(_, sat)| **sat > 0).map(|(arc, _)| *arc);
        Self {
            weights,
            goal,
            packing,
            samples: view.sample_limits(&arcs, goal, weights.samples),
            rows,
            busy: in_flight.collect(),
            smallest: routes
                .iter()
                .map(|route| smallest(view.graph, route, goal.max_ppm))
                .collect(),
            minimum: vec![goal.min_sat; routes.len()],
            largest: BTreeMap::new(),
            tries_cheaper: false,
            routes,
        }
    }

    /// Applies each route's fee limit. Lowers a route's minimum payment, at most to `lowest_sat`,
    /// if it exceeds the maximum HTLC of the source or target channel.
    pub(crate) fn with_fee_limits(
        mut self,
        graph: &RoutingGraph,
        limits: &FeeLimits,
        lowest_sat: u64,
    ) -> Self {
        let per_route = self.routes.iter().zip(self.smallest.iter_mut().zip(&mut self.minimum));
        for (route, (smallest_sat, minimum)) in per_route {
            let route_limit_ppm = limits.of_route(&route.arcs, self.goal.max_ppm).unwrap_or(0);
            if route_limit_ppm < self.goal.max_ppm {
                *smallest_sat = smallest(graph, route, route_limit_ppm);
            }

            // A maximum HTLC below half the capacity of one of our channels may force several
            // payments, which `attempt_costs` allows for.
            let ends = [route.arcs.first(), route.arcs.last()].into_iter().flatten();
            let largest = ends.clone().map(|end| graph.largest_sat(*end)).min().unwrap_or(0);
            let is_capped = |end: &u32| {
                graph.arc(*end).is_some_and(|arc| graph.largest_sat(*end) < arc.capacity_sat / 2)
            };
            if let Some(target) = route.arcs.last().filter(|_| ends.into_iter().any(is_capped)) {
                let target_largest = self.largest.entry(*target).or_default();
                *target_largest = largest.max(*target_largest);
            }
            *minimum = largest.max(lowest_sat).min(*minimum);
        }
        self
    }

    /// The route and amount with the highest expected gain; `None` if no attempt is worthwhile.
    /// `progress` holds the earlier attempts by target.
    pub fn choose(&self, progress: &BTreeMap<u32, TargetProgress>) -> Option<Choice> {
        let solver = self.packing.solver(self.samples.first()?.len());
        let allocations: Vec<Allocation> =
            self.samples.iter().map(|limits| solver.solve(limits)).collect();
        let costs = self.attempt_costs(progress, &allocations);

        // Early in a run, avoid remote channels that carry one of our HTLCs: a second HTLC reveals
        // little more about their liquidity. In a long run, speed matters more.
        let attempts: usize = progress.values().map(|progress| progress.attempts).sum();
        let avoids_busy = attempts < self.weights.attempts_per_slot.saturating_mul(2);
        let pick = |weight: f64| {
            let shortlist = self.shortlist(&allocations, &costs, weight, avoids_busy);
            let mut best: Option<Choice> = None;
            for (route, first) in shortlist.into_iter().take(FINALISTS) {
                let to_beat = best.as_ref().map_or(0.0, |best| best.yields_sat);
                best = self.evaluate(&solver, route, first, &allocations, weight, to_beat).or(best);
            }
            best
        };

        // If routes compete for liquidity, opportunity costs can cancel every gain. Lower their
        // weight gradually, because ignoring them would rank routes by amount regardless of fees.
        let choice = OPPORTUNITY_WEIGHTS
            .into_iter()
            .find_map(|share| pick(self.weights.opportunity_cost * share))
            // As a last resort, with no HTLC in flight, ignore the liquidity other routes need.
            .or_else(|| if self.busy.is_empty() { pick(0.0) } else { None })?;

        self.cheaper_attempt(&choice, progress, &solver, &allocations, &costs).or(Some(choice))
    }

    /// The most promising routes, each with the amount to try first. `weight` applies to the
    /// opportunity cost; `avoids_busy` skips routes whose remote channels carry one of our HTLCs.
    fn shortlist(
        &self,
        allocations: &[Allocation],
        costs: &BTreeMap<u32, f64>,
        weight: f64,
        avoids_busy: bool,
    ) -> Vec<(usize, FirstAmount)> {
        let mut prospects = Vec::new();
        for route in (0..self.routes.len()).filter(|route| !avoids_busy || self.is_clear(*route)) {
            let Some(range) = self.amount_range(route, costs) else { continue };
            let sample = |(liquidity_sat, allocation)| Sample {
                liquidity_sat,
                value: self.net_value_share(route, allocation, weight),
            };
            let samples: Vec<Sample> = self.liquidity(route).zip(allocations).map(sample).collect();

            let usable = samples.iter().filter(|sample| sample.liquidity_sat >= range.min_sat);
            let rough_gain: f64 = usable.map(|sample| sample.liquidity_sat * sample.value).sum();
            if rough_gain > range.attempt_cost * allocations.len() as f64 / 2.0 {
                prospects.push(Prospect { route, range, samples, rough_gain });
            }
        }
        prospects.sort_by(|a, b| b.rough_gain.total_cmp(&a.rough_gain));

        let sized = prospects
            .into_iter()
            .filter_map(|prospect| Some((prospect.route, self.size_payment(prospect)?)));
        let mut shortlist: Vec<(usize, FirstAmount)> = sized.take(SHORTLIST).collect();
        shortlist.sort_by(|a, b| b.1.gain.total_cmp(&a.1.gain));
        shortlist
    }

    /// The amount to try first on a route; `None` if no attempt is worth its cost.
    fn size_payment(&self, prospect: Prospect) -> Option<FirstAmount> {
        let Prospect { route, range, mut samples, .. } = prospect;
        samples.sort_by(|a, b| a.liquidity_sat.total_cmp(&b.liquidity_sat));
        for (sample, quantile_sat) in samples.iter_mut().zip(self.liquidity_quantiles(route)) {
            sample.liquidity_sat = quantile_sat;
        }
        let FirstAmount { mut sat, gain } = first_amount(&samples, range)?;

        // Send the whole amount if `sat` would leave only a small remainder for another HTLC.
        let is_remainder_small = range.max_sat - sat < range.min_sat.min(range.max_sat / 10.0);
        let may_carry_all = samples.last().is_some_and(|top| top.liquidity_sat >= range.max_sat);
        if is_remainder_small && may_carry_all {
            sat = range.max_sat;
        }

        // The gain of this first HTLC alone is averaged with the gain of all payments planned on
        // the route, because the later ones may take other routes.
        let passing = samples.iter().filter(|sample| sample.liquidity_sat >= sat);
        let first_gain: f64 = passing.map(|sample| sample.value * sat).sum();
        Some(FirstAmount { sat, gain: gain.midpoint(first_gain) })
    }

    /// Whether none of our HTLCs is in flight on a route's intermediate channels.
    fn is_clear(&self, route: usize) -> bool {
        let arcs = self.routes.get(route).map(|route| route.arcs.as_slice());
        let Some([_, between @ .., _]) = arcs else { return true };
        between.iter().all(|arc_index| !self.busy.contains(arc_index))
    }

    /// The quantiles of a route's liquidity, in ascending order. They cover every combination of
    /// its channels' sampled balances, which reduces sampling noise.
    fn liquidity_quantiles(&self, route: usize) -> Vec<f64> {
        let rows = self.rows.get(route).map_or(&[][..], Vec::as_slice);
        let count = self.samples.len() as f64;
        let max_sat = self.max_liquidity(rows);

        let mut hop_samples: Vec<(f64, usize)> = Vec::new();
        for (hop, row) in rows.iter().enumerate() {
            let sampled = self.samples.iter().filter_map(|limits| limits.get(*row));
            hop_samples.extend(sampled.filter(|sat| **sat < max_sat).map(|sat| (*sat, hop)));
        }
        hop_samples.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));

        // As the amount passes each sample, that hop's chance to carry it falls by one sample.
        let mut samples_above = vec![count; rows.len()];
        let mut chance = 1.0;
        let mut quantiles = Vec::new();
        for (sat, hop) in hop_samples {
            chance *= (samples_above[hop] - 1.0) / samples_above[hop];
            samples_above[hop] -= 1.0;
            quantiles.resize(((1.0 - chance) * count + 0.5) as usize, sat);
        }
        quantiles.resize(self.samples.len(), max_sat);
        quantiles
    }

    /// An upper bound on a route's liquidity in sat: the minimum, over its constraints `rows`, of
    /// the highest sampled value.
    fn max_liquidity(&self, rows: &[usize]) -> f64 {
        let highest_sample = |row: &usize| {
            self.samples.iter().filter_map(|limits| limits.get(*row)).copied().fold(0.0, f64::max)
        };
        rows.iter().map(highest_sample).fold(f64::MAX, f64::min)
    }

    /// By target channel: the amount in sat that an HTLC must be expected to move. It grows with
    /// the run's expected total, so that a large run skips small payments.
    fn attempt_costs(
        &self,
        progress: &BTreeMap<u32, TargetProgress>,
        allocations: &[Allocation],
    ) -> BTreeMap<u32, f64> {
        let Weights { attempt_cost, max_attempt_cost, min_attempt_cost_sat, .. } = self.weights;
        let allocated = allocations.iter().flat_map(|allocation| &allocation.amounts);
        let expected_sat = allocated.sum::<f64>() / allocations.len() as f64;
        let total_sat =
            expected_sat + progress.values().map(|progress| progress.sat as f64).sum::<f64>();
        let attempts: usize = progress.values().map(|progress| progress.attempts).sum();
        let share = MIN_ATTEMPT_COST_SHARE.max(attempt_cost / (attempts as f64 + 1.0));
        let usual_cost = (total_sat * share).max(min_attempt_cost_sat);

        let cost_of = |target: &EndChannel| {
            let progress = progress.get(&target.arc).copied().unwrap_or_default();
            let missing_sat = target.max_sat.min(self.goal.max_sat) as f64;
            let requested_sat = missing_sat + progress.sat as f64;
            let backoff =
                (progress.attempts as f64 / ATTEMPTS_BEFORE_BACKOFF).powi(2) * missing_sat / 100.0;

            // If a target channel's maximum HTLC forces several payments, cap the attempt cost by
            // the amount still missing, so that a small last payment is sent too.
            let is_split =
                self.largest.get(&target.arc).is_some_and(|sat| requested_sat > *sat as f64);
            let basis_sat = if is_split && progress.sat > 0 { missing_sat } else { requested_sat };
            usual_cost.min(max_attempt_cost * basis_sat).max(backoff)
        };
        self.goal.to.iter().map(|target| (target.arc, cost_of(target))).collect()
    }

    /// The value of moving one sat over a route, after its fee.
    fn route_value(&self, route: usize) -> f64 {
        self.packing.values.get(route).copied().unwrap_or(1.0).max(1.0)
    }

    /// The fraction of a payment's value that remains after subtracting the route's opportunity
    /// cost in `allocation`, multiplied by `weight`.
    fn net_value_share(&self, route: usize, allocation: &Allocation, weight: f64) -> f64 {
        let reduced_cost = allocation.reduced_costs.get(route).copied().unwrap_or(0.0);
        1.0 - weight * reduced_cost / self.route_value(route)
    }

    /// A route's liquidity in each random sample of the channel balances, in sat.
    fn liquidity(&self, route: usize) -> impl Iterator<Item = f64> + '_ {
        let rows = self.rows.get(route).map_or(&[][..], Vec::as_slice);
        self.samples.iter().map(move |limits| {
            rows.iter().filter_map(|row| limits.get(*row)).copied().fold(f64::MAX, f64::min)
        })
    }

    /// The amounts that may be tried on a route; `None` if its minimum exceeds its maximum.
    fn amount_range(&self, route: usize, costs: &BTreeMap<u32, f64>) -> Option<AmountRange> {
        let arcs = &self.routes.get(route)?.arcs;
        let source = self.goal.from.iter().find(|end| Some(&end.arc) == arcs.first())?;
        let target = self.goal.to.iter().find(|end| Some(&end.arc) == arcs.last())?;
        let missing_sat = target.max_sat.min(self.goal.max_sat);
        let max_sat = source.max_sat.min(missing_sat) as f64;

        // The last payment may be below the minimum payment, but only with no HTLC in flight, whose
        // failure would raise the remaining amount again.
        let last_payment_sat = if self.busy.is_empty() { missing_sat } else { u64::MAX };
        let min_sat = self.minimum[route].min(last_payment_sat);
        let min_sat = min_sat.max(target.min_sat).max(self.smallest[route]) as f64;

        let attempt_cost = costs.get(&target.arc).copied()?;
        (max_sat >= min_sat).then_some(AmountRange { attempt_cost, max_sat, min_sat })
    }

    /// Computes a payment's exact expected gain: in each sample of channel balances, it reallocates
    /// the liquidity that the payment leaves to the other routes. `None` unless that gain exceeds
    /// `to_beat`.
    fn evaluate(
        &self,
        solver: &Solver<'_>,
        route: usize,
        first: FirstAmount,
        allocations: &[Allocation],
        weight: f64,
        to_beat: f64,
    ) -> Option<Choice> {
        let FirstAmount { sat, gain } = first;
        let count = self.samples.len().max(1) as f64;
        let mut successes = 0_usize;
        // `gain` estimates the opportunity cost from reduced costs. This replaces that estimate.
        let mut correction = 0.0;

        let samples = self.samples.iter().zip(allocations).zip(self.liquidity(route));
        for ((limits, allocation), liquidity_sat) in samples {
            if liquidity_sat < sat {
                continue;
            }
            // A reduced cost never exceeds the true loss, so each sample can only lower the gain.
            if (gain + correction) / count + GAIN_TOLERANCE * sat < to_beat {
                return None;
            }

            let estimated = sat * (1.0 - self.net_value_share(route, allocation, weight));
            let lost_value = self.lost_value(solver, route, sat, limits, allocation);
            successes += 1;
            correction += estimated - weight * (lost_value / self.route_value(route));
        }

        let yields_sat = (gain + correction) / count;
        (yields_sat > to_beat).then(|| Choice {
            arcs: self.routes.get(route).map(|route| route.arcs.clone()).unwrap_or_default(),
            sat: sat as u64,
            chance: successes as f64 / count,
            yields_sat,
        })
    }

    /// The value that one sample's best allocation loses if `sat` is paid over a route.
    fn lost_value(
        &self,
        solver: &Solver<'_>,
        route: usize,
        sat: f64,
        limits: &[f64],
        allocation: &Allocation,
    ) -> f64 {
        let mut limits = limits.to_vec();
        for (row, coefficient) in self.packing.uses.get(route).into_iter().flatten() {
            if let Some(limit) = limits.get_mut(*row as usize) {
                *limit -= coefficient * sat;
            }
        }
        (allocation.value - solver.solve(&limits).value - self.route_value(route) * sat).max(0.0)
    }
}

/// The smallest amount in sat that meets a route's HTLC minimums and, with base fees, its fee
/// limit.
fn smallest(graph: &RoutingGraph, route: &Route, max_ppm: u64) -> u64 {
    let arcs: Vec<_> = route.arcs.iter().filter_map(|arc_index| graph.arc(*arc_index)).collect();
    let remote_policies = || arcs.iter().skip(1).map(|arc| arc.policy);
    let min_htlcs_sat = remote_policies().map(|policy| policy.min_msat.div_ceil(1_000));
    let min_htlc_sat = min_htlcs_sat.max().unwrap_or(0).max(1);
    if remote_policies().all(|policy| policy.base_msat == 0) {
        return min_htlc_sat;
    }

    let is_within_limit = |sat: &u64| {
        let delivered_msat = sat.saturating_mul(1_000);
        let hops = arcs.iter().zip(arcs.iter().skip(1)).rev();
        let sent_msat = hops.fold(delivered_msat, |msat, (into, out)| {
            msat.saturating_add(RoutingGraph::forwarding_fee_msat(into.inbound, out, msat))
        });
        sent_msat - delivered_msat <= sat.saturating_mul(max_ppm) / 1_000
    };

    // Double the amount until it is large enough, and then bisect.
    let mut doubled = std::iter::successors(Some(min_htlc_sat), |sat| sat.checked_mul(2));
    let Some(mut high) = doubled.find(is_within_limit) else { return u64::MAX };
    let mut low = (high / 2).max(min_htlc_sat);
    while high - low > 1 {
        let middle = low.midpoint(high);
        if is_within_limit(&middle) { high = middle } else { low = middle }
    }
    high
}
