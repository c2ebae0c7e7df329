//! Interprets a failed HTLC, for the node's own payments and for a group's cycles.
//!
//! | failure | on our first hop | on a remote hop | on our last hop |
//! | --- | --- | --- | --- |
//! | `temporary_channel_failure` | `AmountRefused` | `Liquidity` | `AmountRefused` |
//! | wrong fee, CLTV or minimum, with a channel update | `Policy` | `Policy` | `Policy` |
//! | the same with no update; offline, disabled or closed | `Unusable` | `Unusable` | `Unusable` |
//! | any other code | `Unusable` | `Unusable` | `RouteRefused` |
//!
//! The cells are variants of `Finding`. A failure whose origin is unknown is `Unattributed`. If our
//! own node rejects the HTLC as its recipient, the last hop is `Unusable`.

use super::node::FailureReason;
use crate::search::graph::Policy;

/// lnd's code for a failure that cannot be decrypted. The Core Lightning client uses it too.
const UNREADABLE: &str = "UNREADABLE_FAILURE";

/// The conclusion that can be drawn from a failed HTLC. A `hop` is an index into the route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Finding {
    /// A remote channel lacks the balance.
    Liquidity { hop: usize },
    /// One of our channels did not take the HTLC. We know its balance, so the cause is a limit on
    /// HTLCs, which a smaller amount or another route may meet.
    AmountRefused { hop: usize },
    /// The last peer refused for a reason other than the amount. Another route to it may work.
    RouteRefused { hop: usize },
    /// The channel has this policy now.
    Policy { hop: usize, policy: Policy },
    /// The channel carries nothing at present.
    Unusable { hop: usize },
    /// Any remote channel may be at fault, and none is known to have forwarded the HTLC.
    Unattributed,
}

impl Finding {
    /// Interprets a failure from the node at `position` of a route with `hops` channels.
    #[must_use]
    pub fn of(position: usize, reason: &FailureReason, hops: usize) -> Self {
        let last = hops.saturating_sub(1);
        let hop = position.min(last);

        match reason {
            _ if reason.is_unreadable() => Self::Unattributed,
            _ if position > last => Self::Unusable { hop },
            FailureReason::Balance if hop == 0 || hop == last => Self::AmountRefused { hop },
            FailureReason::Balance => Self::Liquidity { hop },
            FailureReason::Policy(Some(policy)) => Self::Policy { hop, policy: *policy },
            FailureReason::Policy(None) | FailureReason::Offline => Self::Unusable { hop },
            FailureReason::Ours | FailureReason::Other(_) if hop == last => {
                Self::RouteRefused { hop }
            }
            FailureReason::Ours | FailureReason::Other(_) => Self::Unusable { hop },
        }
    }

    /// The hop that failed, if it is known.
    #[must_use]
    pub const fn hop(self) -> Option<usize> {
        match self {
            Self::Liquidity { hop }
            | Self::AmountRefused { hop }
            | Self::RouteRefused { hop }
            | Self::Policy { hop, .. }
            | Self::Unusable { hop } => Some(hop),
            Self::Unattributed => None,
        }
    }
}

impl FailureReason {
    /// Classifies a BOLT 4 failure by its name. `update` is the policy that came with it.
    pub(crate) fn from_code(code: &str, update: Option<Policy>) -> Self {
        match code.split([':', ' ']).next().unwrap_or_default() {
            "TEMPORARY_CHANNEL_FAILURE" => Self::Balance,
            "FEE_INSUFFICIENT"
            | "INCORRECT_CLTV_EXPIRY"
            | "AMOUNT_BELOW_MINIMUM"
            | "EXPIRY_TOO_SOON" => Self::Policy(update),
            "UNKNOWN_NEXT_PEER" | "CHANNEL_DISABLED" | "PERMANENT_CHANNEL_FAILURE" => Self::Offline,
            "INCORRECT_OR_UNKNOWN_PAYMENT_DETAILS" => Self::Ours,
            _ => Self::Other(code.to_owned()),
        }
    }

    /// A failure that names no node. Its position is reported as 0, and has no meaning.
    #[must_use]
    pub fn unreadable() -> Self {
        Self::Other(UNREADABLE.to_owned())
    }

    pub(crate) fn is_unreadable(&self) -> bool {
        matches!(self, Self::Other(code) if code == UNREADABLE)
    }
}

#[cfg(test)]
mod tests {
    use super::Finding::*;
    use super::{FailureReason, Finding, UNREADABLE};

    #[test]
    fn each_code_and_position_has_its_finding() {
        let policy = super::Policy::default();
        let unusable = [0, 1, 2].map(|hop| Unusable { hop });
        let other = [Unusable { hop: 0 }, Unusable { hop: 1 }, RouteRefused { hop: 2 }];
        let temporary = [AmountRefused { hop: 0 }, Liquidity { hop: 1 }, AmountRefused { hop: 2 }];

        for (code, update, expected) in [
            ("TEMPORARY_CHANNEL_FAILURE: capacity exceeded", Some(policy), temporary),
            ("FEE_INSUFFICIENT", Some(policy), [0, 1, 2].map(|hop| Policy { hop, policy })),
            ("EXPIRY_TOO_SOON", None, unusable),
            ("CHANNEL_DISABLED", Some(policy), unusable),
            ("TEMPORARY_NODE_FAILURE", None, other),
            ("INCORRECT_OR_UNKNOWN_PAYMENT_DETAILS", None, other),
        ] {
            let reason = FailureReason::from_code(code, update);
            assert_eq!([0, 1, 2].map(|position| Finding::of(position, &reason, 3)), expected);
            assert_eq!(Finding::of(3, &reason, 3), Unusable { hop: 2 });
        }
        assert_eq!(Finding::of(0, &FailureReason::from_code(UNREADABLE, None), 3), Unattributed);
    }
}
