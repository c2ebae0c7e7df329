//! The fee and CLTV limits of a payment around the ring.

use super::around::Price;
use super::file::RingFile;
use crate::search::routes::MAX_DELTA;
use debal_liquidity::thousands;
use debal_text::Failure;
use debal_text::amount;

/// The highest fee rate for which a command is suggested if the operator has set no limit. Higher
/// fees are meant to deter payments.
pub(super) const UNUSUAL_PPM: u64 = 5_000;
/// The maximum `--max-cltv`. Adding the final hop's CLTV delta gives 2,016 blocks, above which
/// nodes refuse an HTLC.
const HIGHEST_CLTV: u32 = 1_976;

/// The limits of a ring payment. Where both fee limits are set, both apply.
#[derive(Clone, Copy, Debug, Default, clap::Args, serde::Serialize, serde::Deserialize)]
pub(crate) struct RingLimits {
    /// Fee limit in ppm of the amount; replaces MAX_FEE of igniter.conf.
    #[arg(long, visible_alias = "max-fee-ppm", value_name = "PPM", value_parser = amount::ppm)]
    pub(super) max_ppm: Option<u64>,
    /// Fee limit in sat; replaces MAX_FEE of igniter.conf.
    #[arg(long, value_name = "SAT", value_parser = amount::sat)]
    pub(super) max_fee: Option<u64>,
    /// Limit on the sum of the members' CLTV deltas (default: 1008).
    #[arg(long, value_name = "BLOCKS")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(HIGHEST_CLTV)))]
    pub(super) max_cltv: Option<u32>,
}

impl RingLimits {
    /// Applies the file's `MAX_FEE`, unless the command line has a fee limit.
    pub(super) fn or_file(self, file: &RingFile) -> Self {
        if self.has_fee_limit() { self } else { Self { max_fee: file.max_fee_sat, ..self } }
    }

    pub(super) const fn has_fee_limit(&self) -> bool {
        self.max_ppm.is_some() || self.max_fee.is_some()
    }

    /// The highest fee for moving `sat`, if there is a limit.
    pub(super) fn fee_msat(&self, sat: u64) -> Option<u64> {
        let by_rate = self.max_ppm.map(|ppm| sat.saturating_mul(ppm) / 1_000);
        by_rate.into_iter().chain(self.max_fee.map(|sat| sat.saturating_mul(1_000))).min()
    }

    pub(super) fn cltv(&self) -> u32 {
        self.max_cltv.unwrap_or(MAX_DELTA)
    }

    /// The `--max-cltv` to suggest for a total CLTV delta of `blocks`; `None` if that exceeds the
    /// option's maximum.
    pub(super) fn cltv_for(blocks: u32) -> Option<u32> {
        (blocks <= HIGHEST_CLTV).then_some(blocks)
    }

    /// Fails if the fee exceeds the limit. If no limit is set, only a zero fee passes.
    pub(super) fn check_fee(&self, price: &Price, sat: u64) -> Result<(), Failure> {
        let limit = self.fee_msat(sat);
        if price.fee_msat <= limit.unwrap_or(0) {
            return Ok(());
        }
        let advice = match limit {
            Some(msat) => format!("your limit is {} sat", thousands(msat / 1_000)),
            None if price.ppm > UNUSUAL_PPM => "`debal ring check` shows who charges it".to_owned(),
            None => format!("no fee limit is set. To pay it, add --max-ppm {}", price.ppm),
        };
        Err(Failure::failed(format!("{}; {advice}", price.describe(sat))).with_kind("fee"))
    }

    /// Formats the limits as command-line options.
    pub(super) fn options(&self) -> String {
        let named = [
            ("--max-ppm", self.max_ppm),
            ("--max-fee", self.max_fee),
            ("--max-cltv", self.max_cltv.map(u64::from)),
        ];
        named.iter().filter_map(|(flag, value)| Some(format!(" {flag} {}", (*value)?))).collect()
    }
}
