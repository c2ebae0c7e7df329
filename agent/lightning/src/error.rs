//! Why a backend did not do what it was asked.
//!
//! Every variant tells the caller what to do next; "something failed" is not one of them.

use crate::caps::Gap;
use crate::types::PaymentState;
use debal_protocol::message::Refusal;
use debal_protocol::{ChannelId, LockHash, Msat, NodeId};

/// A backend's answer.
pub type Result<T> = std::result::Result<T, Error>;

/// Why not.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The node does not answer; nothing was sent. Try again later.
    #[error("the node is not responding: {0}; try again")]
    Unavailable(String),
    /// The channel exists but takes nothing now.
    #[error("channel {0} cannot be used now: its peer is offline or it is frozen")]
    ChannelUnusable(ChannelId),
    /// There is no such channel.
    #[error("unknown channel {0}")]
    UnknownChannel(ChannelId),
    /// The free balance is too small.
    #[error("insufficient balance: only {available_msat} can be sent")]
    Insufficient {
        /// What could be sent.
        available_msat: Msat,
    },
    /// Below the smallest amount the channel takes.
    #[error("the amount is below the minimum of {min_msat}")]
    BelowMinimum {
        /// That amount.
        min_msat: Msat,
    },
    /// Too much is in flight already.
    #[error("the in-flight limit is reached; wait for pending payments to resolve")]
    TooMuchInFlight,
    /// No free slot for one more lock.
    #[error("no free HTLC slot; wait for pending payments to resolve")]
    NoSlots,
    /// A hop asks more than the route pays.
    #[error("{node} charges a higher fee on {channel}")]
    FeeInsufficient {
        /// Who asks.
        node: NodeId,
        /// Over which channel.
        channel: ChannelId,
    },
    /// A deadline is too near.
    #[error("the expiry is too soon")]
    ExpiryTooSoon,
    /// A deadline is too far.
    #[error("the expiry is too far in the future")]
    ExpiryTooFar,
    /// Refused for a named reason.
    #[error("refused: {reason:?}")]
    Refused {
        /// Who refused; `None` is this node.
        by: Option<NodeId>,
        /// Why.
        reason: Refusal,
    },
    /// The hash belongs to another operation. A hash serves one operation for ever.
    #[error("this payment hash was already used; its payment is {0}")]
    Duplicate(PaymentState),
    /// This backend cannot do that.
    #[error("this backend does not support {0}")]
    Unsupported(Gap),
    /// Nothing is known under that hash.
    #[error("no payment found with hash {0}")]
    UnknownHash(LockHash),
    /// The receive is settled: it cannot be cancelled.
    #[error("the payment is already settled")]
    AlreadySettled,
    /// The request contradicts itself.
    #[error("{0}")]
    Invalid(String),
    /// Whether something was sent is not known. Ask `payment(hash)`; never send again blindly.
    #[error("no response; look up the payment's state instead of sending it again")]
    Ambiguous,
    /// The node cannot go on.
    #[error("the node stopped: {0}")]
    Fatal(String),
}
