//! The agent's reports: its status, a channel's explanation, its proposals and its to-do list.
//!
//! Their serialisation is the JSON of the control socket, so a field keeps its name.
//! Missing fields are read as defaults, because an agent runs on while its package is upgraded.

mod announced_limits;
mod capacity;
mod election;
mod explanation;
mod group;
mod network;
mod proposals;
mod ring_changes;
pub mod todo;
mod verdict;

pub use announced_limits::{FailedForwards, LimitStatus};
pub use capacity::{Shortage, Unusable};
pub use election::{CertificateCheck, Claim, ElectionStatus};
pub use explanation::{Explanation, FeeValue, Forecast, Obstacle, PolicyAdvice, PolicyRequest};
pub use group::{
    BidSummary, CycleStatus, CycleSummary, CycleTotals, EstimatorScores, GroupMember, GroupState,
    GroupStatus, INVITED_GROUP, MemberTrust, UnverifiedRebate, is_invited_label,
};
pub use network::{ImbalanceSample, NetworkChannel, NetworkNode, NetworkStatus};
pub use proposals::{Change, FeePolicy, FeeProposal, Proposals, Proposed, RebalanceProposal};
pub use ring_changes::{
    ADDITION_PERMITS, DepartedNode, ManualEdit, OwnAnswer, REMOVAL_MEANS, RingAction, RingChanges,
    RingProposal,
};
pub use todo::TodoItem;
pub use verdict::{
    RingCause, RingCorrection, RingPayment, RingState, RingVerdict, RingWeek, partner_message,
};

use crate::Mode;
use crate::capacity::CapacityQuestion;
use debal_types::{ChannelId, NodeKey};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The output of `debal status`: the balances as last read, the decisions of the last pass, and the
/// agent's current state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The node's key; `None` until it has responded.
    pub node: Option<String>,
    /// The node's alias.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    /// The block height.
    pub height: Option<u32>,
    /// The time of the last pass.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub looked_unix_ms: Option<u64>,
    /// The time at which the balances were read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub balances_unix_ms: Option<u64>,
    /// The rebalancing mode; `None` for a group member that has set none, and so runs only cycles.
    pub mode: Option<Mode>,
    /// Whether automatic rebalancing runs; `Some(false)` during a pause.
    pub rebalancing: Option<bool>,
    /// The number of proposals that await approval.
    pub waiting: usize,
    /// The cost of all rebalancing in the last hour, with that of payments in flight.
    pub fees_hour_msat: u64,
    /// The cost of all rebalancing in the last 24 hours, with that of payments in flight.
    pub fees_day_msat: u64,
    /// The limit of `fees_hour_msat`.
    pub budget_hour_msat: u64,
    /// The limit of `fees_day_msat`.
    pub budget_day_msat: u64,
    /// The default fee limit of a rebalance.
    pub fee_max_ppm: u32,
    /// The node's payback account.
    pub payback: PaybackStatus,
    /// The reason that the node cannot be managed.
    pub trouble: Option<String>,
    /// Whether `channels` is out of date, because it was read before `trouble` began.
    pub stale: bool,
    /// The reason that the agent itself does not work: a pass is overdue, or a core task has ended.
    pub unhealthy: Option<String>,
    /// Lasting problems.
    pub warnings: Vec<String>,
    /// The operations that the settings need and the macaroon does not allow.
    pub missing_permissions: Vec<String>,
    /// The amount that the node can pay over its usable channels; `None` before the first pass.
    pub can_send_msat: Option<u64>,
    /// The amount that the node can receive over its usable channels.
    pub can_receive_msat: Option<u64>,
    /// The capacity that these two totals leave out, the largest first.
    pub unusable: Vec<Unusable>,
    /// The warnings that the node can send or receive too little.
    pub capacity_warnings: Vec<Shortage>,
    /// The ids of capacity warnings that were withdrawn, because the settings have changed or
    /// because the node's payments may not be real demand.
    pub withdrawn_warnings: Vec<String>,
    /// The shortages that matter only if the node's payments are real demand, which is in doubt.
    pub capacity_questions: Vec<CapacityQuestion>,
    /// Whether the operator has declared the node's role (`policy.role`). Otherwise the capacity
    /// warnings infer it from the node's payments.
    pub role_declared: bool,
    /// Whether the node pays or receives more than dust.
    pub has_own_payments: bool,
    /// The reason that the agent cannot see the node's own payments, unless a warning gives it.
    pub unread_payments: Option<String>,
    /// The forwards that failed for lack of balance; `None` if they are unknown.
    pub failed_forwards: Option<FailedForwards>,
    /// The open channels.
    pub channels: Vec<ChannelStatus>,
    /// The force closes whose funds have not all returned.
    pub force_closes: Vec<ForceClose>,
    /// The HTLCs that expire first.
    pub pending_htlcs: Vec<Htlc>,
    /// The HTLCs that are stuck.
    pub hanging: Vec<StuckHtlc>,
    /// The crossed thresholds, the most valuable first.
    pub requests: Vec<RequestStatus>,
    /// Everything that needs the operator, in the order in which it is shown.
    pub todo: Vec<TodoItem>,
    /// The proposals that are only shown, because the mode does not allow them.
    pub observed: Vec<TodoItem>,
    /// The configured notification services.
    pub messages: Vec<String>,
    /// The services that refuse messages permanently, each with its HTTP status.
    pub refusing_services: BTreeMap<String, u16>,
    /// The services that have long accepted no message, each with its last error.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failing_services: BTreeMap<String, String>,
    /// The id that the refusing Telegram chat has now, if it has become a supergroup.
    pub new_telegram_chat: Option<i64>,
    /// The oldest group; `None` outside any.
    pub group: Option<GroupStatus>,
    /// All groups, the oldest first.
    pub groups: Vec<GroupStatus>,
    /// The node's cycles; `None` for an agent that was never a group member.
    pub cycles: Option<CycleStatus>,
    /// The agent's process id.
    pub pid: u32,
    /// The resident memory of the agent's process.
    pub rss_bytes: u64,
}

