//! Feeds the demand model and the fee learner from the history.

use crate::error::ManagerError;
use crate::history::{FeeHistory, HistoryError};
use crate::lineage::Lineage;
use crate::{FeeManager, Reading};
use debal_fees::learn::DAY_S;
use debal_fees::learn::demand::RatePeriod;
use debal_fees::learn::span::Span;
use debal_fees::learn::traffic::{
    DemandModel, History, NodeDemand, RecordedHistory, Records, Transfer,
};
use debal_fees::learned::{EarlierAgent, LearnedFees, Memory, RateOrigin, RefillCosts};
use debal_fees::{NodeState, Rules};
use std::collections::BTreeSet;

const SECOND_NS: i64 = 1_000_000_000;
/// The history's key for the time of a payment by an earlier agent. It is stored because the node
/// lists that payment only for some time.
const EARLIER_AGENT: &str = "earlier_agent_paid_s";

struct StoredHistory<'a> {
    history: &'a FeeHistory,
    lineage: &'a Lineage,
    /// The failures come with the state, because some nodes store them themselves.
    failures: RecordedHistory,
}

impl StoredHistory<'_> {
    fn estimate(
        &self,
        model: &mut DemandModel,
        state: &NodeState,
    ) -> Result<NodeDemand, HistoryError> {
        let node = &state.node;
        // Nothing shows that the node was running long before its first forward.
        let first_forward_s = self.history.oldest_forward_ns()?.map(|ns| ns / SECOND_NS);
        let running_s = first_forward_s.map_or(node.now, |at_s| at_s.saturating_sub(DAY_S));

        let mut channels = Vec::with_capacity(state.channels.len());
        for channel in &state.channels {
            let mut known_from_s = running_s;
            for id in self.lineage.ids(channel.chan_id) {
                let seen_s = self.history.first_policy(id)?.map(|(at_s, _)| at_s);
                known_from_s = known_from_s.min(seen_s.unwrap_or(node.now));
            }
            let block = self.lineage.opening_block(channel);
            channels.push(debal_fees::demand::channel_state(node, channel, block, known_from_s));
        }
        model.estimate(&channels, self, node.now)
    }
}

impl History for StoredHistory<'_> {
    type Error = HistoryError;

    fn records(&self, channel: u64, period: Span) -> Result<Records, HistoryError> {
        let Ok(mut records) = self.failures.records(channel, period);
        for id in self.lineage.ids(channel) {
            records.outgoing.extend(self.history.outgoing_forwards(id, period)?);
            let incoming = self.history.incoming_forwards(id, period)?.into_iter();
            records
                .incoming
                .extend(incoming.map(|(at_s, amount_msat)| Transfer { at_s, amount_msat }));
            records.samples.extend(self.history.samples(id, period)?);
            records.lowered.extend(self.history.lowered_periods(id, period.from_s)?);
            // The first rate caps the rate that is inferred for older forwards, even if it was
            // replaced at once.
            if let Some((at_s, policy)) = self.history.first_policy(id)? {
                let fee_ppm = u32::try_from(policy.fee_ppm).unwrap_or(0);
                records.rates.push(RatePeriod { span: Span { from_s: at_s, to_s: at_s }, fee_ppm });
            }
            records.rates.extend(self.history.periods(id, period.to_s)?);
        }

        records.outgoing.sort_by_key(|forward| forward.at_s);
        records.incoming.sort_by_key(|forward| forward.at_s);
        records.samples.sort_by_key(|sample| sample.at_s);
        records.rates.sort_by_key(|rate| rate.span.from_s);
        Ok(records)
    }

    fn failures_from_s(&self) -> i64 {
        self.failures.failures_from_s
    }
}

