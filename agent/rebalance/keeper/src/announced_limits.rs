//! The facts of a pass that decide how a channel's announced limit rounds, and when it first falls.

use crate::pass::OwnRecords;
use crate::survey::Survey;
use debal_fees::announced::{Reason, Rounding};
use debal_liquidity::capacity::{Access, Direction};

/// The cause of the side to which a limit is rounded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RoundingCause {
    /// No pass has read the node's own payments yet.
    #[default]
    Unknown,
    /// The node enforces a limit on its own payments too, and its role says that it has some.
    PayingRole,
    /// The node has no role, and has made a payment.
    OwnPayments,
    /// Payments to the peer have no other route, so a lower limit would fail some that fit.
    OnlyRoute,
    /// The node makes no payments of its own.
    Router,
}

impl RoundingCause {
    /// The direction that this cause calls for.
    #[must_use]
    pub const fn rounding(self) -> Rounding {
        if matches!(self, Self::Router) { Rounding::Down } else { Rounding::Up }
    }
}

impl std::fmt::Display for RoundingCause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Unknown => "rounds up until the node's own payments have been read",
            Self::PayingRole => "rounds up, because by policy.role the node pays",
            Self::OwnPayments => "rounds up, because the node has paid and has no policy.role",
            Self::OnlyRoute => "rounds up, because the peer has no other public channel",
            Self::Router => "rounds down, because the node makes no payments",
        })
    }
}

/// The state of the evidence that a lowered limit would hide.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Evidence {
    #[default]
    Unread,
    /// The demand is established, or does not decide the channel's rebalancing.
    Sufficient,
    /// The channel has sold, and only failed forwards can still establish its demand.
    Incomplete,
    /// The channel had sold nothing while it had this balance.
    NoSale { local_sat: u64 },
}

/// A channel's facts, as of one pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitBasis {
    /// Why the channel's limit is rounded up or down.
    pub rounding: RoundingCause,
    evidence: Evidence,
}

impl LimitBasis {
    /// The reason for which the limit must not fall from the ceiling yet.
    #[must_use]
    pub const fn withheld(&self, theta_sat: u64) -> Option<Reason> {
        match self.evidence {
            Evidence::Sufficient => None,
            Evidence::Incomplete => Some(Reason::AwaitsDemand),
            Evidence::NoSale { local_sat } if local_sat < theta_sat => None,
            // A sale that this pass has not seen may have depleted the channel.
            Evidence::NoSale { .. } | Evidence::Unread => Some(Reason::AwaitsPass),
        }
    }
}

impl Survey<'_> {
    pub(crate) fn limit_basis(&self, access: &Access, records: &OwnRecords) -> LimitBasis {
        let has_paid = self.demand().own.sent.payments > 0 || records.uncounted_sent_sat > 0;
        let rounding = match self.policy.role {
            Some(role) if role.includes(Direction::Send) => RoundingCause::PayingRole,
            None if has_paid => RoundingCause::OwnPayments,
            None if records.is_pending || records.is_unread => RoundingCause::Unknown,
            _ if access.onward_sat == 0 => RoundingCause::OnlyRoute,
            _ => RoundingCause::Router,
        };

        let channel = &access.channel;
        let is_refilled_anyway =
            self.policy.effects(&channel.peer).serves_requests || self.has_target(channel);
        let evidence = if is_refilled_anyway || self.has_established_demand(channel.id) {
            Evidence::Sufficient
        } else if self.settled_sat(channel.id) > 0 {
            Evidence::Incomplete
        } else {
            let local_sat = channel.local_sat.saturating_add(access.pending_sat.send);
            Evidence::NoSale { local_sat }
        };
        LimitBasis { rounding, evidence }
    }
}
