//! Training of the balance model, on generated graphs whose balances relate to fees as on mainnet.
//!
//! Each step draws one large network and several small ones, each with its own distribution of
//! balances. Most distributions are near the aggregate figures of mainnet. The others teach the
//! model to trust the balances that it knows when they contradict mainnet's pattern. Training uses
//! no real graph.

use super::module::{Inputs, Module, initial_weights};
use super::optimizer::{Schedule, State, adam};
use crate::train::{Error, Progress, ProgressFn, failure};
use candle_core::{D, Device, Tensor};
use debal_learn::gnn::balances::{BINS, BalanceModel, Distribution, KnownBounds, Topology};
use debal_learn::gnn::{Channel, Fee, Graph};
use debal_plan::topology::generate::Generator;
use debal_plan::topology::random::{beta, normal, stream};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

/// The number of message-passing layers.
pub(crate) const LAYERS: usize = 2;
/// The number of training steps of the shipped model.
pub(crate) const STEPS: usize = 8_000;
const MAX_VALIDATION_BATCHES: u64 = 100;
/// The share of networks whose balances are near mainnet's figures. There, the side with the higher
/// fee rate is the emptier one in about four of five channels. One side holds under 10 % in 56 % of
/// the channels, and under 1 % in 32 %.
const MAINNET_LIKE_SHARE: f64 = 0.9;
/// The share of networks of which nothing is known but the graph.
const WITHOUT_BOUNDS_SHARE: f64 = 0.1;

/// The small networks of a step have at least this many channels together.
const MIN_SMALL_NETWORK_CHANNELS: usize = 250;

#[derive(Clone, Copy)]
enum Size {
    /// 5 to 60 nodes, as in a test network.
    Small,
    /// 60 to 300 nodes, with hubs as on mainnet.
    Large,
}

/// A training example: a graph, the bounds that a node knows on its balances, and the true
/// balances.
struct Case {
    topology: Topology,
    known: Vec<KnownBounds>,
    /// The share that the first end of each channel holds.
    shares: Vec<f64>,
}

pub(super) fn log_uniform(rng: &mut ChaCha8Rng, low: f64, high: f64) -> f64 {
    rng.random_range(low.ln()..high.ln()).exp()
}

/// A uniform value from `range` with this probability, and zero otherwise.
pub(super) fn zero_or_uniform(
    rng: &mut ChaCha8Rng,
    probability: f64,
    range: std::ops::Range<f64>,
) -> f64 {
    if rng.random_bool(probability) { rng.random_range(range) } else { 0.0 }
}

/// Draws the ends of the channels: first a tree, which may be anything from a path to a star, and
/// then extra channels, which may be parallel.
fn small_network(nodes: usize, rng: &mut ChaCha8Rng) -> Vec<[usize; 2]> {
    let hub_preference = rng.random();
    let extra_channels = (nodes as f64 * log_uniform(rng, 0.05, 2.0)).ceil() as usize;

    let mut channels = vec![[0, 1]];
    while channels.len() < nodes - 1 + extra_channels {
        let new_node = channels.len() + 1;
        let [node, mut peer] = if new_node < nodes {
            [new_node, new_node - 1]
        } else {
            [rng.random_range(0..nodes), rng.random_range(0..nodes)]
        };
        // An end of a random channel is a node chosen in proportion to its degree.
        if rng.random_bool(hub_preference) {
            peer = channels.as_flattened()[rng.random_range(0..2 * channels.len())];
        }
        if node != peer {
            channels.push([node, peer]);
        }
    }
    channels
}

fn large_network(nodes: usize, rng: &mut ChaCha8Rng) -> Result<Vec<[usize; 2]>, Error> {
    let family = if rng.random_bool(0.7) { Generator::ChungLu } else { Generator::HolmeKim };
    let drawn = family.graph(nodes, rng.random()).map_err(failure)?;
    Ok(drawn.channels.iter().map(|channel| channel.ends).collect())
}