/// A budget counts as used up when a twentieth is left, which rarely pays for a rebalance.
const BUDGET_REMAINDER_DIVISOR: u64 = 20;

/// The use of the fee budget in one period.
#[derive(Clone, Copy, Debug)]
pub struct BudgetUse {
    /// `day` or `hour`.
    pub period: &'static str,
    /// The fees that count in it.
    pub spent_msat: u64,
    /// Its limit.
    pub limit_msat: u64,
}

impl BudgetUse {
    /// The amount that can still be spent.
    pub const fn remaining_msat(&self) -> u64 {
        self.limit_msat.saturating_sub(self.spent_msat)
    }

    /// Whether spending has used it up. A limit of zero is deliberate, and does not count.
    pub const fn is_used_up(&self) -> bool {
        self.limit_msat > 0 && self.remaining_msat() <= self.limit_msat / BUDGET_REMAINDER_DIVISOR
    }
}

impl Status {
    /// The daily and the hourly budget.
    pub const fn budgets(&self) -> [BudgetUse; 2] {
        [
            BudgetUse {
                period: "day",
                spent_msat: self.fees_day_msat,
                limit_msat: self.budget_day_msat,
            },
            BudgetUse {
                period: "hour",
                spent_msat: self.fees_hour_msat,
                limit_msat: self.budget_hour_msat,
            },
        ]
    }

    /// The verdict of each ring.
    pub fn verdicts(&self) -> impl Iterator<Item = &RingVerdict> {
        self.groups.iter().filter_map(|group| group.verdict.as_ref())
    }

    /// Whether automatic rebalancing is paused.
    pub fn is_paused(&self) -> bool {
        self.rebalancing == Some(false)
    }

    /// The reason for which the agent can neither pay nor change a fee by itself, as a clause.
    pub fn obstacle(&self) -> Option<&'static str> {
        if self.is_paused() {
            Some("rebalancing is paused")
        } else {
            self.trouble.as_ref().map(|_| "the node cannot be managed")
        }
    }

    /// The node's alias, or else the beginning of its key.
    pub fn node_name(&self) -> Option<&str> {
        Some(name(self.alias.as_deref(), self.node.as_deref()?))
    }
}

/// The alias, or the beginning of the key if the alias is missing or blank.
fn name<'a>(alias: Option<&'a str>, key: &'a str) -> &'a str {
    alias.filter(|alias| !alias.trim().is_empty()).or(key.get(..8)).unwrap_or(key)
}

/// An open channel.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ChannelStatus {
    /// The short channel id.
    #[serde(with = "debal_types::channel_text")]
    pub channel: ChannelId,
    /// The peer's key.
    pub peer: String,
    /// The peer's alias, as the peer chose it.
    pub alias: Option<String>,
    /// The capacity.
    pub capacity_msat: u64,
    /// The local balance.
    pub local_msat: u64,
    /// The remote balance.
    pub remote_msat: u64,
    /// The amount in pending HTLCs.
    pub locked_msat: u64,
    /// The pending splice. The capacity and the balances above already allow for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub splice: Option<PendingSplice>,
    /// The target of the local balance.
    pub target_msat: u64,
    /// The local share of the capacity.
    pub outbound_percent: u64,
    /// Whether the agent lets it deplete on purpose.
    pub left_alone: bool,
    /// Whether a ring keeps rebalancing it, so that its forecast is no cause for alarm.
    pub kept_by_ring: bool,
    /// Whether it can carry payments now.
    pub peer_up: bool,
    /// Whether the node still lists it during its close.
    #[serde(default)]
    pub closing: bool,
    /// The median time until it is depleted.
    pub depletion_ms: Option<u64>,
    /// The median time until it is full.
    pub saturation_ms: Option<u64>,
    /// The section of the fee rules that applies.
    pub fee_rule: Option<String>,
    /// Whether that section leaves the rate to the fee learner.
    pub fee_learned: bool,
    /// Our fee rate; `None` until the graph has our policy.
    pub fee_ppm: Option<i64>,
    /// Our base fee.
    pub base_fee_msat: Option<i64>,
    /// The peer's fee rate.
    pub peer_fee_ppm: Option<i64>,
    /// The peer's base fee.
    pub peer_base_fee_msat: Option<i64>,
    /// Our largest HTLC; `None` until the graph has our policy.
    pub limit: Option<LimitStatus>,
    /// The forwards that failed for lack of its balance; `None` if they are unknown.
    pub failed_forwards: Option<FailedForwards>,
    /// Whether the node has another channel with the same peer.
    pub has_parallel: bool,
}

