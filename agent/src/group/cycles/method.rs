//! The group's cycles as a method of the liquidity manager.

use super::Handle;
use super::policy::CustomerForwards;
use crate::config::{AgentConfig, GroupConfig, LiquidityConfig};
use crate::liquidity::{Method, MethodError, MethodKind, reserve_for_cycles};
use async_trait::async_trait;
use debal_fees_manager::FeeNode;
use debal_keeper::graph::PlanningGroup;
use debal_keeper::{GroupOffers, GroupTerms};
use debal_liquidity::{Mode, Proposal, Reason, Spent};
use debal_rebalance::node::Graph;
use std::collections::BTreeSet;
use std::sync::Arc;

#[async_trait]
impl Method for Handle {
    fn kind(&self) -> MethodKind {
        MethodKind::Cycle
    }

    async fn start(&self, proposal: &Proposal) -> Result<(), MethodError> {
        reserve_for_cycles(&self.policy.approvals, proposal)
    }

    fn reconfigure(&self, config: &AgentConfig, liquidity: &LiquidityConfig) -> Option<Mode> {
        self.policy.reconfigure(liquidity.group(config))
    }

    async fn refresh(&self) {
        self.policy.prepare_pass();
    }

    async fn terms(&self) -> Option<GroupTerms> {
        self.policy.pass_terms().await
    }

    fn group_config(&self) -> Option<GroupConfig> {
        Some(self.groups.config())
    }

    fn take_planned(&self) -> BTreeSet<u64> {
        self.policy.take_planned()
    }

    fn offer(&self, offers: &GroupOffers, graph: Option<&Graph>, started_ms: u64) {
        if self.policy.accept_pass(offers, started_ms) {
            self.driver.notify_pass(graph.cloned());
        }
    }

    fn limit_payments(&self, proposals: &mut Vec<Proposal>) {
        for pause in self.policy.take_turns(proposals) {
            self.status.report_pause(&pause);
        }
        self.policy.defer_to_members(proposals);
    }

    fn observe_payment(&self, proposal: &Proposal, moved_sat: u64) {
        self.policy.note_turn(proposal, moved_sat);
    }

    async fn hold(&self, channel: Option<u64>) -> Result<(), Reason> {
        // Cycles reserve under the budget's own lock, so the budget needs no hold.
        channel.map_or(Ok(()), |channel| self.policy.hold(channel))
    }

    async fn release(&self, channel: Option<u64>) {
        if let Some(channel) = channel {
            self.policy.release(channel);
        }
    }

    fn planning_group(&self) -> Option<PlanningGroup> {
        self.policy.planning_group()
    }

    fn take_rebate_hashes(&self) -> BTreeSet<[u8; 32]> {
        self.policy.take_rebate_hashes()
    }

    fn spent(&self) -> Spent {
        self.policy.spent()
    }

    fn hide_own_forwards(self: Arc<Self>, node: Box<dyn FeeNode>) -> Box<dyn FeeNode> {
        Box::new(CustomerForwards { node, cycles: Arc::clone(&self.policy) })
    }

    fn request_stop(&self) {
        self.policy.request_stop();
    }

    async fn stopped(&self) {
        self.driver.stopped().await;
    }
}
