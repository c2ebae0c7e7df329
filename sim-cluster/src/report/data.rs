//! The schema of `report.json`. An *arm* is one run of the same payments: without rebalancing
//! (`off`), with each member rebalancing by itself (`alone`), or with the members in a group (`on`,
//! also called `together`).
//!
//! Scripts depend on it: fields may be added, but existing ones keep their name, unit and meaning.
//! A value that was not observed is null, and not 0.

use super::group::{ExperimentSettings, Members, SharedCycles};
use crate::balances::StartingBalances;
use crate::demand::Pattern;
use crate::results::Provenance;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Deserializes null as the default value. The fields of an arm that did not run or finish are null
/// in the JSON.
pub(super) fn null_as_default<'de, D: serde::Deserializer<'de>, T: Default + Deserialize<'de>>(
    field: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(field)?.unwrap_or_default())
}

/// The whole report. Elections, gossip, cycles, leaders and memory are measured in the arm `on`.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Report {
    pub topology: TopologyReport,
    /// The seed of identities, balances and payments.
    pub seed: u64,
    /// The number of epochs that have ended, with or without a leader.
    #[serde(deserialize_with = "null_as_default")]
    pub epochs: u64,
    pub epoch_ms: u64,
    /// The number of epochs that each node has led, by its key.
    pub leaders: BTreeMap<String, u64>,
    #[serde(deserialize_with = "null_as_default")]
    pub elections: ElectionReport,
    pub gossip: GossipReport,
    #[serde(deserialize_with = "null_as_default")]
    pub cycles: CycleReport,
    pub arms: Arms,
    /// The possible and the actual gain in delivered payments. It is absent unless both `off` and
    /// `on` have finished, and in reports of older versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gain: Option<GainReport>,
    /// The audits of all arms together.
    pub audit: AuditReport,
    /// The mean resident memory of an agent at the end.
    #[serde(deserialize_with = "null_as_default")]
    pub memory_mib_per_agent: f64,
    /// The wall-clock time of the whole run.
    pub wall_s: f64,
    /// The figures of the Lightning nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lightning: Option<LightningReport>,
    pub settings: SettingsReport,
    /// The members, and their figures in each arm.
    pub(crate) group: Members,
    /// The nodes and channels, from which the network is drawn.
    pub detail: Detail,
    /// The version, the command and the digests of the inputs. Reports of older versions lack them.
    #[serde(default)]
    pub provenance: Option<Provenance>,
}

/// The size and origin of the network.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopologyReport {
    /// The topology's file, and how a subgraph was cut from it.
    pub source: String,
    pub nodes: u64,
    pub channels: u64,
    pub capacity_msat: u64,
}

/// The statistics of the elections. Times run from an epoch's start until an agent has the
/// certificate.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ElectionReport {
    /// The number of epochs with a certified leader.
    pub certified: u64,
    /// The number of epochs without one.
    pub skipped: u64,
    /// The median time to the certificate.
    pub p50_ms: Option<u64>,
    /// The 99th percentile of that time.
    pub p99_ms: Option<u64>,
    /// The number of epochs in which agents certified different leaders. Such a split puts no funds
    /// at risk.
    #[serde(default)]
    pub split: u64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct GossipReport {
    /// The mean number of bytes that an agent has sent in an epoch.
    pub bytes_per_node_per_epoch: Option<f64>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CycleReport {
    /// The number of cycles in published plans.
    pub planned: u64,
    /// The number of cycles that settled on every hop.
    pub committed: u64,
    /// The number of cycles that were sent and failed back.
    pub rolled_back: u64,
    /// The number of cycles that were not sent, because a party refused or did not respond.
    pub refused: u64,
    /// The refused cycles, by the reason that the party gave.
    #[serde(default)]
    pub refusals: BTreeMap<String, u64>,
    /// The median time from a cycle's start until it has settled.
    pub commit_p50_ms: Option<u64>,
    /// The 99th percentile of that time.
    pub commit_p99_ms: Option<u64>,
    /// The total amount of the committed cycles. Each counts once, and not once for each hop.
    pub moved_msat: u64,
    #[serde(flatten)]
    pub(crate) of_members: SharedCycles,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Arms {
    /// No member rebalances.
    #[serde(deserialize_with = "null_as_default")]
    pub off: ArmReport,
    /// Each member rebalances by itself.
    #[serde(deserialize_with = "null_as_default")]
    pub alone: ArmReport,
    /// The members rebalance together.
    #[serde(deserialize_with = "null_as_default")]
    pub on: ArmReport,
}

/// Compares the arm `off` with two ways to deliver more payments: payers that know every balance,
/// and rebalancing.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct GainReport {
    /// The share that payers would deliver if they knew every balance, computed as maximum flows.
    pub ideal_ratio: f64,
    /// `ideal_ratio` less the share delivered without rebalancing, in percentage points.
    pub knowing_points: f64,
    /// The share delivered with rebalancing less the share without, in percentage points.
    pub rebalancing_points: f64,
    /// The channels in which one end has less than a tenth at the end of the arm `off`.
    pub drained_off: u64,
    /// The number of such channels at the end of the arm `on`.
    pub drained_on: u64,
}

/// The payments and the imbalance of one arm.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ArmReport {
    pub payments: u64,
    /// The number of delivered payments.
    pub succeeded: u64,
    /// The share of payments that were delivered.
    pub success_ratio: f64,
    /// The share of payments that were delivered without a failed attempt.
    #[serde(default)]
    pub at_once_ratio: f64,
    /// The total number of failed routes and parts.
    #[serde(default)]
    pub failed_attempts: u64,
    /// The payers' mean estimate that their first route would succeed.
    #[serde(default)]
    pub expected_ratio: f64,
    /// The total amount of the delivered payments.
    pub volume_msat: u64,
    /// The mean Gini coefficient of the nodes' outbound ratios when payments started.
    pub imbalance_before: f64,
    /// The imbalance after everything has settled.
    pub imbalance_after: f64,
    /// The total amount of all payments.
    pub demand_msat: u64,
    /// The routing fees that payers have paid.
    pub fees_msat: u64,
    /// The number of failed payments for each reason.
    pub failures: BTreeMap<String, u64>,
    /// Pairs of a time in seconds, and the share delivered of the payments around that time.
    pub success_over_time: Vec<(f64, f64)>,
    /// Pairs of a time in seconds, and the mean Gini coefficient.
    pub imbalance_over_time: Vec<(f64, f64)>,
}

