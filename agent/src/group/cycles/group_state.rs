//! What the members of one group have published, for the liquidity manager and the status.

use super::status::balance_map::NetworkMap;
use super::status::bid_results::BidResult;
use super::status::plan_report::LeaderEstimates;
use crate::group::link::GroupView;
use debal_cycles::lending::Lending;
use debal_cycles::participant::{Latest, Participant, SharedChannels};
use debal_cycles::{NodeKey, Summary};
use debal_joint::{EmptyPlan, Limit};
use debal_types::ChannelId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

pub(super) struct GroupState {
    /// Only the service's thread gives it inputs.
    pub(super) participant: Participant,
    /// The summary that was last published.
    pub(super) published: Option<Summary>,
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
    /// The amounts that this epoch's cycles have borrowed, by lender and channel.
    pub(super) borrowed_sat: BTreeMap<(NodeKey, ChannelId), u64>,
    pub(super) network: NetworkMap,
    /// What became of our bids in the group's last turn.
    pub(super) bids: Vec<BidResult>,
    /// The last change of the trusted members or of their terms; `None` before the group runs.
    pub(super) regrouped_at: Option<Instant>,
}

/// A group that the service has not begun to run, and of which it knows nothing.
impl Default for GroupState {
    fn default() -> Self {
        Self {
            participant: Participant::new([0; 33].into(), None, 0),
            published: None,
            plan_was_empty: false,
            awaits_plan: false,
            empty_reason: None,
            slowing_limits: Vec::new(),
            plan_epoch: None,
            estimates: None,
            borrowed_sat: BTreeMap::new(),
            network: NetworkMap::default(),
            bids: Vec::new(),
            regrouped_at: None,
        }
    }
}

impl GroupState {
    pub(super) const fn latest(&self) -> &Latest {
        self.participant.latest()
    }

    pub(super) const fn private(&self) -> &SharedChannels {
        self.participant.private_channels()
    }

    /// The loans that were published with the last summary.
    pub(super) fn own_lending(&self, view: &GroupView) -> Option<&Lending> {
        let epoch = self.published.as_ref()?.epoch;
        self.latest().lending.get(&view.me).filter(|lending| lending.epoch() == epoch)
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
