//! Automatic rollback within a pass, for channels whose rules set `enable_auto_rollback`.
//!
//! The rules' own changes are sent before any rollback. If one of them changes a channel again, the
//! earlier change is superseded, and is not reverted.

use crate::approval::AWAITING_APPROVAL;
use crate::error::ManagerError;
use crate::history::Change;
use crate::policy::changed;
use crate::{ChannelRun, FeeManager, Outcome, Pass, Proposal};
use debal_fees::learn::guard::{Verdict, Watch};
use std::collections::BTreeMap;

/// A change that has reduced its channel's revenue.
#[derive(Debug)]
pub(crate) struct Loss {
    change: Change,
    /// The loss, as a share of the expected revenue.
    lost_share: f64,
}

/// A change that is to be reverted.
#[derive(Debug)]
pub(crate) struct Rollback {
    change: Change,
    /// The reverting change, in the form in which changes are approved and reported.
    run: ChannelRun,
}

impl FeeManager<'_> {
    /// The recent changes after which revenue has fallen by more than chance explains. No threshold
    /// is applied yet, because each channel's is known only once the rules have run.
    pub(crate) fn read_losses(&self, now_s: i64) -> Result<Vec<Loss>, ManagerError> {
        let any_loss = Watch { threshold: 0.0, ..Watch::default() };
        let candidates = self.judge(|_| Some(any_loss), now_s)?;
        let losses = candidates.into_iter().filter_map(|candidate| {
            let Verdict::RollBack(figures) = candidate.verdict else { return None };
            Some(Loss { change: candidate.change, lost_share: figures.drop })
        });
        Ok(losses.collect())
    }

    pub(crate) fn due_rollbacks(&self, channels: &[ChannelRun], losses: &[Loss]) -> Vec<Rollback> {
        // A channel can have only one proposal in the approval queue, so one that already waits for
        // approval gets no rollback.
        let watched: BTreeMap<u64, &ChannelRun> = channels
            .iter()
            .filter(|run| run.safety.enable_auto_rollback && !run.waits_for_approval())
            .map(|run| (run.chan_id, run))
            .collect();

        let due = losses.iter().filter_map(|Loss { change, lost_share }| {
            let mut run = ChannelRun::clone(watched.get(&change.channel)?);
            if *lost_share < run.safety.rollback_threshold {
                return None;
            }

            run.old = Some(change.new);
            run.new = self.restored(change)?;
            run.notes = vec![format!("revenue fell by {:.0} %", 100.0 * lost_share)];
            run.outcome = if self.may_roll_back(&run) {
                Outcome::WouldChange
            } else {
                Outcome::HeldBack(AWAITING_APPROVAL.to_owned())
            };
            Some(Rollback { change: change.clone(), run })
        });
        due.collect()
    }

    /// Whether a rollback needs no approval or has one. An approval of other values in the same
    /// direction is not enough.
    fn may_roll_back(&self, run: &ChannelRun) -> bool {
        let covers = |proposal: &Proposal| proposal.fits(run) && !changed(&proposal.new, &run.new);
        self.approved.as_ref().is_none_or(|approved| approved.iter().any(covers))
    }

    pub(crate) async fn roll_back(&self, pass: &mut Pass, due: Vec<Rollback>, now_s: i64) {
        for Rollback { change, mut run } in due {
            let newest = self.history.confirmed(change.channel, 1);
            let is_newest = |newest: Vec<Change>| newest.iter().any(|one| one.id == change.id);
            match newest.map(is_newest) {
                Ok(true) => {}
                // This pass has changed the channel again.
                Ok(false) => continue,
                Err(error) => pass.rollback_error = Some(error.into()),
            }

            let has_ended = pass.applied.stopped.is_some() || pass.rollback_error.is_some();
            if has_ended || self.is_stop_requested() {
                run.outcome = Outcome::NotReached;
            } else if run.outcome == Outcome::WouldChange && !pass.applied.dry_run {
                let undone = self.undo(&change, &run.point, &run.notes.concat(), now_s).await;
                run.outcome =
                    undone.as_ref().map_or(Outcome::NotReached, |one| one.outcome.clone());
                pass.rollback_error = undone.err();
            }
            pass.rollbacks.push(run);
        }
    }
}
