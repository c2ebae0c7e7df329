//! Picks the non-members' channels that a circulation is solved on.
//!
//! Two shortest-path trees span the non-members: one grows from the offers to send, the other
//! backwards from the offers to receive. The nodes on each offer's best few routes are kept, and
//! the best channels among them.

use crate::market::{Market, Offer};
use crate::network::{Link, fee_ppm};
use debal_cycles::{Scorer, Tiers};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Routes kept for each offer.
const ROUTES: usize = 3;
/// Channels kept for each node and direction, besides those on the routes.
const CHANNELS: usize = 5;
/// The first amount that is hoped for beyond a channel's lower bound, and the largest.
const HOPED_SAT: [u64; 2] = [1_000_000, 6_000_000];
/// No channel is tried that is less likely to pass.
const UNLIKELY: f64 = 0.1;
/// Any non-member may be offline.
pub(crate) const ONLINE: f64 = debal_cycles::Cycle::ONLINE_PPM as f64 / 1e6;
/// A search treats all of a group's offers as one pool, in which one bid can pay for another's
/// route. It follows routes up to this multiple of the highest bid.
const POOLED: f64 = 1.5;
const NONE: u32 = u32::MAX;

/// The capacity tiers of an arc between non-members: rising amounts, each with its risk, -ln
/// probability.
pub(crate) fn steps(market: &Market<'_>, arc: u32) -> impl Iterator<Item = (u64, f64)> {
    let (room_sat, held_sat) = (market.room_sat(arc), market.held_sat(arc));
    let (bound, chance) = market.beliefs.chances(market.network.way(arc), market.now_s);
    let (low, open) = (bound.low_sat, bound.high_sat.saturating_sub(bound.low_sat));
    let near = (low + (open / 4).min(HOPED_SAT[0])).max(held_sat + 2 * market.least_sat);
    let ends = [low, near, low + (open / 5 * 3).min(HOPED_SAT[1])];
    // A failure costs the same HTLC whatever its amount, so it weighs more on a small channel.
    let most_sat = ends[2].saturating_sub(held_sat).min(room_sat).max(1);
    let weight = (HOPED_SAT[0] as f64 / most_sat as f64).sqrt().clamp(1.0, 4.0);
    let (least_sat, mut last_sat) = (market.least_sat, 0);
    ends.into_iter().filter_map(move |end| {
        let sat = end.saturating_sub(held_sat).min(room_sat);
        let chance = (sat >= least_sat && sat > last_sat).then(|| chance(held_sat + sat))?;
        last_sat = sat;
        (chance >= UNLIKELY).then(|| (sat, -(chance * ONLINE).ln() * weight))
    })
}

/// Shortest paths in one direction.
struct Tree {
    costs: Vec<f64>,
    /// By node: the arc towards the root, and the node at its other end.
    parents: Vec<(u32, u32)>,
}

/// By arc: the risk of its first step, once it was needed. For a channel without bounds it stays
/// the same from plan to plan.
#[derive(Clone, Debug, Default)]
pub(crate) struct Risks {
    by_arc: Vec<f32>,
    /// The inputs that they were computed from.
    basis: Option<(Scorer, u64)>,
}

pub(crate) struct Search {
    risks: Vec<f32>,
    caution_ppm: f64,
    limit_ppm: f64,
}

impl Search {
    pub(crate) fn new(market: &Market<'_>, earlier: Risks) -> Self {
        let is_valid = earlier.basis == Some((market.scorer, market.least_sat));
        let mut risks = if is_valid { earlier.by_arc } else { Vec::new() };
        risks.resize(market.network.map.arcs().len(), f32::NAN);
        let known =
            market.beliefs.known_channels().filter_map(|id| market.network.number((id, false)));
        let changed = known.flat_map(|arc| [arc, arc ^ 1]).chain(market.restricted());
        changed.for_each(|arc| risks[arc as usize] = f32::NAN);
        Self { risks, caution_ppm: 0.0, limit_ppm: 0.0 }
    }

    pub(crate) fn finish(mut self, market: &Market<'_>) -> Risks {
        market.restricted().for_each(|arc| self.risks[arc as usize] = f32::NAN);
        Risks { by_arc: self.risks, basis: Some((market.scorer, market.least_sat)) }
    }

    fn cost(&mut self, market: &Market<'_>, link: &Link) -> f64 {
        let risk = &mut self.risks[link.arc as usize];
        if risk.is_nan() {
            *risk = steps(market, link.arc).next().map_or(f32::INFINITY, |(_, risk)| risk as f32);
        }
        link.ppm + self.caution_ppm * f64::from(*risk)
    }

