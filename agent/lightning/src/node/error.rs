//! Why a Lightning node did not do what it was asked.

use debal_crypto::LockHash;
use debal_types::ChannelId;

/// A node's answer.
pub type Result<T> = std::result::Result<T, Error>;

/// Why not.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The node does not answer; nothing was asked of it.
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
    /// The hash belongs to another HTLC, or to one that ended: it serves once, for ever.
    #[error("payment hash {0} was already used")]
    HashUsed(LockHash),
    /// The payment certainly did not leave.
    #[error("nothing was sent: {0}")]
    NotSent(String),
    /// Nothing is held under the secret's hash.
    #[error("no HTLC is held with hash {0}")]
    NotHeld(LockHash),
    /// The HTLC went back: it cannot be claimed any more.
    #[error("the HTLC with hash {0} was failed back")]
    GivenBack(LockHash),
    /// The HTLC is claimed: it cannot be given back any more.
    #[error("the HTLC with hash {0} is already settled")]
    Claimed(LockHash),
    /// The node refused for a reason of its own.
    #[error("the Lightning node returned an error: {0}")]
    Refused(String),
}

impl Error {
    /// Whether the same call may succeed later without anything else changing.
    #[must_use]
    pub const fn is_passing(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::NotHeld(_))
    }
}
