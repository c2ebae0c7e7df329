//! Picks the non-members' channels that a circulation is solved on.
//!
//! Two shortest-path trees span the non-members: one grows from the offers to send, the other
//! backwards from the offers to receive. The nodes on each offer's best few routes are kept, and
//! the best channels among them.

use crate::group::market::{Market, Offer};
use crate::group::network::{Link, fee_ppm};
use debal_protocol::cycles::{Scorer, Tiers};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The number of routes that are kept for each offer.
const ROUTES_PER_OFFER: usize = 3;
/// The number of channels that are kept for each node and direction, besides those on the routes.
const CHANNELS_PER_NODE: usize = 5;
/// The most by which a cautious amount exceeds the balance that a channel is known to have.
const CAUTIOUS_EXCESS_SAT: u64 = 1_000_000;
/// The most by which the largest amount that is tried exceeds a channel's known balance.
const BOLD_EXCESS_SAT: u64 = 6_000_000;
/// No channel is tried that is less likely to pass.
const MIN_CHANCE: f64 = 0.1;
/// The probability that a non-member is online.
pub(crate) const ONLINE: f64 = debal_protocol::cycles::Cycle::ONLINE_PPM as f64 / 1e6;
/// A search treats all of a group's offers as one pool, in which one bid can pay for another's
/// route. It follows routes up to this multiple of the highest bid.
const POOLED_BID_FACTOR: f64 = 1.5;

/// The risk of the amounts up to `end_sat`: the weighted negative logarithm of their probability.
pub(crate) struct RiskStep {
    pub(crate) end_sat: u64,
    pub(crate) risk: f64,
}

/// Up to three rising amounts for an arc between non-members: its known balance, a quarter of the
/// uncertain range above that, and three fifths of that range.
pub(crate) fn risk_steps(market: &Market<'_>, arc: u32) -> impl Iterator<Item = RiskStep> {
    let room_sat = market.room_sat(arc);
    let held_sat = market.held_sat(arc);
    let min_sat = market.min_sat;
    let (bound, chance) = market.beliefs.chances(market.network.direction(arc), market.now_s);

    let uncertain_sat = bound.high_sat.saturating_sub(bound.low_sat);
    let cautious_sat = bound.low_sat + (uncertain_sat / 4).min(CAUTIOUS_EXCESS_SAT);
    let cautious_sat = cautious_sat.max(held_sat + 2 * min_sat);
    let bold_sat = bound.low_sat + (uncertain_sat / 5 * 3).min(BOLD_EXCESS_SAT);

    // A failure costs the same HTLC whatever its amount, so it weighs more on a small channel.
    let max_sat = bold_sat.saturating_sub(held_sat).min(room_sat).max(1);
    let weight = (CAUTIOUS_EXCESS_SAT as f64 / max_sat as f64).sqrt().clamp(1.0, 4.0);

    let mut previous_sat = 0;
    [bound.low_sat, cautious_sat, bold_sat].into_iter().filter_map(move |balance_sat| {
        let end_sat = balance_sat.saturating_sub(held_sat).min(room_sat);
        if end_sat < min_sat || end_sat <= previous_sat {
            return None;
        }
        previous_sat = end_sat;

        let chance = chance(held_sat + end_sat);
        (chance >= MIN_CHANCE).then(|| RiskStep { end_sat, risk: -(chance * ONLINE).ln() * weight })
    })
}

/// Shortest paths in one direction, by node.
struct Tree {
    costs: Vec<f64>,
    /// The link towards the root.
    parents: Vec<Option<Link>>,
}

/// A member's peer at which routes leave the group or return to it.
struct Gateway {
    node: u32,
    /// The cost of the hop between the two, in ppm.
    cost: f64,
}

/// The open offers with non-members.
struct Gateways {
    exits: Vec<Gateway>,
    /// The peers at which routes return. Their costs are relative to the highest bid, so that none
    /// is negative.
    entries: Vec<Gateway>,
    top_bid_ppm: f64,
}

