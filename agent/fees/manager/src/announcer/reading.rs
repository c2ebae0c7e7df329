//! One channel as the announcer has just read it: its settled balance, and whether its `max_htlc`
//! limit is the operator's own (the *ceiling*) or one that an agent has lowered.
//!
//! A lowered limit is recognized by its stored record, or by its *mark*, a few msat that the agent
//! adds to the step.

use super::Treatment;
use crate::history::{FeeHistory, HistoryError};
use debal_fees::announced::{LimitRecord, is_marked, is_unmarked_step};
use debal_fees::state::{Channel, Node, Policy};
use std::collections::BTreeMap;

/// An upper bound on the anchors and rounding by which lnd's figures fall short of the capacity.
const UNLISTED_SAT: i64 = 1_000;

pub(super) struct Reading<'a> {
    pub(super) node: &'a Node,
    pub(super) channel: &'a Channel,
    /// The key under which the channel's record is stored.
    pub(super) key: &'a str,
    pub(super) stored: Option<LimitRecord>,
    /// The largest spendable balance among the channels with this peer.
    pub(super) spendable_msat: u64,
    pub(super) has_failed_forward: bool,
    pub(super) is_splicing: bool,
    /// The minimum time between two reductions, within which an update reaches the relays.
    pub(super) fall_interval_s: u64,
}

const fn msat(sat: i64) -> u64 {
    if sat < 0 { 0 } else { sat.unsigned_abs().saturating_mul(1_000) }
}

/// The balance if every pending HTLC fails. Anyone can add or hold an HTLC for free, so pending
/// ones must not move a limit.
pub(super) fn settled_msat(channel: &Channel) -> u64 {
    let outgoing = channel.funds.pending_htlcs.iter().filter(|htlc| !htlc.incoming);
    let outgoing_sat = outgoing.map(|htlc| htlc.amount_sat);
    msat(outgoing_sat.fold(channel.funds.local_balance, i64::saturating_add))
}

pub(super) fn spendable_by_peer(channels: &[Channel]) -> BTreeMap<&str, u64> {
    let mut by_peer = BTreeMap::new();
    for channel in channels {
        let reserve_msat = msat(channel.local_constraints.chan_reserve_sat);
        let largest_msat: &mut u64 = by_peer.entry(channel.remote_pubkey.as_str()).or_default();
        *largest_msat = settled_msat(channel).saturating_sub(reserve_msat).max(*largest_msat);
    }
    by_peer
}

/// The highest limit that the node accepts for a channel.
pub(crate) fn largest_msat(channel: &Channel) -> u64 {
    msat(channel.funds.capacity).min(channel.local_constraints.max_pending_amt_msat.unsigned_abs())
}

impl Reading<'_> {
    pub(super) const fn observed_msat(&self) -> u64 {
        self.channel.local_policy.max_htlc_msat.unsigned_abs()
    }

    /// The most by which lnd's figure may be below the settled balance. Each pending HTLC adds to
    /// the funder's commitment fee, and is listed only once both commitments have it.
    pub(super) fn unsettled_msat(&self) -> u64 {
        let funds = &self.channel.funds;
        let listed_sat = funds.pending_htlcs.iter().map(|htlc| htlc.amount_sat);
        let parts_sat = [funds.local_balance, funds.remote_balance, funds.commit_fee];
        let unlisted_sat = listed_sat.chain(parts_sat).fold(funds.capacity, i64::saturating_sub);

        let unlisted_sat = if unlisted_sat > UNLISTED_SAT { unlisted_sat } else { 0 };
        let has_htlcs = unlisted_sat > 0 || !funds.pending_htlcs.is_empty();
        let fee_sat = if has_htlcs && self.channel.initiator { funds.commit_fee } else { 0 };
        if crate::mend::is_lnd(self.node) { msat(unlisted_sat.saturating_add(fee_sat)) } else { 0 }
    }

    /// The nearest policy that the node accepts. lnd validates the whole policy with each update,
    /// and a newer version can refuse what an older one has stored.
    pub(super) fn accepted_policy(&self, policy: Policy) -> Policy {
        let (least_delta, most_delta) = self.node.time_lock_delta_range;
        Policy {
            time_lock_delta: policy.time_lock_delta.max(least_delta).min(most_delta),
            min_htlc_msat: policy.min_htlc_msat.max(self.channel.local_constraints.min_htlc_msat),
            ..policy
        }
    }

    pub(super) fn is_accepted(&self) -> bool {
        self.accepted_policy(self.channel.local_policy) == self.channel.local_policy
    }

    /// Whether an agent has lowered the limit, and its record is lost or in another directory.
    pub(super) fn is_unrecorded(&self) -> bool {
        self.stored.is_none() && is_marked(self.observed_msat())
    }

    /// Whether the operator's own limit is unknown. That is also so if the stored ceiling has a
    /// mark, because one of our own steps was then taken for the operator's limit.
    pub(super) fn has_lost_ceiling(&self) -> bool {
        self.is_unrecorded()
            || self.stored.as_ref().is_some_and(|stored| is_marked(stored.ceiling_msat))
    }

    /// The channel's record after this reading.
    pub(super) fn record(
        &self,
        treatment: Treatment,
        history: &FeeHistory,
        now_s: i64,
    ) -> Result<LimitRecord, HistoryError> {
        let channel = self.channel;
        let observed_msat = self.observed_msat();
        let largest_msat = largest_msat(channel);
        let is_followed = matches!(treatment, Treatment::Follow(_));

        let first = || LimitRecord::new(channel.chan_id, observed_msat);
        let mut record = self.stored.clone().unwrap_or_else(first);
        if self.has_lost_ceiling() {
            record.ceiling_msat =
                history.last_ceiling_msat(channel.chan_id, observed_msat)?.unwrap_or(largest_msat);
        }
        record.channel = channel.chan_id;
        record.missing_since_s = None;
        record.observe(observed_msat, now_s);
        record.is_active = is_followed && !record.is_contested(now_s);

        // A ceiling that is exactly a step may be a limit that an agent lowered without a mark.
        // `Reset` raises it, unless a fee change in the history has set that amount.
        let is_old_step = is_unmarked_step(record.ceiling_msat);
        if treatment == Treatment::Reset
            && is_old_step
            && !history.has_set_limit(channel.chan_id, record.ceiling_msat)?
        {
            record.ceiling_msat = largest_msat;
        }

        // Keep the ceiling within what the node accepts, since a splice-out can shrink the channel
        // below it. Core Lightning then goes on announcing the old limit, and lnd drops a policy
        // whose limit exceeds the capacity.
        let exceeds_capacity = is_followed && observed_msat > msat(channel.funds.capacity);
        if observed_msat != record.ceiling_msat || exceeds_capacity {
            let min_htlc_msat = channel.local_policy.min_htlc_msat.unsigned_abs();
            record.ceiling_msat = record.ceiling_msat.max(min_htlc_msat).min(largest_msat);
        }
        Ok(record)
    }
}
