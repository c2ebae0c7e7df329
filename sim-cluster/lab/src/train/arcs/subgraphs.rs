//! Scores the balance model on small subgraphs of a real graph, with random balances.

use super::announced::{bucket_bounds, routable_channels, topology};
use crate::train::Error;
use crate::train::stats::Row;
use debal_learn::gnn::balances::score::{TESTED_SHARES, log_loss};
use debal_learn::gnn::balances::{BalanceModel, Bimodal, Topology};
use debal_plan::topology::balances::StartingBalances;
use debal_plan::topology::random::stream;
use rand::RngExt;
use std::collections::BTreeMap;

const NODE_COUNTS: [usize; 3] = [12, 20, 50];
/// Each sample has its own random members and balances.
const SAMPLES_PER_SUBGRAPH: usize = 50;
/// The probability that a node is a member, whose balances the model knows.
const MEMBER_PROBABILITY: f64 = 0.2;
/// The names of the three predictors that are compared: the model, and two baselines.
const PRIORS: [&str; 3] = ["GNN", "dearer side empty", "fixed prior"];

/// Decides which end of a channel is the emptier one.
#[derive(Clone, Copy)]
pub(crate) enum BalanceDistribution {
    /// The dearer one, in four of five channels.
    Mainnet,
    /// Either one, with equal probability.
    IgnoresFees,
}

impl BalanceDistribution {
    pub(crate) const ALL: [Self; 2] = [Self::Mainnet, Self::IgnoresFees];

    /// The name of the column in an evaluation.
    pub(crate) const fn metric(self) -> &'static str {
        match self {
            Self::Mainnet => "like_mainnet",
            Self::IgnoresFees => "ignoring_fees",
        }
    }

    /// Draws the share that a channel's first end holds. `rule` gives the probability that this end
    /// is the emptier one, given the channel's fees.
    fn share(self, rule: Bimodal, rng: &mut impl RngExt) -> f64 {
        let share = StartingBalances::Bimodal.share(rng);
        match self {
            Self::Mainnet if rng.random_bool(rule.below(0.5)) => share.min(1.0 - share),
            Self::Mainnet => share.max(1.0 - share),
            Self::IgnoresFees => share,
        }
    }
}

/// The mean loss of each of [`PRIORS`] on the channels between non-members, if there are any.
fn losses(
    model: &BalanceModel,
    subgraph: &Topology,
    distribution: BalanceDistribution,
    seed: u64,
) -> Option<[f64; 3]> {
    let rng = &mut stream(seed, "balances of a piece", 0);
    let graph = subgraph.graph();
    let mut sums = [0.0; PRIORS.len()];
    let mut count = 0;

    for _ in 0..SAMPLES_PER_SUBGRAPH {
        let is_member: Vec<bool> =
            (0..graph.nodes()).map(|_| rng.random_bool(MEMBER_PROBABILITY)).collect();
        let mut known = Vec::new();
        let mut hidden = Vec::new();
        for (position, channel) in graph.channels().iter().enumerate() {
            let rule = match channel.fees {
                [Some(own), Some(other)] => Bimodal::dearer_side_empty(own.ppm.cmp(&other.ppm)),
                _ => Bimodal::EVEN,
            };
            let share = distribution.share(rule, rng);
            if channel.ends.iter().any(|end| is_member[*end as usize]) {
                known.push(bucket_bounds(position, share));
            } else {
                hidden.push((position, rule, share));
            }
        }

        let predicted = model.predict(subgraph, &known);
        for (position, rule, share) in hidden {
            let estimates = [
                TESTED_SHARES.map(|tested| predicted[position].below(tested)),
                TESTED_SHARES.map(|tested| rule.below(tested)),
                TESTED_SHARES.map(|tested| Bimodal::EVEN.below(tested)),
            ];
            for (sum, below) in sums.iter_mut().zip(estimates) {
                *sum += log_loss(below, share);
            }
            count += 1;
        }
    }
    (count > 0).then(|| sums.map(|sum| sum / f64::from(count)))
}

/// Returns a row for each of `PRIORS` and each of `NODE_COUNTS` that the graph is large enough for.
/// Each seed cuts one subgraph.
pub(crate) fn evaluate(
    model: &BalanceModel,
    graph: &debal_plan::topology::Graph,
    seeds: u64,
) -> Result<Vec<Row>, Error> {
    let mut all_rows = Vec::new();
    for size in
        NODE_COUNTS.into_iter().filter(|size| *size <= graph.nodes.len().max(NODE_COUNTS[0]))
    {
        let mut rows = PRIORS.map(|prior| Row::new(format!("{size} nodes: {prior}")));
        for seed in 0..seeds {
            let subgraph = debal_plan::topology::cut(graph, size, seed).map_err(Error::Usage)?;
            let subgraph = topology(size, &routable_channels(&subgraph), &BTreeMap::new())?;
            for distribution in BalanceDistribution::ALL {
                let losses = losses(model, &subgraph, distribution, seed).into_iter().flatten();
                for (row, loss) in rows.iter_mut().zip(losses) {
                    row.push(distribution.metric(), loss);
                }
            }
        }
        all_rows.extend(rows);
    }
    Ok(all_rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn on_twelve_real_nodes_the_model_uses_fees_and_risks_less_than_the_rule() {
        let model = BalanceModel::shipped().unwrap();
        let rows = evaluate(&model, &debal_plan::topology::embedded().unwrap(), 5).unwrap();
        let means = |distribution: BalanceDistribution| {
            [0, 1, 2].map(|row| rows[row].interval(distribution.metric()).unwrap().0)
        };

        let [gnn, rule, fixed] = means(BalanceDistribution::Mainnet);
        assert!(gnn < rule + 0.02 && gnn < fixed - 0.08, "{gnn} {rule} {fixed}");

        let [gnn, rule, fixed] = means(BalanceDistribution::IgnoresFees);
        assert!(fixed < gnn && gnn < rule, "{gnn} {rule} {fixed}");
    }
}
