//! The verdict on a ring: whether it works, and what it has achieved. A *correction* is a rebalance
//! of a ring's channel whose balance has crossed its threshold.

use super::{ChannelStatus, RequestStatus};
use serde::{Deserialize, Serialize};

/// Whether a ring works.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RingState {
    /// The agents are still finding each other.
    #[default]
    Forming,
    /// No channel needs a correction, or one is under way.
    Working,
    /// The ring cannot make a correction, or has not made one in time.
    Blocked,
}

impl RingState {
    /// The state's name in texts, JSON and metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Forming => "forming",
            Self::Working => "working",
            Self::Blocked => "blocked",
        }
    }
}

/// The reason for a ring's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RingCause {
    /// Other agents have yet to join or to connect.
    #[default]
    AwaitingMembers,
    /// No channel is beyond its threshold.
    Balanced,
    /// A channel is beyond its threshold, and its correction is not yet late.
    Correcting,
    /// The goal is `earnings`, so the balances are not judged.
    Trading,
    /// The operator has paused rebalancing.
    Paused,
    /// The mode is `observe`.
    Observing,
    /// The node or the cycle service does not work.
    Outage,
    /// The node cannot take part in the group.
    Membership,
    /// Members or channels are offline.
    Offline,
    /// An HTLC or a cycle does not end.
    Stuck,
    /// Listed nodes run no agent, and this node does not pay their fees.
    MissingAgents,
    /// The leader finds no cycle, or its cycles fail. Also any cause of a later release.
    #[serde(other)]
    NoCycle,
}

impl RingCause {
    /// The state that it leads to.
    #[must_use]
    pub const fn state(self) -> RingState {
        match self {
            Self::AwaitingMembers => RingState::Forming,
            Self::Balanced | Self::Correcting | Self::Trading => RingState::Working,
            _ => RingState::Blocked,
        }
    }

    /// Whether the to-do list needs an alert for this cause. The other causes that block a ring are
    /// the operator's choice, or already have an alert of their own.
    #[must_use]
    pub const fn needs_alert(self) -> bool {
        matches!(self, Self::Offline | Self::Stuck | Self::MissingAgents | Self::NoCycle)
    }
}

/// The assessment of a ring. Every view shows this same one.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RingVerdict {
    /// Whether it works.
    pub state: RingState,
    /// The reason for the state.
    pub cause: RingCause,
    /// The ring's name and its state.
    pub title: String,
    /// The cause in words, without the last full stop.
    pub reason: String,
    /// What the operator should do, also without the last full stop. It is shown before `command`.
    pub remedy: Option<String>,
    /// A complete command.
    pub command: Option<String>,
    /// The instructions for the operators of the listed nodes without an agent.
    pub partner_message: Option<String>,
    /// The keys of the peers whose channels the ring keeps rebalancing.
    pub kept_peers: Vec<String>,
    /// A manual payment that would rebalance the ring even though some of its nodes run no agent.
    pub payment: Option<RingPayment>,
    /// The ring's results of the last week; `None` until the accounting records have been read.
    pub week: Option<RingWeek>,
}

impl RingVerdict {
    /// Marks a channel that the ring keeps rebalancing, and reports its requests as needing no
    /// action. The pass that wrote their text considered only what the node can do alone.
    pub fn apply_to(&self, channel: &mut ChannelStatus, requests: &mut [RequestStatus]) {
        if !self.kept_peers.contains(&channel.peer) || !channel.peer_up {
            return;
        }

        channel.kept_by_ring = true;
        for request in requests.iter_mut().filter(|open| open.channel == Some(channel.channel)) {
            let peer = channel.peer_name();
            request.text = format!("The channel with {peer} is in use: the ring rebalances it");
            request.needs_action = false;
        }
    }
}

/// One payment around the whole ring that takes the node's two channels towards half.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RingPayment {
    /// The amount.
    pub amount_sat: u64,
    /// The other nodes' fees, rounded up.
    pub max_fee_sat: u64,
    /// The command that sends it.
    pub command: String,
}

/// The forwards, income and costs of the node's channels in a ring, for today and the six UTC days
/// before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RingWeek {
    /// The payments that were forwarded out through them, as of the last pass.
    pub forwards: u64,
    /// The fees that those forwards earned.
    pub earned_msat: u64,
    /// The forwards that failed for lack of their balance; `None` if they are unknown.
    pub failed_forwards: Option<super::FailedForwards>,
    /// The time of that pass.
    pub forwards_unix_ms: u64,
    /// The amount that cycles and circular payments have moved into them.
    pub moved_msat: u64,
    /// The cost of moving that amount, after rebates and with the fees of paying them.
    pub cost_msat: i64,
    /// The last such rebalance.
    pub last_correction: Option<RingCorrection>,
}

/// A settled rebalance in a ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RingCorrection {
    /// The time of the rebalance.
    pub unix_ms: u64,
    /// The amount that the rebalance moved.
    pub amount_msat: u64,
}

/// The message that asks other operators to run DEBAL for the ring whose list is `entries`.
pub fn partner_message(entries: &[String], announces_limits: bool) -> String {
    let options = if announces_limits { " --announce-limits" } else { "" };
    format!(
        "Let's keep our ring balanced with DEBAL. Check these keys, and save them as\n\
         ring.txt:\n\n{}\n\n\
         Install DEBAL and start `debal agent` beside your node. Then read the terms,\n\
         and accept them:\n\n\
         debal ring keep ring.txt --dry-run{options}\n\
         debal ring keep ring.txt --write{options}\n",
        entries.join("\n")
    )
}
