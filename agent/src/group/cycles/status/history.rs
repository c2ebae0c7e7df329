//! The cycles' rows of the agent's history. History may be lost, so nothing waits for it.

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

/// The totals begin this long before the agent started.
const TOTALS_MS: u64 = 30 * DAY_MS;

pub(crate) struct Books(HistoryWriter);

/// A committed cycle as a row of the history. Both amounts are net of rebates, so their difference
/// is the cost.
fn moved(attempt: &Attempt) -> MoveRow {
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
    /// Opens the books, and writes the moves that a crash kept from the history.
    pub(crate) fn open(history: HistoryWriter, member: &Member) -> Self {
        member.committed_since(0).for_each(|attempt| history.insert(&moved(attempt)));
        Self(history)
    }

    /// Restores the log, and writes the entries of the commits that a crash kept from the history.
    pub(crate) fn read(&self, member: &Member) -> Log {
        let mut log = Log::default();
        let now_ms = clock::unix_ms();
        let since_ms = now_ms.saturating_sub(TOTALS_MS);
        let span = since_ms..now_ms.saturating_add(DAY_MS);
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

    pub(crate) fn write(&self, event: &Event) {
        let at_ms = clock::unix_ms();
        let (member, cost_msat) = match event {
            Event::Committed(attempt) => return self.0.insert(&moved(attempt)),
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
