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

/// lnd's default `max_htlc` as a share of the capacity. The model sees it in place of a limit that
/// reveals a balance.
const DEFAULT_LIMIT_SHARE: f64 = 0.99;
/// The model is given the other nodes' balances as ranges: a capacity is divided into this many
/// equal buckets, as in a group's summaries.
const BUCKETS: f64 = 20.0;
/// In a channel between two revealing nodes, the announced shares add up to one. Each round keeps a
/// candidate if that holds for at least this share of its channels with the nodes kept so far. The
/// threshold starts low, because the first rounds still count false candidates.
const MIN_AGREEMENT_BY_ROUND: [f64; 6] = [0.4, 0.5, 0.6, 0.7, 0.7, 0.7];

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
    /// The baseline which assumes that the side with the higher fee rate is the emptier one.
    pub(crate) dearer_empty: f64,
    /// The baseline that predicts the same distribution for every channel.
    pub(crate) fixed: f64,
}

/// A channel that is enabled both ways and has no parallel one.
struct SingleChannel {
    /// The channel's position among the routable ones.
    position: usize,
    ends: [usize; 2],
    /// Each end's `max_htlc` as a share of the capacity.
    limits: [f64; 2],
}

/// For each node, the `max_htlc` that it announces for a full channel, as a share of the capacity.
type FullLimits = BTreeMap<usize, f64>;

/// A revealed balance.
struct Label {
    position: usize,
    ends: [usize; 2],
    /// The first end's balance, as a share of the capacity.
    share: f64,
    revealed_by: usize,
}

/// The channels that the agent gives to the GNN: those with an enabled direction, except the only
/// channel of a node.
pub(super) fn routable_channels(
    graph: &debal_plan::topology::Graph,
) -> Vec<&debal_plan::topology::Channel> {
    let mut channels: Vec<_> = graph.channels.iter().collect();
    channels.retain(|channel| channel.policies.iter().any(|policy| !policy.disabled));

    let mut degrees = vec![0; graph.nodes.len()];
    for end in channels.iter().flat_map(|channel| channel.ends) {
        degrees[end] += 1;
    }
    channels.retain(|channel| channel.ends.iter().all(|end| degrees[*end] > 1));
    channels
}

fn single_channels(channels: &[&debal_plan::topology::Channel]) -> Vec<SingleChannel> {
    let pair = |[first, second]: [usize; 2]| (first.min(second), first.max(second));
    let mut counts: BTreeMap<(usize, usize), usize> = BTreeMap::new();
    for channel in channels {
        *counts.entry(pair(channel.ends)).or_default() += 1;
    }

    let mut single_channels = Vec::new();
    for (position, channel) in channels.iter().enumerate() {
        if channel.enabled_both_ways() && counts[&pair(channel.ends)] == 1 {
            let capacity_msat = channel.capacity_msat().max(1) as f64;
            let limits =
                channel.policies.map(|policy| (policy.max_msat as f64 / capacity_msat).min(1.0));
            single_channels.push(SingleChannel { position, ends: channel.ends, limits });
        }
    }
    single_channels
}

/// The nodes that may reveal their balances: those with ten or more channels and many different
/// limits. The 95th percentile of a node's limits is taken as its limit for a full channel.
fn candidates(single_channels: &[SingleChannel]) -> FullLimits {
    let mut by_node: BTreeMap<usize, Vec<f64>> = BTreeMap::new();
    for channel in single_channels {
        for (end, limit) in channel.ends.into_iter().zip(channel.limits) {
            by_node.entry(end).or_default().push(limit);
        }
    }

    let mut full_limits = FullLimits::new();
    for (node, mut limits) in by_node {
        let count = limits.len();
        let percents: BTreeSet<u32> =
            limits.iter().map(|limit| (100.0 * limit).round_ties_even() as u32).collect();
        let unlimited = limits.iter().filter(|limit| **limit > 0.97).count();
        let has_varied_limits = 2 * percents.len() >= count.min(24);
        let is_mostly_limited = 2 * unlimited < count;

        if count >= 10 && has_varied_limits && is_mostly_limited {
            limits.sort_by(f64::total_cmp);
            let rank = 0.95 * (count - 1) as f64;
            let [below, above] = [rank.floor(), rank.ceil()].map(|rank| limits[rank as usize]);
            full_limits.insert(node, (below + (above - below) * rank.fract()).max(0.3));
        }
    }
    full_limits
}

/// The balance that each end's `max_htlc` implies, as a share of the capacity. `None` for an end
/// whose node is not in `full_limits`.
fn announced_shares(channel: &SingleChannel, full_limits: &FullLimits) -> [Option<f64>; 2] {
    [0, 1].map(|side| Some((channel.limits[side] / full_limits.get(&channel.ends[side])?).min(1.0)))
}

