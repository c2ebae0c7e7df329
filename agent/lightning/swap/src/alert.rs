//! Losses and risks that the operator is notified of, and the peers banned from new swaps.

use crate::error::Result;
use crate::swap::Swap;
use crate::swapper::Swapper;
use debal_htlc::LightningKey;
use debal_protocol::htlc::Height;
use debal_protocol::{ChannelId, LockHash};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The cause of an alert. The order of variants is the journal's format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AlertCause {
    /// The node has no record of our payment, which may have succeeded.
    PaymentMissing,
    /// We have paid, and the sweep is unconfirmed a day before the timeout.
    SweepUnconfirmed,
    /// Loss: we paid, and the buyer took the on-chain funds back.
    RefundedAfterPayment,
    /// Possible loss: the payment's record is missing, and the preimage never arrived.
    PreimageLost,
    /// Loss: we paid, and a reorganization removed the funding.
    FundingReversed,
    /// Loss: the seller swept the on-chain funds, and its payment was failed back.
    SweptWithoutPayment,
    /// The buyer took its funds back, and the payment was probably never sent.
    PaymentUnverified,
}

impl AlertCause {
    /// Whether the amount is gone, so that the peer should be banned.
    #[must_use]
    pub const fn is_loss(self) -> bool {
        !matches!(self, Self::PaymentMissing | Self::SweepUnconfirmed | Self::PaymentUnverified)
    }
}

/// A swap that needs the operator's attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Alert {
    /// The swap's payment hash.
    pub hash: LockHash,
    /// The other party.
    pub peer: LightningKey,
    /// The channel of the swap.
    pub channel: ChannelId,
    /// The amount lost or at risk.
    pub amount_sat: u64,
    /// The cause.
    pub cause: AlertCause,
    timeout: Height,
}

impl Alert {
    pub(crate) fn of(swap: &Swap) -> Option<Self> {
        let (terms, cause) = (swap.terms(), swap.progress.alert?);
        let (hash, channel, amount_sat) = (terms.hash, terms.channel, terms.amount_sat);
        Some(Self { hash, peer: swap.peer, channel, amount_sat, cause, timeout: terms.timeout() })
    }
}

impl fmt::Display for Alert {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { hash, channel, amount_sat, timeout, .. } = self;
        write!(f, "Swap of {amount_sat} sat with {} on {channel}: ", self.peer.short())?;
        match self.cause {
            AlertCause::PaymentMissing => write!(
                f,
                "the node has no record of payment {hash}. If it succeeded and was deleted, get \
                 its preimage from the peer or a backup and run `debal swaps recover --preimage` \
                 before block {timeout}."
            ),
            AlertCause::SweepUnconfirmed => write!(
                f,
                "the sweep has not confirmed, and from block {timeout} the buyer can claim a \
                 refund. Check that the node can broadcast transactions."
            ),
            AlertCause::RefundedAfterPayment => {
                f.write_str("lost. The buyer was paid and also claimed the on-chain refund.")
            }
            AlertCause::PreimageLost => write!(
                f,
                "lost if payment {hash} succeeded. Its record was deleted from the node, and the \
                 buyer did not send the preimage."
            ),
            AlertCause::PaymentUnverified => write!(
                f,
                "rolled back. The agent was interrupted while paying, and the node has no record \
                 of payment {hash}. Nothing is lost unless it succeeded and was deleted."
            ),
            AlertCause::FundingReversed => {
                f.write_str("lost. A reorganization removed the funding after we had paid.")
            }
            AlertCause::SweptWithoutPayment => f.write_str(
                "lost. The seller swept the on-chain funds, but its payment was failed back.",
            ),
        }
    }
}

impl Swapper {
    /// Alerts that have not been acknowledged. They survive a restart.
    #[must_use]
    pub fn alerts(&self) -> Vec<Alert> {
        self.book.all().filter(|swap| !swap.progress.acknowledged).filter_map(Alert::of).collect()
    }

    /// Takes a swap's alert off the list. Until then, a loss bans the peer by itself.
    ///
    /// # Errors
    /// The journal failed.
    pub fn acknowledge(&mut self, hash: LockHash) -> Result<()> {
        match self.book.get(hash).filter(|swap| swap.progress.alert.is_some()) {
            Some(swap) => self.book.record(swap.with(|progress| progress.acknowledged = true)),
            None => Ok(()),
        }
    }

    /// Replaces the peers with which no new swap begins. Open swaps are finished regardless.
    pub fn set_banned(&mut self, peers: impl IntoIterator<Item = LightningKey>) {
        self.banned = peers.into_iter().collect();
    }

    pub(crate) fn is_banned(&self, peer: LightningKey) -> bool {
        self.banned.contains(&peer)
            || self.alerts().iter().any(|alert| alert.peer == peer && alert.cause.is_loss())
    }
}