/// The audits of all arms together.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditReport {
    /// The sum over the arms of the absolute difference between the initial and the final funds.
    pub lost_msat: u64,
    /// The number of HTLCs that were still pending at the end.
    pub open_locks: u64,
    pub invariants_checked: u64,
    /// The number of checks that failed.
    pub violations: u64,
    /// The descriptions of at most a hundred failed checks.
    pub findings: Vec<String>,
}

/// The figures of the Lightning nodes in the arms `off` and `on`.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct LightningReport {
    /// The mean time from starting the first process until all nodes know all channels.
    pub opened_s: f64,
    /// The routing fees, as the nodes have recorded them.
    pub fees_msat: u64,
    pub chain_fees_sat: u64,
    /// The number of force-closed channels.
    pub forced_closes: u64,
    /// The mean resident memory of a node at the end, or null if the system does not report it.
    pub memory_mib_per_node: Option<f64>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct SettingsReport {
    /// The Lightning implementation.
    pub backend: String,
    /// The distribution of the initial balances.
    pub balances: StartingBalances,
    /// The pattern of payers and recipients.
    pub demand: Pattern,
    /// The share of one-directional payments.
    pub dag_share: f64,
    /// The source of the amounts.
    pub amounts: String,
    /// The factor by which amounts were multiplied.
    pub load: f64,
    /// The mean rate of payments.
    pub payments_per_second: f64,
    /// The duration of each arm's payments.
    pub duration_s: f64,
    /// Always 1. The field remains for the scripts that read it.
    pub attempts: u32,
    /// `None` until the arms have run.
    #[serde(flatten)]
    pub(crate) experiment: Option<ExperimentSettings>,
}

/// The nodes and channels, from which the network is drawn.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detail {
    /// The nodes, in graph order.
    pub nodes: Vec<NodeDetail>,
    /// The channels, in graph order.
    pub channels: Vec<ChannelDetail>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeDetail {
    pub alias: String,
    /// The node's public key in the topology.
    pub pubkey: String,
    /// The node's Lightning key in the arm `on`.
    pub node: String,
    /// The total capacity of its channels.
    pub capacity_sat: u64,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelDetail {
    /// The short channel id.
    pub channel: String,
    /// The node numbers of its ends.
    pub ends: [usize; 2],
    pub capacity_msat: u64,
    /// The initial balance of its first end.
    pub before_msat: u64,
    /// The balance at the end of the arm `off`.
    #[serde(deserialize_with = "null_as_default")]
    pub after_off_msat: u64,
    /// The balance at the end of the arm `alone`.
    pub after_alone_msat: Option<u64>,
    /// The balance at the end of the arm `on`.
    #[serde(deserialize_with = "null_as_default")]
    pub after_on_msat: u64,
}
