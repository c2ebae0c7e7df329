//! Lowers and restores each channel's maximum HTLC, by the rule of [`debal_fees::announced`].
//!
//! The operator's own limit, the *ceiling*, is stored in a record before a lower one is sent. Every
//! reading of the node is compared with those records, so a crash at any point needs no separate
//! recovery.
//!
//! A lowered limit has a *mark*: a few msat are added to its step, which shows that an agent has
//! set it. When the ceiling is restored soon after a reduction, an *interim* limit just below it is
//! sent first, because relays that missed the reduction would drop the ceiling as a duplicate.

mod reading;

pub(crate) use reading::largest_msat;

use crate::ceilings::record_key;
use crate::error::{ManagerError, NodeError};
use crate::history::{FeeHistory, HistoryError, Owner};
use crate::policy::restoring;
use crate::{FeeNode, Target};
use debal_fees::Needs;
use debal_fees::announced::{
    FALL_INTERVAL_S, Limit, LimitRecord, Liquidity, Reason, Rounding, is_lowered, next_limit,
};
use debal_fees::learn::DAY_S;
use debal_fees::state::{Channel, Policy};
use debal_types::ChannelId;
use reading::{Reading, settled_msat, spendable_by_peer};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The delay before retrying a reduction that the node has refused.
const RETRY_S: u64 = 30;

/// The action to take on a channel's limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// Follow the balance.
    Follow(Following),
    /// Restore the operator's limit, for this reason. An interim one may come first.
    Restore(Reason),
    /// Restore the limit without an interim one, because no later update will follow.
    Release,
    /// Like `Release`, but also for a lowered limit that has no record. It is raised to the last
    /// limit in the fee history, or else to the most that the channel allows.
    Recover,
    /// Recover, and also raise a limit that looks like a step, but has no mark or record.
    Reset,
    /// Leave the channel and its record to another process.
    Skip,
}

/// The parameters with which a limit follows the balance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Following {
    /// The limit is lowered below this balance.
    pub theta_sat: u64,
    /// The direction in which a balance is rounded to a step.
    pub rounding: Rounding,
    /// A reason not to lower the limit. [`Reason::AwaitsDemand`] also restores a lowered one.
    pub withheld: Option<Reason>,
}

/// A channel's limit after [`Announcer::update`].
#[derive(Clone, Debug)]
pub struct ChannelLimit {
    /// The channel before the update.
    pub channel: Channel,
    /// The limit that is now in force.
    pub announced_msat: u64,
    /// The operator's own limit.
    pub ceiling_msat: u64,
    /// Whether the ceiling is an assumption, because the limit was found lowered without a record.
    pub is_ceiling_assumed: bool,
    /// The reason for the announced limit.
    pub reason: Reason,
    /// The error, if the intended limit could not be set.
    pub error: Option<String>,
}

impl ChannelLimit {
    /// The channel's id in the graph.
    pub fn graph_id(&self) -> u64 {
        self.channel.switches.confirmed_id.unwrap_or(self.channel.chan_id)
    }

    /// The limit before the update.
    pub const fn previous_msat(&self) -> u64 {
        self.channel.local_policy.max_htlc_msat.unsigned_abs()
    }

    /// The highest limit that the node accepts.
    pub fn largest_msat(&self) -> u64 {
        largest_msat(&self.channel)
    }

    /// Whether the update has changed the limit.
    pub const fn has_changed(&self) -> bool {
        self.announced_msat != self.previous_msat()
    }

    /// Whether the limit is below the operator's own.
    pub const fn is_lowered(&self) -> bool {
        is_lowered(self.announced_msat, self.ceiling_msat)
    }
}

/// The last update that the node has refused for a channel.
struct Refusal {
    at_s: i64,
    error: NodeError,
}

/// A channel's fees at the last reading.
struct SeenFees {
    policy: Policy,
    raised_s: Option<i64>,
}

/// The only writer of announced limits. The caller must not change fees while an update runs.
pub struct Announcer {
    node: Box<dyn FeeNode>,
    history: FeeHistory,
    refusals: BTreeMap<u64, Refusal>,
    fees: BTreeMap<u64, SeenFees>,
}

impl Announcer {
    /// An announcer that records its changes in `history`.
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
        let splicing = self.node.splicing();
        let spendable_msat = spendable_by_peer(&state.channels);

        let mut readings = Vec::with_capacity(state.channels.len());
        for channel in &state.channels {
            let key = record_key(&permanent_ids, channel.chan_id, &channel.channel_point);
            let stored = records.remove(key);
            // A channel outside the graph matters only while its limit is recorded as lowered.
            if !channel.switches.absent_from_graph {
                self.note_fees(channel, now_s)?;
            } else if !stored.as_ref().is_some_and(LimitRecord::is_lowered) {
                continue;
            }
            readings.push(Reading {
                node: &state.node,
                channel,
                key,
                stored,
                spendable_msat: spendable_msat[channel.remote_pubkey.as_str()],
                has_failed_forward: failed.iter().any(|id| channel.is_named(*id)),
                is_splicing: splicing.contains(&channel.chan_id),
                fall_interval_s,
            });
        }

