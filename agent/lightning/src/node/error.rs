//! The errors that all node implementations share.

use debal_crypto::LockHash;
use debal_types::ChannelId;

/// The result of a call to a node.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason why a call to a node failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The node is unreachable.
    #[error("the Lightning node is not responding: {0}")]
    Unavailable(String),
    /// The credentials do not allow the call.
    #[error("the credentials do not allow {call}; `debal doctor` says which ones are needed")]
    Forbidden {
        /// The call.
        call: &'static str,
    },
    /// There is no such channel, or not with that peer.
    #[error("the node has no channel {0} with that peer")]
    UnknownChannel(ChannelId),
    /// The hash was already used for another HTLC, which may have ended.
    #[error("payment hash {0} was already used")]
    HashUsed(LockHash),
    /// The payment certainly did not leave.
    #[error("nothing was sent: {0}")]
    NotSent(String),
    /// No HTLC is held under the preimage's hash.
    #[error("no HTLC is held with hash {0}")]
    NotHeld(LockHash),
    /// The HTLC was failed back, and can no longer be settled.
    #[error("the HTLC with hash {0} was failed back")]
    GivenBack(LockHash),
    /// The HTLC was settled, and can no longer be failed back.
    #[error("the HTLC with hash {0} is already settled")]
    Claimed(LockHash),
    /// The node refused for a reason of its own.
    #[error("the Lightning node returned an error: {0}")]
    Refused(String),
}

impl Error {
    /// Whether the error is transient, so that the same call may succeed later.
    pub const fn is_transient(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::NotHeld(_))
    }
}
