//! Explains the remainder of a fully closed channel: the balance that its records still show,
//! although the channel is empty. The possible causes are HTLCs that were resolved on chain, dust,
//! rounding, and an unrecorded closing fee.

use std::collections::BTreeSet;

/// The highest usual dust limit. A commitment has no output for a smaller amount.
pub(crate) const DUST_SAT: u64 = 546;
/// Both sides' balances are rounded down to a sat, and so is each HTLC.
const ROUNDING_MSAT: u64 = 2_000;
/// The search through the HTLCs stops growing at this many sums.
const MAX_SUMS: usize = 4_096;
/// The fee rate of a commitment is assumed to rise at most this much after it was last seen.
const MAX_FEE_GROWTH: i64 = 4;

/// The evidence about a resolved close.
#[derive(Clone, Debug, Default)]
pub(crate) struct Resolution {
    /// The closing transaction.
    pub(crate) txid: String,
    /// The HTLCs that were resolved on chain; negative for those that the peer got. The node's
    /// payments and forwards may account for some of them already, so any subset can be part of the
    /// remainder.
    pub(crate) htlcs_msat: Vec<i64>,
    /// The dust that was last seen pending; `None` for a close that can have lost none.
    pub(crate) seen_dust_msat: Option<i64>,
    /// The expected closing fee, in case the node does not record it; 0 without evidence.
    pub(crate) likely_fee_msat: i64,
}

/// The parts of a remainder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Explanation {
    pub(super) htlcs_msat: i64,
    pub(super) dust_msat: i64,
    pub(super) rounding_msat: i64,
    /// A closing fee that was unknown.
    pub(super) fee_msat: Option<i64>,
}

impl Resolution {
    /// Divides a change of the funds among its causes; `None` if they cannot add up to it.
    pub(super) fn explain(&self, change_msat: i64, is_fee_unknown: bool) -> Option<Explanation> {
        // Explains what is left after one sum of HTLCs. It also returns the distance from the
        // expected amount, and the explanation with the smallest distance wins.
        let with_htlcs = |htlcs_msat: i64| {
            let rest_msat = change_msat.checked_sub(htlcs_msat)?;
            let rounding_msat = rest_msat % 1_000;
            let whole_msat = rest_msat - rounding_msat;
            let found = Explanation { htlcs_msat, rounding_msat, ..Explanation::default() };

            let possible_fees_msat = 1..=self.likely_fee_msat.saturating_mul(MAX_FEE_GROWTH);
            if self.is_rounding(rest_msat) {
                Some((rest_msat.unsigned_abs(), Explanation { rounding_msat: rest_msat, ..found }))
            } else if is_fee_unknown && possible_fees_msat.contains(&-whole_msat) {
                // The miner gets our fraction of a sat and the peer's, so the fee is rounded up to
                // a whole sat.
                let rounding_msat = rest_msat.rem_euclid(1_000);
                let fee_msat = rounding_msat - rest_msat;
                let explanation = Explanation { fee_msat: Some(fee_msat), rounding_msat, ..found };
                Some((self.likely_fee_msat.abs_diff(fee_msat), explanation))
            } else {
                let explanation = Explanation { dust_msat: whole_msat, ..found };
                self.is_dust(whole_msat).then_some((rest_msat.unsigned_abs(), explanation))
            }
        };

        let candidates = self.htlc_sums_msat().into_iter().filter_map(with_htlcs);
        let best = candidates
            .min_by_key(|(distance_msat, found)| (*distance_msat, found.htlcs_msat.unsigned_abs()));
        best.map(|(_, explanation)| explanation)
    }

    const fn is_rounding(&self, msat: i64) -> bool {
        msat.unsigned_abs() < ROUNDING_MSAT + 1_000 * self.htlcs_msat.len() as u64
    }

    fn is_dust(&self, msat: i64) -> bool {
        self.seen_dust_msat.is_some_and(|seen_msat| {
            msat.unsigned_abs() <= seen_msat.unsigned_abs().saturating_add(DUST_SAT * 1_000)
        })
    }

    /// The sums of subsets of the HTLCs. With many HTLCs, not all subsets are tried, but the result
    /// always has each single HTLC and the total of all losses.
    fn htlc_sums_msat(&self) -> BTreeSet<i64> {
        let mut sums = BTreeSet::from([0_i64]);
        for htlc_msat in &self.htlcs_msat {
            if sums.len() < MAX_SUMS {
                let added: Vec<i64> =
                    sums.iter().map(|sum| sum.saturating_add(*htlc_msat)).collect();
                sums.extend(added);
            }
        }

        let losses = self.htlcs_msat.iter().copied().filter(|msat| *msat < 0);
        sums.insert(losses.fold(0, i64::saturating_add));
        sums.extend(&self.htlcs_msat);
        sums
    }
}
