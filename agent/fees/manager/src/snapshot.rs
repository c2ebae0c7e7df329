//! Builds the node's state for the rules, and records each reading in the history: forwards,
//! balances, policies, and the changes made outside DEBAL.

use crate::FeeManager;
use crate::error::{ManagerError, NodeError};
use crate::history::{FailedForward, OpeningRow, Owner, Policy, SampleRow};
use crate::node::ForwardsCursor;
use crate::policy::{changed, opening};
use crate::trials::add_fee_trials;
use debal_fees::Needs;
use debal_fees::announced::is_marked;
use debal_fees::learn::DAY_S;
use debal_fees::state::{Channel, NodeState, Transaction};
use std::collections::BTreeMap;

/// The period of forwards that a new history is filled with.
const LOOK_BACK_S: i64 = 90 * DAY_S;
/// Reading resumes this long before the newest stored forward.
const OVERLAP_S: i64 = 3_600;
/// The history's key for the time from which its forwards are complete.
const READ_FROM: &str = "forwards_from_s";
/// The history's key for the node's index of the last forward that was read.
const READ_AFTER: &str = "forwards_after";
/// The interval at which a snapshot of the whole node is stored.
const SNAPSHOT_INTERVAL_S: i64 = 3_600;

impl FeeManager<'_> {
    /// Reads the node's current state, with the forwards from the history. Only the data in `needs`
    /// is fetched.
    ///
    /// # Errors
    /// [`ManagerError`] if the node, the circuit breaker or the history fails.
    pub async fn snapshot(&mut self, now_s: i64, needs: &Needs) -> Result<NodeState, ManagerError> {
        let mut state = self.state_at_ceilings(now_s, needs).await?;
        state.node.failed_forwards.retain(|forward| !self.cycles.has_failed(forward.amt_msat));
        let pubkey = state.node.pubkey.clone();
        let alias = state.node.alias.clone();
        self.history.belongs_to(&Owner { pubkey, alias })?;
        state.circuitbreaker = self.breaker_state(&state.node.pubkey).await?;
        self.await_closes(&mut state)?;

        // Apply the HTLC limits that the node has enforced on earlier updates.
        let bounds = self.history.bounds()?;
        for channel in &mut state.channels {
            let Some(bounds) = bounds.get(&channel.chan_id) else { continue };
            let limits = &mut channel.local_constraints;
            limits.min_htlc_msat = limits.min_htlc_msat.max(bounds.floor_msat.unwrap_or(0));
            limits.max_pending_amt_msat =
                limits.max_pending_amt_msat.min(bounds.cap_msat.unwrap_or(i64::MAX));
        }

        let cap =
            |channel: &Channel| (channel.chan_id, channel.local_constraints.max_pending_amt_msat);
        self.htlc_caps_msat = state.channels.iter().map(cap).collect();
        self.min_time_lock_delta = state.node.time_lock_delta_range.0;
        let channels = state.channels.iter();
        self.reserves_msat =
            channels.map(|channel| (channel.chan_id, reserve_msat(channel))).collect();

        self.trace_lineage(&state).await?;
        if needs.transactions {
            state.node.transactions = self.openings(&state.channels, now_s).await?;
        }
        if needs.forwards_s > 0 {
            self.store_new_forwards(now_s, needs.forwards_s).await?;
            state.node.forwards = self.recent.last(&self.history, needs.forwards_s, now_s)?;
        }

        // A node that stores its failures has returned them with the state. For other nodes they
        // come from the history.
        if needs.failed_s > 0 && state.node.failed_forwards.is_empty() {
            let failed = self.history.failed_since(now_s.saturating_sub(needs.failed_s))?;
            // An HTLC above the maximum does not show a lack of balance.
            let balance_failures =
                failed.iter().filter(|failed| failed.reason != "HTLC_EXCEEDS_MAX");
            state.node.failed_forwards = balance_failures.map(to_rules_failure).collect();
        }

        self.lineage.index(&self.history, &state)?;
        self.lineage.rename_forwards(&mut state);
        Ok(state)
    }

    /// Adds to each channel the rates that it has had and what each earned. The strategy
    /// `revenue_max` chooses from these when learning is off.
    pub fn add_trials(&self, state: &mut NodeState, now_s: i64) -> Result<(), ManagerError> {
        Ok(add_fee_trials(&self.history, &mut state.channels, now_s)?)
    }

    /// Stores the new forwards page by page, or all that are needed if they have never been read.
    async fn store_new_forwards(&mut self, now_s: i64, needed_s: i64) -> Result<(), ManagerError> {
        // A persistent history is filled once, as far back as rules usually look.
        let looks_back = self.history.is_persistent() || self.looks_back;
        let period_s = if looks_back { needed_s.max(LOOK_BACK_S) } else { needed_s };
        let begin_s = now_s.saturating_sub(period_s);

        // Reading resumes at the newest stored forward. Ignore any that are dated in the future by
        // a wrong clock, or no new ones would be read until that date.
        let newest_ns = self.history.newest_forward_until_ns(now_s)?;
        let newest_s = newest_ns.map(|ns| ns.div_euclid(1_000_000_000));
        let is_complete = match self.history.mark(READ_FROM)? {
            Some(from_s) => from_s <= begin_s,
            // Older histories have no such key, but were filled with `LOOK_BACK_S` of forwards too.
            None => needed_s <= LOOK_BACK_S,
        };
        let mut cursor = match newest_s.filter(|_| is_complete) {
            Some(newest_s) => {
                let after =
                    self.history.mark(READ_AFTER)?.and_then(|index| u64::try_from(index).ok());
                ForwardsCursor { from_s: newest_s - OVERLAP_S, after }
            }
            None => ForwardsCursor { from_s: begin_s, after: None },
        };
        cursor.from_s = cursor.from_s.max(0);

        loop {
            let mut page = self.node.forwards_page(cursor, now_s).await?;
            self.cycles.remove_settled(&mut page.forwards);
            if let Some(oldest_ns) = page.forwards.iter().map(|forward| forward.timestamp_ns).min()
            {
                self.recent.invalidate_from(oldest_ns.div_euclid(1_000_000_000));
            }
            // Store each page at once, so that a later failure does not lose it.
            self.history.add_forwards(&page.forwards)?;
            if let Some(after) = page.next.after {
                self.history.set_mark(READ_AFTER, crate::signed(after))?;
            }
            if !page.more || page.next == cursor {
                break;
            }
            cursor = page.next;
        }

        if newest_s.is_none() || !is_complete {
            self.history.set_mark(READ_FROM, begin_s)?;
            // Older forwards may have been added, so the model's cached sums are out of date.
            self.recent.demand_model().forget();
        }
        Ok(())
    }

    /// The funding transactions of the channels that we opened. Their fees never change, so each is
    /// fetched once.
    async fn openings(
        &mut self,
        channels: &[Channel],
        now_s: i64,
    ) -> Result<Vec<Transaction>, ManagerError> {
        let mut known = self.history.openings()?;
        self.unpriced.clear();
        // After an error that shows the node to be unavailable, it is not queried again.
        let mut outage = None;

        // A splice has a transaction of its own, which did not open the channel.
        let as_opened = |channel: &Channel| Channel {
            channel_point: self.lineage.opening_point(channel).to_owned(),
            ..channel.clone()
        };
        let opened: Vec<Channel> = channels.iter().map(as_opened).collect();

        for (channel, current) in
            opened.iter().zip(channels).filter(|(channel, _)| channel.initiator)
        {
            let txid = opening(channel).to_owned();
            // The wallet may learn of a transaction later, so an unknown fee is retried daily.
            let is_fresh = |row: &OpeningRow| {
                row.fee_sat.is_some() || now_s.saturating_sub(row.asked_s) < DAY_S
            };
            if known.get(&txid).is_some_and(is_fresh)
                || self.unpriced.contains_key(opening(current))
            {
                continue;
            }

            let response = match &outage {
                Some(error) => Err(NodeError::clone(error)),
                None => self.node.opening_fee(channel).await,
            };
            match response {
                Ok(fee_sat) => {
                    let row = OpeningRow { txid: txid.clone(), fee_sat, asked_s: now_s };
                    self.history.store_opening(&row)?;
                    known.insert(txid, row);
                }
                // The pass goes on. The error is kept, and the channel is skipped only if its
                // strategy needs the opening fee.
                Err(error) => {
                    self.unpriced.insert(opening(current).to_owned(), error.to_string());
                    outage = outage.or(Some(error).filter(NodeError::ends_run));
                }
            }
        }

        let transaction = |(opened, channel): (&Channel, &Channel)| {
            let row = known.get(opening(opened))?;
            Some(Transaction {
                tx_hash: opening(channel).to_owned(),
                block_height: channel.opening_block(),
                total_fees_sat: row.fee_sat?,
            })
        };
        Ok(opened.iter().zip(channels).filter_map(transaction).collect())
    }

    /// Records and returns the channels whose policy differs from the last one in the history.
    pub(crate) fn record_foreign_changes(
        &self,
        state: &NodeState,
        digest: &str,
        now_s: i64,
    ) -> Result<Vec<u64>, ManagerError> {
        let mut found = Vec::new();
        // A policy that the graph does not show is unknown, not zero.
        for channel in state.channels.iter().filter(|channel| !channel.switches.absent_from_graph) {
            let last = match self.history.confirmed(channel.chan_id, 1)?.first() {
                Some(change) => Some(change.new),
                None => self.history.first_policy(channel.chan_id)?.map(|(_, policy)| policy),
            };
            let Some(last) = last else { continue };

            let current = channel.local_policy;
            // If the recorded maximum HTLC has the last digits with which an agent marks a lowered
            // limit, the operator's own is unknown. That field is then left out of the comparison.
            let is_unknown = is_marked(last.max_htlc_msat.unsigned_abs());
            let max_htlc_msat = if is_unknown { current.max_htlc_msat } else { last.max_htlc_msat };
            if !changed(&Policy { max_htlc_msat, ..last }, &current) {
                continue;
            }

            // A slow node can apply a change after the next run has given it up.
            let since_s = now_s.saturating_sub(DAY_S);
            let abandoned = self.history.abandoned_since(channel.chan_id, since_s)?;
            if let Some(late) = abandoned.iter().find(|change| !changed(&change.new, &current)) {
                self.history.record_late_change(late, last, now_s)?;
            } else {
                self.history.record_foreign_change(
                    channel.chan_id,
                    now_s,
                    (last, current),
                    digest,
                )?;
                found.push(channel.chan_id);
            }
        }
        Ok(found)
    }

    /// Records a reading in the history: the changed balances, new channels, and once an hour the
    /// whole node.
    pub fn remember(&mut self, state: &NodeState, now_s: i64) -> Result<(), ManagerError> {
        self.note_outage(state, now_s)?;
        let peers = state.channels.iter().map(|channel| (channel.chan_id, &*channel.remote_pubkey));
        self.history.note_peers(&peers.collect(), now_s)?;

        let to_sample = |channel: &Channel| SampleRow {
            channel: channel.chan_id,
            at_s: now_s,
            capacity_msat: channel.funds.capacity.saturating_mul(1_000),
            outbound_msat: channel.funds.local_balance.saturating_mul(1_000),
            inbound_msat: channel.funds.remote_balance.saturating_mul(1_000),
            active: channel.active && !channel.local_policy.disabled,
        };

        let newest = self.history.newest_samples()?;
        // A sample from a clock that was ahead does not show the current balance.
        let newest = newest.into_iter().filter(|sample| sample.at_s <= now_s);
        let newest: BTreeMap<u64, SampleRow> =
            newest.map(|sample| (sample.channel, sample)).collect();
        // A sample is valid until the next one, so an unchanged balance is not stored again.
        let has_changed = |sample: &SampleRow| {
            newest
                .get(&sample.channel)
                .is_none_or(|last| *last != SampleRow { at_s: last.at_s, ..*sample })
        };
        let samples: Vec<SampleRow> =
            state.channels.iter().map(to_sample).filter(has_changed).collect();
        self.history.add_samples(&samples)?;

        let policies: Vec<(u64, Policy)> = state
            .channels
            .iter()
            .filter(|channel| !channel.switches.absent_from_graph)
            .map(|channel| (channel.chan_id, channel.local_policy))
            .collect();
        self.history.store_first_policies(now_s, &policies)?;

        let is_recent = |at_s: i64| (0..SNAPSHOT_INTERVAL_S).contains(&now_s.saturating_sub(at_s));
        let stored_s = self.history.state_stored_s()?;
        if !stored_s.is_some_and(is_recent) {
            let mut without_forwards = state.clone();
            without_forwards.node.forwards = Vec::new();
            without_forwards.node.failed_forwards = Vec::new();
            let text = serde_json::to_string(&without_forwards).unwrap_or_default();
            self.history.store_state(now_s, &text)?;
        }
        Ok(())
    }
}

pub(crate) const fn reserve_msat(channel: &Channel) -> u64 {
    channel.local_constraints.chan_reserve_sat.unsigned_abs().saturating_mul(1_000)
}

fn to_rules_failure(failed: &FailedForward) -> debal_fees::state::FailedForward {
    debal_fees::state::FailedForward {
        timestamp: failed.timestamp_ns.div_euclid(1_000_000_000),
        chan_id_out: failed.channel_out,
        amt_msat: failed.amount_msat,
    }
}
