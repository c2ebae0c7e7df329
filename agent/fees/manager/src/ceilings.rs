//! Hides announced limits from the fee rules: reads show the operator's limit, and writes leave a
//! lowered one in place.

use crate::error::{ManagerError, NodeError};
use crate::{Manager, Target};
use debal_fees::announced::{LimitRecord, is_step};
use debal_fees::state::{NodeState, Policy};
use debal_fees::{Needs, PolicyUpdate};
use debal_fees_history::{HistoryError, Intent};
use std::collections::BTreeMap;

/// The key of a channel's [`LimitRecord`], which neither a confirmation nor a splice changes.
pub(crate) fn record_key<'a>(
    permanent_ids: &'a BTreeMap<u64, String>,
    chan_id: u64,
    point: &'a str,
) -> &'a str {
    permanent_ids.get(&chan_id).map_or(point, String::as_str)
}

fn show_ceiling(policy: &mut Policy, record: &LimitRecord) {
    if record.is_own_step(policy.max_htlc_msat.unsigned_abs()) {
        policy.max_htlc_msat = record.ceiling_msat.cast_signed();
    }
}

fn unreadable(error: HistoryError) -> NodeError {
    NodeError::Refused(format!("the channel's own limit is unknown: {error}"))
}

impl Manager<'_> {
    pub(crate) async fn state_at_ceilings(
        &self,
        now_s: i64,
        needs: &Needs,
    ) -> Result<NodeState, ManagerError> {
        let earlier = self.history.limit_records()?;
        let ceilings_msat = earlier.values().filter(|record| record.is_in_use());
        let ceilings_msat = ceilings_msat.map(|record| (record.channel, record.ceiling_msat));
        self.node.set_ceilings(ceilings_msat.collect()).await;

        // A limit can be lowered or restored while the node is read.
        let mut state = self.node.state(now_s, needs).await?;
        let later = self.history.limit_records()?;

        let permanent_ids = self.node.permanent_ids();
        for channel in &mut state.channels {
            let key = record_key(&permanent_ids, channel.chan_id, &channel.channel_point);
            if let Some(record) = later.get(key) {
                let was_own =
                    earlier.get(key).filter(|old| old.ceiling_msat == record.ceiling_msat);
                for record in [record].into_iter().chain(was_own) {
                    show_ceiling(&mut channel.local_policy, record);
                }
            }
        }
        Ok(state)
    }

    pub(crate) async fn policy_at_ceiling(
        &self,
        chan_id: u64,
    ) -> Result<Option<Policy>, NodeError> {
        let Some(mut policy) = self.node.policy(chan_id).await? else { return Ok(None) };
        let records = self.history.limit_records().map_err(unreadable)?;
        if let Some(record) = records.values().find(|record| record.channel == chan_id) {
            show_ceiling(&mut policy, record);
        }
        Ok(Some(policy))
    }

    /// Sends a change. If it has another largest HTLC, that becomes the ceiling.
    pub(crate) async fn update_under_limit(
        &self,
        target: Target<'_>,
        intent: &Intent<'_>,
        update: &PolicyUpdate,
    ) -> Result<(), NodeError> {
        let permanent_ids = self.node.permanent_ids();
        let key = record_key(&permanent_ids, target.chan_id, target.point);
        let stored = self.history.limit_records().map_err(unreadable)?.remove(key);
        let new_ceiling_msat = u64::try_from(update.max_htlc_msat)
            .ok()
            .filter(|msat| *msat != 0 && *msat != intent.old.max_htlc_msat.unsigned_abs());

        let mut record = match (stored.clone(), new_ceiling_msat) {
            (Some(record), _) => record,
            // Without a record, a rule's limit would be taken for a forgotten step.
            (None, Some(msat)) if is_step(msat) => LimitRecord::new(target.chan_id, msat),
            (None, _) => return self.node.update(target, update).await,
        };

        // A node refuses a minimum above the limit.
        let keeps_step = record.is_lowered()
            && new_ceiling_msat.is_none_or(|msat| msat > record.announced_msat)
            && intent.new.min_htlc_msat.unsigned_abs() <= record.announced_msat;
        let sends_ceiling = !keeps_step && (record.is_lowered() || new_ceiling_msat.is_some());
        record.ceiling_msat = new_ceiling_msat.unwrap_or(record.ceiling_msat);
        if sends_ceiling {
            record.announced_msat = record.ceiling_msat;
        }

        // Zero keeps the limit in force.
        let max_htlc_msat = if sends_ceiling { record.ceiling_msat.into() } else { 0 };
        let result =
            self.node.update(target, &PolicyUpdate { max_htlc_msat, ..update.clone() }).await;

        let is_applied = matches!(result, Ok(()) | Err(NodeError::Adjusted(_)));
        let may_be_applied = is_applied || matches!(result, Err(NodeError::Unknown(_)));
        if let Some(stored) = stored.as_ref().filter(|stored| stored.is_lowered() && !is_applied) {
            record.announced_msat = stored.announced_msat;
        }
        if may_be_applied && stored.as_ref() != Some(&record) {
            let result = self.history.store_limit_record(key, &record, intent.at_s);
            result.map_err(|error| NodeError::Unknown(error.to_string()))?;
        }
        result
    }
}
