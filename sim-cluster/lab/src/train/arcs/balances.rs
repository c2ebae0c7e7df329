//! Training of the balance model, on generated graphs whose balances relate to fees as on mainnet.
//!
//! Each step draws one large network and several small ones, each with its own law of balances.
//! Most laws are near the aggregate figures of mainnet; the others teach the model to follow known
//! channels that disagree. It never sees a real graph.

use super::module::{Inputs, Module, initial_weights};
use super::optimizer::{Effort, State, adam};
use crate::train::{Error, Progress, Watch, failure};
use candle_core::{D, Device, Tensor};
use debal_learn::gnn::balances::{BINS, BalanceModel, Distribution, KnownBounds, Topology};
use debal_learn::gnn::{Channel, Fee, Graph};
use debal_plan::topology::generate::Generator;
use debal_plan::topology::random::{beta, normal, stream};
use rand::Rng;
use rand_chacha::ChaCha8Rng;

/// Layers of the model.
pub(crate) const LAYERS: usize = 2;
/// Steps of the shipped model.
pub(crate) const STEPS: usize = 8_000;
/// Batches over which a loss is measured.
const CHECKS: u64 = 100;
/// The share of laws near mainnet's figures: the dearer side is the emptier one in about four of
/// five channels, and one side holds under 10 % in 56 % of them and under 1 % in 32 %.
const LIKE_MAINNET: f64 = 0.9;
/// The share of networks of which nothing is known but the graph.
const WITHOUT_BOUNDS: f64 = 0.1;

/// The small networks of a step have at least so many channels together.
const SMALL_CHANNELS: usize = 250;

#[derive(Clone, Copy)]
enum Size {
    /// 5 to 60 nodes, as in a test network.
    Small,
    /// 60 to 300 nodes, with hubs as on mainnet.
    Large,
}

/// A graph, a node's known bounds on it, and the share that the first end of each channel holds.
struct Case {
    topology: Topology,
    known: Vec<KnownBounds>,
    shares: Vec<f64>,
}

pub(super) fn log_uniform(rng: &mut ChaCha8Rng, low: f64, high: f64) -> f64 {
    rng.random_range(low.ln()..high.ln()).exp()
}

/// Zero, or with probability `often` a value of the range.
pub(super) fn sometimes(rng: &mut ChaCha8Rng, often: f64, range: std::ops::Range<f64>) -> f64 {
    if rng.random_bool(often) { rng.random_range(range) } else { 0.0 }
}

