//! Scores the balance model on real balances. Some nodes set `max_htlc` by their balance, and so
//! reveal it in the public graph; the model does not see their limits.
//!
//! These balances are a test set. Nothing may be trained or tuned on them.

use crate::train::Error;
use debal_learn::gnn::balances::score::{TESTED_SHARES, log_loss};
use debal_learn::gnn::balances::{BalanceModel, Bimodal, KnownBounds, Topology};
use debal_learn::gnn::{Channel, Fee, Graph};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The limit that replaces a revealing one: lnd's default.
const USUAL_LIMIT: f64 = 0.99;
/// The other nodes' balances are known in as many buckets as a group's summaries have.
const BUCKETS: f64 = 20.0;
/// The share of a node's channels with other candidates that must add up, in each round of
/// elimination. It starts low, because the first rounds still count false candidates.
const AGREEMENTS: [f64; 6] = [0.4, 0.5, 0.6, 0.7, 0.7, 0.7];

#[derive(Debug, Serialize)]
pub(crate) struct Scores {
    pub(crate) nodes: usize,
    pub(crate) channels: usize,
    pub(crate) log_loss: LogLoss,
}

/// Means over channels and [`TESTED_SHARES`], in nats.
#[derive(Debug, Default, Serialize)]
pub(crate) struct LogLoss {
    pub(crate) gnn: f64,
    pub(crate) gnn_without_bounds: f64,
    pub(crate) dearer_empty: f64,
    pub(crate) fixed: f64,
}

/// A channel that is enabled both ways and has no parallel one.
struct Single {
    /// The channel's position among the routable ones.
    position: usize,
    ends: [usize; 2],
    /// Each end's `max_htlc` as a share of the capacity.
    limits: [f64; 2],
}

/// By node: the limit that it announces for a full channel.
type Scales = BTreeMap<usize, f64>;

/// A revealed balance.
struct Label {
    position: usize,
    ends: [usize; 2],
    /// The share of the first end.
    share: f64,
    revealed_by: usize,
}

/// The channels that the agent gives to the GNN.
pub(super) fn routable(graph: &debal_plan::topology::Graph) -> Vec<&debal_plan::topology::Channel> {
    let mut channels: Vec<_> = graph.channels.iter().collect();
    channels.retain(|channel| channel.policies.iter().any(|policy| !policy.disabled));
    let mut degrees = vec![0; graph.nodes.len()];
    channels.iter().flat_map(|channel| channel.ends).for_each(|end| degrees[end] += 1);
    channels.retain(|channel| channel.ends.iter().all(|end| degrees[*end] > 1));
    channels
}

fn singles(channels: &[&debal_plan::topology::Channel]) -> Vec<Single> {
    let pair = |[first, second]: [usize; 2]| (first.min(second), first.max(second));
    let mut counts: BTreeMap<(usize, usize), usize> = BTreeMap::new();
    channels.iter().for_each(|channel| *counts.entry(pair(channel.ends)).or_default() += 1);
    let mut singles = Vec::new();
    for (position, channel) in channels.iter().enumerate() {
        if channel.enabled_both_ways() && counts[&pair(channel.ends)] == 1 {
            let capacity_msat = channel.capacity_msat().max(1) as f64;
            let limits =
                channel.policies.map(|policy| (policy.max_msat as f64 / capacity_msat).min(1.0));
            singles.push(Single { position, ends: channel.ends, limits });
        }
    }
    singles
}

/// The nodes with ten or more channels and many different limits.
fn candidates(singles: &[Single]) -> Scales {
    let mut by_node: BTreeMap<usize, Vec<f64>> = BTreeMap::new();
    for (end, limit) in singles.iter().flat_map(|single| single.ends.into_iter().zip(single.limits))
    {
        by_node.entry(end).or_default().push(limit);
    }
    let mut scales = Scales::new();
    for (node, mut limits) in by_node {
        let count = limits.len();
        let percents: BTreeSet<u32> =
            limits.iter().map(|limit| (100.0 * limit).round_ties_even() as u32).collect();
        let unlimited = limits.iter().filter(|limit| **limit > 0.97).count();
        if count >= 10 && 2 * percents.len() >= count.min(24) && 2 * unlimited < count {
            limits.sort_by(f64::total_cmp);
            let rank = 0.95 * (count - 1) as f64;
            let [below, above] = [rank.floor(), rank.ceil()].map(|rank| limits[rank as usize]);
            scales.insert(node, (below + (above - below) * rank.fract()).max(0.3));
        }
    }
    scales
}

/// The share that each end of a channel announces, if it is among `scales`.
fn announced(single: &Single, scales: &Scales) -> [Option<f64>; 2] {
    [0, 1].map(|side| Some((single.limits[side] / scales.get(&single.ends[side])?).min(1.0)))
}

/// The candidates whose shares add up to the capacity in four or more channels with each other.
fn revealing_nodes(singles: &[Single]) -> Scales {
    let candidates = candidates(singles);
    let mut found = candidates.clone();
    for needed in AGREEMENTS {
        let mut checks: BTreeMap<usize, Vec<bool>> = BTreeMap::new();
        for single in singles {
            let [Some(first), Some(second)] = announced(single, &candidates) else { continue };
            for side in (0..2).filter(|side| found.contains_key(&single.ends[1 - side])) {
                checks
                    .entry(single.ends[side])
                    .or_default()
                    .push((first + second - 1.0).abs() < 0.1);
            }
        }
        checks.retain(|_, checks| {
            let agreeing = checks.iter().filter(|agrees| **agrees).count();
            checks.len() >= 4 && agreeing as f64 / checks.len() as f64 >= needed
        });
        found = checks.keys().map(|node| (*node, candidates[node])).collect();
    }
    found
}