        // Restore lowered limits first, from the largest channel: a limit that is too low costs
        // payments.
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

    /// Remembers when the channel's fees last rose, for [`Self::is_in_grace_period`].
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
                last.filter(|last| last.old.is_some_and(|old| is_raised(&old, &last.new)))
                    .and_then(|last| last.ended_s)
            }
        };
        self.fees.insert(channel.chan_id, SeenFees { policy, raised_s });
        Ok(())
    }

    /// Whether a reduction must wait because the fees have just risen. Core Lightning accepts the
    /// previous fee for ten minutes, but stops doing so if the limit falls meanwhile.
    fn is_in_grace_period(&self, reading: &Reading<'_>, now_s: i64) -> bool {
        let raised_s = self.fees.get(&reading.channel.chan_id).and_then(|seen| seen.raised_s);
        !crate::mend::is_lnd(reading.node)
            && raised_s.is_some_and(|raised_s| now_s.abs_diff(raised_s) < FALL_INTERVAL_S)
    }

    /// Updates one channel's limit. An error becomes part of the report.
    async fn update_channel(
        &mut self,
        reading: &Reading<'_>,
        treatment: Treatment,
        now_s: i64,
    ) -> ChannelLimit {
        let observed_msat = reading.observed_msat();
        let mut report = ChannelLimit {
            channel: reading.channel.clone(),
            announced_msat: observed_msat,
            ceiling_msat: observed_msat,
            is_ceiling_assumed: false,
            reason: Reason::Unrecorded,
            error: None,
        };

        // An unrecorded limit may belong to another agent, which has the record. Leave it alone.
        if reading.is_unrecorded()
            && matches!(treatment, Treatment::Restore(_) | Treatment::Release)
        {
            return report;
        }
        if let Err(error) = self.decide_and_send(reading, treatment, &mut report, now_s).await {
            report.error = Some(error.to_string());
        }
        report
    }

    /// Decides on the limit, sends it if it differs from the one in force, and fills in `report`.
    async fn decide_and_send(
        &mut self,
        reading: &Reading<'_>,
        treatment: Treatment,
        report: &mut ChannelLimit,
        now_s: i64,
    ) -> Result<(), ManagerError> {
        // This reason is reported if an error ends the function before a limit is decided.
        report.reason = Reason::InvalidPolicy;
        if reading.channel.switches.absent_from_graph {
            return Err(NodeError::Refused("the channel is not in the node's graph".into()).into());
        }

        let mut record = reading.record(treatment, &self.history, now_s)?;
        let limit = self.decide(reading, &record, treatment, now_s);
        let is_outdated = reading.stored.as_ref().is_some_and(|stored| *stored != record);
        let result = if limit.msat != reading.observed_msat() {
            self.send(reading, &mut record, limit.msat, now_s).await
        } else if is_outdated || reading.is_unrecorded() {
            self.history.store_limit_record(reading.key, &record, now_s).map_err(Into::into)
        } else {
            Ok(())
        };

        report.announced_msat = record.announced_msat;
        report.ceiling_msat = record.ceiling_msat;
        report.is_ceiling_assumed = reading.has_lost_ceiling();
        report.reason = limit.reason;
        result
    }

    /// The limit that the channel should announce now, and the reason for it.
    fn decide(
        &self,
        reading: &Reading<'_>,
        record: &LimitRecord,
        treatment: Treatment,
        now_s: i64,
    ) -> Limit {
        let liquidity = liquidity(reading, record);
        let restore =
            |reason| Limit { msat: liquidity.restored_msat(&record.updates, now_s), reason };

        let following = match treatment {
            Treatment::Restore(reason) => return restore(reason),
            Treatment::Release | Treatment::Recover | Treatment::Reset | Treatment::Skip => {
                return Limit { msat: record.ceiling_msat, reason: Reason::Disabled };
            }
            // Between a splice's lock and its announcement, no update reaches the senders.
            _ if reading.is_splicing => return restore(Reason::Splicing),
            _ if record.is_contested(now_s) => return restore(Reason::Contested),
            _ if !reading.is_accepted() => return restore(Reason::InvalidPolicy),
            Treatment::Follow(following) => following,
        };

        let limit_with_extra_balance = |extra_msat: u64| {
            let liquidity = Liquidity {
                local_msat: liquidity.local_msat.saturating_add(extra_msat),
                spendable_msat: liquidity.spendable_msat.saturating_add(extra_msat),
                theta_msat: following.theta_sat.saturating_mul(1_000),
                rounding: following.rounding,
                ..liquidity
            };
            next_limit(&liquidity, &record.updates, now_s)
        };
        let is_reduction = |limit: Limit| {
            is_lowered(limit.msat, record.ceiling_msat) && limit.msat < record.announced_msat
        };
        let keep = |reason| {
            let current = Limit { msat: record.announced_msat, reason };
            if record.is_lowered() { current } else { restore(reason) }
        };

        let limit = limit_with_extra_balance(0);
        if following.withheld == Some(Reason::AwaitsDemand)
            && is_lowered(limit.msat, record.ceiling_msat)
        {
            return restore(Reason::AwaitsDemand);
        }
        if !is_reduction(limit) {
            return limit;
        }
        if let Some(reason) = following.withheld {
            return keep(reason);
        }
        if self.is_in_grace_period(reading, now_s) {
            return keep(Reason::FallNotDue);
        }

        // lnd can understate the balance while HTLCs are pending. Lower the limit only if the
        // highest balance that is possible also calls for it.
        let limit = limit_with_extra_balance(reading.unsettled_msat());
        if is_reduction(limit) { limit } else { keep(limit.reason) }
    }

    /// Stores an update, and then sends it.
    async fn send(
        &mut self,
        reading: &Reading<'_>,
        record: &mut LimitRecord,
        mut msat: u64,
        now_s: i64,
    ) -> Result<(), ManagerError> {
        let chan_id = reading.channel.chan_id;
        let is_step = is_lowered(msat, record.ceiling_msat);
        let is_reduction = is_step && msat < record.announced_msat;
        // After a refusal, a reduction waits for `RETRY_S`. A higher limit is retried at once.
        if let Some(refusal) = self.refusals.get(&chan_id).filter(|_| is_reduction)
            && now_s.abs_diff(refusal.at_s) < RETRY_S
        {
            return Err(refusal.error.clone().into());
        }

        let old_record = record.clone();
        record.begin_update(msat, now_s);
        if let Err(error) = self.history.store_limit_record(reading.key, record, now_s) {
            // A reduction must not be sent without a record. A rise can be, because the ceiling is
            // already stored, so a full disk need not keep a refilled channel limited. It then
            // restores the ceiling instead of going to another step.
            if is_reduction {
                return Err(error.into());
            }
            if is_step {
                msat = liquidity(reading, &old_record).restored_msat(&old_record.updates, now_s);
            }
        }

        let result = self.send_max_htlc(reading, msat).await;
        match &result {
            Ok(()) => record.announced_msat = msat,
            // The update may have been applied. The next reading will show that.
            Err(NodeError::Unknown(_) | NodeError::Broken(_)) => {}
            Err(error) => {
                self.refusals.insert(chan_id, Refusal { at_s: now_s, error: error.clone() });
                *record = old_record;
            }
        }
        self.history.store_limit_record(reading.key, record, now_s)?;
        Ok(result?)
    }

    /// Sends a limit. If the node refuses another field of the policy, that field is corrected,
    /// because the limit would otherwise stay lowered for good. This happens only when restoring.
    async fn send_max_htlc(&self, reading: &Reading<'_>, msat: u64) -> Result<(), NodeError> {
        let Channel { chan_id, channel_point, .. } = reading.channel;
        let target = Target::new(*chan_id, channel_point);
        let refusal = match self.node.replace_max_htlc(target, reading.observed_msat(), msat).await
        {
            Err(error) if !error.ends_run() && !reading.is_accepted() => error,
            result => return result,
        };

        let policy = self.node.policy(*chan_id).await?;
        let is_unchanged = |policy: &Policy| *policy == reading.channel.local_policy;
        let Some(policy) = policy.filter(is_unchanged) else { return Err(refusal) };
        let corrected =
            Policy { max_htlc_msat: msat.cast_signed(), ..reading.accepted_policy(policy) };
        self.node.update(target, &restoring(&corrected, &policy)).await?;

        tracing::warn!(
            channel = ChannelId(*chan_id).to_string(),
            time_lock_delta = corrected.time_lock_delta,
            min_htlc_msat = corrected.min_htlc_msat,
            "the node no longer accepts this channel's policy; it was changed to restore the limit"
        );
        Ok(())
    }
}

/// The inputs of `next_limit`. The threshold is zero, so they restore the ceiling unless the caller
/// sets another.
fn liquidity(reading: &Reading<'_>, record: &LimitRecord) -> Liquidity {
    Liquidity {
        local_msat: settled_msat(reading.channel),
        theta_msat: 0,
        spendable_msat: reading.spendable_msat,
        min_htlc_msat: reading.channel.local_policy.min_htlc_msat.unsigned_abs(),
        ceiling_msat: record.ceiling_msat,
        announced_msat: record.announced_msat,
        rounding: Rounding::Up,
        has_failed_forward: reading.has_failed_forward,
        fall_interval_s: reading.fall_interval_s,
    }
}
