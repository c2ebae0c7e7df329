//! The tracing spans that let a reader of the log follow a cycle from its plan to its rebate.
//!
//! They have the highest level, so that a warning names its cycle under any filter. They have no
//! parent, because the work for one group often ends a cycle of another group or epoch.

use super::service::Service;
use debal_crypto::Digest;
use debal_protocol::cycles::{CycleId, PaymentHash};
use tracing::Span;
use tracing::field::display;

pub(super) fn epoch(group: Digest, epoch: u64) -> Span {
    tracing::error_span!(parent: None, "epoch", group = %group.short(), epoch)
}

pub(super) fn cycle(group: Option<Digest>, epoch: Option<u64>, id: CycleId) -> Span {
    let group = group.map(|group| display(group.short()));
    tracing::error_span!(parent: None, "cycle", group, epoch, cycle = ?id)
}

impl Service<'_> {
    /// The span of a cycle. The group and the epoch are omitted once the member has forgotten them.
    pub(super) fn cycle_span(&self, id: CycleId) -> Span {
        let state = self.policy.state();
        cycle(state.member.group_of(id), state.member.epoch_of(id), id)
    }

    /// The span of an invoice, which can settle the rebates of cycles in several groups.
    pub(super) fn rebate_span(&self, hash: PaymentHash) -> Span {
        let cycles = self.policy.state().member.billed_cycles(hash);
        tracing::error_span!(parent: None, "rebate", ?cycles)
    }
}
