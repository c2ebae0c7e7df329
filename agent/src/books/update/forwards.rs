//! Reads the forwards that the fee history lacks: the old ones from before it began, and the new
//! ones since its newest.

use super::{Result, Update};
use crate::books::{AGENT_FROM, DAY_S};
use crate::store::DataDir;
use crate::store::reader::signed;
use debal_fees_manager::history::books::Forwards;
use debal_fees_manager::history::{FeeHistory, ForwardRow};
use debal_fees_manager::{Cycles, FeeNode, ForwardsCursor, NodeError, Page};

pub(super) const SECOND_NS: i64 = 1_000_000_000;
/// The agent's first pass reads this far back.
const FIRST_PASS_S: u64 = 90 * DAY_S;
/// The marks (named numbers in the fee history) that hold the time range of the old forwards that
/// remain to be read.
const OLD_FROM: &str = "books_old_forwards_from_s";
const OLD_UNTIL: &str = "books_old_forwards_until_s";

/// What an update does with the forwards since the newest stored one. In a group, only the running
/// agent can tell real forwards from those of cycles, so a CLI command must not store them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NewForwards {
    Store,
    /// They are not read, because the agent's liquidity manager stores them.
    Skip,
    /// They are returned to the caller, who can count them, but are not stored.
    Return,
}

/// Fetches the forwards of a time range from the node, page by page.
pub(super) struct Pages<'a> {
    node: &'a dyn FeeNode,
    next: Option<ForwardsCursor>,
    until_s: i64,
}

impl<'a> Pages<'a> {
    pub(super) fn new(node: &'a dyn FeeNode, from_s: u64, until_s: u64) -> Self {
        let next =
            (from_s < until_s).then_some(ForwardsCursor { from_s: signed(from_s), after: None });
        Self { node, next, until_s: signed(until_s) }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Vec<ForwardRow>>> {
        let Some(cursor) = self.next else { return Ok(None) };
        let mut page = self.node.forwards_page(cursor, self.until_s).await?;
        let listed = page.forwards.len();
        page.forwards.retain(|forward| forward.timestamp_ns / SECOND_NS < self.until_s);

        // Core Lightning ignores the end of the range.
        let is_past_end = listed > 0 && page.forwards.is_empty();
        self.next = Some(page.next).filter(|next| page.more && *next != cursor && !is_past_end);
        Ok(Some(page.forwards))
    }
}

/// Stores the forwards from `cursor` on, except those of cycles, and returns the position after
/// them. The history ignores duplicates.
pub(crate) async fn store_forwards_from(
    node: &dyn FeeNode,
    cycles: &Cycles,
    directory: &DataDir,
    mut cursor: ForwardsCursor,
    now_s: u64,
) -> Result<ForwardsCursor> {
    loop {
        let Page { mut forwards, next, more } =
            node.forwards_page(cursor, signed(now_s + DAY_S)).await?;
        cycles.remove_settled(&mut forwards);
        if !forwards.is_empty() {
            FeeHistory::open(&directory.fee_history())?.add_forwards(&forwards)?;
        }

        if !more || next == cursor {
            return Ok(next);
        }
        cursor = next;
    }
}

impl Update<'_> {
    /// Stores the old forwards that remain to be read, and then treats the new ones as `new` says.
    /// With [`NewForwards::Return`], they are added to `unstored`.
    pub(super) async fn forwards(
        &mut self,
        new: NewForwards,
        unstored: &mut Vec<ForwardRow>,
    ) -> Result {
        let node = self.node.fees().await.map_err(NodeError::Refused)?;
        let until_s = self.old_forwards_until_s()?;

        let mut count = 0;
        let mut pages = Pages::new(node.as_ref(), self.mark(OLD_FROM)?.unwrap_or(0), until_s);
        while let Some(forwards) = pages.next().await? {
            count += self.history.add_forwards(&forwards)? as u64;
            if let Some(last) = forwards.last() {
                self.set_mark(OLD_FROM, (last.timestamp_ns / SECOND_NS).unsigned_abs())?;
            }
            (self.progress)("forwards", count);
        }
        self.set_mark(OLD_FROM, until_s)?;
        if new == NewForwards::Skip {
            return Ok(());
        }

        // Continue from the newest forward, ignoring any from a clock that was ahead, which would
        // hide all others until its date.
        let newest_ns = self.history.newest_forward_until_ns(signed(self.now_s))?;
        let from_s = match newest_ns {
            Some(newest_ns) => (newest_ns / SECOND_NS).unsigned_abs(),
            None if Forwards(&self.history).are_pruned()? => {
                Forwards(&self.history).days()?.end * DAY_S
            }
            None => until_s,
        };
        let mut pages = Pages::new(node.as_ref(), from_s, self.now_s + DAY_S);
        while let Some(forwards) = pages.next().await? {
            if new == NewForwards::Store {
                count += self.history.add_forwards(&forwards)? as u64;
            } else {
                // Pages overlap by a second.
                let last_ns = unstored.last().map(|last| last.timestamp_ns).or(newest_ns);
                unstored.extend(forwards.iter().filter(|row| Some(row.timestamp_ns) > last_ns));
            }
            (self.progress)("forwards", count + unstored.len() as u64);
        }
        Ok(())
    }

    /// The time at which the old forwards end, because the fee history already has the later ones.
    /// The first update determines it, and stores it for the others.
    fn old_forwards_until_s(&self) -> Result<u64> {
        if let Some(until_s) = self.mark(OLD_UNTIL)? {
            return Ok(until_s);
        }

        let stored = Forwards(&self.history);
        let oldest_s = self.history.oldest_forward_ns()?.map(|ns| (ns / SECOND_NS).unsigned_abs());
        let until_s = if stored.are_pruned()? {
            stored.days()?.start * DAY_S
        } else {
            let first_pass_s = self.now_s.saturating_sub(FIRST_PASS_S);
            self.mark(AGENT_FROM)?.or(oldest_s.map(|at_s| at_s + 1)).unwrap_or(first_pass_s)
        };
        self.set_mark(OLD_UNTIL, until_s)?;
        Ok(until_s)
    }
}
