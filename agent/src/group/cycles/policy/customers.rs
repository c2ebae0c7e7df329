//! Wraps the node's fee client, and hides the forwards that were cycles.
//!
//! The fee rules, the forecasts and the books all read through it, so none of them takes a cycle
//! for customer demand or income.

use super::CyclePolicy;
use async_trait::async_trait;
use debal_fees::ids::Fundings;
use debal_fees::state::{Channel, Policy};
use debal_fees::{Needs, NodeState, PolicyUpdate, Status};
use debal_fees_manager::history::ForwardRow;
use debal_fees_manager::{Failures, FeeNode, ForwardsCursor, NodeError, Page, Target};
use debal_protocol::cycles::{Effect, Event, Forward};
use debal_types::ChannelId;
use futures::{TryStreamExt as _, future};
use std::collections::VecDeque;
use std::sync::Arc;

/// The failed cycles that are kept: more than a member consents to between two passes of the fee
/// rules.
const FAILED_CYCLES_KEPT: usize = 4_096;

/// The outgoing amounts of cycles that we were to forward and that rolled back. One that failed on
/// our own channel would otherwise count as a customer's missed payment.
#[derive(Default)]
pub(super) struct FailedCycles(VecDeque<u64>);

impl FailedCycles {
    pub(super) fn remember(&mut self, effects: &[Effect]) {
        for effect in effects {
            if let Effect::Event(Event::Released(attempt)) = effect
                && !attempt.is_opener()
            {
                self.0.truncate(FAILED_CYCLES_KEPT - 1);
                self.0.push_front(attempt.amounts_msat[1]);
            }
        }
    }
}

impl CyclePolicy {
    /// Whether a failed forward of this amount was a cycle. Its tag makes a cycle's amount rare.
    fn is_failed_cycle(&self, msat: i64) -> bool {
        let state = self.state();
        let msat = msat.unsigned_abs();
        let mut forwarded = state.member.in_flight().filter(|attempt| !attempt.is_opener());
        state.failed.0.contains(&msat) || forwarded.any(|attempt| attempt.amounts_msat[1] == msat)
    }
}

pub(crate) struct CustomerForwards {
    pub(crate) node: Box<dyn FeeNode>,
    pub(crate) cycles: Arc<CyclePolicy>,
}

impl CustomerForwards {
    fn filter(&self, forwards: &mut Vec<ForwardRow>) {
        let read = |row: &ForwardRow| {
            let channels = [row.channel_in, row.channel_out].map(ChannelId);
            let amounts_msat = [row.in_msat, row.out_msat].map(i64::unsigned_abs);
            Forward::new(channels, amounts_msat, row.timestamp_ns.unsigned_abs() / 1_000_000)
        };
        self.cycles.state().member.retain_customer_forwards(forwards, read);
    }
}

#[async_trait]
impl FeeNode for CustomerForwards {
    async fn forwards(&self, from_s: i64, to_s: i64) -> Result<Vec<ForwardRow>, NodeError> {
        let mut forwards = self.node.forwards(from_s, to_s).await?;
        self.filter(&mut forwards);
        Ok(forwards)
    }
    async fn forwards_page(&self, from: ForwardsCursor, to_s: i64) -> Result<Page, NodeError> {
        let mut page = self.node.forwards_page(from, to_s).await?;
        self.filter(&mut page.forwards);
        Ok(page)
    }
    async fn state(&self, now_s: i64, needs: &Needs) -> Result<NodeState, NodeError> {
        let mut state = self.node.state(now_s, needs).await?;
        state.node.failed_forwards.retain(|forward| !self.cycles.is_failed_cycle(forward.amt_msat));
        Ok(state)
    }
    async fn opening_fee(&self, channel: &Channel) -> Result<Option<i64>, NodeError> {
        self.node.opening_fee(channel).await
    }
    fn permanent_ids(&self) -> std::collections::BTreeMap<u64, String> {
        self.node.permanent_ids()
    }
    async fn fundings(&self) -> Result<Option<Fundings>, NodeError> {
        self.node.fundings().await
    }
    async fn set_ceilings(&self, ceilings_msat: std::collections::BTreeMap<u64, u64>) {
        self.node.set_ceilings(ceilings_msat).await;
    }
    async fn poll_sync_status(&self) {
        self.node.poll_sync_status().await;
    }
    fn key(&self) -> Option<String> {
        self.node.key()
    }
    fn name_of(&self, peer: &str) -> Option<String> {
        self.node.name_of(peer)
    }
    fn close_delay_blocks(&self) -> i64 {
        self.node.close_delay_blocks()
    }

    fn renews(&self, chan_id: u64) -> bool {
        self.node.renews(chan_id)
    }
    async fn update(&self, target: Target<'_>, update: &PolicyUpdate) -> Result<(), NodeError> {
        self.node.update(target, update).await
    }
    async fn switch(&self, target: Target<'_>, status: Status) -> Result<(), NodeError> {
        self.node.switch(target, status).await
    }
    async fn policy(&self, chan_id: u64) -> Result<Option<Policy>, NodeError> {
        self.node.policy(chan_id).await
    }
    fn remarks(&self) -> Vec<String> {
        self.node.remarks()
    }
    fn rejects_forwards(&self) -> bool {
        self.node.rejects_forwards()
    }
    fn keeps_failures(&self) -> bool {
        self.node.keeps_failures()
    }
    async fn failures(&self) -> Result<Failures, NodeError> {
        let failures = self.node.failures().await?;
        let cycles = Arc::clone(&self.cycles);
        Ok(Box::pin(failures.try_filter(move |forward| {
            future::ready(!cycles.is_failed_cycle(forward.amount_msat))
        })))
    }
}
