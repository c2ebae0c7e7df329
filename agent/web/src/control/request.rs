//! The requests that the commands, the dashboard, the notifier and test clusters send to an agent.

use super::{AdminAction, Shown};
use debal_liquidity::status::RingAction;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The kind of transfers that an `Activity` request lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Activity {
    /// Payments that the node has forwarded.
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

/// A group's invitation. It admits its holder, so its `Debug` form is redacted.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvitationText(pub String);

impl std::fmt::Debug for InvitationText {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("InvitationText(..)")
    }
}

/// A request to an agent, such as `{"op":"why","channel":"800000x1x0"}`.
///
/// Unknown fields are refused, so that a misspelt limit is not ignored. A field `id` is called
/// `which` on the socket, where `id` is the request's own number. The dashboard accepts only some
/// of these requests from a browser; `access.rs` lists them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub enum ControlRequest {
    /// The status of the node and its channels.
    Status,
    /// Returns a fingerprint of the status as `mark`, which is much cheaper than the status itself.
    /// While `mark` stays the same, only the status fields that are returned in `fields` can have
    /// changed.
    StatusMark {},
    /// Explains why a channel is or is not being rebalanced.
    Why {
        /// The channel.
        channel: String,
    },
    /// The channels whose rebalance is held back, each like [`Self::Why`]: `{"channels"}`.
    HeldBack {},
    /// The events after a cursor. The agent waits up to a second for the first one.
    Events {
        /// The cursor of the previous answer, or 0 for all events that are kept.
        #[serde(default)]
        after: u64,
    },
    /// The payments and cycles that are under way.
    Audit,
    /// The facts that this node publishes about itself.
    Privacy,
    /// Pauses or resumes rebalancing.
    SetRebalancing {
        /// `false` pauses it.
        enabled: bool,
    },
    /// Starts no more cycles and payments until the process ends.
    Drain {
        /// `false` ends the drain.
        on: bool,
    },
    /// Stops the agent gracefully.
    Stop,
    /// Sends a test message to every configured notification service.
    TestMessage,
    /// Issues a login link for the dashboard.
    WebLink {
        /// The dashboard's URL behind a proxy.
        at: Option<String>,
    },

    /// The proposals that wait for approval: `{"approvals":[{"id","what","why","cost_msat",
    /// "about_ppm","gain_msat","expires_unix_ms"}]}`. In observe mode, `would` lists the proposals
    /// that are held back, without ids.
    Approvals,
    /// Executes a proposal.
    Approve {
        /// The proposal's id.
        #[serde(rename = "which", alias = "id")]
        id: String,
    },
    /// Drops a proposal, or dismisses advice.
    Decline {
        /// The item's id.
        #[serde(rename = "which", alias = "id")]
        id: String,
    },
    /// The fee changes, the newest first: `{"changes":[{"id","channel","origin","state",
    /// "decided_s","reason","undoes","old","new"}]}`.
    FeeChanges,
    /// Reverts a fee change.
    RollBackFee {
        /// The change's number.
        #[serde(rename = "which", alias = "id")]
        id: i64,
    },

    /// The options by which a command reaches the agent's node. They can contain its macaroon.
    NodeOptions,
    /// Has the agent execute a manual rebalance within its budget. The answer comes at the end,
    /// like that of `debal rebalance --json`, with `limited_by` if the budget was the tighter
    /// limit.
    RunRebalance {
        /// The source channel; without one, any that has local balance to spare.
        from: Option<String>,
        /// The target channel.
        to: String,
        /// The amount.
        amount_sat: u64,
        /// The highest fee rate.
        max_ppm: u64,
        /// Whether to find routes and their price without paying.
        dry_run: bool,
    },
    /// Sends the circular payment that the ring's status suggests to the operator for balancing it:
    /// `{"moved_sat","fee_msat"}`.
    BalanceRing {
        /// The ring's name.
        ring: String,
        /// The amount that the operator has accepted.
        amount_sat: u64,
        /// The fee that the operator has accepted.
        max_fee_sat: u64,
    },

    /// The earnings and costs: `{"span_days","earned_msat","spent_msat","channels","days"}`. The
    /// total, each channel and each day also have `income_msat` and `costs_msat`, which add leases,
    /// on-chain fees and other tools' rebalances. `not_counted` names any that could not be read.
    Money {
        /// The length of the period, which ends now.
        days: u32,
    },
    /// Capital, yield and payback, of the node and by channel.
    Returns {
        /// The length of the period, which ends now.
        days: u32,
    },
    /// The newest rows of a list, the newest first: `{"rows":[{"at_unix_ms","channel_in",
    /// "alias_in","channel_out","alias_out","amount_msat","net_msat"}]}`.
    Activity {
        /// The list to return.
        kind: Activity,
        /// Selects the rows with this incoming or outgoing channel.
        channel: Option<String>,
        /// The maximum number of rows.
        limit: usize,
    },
    /// A channel's balance, fee rate and sales over time: `{"steps"}`.
    ChannelTimeline {
        /// The channel.
        channel: String,
        /// The length of the period, which ends now.
        days: u32,
    },

    /// The node-wide settings, without secrets, and the channels with a fee set by hand.
    Settings {},
    /// A channel's settings: `{"file","own","inherited"}`. `own` and `inherited` map each setting's
    /// key to its value as text.
    ChannelSettings {
        /// The channel.
        channel: String,
    },
    /// Saves a channel's settings, all or none, and answers like [`Self::ChannelSettings`].
    SetChannelSettings {
        /// The channel.
        channel: String,
        /// New values by key; `None` removes the key.
        changes: BTreeMap<String, Option<String>>,
        /// The values that the operator saw.
        #[serde(default, skip_serializing_if = "Shown::is_empty")]
        shown: Shown,
    },
    /// An action of the dashboard that needs `web.admin`.
    Administer {
        /// The action.
        action: AdminAction,
        /// Whether the dashboard has verified the password. The agent decides whether the action
        /// needs the password, because only it knows the settings in force.
        has_password: bool,
    },
    /// Parses a typed number: `{"value","is_large_cut"}`. Only the dashboard's server answers it.
    ReadNumber {
        /// The text.
        text: String,
        /// The field's unit.
        unit: String,
        /// The value that it replaces.
        old: Option<String>,
    },

    /// Creates a group.
    GroupCreate {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// The new group's name.
        name: String,
        /// The length of an epoch, or `None` for the configured one.
        epoch_ms: Option<u64>,
    },
    /// Issues an invitation that admits one node: `{"invitation","expires_in_s","addresses"}`.
    GroupInvite {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// The invitation's lifetime, or `None` for a day.
        expires_in_s: Option<u64>,
        /// Addresses that replace those that the agent knows of.
        #[serde(default)]
        addresses: Vec<String>,
    },
    /// Whether a group could be joined or created, and on which terms. It changes nothing.
    GroupCheck {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// `None` checks a new group.
        invitation: Option<InvitationText>,
    },
    /// Joins a group.
    GroupJoin {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// A member's invitation.
        invitation: InvitationText,
    },
    /// The status of a group, with that of all groups in `groups`.
    GroupStatus {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
    },
    /// Votes to make a guest a voter: `{"role","promotion_votes","majority"}`.
    GroupPromote {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// The guest.
        member: String,
    },
    /// Votes to remove a member.
    GroupRemove {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// The member.
        member: String,
    },
    /// Leaves a group.
    GroupLeave {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
    },
    /// Joins a ring's group again, after this node has left it or was removed.
    GroupRejoin {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
    },
    /// Lets members borrow free of charge.
    GroupTrust {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// The member, or `None` for all present ones.
        member: Option<String>,
        /// Whether the trust ends.
        #[serde(default)]
        revoke: bool,
    },
    /// The consequences of leaving a group. It changes nothing.
    PreviewDeparture {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
    },
    /// Proposes, accepts or declines a change of a ring's members: `{"key","heading","terms"}`, and
    /// after the decision `{"text","proposal","manual_edit"}`.
    ChangeRing {
        /// The ring, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// The decision.
        change: RingAction,
        /// The node's key. Except for an addition, its alias or a prefix is enough.
        node: String,
        /// Whether only the terms are returned.
        #[serde(default)]
        dry_run: bool,
    },
    /// Deletes a ring's list, and leaves its group.
    EndRing {
        /// The ring's name.
        ring: String,
    },

    /// The certificate of an epoch's leader, as a file.
    Certificate {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// The epoch, or `None` for the newest certificate.
        epoch: Option<u64>,
    },
    /// The offers and cycles of the current epoch, like `debal group plan --json`.
    GroupPlan {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
    },
    /// The newest cycles, the oldest first, with route, probability and outcome.
    GroupCycles {
        /// The maximum number of cycles, or `None` for all that are kept.
        last: Option<usize>,
    },
    /// The statement of the cycles, like that of `debal group status --json`.
    GroupStatement {
        /// The length of the period, which ends now.
        days: u32,
    },
    /// The rebates that this node and each member owe each other.
    Rebates {
        /// Whether to bill and pay the open rebates first.
        #[serde(default)]
        settle: bool,
        /// A member whose disputed and overdue rebates are written off first.
        clear: Option<String>,
    },
    /// The dashboard's form of [`Self::Rebates`] with `settle`.
    SettleRebates {},
}

impl ControlRequest {
    /// The field that selects a group; `None` if the request does not concern a single group.
    pub const fn group_mut(&mut self) -> Option<&mut Option<String>> {
        match self {
            Self::GroupCreate { group, .. }
            | Self::GroupInvite { group, .. }
            | Self::GroupCheck { group, .. }
            | Self::GroupJoin { group, .. }
            | Self::GroupStatus { group }
            | Self::GroupPromote { group, .. }
            | Self::GroupRemove { group, .. }
            | Self::GroupLeave { group }
            | Self::GroupRejoin { group }
            | Self::GroupTrust { group, .. }
            | Self::PreviewDeparture { group }
            | Self::ChangeRing { group, .. }
            | Self::Certificate { group, .. }
            | Self::GroupPlan { group } => Some(group),
            _ => None,
        }
    }
}
