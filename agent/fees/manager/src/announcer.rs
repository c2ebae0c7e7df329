//! Lowers and restores the channels' largest HTLC, by the rule of [`debal_fees::announced`].
//!
//! The operator's limit is on disk before a lower one is sent. Every reading of the node is
//! compared with those records, so a crash at any point needs no recovery of its own.

use crate::ceilings::record_key;
use crate::error::{ManagerError, NodeError};
use crate::{FeeNode, Target};
use debal_fees::Needs;
use debal_fees::announced::{
    FALL_INTERVAL_S, Limit, LimitRecord, Liquidity, Reason, is_step, next_limit,
};
use debal_fees::state::{Channel, Node, Policy};
use debal_fees_history::{FeeHistory, HistoryError, Owner};
use debal_fees_learn::DAY_S;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The pause before a step is sent again to a channel that the node has refused.
const RETRY_S: u64 = 30;

/// What is to be done with a channel's limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// Follow the balance below this threshold.
    Follow { theta_sat: u64 },
    /// Restore the operator's limit, for this reason.
    Restore(Reason),
    /// The same, but also raise an unrecorded step: to the last known ceiling, or else to the most
    /// that the channel allows.
    Reset,
    /// Leave the channel and its record to another process.
    Skip,
}

/// A channel's limit after [`Announcer::update`].
#[derive(Clone, Debug)]
pub struct ChannelLimit {
    /// The id that the node lists.
    pub chan_id: u64,
    /// Its id in the graph.
    pub graph_id: u64,
    pub previous_msat: u64,
    pub announced_msat: u64,
    pub ceiling_msat: u64,
    pub reason: Reason,
    /// Why it is not the limit that was wanted.
    pub error: Option<String>,
}

impl ChannelLimit {
    #[must_use]
    pub const fn has_changed(&self) -> bool {
        self.announced_msat != self.previous_msat
    }
}

/// A channel in one reading of the node.
struct Reading<'a> {
    node: &'a Node,
    channel: &'a Channel,
    key: &'a str,
    stored: Option<LimitRecord>,
    /// The largest among the channels with its peer.
    spendable_msat: u64,
    has_failed_forward: bool,
    fall_interval_s: u64,
}

struct Refusal {
    at_s: i64,
    error: NodeError,
}

/// A channel's fees at the last reading.
struct SeenFees {
    policy: Policy,
    raised_s: Option<i64>,
}

/// The one writer of announced limits. Its caller keeps fee changes out while it runs.
pub struct Announcer {
    node: Box<dyn FeeNode>,
    history: FeeHistory,
    refusals: BTreeMap<u64, Refusal>,
    fees: BTreeMap<u64, SeenFees>,
}

const fn msat(sat: i64) -> u64 {
    if sat < 0 { 0 } else { sat.unsigned_abs().saturating_mul(1_000) }
}

/// Anyone can hold an HTLC for free, so a pending one never lowers a limit.
fn local_msat(channel: &Channel) -> u64 {
    let pending_sat = channel.funds.pending_htlcs.iter().map(|htlc| htlc.amount_sat);
    msat(pending_sat.fold(channel.funds.local_balance, i64::saturating_add))
}

fn spendable_by_peer(channels: &[Channel]) -> BTreeMap<&str, u64> {
    let mut by_peer = BTreeMap::new();
    for channel in channels {
        let reserve_msat = msat(channel.local_constraints.chan_reserve_sat);
        let largest_msat: &mut u64 = by_peer.entry(channel.remote_pubkey.as_str()).or_default();
        *largest_msat = local_msat(channel).saturating_sub(reserve_msat).max(*largest_msat);
    }
    by_peer
}

/// lnd validates the whole policy, and a limit is no reason to change the rest.
fn is_accepted(node: &Node, channel: &Channel) -> bool {
    let (least_delta, most_delta) = node.time_lock_delta_range;
    (least_delta..=most_delta).contains(&channel.local_policy.time_lock_delta)
        && channel.local_policy.min_htlc_msat >= channel.local_constraints.min_htlc_msat
}

impl Announcer {
    #[must_use]
    pub const fn new(node: Box<dyn FeeNode>, history: FeeHistory) -> Self {
        Self { node, history, refusals: BTreeMap::new(), fees: BTreeMap::new() }
    }

