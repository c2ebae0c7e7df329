//! Training of the demand model, on generated networks, senders and payments.
//!
//! The model forecasts how the forwards of a group divide among its arcs (channel directions). A
//! training case holds the true shares for one network. Each step draws a history of a random
//! length from them, and gives the model the rounded counts that the members would publish.

use super::balances::{LAYERS, log_uniform, zero_or_uniform};
use super::module::{Inputs, Module, initial_weights};
use super::optimizer::{Schedule, State, adam};
use crate::train::group::routes::{Preference, Routes};
use crate::train::group::world::{Arc, Network};
use crate::train::{Error, Progress, ProgressFn, failure};
use candle_core::{Device, Tensor};
use debal_learn::gnn::demand::{DemandGnn, features, from_counts};
use debal_learn::gnn::{Channel, Graph};
use debal_plan::topology::random::{Weighted, normal, stream};
use debal_protocol::cycles::demand::RoughCount;
use debal_rebalance::search::graph::Policy;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeSet;

/// The number of training steps of the shipped model.
pub(crate) const STEPS: usize = 6_000;
/// Routing a network's payments takes longer than a training step, so each case is reused for
/// several steps.
const STEPS_PER_CASE: usize = 6;
const VALIDATION_CASES: u64 = 20;
/// The number of random amounts for which each sender's routes are computed.
const AMOUNTS_PER_SENDER: usize = 5;

/// A training example: the graph of a group's members, and its true demand.
struct Case {
    graph: Graph,
    /// The forwards on each arc, divided by the mean of all arcs.
    demand: Vec<f64>,
}

/// Draws a network, which may be anything from a ring to a dense mesh of hubs. Larger nodes have
/// more and larger channels.
fn random_network(rng: &mut ChaCha8Rng) -> Network {
    let nodes = log_uniform(rng, 6.0, 100.0) as usize;
    let inequality = rng.random_range(0.2..1.3);
    let sizes: Vec<f64> = (0..nodes).map(|_| inequality * normal(rng)).collect();
    let fee_spread = zero_or_uniform(rng, 0.85, 0.5..2.0);
    let fee_levels: Vec<f64> = (0..nodes).map(|_| 5.0 + fee_spread * normal(rng)).collect();
    let capacity_level = rng.random_range(14.0..17.0);

    let by_size = Weighted::new(sizes.iter().map(|size| size.exp()));
    let extra_channels =
        (nodes as f64 * log_uniform(rng, 0.3, 0.4 * nodes.min(50) as f64)) as usize;
    let is_ring = rng.random_bool(0.5);

    // First one channel for each node, and then extra ones between nodes that are drawn by size.
    let mut pairs = BTreeSet::new();
    for number in 0..nodes + extra_channels {
        let mut draw = || by_size.draw(rng).unwrap_or(0);
        let node = if number < nodes { number } else { draw() };
        let peer = if number < nodes && is_ring { (node + 1) % nodes } else { draw() };
        pairs.extend((node != peer).then_some([node.min(peer), node.max(peer)]));
    }

    let mut arcs = Vec::new();
    let mut leaving = vec![Vec::new(); nodes];
    for [node, peer] in pairs {
        let size = capacity_level + 0.4 * (sizes[node] + sizes[peer]) + 1.1 * normal(rng);
        let capacity_sat = size.exp().max(2e4) as u64;
        for [from, to] in [[node, peer], [peer, node]] {
            let ppm = (fee_levels[from] + fee_spread * normal(rng)).exp().min(1e5) as u64;
            let policy = Policy { ppm, max_msat: capacity_sat * 990, ..Policy::default() };
            leaving[from].push(arcs.len());
            arcs.push(Arc { from, to, capacity_sat, reserve_msat: 0, policy });
        }
    }
    Network {
        name: String::new(),
        arcs,
        leaving,
        graph: debal_rebalance::engine::node::PublicGraph::default(),
    }
}

