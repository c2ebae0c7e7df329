//! What the agents of a cluster are told about forecasts, policies and scores.
//!
//! The names must stay those of the agent's `learning.policy` and `payments.scores`: the agents
//! refuse any other.

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Policy that sets how much liquidity a channel end requests and offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Decides {
    /// The margin rule on the forecast
    Margin,
    /// The margin rule with later and smaller requests
    Thrifty,
    /// The analytic rule on the forecast
    Analytic,
    /// The trained network
    Model,
    /// Thresholds, with the forecast for tau
    Thresholds,
    /// Thresholds, no forecast
    Off,
}

/// Scorer for the success probability of other nodes' channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Scores {
    /// The trained network, using members' summaries and payment results
    Model,
    /// A uniform prior over balances
    Prior,
}

fn named(value: &impl ValueEnum, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let name = value.to_possible_value();
    f.write_str(name.as_ref().map_or("?", |name| name.get_name()))
}

impl fmt::Display for Decides {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        named(self, f)
    }
}

impl fmt::Display for Scores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        named(self, f)
    }
}

/// Who decides, and who scores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
pub struct Learning {
    /// Policy that sets how much liquidity a channel end requests and offers
    #[arg(long, value_enum, value_name = "POLICY", default_value_t = Self::DEFAULT.policy)]
    pub policy: Decides,
    /// Epochs of observation before a channel's forecast is used; short, as cluster runs are brief
    #[arg(long, value_name = "N", default_value_t = Self::DEFAULT.watch_epochs, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub watch_epochs: u32,
    /// Scorer for the success probability of other nodes' channels
    #[arg(long, value_enum, value_name = "SCORES", default_value_t = Self::DEFAULT.scores)]
    pub scores: Scores,
}

impl Learning {
    /// What the agents decide by unless told otherwise, with a watch that fits a short run.
    pub const DEFAULT: Self =
        Self { policy: Decides::Margin, watch_epochs: 4, scores: Scores::Model };
    /// The agents decide by thresholds and take every balance for equally likely.
    pub const OFF: Self = Self { policy: Decides::Off, scores: Scores::Prior, ..Self::DEFAULT };
}

impl Default for Learning {
    fn default() -> Self {
        Self::DEFAULT
    }
}