impl Gateways {
    fn of(market: &Market<'_>) -> Self {
        let network = market.network;
        let price_ppm = |tiers: &Tiers| tiers.iter().next().map_or(0, |tier| tier.price_ppm);
        let bid_ppm = |arc: u32, offer: &Offer| {
            market.value_ppm(network.arc(arc).to, price_ppm(&offer.receive))
        };

        let has_room = |arc: &u32| market.room_sat(*arc) >= market.min_sat;
        let open: Vec<u32> = market.offered.iter().copied().filter(has_room).collect();
        let bids = open.iter().filter_map(|arc| Some(bid_ppm(*arc, market.offers(*arc)[1]?)));
        let top_bid_ppm = bids.fold(0.0, f64::max);

        let mut exits = Vec::new();
        let mut entries = Vec::new();
        for index in open {
            let arc = network.arc(index);
            match market.offers(index) {
                [Some(offer), None] => {
                    exits.push(Gateway { node: arc.to, cost: price_ppm(&offer.send).into() });
                }
                [None, Some(offer)] => {
                    let cost = fee_ppm(arc) + top_bid_ppm - bid_ppm(index, offer);
                    entries.push(Gateway { node: arc.from, cost });
                }
                _ => {}
            }
        }
        Self { exits, entries, top_bid_ppm }
    }
}

/// A cache of each arc's risk for its smallest amount in `risk_steps`, filled on demand. For a
/// channel of whose balance nothing is known, the risk stays the same from plan to plan.
#[derive(Clone, Debug, Default)]
pub(crate) struct Risks {
    by_arc: Vec<f32>,
    /// The inputs that the risks were computed from.
    basis: Option<(Scorer, u64)>,
}

pub(crate) struct Search {
    /// The risk of each arc; NaN until it is needed.
    risks: Vec<f32>,
    caution_ppm: f64,
    /// The cost beyond which no bid pays for a route.
    limit_ppm: f64,
}

impl Search {
    /// Reuses the `earlier` risks of the arcs that have neither known bounds nor restrictions.
    pub(crate) fn new(market: &Market<'_>, earlier: Risks) -> Self {
        let is_valid = earlier.basis == Some((market.scorer, market.min_sat));
        let mut risks = if is_valid { earlier.by_arc } else { Vec::new() };
        risks.resize(market.network.graph.arcs().len(), f32::NAN);

        let known = market.beliefs.known_channels().filter_map(|id| market.network.forward_arc(id));
        let changed = known.flat_map(|arc| [arc, arc ^ 1]).chain(market.restricted());
        changed.for_each(|arc| risks[arc as usize] = f32::NAN);
        Self { risks, caution_ppm: 0.0, limit_ppm: 0.0 }
    }

    /// Returns the risks for the next search, without those that depend on this market.
    pub(crate) fn finish(mut self, market: &Market<'_>) -> Risks {
        market.restricted().for_each(|arc| self.risks[arc as usize] = f32::NAN);
        Risks { by_arc: self.risks, basis: Some((market.scorer, market.min_sat)) }
    }

    /// A link's fee plus the price of its risk, in ppm. The risk is computed on first use.
    fn cost(&mut self, market: &Market<'_>, link: &Link) -> f64 {
        let risk = &mut self.risks[link.arc as usize];
        if risk.is_nan() {
            *risk =
                risk_steps(market, link.arc).next().map_or(f32::INFINITY, |step| step.risk as f32);
        }
        link.ppm + self.caution_ppm * f64::from(*risk)
    }