impl ChannelStatus {
    /// The channel's name in a sentence. It has the id if the peer's name does not identify it.
    pub fn label(&self) -> String {
        let name = self.peer_name();
        if self.has_parallel { format!("{name} ({})", self.channel) } else { name.to_owned() }
    }

    /// The peer's alias, or else the beginning of its key.
    pub fn peer_name(&self) -> &str {
        name(self.alias.as_deref(), &self.peer)
    }
}

/// A force close that is not resolved yet.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ForceClose {
    /// The channel; `None` if the node no longer tells its id.
    #[serde(default, with = "debal_types::channel_text")]
    pub channel: Option<ChannelId>,
    /// The peer's key.
    pub peer: String,
    /// The most that has yet to return to the wallet.
    pub locked_msat: u64,
    /// All of that in one sentence.
    pub text: String,
}

impl ForceClose {
    /// Describes a force close.
    pub fn new(
        channel: Option<ChannelId>,
        peer: &NodeKey,
        alias: Option<&str>,
        locked_msat: u64,
    ) -> Self {
        let peer = peer.to_string();
        let subject = channel.map_or_else(|| "A channel".to_owned(), |id| format!("Channel {id}"));
        let text = format!(
            "{subject} with {} was force-closed; up to {} sat are locked",
            name(alias, &peer),
            crate::thousands(locked_msat / 1_000)
        );
        Self { channel, peer, locked_msat, text }
    }
}

/// A splice that is not locked yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PendingSplice {
    /// The amount that it will add to the local balance.
    pub incoming_msat: u64,
}

impl std::fmt::Display for PendingSplice {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.incoming_msat / 1_000 {
            0 => f.write_str("pending; the capacity and the balance allow for it"),
            sat => write!(f, "pending; it will add {} sat of local balance", crate::thousands(sat)),
        }
    }
}

/// The direction of an HTLC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Side {
    /// The peer offered it.
    Incoming,
    /// The node offered it.
    Outgoing,
}

/// A pending HTLC.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Htlc {
    /// The channel that carries the HTLC.
    #[serde(with = "debal_types::channel_text")]
    pub channel: ChannelId,
    /// Whether the peer or this node offered the HTLC.
    pub side: Side,
    /// The HTLC's amount.
    pub amount_msat: u64,
    /// The block at which it expires.
    pub expiry: u32,
}

/// An HTLC that has been pending for too long.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StuckHtlc {
    /// The HTLC.
    #[serde(flatten)]
    pub htlc: Htlc,
    /// The key of its channel's peer.
    pub peer: Option<String>,
    /// When it was first seen.
    pub since_unix_ms: u64,
}

/// A crossed threshold.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestStatus {
    /// See [`crate::Request::name`].
    pub cause: String,
    /// The channel; `None` if the request concerns the whole node.
    #[serde(default, with = "debal_types::channel_text")]
    pub channel: Option<ChannelId>,
    /// The request, and what the agent does about it, in one sentence.
    pub text: String,
    /// The fees that a week in this state is expected to cost.
    pub stake_msat: u64,
    /// Whether the shortage affects any demand, and so calls for action.
    pub needs_action: bool,
}

/// The payback account of the node or of a peer.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PaybackStatus {
    /// The value of `rebalancing.payback`.
    pub scope: String,
    /// Whether the limit holds rebalances back.
    pub in_force: bool,
    /// The cost that forwards have not recovered.
    pub unrecovered_msat: u64,
    /// The maximum price of the rebalances in flight.
    pub reserved_msat: u64,
    /// The limit of both together.
    pub limit_msat: u64,
    /// The bought local balance that forwards have not used yet.
    pub unsold_msat: u64,
    /// Seconds until an unrecovered cost is written off, if nothing more is bought.
    pub new_trial_in_s: Option<u64>,
}
