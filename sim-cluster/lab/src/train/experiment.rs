//! The command-line options with which the benchmarks B9 and B11 change the simulated agents'
//! settings.

use clap::{Args, value_parser};
use debal_fees::learn::pricing::Tuning;
use debal_liquidity::Policy;
use debal_liquidity::payback::Scope;
use debal_rebalance::manager::Terms;
use serde::Serialize;
use std::collections::BTreeMap;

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
    #[arg(long, value_name = "NAME=VALUE,...", value_parser = parse_tuning, help = tuning_help())]
    tune: Option<Tuning>,
}

/// The fee learner's constants, by name.
fn constants(tuning: Tuning) -> BTreeMap<String, f64> {
    serde_json::to_value(tuning).and_then(serde_json::from_value).unwrap_or_default()
}

fn tuning_help() -> String {
    let defaults: Vec<String> = constants(Tuning::default())
        .iter()
        .map(|(name, value)| format!("{name}={value:.2}"))
        .collect();
    format!("Other constants for the fee learner [defaults: {}]", defaults.join(", "))
}

fn parse_tuning(text: &str) -> Result<Tuning, String> {
    let mut constants = constants(Tuning::default());
    for assignment in text.split(',') {
        let (name, value) = assignment
            .split_once('=')
            .ok_or_else(|| format!("`{assignment}` is not NAME=VALUE"))?;
        let constant = constants
            .get_mut(name.trim())
            .ok_or_else(|| format!("there is no constant `{name}`"))?;
        let number = value.trim().parse().ok().filter(|number| (0.0..=1e6).contains(number));
        *constant = number.ok_or_else(|| format!("{name} must be a number from 0 to 1000000"))?;
    }
    serde_json::to_value(constants)
        .and_then(serde_json::from_value)
        .map_err(|error| error.to_string())
}

impl Experiment {
    /// The fee learner's constants.
    pub fn tuning(&self) -> Tuning {
        self.tune.unwrap_or_default()
    }

    /// The policy of the configuration that `debal init` writes, in `act` mode, with these changes.
    pub fn policy(&self, has_payback_limit: bool) -> Policy {
        let mut policy = Terms::default_policy();
        if !has_payback_limit {
            policy.payback.scope = Scope::Off;
        }
        if let Some(percent) = self.target_percent {
            policy.target_ppm = percent * 10_000;
            policy.is_target_set = true;
        }
        if let Some(percent) = self.floor_percent {
            policy.floor_ppm = Some(percent * 10_000);
        }
        policy
    }

    /// The changes, for the title of a report.
    pub fn changes(&self) -> Vec<String> {
        let mut changes = Vec::new();
        changes.extend(self.no_rebalancing.then(|| "no rebalancing".to_owned()));
        changes.extend(self.target_percent.map(|percent| format!("target {percent} %")));
        changes.extend(self.floor_percent.map(|percent| format!("floor {percent} %")));

        let defaults = constants(Tuning::default());
        for (name, value) in constants(self.tuning()) {
            if defaults.get(&name) != Some(&value) {
                changes.push(format!("{name}={value}"));
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_constants_change_and_a_wrong_name_or_value_is_refused() {
        let tune = parse_tuning("slope=1.5, cut_bursts=0").ok();
        let experiment = Experiment { tune, ..Experiment::default() };
        assert_eq!(experiment.changes(), ["cut_bursts=0", "slope=1.5"]);
        for wrong in ["slop=1", "slope=NaN", "slope=-1", "slope=1,5", "slope"] {
            assert!(parse_tuning(wrong).is_err(), "{wrong}");
        }
    }
}
