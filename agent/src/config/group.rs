//! A member's limits for the forwarded cycles of its group.

use super::AgentConfig;
use super::reader::Reader;
use debal_cycles::CreditLimits;
use debal_joint::Prior;
use debal_liquidity::{Goal, Mode};

#[derive(Clone, Copy, Debug)]
pub(crate) struct GroupConfig {
    /// `rebalancing.mode`, if the operator has set it.
    pub(crate) mode: Option<Mode>,
    pub(crate) goal: Goal,
    /// The most that cycles may cost in a day, under all budgets.
    pub(crate) budget_day_msat: u64,
    /// Whether fee rules are set, which a member's macaroon must then allow too.
    pub(crate) has_rules: bool,
    pub(crate) credit: CreditLimits,
    pub(crate) lend_band_ppm: u32,
    pub(crate) price_ppm: u32,
    pub(crate) exposure_sat: u64,
    pub(crate) min_cycle_sat: u64,
    pub(crate) max_cycle_sat: u64,
    pub(crate) cycles_per_plan: usize,
    /// The planner's estimate of channels that nobody has observed.
    pub(crate) prior: Prior,
}

impl super::Sources {
    /// The value of `group.gnn`, for `sim-cluster`.
    ///
    /// # Errors
    /// Any value of the configuration is invalid.
    #[doc(hidden)]
    pub fn plans_with_gnn(&self) -> Result<bool, super::ConfigError> {
        let group = super::LiquidityConfig::load(self)?.group(&AgentConfig::load(self.clone())?);
        Ok(group.prior == Prior::Model)
    }
}

impl GroupConfig {
    /// Joining without a mode allows cycles, and nothing else.
    pub(crate) fn cycle_mode(&self) -> Mode {
        self.mode.unwrap_or(Mode::Act)
    }

    pub(super) fn read(read: &Reader, config: &AgentConfig, goal: Goal) -> Self {
        let mut credit = CreditLimits::default();
        credit.per_member_msat = read.sat("group.credit_member_sat").0;
        credit.total_msat = read.sat("group.credit_total_sat").0;
        let (liquidity, caps) = (&config.liquidity, &config.caps);
        let total = "rebalancing.budget_day_sat";
        let total_msat = if read.is_set(total) { read.sat(total).0 } else { u64::MAX };
        Self {
            mode: Mode::named(&read.text("rebalancing.mode")),
            goal,
            budget_day_msat: caps.fees_day_msat.0.min(total_msat),
            has_rules: config.fees.is_some(),
            credit,
            lend_band_ppm: liquidity.lend_band_ppm,
            price_ppm: liquidity.price_ppm,
            exposure_sat: caps.exposure_msat.0 / 1_000,
            min_cycle_sat: caps.cycle_min_msat.0 / 1_000,
            max_cycle_sat: caps.cycle_max_msat.0 / 1_000,
            cycles_per_plan: caps.cycles_per_plan as usize,
            prior: if read.switch("group.gnn") { Prior::Model } else { Prior::Fixed },
        }
    }
}
