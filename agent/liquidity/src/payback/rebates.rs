//! The routing fees of rebates. They belong to no peer, so they count for the node alone.

use super::{DAY_S, TRIAL_S};
use serde::{Deserialize, Serialize};

/// A routing fee, as the cycle journal lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebateFee {
    /// When it was paid, in Unix milliseconds.
    pub at_ms: u64,
    /// Its amount.
    pub msat: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct DailyCost {
    day: u64,
    unrecovered_msat: u64,
}

impl DailyCost {
    /// The time until it is written off, like the cost of a trial.
    fn remaining_s(&self, now_s: u64) -> u64 {
        let end_s = self.day.saturating_mul(DAY_S).saturating_add(TRIAL_S);
        // A clock that was far ahead must not hold the limit until its date.
        end_s.checked_sub(now_s).filter(|left_s| *left_s <= 2 * TRIAL_S).unwrap_or(0)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct RebateCosts {
    /// The journal's fees when it was last read.
    booked: Vec<RebateFee>,
    /// Oldest first.
    days: Vec<DailyCost>,
}

impl RebateCosts {
    pub(super) const fn is_empty(&self) -> bool {
        self.days.is_empty()
    }

    /// Books the fees that are new in the journal's list.
    pub(super) fn mirror(&mut self, mut listed: Vec<RebateFee>, now_s: u64) {
        listed.retain(|fee| fee.msat > 0);
        if listed == self.booked {
            return;
        }
        let mut known = std::mem::replace(&mut self.booked, listed.clone());
        self.days.retain(|cost| cost.remaining_s(now_s) > 0);
        for fee in listed {
            if let Some(index) = known.iter().position(|other| *other == fee) {
                known.swap_remove(index);
                continue;
            }
            let day = fee.at_ms / 1_000 / DAY_S;
            match self.days.iter_mut().find(|cost| cost.day == day) {
                Some(cost) => {
                    cost.unrecovered_msat = cost.unrecovered_msat.saturating_add(fee.msat);
                }
                None => self.days.push(DailyCost { day, unrecovered_msat: fee.msat }),
            }
        }
    }

    /// Sets the profit of a sale against these costs, and returns the rest of it.
    pub(super) fn recover(&mut self, mut profit_msat: u64, now_s: u64) -> u64 {
        for cost in self.days.iter_mut().filter(|cost| cost.remaining_s(now_s) > 0) {
            let recovered_msat = profit_msat.min(cost.unrecovered_msat);
            cost.unrecovered_msat -= recovered_msat;
            profit_msat -= recovered_msat;
        }
        profit_msat
    }

    pub(super) fn unrecovered_msat(&self, now_s: u64) -> u64 {
        let current = self.days.iter().filter(|cost| cost.remaining_s(now_s) > 0);
        current.map(|cost| cost.unrecovered_msat).fold(0, u64::saturating_add)
    }
}
