//! Changes whose end is not known: the node is asked, nothing is sent.
//!
//! A node may show a change a moment late, so it is asked more than once before a change is given
//! up. It must never send anything.

use crate::FeeManager;
use crate::error::{ManagerError, NodeError};
use crate::history::{Change, ChangeState, Policy};
use crate::policy::changed;
use std::time::Duration;

/// How often a channel is read back before a change counts as not in force.
const READS: u32 = 4;
/// Between two reads.
const PAUSE: Duration = Duration::from_millis(500);

/// What became of a change whose answer was lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    /// It is in force.
    InForce,
    /// It is not; why, for people.
    NotInForce(&'static str),
}

impl FeeManager<'_> {
    /// Resolves every open change, oldest first; returns what was found.
    ///
    /// # Errors
    /// [`ManagerError`] if the node does not answer: the rest stays open.
    pub async fn recover(&self, now_s: i64) -> Result<Vec<(Change, Found)>, ManagerError> {
        let mut resolved = Vec::new();
        if let (Some(owner), Some(key)) = (self.history.owner()?, self.node.key())
            && owner.pubkey != key
        {
            // To another node each of these channels is gone. The look that follows refuses the
            // history with both names.
            return Ok(resolved);
        }
        for change in self.history.open_changes()? {
            let found = resolve(self, change.channel, &change.old, &change.new).await?;
            let (state, reason) = match &found {
                Found::InForce => (ChangeState::Confirmed, None),
                Found::NotInForce(why) => (ChangeState::Abandoned, Some(*why)),
            };
            self.history.ended(change.id, state, now_s, reason)?;
            let channel = debal_fees::scid::show(change.channel);
            tracing::info!(%channel, "unresolved fee change: {}", reason.unwrap_or("in force"));
            resolved.push((change, found));
        }
        Ok(resolved)
    }
}

/// Reads a channel back until it shows the new policy, or long enough. Only a node that is away is
/// an error.
pub(crate) async fn resolve(
    manager: &FeeManager<'_>,
    chan_id: u64,
    old: &Policy,
    new: &Policy,
) -> Result<Found, NodeError> {
    let mut seen = Found::NotInForce("we have no policy on the channel");
    for read in 0..READS {
        if read > 0 {
            tokio::time::sleep(PAUSE).await;
        }
        seen = match manager.policy_at_ceiling(chan_id).await {
            Err(NodeError::Missing(_)) => {
                return Ok(Found::NotInForce("the channel no longer exists"));
            }
            Err(error) if error.ends_run() => return Err(error),
            // What is wrong with one channel holds up no other; the next look at it shows the rest.
            Err(_) => Found::NotInForce("the node does not show the channel's policy"),
            Ok(None) => seen,
            Ok(Some(policy)) => {
                // The fees tell, where they were to change: a node turns the switch by itself too.
                let switched = policy.disabled == new.disabled || changed(old, new);
                if !changed(&policy, new) && switched {
                    return Ok(Found::InForce);
                }
                match changed(&policy, old) {
                    true => Found::NotInForce(
                        "the channel has neither the old nor the new policy; it was changed \
                         outside DEBAL",
                    ),
                    false => Found::NotInForce("the channel is still at its old policy"),
                }
            }
        };
    }
    Ok(seen)
}
