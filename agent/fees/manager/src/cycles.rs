//! Tells a group's cycles from customers' forwards.
//!
//! The node reports both as ordinary forwards. All code that stores forwards therefore takes a
//! [`Cycles`] with which it filters them, so that no cycle counts as demand or income.

use crate::history::ForwardRow;
use std::sync::Arc;

/// A member's knowledge of the cycles that its node has forwarded.
pub trait CycleRecords: Send + Sync {
    /// Removes the cycles from a list of settled forwards.
    fn remove_settled(&self, forwards: &mut Vec<ForwardRow>);

    /// Whether a failed forward of this amount was a cycle.
    fn has_failed(&self, amount_msat: u64) -> bool;
}

/// The cycles of a node.
#[derive(Clone, Default)]
pub struct Cycles(Option<Arc<dyn CycleRecords>>);

impl Cycles {
    /// The cycles of a node that has no agent, and so takes part in none.
    pub const NONE: Self = Self(None);

    /// The cycles in a member's records.
    pub fn of(records: Arc<dyn CycleRecords>) -> Self {
        Self(Some(records))
    }

    /// See [`CycleRecords::remove_settled`].
    pub fn remove_settled(&self, forwards: &mut Vec<ForwardRow>) {
        self.0.iter().for_each(|records| records.remove_settled(forwards));
    }

    pub(crate) fn has_failed(&self, amount_msat: i64) -> bool {
        self.0.as_ref().is_some_and(|records| records.has_failed(amount_msat.unsigned_abs()))
    }
}
