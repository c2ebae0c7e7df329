//! The results of one arm.

use super::{Observations, PaymentResult};
use std::collections::BTreeMap;

/// The imbalance at one moment.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Sample {
    /// Milliseconds after payments started.
    pub at_ms: u64,
    /// Mean Gini coefficient.
    pub imbalance: f64,
}

/// What one arm gave.
#[derive(Clone, Debug, Default)]
pub(crate) struct ArmOutcome {
    /// Identities in node order.
    pub nodes: Vec<String>,
    /// One result per payment.
    pub payments: Vec<PaymentResult>,
    /// Imbalance over time; the first is from before, the last from after everything settled.
    pub samples: Vec<Sample>,
    /// What end 0 of every channel owns at the end, in graph order.
    pub final_msat: Vec<u64>,
    /// Epochs and cycles.
    pub observations: Observations,
    /// Counters of every agent at the end.
    pub counters: Vec<BTreeMap<String, f64>>,
    /// Resident memory of every agent at the end, bytes.
    pub rss_bytes: Vec<u64>,
    /// The audit.
    pub audit: ClusterAudit,
    /// What only an arm over Lightning has.
    pub lightning: Option<LightningFigures>,
}

/// What the audit of a whole cluster found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClusterAudit {
    /// Capacity of all channels minus all balances and locks; negative if money appeared.
    pub lost_msat: i64,
    /// Locks still open, over all agents.
    pub open_locks: u64,
    /// Checks made, the agents' own and the comparisons of ends.
    pub invariants_checked: u64,
    /// What was found broken.
    pub violations: Vec<String>,
    /// Channels whose two ends hold the same state.
    pub channels_equal: u64,
}

impl ClusterAudit {
    /// Nothing lost, nothing open, nothing broken.
    #[must_use]
    pub(crate) fn is_clean(&self) -> bool {
        self.lost_msat == 0 && self.open_locks == 0 && self.violations.is_empty()
    }
}

/// What only an arm over Lightning has.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LightningFigures {
    /// Seconds from the first process to the last channel that everybody knows.
    pub opened_s: f64,
    /// Fees that payers paid to the nodes between, as the nodes themselves count them.
    pub fees_msat: u64,
    /// Fees of transactions on the chain.
    pub chain_fees_sat: u64,
    /// Channels closed by force.
    pub forced_closes: u64,
    /// Resident memory of every node at the end, bytes.
    pub rss_bytes: Vec<u64>,
}
