//! Runs in which a person has the last word on each change.
//!
//! Rates that follow a balance move with every forward. What is sent must never be other than the
//! figures that the person saw.

use crate::policy::{changed, restoring};
use crate::{ChannelRun, FeeManager, Outcome};
use debal_fees::state::Policy;
use debal_fees::{Decision, PolicyUpdate};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

/// Why a change is held back that nobody has approved.
pub(crate) const WAITS: &str = "awaiting approval";

/// A change as it is put to a person.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The channel.
    pub chan_id: u64,
    /// The policy in force.
    pub old: Policy,
    /// The policy wanted.
    pub new: Policy,
}

impl From<&ChannelRun> for Proposal {
    fn from(run: &ChannelRun) -> Self {
        Self { chan_id: run.chan_id, old: run.old, new: run.new }
    }
}

impl Proposal {
    /// Each figure by its name in rules, before and after.
    #[must_use]
    pub const fn figures(&self) -> [(&'static str, i64, i64); 7] {
        let (old, new) = (&self.old, &self.new);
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

    /// Whether it still stands: nobody has changed the channel, and the rules want each figure to
    /// move the same way.
    #[must_use]
    pub fn fits(&self, run: &ChannelRun) -> bool {
        self.chan_id == run.chan_id
            && !changed(&self.old, &run.old)
            && self.directions() == Self::from(run).directions()
    }
}

impl ChannelRun {
    /// Whether nothing but a person's word is missing for this change.
    #[must_use]
    pub fn waits_for_approval(&self) -> bool {
        matches!(&self.outcome, Outcome::HeldBack(why) if why == WAITS)
    }
}

impl FeeManager<'_> {
    /// Lets runs send these changes, as far as they still stand, and hold back all others.
    pub fn only_approved(&mut self, approved: Vec<Proposal>) {
        self.approved = Some(approved);
    }

    /// Holds a change back, or makes it the one that was approved.
    pub(crate) fn as_approved(&self, decision: &mut Decision, mut run: ChannelRun) -> ChannelRun {
        let (Some(approved), Outcome::WouldChange) = (&self.approved, &run.outcome) else {
            return run;
        };
        match approved.iter().find(|proposal| proposal.fits(&run)) {
            None => run.outcome = Outcome::HeldBack(WAITS.to_owned()),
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
