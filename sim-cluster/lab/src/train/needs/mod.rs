//! Reinforcement learning of the liquidity manager's policy, by evolution strategies.
//!
//! An episode is a month of one node. The reward is the gain in net income, compared with the
//! same month without rebalancing.

mod case;
mod month;

use crate::train::es::{self, State, Task};
use crate::train::nets::initial_weights;
use crate::train::{Error, ProgressFn, Row};
use case::Case;
use debal_learn::needs::{INPUTS, NeedModel, OUTPUTS};
use debal_learn::net::Net;

/// The name of the model.
pub(crate) const NAME: &str = "needs";
pub(crate) const LAYER_SIZES: [usize; 4] = [INPUTS, 16, 8, OUTPUTS];
/// The factor on the reward of a month that earns less than it would without rebalancing.
const LOSS_WEIGHT: f64 = 2.0;
/// Cases are drawn from random streams that neither the search nor the initial weights use.
const FIRST_TRAINING_STREAM: u64 = 1 << 41;
const FIRST_TEST_STREAM: u64 = 1 << 42;
/// The number of months that are averaged for one sample of an evaluation.
const TEST_MONTHS: u64 = 100;

/// The settings of the search, and the amount of data for it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TrainingSettings {
    pub search: es::Settings,
    /// The number of months to train on.
    pub cases: usize,
    /// The number of months on which each candidate is scored.
    pub batch: usize,
    /// The number of further months, which select the best generation.
    pub validation_cases: usize,
}

pub(crate) const FULL: TrainingSettings = TrainingSettings {
    search: es::Settings {
        pairs: 24,
        generations: 200,
        sigma: 0.08,
        step: 0.03,
        patience: 10,
        validate_every: 10,
    },
    cases: 2_000,
    batch: 32,
    validation_cases: 600,
};

pub(crate) const CI: TrainingSettings = TrainingSettings {
    search: es::Settings { pairs: 8, generations: 15, validate_every: 5, ..FULL.search },
    cases: 120,
    batch: 8,
    validation_cases: 60,
};

/// A case with its net income without rebalancing.
struct Episode {
    case: Case,
    baseline_sat: f64,
}

impl Episode {
    fn new(seed: u64, index: u64) -> Self {
        let case = Case::new(seed, index);
        Self { baseline_sat: month::run(&case, None).net_sat(), case }
    }

    /// The gain in net income over the same month without rebalancing, in percent. It is relative
    /// to the better of the two results, so that a node that earns almost nothing by itself does
    /// not outweigh all others.
    fn reward(&self, model: &NeedModel) -> f64 {
        let net_sat = month::run(&self.case, Some(model)).net_sat();
        let gain =
            100.0 * (net_sat - self.baseline_sat) / net_sat.max(self.baseline_sat).max(100.0);
        if gain < 0.0 { LOSS_WEIGHT * gain } else { gain }
    }
}

struct PolicyTask {
    net: Net,
    batch: usize,
    training: Vec<Episode>,
    validation: Vec<Episode>,
}

impl PolicyTask {
    fn mean_reward<'a>(&self, values: &[f32], episodes: impl Iterator<Item = &'a Episode>) -> f64 {
        let mut net = self.net.clone();
        net.set_values(values);
        let model = NeedModel::new(NAME, net);
        let rewards: Vec<f64> = episodes.map(|episode| episode.reward(&model)).collect();
        rewards.iter().sum::<f64>() / rewards.len().max(1) as f64
    }
}

impl Task for PolicyTask {
    fn score(&self, values: &[f32], generation: usize) -> f64 {
        let batch = generation * self.batch..(generation + 1) * self.batch;
        self.mean_reward(values, batch.map(|index| &self.training[index % self.training.len()]))
    }

    fn validate(&self, values: &[f32]) -> f64 {
        self.mean_reward(values, self.validation.iter())
    }
}

/// The untrained policy.
pub(crate) fn initial_state(seed: u64) -> State {
    State::new(seed, initial_weights(&LAYER_SIZES, &[], seed))
}

/// Continues the search from `state`. The best weights are in the result's `best`.
pub(crate) fn train(
    state: State,
    settings: &TrainingSettings,
    on_progress: &mut ProgressFn<'_>,
    save: &mut dyn FnMut(&State) -> Result<(), Error>,
) -> Result<State, Error> {
    let net = Net::new(&LAYER_SIZES, state.mean.clone())
        .map_err(|error| Error::Usage(error.to_string()))?;

    let mut episodes = (FIRST_TRAINING_STREAM..).map(|index| Episode::new(state.seed, index));
    let training = episodes.by_ref().take(settings.cases).collect();
    let validation = episodes.take(settings.validation_cases).collect();

    let task = PolicyTask { net, batch: settings.batch, training, validation };
    es::search(&task, &settings.search, state, on_progress, save)
}

/// Mean income in months that no training uses, with the model and without rebalancing.
pub(crate) fn evaluate(model: &NeedModel, seeds: u64) -> Vec<Row> {
    let mut rows = vec![Row::new("learned"), Row::new("never")];
    for seed in 0..seeds {
        let cases: Vec<Case> =
            (0..TEST_MONTHS).map(|month| Case::new(seed, FIRST_TEST_STREAM + month)).collect();
        for (row, model) in rows.iter_mut().zip([Some(model), None]) {
            let months: Vec<_> = cases.iter().map(|case| month::run(case, model)).collect();
            let mean = |metric: fn(&month::Income) -> f64| {
                months.iter().map(metric).sum::<f64>() / TEST_MONTHS as f64
            };
            row.push("net_sat", mean(month::Income::net_sat));
            row.push("spent_sat", mean(|income| income.spent_sat));
        }
    }
    rows
}
