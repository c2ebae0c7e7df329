//! Chooses the route and amount of the next payment.
//!
//! Remote balances are unknown, so they are sampled from the liquidity estimates, and the best
//! allocation to all routes is solved for each sample. The chosen payment has the highest mean
//! gain, net of its opportunity cost to other routes. The choice is only advice: each payment must
//! be priced and checked before it is sent.

mod cheaper;

use crate::search::amounts::{AmountRange, Beginning, begin};
use crate::search::estimator::Beliefs;
use crate::search::fee_limits::FeeLimits;
use crate::search::graph::RoutingGraph;
use crate::search::packing::{Best, Packing, Solver};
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
const PATIENCE: f64 = 30.0;
/// The maximum number of routes compared; the best-ranked are kept.
const MAX_CANDIDATES: usize = 400;
/// Multipliers of a payment's opportunity cost, tried in turn until some payment has a net gain.
const STRICTNESS: [f64; 3] = [1.0, 0.25, 0.0625];

/// The tuning parameters of route selection. The defaults were tuned on 200 random networks.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Weights {
    /// The number of samples of the network's liquidity.
    pub drawn: usize,
    /// The value of moving one sat, as a multiple of the fee limit. It exceeds 1, so that route
    /// selection favors moving more over saving fees.
    pub worth: f64,
    /// The weight of a payment's opportunity cost: the value lost by using liquidity that other
    /// routes need. It is high because a payment can be made later, but an overpaid fee is lost.
    pub spoiled: f64,
    /// The amount that an HTLC must be expected to move to be worth sending, as a fraction of the
    /// mean amount per attempt.
    pub price: f64,
    /// The cap on the expected amount that makes an HTLC worth sending, as a fraction of the amount
    /// requested for its target channel.
    pub price_most: f64,
    /// The floor on the expected amount that makes an HTLC worth sending, in sat. The cap
    /// `price_most` takes precedence.
    pub price_least: f64,
    /// A run allows one more concurrent HTLC each time it completes this many attempts.
    pub wider: usize,
}

impl Default for Weights {
    fn default() -> Self {
        Self {
            drawn: 96,
            worth: 3.0,
            spoiled: 192.0,
            price: 0.01,
            price_most: 0.05,
            price_least: 1_000.0,
            wider: 5,
        }
    }
}

/// A source or target channel, with the amounts that it may send or receive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    /// The channel direction, as an index into [`RoutingGraph::arcs`].
    pub arc: u32,
    /// The maximum amount still to send or receive.
    pub most_sat: u64,
    /// For a target channel, the smallest payment to try at first: a smaller one also fits a
    /// parallel channel, which the peer might forward over instead.
    pub least_sat: u64,
}

/// The channels, amounts and fee limit of a rebalance, as input to the search.
#[derive(Clone, Debug, Default)]
pub struct Wish {
    /// The source channels.
    pub from: Vec<End>,
    /// The target channels.
    pub to: Vec<End>,
    /// The maximum total amount still to move.
    pub most_sat: u64,
    /// The fee limit.
    pub max_ppm: u64,
    /// The minimum payment. Only a last payment that completes the rebalance may be smaller.
    pub least_sat: u64,
}

/// The route and amount chosen for a payment attempt.
#[derive(Clone, Debug, PartialEq)]
pub struct Choice {
    /// The route, as indices into [`RoutingGraph::arcs`].
    pub ways: Vec<u32>,
    /// The amount to deliver, excluding fees.
    pub sat: u64,
    /// The success probability, from 0 to 1.
    pub chance: f64,
    /// The expected gain of trying this route, net of attempt and opportunity costs.
    pub yields_sat: f64,
}

/// The totals of a run's earlier attempts to one target channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Past {
    /// The amount settled or in flight.
    pub sat: u64,
    /// The number of attempts.
    pub tries: usize,
}

