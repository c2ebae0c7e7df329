//! Holds each change back until the operator has approved it.
//!
//! A rate that follows the balance moves with every forward. An approved change is therefore sent
//! with the values that the operator saw, and not with those of the current run.

use crate::policy::{changed, restoring};
use crate::{ChannelRun, FeeManager, Outcome};
use debal_fees::state::Policy;
use debal_fees::{Decision, PolicyUpdate};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

/// The reason that is given for a change without approval.
pub(crate) const AWAITING_APPROVAL: &str = "awaiting approval";

/// A change as it is shown to the operator for approval.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The channel.
    pub chan_id: u64,
    /// The current policy.
    pub old: Policy,
    /// The proposed policy.
    pub new: Policy,
}

impl From<&ChannelRun> for Proposal {
    fn from(run: &ChannelRun) -> Self {
        Self { chan_id: run.chan_id, old: run.old, new: run.new }
    }
}

impl Proposal {
    /// Each field's name in a rule file, with its old and new value.
    pub const fn figures(&self) -> [(&'static str, i64, i64); 7] {
        let old = &self.old;
        let new = &self.new;
        [
            ("base_fee_msat", old.base_fee_msat, new.base_fee_msat),
            ("fee_ppm", old.fee_ppm, new.fee_ppm),
            ("inbound_base_fee_msat", old.inbound_base_fee_msat, new.inbound_base_fee_msat),
            ("inbound_fee_ppm", old.inbound_fee_ppm, new.inbound_fee_ppm),
            ("time_lock_delta", old.time_lock_delta, new.time_lock_delta),
            ("min_htlc_msat", old.min_htlc_msat, new.min_htlc_msat),
            ("max_htlc_msat", old.max_htlc_msat, new.max_htlc_msat),
        ]
    }

    fn directions(&self) -> ([Ordering; 7], Ordering) {
        let switch = self.new.disabled.cmp(&self.old.disabled);
        (self.figures().map(|(_, old, new)| new.cmp(&old)), switch)
    }

    /// Whether the proposal is still valid: the channel has not changed, and the rules still move
    /// each field in the same direction.
    pub fn fits(&self, run: &ChannelRun) -> bool {
        self.chan_id == run.chan_id
            && !changed(&self.old, &run.old)
            && self.directions() == Self::from(run).directions()
    }
}

impl ChannelRun {
    /// Whether only the operator's approval is missing for this change.
    pub fn waits_for_approval(&self) -> bool {
        matches!(&self.outcome, Outcome::HeldBack(why) if why == AWAITING_APPROVAL)
    }
}

impl FeeManager<'_> {
    /// Restricts runs to these changes, as far as they are still valid. All others are held back.
    pub fn only_approved(&mut self, approved: Vec<Proposal>) {
        self.approved = Some(approved);
    }

    /// Holds a change back, or replaces its values with the approved ones.
    pub(crate) fn apply_approval(
        &self,
        decision: &mut Decision,
        mut run: ChannelRun,
    ) -> ChannelRun {
        let (Some(approved), Outcome::WouldChange) = (&self.approved, &run.outcome) else {
            return run;
        };
        match approved.iter().find(|proposal| proposal.fits(&run)) {
            None => run.outcome = Outcome::HeldBack(AWAITING_APPROVAL.to_owned()),
            Some(Proposal { old, new, .. }) if changed(new, &run.new) => {
                let whole = restoring(new, old);
                let moves = new.min_htlc_msat != old.min_htlc_msat;
                let min_htlc_msat = whole.min_htlc_msat.filter(|_| moves);
                decision.update = Some(PolicyUpdate { min_htlc_msat, ..whole });
                run.new = Policy { disabled: run.new.disabled, ..*new };
            }
            Some(_) => {}
        }
        run
    }
}
