//! The requests that the dashboard, `debal top` and the notifier send to the agent.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A list in the books.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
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

/// A request to the agent. As JSON each is a request of the control socket: `{"op":"why","channel":"..."}`.
/// There `id` is the request's own number, and what is `id` here is called `which`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub enum Request {
    /// The node at a glance, with its channels.
    Status,
    /// What the node would do with a channel, and what stands in the way.
    Why {
        /// The channel.
        channel: String,
    },
    /// What happened after a cursor.
    Events {
        /// The cursor of the last answer; 0 for all that is kept.
        after: u64,
    },
    /// The certificate of an epoch's leader, as a file; the newest if no epoch is named.
    Certificate {
        /// The group, if the node has several.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// The epoch.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        epoch: Option<u64>,
    },
    /// What was earned and spent: `{"span_days","earned_msat","spent_msat",
    /// "channels":[{"channel","earned_msat","spent_msat"}],
    /// "days":[{"day","earned_msat","spent_msat"}]}`, days in order. The whole, each channel and
    /// each day also have `income_msat` and `costs_msat`, which add leases, on-chain fees and other
    /// tools' rebalances; `not_counted` names those that could not be read.
    Money {
        /// Over so many days up to now.
        days: u32,
    },
    /// Changes of fees, the newest first: `{"changes":[...]}`, each as the fee rules' history has
    /// it (`id`, `channel`, `origin`, `state`, `decided_s`, `reason`, `undoes`, `old`, `new`).
    FeeChanges,
    /// What waits for the operator's word: `{"approvals":[{"id","what","why","cost_msat",
    /// "about_ppm","gain_msat","expires_unix_ms"}]}`, of which `id` and `what` are needed. `would`
    /// is a list of the same, without `id`, where the agent only watches.
    Approvals,
    /// Take part in rebalancing, or not.
    SetRebalancing {
        /// Whether.
        enabled: bool,
    },
    /// Carry out what waits.
    Approve {
        /// Which.
        id: String,
    },
    /// Drop what waits.
    Decline {
        /// Which.
        id: String,
    },
    /// Take a change of fees back.
    RollBackFee {
        /// Its number.
        id: i64,
    },
    /// Send a test message to every service that is configured.
    TestMessage,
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
    GroupInvite {
        /// The group, if the node has several.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        group: Option<String>,
    },
    /// A vote to make a guest a voter: `{"role","promotion_votes","majority"}`.
    GroupPromote {
        /// The group, if the node has several.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// Its node key.
        member: String,
    },
    /// Bills and pays the open rebates, and answers like [`Self::Rebates`].
    SettleRebates {},
    /// The offers and cycles of the current epoch, like `debal group plan --json`.
    GroupPlan {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
    },
    /// The statement of the group's cycles, like that of `debal group status --json`.
    GroupStatement {
        /// Over so many days up to now.
        days: u32,
    },
    /// Capital, yield and payback, of the node and by channel.
    Returns {
        /// Over so many days up to now.
        days: u32,
    },
    /// A channel's balance, fee rate and sales over time: `{"steps"}`.
    ChannelTimeline {
        /// The channel.
        channel: String,
        /// Over so many days up to now.
        days: u32,
    },
    /// The channels whose rebalance is held back, each like [`Self::Why`]: `{"channels"}`.
    HeldBack {},
    /// The node-wide settings, without secrets, and the channels with a fee set by hand.
    Settings {},
    /// Parses a typed number: `{"value","is_large_cut"}`. The dashboard's server answers it.
    ReadNumber {
        /// The text.
        text: String,
        /// The field's unit.
        unit: String,
        /// The value that it replaces.
        old: Option<String>,
    },
    /// The manual payment in a ring's verdict: `{"moved_sat","fee_msat"}`.
    BalanceRing {
        /// The ring's name.
        ring: String,
        /// The amount that the operator has accepted.
        amount_sat: u64,
        /// The fee that the operator has accepted.
        max_fee_sat: u64,
    },
}

impl Request {
    /// Whether it is an order of the operator. Those are never answered from a cache.
    #[must_use]
    pub const fn is_order(&self) -> bool {
        matches!(
            self,
            Self::SetRebalancing { .. }
                | Self::Approve { .. }
                | Self::Decline { .. }
                | Self::RollBackFee { .. }
                | Self::TestMessage
                | Self::SetChannelSettings { .. }
                | Self::RunRebalance { .. }
                | Self::BalanceRing { .. }
                | Self::GroupInvite { .. }
                | Self::GroupPromote { .. }
                | Self::SettleRebates {}
        )
    }
}
