//! The types of an item on the operator's to-do list. They are part of the public API in
//! `debal::daemon`, so fields and variants can be added, but not removed or changed.

use crate::status::{ChannelStatus, RingAction};
use debal_types::ChannelId;
use serde::{Deserialize, Serialize};

/// Something that needs the operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TodoItem {
    /// An id that is stable for as long as the item's cause lasts. It is the argument for approving
    /// and declining.
    pub id: String,
    /// The item's cause.
    pub kind: TodoKind,
    /// The priority, which decides the item's place in the list.
    pub priority: Priority,
    /// `None` if it concerns the whole node.
    pub peer: Option<TodoPeer>,
    /// An estimate of the fee income of 90 days that depends on it; zero if there is none.
    pub stake_msat: u64,
    /// The action that resolves it.
    pub remedy: Remedy,
    /// Whether declining it hides it for 30 days.
    pub dismissible: bool,
    /// The headline, for people. It can contain an alias, as the peer chose it.
    pub title: String,
    /// The figures behind it, for people; may be empty.
    pub detail: String,
    /// The agent's reasoning, for people; may be empty.
    pub reason: String,
    /// The shell command of the remedy. It contains no text that a peer chose.
    pub command: Option<String>,
}

/// The cause of a [`TodoItem`].
// The explicit discriminants keep each variant's number stable as others are added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum TodoKind {
    /// A pass is overdue, or a core task has ended.
    Unhealthy,
    /// The node cannot be managed, or most of its channels are offline.
    Outage,
    /// The macaroon does not allow something that the settings need.
    MissingPermission,
    /// HTLCs with a peer have been pending for too long.
    StuckHtlc,
    /// The group has no leader, cycles cannot run, or rebates are disputed.
    GroupProblem,
    /// The node will soon be unable to send or to receive its own payments.
    LowCapacity,
    /// The node's own payments may already be failing for lack of capacity.
    CapacityExhausted,
    /// Rebalancing is paused.
    Paused,
    /// No mode has been chosen yet.
    Setup,
    /// A proposed rebalance.
    Rebalance,
    /// A proposed fee change.
    FeeChange,
    /// The mode holds proposals back.
    Mode,
    /// A budget holds a profitable rebalance back.
    Budget,
    /// The fee limit holds a profitable rebalance back.
    FeeLimit,
    /// A payback limit is too small for a first rebalance.
    PaybackLimit,
    /// A channel charges too little to pay for its rebalance.
    LowFee,
    /// Members have not paid their rebates in time.
    OverdueRebates,
    /// A member bills rebates from before the node lost its data.
    UnverifiedRebates,
    /// A channel has been idle for months.
    Close,
    /// A channel holds much capital, and earns little with it.
    Review,
    /// The group has only two voters, and a guest that could be the third.
    ThirdVoter,
    /// The goal is `balance`, and the operator has not confirmed a member.
    // `Warning` must stay last for serde.
    UntrustedMember = 22,
    /// The node has paid for rebalances that the payback limit does not count.
    OtherRebalances = 23,
    /// A swap is under way.
    SwapUnderWay = 24,
    /// A swap has failed.
    SwapFailed = 25,
    /// `debal doctor` finds an error in the node's setup.
    NodeSetup = 26,
    /// Fees are learned from rates that may be an earlier installation's.
    LearningStart = 40,
    /// The node has payments of its own, and no declared role.
    Role = 30,
    /// Swaps for a capacity warning have failed twice, so another is requested only after approval.
    SwapRetry = 31,
    /// Lightning Loop's Autoloop could keep the node's capacity to send or receive from running
    /// low.
    Autoloop = 32,
    /// A notification service refuses messages, as after its webhook or token was deleted.
    NotificationRefused = 45,
    /// A channel that was earning has been depleted or full for a day.
    Stalled = 46,
    /// A floor holds a profitable rebalance back.
    Floor = 47,
    /// The node's funds have fallen by an amount that no record explains.
    UnexplainedLoss = 50,
    /// An approved proposal waits for the end of a pause or of an outage.
    Approved = 55,
    /// A member proposes to add a node to a ring, or to remove one.
    RingProposal = 60,
    /// A listed node has left its ring.
    MemberLeft = 61,
    /// Any other lasting problem, such as an invalid configuration file.
    #[serde(other)]
    Warning = 21,
}

