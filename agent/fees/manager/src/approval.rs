//! Holds each change back until the operator has approved it.
//!
//! A rate that follows the balance moves with every forward. An approved change is therefore sent
//! with the values that the operator saw, and not with those of the current run.

use crate::policy::{changed, changed_figures, restoring};
use crate::{ChannelRun, FeeManager, Outcome};
use debal_fees::state::Policy;
use debal_fees::{Decision, PolicyUpdate};
use serde::{Deserialize, Serialize};

/// The reason that is given for a change without approval.
pub(crate) const AWAITING_APPROVAL: &str = "awaiting approval";

/// A change as it is shown to the operator for approval.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The channel.
    pub chan_id: u64,
    /// The current policy; `None` if the node's graph does not have the channel.
    pub old: Option<Policy>,
    /// The proposed policy.
    pub new: Policy,
}

impl From<&ChannelRun> for Proposal {
    fn from(run: &ChannelRun) -> Self {
        Self { chan_id: run.chan_id, old: run.old, new: run.new }
    }
}

impl Proposal {
    /// Whether the proposal is still valid: the channel has not changed, and the rules still move
    /// each field in the same direction. Without an old policy, they must give the same values.
    pub fn fits(&self, run: &ChannelRun) -> bool {
        let is_same_change = match (self.old, run.old) {
            (Some(old), Some(current)) => {
                !changed(&old, &current)
                    && directions(old, &self.new).eq(directions(current, &run.new))
                    && self.new.disabled.cmp(&old.disabled)
                        == run.new.disabled.cmp(&current.disabled)
            }
            (None, None) => self.new == run.new,
            _ => false,
        };
        self.chan_id == run.chan_id && is_same_change
    }
}

/// The name of each value that changes, and whether it rises.
fn directions(old: Policy, new: &Policy) -> impl Iterator<Item = (&'static str, bool)> {
    changed_figures(Some(old), new).map(|figure| (figure.name, figure.old < Some(figure.new)))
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
            Some(Proposal { old: Some(old), new, .. }) if changed(new, &run.new) => {
                // The rules now give other values, so build an update that sets the approved ones.
                // It includes the minimum HTLC only if the proposal changes that.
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