    /// The arcs between non-members that are worth a place in the circulation.
    pub(crate) fn subgraph(&mut self, market: &Market<'_>, caution_ppm: f64) -> Vec<u32> {
        let network = market.network;
        market.banned.iter().for_each(|arc| self.risks[*arc as usize] = f32::INFINITY);

        let Gateways { exits, entries, top_bid_ppm } = Gateways::of(market);
        self.caution_ppm = caution_ppm;
        let bid_factor = if market.members.len() > 1 { POOLED_BID_FACTOR } else { 1.0 };
        self.limit_ppm = top_bid_ppm * bid_factor + 0.5;

        // Keep the best routes to each entry, and then the best routes from each exit.
        let mut kept = vec![false; network.graph.nodes()];
        let mut arcs = Vec::new();
        let directions = [
            (&exits, &entries, &network.leaving, &network.entering),
            (&entries, &exits, &network.entering, &network.leaving),
        ];
        for (roots, ends, onward, back) in directions {
            let tree = self.grow(market, roots, onward);
            for end in ends {
                let far_cost = |node: u32| tree.costs[node as usize] + end.cost;
                if far_cost(end.node) > self.limit_ppm {
                    continue;
                }

                kept[end.node as usize] = true;
                let last_links = &back[end.node as usize];
                for last in self.best(market, last_links, ROUTES_PER_OFFER, far_cost) {
                    let parent = |link: &Link| tree.parents[link.other as usize];
                    for link in std::iter::successors(Some(last), parent) {
                        arcs.push(link.arc);
                        kept[link.other as usize] = true;
                    }
                }
            }
        }

        // Channels between the kept nodes let the circulation combine those routes.
        let far_cost = |node: u32| if kept[node as usize] { 0.0 } else { f64::INFINITY };
        for node in (0..kept.len()).filter(|node| kept[*node]) {
            for links in [&network.leaving[node], &network.entering[node]] {
                let best = self.best(market, links, CHANNELS_PER_NODE, far_cost);
                arcs.extend(best.map(|link| link.arc));
            }
        }
        arcs.sort_unstable();
        arcs.dedup();
        arcs
    }

    /// The `count` cheapest of `links` within the cost limit. `far_cost` gives the cost that a
    /// link's other node adds. `links` must be sorted by fee.
    fn best(
        &mut self,
        market: &Market<'_>,
        links: &[Link],
        count: usize,
        far_cost: impl Fn(u32) -> f64,
    ) -> std::vec::IntoIter<Link> {
        let mut best: Vec<(f64, Link)> = Vec::new();
        let mut worst = self.limit_ppm;
        for link in links {
            if link.ppm > worst {
                break;
            }
            let far_cost = far_cost(link.other);
            let cost = if far_cost + link.ppm <= worst {
                far_cost + self.cost(market, link)
            } else {
                f64::INFINITY
            };
            if cost <= worst {
                best.insert(best.partition_point(|(other, _)| *other <= cost), (cost, *link));
                best.truncate(count);
                worst = best.get(count - 1).map_or(worst, |(cost, _)| *cost);
            }
        }
        best.into_iter().map(|(_, link)| link).collect::<Vec<_>>().into_iter()
    }

    /// Dijkstra's algorithm from all `roots` at once, over non-members and within the cost limit.
    fn grow(&mut self, market: &Market<'_>, roots: &[Gateway], links: &[Vec<Link>]) -> Tree {
        let mut costs = vec![f64::INFINITY; links.len()];
        let mut parents = vec![None; links.len()];

        // Floats that are not negative sort like their bits, which the heap can compare.
        let mut heap = BinaryHeap::new();
        for Gateway { node, cost } in roots.iter().filter(|root| root.cost <= self.limit_ppm) {
            costs[*node as usize] = cost.min(costs[*node as usize]);
            heap.push(Reverse((cost.to_bits(), *node)));
        }

        while let Some(Reverse((bits, node))) = heap.pop() {
            let here = f64::from_bits(bits);
            if here > costs[node as usize] {
                continue;
            }
            for link in &links[node as usize] {
                let other = link.other as usize;
                let min_cost = here + link.ppm;
                if min_cost > self.limit_ppm {
                    break;
                }
                if min_cost >= costs[other] || market.is_member[other] {
                    continue;
                }
                let cost = here + self.cost(market, link);
                if cost < costs[other] && cost <= self.limit_ppm {
                    costs[other] = cost;
                    parents[other] = Some(Link { other: node, ..*link });
                    heap.push(Reverse((cost.to_bits(), link.other)));
                }
            }
        }
        Tree { costs, parents }
    }
}
