//! The interface between the liquidity manager and the groups' cycles.

use crate::config::{AgentConfig, GroupConfig, LiquidityConfig};
use async_trait::async_trait;
use debal_liquidity::{Proposal, Reason, Spent};
use debal_rebalance::engine::node::PublicGraph;
use debal_rebalance::manager::graph::PlanningGroup;
use debal_rebalance::manager::{GroupOffers, GroupTerms};
use std::collections::BTreeSet;

/// The cycle service, which runs also while the node is in no group.
///
/// It spends without the manager: a cycle needs this node's consent within seconds, and the manager
/// may be searching for a route. The two share the budget through [`Self::spent`].
#[async_trait]
pub(crate) trait Cycles: Send + Sync {
    /// Takes a changed configuration. It is called under the approval queue's lock.
    fn reconfigure(&self, config: &AgentConfig, liquidity: &LiquidityConfig);

    /// Reads the service's own state at the start of a pass.
    fn prepare_pass(&self);

    /// The terms on which the node's groups take bids and asks; `None` outside any group.
    async fn terms(&self) -> Option<GroupTerms>;

    fn group_config(&self) -> GroupConfig;

    /// Takes the offers of a pass that began at `started_ms`, and the graph if it has changed.
    fn offer(&self, offers: &GroupOffers, graph: Option<&PublicGraph>, started_ms: u64);

    /// Returns the channels whose bids an epoch's plans have left unserved since the last call.
    fn take_planned(&self) -> BTreeSet<u64>;

    /// The group that uses the graph passed to [`Self::offer`] to plan its cycles.
    fn planning_group(&self) -> Option<PlanningGroup>;

    /// The hashes of the rebates that were billed or paid since the last call.
    fn take_rebate_hashes(&self) -> BTreeSet<[u8; 32]>;

    /// The fees that cycles have spent or committed.
    fn spent(&self) -> Spent;

    /// Reduces or drops the circular payments that a pass would send without an approval.
    fn limit_payments(&self, proposals: &mut Vec<Proposal>);

    /// Takes the result of one of the manager's circular payments.
    fn observe_payment(&self, proposal: &Proposal, moved_sat: u64);

    /// Keeps cycles from using `channel` while the manager rebalances it. [`Self::release`] must
    /// follow, whatever this returns.
    fn hold(&self, channel: u64) -> Result<(), Reason>;

    fn release(&self, channel: u64);

    /// The cycles that the node has forwarded, which are neither demand nor income.
    fn forwarded(&self) -> debal_fees_manager::Cycles;

    /// Tells the service to start no new work.
    fn request_stop(&self);

    /// Waits until the work that was under way at [`Self::request_stop`] has ended.
    async fn stopped(&self);
}
