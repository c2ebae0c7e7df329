//! Converts the configuration of real agents to the settings of experiment B12's simulated members.
//! A setting that the simulation cannot honour is refused.

use super::options::{Members, Options};
use crate::train::group::balancing::Settings;
use crate::train::group::manager::AgentLimits;
use crate::train::{Error, failure};
use debal::config::MemberSettings;
use debal_learn::needs::{self, NeedModel};
use debal_protocol::cycles::demand::Forecaster;
use debal_rebalance::group::{Prior, Scoring};
use debal_rebalance::manager::Advisor;
use sim_cluster::cli::inputs::AgentInputs;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The keys of `docs/configuration.md` that a simulated member follows, and `log`, which changes
/// no result.
const HONOURED_KEYS: [&str; 41] = [
    "caps.cycle_max_sat",
    "caps.cycle_min_sat",
    "caps.cycles_per_plan",
    "caps.exposure_sat",
    "caps.fee_max_ppm",
    "caps.fees_day_sat",
    "caps.fees_hour_sat",
    "fees.demand_days",
    "fees.horizon_h",
    "fees.margin",
    "group.balances_model",
    "group.credit_member_sat",
    "group.credit_total_sat",
    "group.demand_model",
    "group.gnn",
    "group.rebate_fees_sat",
    "group.share_demand",
    "group.trusted_band",
    "log",
    "policy.announce_limits",
    "policy.dead_band",
    "policy.kappa",
    "policy.lend_band",
    "policy.price_ppm",
    "policy.target",
    "policy.tau_s",
    "policy.theta",
    "rebalancing.budget_day_sat",
    "rebalancing.cooldown_h",
    "rebalancing.enforce_target",
    "rebalancing.fee_ratio",
    "rebalancing.fees_peer_sat",
    "rebalancing.floor",
    "rebalancing.goal",
    "rebalancing.goal_scope",
    "rebalancing.min_payment_sat",
    "rebalancing.model",
    "rebalancing.payback",
    "rebalancing.payback_node_sat",
    "rebalancing.payback_peer_sat",
    "rebalancing.policy",
];

/// B12's departures from the defaults, which `--set` replaces.
pub(super) fn preset(options: &Options) -> Vec<&'static str> {
    let mut preset = Vec::new();
    if !options.has_cluster_network() {
        preset.extend(["group.share_demand=true", "rebalancing.goal_scope=all"]);
    }
    if options.members == Members::Ring {
        preset.extend([
            "group.share_demand=true",
            "group.trusted_band=0.5",
            "rebalancing.goal_scope=members",
            "rebalancing.policy=rule",
        ]);
    }
    preset
}

/// The members' settings, in a group (`together`) and without one (`alone`). Each *arm*, which is a
/// variant of DEBAL that B12 compares, may change them further.
#[derive(Clone)]
pub(super) struct Agents {
    pub(super) together: Settings,
    pub(super) alone: Settings,
    pub(super) announces_limits: bool,
    /// The local share of a channel below which its announced limit is lowered.
    pub(super) theta_ppm: u32,
    /// The keys that the user has set.
    pub(super) set: BTreeMap<String, String>,
    pub(super) model_files: Vec<PathBuf>,
}

impl Agents {
    pub(super) fn new(inputs: AgentInputs) -> Result<Self, Error> {
        if let Some(key) = inputs.set.keys().find(|key| !HONOURED_KEYS.contains(&key.as_str())) {
            return Err(failure(format!(
                "the simulation cannot honour the setting {key}; remove it, or use \
                 `sim-cluster run`"
            )));
        }

        Ok(Self {
            together: simulated(&inputs.together)?,
            alone: Settings { has_group: false, pays_alone: true, ..simulated(&inputs.alone)? },
            announces_limits: inputs.together.announces_limits,
            theta_ppm: (inputs.theta * 1e6).round() as u32,
            set: inputs.set,
            model_files: inputs.model_files,
        })
    }
}

fn simulated(agent: &MemberSettings) -> Result<Settings, Error> {
    let models = agent.own_models().map_err(failure)?;
    let advisor = match models.needs {
        _ if !agent.has_learned_needs => Advisor::default(),
        Some(own) => Advisor::deciding(own),
        None => Advisor::deciding(NeedModel::read(needs::MODEL).map_err(failure)?),
    };

    // Simulated members always publish their forward counts, so that any arm can use them.
    // `group.share_demand=false` is therefore simulated by a forecaster that ignores the counts.
    let forecaster = match agent.prior {
        _ if !agent.shares_demand => Forecaster::Uniform,
        Prior::Model => Forecaster::Gnn,
        _ => Forecaster::Counts,
    };

    Ok(Settings {
        policy: agent.policy.clone(),
        advisor,
        prior: agent.prior,
        scoring: Scoring { forecaster: Some(forecaster), ..models.scoring },
        limits: AgentLimits {
            terms: agent.terms,
            lend_band_ppm: agent.lend_band_ppm,
            trusted_band_ppm: agent.trusted_band_ppm,
            price_ppm: agent.price_ppm,
            exposure_sat: agent.exposure_sat,
            min_cycle_sat: agent.min_cycle_sat,
            max_cycle_sat: agent.max_cycle_sat,
            cycles_per_plan: agent.cycles_per_plan,
        },
        credit: agent.credit,
        are_others_offline: false,
        ..Settings::default()
    })
}
