//! The configuration that the user gives to all agents of an experiment. An experiment has up to
//! three *arms*, which are runs without rebalancing (`off`), with members that rebalance `alone`,
//! and with members that rebalance `together`.

use crate::error::ClusterError;
use crate::launch::{ProcessStarter, Starter, is_launcher_key};
use crate::run::experiment::{Arm, Experiment};
use clap::ValueEnum;
use debal::config::table::KNOBS;
use debal::config::{AgentConfig, ConfigError, MemberSettings, Sources};
use debal_plan::topology::{Channel, Graph};
use debal_rebalance::group::Prior;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RouteScorer {
    Gnn,
    Prior,
}

/// The agents' `rebalancing.goal`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Goal {
    /// The members trust each other, and lend free of charge to even out their channels
    Balance,
    /// Each member rebalances only where it expects to earn the fee
    #[default]
    Earnings,
}

impl Goal {
    pub(crate) const KEY: &str = "rebalancing.goal";

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Balance => "balance",
            Self::Earnings => "earnings",
        }
    }

    /// The goal that the user's keys select, if any. A policy or a target without a goal selects
    /// `earnings`, as it does for a real agent.
    fn selected_by(set: &BTreeMap<String, String>) -> Option<Self> {
        if let Some(name) = set.get(Self::KEY) {
            let ignore_case = true;
            return Self::from_str(name.trim_matches(['"', '\'']), ignore_case).ok();
        }
        let keys = ["rebalancing.policy", "rebalancing.enforce_target"];
        keys.iter().any(|key| set.contains_key(*key)).then_some(Self::Earnings)
    }
}

/// Checked values for keys of `docs/configuration.md`.
#[derive(Clone, Debug)]
pub(crate) struct AgentSettings {
    values: BTreeMap<String, String>,
    /// All settings as `KEY=VALUE`, from which an agent's configuration can be loaded. They include
    /// `values` and the inherited `DEBAL_*` variables.
    flags: Vec<String>,
    pub(crate) recorded: RecordedSettings,
}

/// The settings as the report has them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RecordedSettings {
    #[serde(default)]
    pub(crate) goal: Goal,
    pub(crate) kappa: f64,
    pub(crate) theta: f64,
    pub(crate) tau_s: u64,
    pub(crate) scorer: RouteScorer,
    /// Every key that an option or a `DEBAL_*` variable has set, without passwords.
    pub(crate) set: BTreeMap<String, String>,
}

fn invalid(error: ConfigError) -> ClusterError {
    ClusterError::Usage(error.to_string())
}

impl AgentSettings {
    /// Checks the settings by loading them as an agent would. `given` overrides the `DEBAL_*`
    /// variables that the agents inherit.
    pub(crate) fn new(
        given: Vec<(String, String)>,
        tuning: super::Tuning,
        default_goal: Goal,
    ) -> Result<Self, ClusterError> {
        if let Some((key, _)) = given.iter().find(|(key, _)| is_launcher_key(key)) {
            let text = format!("--set {key}: sim-cluster sets this key for each agent");
            return Err(ClusterError::Usage(text));
        }

        let values: BTreeMap<String, String> = given.into_iter().collect();
        let knobs = KNOBS.iter().filter(|knob| !is_launcher_key(knob.key));
        let inherited = knobs
            .filter_map(|knob| Some((knob.key.to_owned(), std::env::var(knob.variable()).ok()?)));
        let mut set: BTreeMap<String, String> = inherited.chain(values.clone()).collect();

        // Some keys are valid only if a node is configured, so add a dummy node. Nothing connects
        // to it.
        let mut flags =
            ["lightning.ldk=127.0.0.1:1", "lightning.ldk_token=token"].map(str::to_owned).to_vec();
        flags.extend(tuning.flags());
        flags.extend(set.iter().map(|(key, value)| format!("{key}={value}")));
        let sources = Sources { flags: flags.clone(), ..Sources::default() };
        let uses_gnn = MemberSettings::load(&sources).map_err(invalid)?.prior == Prior::Model;
        let thresholds = AgentConfig::load(sources).map_err(invalid)?.liquidity;

        set.retain(|key, _| !key.ends_with("password"));
        let recorded = RecordedSettings {
            goal: Goal::selected_by(&set).unwrap_or(default_goal),
            kappa: f64::from(thresholds.kappa_ppm) / 1e6,
            theta: f64::from(thresholds.theta_ppm) / 1e6,
            tau_s: thresholds.tau_ms / 1_000,
            scorer: if uses_gnn { RouteScorer::Gnn } else { RouteScorer::Prior },
            set,
        };
        Ok(Self { values, flags, recorded })
    }

