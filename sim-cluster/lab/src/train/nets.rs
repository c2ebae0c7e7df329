//! The initial weights of a multilayer perceptron.

use crate::train::random::Random;
use debal_learn::net::Net;

/// The number of the random stream for the initial weights. The generations of the training that
/// follows use the streams from 0 on.
const INITIAL_WEIGHTS_STREAM: u64 = 1 << 40;

/// Draws normal weights for layers of these sizes, scaled to preserve the variance of activations.
/// The last layer has small weights and `last_biases`; all other biases are zero.
pub(crate) fn initial_weights(sizes: &[usize], last_biases: &[f32], seed: u64) -> Vec<f32> {
    let mut rng = Random::new(seed, INITIAL_WEIGHTS_STREAM);
    let mut values = Vec::with_capacity(Net::count(sizes));
    let layers = sizes.len() - 1;
    for (layer, pair) in sizes.windows(2).enumerate() {
        let is_last = layer + 1 == layers;
        let scale = if is_last { 0.1 } else { 1.5 } / (pair[0] as f64).sqrt();
        values.extend((0..pair[0] * pair[1]).map(|_| (scale * rng.normal()) as f32));
        let bias = |index: usize| last_biases.get(index).copied().filter(|_| is_last);
        values.extend((0..pair[1]).map(|index| bias(index).unwrap_or(0.0)));
    }
    values
}