/// The candidates that really reveal their balances. Such a node has four or more channels with
/// other revealing nodes, and in most of them the two implied balances add up to the capacity.
fn revealing_nodes(single_channels: &[SingleChannel]) -> FullLimits {
    let candidates = candidates(single_channels);
    let mut found = candidates.clone();
    for min_agreement in MIN_AGREEMENT_BY_ROUND {
        let mut checks: BTreeMap<usize, Vec<bool>> = BTreeMap::new();
        for channel in single_channels {
            let [Some(first), Some(second)] = announced_shares(channel, &candidates) else {
                continue;
            };
            let adds_up = (first + second - 1.0).abs() < 0.1;
            for side in (0..2).filter(|side| found.contains_key(&channel.ends[1 - side])) {
                checks.entry(channel.ends[side]).or_default().push(adds_up);
            }
        }

        checks.retain(|_, checks| {
            let agreeing = checks.iter().filter(|agrees| **agrees).count();
            checks.len() >= 4 && agreeing as f64 / checks.len() as f64 >= min_agreement
        });
        found = checks.keys().map(|node| (*node, candidates[node])).collect();
    }
    found
}

/// The balance of a channel, if one of its ends reveals it.
fn label(channel: &SingleChannel, full_limits: &FullLimits) -> Option<Label> {
    // Of two shares, the smaller one depends less on its node's limit for a full channel.
    let (side, share) = match announced_shares(channel, full_limits) {
        [Some(first), Some(second)] if second < first => (1, 1.0 - second),
        [Some(first), _] => (0, first),
        [None, second] => (1, 1.0 - second?),
    };
    let SingleChannel { position, ends, .. } = *channel;
    Some(Label { position, ends, share, revealed_by: ends[side] })
}

/// The model's inputs, without the limits of the `hidden` nodes.
pub(super) fn topology(
    nodes: usize,
    channels: &[&debal_plan::topology::Channel],
    hidden: &FullLimits,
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
                (DEFAULT_LIMIT_SHARE * capacity_msat as f64) as u64
            } else {
                policies[side].map_or(u64::MAX, |policy| policy.max_msat)
            }
        }));
    }

    let graph =
        Graph::new(nodes as u32, inputs).map_err(|error| Error::Usage(error.to_string()))?;
    Ok(Topology::new(graph, &limits))
}

/// The bounds of the bucket in which a group's summary would publish this balance.
pub(super) fn bucket_bounds(position: usize, share: f64) -> KnownBounds {
    let low = (share * BUCKETS).floor().min(BUCKETS - 1.0) / BUCKETS;
    KnownBounds::new(position, low as f32, (low + 1.0 / BUCKETS) as f32)
}

/// Predicts the balances of each revealing node's channels, once from the graph alone, and once
/// with bounds on the revealed balances of the channels that the node is not part of.
pub(crate) fn evaluate(
    model: &BalanceModel,
    graph: &debal_plan::topology::Graph,
) -> Result<Scores, Error> {
    let channels = routable_channels(graph);
    let single_channels = single_channels(&channels);
    let full_limits = revealing_nodes(&single_channels);
    let labels: Vec<Label> =
        single_channels.iter().filter_map(|channel| label(channel, &full_limits)).collect();
    if labels.is_empty() {
        let text =
            "no node of this graph reveals its balances by max_htlc; use a whole mainnet graph";
        return Err(Error::Usage(text.to_owned()));
    }

    let topology = topology(graph.nodes.len(), &channels, &full_limits)?;
    let without_bounds = model.predict(&topology, &[]);
    let mut losses = LogLoss::default();
    for node in full_limits.keys() {
        let others = labels.iter().filter(|label| !label.ends.contains(node));
        let known: Vec<KnownBounds> =
            others.map(|label| bucket_bounds(label.position, label.share)).collect();
        let with_bounds = model.predict(&topology, &known);

        for label in labels.iter().filter(|label| label.revealed_by == *node) {
            let loss_term = |below: &dyn Fn(f64) -> f64| {
                log_loss(TESTED_SHARES.map(below), label.share) / labels.len() as f64
            };
            let [first, second] = channels[label.position].policies.map(|policy| policy.ppm);
            let rule = Bimodal::dearer_side_empty(first.cmp(&second));

            losses.gnn += loss_term(&|share| with_bounds[label.position].below(share));
            losses.gnn_without_bounds +=
                loss_term(&|share| without_bounds[label.position].below(share));
            losses.dearer_empty += loss_term(&|share| rule.below(share));
            losses.fixed += loss_term(&|share| Bimodal::EVEN.below(share));
        }
    }
    Ok(Scores { nodes: full_limits.len(), channels: labels.len(), log_loss: losses })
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