impl FeeManager<'_> {
    /// The demand of the channels of the last [`Self::snapshot`], whose state has the failed
    /// forwards of `failed_s` seconds.
    pub fn estimate_demand(
        &mut self,
        state: &NodeState,
        failed_s: i64,
    ) -> Result<NodeDemand, ManagerError> {
        let node = &state.node;
        let mut failures_from_s = node.now.saturating_sub(failed_s);
        if !self.node.keeps_failures() {
            let watched = self.history.watched_since(failures_from_s)?;
            failures_from_s = watched.first().map_or(node.now, |span| span.from_s);
        }

        let history = StoredHistory {
            history: &self.history,
            lineage: &self.lineage,
            failures: debal_fees::demand::failures(node, failures_from_s),
        };
        Ok(history.estimate(self.recent.demand_model(), state)?)
    }

    /// Tells the learner when the oldest of the node's automatic rebalances was made. One that is
    /// older than the history shows a reinstall. `is_pending` means that they are still being read.
    pub fn note_automatic_rebalances(
        &self,
        reading: &mut Reading,
        oldest_s: Option<i64>,
        is_pending: bool,
    ) -> Result<(), ManagerError> {
        let memory = &mut reading.memory;
        let Some(installed_s) = memory.installed_s else { return Ok(()) };
        if memory.earlier_agent == EarlierAgent::Found {
            return Ok(());
        }

        if let Some(paid_s) = oldest_s.filter(|paid_s| *paid_s < installed_s) {
            self.history.set_mark(EARLIER_AGENT, paid_s)?;
            memory.earlier_agent = EarlierAgent::Found;
        } else if is_pending {
            memory.earlier_agent = EarlierAgent::Pending;
        }
        Ok(())
    }
}

/// Loads the learner's stored state for the channels of `state`.
pub(crate) fn learner_memory(
    history: &FeeHistory,
    lineage: &Lineage,
    state: &NodeState,
) -> Result<Memory, HistoryError> {
    let starts = history.learning_starts()?;
    let mut memory = Memory { installed_s: history.installed_s()?, ..Memory::default() };
    if history.mark(EARLIER_AGENT)?.is_some() {
        memory.earlier_agent = EarlierAgent::Found;
    }

    for channel in state.channels.iter().map(|channel| channel.chan_id) {
        let start = lineage.ids(channel).rev().find_map(|id| starts.get(&id));
        memory.starts.extend(start.map(|start| (channel, *start)));
        let newest = history.confirmed(channel, 1)?.pop();
        memory.changed_s.extend(newest.map(|change| (channel, change.decided_s)));
        for id in lineage.ids(channel) {
            let Some(rate) = history.operator_rate(id)? else { continue };
            // The rate that a channel has after a splice may be a learned one.
            if rate.origin != RateOrigin::Initial || !memory.operator_rates.contains_key(&channel) {
                memory.operator_rates.insert(channel, rate);
            }
        }
    }

    let open: BTreeSet<u64> = state.channels.iter().map(|channel| channel.chan_id).collect();
    for (channel, peer) in history.recent_peers(state.node.now)? {
        if let Some(start) = starts.get(&channel).filter(|_| !open.contains(&channel)) {
            memory.note_closed(peer, *start);
        }
    }
    Ok(memory)
}

/// The learner's decisions for a state that the history has recorded. It needs no node.
pub fn learn_from_history(
    history: &FeeHistory,
    rules: &Rules,
    state: &NodeState,
) -> Result<LearnedFees, HistoryError> {
    let ids = history.channel_ids()?;
    rules.follow_splices(&ids);
    let mut lineage = Lineage::new(ids);
    lineage.index(history, state)?;
    // Failed forwards do not affect rates.
    let failures = RecordedHistory { failures_from_s: i64::MAX, ..RecordedHistory::default() };
    let stored = StoredHistory { history, lineage: &lineage, failures };
    let demand = stored.estimate(&mut DemandModel::default(), state)?;
    let memory = learner_memory(history, &lineage, state)?;
    Ok(LearnedFees::new(rules, state, &demand, &memory, &RefillCosts::new()))
}
