//! Hides the agent's lowered `max_htlc` limits from the fee rules.
//!
//! A read shows the operator's own limit, the *ceiling*, and a write leaves a lowered limit in
//! place. If the history has no record of a lowered limit, it is recognized by its *mark*, the last
//! digits of its amount in msat (see [`is_marked`]).

use crate::announcer::largest_msat;
use crate::error::{ManagerError, NodeError};
use crate::history::{HistoryError, Intent};
use crate::{FeeManager, Target};
use debal_fees::announced::{LimitRecord, is_lowered, is_marked, marked_from};
use debal_fees::state::{Channel, NodeState, Policy};
use debal_fees::{Needs, PolicyUpdate};
use std::collections::BTreeMap;

/// The key of a channel's [`LimitRecord`], which neither a confirmation nor a splice changes.
pub(crate) fn record_key<'a>(
    permanent_ids: &'a BTreeMap<u64, String>,
    chan_id: u64,
    point: &'a str,
) -> &'a str {
    permanent_ids.get(&chan_id).map_or(point, String::as_str)
}

/// A lowered limit of which our fee history has no record, because an agent with another history
/// database has set it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnrecordedLimit {
    msat: u64,
    /// The last limit that this history knows, or else the channel's maximum.
    ceiling_msat: u64,
    /// The limit that the rules see: the ceiling, or the lowered limit itself if that has a mark
    /// and the history knows no ceiling.
    shown_msat: u64,
}

impl UnrecordedLimit {
    /// The maximum HTLC to send with a change that does not set one. It is zero, which keeps the
    /// lowered limit, unless the new minimum HTLC is above that limit.
    fn fitting_msat(self, min_htlc_msat: u64) -> u64 {
        if min_htlc_msat <= self.msat {
            return 0;
        }
        // Raise the limit to a marked step or to the ceiling. The agent that lowered it would take
        // any other amount for the operator's, and forget the real ceiling.
        let step_msat = marked_from(min_htlc_msat);
        let fits_ceiling = min_htlc_msat <= self.ceiling_msat;
        let needs_ceiling = fits_ceiling && !is_lowered(step_msat, self.ceiling_msat);
        if needs_ceiling { self.ceiling_msat } else { step_msat }
    }
}

/// Replaces the policy's limit with the ceiling, if the agent has set that limit.
fn show_ceiling(policy: &mut Policy, record: &LimitRecord, now_s: i64) {
    if record.is_own(policy.max_htlc_msat.unsigned_abs(), now_s) {
        policy.max_htlc_msat = record.ceiling_msat.cast_signed();
    }
}

fn unreadable(error: HistoryError) -> NodeError {
    NodeError::Refused(format!("the channel's own limit is unknown: {error}"))
}

