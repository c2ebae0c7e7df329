//! The settings on which a member's rebalancing depends, for clusters and simulations.

use super::{AgentConfig, ConfigError, LiquidityConfig, ModelFiles, Sources};
use debal_learn::needs::NeedModel;
use debal_liquidity::Policy;
use debal_protocol::cycles::CreditLimits;
use debal_rebalance::group::{Prior, Scoring};
use debal_rebalance::manager::Terms;

/// The values that an agent would derive from a configuration, for its liquidity manager and its
/// cycle planner.
#[derive(Clone, Debug)]
pub struct MemberSettings {
    /// The mode, the targets and the budgets.
    pub terms: Terms,
    /// The liquidity manager's policy, as far as the configuration determines it. The keys of the
    /// group's members are not filled in.
    pub policy: Policy,
    /// Whether the learned policy decides the channels' needs, instead of the fixed rule
    /// (`rebalancing.policy`).
    pub has_learned_needs: bool,
    /// `policy.announce_limits`.
    pub announces_limits: bool,
    /// `group.share_demand`.
    pub shares_demand: bool,
    /// How the planner estimates the balances of channels that nobody has observed.
    pub prior: Prior,
    /// The limits on the rebates that other members may owe.
    pub credit: CreditLimits,
    /// `policy.lend_band`.
    pub lend_band_ppm: u32,
    /// `group.trusted_band`.
    pub trusted_band_ppm: u32,
    /// `policy.price_ppm`.
    pub price_ppm: u32,
    /// `caps.exposure_sat`.
    pub exposure_sat: u64,
    /// `caps.cycle_min_sat`.
    pub min_cycle_sat: u64,
    /// `caps.cycle_max_sat`.
    pub max_cycle_sat: u64,
    /// `caps.cycles_per_plan`.
    pub cycles_per_plan: usize,
    models: ModelFiles,
}

/// The models that replace the built-in ones.
#[derive(Clone, Debug)]
pub struct OwnModels {
    /// The policy of `rebalancing.model`.
    pub needs: Option<NeedModel>,
    /// The models with which this node scores cycles when it is the leader.
    pub scoring: Scoring,
}

impl MemberSettings {
    /// Reads the settings as an agent does.
    ///
    /// # Errors
    /// Any value of the configuration is invalid.
    pub fn load(sources: &Sources) -> Result<Self, ConfigError> {
        let config = AgentConfig::load(sources.clone())?;
        let liquidity = LiquidityConfig::load(sources)?;
        // `keeping` has the liquidity manager's mode, targets and budgets.
        let keeping = liquidity.keeping(&config);
        let group = liquidity.group(&config);

        Ok(Self {
            terms: keeping.terms,
            policy: liquidity.policy(&keeping),
            has_learned_needs: liquidity.learned,
            announces_limits: liquidity.announces_limits(),
            shares_demand: group.shares_demand,
            prior: group.prior,
            credit: group.credit,
            lend_band_ppm: group.lend_band_ppm,
            trusted_band_ppm: group.trusted_band_ppm,
            price_ppm: group.price_ppm,
            exposure_sat: group.exposure_sat,
            min_cycle_sat: group.min_cycle_sat,
            max_cycle_sat: group.max_cycle_sat,
            cycles_per_plan: group.cycles_per_plan,
            models: liquidity.model_files(),
        })
    }

    /// Reads the model files.
    ///
    /// # Errors
    /// A file cannot be used. An agent would warn, and fall back to a built-in model or a rule.
    pub fn own_models(&self) -> Result<OwnModels, ConfigError> {
        if let Some(error) = self.models.errors().first() {
            return Err(ConfigError::Invalid(error.describe()));
        }
        // Every file has just been checked, so errors are ignored here.
        Ok(OwnModels {
            needs: self.models.policy().ok().flatten(),
            scoring: self.models.scoring(drop),
        })
    }
}