/// The candidate routes and liquidity samples from which the next payment is chosen.
pub(crate) struct Board<'a> {
    weights: Weights,
    wish: &'a Wish,
    routes: Vec<&'a Route>,
    packing: Packing,
    /// For each random sample: the liquidity of each channel direction, then the total amount to
    /// move, in sat.
    drawn: Vec<Vec<f64>>,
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
    /// Whether a payment may yield to a less likely one over a cheaper route.
    tries_cheaper: bool,
}

/// The node's view of the network when it chooses a payment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sight<'a> {
    /// The channel graph.
    pub map: &'a RoutingGraph,
    /// The liquidity estimates.
    pub beliefs: &'a Beliefs,
    /// The amount of our in-flight HTLCs in each direction, in sat.
    pub held: &'a BTreeMap<u32, u64>,
    /// The current time, in Unix seconds.
    pub now_s: u64,
}

impl Sight<'_> {
    /// Draws `drawn` random samples of the amount that a channel direction can forward, in sat.
    fn sample_liquidity(&self, number: u32, drawn: usize) -> Vec<f64> {
        let mut most = vec![0.0f64; drawn];
        for other in self.map.alike(number) {
            let Some(way) = self.map.arc(other).map(|arc| self.map.way(other, arc)) else {
                continue;
            };
            let quantile = self.beliefs.quantiles(way, self.now_s);
            for (most, part) in most.iter_mut().zip(parts(way.id, drawn)) {
                // The two directions of a channel have complementary balances.
                *most = most.max(quantile(if way.back { 1.0 - part } else { part }));
            }
        }
        let held = self.held.get(&number).copied().unwrap_or(0) as f64;
        let max_htlc_sat = self.max_htlc_sat(number);
        most.into_iter().map(|most| (most - held).max(0.0).min(max_htlc_sat)).collect()
    }

    /// A direction's maximum HTLC in sat, less 1 % for the fees of later hops.
    fn max_htlc_sat(&self, number: u32) -> f64 {
        self.map.arc(number).map_or(0.0, |arc| arc.policy.max_msat as f64 / 1_010.0)
    }
}

impl<'a> Board<'a> {
    /// Builds the linear program for `routes`, and samples the liquidity of their channels.
    #[must_use]
    pub fn new(sight: Sight<'_>, wish: &'a Wish, routes: &'a [Route], weights: Weights) -> Self {
        let routes: Vec<&Route> = routes.iter().take(MAX_CANDIDATES).collect();
        let arcs: BTreeSet<u32> = routes.iter().flat_map(|route| &route.ways).copied().collect();
        let row: BTreeMap<u32, usize> = arcs.iter().copied().zip(0..).collect();
        // The linear program has one constraint per channel direction, then one on the total sent.
        let all = row.len();
        let value = weights.worth * (wish.max_ppm.max(1) as f64);
        let mut packing = Packing::default();
        let mut rows = Vec::new();
        for route in &routes {
            packing.values.push(value - route.milli_ppm as f64 / 1_000.0);
            let own = route.ways.iter().filter_map(|way| row.get(way).copied());
            let own: Vec<usize> = own.chain([all]).collect();
            let back = route.ways.iter().filter_map(|way| row.get(&(way ^ 1)).copied());
            let both = own.iter().map(|at| (*at, 1.0)).chain(back.map(|at| (at, -1.0)));
            let index = |(at, part): (usize, f64)| (u32::try_from(at).unwrap_or(u32::MAX), part);
            packing.uses.push(both.map(index).collect());
            rows.push(own);
        }
        let ends: BTreeMap<u32, u64> =
            wish.from.iter().chain(&wish.to).map(|end| (end.arc, end.most_sat)).collect();
        let mut drawn = vec![Vec::new(); weights.drawn];
        for arc in &arcs {
            let carries = match ends.get(arc) {
                Some(most_sat) => {
                    // Subtract HTLCs in flight: our channel's HTLC limit may apply to their sum.
                    let held = sight.held.get(arc).copied().unwrap_or(0) as f64;
                    let room = (sight.max_htlc_sat(*arc) - held).max(0.0);
                    vec![room.min(*most_sat as f64); weights.drawn]
                }
                None => sight.sample_liquidity(*arc, weights.drawn),
            };
            drawn.iter_mut().zip(carries).for_each(|(limits, sat)| limits.push(sat));
        }
        drawn.iter_mut().for_each(|limits| limits.push(wish.most_sat as f64));
        let busy = sight.held.iter().filter(|(_, sat)| **sat > 0).map(|(arc, _)| *arc).collect();
        let smallest =
            routes.iter().map(|route| smallest(sight.map, route, wish.max_ppm)).collect();
        let minimum = vec![wish.least_sat; routes.len()];
        Self {
            weights,
            wish,
            routes,
            packing,
            drawn,
            rows,
            busy,
            smallest,
            minimum,
            largest: BTreeMap::new(),
            tries_cheaper: false,
        }
    }

