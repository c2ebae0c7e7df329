//! Builds the to-do items about the node's own payments: swaps, and the rebalances of other tools.

use super::{Priority, TodoItem, TodoKind, sat};
use crate::capacity::Direction;
use crate::fee_text;

/// What the last pass has found in the node's payment records.
#[derive(Clone, Debug, Default)]
pub struct PaymentFindings {
    /// The swaps that are under way, or have just failed.
    pub swaps: Vec<RecentSwap>,
    /// The recent fees of circular payments that the payback limit does not count.
    pub uncounted_fees_msat: u64,
    /// Whether lnd has pending channels that the macaroon does not allow to list.
    pub has_unlisted_openings: bool,
}

/// A swap that is under way, or has failed.
#[derive(Clone, Debug)]
pub struct RecentSwap {
    /// The swap's payment hash or transaction id.
    pub id: String,
    /// The direction of the swap's Lightning payment: a swap out sends.
    pub direction: Direction,
    /// The amount, including the provider's fee.
    pub amount_msat: u64,
    /// False while it is under way.
    pub has_failed: bool,
    /// The cost of its failure, once that is known.
    pub cost_msat: Option<u64>,
}

impl RecentSwap {
    /// The swap's to-do item. The notification of a failure uses the same text.
    pub fn item(&self) -> TodoItem {
        let side = match self.direction {
            Direction::Send => "out",
            Direction::Receive => "in",
        };
        let subject = format!("A swap {side} of {}", sat(self.amount_msat));
        let id = format!("swap-{:.12}", self.id);
        if !self.has_failed {
            return TodoItem {
                dismissible: true,
                detail: "It waits for the provider and for confirmations".to_owned(),
                ..TodoItem::new(TodoKind::SwapUnderWay, id, format!("{subject} is under way"))
            };
        }

        let cost = match self.cost_msat {
            None => "Its prepayment may be lost".to_owned(),
            Some(0) => "It cost nothing".to_owned(),
            Some(msat) => format!("It cost {}", sat(msat)),
        };
        TodoItem {
            priority: Priority::Urgent,
            dismissible: true,
            detail: format!("{cost}. Find the cause before the next attempt"),
            command: Some("loop listswaps".to_owned()),
            ..TodoItem::new(
                TodoKind::SwapFailed,
                format!("failed-{id}"),
                format!("{subject} has failed"),
            )
        }
    }
}

impl PaymentFindings {
    pub(super) fn items(&self) -> Vec<TodoItem> {
        let mut items: Vec<TodoItem> = self.swaps.iter().map(RecentSwap::item).collect();
        if self.uncounted_fees_msat >= 1_000 {
            let fees = fee_text(self.uncounted_fees_msat);
            let title = format!("The payback limit does not count {fees} of earlier rebalances");
            items.push(TodoItem {
                dismissible: true,
                detail: "They are another tool's, or those of an earlier DEBAL whose records are \
                         lost"
                    .to_owned(),
                ..TodoItem::new(TodoKind::OtherRebalances, "other-rebalances", title)
            });
        }
        items
    }
}
