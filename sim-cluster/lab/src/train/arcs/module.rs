//! Implements the graph neural network of `debal_learn::gnn` with candle's tensors, so that
//! training can compute its gradient.
//!
//! It uses `index_select` and `index_add`, because the gradients of `scatter` and `scatter_add` are
//! wrong in candle 0.11.

use crate::train::Error;
use crate::train::random::Random;
use candle_core::{Device, Tensor, Var};
use debal_learn::gnn::{ARC_FEATURES, Features, Graph, NODE_FEATURES, OUTPUTS, shapes};
use debal_learn::model;

/// The random stream of the initial weights. Training steps use the streams from 0 on.
const INITIAL_WEIGHTS_STREAM: u64 = 1 << 40;
/// The index of the input layer's weights for arcs. Each input layer's biases follow its weights.
const ARC_INPUT_TENSOR: usize = 0;
const NODE_INPUT_TENSOR: usize = 2;
/// The index of the first message-passing layer's first tensor.
const FIRST_LAYER_TENSOR: usize = 4;
/// A layer has three weight matrices and a bias for nodes, then four matrices and a bias for arcs.
const TENSORS_PER_LAYER: usize = 9;
/// The bound on the initial biases of the readout (the output layer), as log-odds.
const MAX_INITIAL_LOG_ODDS: f64 = 5.0;
/// The shares of a capacity from which those biases are derived.
const KNOTS: [f32; OUTPUTS] =
    [0.0, 0.025, 0.05, 0.1, 0.15, 0.2, 0.3, 0.4, 0.45, 0.5, 0.55, 0.6, 0.7, 0.8, 0.9, 1.0];

/// A graph and its features, as tensors.
#[derive(Debug)]
pub(crate) struct Inputs {
    arcs: Tensor,
    nodes: Tensor,
    /// For each arc, the node that it leaves.
    tail: Tensor,
    head: Tensor,
    /// For each arc, the opposite direction of its channel.
    reverse: Tensor,
    /// One over each node's degree, which turns a sum over its arcs into a mean.
    inverse_degree: Tensor,
}

impl Inputs {
    pub fn new(graph: &Graph, features: &Features) -> Result<Self, Error> {
        let arcs = graph.arcs();
        let nodes = graph.nodes();
        let matrix =
            |values: Vec<f32>, shape: (usize, usize)| Tensor::from_vec(values, shape, &Device::Cpu);
        let per_arc = |index_of: &dyn Fn(usize) -> usize| {
            let values: Vec<u32> = (0..arcs).map(|arc| index_of(arc) as u32).collect();
            Tensor::from_vec(values, arcs, &Device::Cpu)
        };

        let inverse_degrees = (0..nodes).map(|node| 1.0 / graph.leaving(node).len().max(1) as f32);
        Ok(Self {
            arcs: matrix(features.arcs.as_flattened().to_vec(), (arcs, ARC_FEATURES))?,
            nodes: matrix(features.nodes.as_flattened().to_vec(), (nodes, NODE_FEATURES))?,
            tail: per_arc(&|arc| graph.tail(arc))?,
            head: per_arc(&|arc| graph.head(arc))?,
            reverse: per_arc(&|arc| arc ^ 1)?,
            inverse_degree: matrix(inverse_degrees.collect(), (nodes, 1))?,
        })
    }
}

/// The network's trainable weights.
#[derive(Debug)]
pub(crate) struct Module {
    variables: Vec<Var>,
    layers: usize,
}

/// Draws the initial weights, in the order of `debal_learn::gnn::shapes`. They are normal, and
/// scaled to preserve the variance of activations.
pub(crate) fn initial_weights(layers: usize, seed: u64) -> Vec<f32> {
    let mut rng = Random::new(seed, INITIAL_WEIGHTS_STREAM);
    let mut values = Vec::new();
    let shapes = shapes(layers);
    // The last two tensors are the weights and the biases of the readout.
    let readout = shapes.len() - 2;

    for (index, (rows, columns)) in shapes.into_iter().enumerate() {
        let scale = match index {
            // Biases.
            _ if rows == 1 => 0.0,
            _ if index == readout => 0.02,
            ARC_INPUT_TENSOR | NODE_INPUT_TENSOR => (1.5 / rows as f64).sqrt(),
            _ => 0.5 * (1.0 / rows as f64).sqrt(),
        };
        if index == readout + 1 {
            values.extend(initial_readout_biases());
        } else {
            values.extend((0..rows * columns).map(|_| (scale * rng.normal()) as f32));
        }
    }
    values
}

