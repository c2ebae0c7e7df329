//! The contract of `report.json`.
//!
//! Fields may be added; the ones here must never change their name, unit or meaning. A value that
//! was not observed is null, never a made-up 0.

use super::group::{ExperimentSettings, Members, SharedCycles};
use crate::balances::StartingBalances;
use crate::demand::Pattern;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The fields of an arm that did not run or finish are null.
pub(super) fn null_as_default<'de, D: serde::Deserializer<'de>, T: Default + Deserialize<'de>>(
    field: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(field)?.unwrap_or_default())
}

/// The whole report. Elections, gossip, cycles, leaders and memory are of the arm with rebalancing.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The network.
    pub topology: TopologyReport,
    /// Seed of identities, balances and demand.
    pub seed: u64,
    /// Epochs that ended, with a leader or without.
    #[serde(deserialize_with = "null_as_default")]
    pub epochs: u64,
    /// Length of an epoch.
    pub epoch_ms: u64,
    /// Epochs led, by node identity.
    pub leaders: BTreeMap<String, u64>,
    /// Elections.
    #[serde(deserialize_with = "null_as_default")]
    pub elections: ElectionReport,
    /// Gossip.
    pub gossip: GossipReport,
    /// Cycles.
    #[serde(deserialize_with = "null_as_default")]
    pub cycles: CycleReport,
    /// The three arms.
    pub arms: Arms,
    /// Where a gain can come from; reports of earlier versions lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gain: Option<GainReport>,
    /// The audits of both arms together.
    pub audit: AuditReport,
    /// Mean resident memory of an agent at the end, MiB.
    #[serde(deserialize_with = "null_as_default")]
    pub memory_mib_per_agent: f64,
    /// Wall time of the whole run, seconds.
    pub wall_s: f64,
    /// What a run over Lightning nodes has more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lightning: Option<LightningReport>,
    /// How the run was set up.
    pub settings: SettingsReport,
    /// The members, and their figures in each arm.
    pub(crate) group: Members,
    /// What the pictures are drawn from.
    pub detail: Detail,
}

/// The network.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopologyReport {
    /// File and how it was cut.
    pub source: String,
    /// Nodes, one agent each.
    pub nodes: u64,
    /// Channels.
    pub channels: u64,
    /// Sum of capacities.
    pub capacity_msat: u64,
}

/// Elections; times run from the epoch's start to the certificate at each agent.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ElectionReport {
    /// Epochs with a certified leader.
    pub certified: u64,
    /// Epochs without.
    pub skipped: u64,
    /// Median time to the certificate.
    pub p50_ms: Option<u64>,
    /// 99th percentile.
    pub p99_ms: Option<u64>,
    /// Epochs in which agents certified different leaders (two rounds): costs efficiency only.
    #[serde(default)]
    pub split: u64,
}

/// Gossip.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct GossipReport {
    /// Bytes sent per node and epoch.
    pub bytes_per_node_per_epoch: Option<f64>,
}

/// Cycles.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CycleReport {
    /// In published plans.
    pub planned: u64,
    /// Settled on every hop.
    pub committed: u64,
    /// Begun and undone.
    pub rolled_back: u64,
    /// Not begun: a party said no or stayed silent.
    pub refused: u64,
    /// The same by reason, as parties name it.
    #[serde(default)]
    pub refusals: BTreeMap<String, u64>,
    /// Median time from start to settled.
    pub commit_p50_ms: Option<u64>,
    /// 99th percentile.
    pub commit_p99_ms: Option<u64>,
    /// Sum of the amounts of committed cycles (each counted once, not per hop).
    pub moved_msat: u64,
    #[serde(flatten)]
    pub(crate) of_members: SharedCycles,
}

/// The three arms.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Arms {
    /// Without rebalancing.
    #[serde(deserialize_with = "null_as_default")]
    pub off: ArmReport,
    /// Each member rebalances by itself.
    #[serde(deserialize_with = "null_as_default")]
    pub alone: ArmReport,
    /// The members rebalance together.
    #[serde(deserialize_with = "null_as_default")]
    pub on: ArmReport,
}

