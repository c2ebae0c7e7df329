//! The earlier changes of a channel on which a decision depends.

use crate::history::{Change, FeeHistory, HistoryError, Origin, Part};
use debal_fees::learn::DAY_S;

/// The last change of a channel's fees, or of its status.
#[derive(Debug)]
pub(crate) struct LastChange {
    pub(crate) change: Change,
    /// The number of such changes in the last 24 hours.
    pub(crate) daily_count: u32,
}

#[derive(Debug, Default)]
pub(crate) struct PastChanges {
    fees: Option<LastChange>,
    status: Option<LastChange>,
    /// Whether the channel is disabled because DEBAL disabled it.
    pub(crate) is_disabled_by_us: bool,
}

impl PastChanges {
    pub(crate) fn read(
        history: &FeeHistory,
        channel: u64,
        now_s: i64,
    ) -> Result<Self, HistoryError> {
        let last_change = |part| -> Result<Option<LastChange>, HistoryError> {
            let Some(change) = history.last_change_of(channel, part)? else { return Ok(None) };
            let daily_count = history.changes_since(channel, part, now_s.saturating_sub(DAY_S))?;
            Ok(Some(LastChange { change, daily_count }))
        };
        let status = last_change(Part::Status)?;
        let is_ours = status
            .as_ref()
            .is_some_and(|last| last.change.new.disabled && last.change.origin != Origin::Foreign);
        // We have disabled the channel, and its newest change of any kind still shows it disabled.
        let is_disabled_by_us =
            is_ours && history.confirmed(channel, 1)?.iter().any(|newest| newest.new.disabled);
        Ok(Self { fees: last_change(Part::Fees)?, status, is_disabled_by_us })
    }

    pub(crate) const fn last(&self, part: Part) -> Option<&LastChange> {
        match part {
            Part::Fees => self.fees.as_ref(),
            Part::Status => self.status.as_ref(),
        }
    }
}
