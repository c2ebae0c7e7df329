//! The optimiser of the GNNs: Adam with gradient clipping, weight decay and a cosine schedule.

/// The length and the learning rate of a training.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    pub steps: usize,
    /// The initial learning rate. It falls along a cosine to a fiftieth.
    pub rate: f32,
}

/// The schedule of a full training. Each shipped model uses this learning rate, with its own number
/// of steps.
pub(crate) const FULL: Schedule = Schedule { steps: 2_400, rate: 3e-3 };
/// A smoke test, which shows within a minute that the loss falls.
pub(crate) const CI: Schedule = Schedule { steps: 120, rate: 5e-3 };

/// The state of a training.
#[derive(Clone, Debug, PartialEq)]
pub struct State {
    /// The number of finished steps.
    pub step: usize,
    /// The weights.
    pub values: Vec<f32>,
    first_moments: Vec<f32>,
    second_moments: Vec<f32>,
    /// The validation loss before the first step.
    pub first_loss: Option<f64>,
    /// The validation loss after the last step.
    pub final_loss: Option<f64>,
}

impl State {
    pub(super) fn with_values(values: Vec<f32>) -> Self {
        let zeros = vec![0.0; values.len()];
        Self {
            step: 0,
            values,
            first_moments: zeros.clone(),
            second_moments: zeros,
            first_loss: None,
            final_loss: None,
        }
    }
}

/// Takes one step against the gradient.
pub(crate) fn adam(state: &mut State, gradient: Vec<f32>, schedule: &Schedule) {
    const BETA_1: f32 = 0.9;
    const BETA_2: f32 = 0.98;
    const MAX_NORM: f32 = 1.0;
    const WEIGHT_DECAY: f32 = 1e-5;

    let norm = gradient.iter().map(|value| value * value).sum::<f32>().sqrt();
    let clipping = if norm > MAX_NORM { MAX_NORM / norm } else { 1.0 };

    let progress = state.step as f32 / schedule.steps.max(1) as f32;
    let cosine = 0.5 + 0.5 * (std::f32::consts::PI * progress).cos();
    let rate = schedule.rate * (0.02 + 0.98 * cosine);

    let count = (state.step + 1) as i32;
    let first_correction = 1.0 - BETA_1.powi(count);
    let second_correction = 1.0 - BETA_2.powi(count);
    let moments = state.first_moments.iter_mut().zip(&mut state.second_moments);
    for ((value, (first, second)), derivative) in state.values.iter_mut().zip(moments).zip(gradient)
    {
        let derivative = derivative * clipping;
        *first = BETA_1 * *first + (1.0 - BETA_1) * derivative;
        *second = BETA_2 * *second + (1.0 - BETA_2) * derivative * derivative;
        let update = (*first / first_correction) / ((*second / second_correction).sqrt() + 1e-8);
        *value -= rate * (update + WEIGHT_DECAY * *value);
    }
    state.step += 1;
}
