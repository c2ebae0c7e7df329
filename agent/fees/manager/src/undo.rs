//! Finds the changes that have lost revenue, and restores the whole policy before a change.
//!
//! A change is reverted at most once, and only while it is the latest of its channel, so that no
//! later change is lost.

use crate::apply::Outcome;
use crate::effects::{CHANGES_MAX, above_reserve, baseline_from_s, changed_s, node_past};
use crate::error::ManagerError;
use crate::history::{Change, ChangeId, Intent, Origin, Policy};
use crate::policy::restoring;
use crate::{FeeManager, Target};
use debal_fees::Status;
use debal_fees::announced::is_marked;
use debal_fees::learn::DAY_S;
use debal_fees::learn::guard::{self, NodePast, Verdict, Watch};
use debal_fees::learn::span::Span;
use serde::Serialize;
use std::collections::BTreeSet;

/// Older changes are no longer evaluated.
const MAX_AGE_S: i64 = 28 * DAY_S;

/// The reason why a change that restored a channel to the graph cannot be reverted.
pub const NO_OLD_POLICY: &str =
    "the node's graph did not have the channel, so its earlier policy is unknown";

/// A change that was tested for a loss of revenue.
#[derive(Debug, Clone, Serialize)]
pub struct Candidate {
    /// The change.
    pub change: Change,
    /// The result of that test, which says whether to revert the change.
    pub verdict: Verdict,
}

/// The result of reverting a change.
#[derive(Debug, Clone, Serialize)]
pub struct Undone {
    /// The change.
    pub change: ChangeId,
    /// The change's channel.
    pub chan_id: u64,
    /// The result.
    #[serde(flatten)]
    pub outcome: Outcome,
}

/// Whether a change has replaced a limit that an agent had lowered, so that a rollback has only the
/// channel's maximum to return to.
pub fn hides_old_limit(change: &Change) -> bool {
    change.old.is_some_and(|old| {
        old.max_htlc_msat != change.new.max_htlc_msat && is_marked(old.max_htlc_msat.unsigned_abs())
    })
}

impl FeeManager<'_> {
    /// Evaluates each of our recent changes that is the latest of its channel. `watch_of` gives a
    /// channel's parameters, or `None` to skip it. The node's forwards are read once for all
    /// changes.
    pub fn judge(
        &self,
        watch_of: impl Fn(u64) -> Option<Watch>,
        now_s: i64,
    ) -> Result<Vec<Candidate>, ManagerError> {
        let since_s = now_s.saturating_sub(MAX_AGE_S);
        let mut seen = BTreeSet::new();
        let mut due = Vec::new();
        for change in self.history.confirmed_since(since_s, CHANGES_MAX)? {
            // The newest of a channel comes first.
            if !seen.insert(change.channel) {
                continue;
            }
            let Some(watch) = watch_of(change.channel) else { continue };
            let ours = matches!(change.origin, Origin::Rules | Origin::Learning);
            if ours && change.old.is_some() && !self.history.is_undone(change.id)? {
                due.push((change, watch));
            }
        }

        let baselines_s = due.iter().map(|(change, watch)| baseline_from_s(change, watch));
        let Some(from_s) = baselines_s.min() else { return Ok(Vec::new()) };
        let span = Span { from_s, to_s: now_s };
        // `reserves_msat` has an entry for each open channel. It is empty before the first
        // snapshot, when no channel is known to have closed.
        let is_open =
            |channel| self.reserves_msat.is_empty() || self.reserves_msat.contains_key(&channel);
        let node = node_past(&self.history, span, is_open)?;
        due.into_iter()
            .map(|(change, watch)| {
                let verdict = self.verdict(&watch, &change, &node, span)?;
                Ok(Candidate { change, verdict })
            })
            .collect()
    }

    fn verdict(
        &self,
        watch: &Watch,
        change: &Change,
        node: &NodePast,
        span: Span,
    ) -> Result<Verdict, ManagerError> {
        let channel = change.channel;
        let at_s = changed_s(change);
        let before = self.history.confirmed(channel, 2)?;
        let old_since_s = before.get(1).and_then(|before| before.ended_s);
        // Without an earlier change the old policy is as old as the recorded forwards.
        let old_since_s = old_since_s.or(node.first_s()).unwrap_or(at_s);

        let samples = self.history.samples(channel, span)?;
        let watch = above_reserve(watch, self.reserves_msat.get(&channel).copied().unwrap_or(0));
        let change = guard::Change { channel, at_s, old_since_s, samples: &samples };
        Ok(change.judge(&watch, node, span.to_s))
    }

    /// The policy before a change, within the limits that the node has now.
    pub(crate) fn restored(&self, change: &Change) -> Option<Policy> {
        let old = change.old?;
        let cap = self
            .htlc_caps_msat
            .get(&change.channel)
            .filter(|cap| **cap > 0)
            .copied()
            .unwrap_or(i64::MAX);
        // If the old limit was one that an agent had lowered, the operator's own is unknown. Use
        // the most that the channel can carry.
        let max_htlc_msat = match old.max_htlc_msat {
            _ if hides_old_limit(change) && cap < i64::MAX => cap,
            msat => msat.min(cap),
        };
        Some(Policy {
            time_lock_delta: old.time_lock_delta.max(self.min_time_lock_delta),
            max_htlc_msat,
            ..old
        })
    }

    /// Reverts a change, by restoring the whole policy before it.
    ///
    /// # Errors
    /// [`ManagerError`] if the node or the history fails. A rollback that is still pending is
    /// resolved by the next run.
    pub async fn undo(
        &self,
        change: &Change,
        point: &str,
        reason: &str,
        now_s: i64,
    ) -> Result<Undone, ManagerError> {
        let undone = |outcome| Undone { change: change.id, chan_id: change.channel, outcome };
        let Some(old) = self.restored(change) else {
            return Ok(undone(Outcome::Error(NO_OLD_POLICY.to_owned())));
        };

        let intent = Intent {
            run: None,
            channel: change.channel,
            origin: Origin::Rollback,
            at_s: now_s,
            reason: Some(reason),
            undoes: Some(change.id),
            rules_digest: &change.rules_digest,
            old: Some(change.new),
            new: old,
        };

        let id = self.history.decide(&intent)?;
        self.history.sent(id)?;

        let target = Target::new(change.channel, point);
        let status = if old.disabled { Status::Disable } else { Status::Enable };
        let status = (old.disabled != change.new.disabled).then_some(status);
        let response =
            self.send_change(target, &intent, Some(&restoring(&old, &change.new)), status).await;
        self.complete_change(id, &intent, response).await.map(undone)
    }
}
