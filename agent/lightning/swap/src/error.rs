//! Why a swap does not begin, or does not go on just now.

use serde::{Deserialize, Serialize};

/// Why a member takes no part. It travels, so new reasons go at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Refusal {
    #[error("swaps are disabled or paused (swaps.enabled)")]
    Off,
    #[error("the channel cannot be used")]
    Channel,
    #[error("another swap is in progress")]
    Busy,
    #[error("the limit of open swaps with one peer would be exceeded (swaps.max_sat)")]
    Exposure,
    #[error("the seller has insufficient spare liquidity")]
    Balance,
    #[error("the on-chain fee is too high for the amount (swaps.max_fee_ppm)")]
    Price,
    #[error("the daily swap budget is used up (swaps.fees_day_sat)")]
    Budget,
    #[error("not enough confirmed on-chain funds (swaps.keep_sat)")]
    Coins,
    #[error("the two nodes disagree on the block height or the fee rate")]
    Chain,
    #[error("the last swap with this peer failed; waiting before retrying")]
    Pause,
    #[error("the on-chain fees exceed the cost limit of this purchase")]
    Cost,
    #[error("the Lightning node is not synced to the chain")]
    Syncing,
    #[error("this peer is banned after a loss")]
    Banned,
    #[error(
        "the funding would leave too little confirmed on-chain balance, because change is \
         unconfirmed (swaps.keep_sat); split the wallet's funds into several UTXOs"
    )]
    Reserve,
}

impl Refusal {
    /// The refusal sent to a buyer: a reason that every release can decode.
    pub(crate) const fn for_peer(self) -> Self {
        match self {
            Self::Syncing => Self::Chain,
            Self::Banned => Self::Off,
            other => other,
        }
    }
}

/// What went wrong. Open swaps are tried again at the next turn.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// This member's own limits.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The Lightning node or its wallet.
    #[error(transparent)]
    Node(#[from] debal_htlc::Error),
    /// The disk. Nothing is recorded any more until a restart.
    #[error("swap journal error: {0}")]
    Journal(#[from] debal_store::JournalError),
    /// A key, record or transaction that cannot be used.
    #[error("{0}")]
    Invalid(String),
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

pub(crate) fn invalid(error: impl std::fmt::Display) -> Error {
    Error::Invalid(error.to_string())
}
