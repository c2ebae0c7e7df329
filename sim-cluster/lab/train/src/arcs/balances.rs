//! Training of the balance model, on generated graphs with balances from a wide family of laws.
//!
//! Nobody knows which law real balances follow. Each step therefore draws a new one, and the model
//! learns to infer it from the channels that are known. It never sees a graph from a file.

use super::module::{Inputs, Module, fresh};
use super::training::{Effort, State, adam};
use crate::{Error, Progress, Watch};
use candle_core::{D, Device, Tensor};
use debal_learn::arcs::balances::{BINS, BalanceModel, Distribution, Known, Topology};
use debal_learn::arcs::{Channel, Fee, Graph};
use debal_topology::generate::Generator;
use debal_topology::random::{beta, normal, stream};
use rand::Rng;
use rand_chacha::ChaCha8Rng;

/// Layers of the model.
pub const LAYERS: usize = 2;
/// Steps of the shipped model.
pub const STEPS: usize = 8_000;
/// Networks over which a loss is measured.
const CHECKS: u64 = 100;

/// A graph, a node's known bounds on it, and the share that the first end of each channel holds.
struct Case {
    topology: Topology,
    known: Vec<Known>,
    shares: Vec<f64>,
}

fn log_uniform(rng: &mut ChaCha8Rng, low: f64, high: f64) -> f64 {
    rng.random_range(low.ln()..high.ln()).exp()
}

/// Zero, or with probability `often` a value of the range.
fn sometimes(rng: &mut ChaCha8Rng, often: f64, range: std::ops::Range<f64>) -> f64 {
    if rng.random_bool(often) { rng.random_range(range) } else { 0.0 }
}

/// A graph whose nodes each have a fee level of their own.
fn graph(rng: &mut ChaCha8Rng) -> Result<Graph, Error> {
    let usage = |error: &dyn std::fmt::Display| Error::Usage(error.to_string());
    let nodes =
        if rng.random_bool(0.2) { rng.random_range(20..60) } else { rng.random_range(60..300) };
    let family = if rng.random_bool(0.7) { Generator::ChungLu } else { Generator::HolmeKim };
    let drawn = family.graph(nodes, rng.random()).map_err(|error| usage(&error))?;
    let levels: Vec<f64> = (0..nodes).map(|_| 4.5 + 1.8 * normal(rng)).collect();
    let (size, scatter) = (rng.random_range(13.5..16.5), rng.random_range(0.3..2.0));
    let channels = drawn.channels.iter().map(|channel| Channel {
        ends: channel.ends.map(|end| end as u32),
        capacity_msat: (size + 1.5 * normal(rng)).exp().max(2e4) as u64 * 1_000,
        fees: channel.ends.map(|end| {
            let ppm = (levels[end] + scatter * normal(rng)).exp() as u32;
            Some(Fee { base_msat: if rng.random() { 1_000 } else { 0 }, ppm })
        }),
    });
    Graph::new(nodes as u32, channels.collect()).map_err(|error| usage(&error))
}

/// Balances from Beta(a, a). Which end is the emptier one may depend on the fees (cheap directions
/// drain, or operators raise the fee of a depleted one), on the nodes, and on their degrees.
fn shares(graph: &Graph, rng: &mut ChaCha8Rng) -> Vec<f64> {
    let shape = log_uniform(rng, 0.15, 1.5);
    let (by_fee, by_degree) = (sometimes(rng, 0.65, -1.5..2.2), sometimes(rng, 0.2, -0.5..0.5));
    let (by_node, softness) = (sometimes(rng, 0.4, 0.0..1.5), sometimes(rng, 0.5, 0.0..2.0));
    let pull: Vec<f64> = (0..graph.nodes())
        .map(|node| by_node * normal(rng) + by_degree * (graph.leaving(node).len() as f64).ln())
        .collect();
    let share = |channel: &Channel| {
        let [own, other] = channel.fees.map(|fee| fee.map_or(0.0, |it| f64::from(it.ppm).ln_1p()));
        let cheaper = (other - own) / ((other - own).abs() + softness + 1e-9);
        let [first, second] = channel.ends.map(|end| pull[end as usize]);
        let emptier = 1.0 / (1.0 + (first - second - by_fee * cheaper).exp());
        let share = beta(rng, shape);
        let low = share.min(1.0 - share);
        if rng.random_bool(emptier) { low } else { 1.0 - low }
    };
    graph.channels().iter().map(share).collect()
}

