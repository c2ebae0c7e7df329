//! The results of one arm of an experiment, which is one run of its payments with one way of
//! rebalancing, or with none.

use super::{Observations, PaymentResult};
use std::collections::BTreeMap;

/// The imbalance at one moment.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Sample {
    /// The time since payments started.
    pub at_ms: u64,
    /// The mean Gini coefficient of the nodes' outbound ratios.
    pub imbalance: f64,
}

/// The raw measurements of one arm.
#[derive(Clone, Debug, Default)]
pub(crate) struct ArmOutcome {
    /// Each node's Lightning key.
    pub nodes: Vec<String>,
    pub payments: Vec<PaymentResult>,
    /// The first is from before the payments, and the last from after everything has settled.
    pub samples: Vec<Sample>,
    /// The final balance of each channel's first end, in graph order.
    pub final_msat: Vec<u64>,
    pub observations: Observations,
    /// Each agent's counters at the end.
    pub counters: Vec<BTreeMap<String, f64>>,
    /// Each agent's resident memory at the end.
    pub rss_bytes: Vec<u64>,
    pub audit: ClusterAudit,
    pub lightning: Option<LightningFigures>,
}

/// The result of auditing a whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClusterAudit {
    /// The capacity of all channels less the funds in them. It is negative if funds have appeared.
    pub lost_msat: i64,
    /// The number of HTLCs that are still pending.
    pub open_locks: u64,
    pub invariants_checked: u64,
    /// A description of each check that failed.
    pub violations: Vec<String>,
    /// The number of channels if the nodes' audit was clean, and otherwise 0.
    pub channels_equal: u64,
}

impl ClusterAudit {
    /// Whether no funds are lost, no HTLC is pending and no check has failed.
    pub(crate) fn is_clean(&self) -> bool {
        self.lost_msat == 0 && self.open_locks == 0 && self.violations.is_empty()
    }
}

/// The figures of an arm's Lightning nodes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LightningFigures {
    /// The time from starting the first process until all nodes know all channels.
    pub opened_s: f64,
    /// The routing fees, as the nodes have recorded them.
    pub fees_msat: u64,
    pub chain_fees_sat: u64,
    pub forced_closes: u64,
    /// Each node's resident memory at the end.
    pub rss_bytes: Vec<u64>,
}
