//! The date of a stored record, which survives a wrong clock.

use serde::{Deserialize, Serialize};

/// A record may be dated this far in the future. A later date means that the clock was or is wrong.
pub(crate) const CLOCK_TOLERANCE_S: u64 = 600;

/// When a record was made, in Unix seconds.
///
/// A date in the future means that the clock was ahead then, or that it is behind now. The two
/// cannot be told apart, so the record counts from the moment at which that was noticed, and again
/// from its original date once the clock has reached it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecordTime {
    pub(crate) at_s: u64,
    /// The record's original date, kept for as long as that lies in the future.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) original_s: Option<u64>,
}

impl RecordTime {
    pub(crate) const fn new(at_s: u64) -> Self {
        Self { at_s, original_s: None }
    }

    /// The date that applies at `now_s`.
    pub(crate) fn get(self, now_s: u64) -> u64 {
        let reached_s = self.original_s.filter(|original_s| !is_future(*original_s, now_s));
        self.at_s.max(reached_s.unwrap_or(0))
    }

    /// The seconds that remain of a period that began with the record.
    pub(crate) fn remaining_s(self, period_s: u64, now_s: u64) -> u64 {
        self.get(now_s).saturating_add(period_s).saturating_sub(now_s)
    }

    pub(crate) fn is_within(self, period_s: u64, now_s: u64) -> bool {
        self.remaining_s(period_s, now_s) > 0
    }

    /// Moves the date forward to `at_s`.
    pub(crate) fn advance(&mut self, at_s: u64) {
        self.at_s = self.at_s.max(at_s);
    }

    /// Moves a date in the future back to `now_s`, or restores the original once the clock has
    /// reached it.
    pub(crate) fn follow_clock(&mut self, now_s: u64) {
        let latest_s = self.at_s.max(self.original_s.unwrap_or(0));
        if !is_future(latest_s, now_s) {
            *self = Self::new(latest_s);
        } else if is_future(self.at_s, now_s) {
            *self = Self { at_s: now_s, original_s: Some(latest_s) };
        }
    }
}

pub(crate) const fn is_future(at_s: u64, now_s: u64) -> bool {
    at_s > now_s.saturating_add(CLOCK_TOLERANCE_S)
}