    /// Applies each route's fee limit. Lowers a route's minimum payment, at most to `lowest_sat`,
    /// if it exceeds the maximum HTLC of the source or target channel.
    pub(crate) fn limited(
        mut self,
        map: &RoutingGraph,
        limits: &FeeLimits,
        lowest_sat: u64,
    ) -> Self {
        let each = self.routes.iter().zip(self.smallest.iter_mut().zip(&mut self.minimum));
        for (route, (least, minimum)) in each {
            let own = limits.of_route(&route.ways, self.wish.max_ppm).unwrap_or(0);
            if own < self.wish.max_ppm {
                *least = smallest(map, route, own);
            }
            let ends = [route.ways.first(), route.ways.last()].into_iter().flatten();
            let largest = ends.clone().map(|end| map.largest_sat(*end)).min().unwrap_or(0);
            let is_capped = |end: &u32| {
                map.arc(*end).is_some_and(|arc| map.largest_sat(*end) < arc.capacity_sat / 2)
            };
            if let Some(target) = route.ways.last().filter(|_| ends.into_iter().any(is_capped)) {
                let known = self.largest.entry(*target).or_default();
                *known = largest.max(*known);
            }
            *minimum = largest.max(lowest_sat).min(*minimum);
        }
        self
    }

    /// The route and amount with the highest expected gain; `None` if no attempt is worthwhile.
    /// `past` holds the earlier attempts by target.
    #[must_use]
    pub fn choose(&self, past: &BTreeMap<u32, Past>) -> Option<Choice> {
        let solver = self.packing.solver(self.drawn.first()?.len());
        let best: Vec<Best> = self.drawn.iter().map(|limits| solver.solve(limits)).collect();
        let prices = self.attempt_costs(past, &best);
        // Early in a run, avoid remote channels that carry one of our HTLCs: a second HTLC reveals
        // little more about their liquidity. In a long run, speed matters more.
        let tries: usize = past.values().map(|past| past.tries).sum();
        let apart = tries < self.weights.wider.saturating_mul(2);
        let pick = |care: f64| {
            let finalists = self.shortlist(&best, &prices, care, apart).into_iter().take(FINALISTS);
            let exact =
                finalists.map(|(route, one)| self.evaluate(&solver, route, one, &best, care));
            let better = |a: Choice, b: Choice| if b.yields_sat > a.yields_sat { b } else { a };
            exact.reduce(better).filter(|choice| choice.yields_sat > 0.0)
        };
        // If routes compete for liquidity, opportunity costs can cancel every gain. Lower their
        // weight gradually, because ignoring them would rank routes by amount regardless of fees.
        let choice = STRICTNESS
            .into_iter()
            .find_map(|share| pick(self.weights.spoiled * share))
            // As a last resort, with no HTLC in flight, ignore the liquidity other routes need.
            .or_else(|| if self.busy.is_empty() { pick(0.0) } else { None })?;

        self.cheaper_attempt(&choice, past, &solver, &best, &prices).or(Some(choice))
    }