/// Draws each pair's share of all payments, indexed by sender and then by recipient. Some payments
/// are between random nodes, and the others between recurring partners.
fn payment_shares(network: &Network, rng: &mut ChaCha8Rng) -> Vec<Vec<f64>> {
    let capacity_exponent = rng.random_range(0.0..1.0);
    let noise = zero_or_uniform(rng, 0.6, 0.0..1.2);
    let mut popularity = || -> Vec<f64> {
        let of_node = |arcs: &Vec<usize>| {
            let sat: u64 = arcs.iter().map(|arc| network.arcs[*arc].capacity_sat).sum();
            (sat as f64).powf(capacity_exponent) * (noise * normal(rng)).exp()
        };
        network.leaving.iter().map(of_node).collect()
    };
    let senders = popularity();
    let recipients = popularity();

    let recurring_share = rng.random_range(-0.2..1.2_f64).clamp(0.0, 1.0);
    let scale =
        (1.0 - recurring_share) / senders.iter().sum::<f64>() / recipients.iter().sum::<f64>();
    let row = |sender: &f64| recipients.iter().map(|other| scale * sender * other).collect();
    let mut shares: Vec<Vec<f64>> = senders.iter().map(row).collect();

    let partners = (senders.len() as f64 * log_uniform(rng, 1.0, 10.0)) as usize;
    let return_share = zero_or_uniform(rng, 0.3, 0.0..1.0);
    let ends = [senders, recipients].map(Weighted::new);
    for _ in 0..partners {
        let [sender, recipient] = ends.each_ref().map(|nodes| nodes.draw(rng).unwrap_or(0));
        shares[sender][recipient] += recurring_share / partners as f64;
        shares[recipient][sender] += return_share * recurring_share / partners as f64;
    }
    shares
}

/// Draws payments and routes them. Returns the share of them that is forwarded over each arc.
fn forwards(network: &Network, rng: &mut ChaCha8Rng) -> Vec<f64> {
    let median_sat = log_uniform(rng, 2e4, 5e5);
    let depleted_share = zero_or_uniform(rng, 0.7, 0.0..0.3);
    let preference = if rng.random_bool(0.25) {
        Preference::FewestHops
    } else {
        Preference::Cheapest { hop_ppm: log_uniform(rng, 50.0, 3_000.0) as u64 }
    };

    let mut forwards = vec![0.0; network.arcs.len()];
    for (sender, shares) in payment_shares(network, rng).iter().enumerate() {
        for _ in 0..AMOUNTS_PER_SENDER {
            let msat = (1e3 * median_sat * (1.2 * normal(rng)).exp()) as u64;
            // Some of the sender's channels are depleted.
            let mut depleted = network.leaving[sender].clone();
            depleted.retain(|_| rng.random_bool(depleted_share));

            let routes = Routes::new(network, sender, msat, preference, &depleted);
            for (recipient, share) in shares.iter().enumerate() {
                // The first hop is the sender's own, and so is no forward.
                for arc in routes.to(recipient).into_iter().flatten().skip(1) {
                    forwards[arc] += share / AMOUNTS_PER_SENDER as f64;
                }
            }
        }
    }
    forwards
}

impl Case {
    /// Draws networks until the members of one forward to each other.
    fn draw(rng: &mut ChaCha8Rng) -> Result<Self, Error> {
        loop {
            let network = random_network(rng);
            let forwards = forwards(&network, rng);
            let membership = 1.0 - zero_or_uniform(rng, 0.3, 0.0..0.7);
            let members = (network.leaving.len() as f64 * membership).ceil() as usize;

            // The members are the first nodes. Only the arcs between two of them count.
            let mut arcs: Vec<usize> = (0..network.arcs.len()).collect();
            arcs.retain(|arc| network.arcs[*arc].from.max(network.arcs[*arc].to) < members);
            let total: f64 = arcs.iter().map(|arc| forwards[*arc]).sum();
            if total <= 0.0 {
                continue;
            }

            let channels =
                arcs.iter().step_by(2).map(|arc| network.arcs[*arc]).map(|arc| Channel {
                    ends: [arc.from as u32, arc.to as u32],
                    capacity_msat: arc.capacity_sat * 1_000,
                    fees: [None; 2],
                });
            return Ok(Self {
                graph: Graph::new(members as u32, channels.collect()).map_err(failure)?,
                demand: arcs.iter().map(|arc| forwards[*arc] * arcs.len() as f64 / total).collect(),
            });
        }
    }

    /// Draws the published counts, for a history with this mean number of forwards on an arc. Some
    /// members may publish none.
    fn counts(&self, forwards_per_arc: f64, rng: &mut ChaCha8Rng) -> Vec<Option<u32>> {
        let silent_share = zero_or_uniform(rng, 0.25, 0.0..1.0);
        let publishes: Vec<bool> =
            (0..self.graph.nodes()).map(|_| !rng.random_bool(silent_share)).collect();

        let count = |(arc, demand): (usize, &f64)| {
            let count = RoughCount::new(poisson(forwards_per_arc * demand, rng));
            publishes[self.graph.tail(arc)].then(|| count.payments())
        };
        self.demand.iter().enumerate().map(count).collect()
    }

    /// The Kullback-Leibler divergence of a forecast from the true shares, in nats.
    fn divergence(&self, forecast: &[f64]) -> f64 {
        let used = self.demand.iter().zip(forecast).filter(|(demand, _)| **demand > 0.0);
        used.map(|(demand, predicted)| demand * (demand / predicted).ln()).sum::<f64>()
            / self.demand.len() as f64
    }