impl FeeManager<'_> {
    /// Reads the node's state, with each lowered limit replaced by its ceiling.
    pub(crate) async fn state_at_ceilings(
        &mut self,
        now_s: i64,
        needs: &Needs,
    ) -> Result<NodeState, ManagerError> {
        let earlier = self.history.limit_records()?;
        let in_use = earlier.values().filter(|record| record.is_in_use());
        let ceilings_msat = in_use.map(|record| (record.channel, record.ceiling_msat));
        self.node.set_ceilings(ceilings_msat.collect()).await;

        // A limit can be lowered or restored while the node is read, so the records from before
        // and after the reading both count, as long as they have the same ceiling.
        let mut state = self.node.state(now_s, needs).await?;
        let later = self.history.limit_records()?;

        let permanent_ids = self.node.permanent_ids();
        self.unrecorded_limits.clear();
        for channel in &mut state.channels {
            let key = record_key(&permanent_ids, channel.chan_id, &channel.channel_point);
            let ceiling_msat = later.get(key).map(|record| record.ceiling_msat);
            let records = [later.get(key), earlier.get(key)].into_iter().flatten();
            let records = records.filter(|record| Some(record.ceiling_msat) == ceiling_msat);

            let mut records = records.filter(|record| record.is_in_use()).peekable();
            if records.peek().is_none() {
                self.hide_unrecorded(channel, now_s)?;
            }
            for record in records {
                show_ceiling(&mut channel.local_policy, record, now_s);
            }
        }
        Ok(state)
    }

    /// Detects a limit that an agent has set, and replaces it with the last ceiling in this
    /// history.
    fn hide_unrecorded(&mut self, channel: &mut Channel, now_s: i64) -> Result<(), HistoryError> {
        let msat = channel.local_policy.max_htlc_msat.unsigned_abs();
        // Every limit that an agent sets has a mark, so it is not a whole number of sat.
        if msat.is_multiple_of(1_000) {
            return Ok(());
        }

        let known_msat = self.history.last_ceiling_msat(channel.chan_id, msat)?;
        let ceiling_msat = known_msat.unwrap_or_else(|| largest_msat(channel));
        if LimitRecord::new(channel.chan_id, ceiling_msat).is_own(msat, now_s) {
            let shown_msat =
                known_msat.unwrap_or(if is_marked(msat) { msat } else { ceiling_msat });
            let limit = UnrecordedLimit { msat, ceiling_msat, shown_msat };
            self.unrecorded_limits.insert(channel.chan_id, limit);
            channel.local_policy.max_htlc_msat = shown_msat.cast_signed();
        }
        Ok(())
    }

    /// Reads one channel's policy, with a lowered limit replaced by its ceiling.
    pub(crate) async fn policy_at_ceiling(
        &self,
        chan_id: u64,
    ) -> Result<Option<Policy>, NodeError> {
        let Some(mut policy) = self.node.policy(chan_id).await? else { return Ok(None) };
        let records = self.history.limit_records().map_err(unreadable)?;
        let msat = policy.max_htlc_msat.unsigned_abs();
        if let Some(limit) = self.unrecorded_limits.get(&chan_id) {
            let is_hidden = msat == limit.msat || is_marked(msat);
            policy.max_htlc_msat = if is_hidden { limit.shown_msat } else { msat }.cast_signed();
        } else if let Some(record) = records.values().find(|record| record.channel == chan_id) {
            // `i64::MAX` as the time makes the record ignore our limits of the last hour. This
            // reading directly follows a write, so no other tool can have resent one of them.
            show_ceiling(&mut policy, record, i64::MAX);
        }
        Ok(Some(policy))
    }

    /// Sends a policy update. If it sets a new maximum HTLC, that becomes the ceiling.
    pub(crate) async fn update_under_limit(
        &self,
        target: Target<'_>,
        intent: &Intent<'_>,
        update: &PolicyUpdate,
    ) -> Result<(), NodeError> {
        let permanent_ids = self.node.permanent_ids();
        let key = record_key(&permanent_ids, target.chan_id, target.point);
        let stored = self.history.limit_records().map_err(unreadable)?.remove(key);

        let differs_from_old =
            |msat| intent.old.is_some_and(|old| old.max_htlc_msat.unsigned_abs() != msat);
        let new_ceiling_msat = u64::try_from(update.max_htlc_msat)
            .ok()
            .filter(|msat| *msat != 0 && differs_from_old(*msat));

        let min_htlc_msat = intent.new.min_htlc_msat.unsigned_abs();
        if let Some(limit) = self.unrecorded_limits.get(&target.chan_id) {
            let max_htlc_msat =
                new_ceiling_msat.unwrap_or_else(|| limit.fitting_msat(min_htlc_msat)).into();
            return self
                .node
                .update(target, &PolicyUpdate { max_htlc_msat, ..update.clone() })
                .await;
        }
        let Some(mut record) = stored.clone() else {
            return self.node.update(target, update).await;
        };

        // A lowered limit stays in force, unless it is no longer below the new ceiling, or the new
        // minimum is above it, which a node would refuse.
        let hides_ceiling = record.announced_msat != record.ceiling_msat;
        let is_above_step = |msat| record.is_lowered() && is_lowered(record.announced_msat, msat);
        let keeps_step = hides_ceiling
            && new_ceiling_msat.is_none_or(is_above_step)
            && min_htlc_msat <= record.announced_msat;
        let sends_ceiling = !keeps_step && (hides_ceiling || new_ceiling_msat.is_some());
        record.ceiling_msat = new_ceiling_msat.unwrap_or(record.ceiling_msat);
        if sends_ceiling {
            record.announced_msat = record.ceiling_msat;
        }

        // Zero keeps the limit in force.
        let max_htlc_msat = if sends_ceiling { record.ceiling_msat.into() } else { 0 };
        let result =
            self.node.update(target, &PolicyUpdate { max_htlc_msat, ..update.clone() }).await;

        // If the response was lost, the new ceiling is recorded, and a lowered limit is assumed to
        // be still in force.
        let is_applied = matches!(result, Ok(()) | Err(NodeError::Adjusted(_)));
        let may_be_applied = is_applied || matches!(result, Err(NodeError::Unknown(_)));
        if let Some(stored) = stored.as_ref().filter(|_| hides_ceiling && !is_applied) {
            record.announced_msat = stored.announced_msat;
        }
        if may_be_applied && stored.as_ref() != Some(&record) {
            let result = self.history.store_limit_record(key, &record, intent.at_s);
            result.map_err(|error| NodeError::Unknown(error.to_string()))?;
        }
        result
    }
}
