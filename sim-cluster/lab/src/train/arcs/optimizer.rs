//! The size of a training, its checkpoint, and the step of Adam that all GNNs learn by.

use serde::{Deserialize, Serialize};

/// How much is drawn and how long is learned.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Effort {
    /// Networks drawn to learn on.
    pub cases: usize,
    /// Networks drawn to choose by.
    pub checks: usize,
    /// Nodes of the graphs whose cores they are, from and to.
    pub nodes: (usize, usize),
    /// Moments of a run.
    pub moments: usize,
    /// Steps at most.
    pub steps: usize,
    /// A check every so many steps.
    pub check_every: usize,
    /// Checks without a better one before it stops.
    pub patience: usize,
    /// Step of Adam at the start; it falls by a cosine to a fiftieth.
    pub rate: f32,
}

/// As the shipped model is made.
pub(crate) const FULL: Effort = Effort {
    cases: 32,
    checks: 6,
    nodes: (200, 4_000),
    moments: 2,
    steps: 2_400,
    check_every: 60,
    patience: 12,
    rate: 3e-3,
};

/// Shows within a minute that the loop learns.
pub(crate) const CI: Effort = Effort {
    cases: 3,
    checks: 1,
    nodes: (300, 400),
    moments: 2,
    steps: 120,
    check_every: 20,
    patience: 10,
    rate: 5e-3,
};

/// The whole state after some steps.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct State {
    /// Seed of all draws.
    pub seed: u64,
    /// Steps done.
    pub step: usize,
    /// The weights.
    pub values: Vec<f32>,
    first: Vec<f32>,
    second: Vec<f32>,
    /// Loss on what chooses, before the first step.
    pub first_loss: Option<f64>,
    /// The best such loss.
    pub best_loss: Option<f64>,
    /// The weights that had it.
    pub best: Vec<f32>,
    /// Checks since then.
    pub stale: usize,
}

impl State {
    pub(super) fn with_values(seed: u64, values: Vec<f32>) -> Self {
        let zeros = vec![0.0; values.len()];
        Self {
            seed,
            step: 0,
            best: values.clone(),
            values,
            first: zeros.clone(),
            second: zeros,
            first_loss: None,
            best_loss: None,
            stale: 0,
        }
    }
}

/// Moves the weights against a gradient.
pub(crate) fn adam(state: &mut State, gradient: Vec<f32>, effort: &Effort) {
    const KEEP: (f32, f32) = (0.9, 0.98);
    const LONGEST: f32 = 1.0;
    const DECAY: f32 = 1e-5;
    let length = gradient.iter().map(|value| value * value).sum::<f32>().sqrt();
    let cut = if length > LONGEST { LONGEST / length } else { 1.0 };
    let done = state.step as f32 / effort.steps.max(1) as f32;
    let fall = 0.5 + 0.5 * (std::f32::consts::PI * done).cos();
    let rate = effort.rate * (0.02 + 0.98 * fall);
    let count = (state.step + 1) as i32;
    let (first_scale, second_scale) = (1.0 - KEEP.0.powi(count), 1.0 - KEEP.1.powi(count));
    let moments = state.first.iter_mut().zip(&mut state.second);
    for ((value, (first, second)), slope) in state.values.iter_mut().zip(moments).zip(gradient) {
        let slope = slope * cut;
        *first = KEEP.0 * *first + (1.0 - KEEP.0) * slope;
        *second = KEEP.1 * *second + (1.0 - KEEP.1) * slope * slope;
        let way = (*first / first_scale) / ((*second / second_scale).sqrt() + 1e-8);
        *value -= rate * (way + DECAY * *value);
    }
    state.step += 1;
}
