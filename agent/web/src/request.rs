//! Requests beyond [`crate::Ask`], which is released and cannot gain variants.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A list in the books.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Activity {
    /// Payments of others.
    Forwards,
    /// Circular payments, automatic or manual.
    Rebalances,
    /// Swaps of on-chain funds for local balance.
    Swaps,
    /// Cycles of a group.
    Cycles,
    /// The last day's forwards that failed on the node's own channels. Each has a `reason`, and
    /// the fee that it offered as `net_msat`.
    FailedForwards,
}

/// As JSON each is a request of the control socket.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum Request {
    /// The newest rows of a list, the newest first: `{"rows":[{"at_unix_ms","channel_in",
    /// "alias_in","channel_out","alias_out","amount_msat","net_msat"}]}`.
    Activity {
        /// The list to return.
        kind: Activity,
        /// Only rows with this incoming or outgoing channel.
        channel: Option<String>,
        /// At most so many.
        limit: usize,
    },
    /// The newest cycles of a group, the oldest first, with route, probability and outcome.
    GroupCycles {
        /// At most so many.
        last: usize,
    },
    /// The rebates that this node and each member owe each other.
    Rebates {},
    /// A channel's settings: `{"file","own","inherited"}`, the last two as text by key.
    ChannelSettings {
        /// The channel.
        channel: String,
    },
    /// Changes them in the configuration file, all or none, and answers like the above.
    SetChannelSettings {
        /// The channel.
        channel: String,
        /// New values by key; `None` removes the key.
        changes: BTreeMap<String, Option<String>>,
    },
    /// A manual rebalance within the agent's budget. It is answered when it has ended, like
    /// `debal rebalance --json`, with `limited_by` if the budget was the tighter limit.
    RunRebalance {
        /// The source channel; without one, any that has local balance to spare.
        from: Option<String>,
        /// The target channel.
        to: String,
        /// The amount.
        amount_sat: u64,
        /// The highest fee rate.
        max_ppm: u32,
        /// Only find routes and their price.
        dry_run: bool,
    },
    /// An invitation that admits one node to the group: `{"invitation","expires_in_s","addresses"}`.
    GroupInvite {},
    /// A vote to make a guest a voter: `{"role","promotion_votes","majority"}`.
    GroupPromote {
        /// Its node key.
        member: String,
    },
    /// Bills and pays the open rebates, and answers like [`Self::Rebates`].
    SettleRebates {},
    /// The offers and cycles of the current epoch, like `debal group plan --json`.
    #[doc(hidden)]
    GroupPlan {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
    },
    /// The statement of the group's cycles, like that of `debal group status --json`.
    #[doc(hidden)]
    GroupStatement {
        /// Over so many days up to now.
        days: u32,
    },
    /// Capital, yield and payback, of the node and by channel.
    #[doc(hidden)]
    Returns {
        /// Over so many days up to now.
        days: u32,
    },
    /// A channel's balance, fee rate and sales over time: `{"steps"}`.
    #[doc(hidden)]
    ChannelTimeline {
        /// The channel.
        channel: String,
        /// Over so many days up to now.
        days: u32,
    },
    /// The channels whose rebalance is held back, each like [`crate::Ask::Why`]: `{"channels"}`.
    #[doc(hidden)]
    HeldBack {},
    /// The node-wide settings, without secrets, and the channels with a fee set by hand.
    #[doc(hidden)]
    Settings {},
    /// Parses a typed number: `{"value","is_large_cut"}`. The dashboard's server answers it.
    #[doc(hidden)]
    ReadNumber {
        /// The text.
        text: String,
        /// The field's unit.
        unit: String,
        /// The value that it replaces.
        old: Option<String>,
    },
    /// The latest certificate of one of several groups.
    #[doc(hidden)]
    GroupCertificate {
        /// The group.
        group: String,
    },
    /// The manual payment in a ring's verdict: `{"moved_sat","fee_msat"}`.
    #[doc(hidden)]
    BalanceRing {
        /// The ring's name.
        ring: String,
        /// The amount that the operator has accepted.
        amount_sat: u64,
        /// The fee that the operator has accepted.
        max_fee_sat: u64,
    },
    /// [`Self::GroupInvite`] for one of several groups. A released variant cannot gain a field.
    #[doc(hidden)]
    #[serde(rename = "group_invite", skip_deserializing)]
    InviteTo {
        /// The group.
        group: String,
    },
    /// The same for [`Self::GroupPromote`].
    #[doc(hidden)]
    #[serde(rename = "group_promote", skip_deserializing)]
    PromoteIn {
        /// The group.
        group: String,
        /// The guest's node key.
        member: String,
    },
}

impl Request {
    /// Whether it is an order of the operator. Those are never answered from a cache.
    #[must_use]
    pub const fn is_order(&self) -> bool {
        matches!(
            self,
            Self::SetChannelSettings { .. }
                | Self::RunRebalance { .. }
                | Self::BalanceRing { .. }
                | Self::GroupInvite {}
                | Self::GroupPromote { .. }
                | Self::InviteTo { .. }
                | Self::PromoteIn { .. }
                | Self::SettleRebates {}
        )
    }
}