/// The readout's initial biases: the largest log-odds, and then an encoding of the steps in
/// log-odds between the `KNOTS`. Training reproduces the shipped models only if it starts from
/// exactly these values.
fn initial_readout_biases() -> [f32; OUTPUTS] {
    let log_odds = |share: f64| {
        ((1.0 - share) / share).ln().clamp(-MAX_INITIAL_LOG_ODDS, MAX_INITIAL_LOG_ODDS)
    };
    let mut biases = [MAX_INITIAL_LOG_ODDS as f32; OUTPUTS];
    for (slot, pair) in biases[1..].iter_mut().zip(KNOTS.windows(2)) {
        let step = log_odds(f64::from(pair[0])) - log_odds(f64::from(pair[1]));
        let step = step.max(0.05);
        // This is the x for which (x + sqrt(x^2 + 4)) / 2 equals `step`.
        *slot = (step - 1.0 / step) as f32;
    }
    biases
}

impl Module {
    /// `values` are in the order of `debal_learn::gnn::shapes`.
    pub fn new(layers: usize, values: &[f32]) -> Result<Self, Error> {
        let mut variables = Vec::new();
        let mut offset = 0;
        for (rows, columns) in shapes(layers) {
            let part = values.get(offset..offset + rows * columns).unwrap_or_default();
            let tensor = Tensor::from_slice(part, (rows, columns), &Device::Cpu)?;
            variables.push(Var::from_tensor(&tensor)?);
            offset += rows * columns;
        }
        Ok(Self { variables, layers })
    }

    /// Replaces all weights.
    pub(crate) fn set_weights(&self, values: &[f32]) -> Result<(), Error> {
        let mut offset = 0;
        for variable in &self.variables {
            let count = variable.elem_count();
            let part = values.get(offset..offset + count).unwrap_or_default();
            variable.set(&Tensor::from_slice(part, variable.dims(), &Device::Cpu)?)?;
            offset += count;
        }
        Ok(())
    }

    /// The forward pass. Returns each arc's outputs.
    pub(crate) fn forward(&self, inputs: &Inputs) -> Result<Tensor, Error> {
        let weights = |index: usize| self.variables[index].as_tensor();
        let affine = |x: &Tensor, index: usize| -> Result<Tensor, Error> {
            Ok(x.matmul(weights(index))?.broadcast_add(weights(index + 1))?)
        };

        let mut arcs = affine(&inputs.arcs, ARC_INPUT_TENSOR)?.relu()?;
        let mut nodes = affine(&inputs.nodes, NODE_INPUT_TENSOR)?.relu()?;
        for layer in 0..self.layers {
            let first = FIRST_LAYER_TENSOR + layer * TENSORS_PER_LAYER;
            // Update each node from the means of its outgoing and incoming arcs.
            let mut sum = nodes.matmul(weights(first))?;
            let zeros = nodes.zeros_like()?;
            let outgoing =
                zeros.index_add(&inputs.tail, &arcs, 0)?.broadcast_mul(&inputs.inverse_degree)?;
            let incoming =
                zeros.index_add(&inputs.head, &arcs, 0)?.broadcast_mul(&inputs.inverse_degree)?;
            sum = (sum + outgoing.matmul(weights(first + 1))?)?;
            sum = (sum + incoming.matmul(weights(first + 2))?)?;
            nodes = (nodes + sum.broadcast_add(weights(first + 3))?.relu()?)?;

            // Update each arc from its opposite direction and its two nodes.
            let reverse = arcs.index_select(&inputs.reverse, 0)?;
            let mut sum = arcs.matmul(weights(first + 4))?;
            sum = (sum + reverse.matmul(weights(first + 5))?)?;
            let tail = nodes.matmul(weights(first + 6))?.index_select(&inputs.tail, 0)?;
            let head = nodes.matmul(weights(first + 7))?.index_select(&inputs.head, 0)?;
            sum = ((sum + tail)? + head)?;
            arcs = (arcs + sum.broadcast_add(weights(first + 8))?.relu()?)?;
        }
        affine(&arcs, FIRST_LAYER_TENSOR + self.layers * TENSORS_PER_LAYER)
    }

