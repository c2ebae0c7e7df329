//! The cycles of an agent that is not running, replayed from its journal.

use super::driver::CycleJournal;
use super::policy::{is_forwarding, remove_cycles, spent};
use crate::clock;
use crate::config::{ConfigError, GroupConfig};
use crate::store::DataDir;
use debal_fees_manager::history::ForwardRow;
use debal_fees_manager::{CycleRecords, Cycles};
use debal_protocol::cycles::{Attempt, Member};
use debal_rebalance::manager::{ApprovalQueue, note_cycle_purchases};
use std::sync::Arc;

struct StoredMember(Member);

impl CycleRecords for StoredMember {
    fn remove_settled(&self, forwards: &mut Vec<ForwardRow>) {
        remove_cycles(&self.0, forwards);
    }

    /// Recognizes only the cycles that are still in flight, because the journal does not keep those
    /// that have failed.
    fn has_failed(&self, amount_msat: u64) -> bool {
        is_forwarding(&self.0, amount_msat)
    }
}

/// Charges the journal's cycles to `budget`. Returns the records by which the fee manager tells
/// forwarded cycles from customers' payments.
pub(crate) fn replay(
    directory: &DataDir,
    config: &GroupConfig,
    budget: &ApprovalQueue,
) -> Result<Cycles, ConfigError> {
    let member = CycleJournal::replay(&directory.cycle_journal(), config.credit);
    let member = member.map_err(ConfigError::invalid)?;
    let now_ms = clock::unix_ms();

    let booked = budget.update(|book| {
        book.mirror_cycle_fees(spent(&member, now_ms));
        note_cycle_purchases(book, &member);
    });
    booked.map_err(ConfigError::invalid)?;
    let mut stuck = member.stuck_cycles(now_ms);
    stuck.retain(Attempt::is_opener);
    budget.set_stuck_cycles(stuck);

    Ok(Cycles::of(Arc::new(StoredMember(member))))
}