/// The section of the list that an item is in, from the top.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Priority {
    /// Something is broken.
    Alert,
    /// Payments or all of the agent's work depend on it.
    Urgent,
    /// The item is ranked by the amount at stake.
    Normal,
}

/// The peer that an item concerns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TodoPeer {
    /// The peer's key, in hex.
    pub key: String,
    /// The peer's alias, or else the beginning of its key.
    pub alias: String,
    /// The channel with it.
    #[serde(with = "debal_types::channel_text")]
    pub channel: ChannelId,
}

/// The action that resolves a [`TodoItem`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Remedy {
    /// Approve or decline a rebalance.
    ApproveRebalance {
        /// The amount.
        amount_sat: u64,
        /// The most that an approval can cost.
        max_cost_msat: u64,
    },
    /// Approve or decline a fee change.
    ApproveFee {
        /// The rate in force; `None` if the node's graph does not have the channel.
        old_ppm: Option<u64>,
        /// The proposed rate.
        new_ppm: u64,
    },
    /// Approve or decline the payment of rebates that the agent cannot verify.
    ApproveRebates {
        /// The amount.
        amount_msat: u64,
    },
    /// Swap out, or get an inbound channel.
    AddInbound {
        /// The amount that restores the target.
        amount_sat: u64,
        /// The channels for a swap, best first. Without any, only a new channel helps.
        #[serde(with = "debal_types::channel_text")]
        channels: Vec<ChannelId>,
    },
    /// Open a channel, or swap in.
    AddOutbound {
        /// The amount that restores the target.
        amount_sat: u64,
        /// The channels for a swap, best first. Without any, only a new channel helps.
        #[serde(with = "debal_types::channel_text")]
        channels: Vec<ChannelId>,
    },
    /// Resume rebalancing.
    Resume,
    /// Change a setting.
    ChangeSetting {
        /// The setting's configuration key.
        key: String,
        /// A value that would help, if one is known.
        value: Option<String>,
    },
    /// Raise the channel's fee rate.
    SetFee {
        /// The rate that would cover a rebalance.
        fee_ppm: u64,
    },
    /// Bill and pay the open rebates.
    SettleRebates,
    /// Close the channel with the node's own command. The agent has no permission to do so.
    CloseChannel,
    /// Vote to make a guest of the group a voter.
    PromoteGuest,
    /// Let a member of the group borrow free of charge.
    TrustMember {
        /// The key of the member's node, in hex.
        key: String,
    },
    /// Approve or decline repeating a capacity warning whose swaps have failed. It then gets a new
    /// id, which makes the operator's script swap again.
    ApproveSwapRetry {
        /// The warning's present id.
        warning: String,
    },
    /// Decline an approved proposal before it begins.
    Withdraw,
    /// Accept or propose a change of a ring's members, with `debal ring`.
    ChangeRing {
        /// The ring's name.
        ring: String,
        /// The change.
        change: RingAction,
        /// The key of the node concerned, in hex.
        key: String,
    },
    /// Look into it; there is no single action.
    #[serde(other)]
    Inspect,
}

impl TodoItem {
    pub(super) fn new(kind: TodoKind, id: impl Into<String>, title: impl Into<String>) -> Self {
        Self {
            id: id.into(),
            kind,
            priority: Priority::Normal,
            peer: None,
            stake_msat: 0,
            remedy: Remedy::Inspect,
            dismissible: false,
            title: title.into(),
            detail: String::new(),
            reason: String::new(),
            command: None,
        }
    }

    /// Whether it is a proposal that awaits approval.
    pub const fn needs_approval(&self) -> bool {
        matches!(
            self.remedy,
            Remedy::ApproveRebalance { .. }
                | Remedy::ApproveFee { .. }
                | Remedy::ApproveRebates { .. }
                | Remedy::ApproveSwapRetry { .. }
        )
    }
}

impl TodoPeer {
    pub(super) fn of(channel: &ChannelStatus) -> Self {
        Self {
            key: channel.peer.clone(),
            alias: channel.peer_name().to_owned(),
            channel: ChannelId(channel.channel.0),
        }
    }
}
