//! The totals of a simulated group's payments, cycles and plans.

use debal_protocol::cycles::{Cycle, Outcome};
use std::collections::{BTreeMap, BTreeSet};

/// The totals of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    /// The amounts of committed cycles and circular payments.
    pub(crate) moved_sat: f64,
    pub(crate) committed: f64,
    /// The cycles with two members or more.
    pub(crate) shared: f64,
    pub(crate) failed: f64,
    /// The failed HTLCs of rebate payments.
    pub(crate) failed_rebates: f64,
    pub(crate) refused: f64,
    /// The refused cycles, by reason.
    pub(crate) refusals: BTreeMap<String, u64>,
    pub(crate) unpaid_sat: f64,
    pub(crate) slowest_plan_s: f64,
    /// The leaders' plans, and the time of all of them.
    pub(crate) plans: u64,
    pub(crate) planning_s: f64,
    /// The plans with a cycle, and the refreshes, of a group that lends.
    pub(crate) rounds: u64,
    pub(crate) refreshes: u64,
    /// One for each hop that a cycle or a rebate has passed, whether or not it has settled.
    pub(crate) htlcs: u64,
    /// The rebates' part of those.
    pub(crate) rebate_htlcs: u64,
    /// The payments of rebates that have arrived, and those that have not.
    pub(crate) paid_rebates: u64,
    pub(crate) undelivered_rebates: u64,
    /// The routing fees of the rebates.
    pub(crate) rebate_fees_msat: u64,
    /// The channels of each cycle in the leader's first plan.
    pub(crate) first_routes: BTreeSet<BTreeSet<u64>>,
}

impl Tally {
    pub(crate) fn count(&mut self, cycle: &Cycle, outcome: Outcome) {
        self.htlcs += match outcome {
            Outcome::RolledBack { hop, .. } => hop.into(),
            _ => cycle.hops.len() as u64,
        };

        if outcome == Outcome::Committed {
            self.moved_sat += cycle.amount_msat() as f64 / 1e3;
            self.committed += 1.0;
            self.shared += f64::from(cycle.parties.len() > 1);
        } else {
            self.failed += 1.0;
        }
    }

    pub(super) fn count_refusal(&mut self, outcome: Outcome) {
        if let Outcome::Refused { reason, .. } = outcome {
            self.refused += 1.0;
            *self.refusals.entry(format!("{reason:?}")).or_default() += 1;
        }
    }
}