    /// Reads the node, and sends the limits that are due. `failed` has the channels on which a
    /// forward has just failed for lack of balance.
    ///
    /// # Errors
    /// The node or the history cannot be read. A failed update is reported with its channel.
    pub async fn update(
        &mut self,
        treatment: impl Fn(&Channel) -> Treatment,
        failed: &BTreeSet<u64>,
        now_s: i64,
    ) -> Result<Vec<ChannelLimit>, ManagerError> {
        let state = self.node.state(now_s, &Needs::default()).await?;
        let owner = Owner { pubkey: state.node.pubkey.clone(), alias: state.node.alias.clone() };
        self.history.belongs_to(&owner)?;

        let fall_interval_s = FALL_INTERVAL_S / u64::from(self.node.clock_scale().await?.max(1));
        let mut records = self.history.limit_records()?;
        let permanent_ids = self.node.permanent_ids();
        let spendable_msat = spendable_by_peer(&state.channels);
        let mut readings = Vec::with_capacity(state.channels.len());
        for channel in &state.channels {
            let key = record_key(&permanent_ids, channel.chan_id, &channel.channel_point);
            let stored = records.remove(key);
            if !channel.switches.absent_from_graph {
                self.note_fees(channel, now_s)?;
                readings.push(Reading {
                    node: &state.node,
                    channel,
                    key,
                    stored,
                    spendable_msat: spendable_msat[channel.remote_pubkey.as_str()],
                    has_failed_forward: failed.iter().any(|id| channel.is_named(*id)),
                    fall_interval_s,
                });
            }
        }

        // A limit that is too low costs payments, most of all on a large channel.
        readings.sort_by_key(|reading| {
            let is_lowered = reading.stored.as_ref().is_some_and(LimitRecord::is_lowered);
            Reverse((is_lowered, reading.channel.funds.capacity))
        });
        let mut limits = Vec::with_capacity(readings.len());
        for reading in &readings {
            match treatment(reading.channel) {
                Treatment::Skip => {}
                treatment => limits.push(self.update_channel(reading, treatment, now_s).await),
            }
        }

        if let Err(error) = self.expire(records, now_s) {
            tracing::debug!(%error, "the limits of closed channels stay recorded");
        }
        Ok(limits)
    }

    /// Deletes the records of channels that the node has not listed for a day.
    fn expire(
        &self,
        unlisted: BTreeMap<String, LimitRecord>,
        now_s: i64,
    ) -> Result<(), HistoryError> {
        for (key, mut record) in unlisted {
            match record.missing_since_s {
                Some(since_s) if now_s.saturating_sub(since_s) < DAY_S => {}
                Some(_) => self.history.delete_limit_record(&key)?,
                None => {
                    record.missing_since_s = Some(now_s);
                    self.history.store_limit_record(&key, &record, now_s)?;
                }
            }
        }
        Ok(())
    }

    fn note_fees(&mut self, channel: &Channel, now_s: i64) -> Result<(), HistoryError> {
        let is_raised = |old: &Policy, new: &Policy| {
            new.fee_ppm > old.fee_ppm || new.base_fee_msat > old.base_fee_msat
        };

        let policy = channel.local_policy;
        let raised_s = match self.fees.get(&channel.chan_id) {
            Some(seen) if is_raised(&seen.policy, &policy) => Some(now_s),
            Some(seen) => seen.raised_s,
            None => {
                let last = self.history.confirmed(channel.chan_id, 1)?.pop();
                last.filter(|last| is_raised(&last.old, &last.new)).and_then(|last| last.ended_s)
            }
        };
        self.fees.insert(channel.chan_id, SeenFees { policy, raised_s });
        Ok(())
    }

    /// Core Lightning accepts the previous fee for ten minutes, unless a limit falls meanwhile.
    fn is_in_grace_period(&self, reading: &Reading<'_>, now_s: i64) -> bool {
        let raised_s = self.fees.get(&reading.channel.chan_id).and_then(|seen| seen.raised_s);
        !crate::mend::is_lnd(reading.node)
            && raised_s.is_some_and(|raised_s| now_s.abs_diff(raised_s) < FALL_INTERVAL_S)
    }

    async fn update_channel(
        &mut self,
        reading: &Reading<'_>,
        treatment: Treatment,
        now_s: i64,
    ) -> ChannelLimit {
        let channel = reading.channel;
        let observed_msat = channel.local_policy.max_htlc_msat.unsigned_abs();
        let is_excluded = treatment == Treatment::Restore(Reason::Excluded);
        let mut report = ChannelLimit {
            chan_id: channel.chan_id,
            graph_id: channel.switches.confirmed_id.unwrap_or(channel.chan_id),
            previous_msat: observed_msat,
            announced_msat: observed_msat,
            ceiling_msat: observed_msat,
            reason: if is_excluded { Reason::Excluded } else { Reason::Unrecorded },
            error: None,
        };
        let Some(mut record) = current_record(reading, treatment, now_s) else { return report };

        let limit = self.decide(reading, &record, treatment, now_s);
        let result = if limit.msat != observed_msat {
            self.send(reading, &mut record, limit.msat, now_s).await
        } else if reading.stored.as_ref().is_some_and(|stored| *stored != record) {
            self.history.store_limit_record(reading.key, &record, now_s).map_err(Into::into)
        } else {
            Ok(())
        };

        report.announced_msat = record.announced_msat;
        report.ceiling_msat = record.ceiling_msat;
        report.reason = limit.reason;
        report.error = result.err().map(|error| error.to_string());
        report
    }