/// A graph whose nodes each have a fee level of their own, or keep a common default rate.
fn random_graph(size: Size, rng: &mut ChaCha8Rng) -> Result<Graph, Error> {
    let nodes = match size {
        Size::Small => log_uniform(rng, 5.0, 60.0),
        Size::Large => log_uniform(rng, 60.0, 300.0),
    } as usize;
    let pairs = match size {
        Size::Small => small_network(nodes, rng),
        Size::Large => large_network(nodes, rng)?,
    };

    let default_ppm = log_uniform(rng, 0.5, 1_000.0) as u32;
    let default_probability = zero_or_uniform(rng, 0.3, 0.0..0.8);
    let ln_fee_levels: Vec<Option<f64>> = (0..nodes)
        .map(|_| (!rng.random_bool(default_probability)).then(|| 4.5 + 1.8 * normal(rng)))
        .collect();
    let fee_noise = rng.random_range(0.3..2.0);
    let base_fee_probability = rng.random();
    let ln_capacity = rng.random_range(13.5..17.5);

    let channels = pairs.iter().map(|ends| Channel {
        ends: ends.map(|end| end as u32),
        capacity_msat: (ln_capacity + 1.5 * normal(rng)).exp().max(2e4) as u64 * 1_000,
        fees: ends.map(|end| {
            let own_ppm =
                ln_fee_levels[end].map(|level| (level + fee_noise * normal(rng)).exp() as u32);
            let base_msat = if rng.random_bool(base_fee_probability) { 1_000 } else { 0 };
            Some(Fee { base_msat, ppm: own_ppm.unwrap_or(default_ppm) })
        }),
    });
    Graph::new(nodes as u32, channels.collect()).map_err(failure)
}

/// How the balances of one network are drawn.
struct BalanceDistribution {
    /// Shares follow Beta(shape, shape).
    shape: f64,
    /// The share of channels whose more expensive side is the emptier one, before
    /// `node_bias_spread` and `degree_bias` take effect.
    expensive_side_empty: f64,
    /// A wider gap between the two fee rates of a channel says more about its balance. At this gap
    /// between their logarithms, the effect is half of its maximum.
    half_effect_gap: f64,
    /// How much more the fees say about a depleted channel than about a nearly balanced one. At 0,
    /// they say equally much.
    depletion_exponent: f64,
    /// The spread of the nodes' tendencies to fill or drain all their channels.
    node_bias_spread: f64,
    /// The effect of the logarithm of a node's degree on that tendency.
    degree_bias: f64,
}

impl BalanceDistribution {
    fn draw(size: Size, rng: &mut ChaCha8Rng) -> Self {
        // A small network is usually a test network with generated balances. These either ignore
        // fees, or depend on which side is more expensive but not on the size of the gap.
        let gap_probability = match size {
            Size::Small => 0.2,
            Size::Large => 0.8,
        };
        // Of the networks unlike mainnet, this share has the cheaper side empty more often.
        let reversal_probability = match size {
            Size::Small => 0.2,
            Size::Large => 0.7,
        };

        let mut distribution = Self {
            shape: log_uniform(rng, 0.18, 0.45),
            expensive_side_empty: rng.random_range(0.72..0.92),
            half_effect_gap: zero_or_uniform(rng, gap_probability, 0.0..3.0),
            depletion_exponent: rng.random_range(0.0..1.0),
            node_bias_spread: zero_or_uniform(rng, 0.4, 0.0..1.0),
            degree_bias: zero_or_uniform(rng, 0.2, -0.3..0.3),
        };

        if !rng.random_bool(MAINNET_LIKE_SHARE) {
            distribution.shape = log_uniform(rng, 0.15, 1.5);
            distribution.expensive_side_empty =
                0.5 - zero_or_uniform(rng, reversal_probability, 0.1..0.4);
        }
        distribution
    }
}

fn logistic(logit: f64) -> f64 {
    1.0 / (1.0 + (-logit).exp())
}

/// Finds by bisection the factor that turns `signals` into log-odds, such that an outcome drawn
/// from them agrees with the sign of its signal in `share` of the cases.
fn calibrate_factor(signals: &[f64], share: f64) -> f64 {
    let magnitudes: Vec<f64> =
        signals.iter().map(|signal| signal.abs()).filter(|size| *size > 0.0).collect();

    let mut range = -20.0..20.0;
    for _ in 0..12 {
        let middle = f64::midpoint(range.start, range.end);
        let expected_correct: f64 = magnitudes.iter().map(|size| logistic(middle * size)).sum();
        if expected_correct < share * magnitudes.len() as f64 {
            range.start = middle;
        } else {
            range.end = middle;
        }
    }
    f64::midpoint(range.start, range.end)
}

