//! The plan and the report of a chaos run.

use crate::demand::Payment;
use crate::run::ClusterAudit;
use debal_plan::topology::Graph;
use serde::Serialize;
use std::path::PathBuf;

/// The inputs of a chaos run.
#[derive(Clone, Debug)]
pub(crate) struct ChaosPlan {
    pub graph: Graph,
    /// The seed of identities, balances, payments and faults.
    pub seed: u64,
    pub epoch_ms: u64,
    /// The time during which faults are injected.
    pub duration_ms: u64,
    /// The initial balance of each channel's first end.
    pub first_msat: Vec<u64>,
    /// The customers' payments during the faults.
    pub payments: Vec<Payment>,
    /// The parent of the agents' directories. It must not exist yet.
    pub directory: PathBuf,
}

/// The number of injected faults of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FaultCounts {
    /// Processes that were killed and restarted.
    pub kills: u64,
    /// Processes that were paused and resumed.
    pub pauses: u64,
    pub partitions: u64,
}

/// The results of a chaos run.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ChaosReport {
    pub seed: u64,
    pub nodes: u64,
    pub channels: u64,
    /// The time during which faults were injected.
    pub minutes: f64,
    pub faults: FaultCounts,
    /// The number of payments that were attempted.
    pub payments: u64,
    /// The number of payments that were delivered.
    pub succeeded: u64,
    /// The fewest peers of any responding agent during a partition, averaged over the partitions,
    /// or `None` without one. A value far below `peers_whole` shows that the partitions took
    /// effect.
    pub peers_in_partitions: Option<f64>,
    /// The mean number of an agent's peers before any fault.
    pub peers_whole: f64,
    /// The time from the last fault until the audit was clean, or `None` if that timed out.
    pub settled_s: Option<f64>,
    /// The number of channels if the nodes' audit was clean, and otherwise 0.
    pub channels_equal: u64,
    /// The number of HTLCs that are still pending.
    pub open_locks: u64,
    /// The initial total of all funds, less the final total.
    pub lost_msat: i64,
    /// The number of checks in the final audit.
    pub invariants_checked: u64,
    /// A description of each check that failed.
    pub violations: Vec<String>,
}

impl ChaosReport {
    /// Whether the cluster has recovered and no funds are missing.
    pub(crate) fn is_clean(&self) -> bool {
        self.lost_msat == 0
            && self.open_locks == 0
            && self.violations.is_empty()
            && self.channels_equal == self.channels
    }
}

/// Figures of a run that are not in its audit.
pub(crate) struct Measured {
    pub(crate) peers_whole: f64,
    pub(crate) settled_s: Option<f64>,
    pub(crate) succeeded: usize,
    pub(crate) payments: usize,
}

pub(crate) fn report(
    plan: &ChaosPlan,
    injected: &InjectedFaults,
    measured: &Measured,
    audit: ClusterAudit,
) -> ChaosReport {
    let count = |length: usize| u64::try_from(length).unwrap_or(u64::MAX);
    ChaosReport {
        seed: plan.seed,
        nodes: count(plan.graph.nodes.len()),
        channels: count(plan.graph.channels.len()),
        minutes: crate::measure::ratio(plan.duration_ms, 60_000),
        faults: injected.counts,
        payments: count(measured.payments),
        succeeded: count(measured.succeeded),
        peers_in_partitions: mean(&injected.fewest_peers),
        peers_whole: measured.peers_whole,
        settled_s: measured.settled_s,
        channels_equal: audit.channels_equal,
        open_locks: audit.open_locks,
        lost_msat: audit.lost_msat,
        invariants_checked: audit.invariants_checked,
        violations: audit.violations,
    }
}

#[derive(Default)]
pub(crate) struct InjectedFaults {
    pub(crate) counts: FaultCounts,
    /// For each partition, the fewest peers that any agent had.
    pub(crate) fewest_peers: Vec<u64>,
}

pub(crate) fn mean(values: &[u64]) -> Option<f64> {
    let sum: f64 = values.iter().map(|value| *value as f64).sum();
    (!values.is_empty()).then(|| sum / values.len() as f64)
}