/// Some operators set `max_htlc` by their balance; the others keep a fixed share of the capacity.
fn max_htlcs(graph: &Graph, shares: &[f64], rng: &mut ChaCha8Rng) -> Vec<[u64; 2]> {
    let following = sometimes(rng, 0.4, 0.0..0.4);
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
fn knowledge(graph: &Graph, shares: &mut [f64], rng: &mut ChaCha8Rng) -> Vec<Known> {
    let membership = log_uniform(rng, 0.003, 0.3);
    let members: Vec<bool> = (0..graph.nodes()).map(|_| rng.random_bool(membership)).collect();
    let (tried, rebalanced) = (log_uniform(rng, 0.002, 0.3), sometimes(rng, 0.5, 0.0..0.5));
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
            let [own, other] = channel.fees.map(|fee| fee.map(|it| it.ppm));
            let amount = log_uniform(rng, 0.005, 0.6);
            let at = if (own < other) == rng.random_bool(0.8) { amount } else { 1.0 - amount };
            if seen < at { (0.0, at) } else { (at, 1.0) }
        } else {
            continue;
        };
        known.push(Known::new(number, low as f32, high as f32));
    }
    known
}

fn case(seed: u64, purpose: &str, index: u64) -> Result<Case, Error> {
    let rng = &mut stream(seed, purpose, index);
    let graph = graph(rng)?;
    let mut shares = shares(&graph, rng);
    let limits = max_htlcs(&graph, &shares, rng);
    let known = knowledge(&graph, &mut shares, rng);
    Ok(Case { topology: Topology::new(graph, &limits), known, shares })
}

/// The mean cross-entropy of the channels' bins.
fn loss(module: &Module, case: &Case) -> Result<Tensor, Error> {
    let inputs = Inputs::new(case.topology.graph(), &case.topology.features(&case.known))?;
    let count = case.shares.len();
    // Adds the outputs of a channel's second arc, reversed, to those of its first.
    let fold = (0..2 * BINS * BINS).map(|at| {
        let (row, column) = (at / BINS, at % BINS);
        f32::from(row == column || row + column == 2 * BINS - 1)
    });
    let fold = Tensor::from_vec(fold.collect(), (2 * BINS, BINS), &Device::Cpu)?;
    let logits = module.raw(&inputs)?.reshape((count, 2 * BINS))?.matmul(&fold)?;
    let logits = logits.broadcast_sub(&logits.max_keepdim(D::Minus1)?.detach())?;
    let mut truth = vec![0.0_f32; count * BINS];
    for (row, share) in truth.chunks_mut(BINS).zip(&case.shares) {
        row[Distribution::bin(*share)] = 1.0;
    }
    let truth = Tensor::from_vec(truth, (count, BINS), &Device::Cpu)?;
    let total = logits.exp()?.sum(D::Minus1)?.log()?;
    Ok((total - (logits * truth)?.sum(D::Minus1)?)?.mean_all()?)
}

fn mean_loss(module: &Module, seed: u64, checks: u64) -> Result<f64, Error> {
    let mut sum = 0.0;
    for index in 0..checks {
        sum += loss(module, &case(seed, "balances check", index)?)?.to_scalar::<f32>()?;
    }
    Ok(f64::from(sum) / checks as f64)
}

/// Trains for `effort.steps` steps at `effort.rate`, each on a new network.
pub fn train(seed: u64, effort: &Effort, watch: &mut Watch<'_>) -> Result<State, Error> {
    let mut values = fresh(LAYERS, seed);
    values.iter_mut().rev().take(BINS).for_each(|bias| *bias = 0.0);
    let mut state = State::with_values(seed, false, values);
    let module = Module::new(LAYERS, false, &state.values)?;
    let checks = CHECKS.min(effort.steps as u64 / 10 + 1);
    state.first_loss = Some(mean_loss(&module, seed, checks)?);
    while state.step < effort.steps {
        let loss = loss(&module, &case(seed, "balances", state.step as u64)?)?;
        adam(&mut state, module.gradient_of(&loss)?, effort);
        module.set(&state.values)?;
        let (done, total) = (state.step, effort.steps);
        watch(&Progress { stage: "steps", done, total, note: String::new() });
    }
    state.best_loss = Some(mean_loss(&module, seed, checks)?);
    state.best.clone_from(&state.values);
    Ok(state)
}

/// The cross-entropy on the unknown channels of networks that no training sees: of the model, and
/// of the best histogram that is the same for all channels of all those networks.
pub fn evaluate(model: &BalanceModel, seed: u64) -> Result<[f64; 2], Error> {
    let (mut learned, mut counts) = (0.0, [0.0_f64; BINS]);
    for index in 0..20 {
        let Case { topology, known, shares } = case(seed, "balances evaluation", index)?;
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
