//! One of our channels as everything but its settlement sees it.
//!
//! Offers, consents, prices and status read this and nothing else, so none of them may depend on
//! how a channel's states come about.

use super::ForwardPolicy;
use crate::amount::Msat;
use crate::ids::ChannelId;
use crate::summary::offer::ChannelBalance;
use debal_crypto::NodeId;

/// The channel, now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChannelView {
    /// The channel.
    pub channel: ChannelId,
    /// The other end.
    pub peer: NodeId,
    /// Total.
    pub capacity_msat: Msat,
    /// Our free balance.
    pub local_msat: Msat,
    /// The peer's free balance.
    pub remote_msat: Msat,
    /// What could leave now, if nothing were promised yet.
    pub can_send_msat: Msat,
    /// What could arrive now.
    pub can_receive_msat: Msat,
    /// It takes no new work: its peer broke the rules.
    pub frozen: bool,
    /// The peer is there.
    pub up: bool,
    /// Our forwarding policy.
    pub policy: ForwardPolicy,
}

impl ChannelView {
    /// Whether something new can begin on it now.
    #[must_use]
    pub const fn usable(&self) -> bool {
        self.up && !self.frozen
    }

    /// How it stands with `reserved` promised already.
    #[must_use]
    pub fn standing(&self, reserved: Msat) -> ChannelBalance {
        ChannelBalance {
            capacity_msat: self.capacity_msat,
            local_msat: self.local_msat.minus_or_zero(reserved),
            can_send_msat: self.can_send_msat.minus_or_zero(reserved),
            can_receive_msat: self.can_receive_msat,
        }
    }
}
