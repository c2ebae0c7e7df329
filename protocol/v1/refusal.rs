//! Why somebody will not take part, and how a transfer ended.
//!
//! Two lists of names and nothing else: what travels, what is stored and what is shown all use
//! them, so this file must never need any of those.

use serde::{Deserialize, Serialize};

/// Why a party will not take part in a cycle, a lock or an opening. Named, never silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Refusal {
    /// The channel is not one of ours, or not with that peer.
    UnknownChannel,
    /// The channel waits for its peer or is frozen.
    ChannelUnusable,
    /// Our free balance above floor and reserve does not carry the amount.
    Insufficient,
    /// Receiving the amount would leave our band.
    OverTarget,
    /// Below the smallest or above the largest lock we accept.
    AmountOutOfRange,
    /// The fee leaves us worse off than our price or budget allows.
    Fee,
    /// Our rebalancing budget for the hour or the day is spent.
    Budget,
    /// Too many locks or too much exposure to this counterparty.
    Exposure,
    /// Too many cycles of this leader or in this epoch.
    TooManyCycles,
    /// The deadline is too near, too far, or does not fall by the gap.
    Deadline,
    /// The plan expired, or its epoch is over.
    Expired,
    /// Nothing is known of this transfer.
    UnknownTransfer,
    /// Rebalancing is switched off here.
    Disabled,
    /// The journal is low on space: only open work is finished.
    Space,
    /// Our clock and the network's differ too much.
    ClockSkew,
    /// The plan names us in a way that contradicts itself.
    Malformed,
    /// The channel holds as many locks as it may; room comes when some of them end.
    NoSlots,
    /// A cycle moved liquidity between these two channels the other way a short while ago.
    CoolDown,
    /// A hop after ours was refused and gave the payment back.
    LaterHop,
    /// A leg to that peer hangs, or one did a short while ago.
    HungLeg,
}

/// How a transfer ended, for receipts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Outcome {
    /// Every hop settled.
    Committed,
    /// No hop settled; all locks are back.
    RolledBack,
}
