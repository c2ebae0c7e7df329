//! One group's plans and balances, as the driver has reported them.

use super::balance_map::NetworkMap;
use super::plan_report::LeaderEstimates;
use crate::clock;
use crate::group::cycles::policy::BidResult;
use crate::sync::lock;
use debal_protocol::cycles::lending::Lending;
use debal_protocol::cycles::{Cycle, Party, Plan};
use debal_rebalance::group::{EmptyPlan, Limit};
use debal_rebalance::search::estimator::BalanceEstimate;
use debal_types::{ChannelId, NodeKey};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

#[derive(Default)]
pub(crate) struct GroupRecord {
    /// Whether the last plan had no cycle for anybody.
    pub(super) plan_was_empty: bool,
    /// Whether a member has refreshed its loans since the last plan.
    pub(super) awaits_plan: bool,
    /// Why the last plan had no cycle, by our own graph.
    pub(crate) empty_reason: Option<EmptyPlan>,
    /// The limits that kept the last plan from completing a requested rebalance within the epoch.
    pub(super) slowing_limits: Vec<Limit>,
    pub(super) plan_epoch: Option<u64>,
    pub(super) estimates: Option<LeaderEstimates>,
    /// The amounts that this epoch's cycles have borrowed, by lender and channel.
    pub(super) borrowed_sat: BTreeMap<(NodeKey, ChannelId), u64>,
    pub(crate) network: NetworkMap,
    /// The results of our bids in the last epoch whose plans have ended.
    pub(crate) bids: Vec<BidResult>,
}

impl GroupRecord {
    /// Records the leader's plan. Returns whether it was made from new offers, so that the
    /// explanation of the previous plan no longer applies.
    pub(crate) fn note_plan(&mut self, plan: &Plan) -> bool {
        if self.plan_epoch.replace(plan.epoch) != Some(plan.epoch) {
            self.borrowed_sat.clear();
        }

        let follows_refresh = std::mem::take(&mut self.awaits_plan);
        let has_new_offers = plan.round == 0 || follows_refresh;
        if has_new_offers {
            self.plan_was_empty = plan.cycles.is_empty();
            self.empty_reason = None;
            self.slowing_limits.clear();
        }
        has_new_offers
    }

    /// Whether a cycle of loans has committed in the epoch of the last plan.
    pub(crate) fn has_borrowed(&self) -> bool {
        !self.borrowed_sat.is_empty()
    }

    pub(crate) fn note_empty_reason(&mut self, epoch: u64, reason: Option<EmptyPlan>) {
        if self.plan_epoch == Some(epoch) {
            self.empty_reason = reason;
        }
    }

    pub(crate) fn note_slowing_limits(&mut self, epoch: u64, limits: Vec<Limit>) {
        if self.plan_epoch == Some(epoch) {
            self.slowing_limits = limits;
        }
    }

    /// Keeps the estimates behind the first plan that we make in an epoch.
    pub(crate) fn note_estimates(
        &mut self,
        plan: &Plan,
        estimates: BTreeMap<ChannelId, BalanceEstimate>,
    ) {
        if plan.round == 0 {
            self.estimates = Some(LeaderEstimates::new(plan.epoch, estimates));
        }
    }

    pub(crate) fn note_refresh(&mut self) {
        // A member has published new loans, so the reason for the last empty plan is outdated.
        self.empty_reason = None;
        self.awaits_plan = true;
    }

    /// Applies a committed cycle to the balance map. If all its parties lend free of charge, also
    /// adds its amounts to `borrowed_sat`.
    pub(crate) fn note_commit(&mut self, cycle: &Cycle, lending: &BTreeMap<NodeKey, Lending>) {
        self.network.note_cycle(cycle, clock::unix_ms());

        let lends = |party: &Party| party.price_msat == 0 && lending.contains_key(&party.node);
        if !cycle.parties.iter().all(lends) {
            return;
        }

        for party in &cycle.parties {
            let Some((_, out)) = cycle.hops_of(party) else { continue };
            let sat = self.borrowed_sat.entry((party.node, out.channel)).or_default();
            *sat = sat.saturating_add(out.amount_msat / 1_000);
        }
    }
}

#[derive(Clone, Default)]
pub(crate) struct SharedGroupRecord(Arc<Mutex<GroupRecord>>);

impl SharedGroupRecord {
    pub(crate) fn lock(&self) -> MutexGuard<'_, GroupRecord> {
        lock(&self.0)
    }
}
