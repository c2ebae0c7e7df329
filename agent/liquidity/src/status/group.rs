//! The group's part of the status: the membership, and the node's cycles.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// The label of the one group that follows no list.
pub const INVITED_GROUP: &str = "invited";

/// Whether a label is that of a group which has never followed a list. A second such group has a
/// number after a dot.
#[must_use]
pub fn is_invited_label(label: &str) -> bool {
    label.split('.').next() == Some(INVITED_GROUP)
}

/// The stage of a membership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupState {
    /// The node is in no group.
    #[default]
    None,
    /// A member cannot take part, or a listed node has no group yet. Only
    /// [`GroupStatus::problems`] is known.
    Waiting,
    /// The inviter has not responded yet.
    Joining,
    /// The node is on the roster.
    Member,
}

/// The output of `debal group status`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupStatus {
    /// The stage of the membership.
    pub state: GroupState,
    /// The operator's name for the list that the group follows.
    pub ring: Option<String>,
    /// The value of `--group` that selects this group among the node's groups.
    pub label: String,
    /// The group's name.
    pub name: String,
    /// The group's id.
    pub id: String,
    /// The digest of its roster.
    pub roster: String,
    /// This node's key.
    pub me: String,
    /// The current epoch.
    pub epoch: u64,
    /// The length of an epoch.
    pub epoch_ms: u64,
    /// The time until the next epoch.
    pub epoch_remaining_ms: u64,
    /// The key of this epoch's leader, or of its stand-in if it has left.
    pub leader: Option<String>,
    /// The leader's alias.
    pub leader_alias: Option<String>,
    /// The claims and votes of this epoch.
    pub election: Option<super::ElectionStatus>,
    /// The reason that there is no leader, once a whole epoch has had none.
    pub no_leader: Option<String>,
    /// The number of consecutive epochs without a leader.
    pub epochs_without_leader: u32,
    /// The votes that a promotion or removal needs.
    pub majority: usize,
    /// For each protocol capability, the agreed epoch from which its rules apply.
    pub start_epochs: BTreeMap<String, Option<u64>>,
    /// This node's unused invitations.
    pub open_invitations: usize,
    /// The group's time less this machine's.
    pub clock_correction_ms: i64,
    /// The agent's own addresses.
    pub listening: Vec<String>,
    /// The last failure to connect to a member.
    pub connect_error: Option<String>,
    /// The step for which a joining node is waiting.
    pub join_progress: Option<String>,
    /// The traffic to members.
    pub bytes_sent: u64,
    /// The traffic from members.
    pub bytes_received: u64,
    /// The conditions that keep the node from taking part.
    pub problems: Vec<String>,
    /// All members, including this node.
    pub members: Vec<GroupMember>,
    /// The node's cycles.
    pub cycles: Option<CycleStatus>,
    /// The assessment of whether the ring works; `None` for an invited group under the goal
    /// `earnings`.
    pub verdict: Option<super::RingVerdict>,
    /// The proposals and other changes of a ring's members.
    pub changes: super::RingChanges,
    /// Whether the other members have removed this node from the ring.
    pub was_removed: bool,
}

impl GroupStatus {
    /// The name that all output uses for the group. A ring has the name that the operator gave it,
    /// and any other group the one that its founder chose.
    pub fn shown_name(&self) -> &str {
        // A group whose list has vanished keeps the ring's name as its label.
        let has_own_name = !self.label.is_empty() && !is_invited_label(&self.label);
        match &self.ring {
            Some(ring) => ring,
            None if has_own_name || self.name.is_empty() => &self.label,
            None => &self.name,
        }
    }

    /// The members' channels, under the goal `balance`.
    pub fn network(&self) -> Option<&super::NetworkStatus> {
        self.cycles.as_ref()?.network.as_ref()
    }

    /// The rounded imbalance of the members' channels; `None` while no channel is known.
    pub fn imbalance_percent(&self) -> Option<u32> {
        let network = self.network().filter(|network| !network.channels.is_empty())?;
        // Round to the nearest percent, which is 10,000 ppm.
        Some(network.imbalance_ppm.saturating_add(5_000) / 10_000)
    }
}

/// A member on the roster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupMember {
    /// The key of the member's node.
    pub key: String,
    /// The key of the member's agent.
    pub identity: String,
    /// The member's alias, or else the beginning of its key.
    pub alias: String,
    /// `voter` or `guest`.
    pub role: String,
    /// Whether it is this node.
    pub me: bool,
    /// Whether its agent was heard from recently.
    pub online: bool,
    /// Whether elections continue without it, because it is absent.
    pub lapsed: bool,
    /// Whether elections continue without the member, because it withholds its vote.
    pub bypassed: bool,
    /// Whether it cannot lead, because its identity was replaced again within a week.
    pub barred: bool,
    /// Whether this agent has a connection to it.
    pub connected: bool,
    /// The alias of the member that invited this one.
    pub invited_by: Option<String>,
    /// The votes for its promotion.
    pub promotion_votes: usize,
    /// The votes for its removal.
    pub removal_votes: usize,
    /// The member's protocol capabilities; `None` until it has announced them.
    pub capabilities: Option<Vec<String>>,
    /// Whether it lacks one of this agent's capabilities.
    pub should_upgrade: bool,
    /// Whether it has a capability that this agent lacks.
    pub newer: bool,
}

