//! Resolves pending changes by reading the channel back from the node. Nothing is sent.
//!
//! A node may show a change a moment late, so it is read several times before a change is
//! abandoned.

use crate::FeeManager;
use crate::error::{ManagerError, NodeError};
use crate::history::{Change, ChangeState, Policy};
use crate::policy::changed;
use debal_types::ChannelId;
use std::time::Duration;

/// The number of times that a channel is read before a change counts as not applied.
const READ_ATTEMPTS: u32 = 4;
const READ_INTERVAL: Duration = Duration::from_millis(500);
pub(crate) const STILL_OLD: &str = "the channel is still at its old policy";

/// The result of a change whose response was lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    /// The change was applied.
    InForce,
    /// The change was not applied, for this reason.
    NotInForce(&'static str),
}

impl FeeManager<'_> {
    /// Resolves every pending change, oldest first, and returns the results.
    ///
    /// # Errors
    /// [`ManagerError`] if the node does not respond. The remaining changes stay pending.
    pub async fn recover(&self, now_s: i64) -> Result<Vec<(Change, Found)>, ManagerError> {
        let mut resolved = Vec::new();
        if let (Some(owner), Some(key)) = (self.history.owner()?, self.node.key())
            && owner.pubkey != key
        {
            // The history belongs to another node, so the connected one would report each channel
            // as missing. The caller's next snapshot rejects the history, and names both nodes.
            return Ok(resolved);
        }

        for change in self.history.open_changes()? {
            let found = resolve(self, change.channel, change.old, &change.new).await?;
            let (state, reason) = match &found {
                Found::InForce => (ChangeState::Confirmed, None),
                Found::NotInForce(why) => (ChangeState::Abandoned, Some(*why)),
            };
            self.history.ended(change.id, state, now_s, reason)?;
            let channel = ChannelId(change.channel);
            tracing::info!(%channel, "unresolved fee change: {}", reason.unwrap_or("in force"));
            resolved.push((change, found));
        }
        Ok(resolved)
    }
}

/// Reads a channel back until it shows the new policy, or the attempts are used up. It is an error
/// only if the node is unavailable or denies access.
pub(crate) async fn resolve(
    manager: &FeeManager<'_>,
    chan_id: u64,
    old: Option<Policy>,
    new: &Policy,
) -> Result<Found, NodeError> {
    let mut result = Found::NotInForce("we have no policy on the channel");
    for read in 0..READ_ATTEMPTS {
        if read > 0 {
            tokio::time::sleep(READ_INTERVAL).await;
        }
        result = match manager.policy_at_ceiling(chan_id).await {
            Err(NodeError::Missing(_)) => {
                return Ok(Found::NotInForce("the channel no longer exists"));
            }
            Err(error) if error.ends_run() => return Err(error),
            // One channel's error must not block the others. The next reading shows its policy.
            Err(_) => Found::NotInForce("the node does not show the channel's policy"),
            Ok(None) => result,
            Ok(Some(policy)) => {
                // If the fees were to change, they alone decide, because a node also changes the
                // status by itself.
                let changes_fees = old.is_some_and(|old| changed(&old, new));
                let status_matches = policy.disabled == new.disabled || changes_fees;
                if !changed(&policy, new) && status_matches {
                    return Ok(Found::InForce);
                }
                match old.is_none_or(|old| changed(&policy, &old)) {
                    true => Found::NotInForce(
                        "the channel has neither the old nor the new policy; it was changed \
                         outside DEBAL",
                    ),
                    false => Found::NotInForce(STILL_OLD),
                }
            }
        };
    }
    Ok(result)
}