/// What knowing and what rebalancing add to the arm without rebalancing.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct GainReport {
    /// Share that payers would deliver who knew every balance. It is computed, as maximum flows.
    pub ideal_ratio: f64,
    /// That less the share delivered without rebalancing, percentage points.
    pub knowing_points: f64,
    /// The share delivered with rebalancing less the share without, percentage points.
    pub rebalancing_points: f64,
    /// Channels in which one end has under a tenth at the end, without rebalancing.
    pub drained_off: u64,
    /// The same with it.
    pub drained_on: u64,
}

/// One arm.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ArmReport {
    /// Payments tried.
    pub payments: u64,
    /// Payments delivered.
    pub succeeded: u64,
    /// Delivered / tried.
    pub success_ratio: f64,
    /// Delivered without one failed attempt / tried.
    #[serde(default)]
    pub at_once_ratio: f64,
    /// Attempts that failed, over all payments.
    #[serde(default)]
    pub failed_attempts: u64,
    /// The same as payers expected it of the routes they chose.
    #[serde(default)]
    pub expected_ratio: f64,
    /// Sum of delivered amounts.
    pub volume_msat: u64,
    /// Mean Gini coefficient of outbound ratios when payments started.
    pub imbalance_before: f64,
    /// The same after everything settled.
    pub imbalance_after: f64,
    /// Sum of amounts tried.
    pub demand_msat: u64,
    /// Fees paid by payers.
    pub fees_msat: u64,
    /// Failed payments by reason.
    pub failures: BTreeMap<String, u64>,
    /// Seconds and share delivered of the payments around that moment.
    pub success_over_time: Vec<(f64, f64)>,
    /// Seconds and imbalance.
    pub imbalance_over_time: Vec<(f64, f64)>,
}

/// Both arms' audits.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditReport {
    /// Initial total minus final total; the absolute values of both arms added.
    pub lost_msat: u64,
    /// Locks open after draining.
    pub open_locks: u64,
    /// Checks made.
    pub invariants_checked: u64,
    /// Checks that failed.
    pub violations: u64,
    /// Those checks in words, at most a hundred.
    pub findings: Vec<String>,
}

/// The Lightning nodes of both arms.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct LightningReport {
    /// Seconds from the first process to the last channel that every node knows, mean of the arms.
    pub opened_s: f64,
    /// Fees paid to the nodes between, as the nodes themselves count them.
    pub fees_msat: u64,
    /// Fees paid to the miner.
    pub chain_fees_sat: u64,
    /// Channels closed by force.
    pub forced_closes: u64,
    /// Mean resident memory of a node at the end, MiB; null where the system does not tell.
    pub memory_mib_per_node: Option<f64>,
}

/// How the run was set up.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct SettingsReport {
    /// Channel backend.
    pub backend: String,
    /// Distribution of starting balances.
    pub balances: StartingBalances,
    /// Pattern of demand.
    pub demand: Pattern,
    /// Share of payments on pairs that never circulate.
    pub dag_share: f64,
    /// Where amounts come from.
    pub amounts: String,
    /// Factor on amounts.
    pub load: f64,
    /// Mean payments per second.
    pub payments_per_second: f64,
    /// Seconds of payments per arm.
    pub duration_s: f64,
    /// Routes a payment may try.
    pub attempts: u32,
    /// It is set once the arms have run.
    #[serde(flatten)]
    pub(crate) experiment: Option<ExperimentSettings>,
}

/// What the pictures are drawn from.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detail {
    /// Nodes in graph order.
    pub nodes: Vec<NodeDetail>,
    /// Channels in graph order.
    pub channels: Vec<ChannelDetail>,
}

/// One node.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeDetail {
    /// Announced name.
    pub alias: String,
    /// Public key in the graph.
    pub pubkey: String,
    /// Identity in this run.
    pub node: String,
    /// Sum of its channels' capacities: its weight in elections.
    pub capacity_sat: u64,
}

/// One channel.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelDetail {
    /// Short channel id.
    pub channel: String,
    /// Node numbers of its ends.
    pub ends: [usize; 2],
    /// Capacity.
    pub capacity_msat: u64,
    /// What end 0 owned at the start.
    pub before_msat: u64,
    /// At the end without rebalancing.
    #[serde(deserialize_with = "null_as_default")]
    pub after_off_msat: u64,
    /// At the end of the arm `alone`.
    pub after_alone_msat: Option<u64>,
    /// At the end with rebalancing.
    #[serde(deserialize_with = "null_as_default")]
    pub after_on_msat: u64,
}
