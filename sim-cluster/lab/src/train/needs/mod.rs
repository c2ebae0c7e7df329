//! Reinforcement learning of the liquidity manager's policy, by evolution strategies.
//!
//! An episode is a month of one node. The reward is its net income over that of the same month
//! without rebalancing.

mod case;
mod month;

use crate::train::es::{self, State, Task};
use crate::train::nets::initial_weights;
use crate::train::{Error, Row, Watch};
use case::Case;
use debal_learn::needs::{INPUTS, NeedModel, OUTPUTS};
use debal_learn::net::Net;

/// The name of the model.
pub(crate) const NAME: &str = "needs";
pub(crate) const SIZES: [usize; 4] = [INPUTS, 16, 8, OUTPUTS];
/// A month that ends below no rebalancing counts this many times.
const LOSS_WEIGHT: f64 = 2.0;
/// Cases are drawn from streams that neither the search nor the first weights use.
const TRAINING_CASES: u64 = 1 << 41;
const TEST_CASES: u64 = 1 << 42;
/// Months in one sample of an evaluation.
const TEST_MONTHS: u64 = 100;

/// The size of a training.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Effort {
    pub search: es::Settings,
    /// Months to train on.
    pub cases: usize,
    /// Months that each candidate plays.
    pub batch: usize,
    /// Other months, which select the best generation.
    pub check_cases: usize,
}

pub(crate) const FULL: Effort = Effort {
    search: es::Settings {
        pairs: 24,
        generations: 200,
        sigma: 0.08,
        step: 0.03,
        patience: 10,
        check_every: 10,
    },
    cases: 2_000,
    batch: 32,
    check_cases: 600,
};

pub(crate) const CI: Effort = Effort {
    search: es::Settings { pairs: 8, generations: 15, check_every: 5, ..FULL.search },
    cases: 120,
    batch: 8,
    check_cases: 60,
};

/// A case with its income without rebalancing.
struct Episode {
    case: Case,
    off_sat: f64,
}

impl Episode {
    fn new(seed: u64, index: u64) -> Self {
        let case = Case::new(seed, index);
        Self { off_sat: month::run(&case, None).net_sat(), case }
    }

    /// The gain in percent. It is relative to the better result, so that a node that earns almost
    /// nothing by itself does not outweigh all others.
    fn reward(&self, model: &NeedModel) -> f64 {
        let net_sat = month::run(&self.case, Some(model)).net_sat();
        let gain = 100.0 * (net_sat - self.off_sat) / net_sat.max(self.off_sat).max(100.0);
        if gain < 0.0 { LOSS_WEIGHT * gain } else { gain }
    }
}

struct Months {
    net: Net,
    batch: usize,
    training: Vec<Episode>,
    check: Vec<Episode>,
}

impl Months {
    fn mean_reward<'a>(&self, values: &[f32], episodes: impl Iterator<Item = &'a Episode>) -> f64 {
        let mut net = self.net.clone();
        net.set_values(values);
        let model = NeedModel::new(NAME, net);
        let rewards: Vec<f64> = episodes.map(|episode| episode.reward(&model)).collect();
        rewards.iter().sum::<f64>() / rewards.len().max(1) as f64
    }
}

impl Task for Months {
    fn score(&self, values: &[f32], generation: usize) -> f64 {
        let batch = generation * self.batch..(generation + 1) * self.batch;
        self.mean_reward(values, batch.map(|index| &self.training[index % self.training.len()]))
    }

    fn check(&self, values: &[f32]) -> f64 {
        self.mean_reward(values, self.check.iter())
    }
}

/// The untrained policy.
pub(crate) fn start(seed: u64) -> State {
    State::new(seed, initial_weights(&SIZES, &[], seed))
}

/// Searches on from `state`; the best network is `State::best`.
pub(crate) fn train(
    state: State,
    effort: &Effort,
    watch: &mut Watch<'_>,
    save: &mut dyn FnMut(&State) -> Result<(), Error>,
) -> Result<State, Error> {
    let net =
        Net::new(&SIZES, state.mean.clone()).map_err(|misfit| Error::Usage(misfit.to_string()))?;
    let mut episodes = (TRAINING_CASES..).map(|index| Episode::new(state.seed, index));
    let training = episodes.by_ref().take(effort.cases).collect();
    let check = episodes.take(effort.check_cases).collect();
    let task = Months { net, batch: effort.batch, training, check };
    es::search(&task, &effort.search, state, watch, save)
}

/// Mean income in months that no training uses, with the model and without rebalancing.
pub(crate) fn evaluate(model: &NeedModel, seeds: u64) -> Vec<Row> {
    let mut rows = vec![Row::new("learned"), Row::new("never")];
    for seed in 0..seeds {
        let cases: Vec<Case> =
            (0..TEST_MONTHS).map(|month| Case::new(seed, TEST_CASES + month)).collect();
        for (row, model) in rows.iter_mut().zip([Some(model), None]) {
            let months: Vec<_> = cases.iter().map(|case| month::run(case, model)).collect();
            let mean = |of: fn(&month::Income) -> f64| {
                months.iter().map(of).sum::<f64>() / TEST_MONTHS as f64
            };
            row.push("net_sat", mean(month::Income::net_sat));
            row.push("spent_sat", mean(|income| income.spent_sat));
        }
    }
    rows
}