fn label(single: &Single, scales: &Scales) -> Option<Label> {
    // Of two shares, the smaller one depends less on its node's scale.
    let (side, share) = match announced(single, scales) {
        [Some(first), Some(second)] if second < first => (1, 1.0 - second),
        [Some(first), _] => (0, first),
        [None, second] => (1, 1.0 - second?),
    };
    let Single { position, ends, .. } = *single;
    Some(Label { position, ends, share, revealed_by: ends[side] })
}

/// The model's inputs, without the limits of the `hidden` nodes.
pub(super) fn topology(
    nodes: usize,
    channels: &[&debal_plan::topology::Channel],
    hidden: &Scales,
) -> Result<Topology, Error> {
    let mut inputs = Vec::new();
    let mut limits = Vec::new();
    for channel in channels {
        let capacity_msat = channel.capacity_msat();
        let policies = channel.policies.map(|policy| (!policy.disabled).then_some(policy));
        let fees = policies.map(|policy| {
            policy.map(|policy| Fee { base_msat: policy.base_msat, ppm: policy.ppm })
        });
        inputs.push(Channel { ends: channel.ends.map(|end| end as u32), capacity_msat, fees });
        limits.push([0, 1].map(|side| {
            if hidden.contains_key(&channel.ends[side]) {
                (USUAL_LIMIT * capacity_msat as f64) as u64
            } else {
                policies[side].map_or(u64::MAX, |policy| policy.max_msat)
            }
        }));
    }
    let graph =
        Graph::new(nodes as u32, inputs).map_err(|error| Error::Usage(error.to_string()))?;
    Ok(Topology::new(graph, &limits))
}

/// A balance as a summary publishes it.
pub(super) fn bucket(position: usize, share: f64) -> KnownBounds {
    let low = (share * BUCKETS).floor().min(BUCKETS - 1.0) / BUCKETS;
    KnownBounds::new(position, low as f32, (low + 1.0 / BUCKETS) as f32)
}

/// Predicts each revealing node's channels, with and without those of the other such nodes.
pub(crate) fn evaluate(
    model: &BalanceModel,
    graph: &debal_plan::topology::Graph,
) -> Result<Scores, Error> {
    let channels = routable(graph);
    let singles = singles(&channels);
    let scales = revealing_nodes(&singles);
    let labels: Vec<Label> = singles.iter().filter_map(|single| label(single, &scales)).collect();
    if labels.is_empty() {
        let text =
            "no node of this graph reveals its balances by max_htlc; use a whole mainnet graph";
        return Err(Error::Usage(text.to_owned()));
    }
    let topology = topology(graph.nodes.len(), &channels, &scales)?;
    let without_bounds = model.predict(&topology, &[]);
    let mut losses = LogLoss::default();
    for node in scales.keys() {
        let others = labels.iter().filter(|label| !label.ends.contains(node));
        let known: Vec<KnownBounds> =
            others.map(|label| bucket(label.position, label.share)).collect();
        let with_bounds = model.predict(&topology, &known);
        for label in labels.iter().filter(|label| label.revealed_by == *node) {
            let part = |below: &dyn Fn(f64) -> f64| {
                log_loss(TESTED_SHARES.map(below), label.share) / labels.len() as f64
            };
            let [first, second] = channels[label.position].policies.map(|policy| policy.ppm);
            let rule = Bimodal::dearer_side_empty(first.cmp(&second));
            losses.gnn += part(&|share| with_bounds[label.position].below(share));
            losses.gnn_without_bounds += part(&|share| without_bounds[label.position].below(share));
            losses.dearer_empty += part(&|share| rule.below(share));
            losses.fixed += part(&|share| Bimodal::EVEN.below(share));
        }
    }
    Ok(Scores { nodes: scales.len(), channels: labels.len(), log_loss: losses })
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_plan::topology::random::{beta, stream};

    #[test]
    fn revealing_nodes_are_found_and_their_limits_are_hidden_from_the_model() {
        let model = BalanceModel::shipped().unwrap();
        let mut graph = crate::train::group::world::generated(600).unwrap();
        assert!(evaluate(&model, &graph).unwrap_err().to_string().contains("no node"));

        let peers = graph.neighbours(debal_plan::topology::Channel::enabled_both_ways);
        let rng = &mut stream(1, "revealed", 0);
        for channel in &mut graph.channels {
            let share = beta(rng, 0.4);
            let capacity_msat = channel.capacity_msat() as f64;
            for (side, held) in [share, 1.0 - share].into_iter().enumerate() {
                if peers[channel.ends[side]].len() >= 20 {
                    channel.policies[side].max_msat = (0.9 * held * capacity_msat) as u64;
                }
            }
        }
        let hubs = peers.iter().filter(|peers| peers.len() >= 20).count();
        let scores = evaluate(&model, &graph).unwrap();
        assert!(hubs / 2 < scores.nodes && scores.nodes <= hubs, "{hubs} {scores:?}");
        // These balances ignore fees, so only a leak could beat the fixed prior.
        assert!(scores.log_loss.gnn > scores.log_loss.fixed - 0.05, "{scores:?}");
        assert!(scores.log_loss.dearer_empty > scores.log_loss.fixed, "{scores:?}");
    }
}
