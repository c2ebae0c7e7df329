//! The forwards that failed for lack of balance in this week and the one before, for the status.

use debal_fees::NodeState;
use debal_fees::ids::IdMap;
use debal_fees_history::{FeeHistory, HistoryError};
use debal_fees_learn::DAY_S;
use debal_liquidity::status::{ChannelStatus, FailedForwards};
use std::collections::BTreeMap;

const WEEK_DAYS: i64 = 7;

/// The counts of the last pass, by the channels' current ids.
pub(super) struct FailureCounts {
    week: BTreeMap<u64, u64>,
    /// `None` if recording began later.
    previous_week: Option<BTreeMap<u64, u64>>,
    recorded_since_s: i64,
}

impl FailureCounts {
    /// `None` if the node's failures are unknown.
    pub(super) fn read(
        history: &FeeHistory,
        ids: &IdMap,
        state: &NodeState,
        keeps_failures: bool,
    ) -> Result<Option<Self>, HistoryError> {
        let now_s = state.node.now;
        if keeps_failures {
            history.count_kept_failures(&state.node.failed_forwards, now_s)?;
        }
        let Some(recorded) = history.watched_since(0)?.into_iter().next() else { return Ok(None) };

        let week_from = |first_day: i64| {
            let mut counts = BTreeMap::new();
            for (channel, count) in history.balance_failures(first_day..first_day + WEEK_DAYS)? {
                *counts.entry(ids.current(channel)).or_default() += count;
            }
            Ok::<_, HistoryError>(counts)
        };
        let first_day = now_s.div_euclid(DAY_S) + 1 - WEEK_DAYS;
        let has_previous_week = recorded.from_s < first_day * DAY_S;

        Ok(Some(Self {
            week: week_from(first_day)?,
            previous_week: has_previous_week
                .then(|| week_from(first_day - WEEK_DAYS))
                .transpose()?,
            recorded_since_s: recorded.from_s,
        }))
    }

    fn summarize(&self, count: impl Fn(&BTreeMap<u64, u64>) -> u64) -> FailedForwards {
        FailedForwards {
            week: count(&self.week),
            previous_week: self.previous_week.as_ref().map(count),
            since_unix_ms: self.recorded_since_s.unsigned_abs().saturating_mul(1_000),
        }
    }

    /// With those of closed channels.
    pub(super) fn total(&self) -> FailedForwards {
        self.summarize(|counts| counts.values().sum())
    }

    pub(super) fn of(&self, channel: &ChannelStatus) -> FailedForwards {
        self.summarize(|counts| counts.get(&channel.channel.0).copied().unwrap_or(0))
    }
}
