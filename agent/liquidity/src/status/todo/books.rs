//! Builds the to-do item about funds that have left the node without a record.

use super::{Priority, TodoItem, TodoKind, sat};
use debal_types::DAY_MS;

/// The recent losses that the agent's accounting cannot explain, and that later readings of the
/// node's balances have confirmed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnexplainedLoss {
    /// Their sum.
    pub amount_msat: u64,
    /// The time at which the newest was found.
    pub found_unix_ms: u64,
    /// The amount, the place and the time of the newest, as a sentence without a full stop.
    pub newest: String,
}

impl UnexplainedLoss {
    /// The to-do item. Its id contains the day of the newest loss, so a dismissed item returns
    /// after a further loss, but at most once a day.
    pub(super) fn item(&self) -> TodoItem {
        let id = format!("unexplained-{}", self.found_unix_ms / DAY_MS);
        let title = format!("The books cannot explain a loss of {}", sat(self.amount_msat));
        TodoItem {
            priority: Priority::Urgent,
            dismissible: true,
            detail: format!("{}. Check whether a tool deletes the node's payments", self.newest),
            command: Some("debal profit".to_owned()),
            ..TodoItem::new(TodoKind::UnexplainedLoss, id, title)
        }
    }
}