    /// The most promising routes, each with the amount to try first. `care` is the weight of the
    /// opportunity cost; `apart` skips routes whose remote channels carry one of our HTLCs.
    fn shortlist(
        &self,
        best: &[Best],
        prices: &BTreeMap<u32, f64>,
        care: f64,
        apart: bool,
    ) -> Vec<(usize, Beginning)> {
        let mut hopes = Vec::new();
        for route in (0..self.routes.len()).filter(|route| !apart || self.is_clear(*route)) {
            let Some(limits) = self.limits(route, prices) else { continue };
            let reach = self.liquidity(route).zip(best);
            let reach: Vec<(f64, f64)> =
                reach.map(|(most, best)| (most, self.net_value_share(route, best, care))).collect();
            let enough = reach.iter().filter(|(most, _)| *most >= limits.least);
            let hope: f64 = enough.map(|(most, part)| most * part).sum();
            if hope > limits.price * best.len() as f64 / 2.0 {
                hopes.push((hope, route, limits, reach));
            }
        }
        hopes.sort_by(|a, b| b.0.total_cmp(&a.0));
        let begun = hopes.into_iter().filter_map(|(_, route, limits, mut reach)| {
            reach.sort_by(|a, b| a.0.total_cmp(&b.0));
            reach
                .iter_mut()
                .zip(self.liquidity_quantiles(route))
                .for_each(|(drawn, sat)| drawn.0 = sat);
            let Beginning { mut sat, brings } = begin(&reach, limits)?;
            // Send the whole amount if `sat` would leave only a small remainder for another HTLC.
            let small_remainder = limits.whole - sat < limits.least.min(limits.whole / 10.0);
            if small_remainder && reach.last().is_some_and(|(most, _)| *most >= limits.whole) {
                sat = limits.whole;
            }
            // The gain of this first HTLC alone. It is averaged with the gain of all payments
            // planned on the route, because the later ones may take other routes.
            let first: f64 = reach.iter().filter(|it| it.0 >= sat).map(|it| it.1 * sat).sum();
            Some((route, Beginning { sat, brings: brings.midpoint(first) }))
        });
        let mut begun: Vec<(usize, Beginning)> = begun.take(SHORTLIST).collect();
        begun.sort_by(|a, b| b.1.brings.total_cmp(&a.1.brings));
        begun
    }

    /// Whether none of our HTLCs is in flight on a route's intermediate channels.
    fn is_clear(&self, route: usize) -> bool {
        let ways = self.routes.get(route).map(|route| route.ways.as_slice());
        let Some([_, between @ .., _]) = ways else { return true };
        between.iter().all(|way| !self.busy.contains(way))
    }