    fn decide(
        &self,
        reading: &Reading<'_>,
        record: &LimitRecord,
        treatment: Treatment,
        now_s: i64,
    ) -> Limit {
        let channel = reading.channel;
        let restore = |reason| Limit { msat: record.ceiling_msat, reason };
        let theta_sat = match treatment {
            Treatment::Restore(reason) => return restore(reason),
            Treatment::Reset | Treatment::Skip => return restore(Reason::Disabled),
            _ if record.is_contested(now_s) => return restore(Reason::Contested),
            _ if !is_accepted(reading.node, channel) => return restore(Reason::InvalidPolicy),
            Treatment::Follow { theta_sat } => theta_sat,
        };

        let liquidity = Liquidity {
            local_msat: local_msat(channel),
            theta_msat: theta_sat.saturating_mul(1_000),
            spendable_msat: reading.spendable_msat,
            min_htlc_msat: channel.local_policy.min_htlc_msat.unsigned_abs(),
            ceiling_msat: record.ceiling_msat,
            announced_msat: record.announced_msat,
            has_failed_forward: reading.has_failed_forward,
            fall_interval_s: reading.fall_interval_s,
        };
        let limit = next_limit(&liquidity, &record.updates, now_s);

        let is_fall = limit.msat < record.announced_msat.min(record.ceiling_msat);
        if is_fall && self.is_in_grace_period(reading, now_s) {
            return Limit { msat: record.announced_msat, reason: Reason::FallNotDue };
        }
        limit
    }

    /// Stores an update, and then sends it.
    async fn send(
        &mut self,
        reading: &Reading<'_>,
        record: &mut LimitRecord,
        mut msat: u64,
        now_s: i64,
    ) -> Result<(), ManagerError> {
        let Channel { chan_id, channel_point, .. } = reading.channel;
        if let Some(refusal) = self.refusals.get(chan_id).filter(|_| msat != record.ceiling_msat)
            && now_s.abs_diff(refusal.at_s) < RETRY_S
        {
            return Err(refusal.error.clone().into());
        }

        let unsent = record.clone();
        record.begin_update(msat, now_s);
        if let Err(error) = self.history.store_limit_record(reading.key, record, now_s) {
            // A full disk must not keep a refilled channel closed, and its ceiling is on disk.
            if msat < record.announced_msat {
                return Err(error.into());
            }
            msat = record.ceiling_msat;
        }

        let target = Target { chan_id: *chan_id, point: channel_point };
        let result = self.node.replace_max_htlc(target, record.announced_msat, msat).await;
        match &result {
            Ok(()) => record.announced_msat = msat,
            // It may be in force, which the next reading shows.
            Err(NodeError::Unknown(_) | NodeError::Broken(_)) => {}
            Err(error) => {
                self.refusals.insert(*chan_id, Refusal { at_s: now_s, error: error.clone() });
                *record = unsent;
            }
        }
        self.history.store_limit_record(reading.key, record, now_s)?;
        Ok(result?)
    }
}

/// A channel's record after this reading; `None` if its limit is a step of unknown origin, which
/// must not become the ceiling.
fn current_record(reading: &Reading<'_>, treatment: Treatment, now_s: i64) -> Option<LimitRecord> {
    let channel = reading.channel;
    let observed_msat = channel.local_policy.max_htlc_msat.unsigned_abs();
    let largest_msat = msat(channel.funds.capacity)
        .min(channel.local_constraints.max_pending_amt_msat.unsigned_abs());
    let is_followed = matches!(treatment, Treatment::Follow { .. });
    let is_reset = treatment == Treatment::Reset;

    let mut record = match reading.stored.clone() {
        Some(record) => record,
        None if !is_step(observed_msat) => LimitRecord::new(channel.chan_id, observed_msat),
        None if is_reset || observed_msat == largest_msat => {
            LimitRecord::new(channel.chan_id, largest_msat)
        }
        None => return None,
    };
    record.channel = channel.chan_id;
    record.missing_since_s = None;

    record.is_active = is_reset || (is_followed && !record.is_contested(now_s));
    if record.is_own_step(observed_msat) {
        // A splice can leave less room than the ceiling had.
        record.ceiling_msat = record.ceiling_msat.min(largest_msat);
    } else if is_step(observed_msat) && observed_msat != record.ceiling_msat {
        return None;
    }

    record.observe(observed_msat, now_s);
    record.is_active = is_followed && !record.is_contested(now_s);
    Some(record)
}
