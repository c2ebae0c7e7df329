//! What the members of one group have published, for the liquidity manager and the status.

use super::status::balance_map::NetworkMap;
use super::status::bid_results::BidResult;
use super::status::plan_report::LeaderEstimates;
use crate::group::link::GroupView;
use debal_cycles::lending::{Lending, PartialLoans};
use debal_cycles::participation::Participation;
use debal_cycles::private::{Disclosure, Obstacle};
use debal_cycles::{NodeKey, Summary, Urgency};
use debal_joint::{EmptyPlan, Limit};
use debal_types::ChannelId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

#[derive(Default)]
pub(super) struct GroupState {
    /// The summary that was last published.
    pub(super) published: Option<Summary>,
    /// The urgency that was published with it.
    pub(super) urgency: Option<Urgency>,
    /// Whether the last plan had a cycle for anybody.
    pub(super) plan_was_empty: bool,
    /// Whether a member has refreshed its loans since.
    pub(super) awaits_plan: bool,
    /// Why it had none, by our own graph.
    pub(super) empty_reason: Option<EmptyPlan>,
    /// The limits that kept it from doing a correction within the epoch.
    pub(super) slowing_limits: Vec<Limit>,
    /// The epoch of the last plan.
    pub(super) plan_epoch: Option<u64>,
    pub(super) estimates: Option<LeaderEstimates>,
    /// Each member's newest summary, for explanations.
    pub(super) summaries: BTreeMap<NodeKey, Summary>,
    /// Each member's newest loans, including our own.
    pub(super) lending: BTreeMap<NodeKey, Lending>,
    /// The same for the extension that precedes the loans.
    pub(super) participation: BTreeMap<NodeKey, Participation>,
    /// The same for the notice that the loans omit other groups' channels.
    pub(super) partial_loans: BTreeMap<NodeKey, PartialLoans>,
    /// The amounts that this epoch's cycles have borrowed, by lender and channel.
    pub(super) borrowed_sat: BTreeMap<(NodeKey, ChannelId), u64>,
    pub(super) network: NetworkMap,
    /// The names of the private channels that we share, by the node's ids.
    pub(super) private_names: BTreeMap<ChannelId, ChannelId>,
    /// What keeps the others with members from being shared.
    pub(super) private_obstacles: BTreeSet<Obstacle>,
    /// Our private channels that either end describes to the group.
    pub(super) disclosures: Vec<Disclosure>,
    /// What became of our bids in the group's last turn.
    pub(super) bids: Vec<BidResult>,
    /// The last change of the trusted members or of their terms; `None` before the group runs.
    pub(super) regrouped_at: Option<Instant>,
}

impl GroupState {
    /// The loans that were published with the last summary.
    pub(super) fn own_lending(&self, view: &GroupView) -> Option<&Lending> {
        let epoch = self.published.as_ref()?.epoch;
        self.lending.get(&view.me).filter(|lending| lending.epoch() == epoch)
    }

    /// Whether a member's newest loans omit the channels of its other groups.
    pub(super) fn has_partial_loans(&self, member: NodeKey) -> bool {
        let Some(notice) = self.partial_loans.get(&member) else { return false };
        self.lending.get(&member).is_some_and(|lending| notice.applies_to(lending))
    }
}

/// No other lock is taken while this one is held.
#[derive(Clone, Default)]
pub(super) struct SharedGroupState(Arc<Mutex<GroupState>>);

impl SharedGroupState {
    pub(super) fn lock(&self) -> MutexGuard<'_, GroupState> {
        // Every change under this lock is complete in itself.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
