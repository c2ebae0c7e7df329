//! Writes cycles and rebates to the agent's history, and restores the log of cycles from it.
//!
//! The history is allowed to lose rows, so no cycle waits for a write.

use super::log::Log;
use super::log_entry::Entry;
use crate::books::group::CYCLE_EVENT;
use crate::books::ring::rebate_id;
use crate::clock;
use crate::group::cycles::DAY_MS;
use crate::store::HistoryWriter;
use crate::store::history::{EventRow, MoveKind, MoveRow};
use crate::store::reader::REBATES;
use debal_protocol::cycles::{Attempt, Event, Member};
use std::collections::BTreeSet;

/// How far back the history is read to restore the log and its totals.
const TOTALS_MS: u64 = 30 * DAY_MS;

pub(crate) struct Books(HistoryWriter);

/// A committed cycle as a row of the history. Both amounts are net of rebates, so their difference
/// is the cost.
fn move_row(attempt: &Attempt) -> MoveRow {
    let [into, out] = attempt.channels;
    let [in_msat, _] = attempt.amounts_msat;
    MoveRow {
        transfer_id: attempt.id.to_string(),
        kind: MoveKind::Cycle,
        channel_in: into.to_string(),
        in_msat,
        channel_out: out.to_string(),
        out_msat: in_msat.saturating_add_signed(attempt.cost_msat()),
        done_ms: attempt.started_ms,
    }
}

impl Books {
    /// Opens the books, and writes the journal's committed cycles again, in case a crash came
    /// before they had reached the history.
    pub(crate) fn open(history: HistoryWriter, member: &Member) -> Self {
        member.committed_since(0).for_each(|attempt| history.insert(&move_row(attempt)));
        Self(history)
    }

    /// Restores the log from the history. Committed cycles that only the journal has, because of a
    /// crash, are added to both.
    pub(crate) fn read(&self, member: &Member) -> Log {
        let mut log = Log::default();
        let now_ms = clock::unix_ms();
        let since_ms = now_ms.saturating_sub(TOTALS_MS);
        let span = since_ms..now_ms.saturating_add(DAY_MS);

        // Only the entries of committed cycles have a cost. Each of those is restored only once,
        // even if the history has it twice.
        let mut committed = BTreeSet::new();
        for row in self.0.events(span).into_iter().filter(|row| row.kind == CYCLE_EVENT) {
            if let Ok(entry) = serde_json::from_value::<Entry>(row.detail)
                && (entry.cost_msat.is_none() || committed.insert(entry.id.clone()))
            {
                log.restore(entry);
            }
        }

        let missing =
            member.commits().filter(|(_, attempt)| !committed.contains(&attempt.id.to_string()));
        for entry in log.restore_commits(missing, since_ms) {
            self.write_entry(&entry);
        }
        log
    }

    pub(crate) fn write_entry(&self, entry: &Entry) {
        if let Ok(detail) = serde_json::to_value(entry) {
            self.0.insert(&EventRow {
                at_ms: clock::unix_ms(),
                kind: CYCLE_EVENT.to_owned(),
                detail,
            });
        }
    }

    /// Records a committed cycle, the routing fee of a rebate, or a write-off.
    pub(crate) fn write(&self, event: &Event) {
        let at_ms = clock::unix_ms();
        let (member, cost_msat) = match event {
            Event::Committed(attempt) => return self.0.insert(&move_row(attempt)),
            Event::RebatePaid(member, _, fee_msat) => (member, *fee_msat),
            Event::WrittenOff(member, msat) => (member, u64::try_from(*msat).unwrap_or(0)),
            _ => return,
        };

        if cost_msat > 0 {
            self.0.insert(&MoveRow {
                transfer_id: rebate_id(at_ms, *member),
                kind: MoveKind::Cycle,
                channel_in: REBATES.to_owned(),
                in_msat: 0,
                channel_out: REBATES.to_owned(),
                out_msat: cost_msat,
                done_ms: at_ms,
            });
        }
    }
}