/// Draws the share that the first end of each channel holds: first how unbalanced the channel is,
/// and then which end is the emptier one.
fn random_shares(
    graph: &Graph,
    distribution: &BalanceDistribution,
    rng: &mut ChaCha8Rng,
) -> Vec<f64> {
    let mut fill_biases = Vec::new();
    // Operators differ in how closely their fees follow their balances.
    let mut fee_sensitivities = Vec::new();
    for node in 0..graph.nodes() {
        let degree = (graph.leaving(node).len().max(1) as f64).ln();
        fill_biases
            .push(distribution.node_bias_spread * normal(rng) + distribution.degree_bias * degree);
        fee_sensitivities.push((0.4 * normal(rng)).exp());
    }

    let mut smaller_shares = Vec::new();
    // Above zero where the first end has the higher fee rate.
    let mut signals = Vec::new();
    for channel in graph.channels() {
        let share = beta(rng, distribution.shape);
        let [own, other] =
            channel.fees.map(|fee| fee.map_or(0.0, |fee| f64::from(fee.ppm).ln_1p()));
        let fee_gap = (own - other) / ((own - other).abs() + distribution.half_effect_gap + 1e-9);
        let sensitivity: f64 =
            channel.ends.iter().map(|end| fee_sensitivities[*end as usize]).product();
        signals.push(
            fee_gap * sensitivity * (2.0 * share - 1.0).abs().powf(distribution.depletion_exponent),
        );
        smaller_shares.push(share.min(1.0 - share));
    }

    let fee_factor = calibrate_factor(&signals, distribution.expensive_side_empty);
    let share = |(index, channel): (usize, &Channel)| {
        let [first, second] = channel.ends.map(|end| fill_biases[end as usize]);
        let first_is_emptier =
            rng.random_bool(logistic(fee_factor * signals[index] + second - first));
        if first_is_emptier { smaller_shares[index] } else { 1.0 - smaller_shares[index] }
    };
    graph.channels().iter().enumerate().map(share).collect()
}

/// How a node sets `max_htlc`.
#[derive(Clone, Copy)]
enum MaxHtlcPolicy {
    /// Between half of the balance and all of it.
    TracksBalance,
    /// This share of the capacity.
    Fixed(f64),
    /// A log-uniform share of the capacity, drawn for each channel.
    LogUniform,
    /// A uniform share of the capacity, drawn for each channel.
    Uniform,
}

impl MaxHtlcPolicy {
    fn draw(tracking_probability: f64, rng: &mut ChaCha8Rng) -> Self {
        let tracks_balance = rng.random_bool(tracking_probability);
        let otherwise = match rng.random_range(0..10_u8) {
            0 => Self::Fixed(0.45),
            1 => Self::LogUniform,
            2 => Self::Uniform,
            _ => Self::Fixed(0.99),
        };
        if tracks_balance { Self::TracksBalance } else { otherwise }
    }
}

/// Draws the `max_htlc` of both ends of each channel, in msat.
fn random_max_htlcs(
    size: Size,
    graph: &Graph,
    shares: &[f64],
    rng: &mut ChaCha8Rng,
) -> Vec<[u64; 2]> {
    let tracking_probability = match size {
        Size::Small => zero_or_uniform(rng, 0.1, 0.0..0.4),
        Size::Large => zero_or_uniform(rng, 0.4, 0.0..0.4),
    };
    let policies: Vec<MaxHtlcPolicy> =
        (0..graph.nodes()).map(|_| MaxHtlcPolicy::draw(tracking_probability, rng)).collect();

    let limits = |(channel, share): (&Channel, &f64)| {
        [(channel.ends[0], *share), (channel.ends[1], 1.0 - share)].map(|(end, held)| {
            let limit_share = match policies[end as usize] {
                MaxHtlcPolicy::TracksBalance => held * rng.random_range(0.5..1.0),
                MaxHtlcPolicy::Fixed(fixed_share) => fixed_share,
                MaxHtlcPolicy::LogUniform => log_uniform(rng, 0.01, 1.0),
                MaxHtlcPolicy::Uniform => rng.random(),
            };
            (limit_share * channel.capacity_msat as f64) as u64
        })
    };
    graph.channels().iter().zip(shares).map(limits).collect()
}

