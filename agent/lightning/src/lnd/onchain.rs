//! The purposes of on-chain fees.

/// The purpose of an on-chain fee. Channels are named by their confirmed ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// The funding transaction of this channel.
    Opening(u64),
    /// The closing transaction of this channel, and the sweeps of its outputs.
    Closing(u64),
    /// Any other transaction of the wallet.
    Wallet,
}
