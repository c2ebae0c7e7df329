//! Feeds the demand model and the fee learner from the history.

use crate::error::ManagerError;
use crate::history::{FeeHistory, HistoryError};
use crate::lineage::Lineage;
use crate::{FeeManager, Reading};
use debal_fees::learn::DAY_S;
use debal_fees::learn::demand::RatePeriod;
use debal_fees::learn::pricing::Anchor;
use debal_fees::learn::span::Span;
use debal_fees::learn::traffic::{
    DemandModel, History, NodeDemand, RecordedHistory, Records, Transfer,
};
use debal_fees::learned::{EarlierAgent, LearnedFees, Memory, RateOrigin, RefillCosts};
use debal_fees::{NodeState, Rules};
use std::collections::BTreeSet;

const SECOND_NS: i64 = 1_000_000_000;
/// The history's key for the time of an automatic rebalance that an earlier installation of the
/// agent paid. It is stored because the node lists that payment only for some time.
const EARLIER_AGENT: &str = "earlier_agent_paid_s";
/// The period before a closed channel's last sale (outgoing forward) over which its sales are
/// averaged.
const LAST_SALES_S: i64 = 3 * DAY_S;
/// A new channel inherits the rate of a closed channel to the same peer. It takes the rate of the
/// last sales if the last one is at most this old, and otherwise the rate at which the closed
/// channel's learning began.
const LAST_SALES_WITHIN_S: i64 = 120 * DAY_S;

/// The fee history as the demand model reads it, with each channel's records under all its ids.
struct StoredHistory<'a> {
    history: &'a FeeHistory,
    lineage: &'a Lineage,
    /// The failed forwards. They are taken from the `NodeState` and not from `history`, because
    /// some nodes store them themselves.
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
    /// Estimates each channel's demand. `state` must come from the last [`Self::snapshot`], and
    /// have the failed forwards of the last `failed_s` seconds.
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

    /// Detects a reinstall, which shows as an automatic rebalance that is older than the history.
    /// The finding is stored, and passed to the learner through `reading`. `oldest_s` is the time
    /// of the oldest such rebalance, and `is_pending` means that they are still being read.
    pub fn note_automatic_rebalances(
        &self,
        reading: Option<&mut Reading>,
        oldest_s: Option<i64>,
        is_pending: bool,
    ) -> Result<(), ManagerError> {
        let Some(installed_s) = self.history.installed_s()? else { return Ok(()) };
        if self.history.mark(EARLIER_AGENT)?.is_some() {
            return Ok(());
        }

        let earlier_agent = match oldest_s.filter(|paid_s| *paid_s < installed_s) {
            Some(paid_s) => {
                self.history.set_mark(EARLIER_AGENT, paid_s)?;
                EarlierAgent::Found
            }
            None if is_pending => EarlierAgent::Pending,
            None => return Ok(()),
        };
        if let Some(reading) = reading {
            reading.memory.earlier_agent = earlier_agent;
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
            // After a splice, the first rate seen under the new id may be a learned one, so it does
            // not replace the operator's rate from an earlier id.
            if rate.origin != RateOrigin::Initial || !memory.operator_rates.contains_key(&channel) {
                memory.operator_rates.insert(channel, rate);
            }
        }
    }

    // A channel that has not begun to learn can start from a closed channel to the same peer.
    let open: BTreeSet<u64> = state.channels.iter().map(|channel| channel.chan_id).collect();
    let new = state.channels.iter().filter(|channel| !memory.starts.contains_key(&channel.chan_id));
    let new_peers: BTreeSet<&String> = new.map(|channel| &channel.remote_pubkey).collect();
    for (channel, peer) in history.recent_peers(state.node.now)? {
        let Some(mut start) = starts.get(&channel).copied() else { continue };
        if !open.contains(&channel) && new_peers.contains(&peer) {
            start.anchor = last_sales(history, channel, state.node.now)?.unwrap_or(start.anchor);
            memory.note_closed(peer, start);
        }
    }
    Ok(memory)
}

/// The mean rate and balance at which a closed channel made its last sales, weighted by their
/// amounts. The rate is the announced one, because a sender can overpay.
fn last_sales(
    history: &FeeHistory,
    channel: u64,
    now_s: i64,
) -> Result<Option<Anchor>, HistoryError> {
    let recent = Span { from_s: now_s.saturating_sub(LAST_SALES_WITHIN_S), to_s: now_s };
    let mut sales = history.outgoing_forwards(channel, recent)?;
    let Some(last_s) = sales.last().map(|sale| sale.at_s) else { return Ok(None) };
    sales.retain(|sale| sale.at_s > last_s.saturating_sub(LAST_SALES_S));
    let rates = history.periods(channel, now_s)?;
    let balances = history.samples(channel, recent)?;
    let newest_sample =
        history.newest_samples()?.into_iter().find(|sample| sample.channel == channel);

    let (mut sold_msat, mut rate_sum, mut balance_sum) = (0.0, 0.0, 0.0);
    for sale in sales {
        let rate = rates.iter().find(|rate| rate.span.holds(sale.at_s));
        let earlier = balances.partition_point(|sample| sample.at_s < sale.at_s);
        let balance = earlier.checked_sub(1).and_then(|index| balances.get(index));
        let Some((rate, balance)) = rate.zip(balance) else { continue };

        let amount_msat = sale.amount_msat as f64;
        sold_msat += amount_msat;
        rate_sum += amount_msat * f64::from(rate.fee_ppm);
        balance_sum += amount_msat * balance.outbound_msat as f64;
    }

    Ok(newest_sample.filter(|_| sold_msat > 0.0).map(|newest_sample| {
        let fee_ppm = (rate_sum / sold_msat).round() as u32;
        Anchor::new(
            fee_ppm,
            (balance_sum / sold_msat) as u64,
            newest_sample.capacity_msat.unsigned_abs(),
        )
    }))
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