    /// The arcs between non-members that are worth a place in the circulation.
    pub(crate) fn subgraph(&mut self, market: &Market<'_>, caution_ppm: f64) -> Vec<u32> {
        let network = market.network;
        market.banned.iter().for_each(|arc| self.risks[*arc as usize] = f32::INFINITY);
        let price =
            |tiers: &Tiers| tiers.iter().next().map_or(0.0, |tier| f64::from(tier.price_ppm));
        let open =
            || market.offered.iter().copied().filter(|it| market.room_sat(*it) >= market.least_sat);
        let bid = |node: u32, offer: &Offer| {
            market.value_ppm(node, offer.receive.iter().next().map_or(0, |it| it.price_ppm))
        };
        let bids = open().filter_map(|arc| Some(bid(network.arc(arc).to, market.offers(arc)[1]?)));
        let top_ppm = bids.fold(0.0, f64::max);
        self.caution_ppm = caution_ppm;
        self.limit_ppm = top_ppm * if market.members.len() > 1 { POOLED } else { 1.0 } + 0.5;
        // The points at which routes leave and re-enter the group, with their costs.
        let (mut exits, mut entries) = (Vec::new(), Vec::new());
        for number in open() {
            let arc = network.arc(number);
            match market.offers(number) {
                [Some(offer), None] => exits.push((arc.to, price(&offer.send))),
                [None, Some(offer)] => {
                    entries.push((arc.from, fee_ppm(arc) + top_ppm - bid(arc.to, offer)))
                }
                _ => {}
            }
        }
        let (mut kept, mut arcs) = (vec![false; network.map.nodes()], Vec::new());
        let ways = [
            (&exits, &entries, &network.leaving, &network.entering),
            (&entries, &exits, &network.entering, &network.leaving),
        ];
        for (roots, ends, onward, back) in ways {
            let tree = self.grow(market, roots, onward);
            for (end, cost) in ends
                .iter()
                .filter(|(end, cost)| tree.costs[*end as usize] + cost <= self.limit_ppm)
                .collect::<Vec<_>>()
            {
                kept[*end as usize] = true;
                let before = |node: u32| tree.costs[node as usize] + cost;
                for link in self.best(market, &back[*end as usize], ROUTES, before) {
                    let mut step = (link.arc, link.other);
                    while step.0 != NONE {
                        arcs.push(step.0);
                        kept[step.1 as usize] = true;
                        step = tree.parents[step.1 as usize];
                    }
                }
            }
        }
        let before = |node: u32| if kept[node as usize] { 0.0 } else { f64::INFINITY };
        for node in (0..kept.len()).filter(|node| kept[*node]) {
            for links in [&network.leaving[node], &network.entering[node]] {
                arcs.extend(self.best(market, links, CHANNELS, before).map(|link| link.arc));
            }
        }
        arcs.sort_unstable();
        arcs.dedup();
        arcs
    }

    /// The `count` links that cost least within the limit, with `before` added at their far end.
    fn best(
        &mut self,
        market: &Market<'_>,
        links: &[Link],
        count: usize,
        before: impl Fn(u32) -> f64,
    ) -> std::vec::IntoIter<Link> {
        let (mut best, mut worst): (Vec<(f64, Link)>, f64) = (Vec::new(), self.limit_ppm);
        for link in links {
            if link.ppm > worst {
                break;
            }
            let before = before(link.other);
            let cost = if before + link.ppm <= worst {
                before + self.cost(market, link)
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

    fn grow(&mut self, market: &Market<'_>, roots: &[(u32, f64)], links: &[Vec<Link>]) -> Tree {
        let mut costs = vec![f64::INFINITY; links.len()];
        let mut parents = vec![(NONE, NONE); links.len()];
        // Costs are not negative, so their bits have their order.
        let mut heap = BinaryHeap::new();
        for (node, cost) in roots.iter().filter(|(_, cost)| *cost <= self.limit_ppm) {
            costs[*node as usize] = cost.min(costs[*node as usize]);
            heap.push(Reverse((cost.to_bits(), *node)));
        }
        while let Some(Reverse((bits, node))) = heap.pop() {
            let here = f64::from_bits(bits);
            if here > costs[node as usize] {
                continue;
            }
            for link in &links[node as usize] {
                let (other, least) = (link.other as usize, here + link.ppm);
                if least > self.limit_ppm {
                    break;
                }
                if least >= costs[other] || market.is_member[other] {
                    continue;
                }
                let cost = here + self.cost(market, link);
                if cost < costs[other] && cost <= self.limit_ppm {
                    (costs[other], parents[other]) = (cost, (link.arc, node));
                    heap.push(Reverse((cost.to_bits(), link.other)));
                }
            }
        }
        Tree { costs, parents }
    }
}