    /// The quantiles of a route's liquidity, in ascending order. They cover every combination of
    /// its channels' sampled balances, which reduces sampling noise.
    fn liquidity_quantiles(&self, route: usize) -> Vec<f64> {
        let rows = self.rows.get(route).map_or(&[][..], Vec::as_slice);
        let count = self.drawn.len() as f64;
        let mut ends: Vec<(f64, usize)> = Vec::new();
        let top = self.max_liquidity(rows);
        for (hop, row) in rows.iter().enumerate() {
            let each = self.drawn.iter().filter_map(|limits| limits.get(*row));
            ends.extend(each.filter(|sat| **sat < top).map(|sat| (*sat, hop)));
        }
        ends.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));
        let (mut left, mut passes, mut spread) = (vec![count; rows.len()], 1.0, Vec::new());
        for (sat, hop) in ends {
            let Some(left) = left.get_mut(hop) else { continue };
            passes *= (*left - 1.0) / *left;
            *left -= 1.0;
            spread.resize(((1.0 - passes) * count + 0.5) as usize, sat);
        }
        spread.resize(self.drawn.len(), top);
        spread
    }

    /// An upper bound on a route's liquidity in sat: the minimum, over its constraints `rows`, of
    /// the highest sampled value.
    fn max_liquidity(&self, rows: &[usize]) -> f64 {
        let most = |row: &usize| {
            self.drawn.iter().filter_map(|limits| limits.get(*row)).copied().fold(0.0, f64::max)
        };
        rows.iter().map(most).fold(f64::MAX, f64::min)
    }

    /// By target channel: the amount in sat that an HTLC must be expected to move. It grows with
    /// the run's expected total, so that a large run skips small payments.
    fn attempt_costs(&self, past: &BTreeMap<u32, Past>, best: &[Best]) -> BTreeMap<u32, f64> {
        let Weights { price, price_most, price_least, .. } = self.weights;
        let hope = best.iter().flat_map(|best| &best.amounts).sum::<f64>() / best.len() as f64;
        let all = hope + past.values().map(|past| past.sat as f64).sum::<f64>();
        let tries: usize = past.values().map(|past| past.tries).sum();
        let usual =
            (all * MIN_ATTEMPT_COST_SHARE.max(price / (tries as f64 + 1.0))).max(price_least);
        let each = self.wish.to.iter().map(|end| {
            let past = past.get(&end.arc).copied().unwrap_or_default();
            let lacks = end.most_sat.min(self.wish.most_sat) as f64;
            let tired = (past.tries as f64 / PATIENCE).powi(2) * lacks / 100.0;
            let whole = lacks + past.sat as f64;
            // If a target channel's maximum HTLC forces several payments, cap the attempt cost by
            // the amount still missing, so that a small last payment is sent too.
            let split = self.largest.get(&end.arc).is_some_and(|sat| whole > *sat as f64);
            let most = if split && past.sat > 0 { price_most * lacks } else { price_most * whole };
            (end.arc, usual.min(most).max(tired))
        });
        each.collect()
    }

    /// The fraction of a payment's value that remains after subtracting the route's opportunity
    /// cost in the allocation `best`, weighted by `spoiled`.
    fn net_value_share(&self, route: usize, best: &Best, spoiled: f64) -> f64 {
        let value = self.packing.values.get(route).copied().unwrap_or(1.0).max(1.0);
        let regret = best.regrets.get(route).copied().unwrap_or(0.0);
        1.0 - spoiled * regret / value
    }

    /// A route's liquidity in each random sample of the channel balances, in sat.
    fn liquidity(&self, route: usize) -> impl Iterator<Item = f64> + '_ {
        let rows = self.rows.get(route).map_or(&[][..], Vec::as_slice);
        self.drawn.iter().map(move |limits| {
            rows.iter().filter_map(|row| limits.get(*row)).copied().fold(f64::MAX, f64::min)
        })
    }

    fn limits(&self, route: usize, prices: &BTreeMap<u32, f64>) -> Option<AmountRange> {
        let (smallest, minimum) = (*self.smallest.get(route)?, *self.minimum.get(route)?);
        let route = self.routes.get(route)?;
        let end = |ends: &[End], arc: Option<&u32>| {
            ends.iter().find(|end| Some(&end.arc) == arc).copied()
        };
        let from = end(&self.wish.from, route.ways.first())?;
        let to = end(&self.wish.to, route.ways.last())?;
        let whole = from.most_sat.min(to.most_sat).min(self.wish.most_sat) as f64;
        // The last payment may be below the minimum payment, but only with no HTLC in flight, whose
        // failure would raise the remaining amount again.
        let rest =
            if self.busy.is_empty() { to.most_sat.min(self.wish.most_sat) } else { u64::MAX };
        let least = minimum.min(rest).max(to.least_sat).max(smallest) as f64;
        let price = prices.get(&to.arc).copied()?;
        (whole >= least).then_some(AmountRange { price, whole, least })
    }

    /// Computes a payment's exact expected gain: in each sample of channel balances, it reallocates
    /// the liquidity that the payment leaves to the other routes.
    fn evaluate(
        &self,
        solver: &Solver<'_>,
        route: usize,
        one: Beginning,
        best: &[Best],
        care: f64,
    ) -> Choice {
        let Beginning { sat, brings } = one;
        let value = self.packing.values.get(route).copied().unwrap_or(1.0).max(1.0);
        let (mut passes, mut error) = (0usize, 0.0);
        for ((limits, best), most) in self.drawn.iter().zip(best).zip(self.liquidity(route)) {
            if most < sat {
                continue;
            }
            passes += 1;
            let spoiled = self.lost_value(solver, route, sat, limits, best) / value;
            error += sat * (1.0 - self.net_value_share(route, best, care)) - care * spoiled;
        }
        let ways = self.routes.get(route).map(|route| route.ways.clone()).unwrap_or_default();
        let count = self.drawn.len().max(1) as f64;
        let (chance, yields_sat) = (passes as f64 / count, (brings + error) / count);
        Choice { ways, sat: sat as u64, chance, yields_sat }
    }

    /// The value that one sample's best allocation loses if `sat` is paid over a route.
    fn lost_value(
        &self,
        solver: &Solver<'_>,
        route: usize,
        sat: f64,
        limits: &[f64],
        best: &Best,
    ) -> f64 {
        let value = self.packing.values.get(route).copied().unwrap_or(1.0).max(1.0);
        let mut limits = limits.to_vec();
        for (row, part) in self.packing.uses.get(route).into_iter().flatten() {
            if let Some(limit) = limits.get_mut(*row as usize) {
                *limit -= part * sat;
            }
        }
        (best.worth - solver.solve(&limits).worth - value * sat).max(0.0)
    }
}

