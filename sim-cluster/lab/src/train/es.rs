//! Evolution strategies, with mirrored perturbations, rank-based fitness and Adam.
//!
//! The result depends neither on the number of threads nor on a stop and a resume: each generation
//! has its own random stream, and a checkpoint holds the whole state.

use crate::train::pool;
use crate::train::random::Random;
use crate::train::{Error, Progress, ProgressFn};
use serde::{Deserialize, Serialize};

/// The hyperparameters of a search.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    /// The number of mirrored pairs in a generation.
    pub pairs: usize,
    /// The maximum number of generations.
    pub generations: usize,
    /// The standard deviation of a perturbation.
    pub sigma: f64,
    /// Adam's initial learning rate. It falls linearly to a tenth.
    pub step: f64,
    /// The search stops after this many validations without an improvement.
    pub patience: usize,
    /// The number of generations between two validations.
    pub validate_every: usize,
}

/// The state of a search. Its serialised form is the format of a checkpoint.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct State {
    pub seed: u64,
    /// The number of finished generations.
    pub generation: usize,
    /// The current parameters, around which perturbations are drawn.
    pub mean: Vec<f32>,
    #[serde(rename = "first")]
    first_moments: Vec<f32>,
    #[serde(rename = "second")]
    second_moments: Vec<f32>,
    /// The validation score before the first generation.
    pub first_score: Option<f64>,
    /// The best validation score so far.
    pub best_score: Option<f64>,
    /// The parameters that had the best score.
    pub best: Vec<f32>,
    /// The number of validations since the best.
    pub stale: usize,
}

impl State {
    /// A search that begins at `mean`.
    pub fn new(seed: u64, mean: Vec<f32>) -> Self {
        let zeros = vec![0.0; mean.len()];
        Self {
            seed,
            generation: 0,
            best: mean.clone(),
            mean,
            first_moments: zeros.clone(),
            second_moments: zeros,
            first_score: None,
            best_score: None,
            stale: 0,
        }
    }

    /// Whether all vectors have the same length, which a damaged checkpoint may violate.
    pub(crate) fn is_consistent(&self) -> bool {
        let width = self.mean.len();
        [&self.first_moments, &self.second_moments, &self.best]
            .iter()
            .all(|part| part.len() == width)
    }
}

/// The objective of a search. Higher scores are better, and both functions must be deterministic.
pub trait Task: Sync {
    /// The training score of `values`. All candidates of a generation get the same random cases.
    fn score(&self, values: &[f32], generation: usize) -> f64;
    /// The score on validation cases, which decides which parameters are kept.
    fn validate(&self, values: &[f32]) -> f64;
}

/// Searches until the last generation, until the score stops improving, or until `on_progress`
/// returns `false`. Calls `save` after each validation.
pub fn search(
    task: &dyn Task,
    settings: &Settings,
    mut state: State,
    on_progress: &mut ProgressFn<'_>,
    save: &mut dyn FnMut(&State) -> Result<(), Error>,
) -> Result<State, Error> {
    if state.best_score.is_none() {
        state.first_score = Some(task.validate(&state.mean));
        state.best_score = state.first_score;
    }

    while state.generation < settings.generations && state.stale < settings.patience {
        run_generation(task, settings, &mut state);
        let is_last = state.generation == settings.generations;
        if state.generation.is_multiple_of(settings.validate_every.max(1)) || is_last {
            let score = task.validate(&state.mean);
            if state.best_score.is_none_or(|best| score > best) {
                state.best_score = Some(score);
                state.best.clone_from(&state.mean);
                state.stale = 0;
            } else {
                state.stale += 1;
            }

            save(&state)?;
            let best = state.best_score.unwrap_or(score);
            let should_continue = on_progress(&Progress {
                stage: "search",
                done: state.generation,
                total: settings.generations,
                note: format!("score {score:.2}, best {best:.2}"),
            });
            if !should_continue {
                break;
            }
        }
    }
    Ok(state)
}

