//! Ranks nodes as new peers, by the public fee rates of their channels.

use debal_rebalance::search::graph::Edge;
use debal_types::NodeKey;
use std::collections::{BTreeSet, HashMap};
use std::ops::RangeInclusive;

const CHANNELS_MIN: usize = 5;
const CAPACITY_MIN_SAT: u64 = 20_000_000;
/// A candidate's price is clamped to this range. Anybody can announce any rate, but few fees are
/// actually paid outside it.
const PRICE_PPM: RangeInclusive<u64> = 50..=2_500;

/// A possible peer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Candidate {
    pub(crate) key: NodeKey,
    /// The median rate that others charge towards it, weighted by capacity.
    pub(crate) price_ppm: u64,
    /// The median of its own rates, which payments towards us would pay.
    pub(crate) own_rate_ppm: f64,
    pub(crate) channels: usize,
    pub(crate) median_channel_sat: u64,
    /// The score: (price - own rate / 2) × √channels.
    pub(crate) margin: f64,
}

/// A channel, seen from one of its ends.
struct Link {
    capacity_sat: u64,
    towards_ppm: u64,
    own_ppm: u64,
}

fn median(values: impl Iterator<Item = u64>) -> f64 {
    let mut values: Vec<u64> = values.collect();
    values.sort_unstable();
    let at = |index: usize| values.get(index).map_or(0.0, |value| *value as f64);
    (at(values.len().saturating_sub(1) / 2) + at(values.len() / 2)) / 2.0
}

fn candidate(key: NodeKey, mut links: Vec<Link>) -> Option<Candidate> {
    let capacity_sat = links.iter().map(|link| link.capacity_sat).fold(0, u64::saturating_add);
    if links.len() < CHANNELS_MIN || capacity_sat < CAPACITY_MIN_SAT {
        return None;
    }

    links.sort_by_key(|link| link.towards_ppm);
    let mut below_sat = 0_u64;
    let weighted_median = links.iter().find(|link| {
        below_sat = below_sat.saturating_add(link.capacity_sat);
        below_sat >= capacity_sat.div_ceil(2)
    })?;

    let price_ppm = weighted_median.towards_ppm.clamp(*PRICE_PPM.start(), *PRICE_PPM.end());
    let own_rate_ppm = median(links.iter().map(|link| link.own_ppm));
    Some(Candidate {
        key,
        price_ppm,
        own_rate_ppm,
        channels: links.len(),
        median_channel_sat: median(links.iter().map(|link| link.capacity_sat)) as u64,
        margin: (price_ppm as f64 - own_rate_ppm / 2.0) * (links.len() as f64).sqrt(),
    })
}

/// The nodes other than `known` that are large enough, the best first. A channel counts if it is
/// enabled both ways, and its other end has a second channel over which payments can continue.
pub(crate) fn rank(edges: &[Edge], known: &BTreeSet<NodeKey>) -> Vec<Candidate> {
    let rates = |edge: &Edge| {
        edge.policies
            .map(|policy| policy.filter(|policy| !policy.disabled).map(|policy| policy.ppm))
    };
    let mut degrees = HashMap::<&NodeKey, usize>::new();
    for edge in edges.iter().filter(|edge| rates(edge) != [None, None]) {
        edge.ends.iter().for_each(|end| *degrees.entry(end).or_default() += 1);
    }

    let mut links = HashMap::<NodeKey, Vec<Link>>::new();
    for edge in edges.iter().filter(|edge| edge.ends.iter().all(|end| degrees.get(end) > Some(&1)))
    {
        let [Some(first_ppm), Some(second_ppm)] = rates(edge) else { continue };
        let sides = [(first_ppm, second_ppm), (second_ppm, first_ppm)];
        for (end, (own_ppm, towards_ppm)) in edge.ends.into_iter().zip(sides) {
            let link = Link { capacity_sat: edge.capacity_sat, towards_ppm, own_ppm };
            links.entry(end).or_default().push(link);
        }
    }

    let others = links.into_iter().filter(|(key, _)| !known.contains(key));
    let mut ranked: Vec<Candidate> =
        others.filter_map(|(key, links)| candidate(key, links)).collect();
    ranked.retain(|candidate| candidate.margin > 0.0);
    ranked.sort_by(|one, other| other.margin.total_cmp(&one.margin).then(one.key.cmp(&other.key)));
    ranked
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_rebalance::search::graph::Policy;

    /// A node with a channel to each of the nodes 100 and up, which charge `towards_ppm`.
    fn star(node: u8, own_ppm: u64, towards_ppm: &[u64]) -> Vec<Edge> {
        let policy = |ppm| Some(Policy { ppm, ..Policy::default() });
        let edge = |(other, ppm): (u8, &u64)| Edge {
            id: 0,
            capacity_sat: 5_000_000,
            ends: [NodeKey([node; 33]), NodeKey([other; 33])],
            policies: [policy(own_ppm), policy(*ppm)],
        };
        (100..).zip(towards_ppm).map(edge).collect()
    }

    #[test]
    fn peers_rank_by_their_price_less_half_their_own_rate() {
        let mut edges = [
            star(1, 200, &[1, 400, 500, 600, 9_000]),
            star(2, 0, &[80_000; 5]),
            star(3, 0, &[900; 5]),
            star(4, 0, &[900; 4]),
        ]
        .concat();
        // The weight of one large channel decides the price.
        edges[3].capacity_sat = 50_000_000;
        let ranked = rank(&edges, &[NodeKey([3; 33])].into());
        let found: Vec<_> = ranked.iter().map(|peer| (peer.key.0[0], peer.price_ppm)).collect();
        assert_eq!(found, [(2, 2_500), (1, 600)]);
        assert_eq!(ranked[1].margin, 500.0 * 5_f64.sqrt());
        edges[5].policies[1] = Some(Policy { disabled: true, ..Policy::default() });
        assert_eq!(rank(&edges, &[NodeKey([3; 33])].into()).len(), 1);
    }
}