/// The smallest amount in sat that meets a route's HTLC minimums and, with base fees, its fee
/// limit.
fn smallest(map: &RoutingGraph, route: &Route, max_ppm: u64) -> u64 {
    let arcs: Vec<_> = route.ways.iter().filter_map(|way| map.arc(*way)).collect();
    let fits = |sat: &u64| {
        let arrives = sat.saturating_mul(1_000);
        let hops = arcs.iter().zip(arcs.iter().skip(1)).rev();
        let leaves = hops.fold(arrives, |msat, (into, out)| {
            msat.saturating_add(RoutingGraph::toll_msat(into.inbound, out, msat))
        });
        leaves - arrives <= sat.saturating_mul(max_ppm) / 1_000
    };
    let others = || arcs.iter().skip(1).map(|arc| arc.policy);
    let taken = others().map(|policy| policy.min_msat.div_ceil(1_000)).max().unwrap_or(0).max(1);
    if others().all(|policy| policy.base_msat == 0) {
        return taken;
    }
    let mut doubled = std::iter::successors(Some(taken), |sat| sat.checked_mul(2));
    let Some(mut high) = doubled.find(fits) else { return u64::MAX };
    let mut low = (high / 2).max(taken);
    while high - low > 1 {
        let middle = low.midpoint(high);
        if fits(&middle) { high = middle } else { low = middle }
    }
    high
}

/// A channel's balance quantile (0 to 1) in each sample. This is Latin hypercube sampling: each
/// stratum occurs once, in an order that the channel id determines.
fn parts(id: u64, drawn: usize) -> Vec<f64> {
    let mixed = |value: u64| {
        let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        value ^ (value >> 31)
    };
    let mut parts: Vec<f64> = (0..drawn).map(|at| (at as f64 + 0.5) / drawn as f64).collect();
    for at in 1..drawn {
        let random = mixed(mixed(id).wrapping_add(at as u64)) >> 32;
        parts.swap(at, ((random * (at as u64 + 1)) >> 32) as usize);
    }
    parts
}
