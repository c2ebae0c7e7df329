//! The dashboard's actions that need `web.admin`.
//!
//! They have their own type and route, so that an ordinary session cannot reach them. Where a
//! comment ends in braces, they list the JSON fields of the answer.

use debal_liquidity::status::RingAction;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The kind of the refusal with which an agent asks for the password.
pub const NEEDS_PASSWORD: &str = "needs_password";

/// The old values that a form displayed in the fields that the operator has edited, as text by key.
/// The agent refuses the edit if one of these settings has changed in the meantime.
pub type Shown = BTreeMap<String, Option<String>>;

/// An action of an administrator. Its `Debug` form is redacted, because some actions contain an
/// invitation or a notification token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub enum AdminAction {
    /// Approves an item whose payment lies outside the budget.
    Approve {
        /// The item's id.
        id: String,
    },
    /// Saves settings, all or none.
    SaveSettings {
        /// New values by configuration key; `None` restores the default.
        #[serde(default)]
        changes: BTreeMap<String, Option<String>>,
        /// The fee rule file to switch to, as one of the ids that [`Self::FeeSources`] lists.
        #[serde(default)]
        fees: Option<String>,
        /// The digest of that file when it was previewed. If it has changed since, it is refused.
        #[serde(default)]
        previewed: Option<String>,
        /// The values that the operator saw.
        #[serde(default, skip_serializing_if = "Shown::is_empty")]
        shown: Shown,
    },
    /// Checks settings as [`Self::SaveSettings`] would, and changes nothing.
    CheckSettings {
        /// New values by configuration key.
        changes: BTreeMap<String, Option<String>>,
    },
    /// Replaces all settings of a notification service, so that no stored secret can be sent to a
    /// new address.
    SaveNotifications {
        /// The name of its table in `[tell]`.
        service: String,
        /// The service's keys; without any, the service is removed.
        fields: BTreeMap<String, String>,
    },
    /// Reads a pasted member list, and changes nothing: `{"entries","notes"}`.
    ReadMembers {
        /// The list, in any layout.
        text: String,
    },
    /// Finds out whether a pasted member list is a new ring or replaces the list of an existing
    /// one, and changes nothing: `{"key","entries","notes"}`.
    PlaceRing {
        /// The list, in any layout.
        text: String,
        /// The operator's choice of the ring.
        ring: Option<String>,
    },
    /// Describes what saving these changes to rings' member lists would do, and changes nothing:
    /// `{"effects"}`.
    PreviewRings {
        /// As for [`Self::SaveSettings`].
        changes: BTreeMap<String, Option<String>>,
    },
    /// The consequences of leaving a group; it changes nothing: `{"effects"}`.
    PreviewDeparture {
        /// The group, if the node has several.
        group: Option<String>,
        /// Whether its list is deleted too.
        ends_ring: bool,
    },
    /// Saves a pasted list with the settings of `debal ring join`: `{"ring","terms"}`.
    JoinRing {
        /// The list in any layout, or the command that a newcomer was sent.
        text: String,
        /// The operator's choice of the ring.
        ring: Option<String>,
        /// Whether only the terms are returned.
        #[serde(default)]
        dry_run: bool,
    },
    /// See [`crate::ControlRequest::ChangeRing`].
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
    /// Deletes a ring's list and leaves its group, without a vote.
    EndRing {
        /// The ring's name.
        ring: String,
    },
    /// Lists the fee sources, which are the fee rule files that the operator can choose from:
    /// `{"sources":[{"id","name","error"}]}`.
    FeeSources {},
    /// The changes that a fee source would make now: `{"channels","changes","errors","digest"}`.
    PreviewFees {
        /// The source's id.
        source: String,
    },
    /// Sets a channel's fee, and keeps the fee rules from changing it.
    SetFee {
        /// The channel.
        channel: String,
        /// The outbound fee rate; `None` keeps it.
        fee_ppm: Option<u64>,
        /// The outbound base fee; `None` keeps it.
        base_fee_msat: Option<u64>,
        /// The values that the operator saw.
        #[serde(default, skip_serializing_if = "Shown::is_empty")]
        shown: Shown,
    },
    /// Reads a channel's fee from the node: `{"fee_ppm","base_fee_msat"}`.
    ReadFee {
        /// The channel.
        channel: String,
    },
    /// Returns a channel to the fee rules.
    ReleaseFee {
        /// The channel.
        channel: String,
    },
    /// Reverts the newest change of a fee that is set by hand. The fee rules still skip the
    /// channel.
    RevertHeldFee {
        /// The change's number.
        id: i64,
    },
    /// The terms of a membership; it changes nothing.
    CheckGroup {
        /// A message with an invitation; `None` for a new group.
        invitation: Option<String>,
    },
    /// Creates a group.
    CreateGroup {
        /// The group's name.
        name: String,
    },
    /// Joins a group.
    JoinGroup {
        /// A message with an invitation.
        invitation: String,
    },
    /// Votes to remove a member.
    GroupRemove {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// The member's node key.
        member: String,
    },
    /// Settles rebates, and leaves the group.
    LeaveGroup {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
    },
    /// Joins a ring's group again, after this node has left it or was removed.
    RejoinGroup {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
    },
    /// Sets the limits in `learned-fees.conf`.
    BoundLearnedFees {
        /// The lowest rate; `None` keeps it.
        min_ppm: Option<u64>,
        /// The highest rate; `None` keeps it.
        max_ppm: Option<u64>,
        /// The values that the operator saw.
        #[serde(default, skip_serializing_if = "Shown::is_empty")]
        shown: Shown,
    },
    /// See [`crate::ControlRequest::SetChannelSettings`]. If `web.admin` is on, the dashboard's
    /// server converts that request to this action, so that the agent can demand the password.
    SetChannelSettings {
        /// The channel.
        channel: String,
        /// New values by key; `None` removes the key.
        changes: BTreeMap<String, Option<String>>,
        /// The values that the operator saw.
        #[serde(default, skip_serializing_if = "Shown::is_empty")]
        shown: Shown,
    },
    /// See [`crate::ControlRequest::RunRebalance`].
    RunRebalance {
        /// The source channel.
        from: Option<String>,
        /// The target channel.
        to: String,
        /// The amount.
        amount_sat: u64,
        /// The highest fee rate.
        max_ppm: u64,
        /// Only find routes and their price.
        dry_run: bool,
    },
    /// See [`crate::ControlRequest::BalanceRing`].
    BalanceRing {
        /// The ring's name.
        ring: String,
        /// The amount that the operator has accepted.
        amount_sat: u64,
        /// The fee that the operator has accepted.
        max_fee_sat: u64,
    },
    /// See [`crate::ControlRequest::GroupInvite`].
    GroupInvite {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
    },
    /// See [`crate::ControlRequest::GroupPromote`].
    GroupPromote {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// The guest's node key.
        member: String,
    },
    /// Lets a member borrow free of charge, or ends that: `{"trusted"}`.
    GroupTrust {
        /// The group, if the node has several.
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// The member's node key.
        member: String,
        /// Whether the trust ends.
        revoke: bool,
    },
}

impl std::fmt::Debug for AdminAction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("AdminAction(..)")
    }
}