/// Draws what a node knows about the balances. It knows those of its group members' channels, and
/// has bounds on some others from HTLCs, which mostly take the cheaper direction. A tenth of the
/// observations are out of date. Members may have rebalanced their channels, which changes
/// `shares`.
fn random_known_bounds(
    size: Size,
    graph: &Graph,
    shares: &mut [f64],
    rng: &mut ChaCha8Rng,
) -> Vec<KnownBounds> {
    let member_probability = match size {
        Size::Small => log_uniform(rng, 0.04, 0.5),
        Size::Large => log_uniform(rng, 0.003, 0.3),
    };
    let is_member: Vec<bool> =
        (0..graph.nodes()).map(|_| rng.random_bool(member_probability)).collect();
    let attempt_probability = log_uniform(rng, 0.002, 0.3);
    let rebalance_probability = zero_or_uniform(rng, 0.5, 0.0..1.0).powi(2);

    let mut known = Vec::new();
    for (index, channel) in graph.channels().iter().enumerate() {
        let is_stale = rng.random_bool(0.1);

        // A stale observation is modelled by the balance of a random channel.
        let mut observed = shares[if is_stale { rng.random_range(0..shares.len()) } else { index }];
        let (low, high) = if channel.ends.iter().any(|end| is_member[*end as usize]) {
            if rng.random_bool(rebalance_probability) {
                observed += (0.5 - observed) * rng.random_range(0.3..1.0);
                shares[index] = observed;
            }
            // The balance is known either exactly, or as one of a summary's 20 buckets.
            let bucket = (observed * 20.0).floor().min(19.0) / 20.0;
            if rng.random_bool(0.7) { (bucket, bucket + 0.05) } else { (observed, observed) }
        } else if rng.random_bool(attempt_probability) {
            // An HTLC shows on which side of its amount the balance lies.
            let [own, other] = channel.fees.map(|fee| fee.map(|policy| policy.ppm));
            let amount = log_uniform(rng, 0.005, 0.6);
            let first_end_sends = (own < other) == rng.random_bool(0.8);
            let threshold = if first_end_sends { amount } else { 1.0 - amount };
            if observed < threshold { (0.0, threshold) } else { (threshold, 1.0) }
        } else {
            continue;
        };
        known.push(KnownBounds::new(index, low as f32, high as f32));
    }
    known
}

fn random_case(size: Size, rng: &mut ChaCha8Rng) -> Result<Case, Error> {
    let graph = random_graph(size, rng)?;
    let distribution = BalanceDistribution::draw(size, rng);
    let mut shares = random_shares(&graph, &distribution, rng);
    let limits = random_max_htlcs(size, &graph, &shares, rng);
    let known = if rng.random_bool(WITHOUT_BOUNDS_SHARE) {
        Vec::new()
    } else {
        random_known_bounds(size, &graph, &mut shares, rng)
    };
    Ok(Case { topology: Topology::new(graph, &limits), known, shares })
}

/// The networks of one step, as the components of one graph.
struct Batch {
    inputs: Inputs,
    shares: Vec<f64>,
}

fn random_batch(seed: u64, purpose: &str, index: u64) -> Result<Batch, Error> {
    let rng = &mut stream(seed, purpose, index);
    let Case { topology, known, mut shares } = random_case(Size::Large, rng)?;
    let mut features = topology.features(&known);
    let mut channels = topology.graph().channels().to_vec();

    let min_channels = channels.len() + MIN_SMALL_NETWORK_CHANNELS;
    while channels.len() < min_channels {
        let small = random_case(Size::Small, rng)?;
        let offset = features.nodes.len() as u32;
        for channel in small.topology.graph().channels() {
            channels.push(Channel { ends: channel.ends.map(|end| end + offset), ..*channel });
        }
        // The inputs include statistics of a whole network, so each computes its own.
        let own = small.topology.features(&small.known);
        features.arcs.extend(own.arcs);
        features.nodes.extend(own.nodes);
        shares.extend(small.shares);
    }

    let graph = Graph::new(features.nodes.len() as u32, channels).map_err(failure)?;
    Ok(Batch { inputs: Inputs::new(&graph, &features)?, shares })
}

/// The mean cross-entropy between each channel's predicted distribution and the bin of its true
/// balance.
fn loss(module: &Module, Batch { inputs, shares }: &Batch) -> Result<Tensor, Error> {
    let count = shares.len();
    // Multiplying by this matrix adds the outputs of a channel's second arc, reversed, to those of
    // its first.
    let merge_arcs = (0..2 * BINS * BINS).map(|index| {
        let row = index / BINS;
        let column = index % BINS;
        f32::from(row == column || row + column == 2 * BINS - 1)
    });
    let merge_arcs = Tensor::from_vec(merge_arcs.collect(), (2 * BINS, BINS), &Device::Cpu)?;

    let logits = module.forward(inputs)?.reshape((count, 2 * BINS))?.matmul(&merge_arcs)?;
    // Subtracting the maximum keeps `exp` from overflowing.
    let logits = logits.broadcast_sub(&logits.max_keepdim(D::Minus1)?.detach())?;

    let mut one_hot = vec![0.0_f32; count * BINS];
    for (row, share) in one_hot.chunks_mut(BINS).zip(shares) {
        row[Distribution::bin(*share)] = 1.0;
    }
    let one_hot = Tensor::from_vec(one_hot, (count, BINS), &Device::Cpu)?;
    let log_sum_exp = logits.exp()?.sum(D::Minus1)?.log()?;
    Ok((log_sum_exp - (logits * one_hot)?.sum(D::Minus1)?)?.mean_all()?)
}

