//! A member's limits for the forwarded cycles of its group.

use super::AgentConfig;
use super::reader::Reader;
use debal_cycles::CreditLimits;
use debal_liquidity::Mode;

#[derive(Clone, Copy, Debug)]
pub(crate) struct GroupConfig {
    /// The mode of cycles. Joining without a mode allows them, and nothing else.
    pub(crate) mode: Mode,
    pub(crate) credit: CreditLimits,
    pub(crate) lend_band_ppm: u32,
    pub(crate) price_ppm: u32,
    pub(crate) exposure_sat: u64,
    pub(crate) min_cycle_sat: u64,
    pub(crate) max_cycle_sat: u64,
    pub(crate) cycles_per_plan: usize,
}

impl GroupConfig {
    pub(super) fn read(read: &Reader, config: &AgentConfig) -> Self {
        let mut credit = CreditLimits::default();
        credit.per_member_msat = read.sat("group.credit_member_sat").0;
        credit.total_msat = read.sat("group.credit_total_sat").0;
        let (liquidity, caps) = (&config.liquidity, &config.caps);
        Self {
            mode: Mode::named(&read.text("rebalancing.mode")).unwrap_or(Mode::Act),
            credit,
            lend_band_ppm: liquidity.lend_band_ppm,
            price_ppm: liquidity.price_ppm,
            exposure_sat: caps.exposure_msat.0 / 1_000,
            min_cycle_sat: caps.cycle_min_msat.0 / 1_000,
            max_cycle_sat: caps.cycle_max_msat.0 / 1_000,
            cycles_per_plan: caps.cycles_per_plan as usize,
        }
    }
}
