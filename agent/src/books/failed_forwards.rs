//! Counts the forwards that failed for lack of balance, in this week and the one before.

use debal_fees::learn::DAY_S;
use debal_fees_manager::history::{FeeHistory, HistoryError};
use debal_liquidity::status::FailedForwards;
use debal_types::ChannelId;
use std::collections::BTreeMap;

const WEEK_DAYS: i64 = 7;

/// The numbers of failed forwards, by the channels' current ids.
pub(crate) struct FailureCounts {
    week: BTreeMap<u64, u64>,
    /// `None` if recording began only after that week.
    previous_week: Option<BTreeMap<u64, u64>>,
    recorded_since_s: i64,
}

impl FailureCounts {
    /// Returns `None` if the node's failures have never been recorded.
    pub(crate) fn read(history: &FeeHistory, now_s: i64) -> Result<Option<Self>, HistoryError> {
        let Some(recorded) = history.watched_since(0)?.into_iter().next() else { return Ok(None) };

        let ids = history.channel_ids()?;
        let week_from = |first_day: i64| {
            let mut counts = BTreeMap::new();
            for (channel, count) in history.balance_failures(first_day..first_day + WEEK_DAYS)? {
                *counts.entry(ids.current(channel)).or_default() += count;
            }
            Ok::<_, HistoryError>(counts)
        };
        let first_day = now_s.div_euclid(DAY_S) + 1 - WEEK_DAYS;
        let has_previous_week = recorded.from_s < first_day * DAY_S;
        let previous_week = has_previous_week.then(|| week_from(first_day - WEEK_DAYS));

        Ok(Some(Self {
            week: week_from(first_day)?,
            previous_week: previous_week.transpose()?,
            recorded_since_s: recorded.from_s,
        }))
    }

    /// The sum over some channels, open or closed.
    pub(crate) fn sum(&self, includes: impl Fn(ChannelId) -> bool) -> FailedForwards {
        let sum = |counts: &BTreeMap<u64, u64>| -> u64 {
            counts.iter().filter(|(id, _)| includes(ChannelId(**id))).map(|(_, count)| count).sum()
        };
        FailedForwards {
            week: sum(&self.week),
            previous_week: self.previous_week.as_ref().map(sum),
            since_unix_ms: self.recorded_since_s.unsigned_abs().saturating_mul(1_000),
        }
    }
}
