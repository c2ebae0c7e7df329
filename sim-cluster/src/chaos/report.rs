//! The plan and the report of a chaos run.

use crate::demand::Payment;
use crate::run::ClusterAudit;
use debal_plan::topology::Graph;
use serde::Serialize;
use std::path::PathBuf;

/// What to do.
#[derive(Clone, Debug)]
pub(crate) struct ChaosPlan {
    /// The network.
    pub graph: Graph,
    /// Seed of identities, balances, demand and faults.
    pub seed: u64,
    /// Length of an epoch.
    pub epoch_ms: u64,
    /// How long faults are made.
    pub duration_ms: u64,
    /// What end 0 of every channel owns at the start.
    pub first_msat: Vec<u64>,
    /// Payments meanwhile.
    pub payments: Vec<Payment>,
    /// Where the agents' directories are made; must not exist yet.
    pub directory: PathBuf,
}

/// Faults made, by kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FaultCounts {
    /// Agents killed and started again.
    pub kills: u64,
    /// Agents stopped and continued.
    pub pauses: u64,
    /// Partitions.
    pub partitions: u64,
}

/// What a run of chaos gave.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ChaosReport {
    /// Seed.
    pub seed: u64,
    /// Nodes.
    pub nodes: u64,
    /// Channels.
    pub channels: u64,
    /// Time in which faults were made, seconds.
    pub minutes: f64,
    /// Faults made.
    pub faults: FaultCounts,
    /// Payments tried.
    pub payments: u64,
    /// Payments delivered in spite of everything.
    pub succeeded: u64,
    /// Fewest peers any agent that answered had during each partition, averaged over partitions;
    /// null if there was none. Far below `peers_whole` means that partitions took effect.
    pub peers_in_partitions: Option<f64>,
    /// Peers of an agent before any fault, mean.
    pub peers_whole: f64,
    /// Seconds from healing until the cluster was clean; null if it was not in time.
    pub settled_s: Option<f64>,
    /// Channels whose two ends hold the same signed state.
    pub channels_equal: u64,
    /// Locks still open.
    pub open_locks: u64,
    /// Initial total minus final total.
    pub lost_msat: i64,
    /// Checks made in the final audit.
    pub invariants_checked: u64,
    /// Checks that failed, in words.
    pub violations: Vec<String>,
}

impl ChaosReport {
    /// Whether everything healed and nothing is missing.
    #[must_use]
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
    struck: &Struck,
    measured: &Measured,
    audit: ClusterAudit,
) -> ChaosReport {
    let count = |length: usize| u64::try_from(length).unwrap_or(u64::MAX);
    ChaosReport {
        seed: plan.seed,
        nodes: count(plan.graph.nodes.len()),
        channels: count(plan.graph.channels.len()),
        minutes: crate::measure::ratio(plan.duration_ms, 60_000),
        faults: struck.counts,
        payments: count(measured.payments),
        succeeded: count(measured.succeeded),
        peers_in_partitions: mean(&struck.fewest_peers),
        peers_whole: measured.peers_whole,
        settled_s: measured.settled_s,
        channels_equal: audit.channels_equal,
        open_locks: audit.open_locks,
        lost_msat: audit.lost_msat,
        invariants_checked: audit.invariants_checked,
        violations: audit.violations,
    }
}

/// What was done.
#[derive(Default)]
pub(crate) struct Struck {
    pub(crate) counts: FaultCounts,
    pub(crate) fewest_peers: Vec<u64>,
}

#[allow(clippy::cast_precision_loss)]
pub(crate) fn mean(values: &[u64]) -> Option<f64> {
    let sum: f64 = values.iter().map(|value| *value as f64).sum();
    (!values.is_empty()).then(|| sum / values.len() as f64)
}