/// A tree between a path and a star, with a few or many further channels, which may be parallel.
fn small_network(nodes: usize, rng: &mut ChaCha8Rng) -> Vec<[usize; 2]> {
    let hub_preference = rng.random();
    let further = (nodes as f64 * log_uniform(rng, 0.05, 2.0)).ceil() as usize;
    let mut channels = vec![[0, 1]];
    while channels.len() < nodes - 1 + further {
        let joined = channels.len() + 1;
        let [node, mut peer] = if joined < nodes {
            [joined, joined - 1]
        } else {
            [rng.random_range(0..nodes), rng.random_range(0..nodes)]
        };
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
fn graph(size: Size, rng: &mut ChaCha8Rng) -> Result<Graph, Error> {
    let nodes = match size {
        Size::Small => log_uniform(rng, 5.0, 60.0),
        Size::Large => log_uniform(rng, 60.0, 300.0),
    } as usize;
    let pairs = match size {
        Size::Small => small_network(nodes, rng),
        Size::Large => large_network(nodes, rng)?,
    };

    let default_ppm = log_uniform(rng, 0.5, 1_000.0) as u32;
    let keeps_default = sometimes(rng, 0.3, 0.0..0.8);
    let levels: Vec<Option<f64>> = (0..nodes)
        .map(|_| (!rng.random_bool(keeps_default)).then(|| 4.5 + 1.8 * normal(rng)))
        .collect();
    let scatter = rng.random_range(0.3..2.0);
    let has_base_fee = rng.random();
    let ln_capacity = rng.random_range(13.5..17.5);

    let channels = pairs.iter().map(|ends| Channel {
        ends: ends.map(|end| end as u32),
        capacity_msat: (ln_capacity + 1.5 * normal(rng)).exp().max(2e4) as u64 * 1_000,
        fees: ends.map(|end| {
            let own_ppm = levels[end].map(|level| (level + scatter * normal(rng)).exp() as u32);
            let base_msat = if rng.random_bool(has_base_fee) { 1_000 } else { 0 };
            Some(Fee { base_msat, ppm: own_ppm.unwrap_or(default_ppm) })
        }),
    });
    Graph::new(nodes as u32, channels.collect()).map_err(failure)
}

/// How the balances of one network are drawn.
struct Law {
    /// Shares follow Beta(shape, shape).
    shape: f64,
    /// The share of channels whose dearer side is the emptier one, if nothing else has an effect.
    dearer_empty: f64,
    /// The gap between the logarithms of two fee rates that has half the effect of a very wide one.
    softness: f64,
    /// At 0, fees say as much about a nearly balanced channel as about a depleted one.
    by_depletion: f64,
    /// The spread of the nodes' tendencies to fill or drain all their channels.
    by_node: f64,
    by_degree: f64,
}

impl Law {
    fn draw(size: Size, rng: &mut ChaCha8Rng) -> Self {
        // A small network is usually a test network. Its balances were drawn: by which side is the
        // dearer one, whatever the gap, or without regard to fees.
        let [gap_matters, fees_mislead] = match size {
            Size::Small => [0.2, 0.2],
            Size::Large => [0.8, 0.7],
        };
        let mut law = Self {
            shape: log_uniform(rng, 0.18, 0.45),
            dearer_empty: rng.random_range(0.72..0.92),
            softness: sometimes(rng, gap_matters, 0.0..3.0),
            by_depletion: rng.random_range(0.0..1.0),
            by_node: sometimes(rng, 0.4, 0.0..1.0),
            by_degree: sometimes(rng, 0.2, -0.3..0.3),
        };
        if !rng.random_bool(LIKE_MAINNET) {
            law.shape = log_uniform(rng, 0.15, 1.5);
            law.dearer_empty = 0.5 - sometimes(rng, fees_mislead, 0.1..0.4);
        }
        law
    }
}

fn logistic(logit: f64) -> f64 {
    1.0 / (1.0 + (-logit).exp())
}

/// The factor on `signals` at which their signs are right in this share of the cases.
fn strength(signals: &[f64], share: f64) -> f64 {
    let sizes: Vec<f64> =
        signals.iter().map(|signal| signal.abs()).filter(|size| *size > 0.0).collect();
    let mut range = -20.0..20.0;
    for _ in 0..12 {
        let middle = f64::midpoint(range.start, range.end);
        let right: f64 = sizes.iter().map(|size| logistic(middle * size)).sum();
        if right < share * sizes.len() as f64 {
            range.start = middle;
        } else {
            range.end = middle;
        }
    }
    f64::midpoint(range.start, range.end)
}

/// The share that the first end of each channel holds.
fn shares(graph: &Graph, law: &Law, rng: &mut ChaCha8Rng) -> Vec<f64> {
    let mut pulls = Vec::new();
    // Operators differ in how closely their fees follow their balances.
    let mut responses = Vec::new();
    for node in 0..graph.nodes() {
        let degree = (graph.leaving(node).len().max(1) as f64).ln();
        pulls.push(law.by_node * normal(rng) + law.by_degree * degree);
        responses.push((0.4 * normal(rng)).exp());
    }
    let mut smaller_shares = Vec::new();
    // Above zero where the first end is the dearer one.
    let mut signals = Vec::new();
    for channel in graph.channels() {
        let share = beta(rng, law.shape);
        let [own, other] =
            channel.fees.map(|fee| fee.map_or(0.0, |fee| f64::from(fee.ppm).ln_1p()));
        let dearer = (own - other) / ((own - other).abs() + law.softness + 1e-9);
        let response: f64 = channel.ends.iter().map(|end| responses[*end as usize]).product();
        signals.push(dearer * response * (2.0 * share - 1.0).abs().powf(law.by_depletion));
        smaller_shares.push(share.min(1.0 - share));
    }
    let by_fee = strength(&signals, law.dearer_empty);
    let share = |(number, channel): (usize, &Channel)| {
        let [first, second] = channel.ends.map(|end| pulls[end as usize]);
        let first_is_emptier = rng.random_bool(logistic(by_fee * signals[number] + second - first));
        if first_is_emptier { smaller_shares[number] } else { 1.0 - smaller_shares[number] }
    };
    graph.channels().iter().enumerate().map(share).collect()
}

/// Some operators set `max_htlc` by their balance; the others keep a fixed share of the capacity.
fn max_htlcs(size: Size, graph: &Graph, shares: &[f64], rng: &mut ChaCha8Rng) -> Vec<[u64; 2]> {
    let following = match size {
        Size::Small => sometimes(rng, 0.1, 0.0..0.4),
        Size::Large => sometimes(rng, 0.4, 0.0..0.4),
    };
    let habits: Vec<(bool, u8)> =
        (0..graph.nodes()).map(|_| (rng.random_bool(following), rng.random_range(0..10))).collect();
    let limits = |(channel, share): (&Channel, &f64)| {
        [(channel.ends[0], *share), (channel.ends[1], 1.0 - share)].map(|(end, held)| {
            let part = match habits[end as usize] {
                (true, _) => held * rng.random_range(0.5..1.0),
                (_, 0) => 0.45,
                (_, 1) => log_uniform(rng, 0.01, 1.0),
                (_, 2) => rng.random(),
                _ => 0.99,
            };
            (part * channel.capacity_msat as f64) as u64
        })
    };
    graph.channels().iter().zip(shares).map(limits).collect()
}

/// The channels of some members, which they may have rebalanced, and results of HTLCs, which
/// mostly take the cheaper direction. Some of it is out of date.
fn knowledge(
    size: Size,
    graph: &Graph,
    shares: &mut [f64],
    rng: &mut ChaCha8Rng,
) -> Vec<KnownBounds> {
    let membership = match size {
        Size::Small => log_uniform(rng, 0.04, 0.5),
        Size::Large => log_uniform(rng, 0.003, 0.3),
    };
    let members: Vec<bool> = (0..graph.nodes()).map(|_| rng.random_bool(membership)).collect();
    let tried = log_uniform(rng, 0.002, 0.3);
    let rebalanced = sometimes(rng, 0.5, 0.0..1.0).powi(2);
    let mut known = Vec::new();
    for (number, channel) in graph.channels().iter().enumerate() {
        let stale = rng.random_bool(0.1);
        let mut seen = shares[if stale { rng.random_range(0..shares.len()) } else { number }];
        let (low, high) = if channel.ends.iter().any(|end| members[*end as usize]) {
            if rng.random_bool(rebalanced) {
                seen += (0.5 - seen) * rng.random_range(0.3..1.0);
                shares[number] = seen;
            }
            let bucket = (seen * 20.0).floor().min(19.0) / 20.0;
            if rng.random_bool(0.7) { (bucket, bucket + 0.05) } else { (seen, seen) }
        } else if rng.random_bool(tried) {
            let [own, other] = channel.fees.map(|fee| fee.map(|policy| policy.ppm));
            let amount = log_uniform(rng, 0.005, 0.6);
            let at = if (own < other) == rng.random_bool(0.8) { amount } else { 1.0 - amount };
            if seen < at { (0.0, at) } else { (at, 1.0) }
        } else {
            continue;
        };
        known.push(KnownBounds::new(number, low as f32, high as f32));
    }
    known
}

fn case(size: Size, rng: &mut ChaCha8Rng) -> Result<Case, Error> {
    let graph = graph(size, rng)?;
    let law = Law::draw(size, rng);
    let mut shares = shares(&graph, &law, rng);
    let limits = max_htlcs(size, &graph, &shares, rng);
    let known = if rng.random_bool(WITHOUT_BOUNDS) {
        Vec::new()
    } else {
        knowledge(size, &graph, &mut shares, rng)
    };
    Ok(Case { topology: Topology::new(graph, &limits), known, shares })
}

/// The networks of one step, as the components of one graph.
struct Batch {
    inputs: Inputs,
    shares: Vec<f64>,
}

fn batch(seed: u64, purpose: &str, index: u64) -> Result<Batch, Error> {
    let rng = &mut stream(seed, purpose, index);
    let Case { topology, known, mut shares } = case(Size::Large, rng)?;
    let mut features = topology.features(&known);
    let mut channels = topology.graph().channels().to_vec();

    let wanted = channels.len() + SMALL_CHANNELS;
    while channels.len() < wanted {
        let small = case(Size::Small, rng)?;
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

/// The mean cross-entropy of the channels' bins.
fn loss(module: &Module, Batch { inputs, shares }: &Batch) -> Result<Tensor, Error> {
    let count = shares.len();
    // Adds the outputs of a channel's second arc, reversed, to those of its first.
    let fold = (0..2 * BINS * BINS).map(|at| {
        let row = at / BINS;
        let column = at % BINS;
        f32::from(row == column || row + column == 2 * BINS - 1)
    });
    let fold = Tensor::from_vec(fold.collect(), (2 * BINS, BINS), &Device::Cpu)?;
    let logits = module.raw(inputs)?.reshape((count, 2 * BINS))?.matmul(&fold)?;
    let logits = logits.broadcast_sub(&logits.max_keepdim(D::Minus1)?.detach())?;
    let mut truth = vec![0.0_f32; count * BINS];
    for (row, share) in truth.chunks_mut(BINS).zip(shares) {
        row[Distribution::bin(*share)] = 1.0;
    }
    let truth = Tensor::from_vec(truth, (count, BINS), &Device::Cpu)?;
    let total = logits.exp()?.sum(D::Minus1)?.log()?;
    Ok((total - (logits * truth)?.sum(D::Minus1)?)?.mean_all()?)
}

fn mean_loss(module: &Module, seed: u64, checks: u64) -> Result<f64, Error> {
    let mut sum = 0.0;
    for index in 0..checks {
        sum += loss(module, &batch(seed, "balances check", index)?)?.to_scalar::<f32>()?;
    }
    Ok(f64::from(sum) / checks as f64)
}

/// Trains for `effort.steps` steps at `effort.rate`, each on new networks.
pub(crate) fn train(seed: u64, effort: &Effort, watch: &mut Watch<'_>) -> Result<State, Error> {
    let mut values = initial_weights(LAYERS, seed);
    values.iter_mut().rev().take(BINS).for_each(|bias| *bias = 0.0);
    let mut state = State::with_values(values);
    let module = Module::new(LAYERS, &state.values)?;
    let checks = CHECKS.min(effort.steps as u64 / 10 + 1);
    state.first_loss = Some(mean_loss(&module, seed, checks)?);
    while state.step < effort.steps {
        let loss = loss(&module, &batch(seed, "balances", state.step as u64)?)?;
        adam(&mut state, module.gradient_of(&loss)?, effort);
        module.set(&state.values)?;
        let done = state.step;
        let total = effort.steps;
        watch(&Progress { stage: "steps", done, total, note: String::new() });
    }
    state.final_loss = Some(mean_loss(&module, seed, checks)?);
    Ok(state)
}

/// The cross-entropy on the unknown channels of networks that no training sees: of the model, and
/// of the best histogram that is the same for all channels of all those networks.
pub(crate) fn evaluate(model: &BalanceModel, seed: u64) -> Result<[f64; 2], Error> {
    let mut learned = 0.0;
    let mut counts = [0.0_f64; BINS];
    for index in 0..20 {
        let rng = &mut stream(seed, "balances evaluation", index);
        let Case { topology, known, shares } = case(Size::Large, rng)?;
        let predicted = model.predict(&topology, &known);
        for (number, (share, predicted)) in shares.iter().zip(predicted).enumerate() {
            if known.binary_search_by_key(&number, |one| one.channel).is_err() {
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
        let mut dearer_empty = Vec::new();
        let mut smaller_shares = Vec::new();
        for index in 0..1_200 {
            let rng = &mut stream(1, "aggregates", index);
            let size = if index % 2 == 0 { Size::Small } else { Size::Large };
            let graph = graph(size, rng).unwrap();
            let law = Law::draw(size, rng);
            for (channel, share) in graph.channels().iter().zip(shares(&graph, &law, rng)) {
                let [own, other] = channel.fees.map(|fee| fee.unwrap().ppm);
                if own != other {
                    dearer_empty.push((own > other) == (share < 0.5));
                }
                smaller_shares.push(share.min(1.0 - share));
            }
        }
        let below = |limit: f64| {
            let count = smaller_shares.iter().filter(|share| **share < limit).count();
            count as f64 / smaller_shares.len() as f64
        };
        let agreeing = dearer_empty.iter().filter(|agrees| **agrees).count();
        let agreeing = agreeing as f64 / dearer_empty.len() as f64;
        assert!((0.72..0.82).contains(&agreeing), "{agreeing}");
        assert!((below(0.1) - 0.56).abs() < 0.04, "{}", below(0.1));
        assert!((below(0.01) - 0.32).abs() < 0.04, "{}", below(0.01));
    }
}