    /// The training loss: draws new counts, and returns the cross-entropy of the module's forecast
    /// from them against the true shares.
    fn loss(&self, module: &Module, rng: &mut ChaCha8Rng) -> Result<Tensor, Error> {
        let max_forwards_per_arc = if rng.random_bool(0.9) { 30.0 } else { 30_000.0 };
        let forwards_per_arc = log_uniform(rng, 0.02, max_forwards_per_arc);
        let shares = self.demand.iter().map(|demand| (demand / self.demand.len() as f64) as f32);
        cross_entropy(module, &self.graph, &self.counts(forwards_per_arc, rng), shares)
    }
}

/// The cross-entropy of the module's forecast from `counts`, against each arc's true share.
pub(super) fn cross_entropy(
    module: &Module,
    graph: &Graph,
    counts: &[Option<u32>],
    shares: impl Iterator<Item = f32>,
) -> Result<Tensor, Error> {
    let features = features(graph, counts);
    // The first feature of an arc is its estimate from the counts, which the module's output
    // corrects.
    let counted = Tensor::from_iter(features.arcs.iter().map(|row| row[0]), &Device::Cpu)?;
    let shares = Tensor::from_iter(shares, &Device::Cpu)?;

    let outputs = module.forward(&Inputs::new(graph, &features)?)?;
    let logits = (outputs.narrow(1, 0, 1)?.flatten_all()? + counted)?;
    // Subtracting the maximum keeps `exp` from overflowing.
    let logits = logits.broadcast_sub(&logits.max_keepdim(0)?.detach())?;
    Ok((logits.exp()?.sum_all()?.log()? - (logits * shares)?.sum_all()?)?)
}

/// Draws a Poisson count. A large mean uses the normal approximation.
fn poisson(mean: f64, rng: &mut ChaCha8Rng) -> u32 {
    if mean > 30.0 {
        return (mean + mean.sqrt() * normal(rng)).round() as u32;
    }

    let mut time = 0.0;
    let arrivals = std::iter::repeat_with(|| {
        time -= rng.random::<f64>().ln();
        time
    });
    arrivals.take_while(|time| *time < mean).count() as u32
}

fn mean_loss(module: &Module, seed: u64) -> Result<f64, Error> {
    let rng = &mut stream(seed, "demand check", 0);
    let mut sum = 0.0;
    for _ in 0..VALIDATION_CASES {
        sum += Case::draw(rng)?.loss(module, rng)?.to_scalar::<f32>()?;
    }
    Ok(f64::from(sum) / VALIDATION_CASES as f64)
}

/// Trains a model from random initial weights.
pub(crate) fn train(
    seed: u64,
    schedule: &Schedule,
    on_progress: &mut ProgressFn<'_>,
) -> Result<State, Error> {
    let rng = &mut stream(seed, "demand", 0);
    let cases = (0..=schedule.steps / STEPS_PER_CASE).map(|_| Case::draw(rng));
    let cases = cases.collect::<Result<Vec<Case>, Error>>()?;

    let mut state = State::with_values(initial_weights(LAYERS, seed));
    let module = Module::new(LAYERS, &state.values)?;
    state.first_loss = Some(mean_loss(&module, seed)?);

    for case in cases.iter().cycle().take(schedule.steps) {
        let loss = case.loss(&module, rng)?;
        adam(&mut state, module.gradient_of(&loss)?, schedule);
        module.set_weights(&state.values)?;
        let note = String::new();
        on_progress(&Progress { stage: "steps", done: state.step, total: schedule.steps, note });
    }

    state.final_loss = Some(mean_loss(&module, seed)?);
    Ok(state)
}

/// The mean divergences of three forecasts from the true demand.
#[derive(Debug, Default)]
pub(crate) struct Divergences {
    pub gnn: f64,
    pub counts: f64,
    pub uniform: f64,
}

/// Scores the forecasts on networks that no training sees, for a history with this mean number of
/// forwards on an arc.
pub(crate) fn evaluate(
    model: &DemandGnn,
    forwards_per_arc: f64,
    seed: u64,
) -> Result<Divergences, Error> {
    let mut means = Divergences::default();
    for index in 0..VALIDATION_CASES {
        let rng = &mut stream(seed, "demand evaluation", index);
        let case = Case::draw(rng)?;
        let counts = case.counts(forwards_per_arc, rng);
        let mean_term = |forecast: Vec<f64>| case.divergence(&forecast) / VALIDATION_CASES as f64;

        let predicted = model
            .predict(&case.graph, &counts)
            .map_err(|_| failure("the model's output is not finite"))?;
        means.gnn += mean_term(predicted);
        means.counts += mean_term(from_counts(&counts));
        means.uniform += mean_term(vec![1.0; counts.len()]);
    }
    Ok(means)
}