/// Runs one generation: scores perturbations of the mean, and moves it along the estimated
/// gradient.
fn run_generation(task: &dyn Task, settings: &Settings, state: &mut State) {
    let index = state.generation;
    let width = state.mean.len();
    let noise: Vec<f32> = {
        let mut rng = Random::new(state.seed, index as u64);
        (0..settings.pairs * width).map(|_| rng.normal() as f32).collect()
    };

    let mean = &state.mean;
    let sigma = settings.sigma as f32;
    let scores = pool::map(2 * settings.pairs, pool::threads(), |candidate| {
        let signed_sigma = if candidate % 2 == 0 { sigma } else { -sigma };
        let noise = &noise[candidate / 2 * width..(candidate / 2 + 1) * width];
        let values: Vec<f32> = mean.iter().zip(noise).map(|(m, n)| m + signed_sigma * n).collect();
        task.score(&values, index)
    });

    let ranks = centred_ranks(&scores);
    let mut gradient = vec![0.0_f32; width];
    for (pair, noise) in noise.chunks_exact(width).enumerate() {
        let weight = (ranks[2 * pair] - ranks[2 * pair + 1]) as f32;
        for (sum, noise) in gradient.iter_mut().zip(noise) {
            *sum += weight * noise;
        }
    }

    let scale = 1.0 / settings.pairs as f32;
    adam(settings, state, &gradient, scale);
    state.generation += 1;
}

/// Ranks spread evenly over [-0.5, 0.5]; equal scores keep their order.
fn centred_ranks(scores: &[f64]) -> Vec<f64> {
    let mut order: Vec<usize> = (0..scores.len()).collect();
    order.sort_by(|a, b| scores[*a].total_cmp(&scores[*b]));
    let mut ranks = vec![0.0; scores.len()];
    let max_rank = (scores.len().max(2) - 1) as f64;
    for (rank, candidate) in order.into_iter().enumerate() {
        ranks[candidate] = rank as f64 / max_rank - 0.5;
    }
    ranks
}

/// Takes one step of Adam along `scale * gradient`.
fn adam(settings: &Settings, state: &mut State, gradient: &[f32], scale: f32) {
    const BETA_1: f32 = 0.9;
    const BETA_2: f32 = 0.99;
    let progress = state.generation as f32 / settings.generations.max(1) as f32;
    let step = settings.step as f32 * (1.0 - 0.9 * progress);
    let time = state.generation as i32 + 1;
    let first_correction = 1.0 - BETA_1.powi(time);
    let second_correction = 1.0 - BETA_2.powi(time);

    for (index, gradient) in gradient.iter().enumerate() {
        let gradient = gradient * scale;
        let first = BETA_1 * state.first_moments[index] + (1.0 - BETA_1) * gradient;
        let second = BETA_2 * state.second_moments[index] + (1.0 - BETA_2) * gradient * gradient;
        state.first_moments[index] = first;
        state.second_moments[index] = second;
        state.mean[index] +=
            step * (first / first_correction) / ((second / second_correction).sqrt() + 1e-8);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A quadratic objective whose optimum is (1, -2, 3).
    struct Bowl;

    impl Task for Bowl {
        fn score(&self, values: &[f32], _: usize) -> f64 {
            let wanted = [1.0, -2.0, 3.0];
            let squares = values.iter().zip(wanted).map(|(v, w)| f64::from(v - w).powi(2));
            -squares.sum::<f64>()
        }

        fn validate(&self, values: &[f32]) -> f64 {
            self.score(values, 0)
        }
    }

    const SETTINGS: Settings = Settings {
        pairs: 8,
        generations: 300,
        sigma: 0.1,
        step: 0.1,
        patience: 100,
        validate_every: 10,
    };

    fn run(state: State, generations: usize) -> State {
        let settings = Settings { generations: 300, ..SETTINGS };
        let mut left = generations / settings.validate_every;
        let mut on_progress = |_: &Progress| {
            left -= 1;
            left > 0
        };
        search(&Bowl, &settings, state, &mut on_progress, &mut |_| Ok(())).unwrap()
    }

    #[test]
    fn the_optimum_of_a_quadratic_is_found() {
        let found = run(State::new(5, vec![0.0; 3]), 300);
        assert!(found.best_score.unwrap() > -0.01, "{found:?}");
    }

    #[test]
    fn a_resumed_search_is_the_same_search() {
        let whole = run(State::new(5, vec![0.0; 3]), 200);
        let half = run(State::new(5, vec![0.0; 3]), 100);
        let text = serde_json::to_string(&half).unwrap();
        let resumed = run(serde_json::from_str(&text).unwrap(), 100);
        assert_eq!(whole, resumed);
    }

    #[test]
    fn the_search_stops_when_the_score_does_not_improve() {
        struct Flat;
        impl Task for Flat {
            fn score(&self, _: &[f32], _: usize) -> f64 {
                0.0
            }
            fn validate(&self, _: &[f32]) -> f64 {
                0.0
            }
        }
        let settings = Settings { patience: 3, ..SETTINGS };
        let start = State::new(1, vec![0.0]);
        let found = search(&Flat, &settings, start, &mut |_| true, &mut |_| Ok(())).unwrap();
        assert_eq!(found.generation, 30);
    }
}
