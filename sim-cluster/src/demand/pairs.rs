//! Draws the payer and the recipient of each payment, without regard to balances.
//!
//! Payments within triples of nodes form a circulation on average, so rebalancing can sustain them
//! indefinitely. One-directional payments (the DAG share) all follow one order of the nodes, so no
//! cycle can return their funds.

use crate::random::{self, Weighted};
use clap::ValueEnum;
use debal_plan::topology::Graph;
use rand::RngExt;
use rand::seq::SliceRandom;
use serde::{Deserialize, Serialize};

/// A *relation* is a set of nodes that pay each other: a triple, or a one-directional pair. For
/// each node of the graph, at most this many relations of each kind are drawn.
const MAX_RELATIONS_PER_NODE: usize = 8;
/// There is at most one triple for this many ordered pairs of nodes, so that a tenth of the pairs
/// are used. With more, most pairs of a small network would pay in both directions, and no channel
/// would drain. Above about 250 nodes, [`MAX_RELATIONS_PER_NODE`] is the tighter limit.
const PAIRS_PER_RELATION: usize = 30;
const MIN_RELATIONS: usize = 3;
/// The shape of the Pareto distribution of weights, with which a few relations dominate.
const WEIGHT_SHAPE: f64 = 1.2;

/// The pattern of the payments that are not one-directional.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Pattern {
    /// Random triples a -> b -> c -> a with heavy-tailed weights, ends drawn by the square root of
    /// node capacity.
    Drift,
    /// Uniform random pairs; rebalancing barely matters under it.
    Uniform,
}

/// The weighted triples and one-directional pairs of a run.
pub(crate) struct Pairs {
    nodes: usize,
    triples: Vec<[usize; 3]>,
    triple_weights: Weighted,
    one_way: Vec<(usize, usize)>,
    one_way_weights: Weighted,
    dag_share: f64,
}

impl Pairs {
    /// Draws the triples and pairs. Fails if the graph has too few nodes for the pattern.
    pub fn draw(
        graph: &Graph,
        pattern: Pattern,
        dag_share: f64,
        seed: u64,
    ) -> Result<Self, String> {
        let nodes = graph.nodes.len();
        let needed = if pattern == Pattern::Drift { 3 } else { 2 };
        if nodes < needed {
            return Err(format!(
                "this demand needs at least {needed} nodes, the graph has {nodes}"
            ));
        }

        let roots = graph.node_capacities_sat().into_iter().map(|sat| (sat as f64).sqrt());
        let by_capacity = Weighted::new(roots);
        let sparse_limit = nodes.saturating_mul(nodes - 1) / PAIRS_PER_RELATION;
        let count =
            nodes.saturating_mul(MAX_RELATIONS_PER_NODE).min(sparse_limit).max(MIN_RELATIONS);

        let mut rng = random::stream(seed, "triples", 0);
        let triples: Vec<[usize; 3]> = match pattern {
            Pattern::Drift => (0..count).map(|_| distinct(&by_capacity, nodes, &mut rng)).collect(),
            Pattern::Uniform => Vec::new(),
        };
        let triple_weights =
            Weighted::new(triples.iter().map(|_| random::pareto(&mut rng, WEIGHT_SHAPE)));

        let mut rng = random::stream(seed, "chain", 0);
        let mut rank: Vec<usize> = (0..nodes).collect();
        rank.shuffle(&mut rng);
        let one_way: Vec<(usize, usize)> = (0..count)
            .map(|_| {
                let [a, b]: [usize; 2] = distinct(&by_capacity, nodes, &mut rng);
                if rank[a] < rank[b] { (a, b) } else { (b, a) }
            })
            .collect();
        let one_way_weights =
            Weighted::new(one_way.iter().map(|_| random::pareto(&mut rng, WEIGHT_SHAPE)));

        Ok(Self { nodes, triples, triple_weights, one_way, one_way_weights, dag_share })
    }

    /// The payer and the recipient of the next payment.
    pub fn next(&self, rng: &mut impl RngExt) -> (usize, usize) {
        if rng.random::<f64>() < self.dag_share {
            let pair = self.one_way_weights.draw(rng).and_then(|index| self.one_way.get(index));
            return pair.copied().unwrap_or((0, 1));
        }

        let triple = self.triple_weights.draw(rng).and_then(|index| self.triples.get(index));
        match triple {
            Some(triple) => {
                let leg = rng.random_range(0..3);
                (triple[leg], triple[(leg + 1) % 3])
            }
            None => {
                let from = rng.random_range(0..self.nodes);
                // Draw from the other nodes, by skipping over the payer.
                let to = rng.random_range(0..self.nodes - 1);
                (from, if to >= from { to + 1 } else { to })
            }
        }
    }
}

/// Draws `N` distinct nodes by weight. After 1,000 draws the rest are taken in order, so that one
/// huge node cannot cause an endless loop.
fn distinct<const N: usize>(weights: &Weighted, nodes: usize, rng: &mut impl RngExt) -> [usize; N] {
    let mut chosen: Vec<usize> = Vec::with_capacity(N);
    for _ in 0..1_000 {
        if chosen.len() == N {
            break;
        }
        if let Some(node) = weights.draw(rng).filter(|node| !chosen.contains(node)) {
            chosen.push(node);
        }
    }
    let rest: Vec<usize> = (0..nodes).filter(|node| !chosen.contains(node)).collect();
    let mut all = chosen.into_iter().chain(rest);
    std::array::from_fn(|_| all.next().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_plan::topology::embedded;

    /// Each node's received less its sent payments, after `count` draws.
    fn net(dag_share: f64, pattern: Pattern, count: i32) -> Vec<i32> {
        let graph = embedded().unwrap();
        let pairs = Pairs::draw(&graph, pattern, dag_share, 11).unwrap();
        let mut rng = random::stream(11, "test", 0);
        let mut net = vec![0; graph.nodes.len()];
        for _ in 0..count {
            let (from, to) = pairs.next(&mut rng);
            net[from] -= 1;
            net[to] += 1;
        }
        net
    }

    #[test]
    fn drift_demand_is_a_circulation_and_the_dag_share_is_not() {
        let largest = |net: Vec<i32>| net.into_iter().map(i32::abs).max().unwrap();
        assert!(largest(net(0.0, Pattern::Drift, 30_000)) < 600);
        assert!(largest(net(1.0, Pattern::Drift, 30_000)) > 3_000);
    }

    #[test]
    fn the_dag_share_has_no_circle() {
        let graph = embedded().unwrap();
        let pairs = Pairs::draw(&graph, Pattern::Uniform, 1.0, 3).unwrap();
        for (a, b) in &pairs.one_way {
            assert!(!pairs.one_way.contains(&(*b, *a)), "{a} {b}");
        }
    }

    #[test]
    fn a_small_network_has_few_triples_so_that_demand_has_a_direction() {
        let pairs = Pairs::draw(&embedded().unwrap(), Pattern::Drift, 0.0, 3).unwrap();
        assert_eq!((pairs.triples.len(), pairs.one_way.len()), (4, 4));
    }

    #[test]
    fn a_graph_too_small_for_triples_is_refused() {
        let piece = debal_plan::topology::cut(&embedded().unwrap(), 2, 1).unwrap();
        assert!(Pairs::draw(&piece, Pattern::Drift, 0.0, 1).is_err());
        assert!(Pairs::draw(&piece, Pattern::Uniform, 0.0, 1).is_ok());
    }
}
