//! Reverts one fee change, which the operator selects by its id.
//!
//! Only a channel's newest change can be reverted, so that no later change is overwritten. Unless
//! they are edited, the fee rules then do not repeat the change for two weeks.

use crate::clock;
use debal_fees::Needs;
use debal_fees_manager::history::{Change, ChangeId, FeeHistory, Policy};
use debal_fees_manager::{Cycles, FeeManager, FeeNode, ManagerError, NO_OLD_POLICY, Outcome, Pace};
use debal_types::ChannelId;
use std::path::Path;

/// The maximum number of changes that are searched for the id.
const MAX_SEARCHED_CHANGES: u32 = 100_000;

#[derive(Debug, thiserror::Error)]
pub(crate) enum UndoError {
    /// The change does not exist, or is no longer in force.
    #[error("{0}")]
    NotOpen(String),
    /// The node or the history cannot be read.
    #[error(transparent)]
    Manager(#[from] ManagerError),
    /// The node has rejected the previous policy.
    #[error("the node rejected the previous fee: {0}")]
    Refused(String),
}

/// A channel whose last change was reverted, with the rate that it has again.
#[derive(Debug)]
pub(crate) struct Reverted {
    pub(crate) channel: ChannelId,
    pub(crate) fee_ppm: i64,
}

fn find(history: &FeeHistory, id: i64) -> Result<Change, UndoError> {
    let history_error = |error| UndoError::Manager(ManagerError::from(error));
    let all = history.confirmed_since(0, MAX_SEARCHED_CHANGES).map_err(history_error)?;
    let found = all.iter().find(|change| change.id == ChangeId(id));
    let change = found.ok_or_else(|| {
        UndoError::NotOpen(format!(
            "fee change {id} was not found; the dashboard lists the current changes"
        ))
    })?;

    let newest = history.confirmed(change.channel, 1).map_err(history_error)?;
    if newest.first().is_none_or(|newest| newest.id != change.id) {
        let text = format!("fee change {id} has been superseded by a later change");
        return Err(UndoError::NotOpen(text));
    }
    Ok(change.clone())
}

/// Restores the whole policy that a change has replaced.
pub(crate) async fn revert_change(
    node: &dyn FeeNode,
    cycles: Cycles,
    history: &Path,
    id: i64,
) -> Result<Reverted, UndoError> {
    let now_s = i64::try_from(clock::unix_ms() / 1_000).unwrap_or(i64::MAX);
    let history = FeeHistory::open(history).map_err(ManagerError::from)?;
    let change = find(&history, id)?;
    let old = change.old.ok_or_else(|| UndoError::NotOpen(NO_OLD_POLICY.to_owned()))?;

    let mut manager = FeeManager::new(node, history, Pace::MANUAL, cycles);
    // First resolve any earlier update whose response was lost. Otherwise the effect of this one
    // could be mistaken for its success.
    manager.recover(now_s).await?;
    let state = manager.snapshot(now_s, &Needs::default()).await?;
    let channel = state.channels.iter().find(|channel| channel.chan_id == change.channel);
    let channel = channel
        .ok_or_else(|| UndoError::NotOpen("the channel of that fee change is closed".to_owned()))?;

    // The history learns of another tool's change only at the next pass, so compare with the node's
    // current policy.
    if (Policy { disabled: change.new.disabled, ..channel.local_policy }) != change.new {
        let ppm = channel.local_policy.fee_ppm;
        let text =
            format!("the policy has since been changed elsewhere, and its rate is {ppm} ppm");
        return Err(UndoError::NotOpen(text));
    }

    let undone = manager.undo(&change, &channel.channel_point, "reverted by the operator", now_s);
    match undone.await?.outcome {
        Outcome::Changed | Outcome::Unchanged => {
            Ok(Reverted { channel: ChannelId(change.channel), fee_ppm: old.fee_ppm })
        }
        Outcome::Refused(why) | Outcome::NotInForce(why) | Outcome::Error(why) => {
            Err(UndoError::Refused(why))
        }
        other => Err(UndoError::Refused(format!("{other:?}"))),
    }
}
