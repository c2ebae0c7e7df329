//! The facts of a pass that decide how a channel's announced limit rounds, and whether it may fall.

use crate::manager::pass::OwnRecords;
use crate::manager::survey::Survey;
use debal_fees::announced::{Reason, Rounding};
use debal_liquidity::ChannelState;
use debal_liquidity::capacity::{Access, Direction, Role};

/// The cause of the side to which a limit is rounded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RoundingCause {
    /// No pass has read the node's own payments yet. A limit then only rises.
    #[default]
    Unread,
    /// The node has no role, and does not show all the payments that it tries.
    Unknown,
    /// The node enforces a limit on its own payments too, and its role says that it has some.
    PayingRole,
    /// The node has no role, and has made a payment.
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

/// A channel's facts, as of one pass.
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
    /// The facts of a channel that no pass has judged.
    pub(crate) fn unread(role: Option<Role>) -> Self {
        let rounding =
            if is_paying(role) { RoundingCause::PayingRole } else { RoundingCause::Unread };
        Self { rounding, withheld: Some(Reason::AwaitsPass), has_parallel: false }
    }

    /// The facts on Core Lightning, which keeps no record of a payment that found no route.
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

    /// Whether demand decides the channel's rebalancing, and does not justify the smallest one. A
    /// lowered limit would then keep away the customers whose failures could justify it.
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
