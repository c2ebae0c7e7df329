//! The interface between the liquidity manager and a way to rebalance.

use crate::config::{AgentConfig, GroupConfig, LiquidityConfig};
use async_trait::async_trait;
use debal_fees::{NodeState, Rules};
use debal_fees_history::ForwardRow;
use debal_fees_manager::FeeNode;
use debal_keeper::graph::PlanningGroup;
use debal_keeper::{ApprovalQueue, BookError, GroupOffers, GroupTerms};
use debal_liquidity::{Mode, Need, Proposal, Quote, Reason, Spent};
use debal_rebalance::node::Graph;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Names a method in quotes and in the budget.
pub(crate) use debal_liquidity::Method as MethodKind;

/// Why a method did not start a proposal.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MethodError {
    #[error("{0}")]
    Refused(Reason),
    #[error(transparent)]
    Budget(#[from] BookError),
}

/// A way to rebalance, in addition to the manager's own circular payments.
///
/// Some methods spend without the manager: a cycle needs this node's consent within seconds, and
/// the manager may be searching for a route. They share the budget through [`Self::spent`] and
/// [`Self::hold`].
#[async_trait]
pub(crate) trait Method: Send + Sync {
    fn kind(&self) -> MethodKind;

    /// Whether it waits for [`Self::start`] even in `act` mode.
    fn needs_start(&self) -> bool {
        false
    }

    /// Starts a proposal that was approved or that the mode allows.
    async fn start(&self, proposal: &Proposal) -> Result<(), MethodError>;

    /// Takes a changed configuration. Returns the mode of cycles and swaps, if the method has a say
    /// in it. It is called under the approval queue's lock.
    fn reconfigure(&self, _config: &AgentConfig, _liquidity: &LiquidityConfig) -> Option<Mode> {
        None
    }

    /// Reads the method's own state at the start of a pass.
    async fn refresh(&self) {}

    /// The price of serving `need`; `None` if this method does not apply to the channel.
    async fn quote(&self, _need: &Need) -> Option<Result<Quote, Reason>> {
        None
    }

    /// The terms of a method that takes bids and asks instead of quoting.
    async fn terms(&self) -> Option<GroupTerms> {
        None
    }

    /// The operator's limits for such a method, also while it has no terms.
    fn group_config(&self) -> Option<GroupConfig> {
        None
    }

    /// Takes the offers of a pass that began at `started_ms`, and the graph if it has changed.
    fn offer(&self, _offers: &GroupOffers, _graph: Option<&Graph>, _started_ms: u64) {}

    /// The channels whose bids have had their turn since the last call.
    fn take_planned(&self) -> BTreeSet<u64> {
        BTreeSet::new()
    }

    /// The group that plans on the graph of [`Self::offer`].
    fn planning_group(&self) -> Option<PlanningGroup> {
        None
    }

    /// The hashes of the rebates that it has billed or paid since the last call.
    fn take_rebate_hashes(&self) -> BTreeSet<[u8; 32]> {
        BTreeSet::new()
    }

    /// Fees that it has spent or committed without a reservation.
    fn spent(&self) -> Spent {
        Spent::default()
    }

    /// Reduces or drops the proposals of a pass that would be executed without an approval.
    fn limit_payments(&self, _proposals: &mut Vec<Proposal>) {}

    /// Takes the result of one of the manager's circular payments.
    fn observe_payment(&self, _proposal: &Proposal, _moved_sat: u64) {}

    /// Keeps this method from `channel`, and from the budget, while another one reserves.
    /// [`Self::release`] must follow, whatever this returns.
    async fn hold(&self, _channel: Option<u64>) -> Result<(), Reason> {
        Ok(())
    }

    async fn release(&self, _channel: Option<u64>) {}

    /// Takes the fee rules and the node's state of a pass.
    fn observe_state(&self, _rules: &Rules, _state: &NodeState) {}

    /// Takes the customers' forwards that a pass has read.
    fn observe_forwards(&self, _forwards: &[ForwardRow]) {}

    /// Hides this method's own HTLCs, so that they do not count as demand or income.
    fn hide_own_forwards(self: Arc<Self>, node: Box<dyn FeeNode>) -> Box<dyn FeeNode> {
        node
    }

    /// Begins nothing new.
    fn request_stop(&self) {}

    /// Waits until the work that was under way at [`Self::request_stop`] has ended.
    async fn stopped(&self) {}
}

/// Starts a proposal for cycles, by setting the approved price aside. A leader plans the cycles.
pub(crate) fn reserve_for_cycles(
    approvals: &ApprovalQueue,
    proposal: &Proposal,
) -> Result<(), MethodError> {
    let policy = approvals.policy();
    let reserved = approvals.update(|book| book.reserve(proposal, &policy, super::now_s()))?;
    reserved.map(drop).map_err(MethodError::Refused)
}

/// The methods of one manager.
#[derive(Clone, Default)]
pub(super) struct Methods(pub(super) Vec<Arc<dyn Method>>);

impl Methods {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<dyn Method>> {
        self.0.iter()
    }

    pub(super) fn get(&self, kind: MethodKind) -> Option<&Arc<dyn Method>> {
        self.iter().find(|method| method.kind() == kind)
    }

    pub(super) fn group_config(&self) -> Option<GroupConfig> {
        self.iter().find_map(|method| method.group_config())
    }

    /// Holds every method, even after one has refused. [`Self::release`] must follow.
    pub(super) async fn hold(&self, channel: Option<u64>) -> Result<(), Reason> {
        let mut held = Ok(());
        for method in &self.0 {
            held = held.and(method.hold(channel).await);
        }
        held
    }

    pub(super) async fn release(&self, channel: Option<u64>) {
        for method in &self.0 {
            method.release(channel).await;
        }
    }
}
