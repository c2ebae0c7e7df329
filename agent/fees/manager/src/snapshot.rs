//! The node as rules see it, and what is remembered of each look: forwards, balances, policies,
//! what somebody else changed.
//!
//! It must never make up what a node did not tell.

use crate::FeeManager;
use crate::error::{ManagerError, NodeError};
use crate::history::{FailedForward, OpeningRow, Owner, Policy, SampleRow};
use crate::node::Place;
use crate::policy::{changed, opening};
use crate::trials::tried;
use debal_fees::Needs;
use debal_fees::announced::is_marked;
use debal_fees::learn::DAY_S;
use debal_fees::state::{Channel, NodeState, Transaction};
use std::collections::BTreeMap;

/// The rules may look back this far, seconds.
const LOOK_BACK_S: i64 = 90 * DAY_S;
/// Pages of the node's history overlap by this much, seconds.
const OVERLAP_S: i64 = 3_600;
/// Since which second forwards are known, by its name in the history.
const READ_FROM: &str = "forwards_from_s";
/// The node's number of the last forward that was read.
const READ_AFTER: &str = "forwards_after";
/// The whole node is written down this often, seconds.
const STATE_EVERY_S: i64 = 3_600;

impl FeeManager<'_> {
    /// The node as the rules see it: its state now, its forwards from the history. The node is
    /// asked for nothing that is not needed.
    ///
    /// # Errors
    /// [`ManagerError`]: nothing is known then.
    pub async fn snapshot(&mut self, now_s: i64, needs: &Needs) -> Result<NodeState, ManagerError> {
        let mut state = self.state_at_ceilings(now_s, needs).await?;
        let (pubkey, alias) = (state.node.pubkey.clone(), state.node.alias.clone());
        self.history.belongs_to(&Owner { pubkey, alias })?;
        state.circuitbreaker = self.service(&state.node.pubkey).await?;
        let bounds = self.history.bounds()?;
        for channel in &mut state.channels {
            let Some(bounds) = bounds.get(&channel.chan_id) else { continue };
            let limits = &mut channel.local_constraints;
            limits.min_htlc_msat = limits.min_htlc_msat.max(bounds.floor_msat.unwrap_or(0));
            limits.max_pending_amt_msat =
                limits.max_pending_amt_msat.min(bounds.cap_msat.unwrap_or(i64::MAX));
        }
        let caps = state.channels.iter();
        let caps = caps.map(|it| (it.chan_id, it.local_constraints.max_pending_amt_msat));
        self.limits = (state.node.time_lock_delta_range.0, caps.collect());
        let channels = state.channels.iter();
        self.reserves_msat =
            channels.map(|channel| (channel.chan_id, reserve_msat(channel))).collect();
        self.trace_lineage(&state).await?;
        if needs.transactions {
            state.node.transactions = self.openings(&state.channels, now_s).await?;
        }
        if needs.forwards_s > 0 {
            self.take_forwards(now_s, needs.forwards_s).await?;
            state.node.forwards = self.recent.last(&self.history, needs.forwards_s, now_s)?;
        }
        // A node that keeps its failures has told them already; of others the history has heard.
        if needs.failed_s > 0 && state.node.failed_forwards.is_empty() {
            let failed = self.history.failed_since(now_s.saturating_sub(needs.failed_s))?;
            // Too large an HTLC says nothing of the balance.
            let short = failed.iter().filter(|failed| failed.reason != "HTLC_EXCEEDS_MAX");
            state.node.failed_forwards = short.map(failure_seen_by_rules).collect();
        }
        self.lineage.index(&self.history, &state)?;
        self.lineage.rename_forwards(&mut state);
        Ok(state)
    }

    /// Adds what each channel's tried fees earned, for `revenue_max` without learning.
    ///
    /// # Errors
    /// [`ManagerError::History`].
    pub fn add_trials(&self, state: &mut NodeState, now_s: i64) -> Result<(), ManagerError> {
        Ok(tried(&self.history, &mut state.channels, now_s)?)
    }

    /// Takes in what is new, page by page; or everything that is needed, where it was never read.
    async fn take_forwards(&mut self, now_s: i64, needed_s: i64) -> Result<(), ManagerError> {
        // A history that lasts is filled once, as far back as rules usually look.
        let reach_s = if self.history.lasts() { needed_s.max(LOOK_BACK_S) } else { needed_s };
        let begin_s = now_s.saturating_sub(reach_s);
        // A forward from a clock that was ahead would hide all others until its date.
        let newest_ns = self.history.newest_forward_until_ns(now_s)?;
        let newest_s = newest_ns.map(|ns| ns.div_euclid(1_000_000_000));
        let known = match self.history.mark(READ_FROM)? {
            Some(from_s) => from_s <= begin_s,
            // Older histories did not say; they were filled all the same.
            None => needed_s <= LOOK_BACK_S,
        };
        let mut place = match newest_s.filter(|_| known) {
            Some(newest_s) => {
                let after = self.history.mark(READ_AFTER)?.and_then(|it| u64::try_from(it).ok());
                Place { from_s: newest_s - OVERLAP_S, after }
            }
            None => Place { from_s: begin_s, after: None },
        };
        place.from_s = place.from_s.max(0);
        loop {
            let page = self.node.forwards_page(place, now_s).await?;
            if let Some(oldest_ns) = page.forwards.iter().map(|it| it.timestamp_ns).min() {
                self.recent.invalidate_from(oldest_ns.div_euclid(1_000_000_000));
            }
            // What was read is kept, whatever becomes of the next page.
            self.history.add_forwards(&page.forwards)?;
            if let Some(after) = page.next.after {
                self.history.set_mark(READ_AFTER, i64::try_from(after).unwrap_or(i64::MAX))?;
            }
            if !page.more || page.next == place {
                break;
            }
            place = page.next;
        }
        if newest_s.is_none() || !known {
            self.history.set_mark(READ_FROM, begin_s)?;
            self.recent.demand_model().forget();
        }
        Ok(())
    }

    /// What opening our channels cost. It never changes, so each is asked for once.
    async fn openings(
        &mut self,
        channels: &[Channel],
        now_s: i64,
    ) -> Result<Vec<Transaction>, ManagerError> {
        let mut known = self.history.openings()?;
        self.unpriced.clear();
        let mut away = None;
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
            // What the wallet did not know may be another answer tomorrow.
            let fresh = |row: &OpeningRow| {
                row.fee_sat.is_some() || now_s.saturating_sub(row.asked_s) < DAY_S
            };
            if known.get(&txid).is_some_and(fresh) || self.unpriced.contains_key(opening(current)) {
                continue;
            }
            let answer = match &away {
                Some(error) => Err(NodeError::clone(error)),
                None => self.node.opening_fee(channel).await,
            };
            match answer {
                Ok(fee_sat) => {
                    let row = OpeningRow { txid: txid.clone(), fee_sat, asked_s: now_s };
                    self.history.keep_opening(&row)?;
                    known.insert(txid, row);
                }
                // Without it a rule by cost leaves the channel alone; the others go on.
                Err(error) => {
                    self.unpriced.insert(opening(current).to_owned(), error.to_string());
                    away = away.or(Some(error).filter(NodeError::ends_run));
                }
            }
        }
        let of = |(opened, channel): (&Channel, &Channel)| {
            let row = known.get(opening(opened))?;
            Some(Transaction {
                tx_hash: opening(channel).to_owned(),
                block_height: channel.opening_block(),
                total_fees_sat: row.fee_sat?,
            })
        };
        Ok(opened.iter().zip(channels).filter_map(of).collect())
    }

    /// Finds channels that are not where our last change left them.
    pub(crate) fn note_foreign(
        &self,
        state: &NodeState,
        digest: &str,
        now_s: i64,
    ) -> Result<Vec<u64>, ManagerError> {
        let mut found = Vec::new();
        // A policy that the graph does not show is unknown, not zero.
        for channel in state.channels.iter().filter(|it| !it.switches.absent_from_graph) {
            let last = self.history.confirmed(channel.chan_id, 1)?.first().map(|last| last.new);
            let seen = || self.history.seen_first(channel.chan_id);
            let last = last.map_or_else(|| Ok(seen()?.map(|(_, policy)| policy)), |l| Ok(Some(l)));
            let Some(last) = last.map_err(ManagerError::History)? else { continue };
            let now = channel.local_policy;
            // A marked limit is an agent's, and says nothing of the operator's.
            let is_unknown = is_marked(last.max_htlc_msat.unsigned_abs());
            let max_htlc_msat = if is_unknown { now.max_htlc_msat } else { last.max_htlc_msat };
            if changed(&Policy { max_htlc_msat, ..last }, &now) {
                self.history.found_foreign(channel.chan_id, now_s, (last, now), digest)?;
                found.push(channel.chan_id);
            }
        }
        Ok(found)
    }

    /// Writes down what was seen: balances that moved, channels never seen before, and now and
    /// then the whole node.
    ///
    /// # Errors
    /// [`ManagerError::History`].
    pub fn remember(&mut self, state: &NodeState, now_s: i64) -> Result<(), ManagerError> {
        self.note_outage(state, now_s)?;
        let peers = state.channels.iter().map(|channel| (channel.chan_id, &*channel.remote_pubkey));
        self.history.note_peers(&peers.collect(), now_s)?;

        let of = |channel: &Channel| SampleRow {
            channel: channel.chan_id,
            at_s: now_s,
            capacity_msat: channel.funds.capacity.saturating_mul(1_000),
            outbound_msat: channel.funds.local_balance.saturating_mul(1_000),
            inbound_msat: channel.funds.remote_balance.saturating_mul(1_000),
            active: channel.active && !channel.local_policy.disabled,
        };
        let newest = self.history.newest_samples()?;
        // One from a clock that was ahead does not say what holds now.
        let newest = newest.into_iter().filter(|sample| sample.at_s <= now_s);
        let newest: BTreeMap<u64, SampleRow> =
            newest.map(|sample| (sample.channel, sample)).collect();
        // A sample holds until the next one: what did not move is not written again.
        let moved = |sample: &SampleRow| {
            newest.get(&sample.channel)
                != Some(&SampleRow {
                    at_s: newest.get(&sample.channel).map_or(now_s, |last| last.at_s),
                    ..*sample
                })
        };
        let samples: Vec<SampleRow> = state.channels.iter().map(of).filter(moved).collect();
        self.history.add_samples(&samples)?;
        let policies: Vec<(u64, Policy)> = state
            .channels
            .iter()
            .filter(|channel| !channel.switches.absent_from_graph)
            .map(|channel| (channel.chan_id, channel.local_policy))
            .collect();
        self.history.first_seen(now_s, &policies)?;
        let kept_s = self.history.state_kept_s()?;
        if kept_s.is_none_or(|kept_s| !(0..STATE_EVERY_S).contains(&now_s.saturating_sub(kept_s))) {
            let mut bare = state.clone();
            (bare.node.forwards, bare.node.failed_forwards) = (Vec::new(), Vec::new());
            let text = serde_json::to_string(&bare).unwrap_or_default();
            self.history.keep_state(now_s, &text)?;
        }
        Ok(())
    }
}

pub(crate) const fn reserve_msat(channel: &Channel) -> u64 {
    channel.local_constraints.chan_reserve_sat.unsigned_abs().saturating_mul(1_000)
}

fn failure_seen_by_rules(failed: &FailedForward) -> debal_fees::state::FailedForward {
    debal_fees::state::FailedForward {
        timestamp: failed.timestamp_ns.div_euclid(1_000_000_000),
        chan_id_out: failed.channel_out,
        amt_msat: failed.amount_msat,
    }
}
