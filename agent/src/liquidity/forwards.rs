//! Copies new forwards into the books between passes, so that earnings are as fresh as balances.

use super::{Shared, now_s};
use crate::books::update::store_forwards_from;
use debal_fees_manager::{FeeNode, ForwardsCursor};
use debal_rebalance::engine::node::LocalChannel;
use std::cell::{Cell, RefCell};

/// Each copy starts this long before the previous one, because lnd stores a forward some time after
/// the timestamp that it gives it.
const OVERLAP_S: u64 = 60;

pub(super) struct ForwardCopier<'a> {
    shared: &'a Shared,
    node: &'a dyn FeeNode,
    /// The local balances at the last copy. No forward settles without changing one.
    balances_sat: RefCell<Vec<u64>>,
    copied_s: Cell<u64>,
    /// Core Lightning's index of the last copied forward. Finding it by time takes a binary search.
    copied_index: Cell<Option<u64>>,
}

impl<'a> ForwardCopier<'a> {
    pub(super) fn new(shared: &'a Shared, node: &'a dyn FeeNode) -> Self {
        Self {
            shared,
            node,
            balances_sat: RefCell::default(),
            copied_s: Cell::new(0),
            copied_index: Cell::new(None),
        }
    }

    /// Copies the new forwards, if a reading shows that there may be any.
    pub(super) async fn follow(&self, channels: &[LocalChannel]) {
        // Nothing is copied before the first pass. That pass reads the older forwards, and later
        // passes only continue after the newest stored one, so an earlier copy would leave a gap.
        let Some(pass_s) = self.shared.approvals.last_pass(|pass| pass.at_s) else { return };
        let balances_sat: Vec<u64> = channels.iter().map(|channel| channel.local_sat).collect();
        if *self.balances_sat.borrow() == balances_sat {
            return;
        }

        let now_s = now_s();
        let from_s = self.copied_s.get().min(now_s).max(pass_s).saturating_sub(OVERLAP_S);
        let directory = &self.shared.context.store.directory;
        let cycles = self.shared.cycles.forwarded();
        let from = ForwardsCursor { from_s: from_s.cast_signed(), after: self.copied_index.get() };
        match store_forwards_from(self.node, &cycles, directory, from, now_s).await {
            Ok(next) => {
                self.copied_index.set(next.after);
                self.balances_sat.replace(balances_sat);
                self.copied_s.set(now_s);
            }
            // The next pass reports a lasting failure.
            Err(error) => tracing::debug!(%error, "the new forwards were not copied"),
        }
    }
}
