//! Decides, from the last pass, whether a channel's announced limit is rounded up or down to a
//! step, and whether it may be lowered at all.
//!
//! The node's role is the setting `policy.role`, which says among other things whether the node
//! makes payments of its own.

use crate::manager::pass::OwnRecords;
use crate::manager::survey::Survey;
use debal_fees::announced::{Reason, Rounding};
use debal_liquidity::ChannelState;
use debal_liquidity::capacity::{Access, Direction, Role};

/// The reason that a limit is rounded up or down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RoundingCause {
    /// No pass has read the node's own payments yet. A limit then only rises.
    #[default]
    Unread,
    /// No role is set, and the node's records cannot rule out that it makes payments.
    Unknown,
    /// The role says that the node makes payments. The node applies the limit to those too, so a
    /// lower limit could block them.
    PayingRole,
    /// No role is set, and the node has made a payment.
    OwnPayments,
    /// Payments to the peer have no other route, so a lower limit would fail some that fit.
    OnlyRoute,
    /// Core Lightning moves a forward to the peer's fullest channel, and applies its limit.
    ParallelChannels,
    /// The node makes no payments of its own.
    Router,
}

impl RoundingCause {
    /// The direction that this cause calls for.
    #[must_use]
    pub const fn rounding(self) -> Rounding {
        if matches!(self, Self::Router | Self::Unread) { Rounding::Down } else { Rounding::Up }
    }
}

impl std::fmt::Display for RoundingCause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Unread => "only rises until the node's own payments have been read",
            Self::Unknown => "rounds up, because the node may pay and has no policy.role",
            Self::ParallelChannels => "rounds up, because it also binds the peer's other channels",
            Self::PayingRole => "rounds up, because by policy.role the node pays",
            Self::OwnPayments => "rounds up, because the node has paid and has no policy.role",
            Self::OnlyRoute => "rounds up, because the peer has no other public channel",
            Self::Router => "rounds down, because the node makes no payments",
        })
    }
}

/// The last pass's conclusions about one channel's announced limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitBasis {
    /// The reason that the channel's limit is rounded up or down.
    pub rounding: RoundingCause,
    /// The reason for which the limit must not fall.
    pub withheld: Option<Reason>,
    has_parallel: bool,
}

fn is_paying(role: Option<Role>) -> bool {
    role.is_some_and(|role| role.includes(Direction::Send))
}

impl LimitBasis {
    /// The conclusions for a channel that no pass has examined yet. Its limit must not fall.
    pub(crate) fn unread(role: Option<Role>) -> Self {
        let rounding =
            if is_paying(role) { RoundingCause::PayingRole } else { RoundingCause::Unread };
        Self { rounding, withheld: Some(Reason::AwaitsPass), has_parallel: false }
    }

    /// Adjusts the conclusions for Core Lightning. It keeps no record of a payment that found no
    /// route, so only the role can rule out that the node pays.
    #[must_use]
    pub fn on_core_lightning(self, role: Option<Role>) -> Self {
        let rounding = match self.rounding {
            RoundingCause::Router if role.is_none() => RoundingCause::Unknown,
            RoundingCause::Router if self.has_parallel => RoundingCause::ParallelChannels,
            cause => cause,
        };
        Self { rounding, ..self }
    }
}

impl Survey<'_> {
    pub(crate) fn limit_basis(&self, access: &Access, records: &OwnRecords) -> LimitBasis {
        let role = self.policy.role;
        if records.is_pending {
            return LimitBasis::unread(role);
        }

        let rounding = match role {
            _ if is_paying(role) => RoundingCause::PayingRole,
            None if records.has_paid => RoundingCause::OwnPayments,
            None if records.is_unread => RoundingCause::Unknown,
            _ if access.onward_sat == 0 => RoundingCause::OnlyRoute,
            _ => RoundingCause::Router,
        };

        let channel = &access.channel;
        let mut with_peer = self.listed_with(channel.peer);
        LimitBasis {
            rounding,
            withheld: self.lacks_demand(channel).then_some(Reason::AwaitsDemand),
            has_parallel: with_peer.nth(1).is_some(),
        }
    }

    /// Whether the channel is rebalanced only according to its observed demand, and that demand is
    /// too low to justify even the smallest rebalance. A lowered limit would then keep away the
    /// customers whose failed payments could show more demand.
    fn lacks_demand(&self, channel: &ChannelState) -> bool {
        if self.policy.effects(&channel.peer).serves_requests || self.has_target(channel) {
            return false;
        }

        // A limit falls only below theta, so a fuller channel is judged as if it had drained.
        let stock_sat =
            channel.local_sat.min(self.policy.thresholds.theta_sat(channel.capacity_sat));
        let unserved_sat = self.expected_outflow_sat(channel.id).saturating_sub(stock_sat);
        !self.has_established_demand(channel.id) || unserved_sat < self.policy.min_payment_sat()
    }
}
