//! Implements the liquidity manager's interface to the cycle service.

use super::Handle;
use crate::config::{AgentConfig, GroupConfig, LiquidityConfig};
use crate::liquidity::Cycles;
use async_trait::async_trait;
use debal_liquidity::{Proposal, Reason, Spent};
use debal_rebalance::engine::node::PublicGraph;
use debal_rebalance::manager::graph::PlanningGroup;
use debal_rebalance::manager::{GroupOffers, GroupTerms};
use std::collections::BTreeSet;
use std::sync::Arc;

#[async_trait]
impl Cycles for Handle {
    fn reconfigure(&self, config: &AgentConfig, liquidity: &LiquidityConfig) {
        self.policy.reconfigure(liquidity.group(config))
    }

    fn prepare_pass(&self) {
        self.policy.prepare_pass();
    }

    async fn terms(&self) -> Option<GroupTerms> {
        self.policy.pass_terms().await
    }

    fn group_config(&self) -> GroupConfig {
        self.groups.config()
    }

    fn take_planned(&self) -> BTreeSet<u64> {
        self.policy.take_planned()
    }

    fn offer(&self, offers: &GroupOffers, graph: Option<&PublicGraph>, started_ms: u64) {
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

    fn hold(&self, channel: u64) -> Result<(), Reason> {
        self.policy.hold(channel)
    }

    fn release(&self, channel: u64) {
        self.policy.release(channel);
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

    fn forwarded(&self) -> debal_fees_manager::Cycles {
        debal_fees_manager::Cycles::of(Arc::clone(&self.policy) as _)
    }

    fn request_stop(&self) {
        self.policy.request_stop();
    }

    async fn stopped(&self) {
        self.driver.stopped().await;
    }
}
