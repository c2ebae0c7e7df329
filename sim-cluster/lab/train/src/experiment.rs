//! The agent's settings that an experiment on B9 or B11 may change.

use clap::{Args, value_parser};
use debal_keeper::Terms;
use debal_liquidity::Policy;
use debal_liquidity::payback::Scope;
use serde::Serialize;

// A doc comment would replace the help of the commands that include these options.
#[allow(missing_docs)]
#[derive(Clone, Debug, Default, Args, Serialize)]
#[command(next_help_heading = "Experiments")]
pub struct Experiment {
    /// Compare fees alone: neither DEBAL nor its rivals rebalance
    #[arg(long)]
    pub no_rebalancing: bool,
    /// The local balance that a rebalance aims at [default: 50]
    #[arg(long, value_name = "PERCENT", value_parser = value_parser!(u32).range(1..=100))]
    target_percent: Option<u32>,
    /// The local balance that a source channel keeps [default: 50]
    #[arg(long, value_name = "PERCENT", value_parser = value_parser!(u32).range(0..=100))]
    floor_percent: Option<u32>,
}

impl Experiment {
    /// The policy of the configuration that `debal init` writes, in `act` mode, with these changes.
    #[must_use]
    pub fn policy(&self, has_payback_limit: bool) -> Policy {
        let mut policy = Terms::default_policy();
        if !has_payback_limit {
            policy.payback.scope = Scope::Off;
        }
        if let Some(percent) = self.target_percent {
            policy.target_ppm = percent * 10_000;
        }
        if let Some(percent) = self.floor_percent {
            policy.floor_ppm = percent * 10_000;
        }
        policy
    }

    /// The changes, for the title of a report.
    #[must_use]
    pub fn changes(&self) -> Vec<String> {
        let mut changes = Vec::new();
        changes.extend(self.no_rebalancing.then(|| "no rebalancing".to_owned()));
        changes.extend(self.target_percent.map(|percent| format!("target {percent} %")));
        changes.extend(self.floor_percent.map(|percent| format!("floor {percent} %")));
        changes
    }
}