    /// The configuration of an agent in the mode `act`. The user's values override `preset` and
    /// `goal`.
    fn sources(&self, mut preset: Vec<String>, goal: Goal) -> Sources {
        preset.push("rebalancing.mode=act".to_owned());
        preset.push(format!("{}={}", Goal::KEY, goal.name()));
        preset.extend(self.flags.iter().cloned());
        Sources { flags: preset, ..Sources::default() }
    }

    /// The values that an agent would read, for a simulation.
    pub(crate) fn member_settings(
        &self,
        preset: Vec<String>,
        goal: Goal,
    ) -> Result<MemberSettings, ClusterError> {
        MemberSettings::load(&self.sources(preset, goal)).map_err(invalid)
    }

    /// The files that replace built-in models.
    pub(crate) fn model_files(&self) -> impl Iterator<Item = PathBuf> {
        let models = self.recorded.set.iter().filter(|(key, _)| key.ends_with("model"));
        models.map(|(_, path)| PathBuf::from(path))
    }

    /// Returns a warning for each model file that an agent cannot read, or that its settings
    /// disable.
    pub(crate) fn models_without_effect(
        &self,
        preset: Vec<String>,
        goal: Goal,
    ) -> Result<Vec<String>, ClusterError> {
        self.sources(preset, goal).unused_models().map_err(invalid)
    }

    /// Returns a warning for each model file that would have no effect in this experiment.
    pub(crate) fn unused_models(
        &self,
        experiment: &Experiment,
        graph: &Graph,
    ) -> Result<Vec<String>, ClusterError> {
        let RecordedSettings { goal, set, .. } = &self.recorded;
        let last_arm = experiment.arms.last().copied().unwrap_or(Arm::Off);
        let preset = experiment.scenario.preset(*goal, last_arm);

        let flags = preset.map(super::Preset::flags).unwrap_or_default();
        let mut unused = self.models_without_effect(flags, *goal)?;

        let is_between_non_members =
            |channel: &Channel| !channel.ends.iter().any(|end| experiment.members.contains(end));
        let shares_demand =
            preset == Some(super::Preset::Ring) || set.contains_key("group.share_demand");
        for key in set.keys() {
            let lack = match key.as_str() {
                "rebalancing.model" if last_arm == Arm::Off => "the arm alone or together",
                "group.balances_model" | "group.demand_model" if last_arm != Arm::Together => {
                    "the arm together"
                }
                "group.balances_model" if !graph.channels.iter().any(is_between_non_members) => {
                    "a channel between two non-members"
                }
                "group.demand_model" if !shares_demand => "--set group.share_demand=true",
                _ => continue,
            };
            unused.push(format!("{key} decides nothing without {lack}"));
        }
        Ok(unused)
    }

    /// Starts agents with these settings, except that those of the arm `off` always only observe.
    pub(crate) fn starter(&self, arm: Arm) -> Result<Arc<dyn Starter>, ClusterError> {
        let mut values = self.values.clone();
        if arm == Arm::Off {
            values.insert("rebalancing.mode".to_owned(), "observe".to_owned());
        }
        let flags = values.iter().map(|(key, value)| format!("--set={key}={value}"));
        Ok(Arc::new(ProcessStarter::this_executable()?.with_arguments(flags)))
    }
}