    /// The gradient of `loss`, in the order of the weights.
    pub(super) fn gradient_of(&self, loss: &Tensor) -> Result<Vec<f32>, Error> {
        let gradients = loss.backward()?;
        let mut gradient = Vec::new();
        for variable in &self.variables {
            match gradients.get(variable.as_tensor()) {
                Some(part) => gradient.extend(part.flatten_all()?.to_vec1::<f32>()?),
                None => gradient.extend(std::iter::repeat_n(0.0, variable.elem_count())),
            }
        }
        Ok(gradient)
    }
}

/// Splits the weights into the tensors of a model file.
pub(crate) fn tensors(layers: usize, values: &[f32]) -> Vec<model::Tensor> {
    let mut offset = 0;
    let tensor = |(rows, columns): (usize, usize)| {
        let values = values.get(offset..offset + rows * columns).unwrap_or_default().to_vec();
        offset += rows * columns;
        model::Tensor { rows, columns, values }
    };
    shapes(layers).into_iter().map(tensor).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_learn::gnn::{Channel, Network, demand};
    use debal_learn::model::ModelFile;

    const LAYERS: usize = 2;

    /// A ring with chords and unequal capacities.
    fn sample() -> (Graph, Features) {
        let channel = |number: u32| Channel {
            ends: [number % 20, (number + 1 + number / 20 * 7) % 20],
            capacity_msat: 1_000_000_000 * u64::from(1 + number % 5),
            fees: [None; 2],
        };
        let graph = Graph::new(20, (0..50).map(channel).collect()).unwrap();
        let counts: Vec<_> = (0..100).map(|arc| (arc % 3 != 0).then_some(arc % 11)).collect();
        let features = demand::features(&graph, &counts);
        (graph, features)
    }

    #[test]
    fn the_agents_inference_agrees_with_the_tensors() {
        let (graph, features) = sample();
        let inputs = Inputs::new(&graph, &features).unwrap();
        let shipped = ModelFile::read(demand::MODEL).unwrap().tensors;
        let trained: Vec<f32> = shipped.into_iter().flat_map(|tensor| tensor.values).collect();

        for values in [initial_weights(LAYERS, 7), trained] {
            let expected = Module::new(LAYERS, &values).unwrap().forward(&inputs).unwrap();
            let expected: Vec<Vec<f32>> = expected.to_vec2().unwrap();
            let network = Network::from_tensors(&tensors(LAYERS, &values)).unwrap();

            let found = network.raw(&graph, &features);
            assert_eq!(found.len(), expected.len());
            for (found, expected) in found.iter().flatten().zip(expected.iter().flatten()) {
                assert!((found - expected).abs() <= 1e-4 * found.abs().max(1.0), "{found}");
            }
        }
    }

    #[test]
    fn the_gradient_is_the_slope_of_the_loss() {
        const STEP: f64 = 2e-3;
        let (graph, features) = sample();
        let inputs = Inputs::new(&graph, &features).unwrap();
        let values = initial_weights(LAYERS, 3);
        let module = Module::new(LAYERS, &values).unwrap();
        let loss = || module.forward(&inputs).unwrap().tanh().unwrap().mean_all().unwrap();

        let gradient = module.gradient_of(&loss()).unwrap();
        let length = gradient.iter().map(|slope| f64::from(*slope).powi(2)).sum::<f64>().sqrt();
        let loss_after = |step: f64| {
            let moved = values.iter().zip(&gradient);
            let moved = moved.map(|(value, slope)| value + (step / length) as f32 * slope);
            module.set_weights(&moved.collect::<Vec<_>>()).unwrap();
            f64::from(loss().to_scalar::<f32>().unwrap())
        };

        // Along the gradient, the loss rises by the gradient's length.
        let slope = (loss_after(STEP) - loss_after(-STEP)) / (2.0 * STEP);
        assert!((slope / length - 1.0).abs() < 0.03, "{slope} {length}");
    }
}