fn mean_loss(module: &Module, seed: u64, batches: u64) -> Result<f64, Error> {
    let mut sum = 0.0;
    for index in 0..batches {
        sum += loss(module, &random_batch(seed, "balances check", index)?)?.to_scalar::<f32>()?;
    }
    Ok(f64::from(sum) / batches as f64)
}

/// Trains a model from random initial weights, with new networks in each step.
pub(crate) fn train(
    seed: u64,
    schedule: &Schedule,
    on_progress: &mut ProgressFn<'_>,
) -> Result<State, Error> {
    let mut values = initial_weights(LAYERS, seed);
    // The last weights are the readout's biases.
    for bias in values.iter_mut().rev().take(BINS) {
        *bias = 0.0;
    }

    let mut state = State::with_values(values);
    let module = Module::new(LAYERS, &state.values)?;
    let batches = MAX_VALIDATION_BATCHES.min(schedule.steps as u64 / 10 + 1);
    state.first_loss = Some(mean_loss(&module, seed, batches)?);

    while state.step < schedule.steps {
        let loss = loss(&module, &random_batch(seed, "balances", state.step as u64)?)?;
        adam(&mut state, module.gradient_of(&loss)?, schedule);
        module.set_weights(&state.values)?;
        let done = state.step;
        let total = schedule.steps;
        on_progress(&Progress { stage: "steps", done, total, note: String::new() });
    }

    state.final_loss = Some(mean_loss(&module, seed, batches)?);
    Ok(state)
}

/// Evaluates on the unknown channels of held-out networks. Returns the model's cross-entropy, and
/// that of the best single histogram for all those channels.
pub(crate) fn evaluate(model: &BalanceModel, seed: u64) -> Result<[f64; 2], Error> {
    let mut learned = 0.0;
    let mut counts = [0.0_f64; BINS];
    for index in 0..20 {
        let rng = &mut stream(seed, "balances evaluation", index);
        let Case { topology, known, shares } = random_case(Size::Large, rng)?;
        let predicted = model.predict(&topology, &known);
        for (index, (share, predicted)) in shares.iter().zip(predicted).enumerate() {
            if known.binary_search_by_key(&index, |bounds| bounds.channel).is_err() {
                learned -= predicted.mass(Distribution::bin(*share)).ln();
                counts[Distribution::bin(*share)] += 1.0;
            }
        }
    }

    let total: f64 = counts.iter().sum();
    let fixed: f64 = counts.iter().map(|count| -count * (count.max(1.0) / total).ln()).sum();
    Ok([learned / total, fixed / total])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_balances_have_the_aggregate_figures_of_mainnet() {
        let mut expensive_side_empty = Vec::new();
        let mut smaller_shares = Vec::new();
        for index in 0..1_200 {
            let rng = &mut stream(1, "aggregates", index);
            let size = if index % 2 == 0 { Size::Small } else { Size::Large };
            let graph = random_graph(size, rng).unwrap();
            let distribution = BalanceDistribution::draw(size, rng);
            for (channel, share) in
                graph.channels().iter().zip(random_shares(&graph, &distribution, rng))
            {
                let [own, other] = channel.fees.map(|fee| fee.unwrap().ppm);
                if own != other {
                    expensive_side_empty.push((own > other) == (share < 0.5));
                }
                smaller_shares.push(share.min(1.0 - share));
            }
        }

        let below = |limit: f64| {
            let count = smaller_shares.iter().filter(|share| **share < limit).count();
            count as f64 / smaller_shares.len() as f64
        };
        let agreeing = expensive_side_empty.iter().filter(|agrees| **agrees).count();
        let agreeing = agreeing as f64 / expensive_side_empty.len() as f64;
        assert!((0.72..0.82).contains(&agreeing), "{agreeing}");
        assert!((below(0.1) - 0.56).abs() < 0.04, "{}", below(0.1));
        assert!((below(0.01) - 0.32).abs() < 0.04, "{}", below(0.01));
    }
}
