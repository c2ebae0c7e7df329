//! Counts the routing fees of paying rebates towards the payback limit. They belong to no peer, so
//! they count only in the node's account.
//!
//! The fees of rebates to trusted members have a separate limit, because free loans earn nothing
//! that could recover them.

use super::{DAY_S, TRIAL_S};
use serde::{Deserialize, Serialize};

/// The fee of a rebate to a trusted member counts for the rest of its day, and 30 more days.
const TRUSTED_S: u64 = 31 * DAY_S;

/// A routing fee, as the cycle journal lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebateFee {
    /// When it was paid, in Unix milliseconds.
    pub at_ms: u64,
    /// The amount of the fee.
    pub msat: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct DailyCost {
    day: u64,
    unrecovered_msat: u64,
}

impl DailyCost {
    /// Whether it still counts. It is written off `period_s` after the start of its day.
    fn is_current(&self, period_s: u64, now_s: u64) -> bool {
        let end_s = self.day.saturating_mul(DAY_S).saturating_add(period_s);
        // A cost dated far in the future, by a clock that was ahead, must not count until then.
        end_s.checked_sub(now_s).is_some_and(|left_s| (1..=2 * period_s).contains(&left_s))
    }
}

fn current_msat(days: &[DailyCost], period_s: u64, now_s: u64) -> u64 {
    let current = days.iter().filter(|cost| cost.is_current(period_s, now_s));
    current.map(|cost| cost.unrecovered_msat).fold(0, u64::saturating_add)
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RebateCosts {
    /// The fees that the cycle journal listed when it was last read, so that none is booked twice.
    booked: Vec<RebateFee>,
    /// The unrecovered fees of rebates to members that are not trusted, by day and oldest first.
    days: Vec<DailyCost>,
    /// The fees of rebates to trusted members, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    trusted_days: Vec<DailyCost>,
}

impl RebateCosts {
    pub(super) const fn is_empty(&self) -> bool {
        self.days.is_empty() && self.trusted_days.is_empty()
    }

    /// Books the fees that are new in the journal's list. `trusted` are those among them whose
    /// creditors are trusted now.
    pub(crate) fn mirror(&mut self, mut listed: Vec<RebateFee>, trusted: &[RebateFee], now_s: u64) {
        listed.retain(|fee| fee.msat > 0);
        if listed == self.booked {
            return;
        }

        let mut known = std::mem::replace(&mut self.booked, listed.clone());
        self.days.retain(|cost| cost.is_current(TRIAL_S, now_s));
        self.trusted_days.retain(|cost| cost.is_current(TRUSTED_S, now_s));

        for fee in listed {
            // Each known fee matches only once, because two fees can be equal.
            if let Some(index) = known.iter().position(|other| *other == fee) {
                known.swap_remove(index);
                continue;
            }

            let day = fee.at_ms / 1_000 / DAY_S;
            let days = if trusted.contains(&fee) { &mut self.trusted_days } else { &mut self.days };
            match days.iter_mut().find(|cost| cost.day == day) {
                Some(cost) => {
                    cost.unrecovered_msat = cost.unrecovered_msat.saturating_add(fee.msat);
                }
                None => days.push(DailyCost { day, unrecovered_msat: fee.msat }),
            }
        }
    }

    /// Offsets these costs with the profit of a forward, and returns the remaining profit.
    pub(super) fn recover(&mut self, mut profit_msat: u64, now_s: u64) -> u64 {
        for cost in self.days.iter_mut().filter(|cost| cost.is_current(TRIAL_S, now_s)) {
            let recovered_msat = profit_msat.min(cost.unrecovered_msat);
            cost.unrecovered_msat -= recovered_msat;
            profit_msat -= recovered_msat;
        }
        profit_msat
    }

    pub(super) fn unrecovered_msat(&self, now_s: u64) -> u64 {
        current_msat(&self.days, TRIAL_S, now_s)
    }

    pub(crate) fn trusted_msat(&self, now_s: u64) -> u64 {
        current_msat(&self.trusted_days, TRUSTED_S, now_s)
    }
}
