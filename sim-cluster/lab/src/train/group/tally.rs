//! The totals of a simulated group's payments, cycles and plans.

use super::world::{World, first_arc};
use debal_protocol::cycles::{Cycle, Hop, Outcome};
use std::collections::BTreeMap;

/// The totals of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    /// The amounts of committed cycles and circular payments.
    pub(crate) moved_sat: f64,
    /// The number of those payments.
    pub(crate) committed: f64,
    /// The failed HTLCs of cycles, circular payments and rebates.
    pub(crate) failed: f64,
    /// The rebates' part of `failed`.
    pub(crate) failed_rebates: f64,
    pub(crate) refused: f64,
    /// The refused cycles, by reason.
    pub(crate) refusals: BTreeMap<String, u64>,
    /// The rebates that are still owed a day after the run.
    pub(crate) unpaid_sat: f64,
    pub(crate) slowest_plan_s: f64,
    /// The number of the leaders' plans, and their total wall-clock time.
    pub(crate) plans: u64,
    pub(crate) planning_s: f64,
    /// The number of plans that had a cycle, and the number of times that a member updated its
    /// loans within an epoch. Both are counted only in a group that lends.
    pub(crate) rounds: u64,
    pub(crate) refreshes: u64,
    /// One for each hop that a cycle or a rebate has passed, whether or not it has settled.
    pub(crate) htlcs: u64,
    /// The rebates' part of `htlcs`.
    pub(crate) rebate_htlcs: u64,
    /// The payments of rebates that have arrived, and those that have not.
    pub(crate) paid_rebates: u64,
    pub(crate) undelivered_rebates: u64,
    /// The routing fees of the rebates.
    pub(crate) rebate_fees_msat: u64,
    /// The members' net costs of committed cycles and circular payments, without rebates' fees.
    pub(crate) costs_msat: u64,
    /// The part of `costs_msat` that has refilled a channel between two members.
    pub(crate) inner_costs_msat: u64,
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
        } else {
            self.failed += 1.0;
        }
    }

    /// Counts what a member has paid for the balance that it received over `incoming`.
    pub(super) fn count_cost(&mut self, world: &World<'_>, incoming: &Hop, cost_msat: u64) {
        self.costs_msat += cost_msat;
        if world.joins_members(first_arc(incoming.channel)) {
            self.inner_costs_msat += cost_msat;
        }
    }

    pub(super) fn count_refusal(&mut self, outcome: Outcome) {
        if let Outcome::Refused { reason, .. } = outcome {
            self.refused += 1.0;
            *self.refusals.entry(format!("{reason:?}")).or_default() += 1;
        }
    }
}
