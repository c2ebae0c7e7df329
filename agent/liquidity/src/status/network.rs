//! The group's network as one member knows it from the members' loans.

use serde::{Deserialize, Serialize};

/// The members' channels, and how far their balances are from an even split.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkStatus {
    /// All members, and the listed nodes without an agent.
    pub nodes: Vec<NetworkNode>,
    /// The channels between two of them. Parallel ones are added up.
    pub channels: Vec<NetworkChannel>,
    /// The imbalance of `channels`: 0 if all are evenly split, and a million if all are one-sided.
    pub imbalance_ppm: u32,
    /// A lower bound on the imbalance that cycles can reach, since no cycle changes a node's total
    /// balance.
    pub irreducible_ppm: u32,
    /// Both figures since the agent's start, oldest first.
    pub history: Vec<ImbalanceSample>,
    /// The time until the next epoch's plan. A rebalancing request causes an earlier plan.
    pub next_plan_s: u64,
}

/// A member, and the totals of its lent channels.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkNode {
    /// The key of the member's node.
    pub key: String,
    /// The member's alias, or else the beginning of its key.
    pub alias: String,
    /// Whether it is this node.
    pub me: bool,
    /// Whether its agent was heard from recently.
    pub online: bool,
    /// The total capacity of the member's lent channels.
    pub capacity_sat: u64,
    /// The member's total balance in those channels.
    pub local_sat: u64,
    /// The number of the member's lent channels whose peer is not a member, or does not share the
    /// channel with the group.
    pub outside_channels: usize,
    /// Whether `local_sat` is so far from half of `capacity_sat` that no cycle can balance its
    /// channels.
    pub causes_imbalance: bool,
}

/// The channels between two members.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkChannel {
    /// The key of the member that has published the balance.
    pub from: String,
    /// The key of its peer.
    pub to: String,
    /// The capacity.
    pub capacity_sat: u64,
    /// The balance of `from`, to 1 % of the capacity.
    pub local_sat: u64,
    /// The time since it was published. Later cycles are included, and later payments are not.
    pub age_s: u64,
}

/// The imbalance at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ImbalanceSample {
    /// The time.
    pub unix_ms: u64,
    /// See [`NetworkStatus::imbalance_ppm`].
    pub imbalance_ppm: u32,
    /// See [`NetworkStatus::irreducible_ppm`].
    pub irreducible_ppm: u32,
}