/// The node's cycles and rebates.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CycleStatus {
    /// The state of cycles, or the reason why there are none.
    pub state: Option<String>,
    /// The text of `state` for the dashboard, which names no command.
    pub summary: Option<String>,
    /// The whole status, for people.
    pub lines: Vec<String>,
    /// The sums of the cycles that have ended.
    #[serde(flatten)]
    pub totals: CycleTotals,
    /// The number of cycles in flight.
    pub open: usize,
    /// The cycles in flight.
    pub open_cycles: Vec<CycleSummary>,
    /// The last cycle that failed.
    pub last_failure: Option<CycleSummary>,
    /// The members with which this node makes no cycles now.
    pub suspended: Vec<Value>,
    /// The rebates that members owe.
    pub owed_to_us_msat: u64,
    /// The rebates that this node owes.
    pub owed_by_us_msat: u64,
    /// The rebates on which two members disagree.
    pub disputed_msat: u64,
    /// The part of `owed_to_us_msat` that is late.
    pub overdue_msat: u64,
    /// The rebates that members bill from before this node lost its data.
    pub unverified: Vec<UnverifiedRebate>,
    /// Under the goal `balance`, the other members and whether the node lends to them.
    pub trust: Vec<MemberTrust>,
    /// Under that goal, the members' channels.
    pub network: Option<super::NetworkStatus>,
    /// The reason that cycles have stopped.
    pub failure: Option<String>,
    /// How well each route estimator has predicted the results of this node's payments.
    pub estimator: Option<EstimatorScores>,
}

/// The operator's decision on another member, under the goal `balance`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberTrust {
    /// The key of the member's node.
    pub key: String,
    /// The member's alias, or else the beginning of its key.
    pub alias: String,
    /// Whether it may borrow free of charge.
    pub trusted: bool,
    /// Whether the operator has ended that trust.
    pub revoked: bool,
    /// Whether it is on the group's list.
    pub listed: bool,
    /// Whether the operator has deleted it from that list.
    pub delisted: bool,
    /// Whether it lends under the goal `balance`; `None` while it has published nothing.
    pub has_goal: Option<bool>,
    /// Whether it lends to this node; `None` unless it has the goal.
    pub trusts_us: Option<bool>,
}

/// The node's cycles that have ended.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CycleTotals {
    /// The cycles that have settled.
    pub committed: u64,
    /// The cycles that have failed.
    pub rolled_back: u64,
    /// The cycles that were planned with this node, but failed without its having consented to
    /// them. Counted since the agent started.
    pub unconsented: u64,
    /// The amount of the settled ones.
    pub moved_msat: u64,
    /// The cost of the settled cycles, after rebates.
    pub cost_msat: i64,
    /// The saving against rebalancing alone, summed over the cycles that had a quote for that.
    pub saved_msat: i64,
    /// The settled cycles that had no such quote.
    pub without_quote: u64,
    /// The time of the first committed cycle. When the agent starts, it drops cycles that are over
    /// 30 days old from these totals.
    pub since_unix_ms: Option<u64>,
}

/// A debt that the node has no record of, and that awaits the operator's decision.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UnverifiedRebate {
    /// The id by which it is approved or declined.
    pub id: String,
    /// The creditor's alias.
    pub alias: String,
    /// The amount.
    pub amount_msat: u64,
}

/// A cycle in the status.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CycleSummary {
    /// The cycle's id.
    pub id: String,
    /// The amount that the cycle moves.
    pub amount_msat: u64,
    /// The time since it was planned.
    pub age_s: u64,
    /// The block at which its HTLC expires.
    pub expiry_height: Option<u32>,
    /// The reason that the cycle has failed.
    pub reason: Option<String>,
    /// The other fields of its row in `debal cycles`.
    #[serde(flatten)]
    pub details: Map<String, Value>,
}

/// The mean log losses of the route estimators on this node's own attempts; lower is better.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EstimatorScores {
    /// The number of hops whose result was uncertain.
    pub results: u64,
    /// The loss of the graph neural network (GNN).
    pub model_loss: Option<f64>,
    /// The loss of the estimator with a fixed prior.
    pub bounds_loss: Option<f64>,
    /// The loss of a simple rule, which assumes that the side of a channel with the higher fee is
    /// empty.
    pub rule_loss: Option<f64>,
    /// Whether the GNN scores routes.
    pub model_in_use: bool,
    /// Whether the rule behind `rule_loss` scores routes.
    pub rule_in_use: bool,
}

/// The result of a channel's last bid.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BidSummary {
    /// The result in one sentence.
    pub text: String,
    /// The other fields of its row in `debal group plan`.
    #[serde(flatten)]
    pub details: Map<String, Value>,
}
