//! The methods of [`Daemon`] that change its group membership, pause it, or start a rebalance.

use super::{ChannelId, Daemon, Error, Group, Invitation, Status};
use crate::liquidity::manual::Order;
use std::time::Duration;

/// The result of [`Daemon::rebalance`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rebalanced {
    /// The amount that arrived, which may be less than was ordered, or zero.
    pub moved_sat: u64,
    /// The routing fees.
    pub fee_msat: u64,
    /// Why the rest of the amount was not moved.
    pub shortfall_reason: Option<String>,
}

/// The result of [`Daemon::promote`] or [`Daemon::remove`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Vote {
    /// The roster has changed.
    Passed,
    /// More voters must agree.
    #[non_exhaustive]
    Pending {
        /// The votes so far, including this node's.
        votes: usize,
        /// The votes that it takes.
        majority: usize,
    },
}

impl Daemon {
    /// Creates a group with this node as its founder.
    ///
    /// # Errors
    /// [`Error::Refused`] if the node is in a group already, or its macaroon lacks a permission.
    pub async fn create_group(&self, name: &str) -> Result<(), Error> {
        let epoch_ms =
            self.epoch_length.map(|length| u64::try_from(length.as_millis()).unwrap_or(u64::MAX));
        self.group.create(None, name, epoch_ms).await?;
        Ok(())
    }

    /// Issues an invitation that admits one node. Anyone with it can join, so send
    /// [`Invitation::encode`] privately; the other side parses that text.
    ///
    /// # Errors
    /// [`Error::Refused`] if this node is not a voter of a group, or is in several: see
    /// [`Daemon::group`].
    pub async fn invite(&self, valid_for: Duration) -> Result<Invitation, Error> {
        Group::only(self).invite(valid_for).await
    }

    /// Joins a group, and returns when this node is on its roster. Like
    /// [`Daemon::create_group`], it saves the mode `suggest` in the configuration file if no mode
    /// is set. Without a file, the node only observes unless [`super::Builder::mode`] was called.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the inviter does not respond; [`Error::Refused`] if it declines.
    pub async fn join(&self, invitation: Invitation) -> Result<(), Error> {
        self.group.join(None, invitation).await?;
        Ok(())
    }

    /// Votes to make a guest a voter, which can lead and invite. `member` is its node key or alias.
    ///
    /// # Errors
    /// This node is not a voter, or `member` does not name exactly one other member.
    /// [`Error::Refused`] also if that is a voter already: some guests are promoted automatically.
    pub async fn promote(&self, member: &str) -> Result<Vote, Error> {
        Group::only(self).promote(member).await
    }

    /// Votes to remove a member from the group. `member` is its node key or alias.
    ///
    /// # Errors
    /// This node is not a voter, or `member` does not name exactly one other member.
    pub async fn remove(&self, member: &str) -> Result<Vote, Error> {
        Group::only(self).remove(member).await
    }

    /// Lets a member borrow free of charge. `member` is its node key or alias.
    ///
    /// # Errors
    /// The goal is not [`super::Goal::Balance`], or `member` does not name exactly one member.
    pub async fn trust(&self, member: &str) -> Result<(), Error> {
        let revoke = false;
        self.set_trust(member, revoke).await
    }

    /// Ends the effect of [`Daemon::trust`] at once and in all groups, except for cycles that are
    /// under way.
    ///
    /// # Errors
    /// Those of [`Daemon::trust`].
    pub async fn revoke_trust(&self, member: &str) -> Result<(), Error> {
        let revoke = true;
        self.set_trust(member, revoke).await
    }

    async fn set_trust(&self, member: &str, revoke: bool) -> Result<(), Error> {
        self.api.cycles.set_trust(None, Some(member.to_owned()), revoke)?;
        Ok(())
    }

    /// Settles rebates with the members that are online, and leaves the group.
    ///
    /// # Errors
    /// [`Error::Refused`] outside a group, or in several: see [`Daemon::group`].
    pub async fn leave_group(&self) -> Result<(), Error> {
        Group::only(self).leave().await
    }

    /// Starts no automatic rebalance and no cycle until [`Daemon::resume`], also after a restart.
    /// The fee rules pause too, but [`Daemon::rebalance`] still works.
    ///
    /// # Errors
    /// The pause cannot be stored. It then lasts until the daemon stops.
    pub fn pause(&self) -> Result<(), Error> {
        Ok(self.api.set_paused(true)?)
    }

    /// Ends a pause.
    ///
    /// # Errors
    /// The stored pause cannot be removed, and stays in force.
    pub fn resume(&self) -> Result<(), Error> {
        Ok(self.api.set_paused(false)?)
    }

    /// Starts a pass of the liquidity manager now, instead of at its next interval. The pass reads
    /// the node, and rebalances the channels that need it, as far as the mode and the budget allow.
    ///
    /// Returns once the pass's circular payments have ended. In a group, needs first wait for the
    /// leader's next plan. [`super::ChannelStatus::explanation`] has the decision for each channel.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the node does not respond.
    #[doc(alias = "handle_rebalancing_request")]
    pub async fn request_rebalance(&self) -> Result<Status, Error> {
        self.api.manager.run_round().await?;
        Ok(self.status())
    }

    /// Moves up to `amount_sat` into the channel `to` with circular payments, in any mode. Without
    /// `from`, any channel with local balance to spare is a source. The fees count against the
    /// budget.
    ///
    /// # Errors
    /// [`Error::InvalidInput`] for an unknown channel; [`Error::Unavailable`] while another
    /// rebalance is under way. Finding no route is not an error.
    #[doc(alias = "execute_rebalancing")]
    pub async fn rebalance(
        &self,
        from: Option<ChannelId>,
        to: ChannelId,
        amount_sat: u64,
        max_fee_ppm: u32,
    ) -> Result<Rebalanced, Error> {
        let to = to.to_string();
        let order = Order {
            from: from.map(|id| id.to_string()),
            to: to.clone(),
            amount_sat,
            max_ppm: max_fee_ppm.into(),
            dry_run: false,
        };
        let report = self.api.manager.manual().order(order).await?.report;
        let target = report.channels.into_iter().find(|row| row.channel == to);
        Ok(Rebalanced {
            moved_sat: report.moved_sat,
            fee_msat: report.fee_msat,
            shortfall_reason: target.and_then(|row| row.reason).map(|reason| reason.text),
        })
    }
}
