//! The result of evaluating the rules for one channel, with its reasons.
//!
//! A decision is only data. `debal-fees-manager` sends it to the node.

use std::sync::Arc;

use serde::Serialize;

use crate::breaker::RequestedLimit;
use crate::fault::Fault;
use crate::select::Trace;

/// The rules' decision for one channel.
#[derive(Debug, Clone)]
pub struct Decision {
    /// The channel.
    pub chan_id: u64,
    /// The section that applies; without one the channel is left alone.
    pub section: Option<Arc<str>>,
    /// The section of the included rule file that applies.
    pub inner_section: Option<Arc<str>>,
    /// The strategy that applies.
    pub strategy: Option<Arc<str>>,
    /// The error for which the channel stays unchanged.
    pub error: Option<ChannelError>,
    /// Problems in the rules that the evaluation came across.
    pub warnings: Vec<Warning>,
    /// The values that the rules ask for; `None` if no section applies.
    pub target: Option<Target>,
    /// The policy update to send.
    pub update: Option<PolicyUpdate>,
    /// The status change to send.
    pub status: Option<Status>,
    /// The strategy's reasoning, for the operator.
    pub notes: Vec<String>,
    /// The requested settings that this node does not support. The rest of the decision applies.
    pub unsupported: Vec<String>,
    /// The settings for learning and automatic rollback.
    pub safety: Safety,
    /// Whether the rate was learned from the channel's history, instead of set by the strategy.
    pub learned: bool,
    pub(crate) rollback: RollbackKeys,
    /// The limit on the peer's HTLCs that the rules ask of the circuit breaker, a separate service.
    pub(crate) breaker: Option<RequestedLimit>,
    /// How the section was selected, from which the decision is explained.
    pub(crate) trace: Trace,
}

/// An error that leaves a channel unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChannelError {
    /// The step that failed.
    pub kind: ErrorKind,
    /// The position in the rules, and the message.
    pub fault: Fault,
}

/// The step that failed for a channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorKind {
    /// A criterion could not be evaluated.
    Criteria,
    /// The strategy failed.
    Strategy,
    /// The graph does not know the channel.
    NoChannelInfo,
    /// The channel was not evaluated, because an error in the rules ended the run before it.
    NotReached,
}

/// A problem in the rules that the evaluation of a channel came across.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Warning {
    /// A section has a criterion in an unknown namespace.
    UnknownNamespace,
    /// The strategy does not exist.
    UnknownStrategy,
    /// A list file has an invalid entry.
    IgnoredListEntry,
}

/// The policy that the rules ask for. A field that is `None` keeps its current value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Target {
    /// Fee per forward, msat.
    pub base_fee_msat: Option<i128>,
    /// Fee rate, ppm.
    pub fee_ppm: Option<i128>,
    /// Inbound fee per forward, msat.
    pub inbound_base_fee_msat: Option<i128>,
    /// Inbound fee rate, ppm.
    pub inbound_fee_ppm: Option<i128>,
    /// Time lock delta, blocks.
    pub time_lock_delta: Option<i128>,
    /// Smallest HTLC, msat.
    pub min_htlc_msat: Option<i128>,
    /// Largest HTLC, msat.
    pub max_htlc_msat: Option<i128>,
    /// Whether the channel is disabled.
    pub disabled: Option<bool>,
}

/// A policy update. All its fields are sent together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PolicyUpdate {
    /// Fee per forward, msat.
    pub base_fee_msat: i128,
    /// Fee rate, ppm.
    pub fee_ppm: i128,
    /// Inbound fee per forward, msat.
    pub inbound_base_fee_msat: i128,
    /// Inbound fee rate, ppm.
    pub inbound_fee_ppm: i128,
    /// Time lock delta, blocks.
    pub time_lock_delta: i128,
    /// Smallest HTLC, msat; `None` leaves it unchanged.
    pub min_htlc_msat: Option<i128>,
    /// Largest HTLC, msat; 0 leaves it as it is.
    pub max_htlc_msat: i128,
}

/// A change of a channel's status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Status {
    /// Enables the channel. If the node rejects that, AUTO is sent instead.
    Enable,
    /// Disables the channel.
    Disable,
}

/// A channel's settings for learning and automatic rollback.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Safety {
    /// Whether other fees may be tried to learn from.
    pub learning_enabled: bool,
    /// Whether a change that loses revenue is reverted automatically.
    pub enable_auto_rollback: bool,
    /// The share of revenue that may be lost before a change is reverted, from 0 to 1.
    pub rollback_threshold: f64,
}

impl Default for Safety {
    fn default() -> Safety {
        Safety { learning_enabled: false, enable_auto_rollback: false, rollback_threshold: 0.3 }
    }
}

/// The values of `enable_auto_rollback` and `rollback_threshold`; `None` if the rules omit one.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RollbackKeys {
    pub enabled: Option<bool>,
    pub threshold: Option<f64>,
}

impl RollbackKeys {
    /// Fills each unset key from `outer`, the keys of the rule file that includes this one.
    pub fn or(self, outer: Self) -> Self {
        Self {
            enabled: self.enabled.or(outer.enabled),
            threshold: self.threshold.or(outer.threshold),
        }
    }
}

impl Decision {
    /// Whether anything is to be sent for the channel.
    pub fn is_change(&self) -> bool {
        self.update.is_some() || self.status.is_some()
    }

    /// The decision for a channel that was not evaluated, because the run ended before it.
    pub(crate) fn not_reached(chan_id: u64, fault: Fault) -> Decision {
        let mut decision = Decision::untouched(chan_id);
        decision.error = Some(ChannelError { kind: ErrorKind::NotReached, fault });
        decision
    }

    /// Removes everything that would be sent to the node or the circuit breaker.
    pub(crate) fn clear_changes(&mut self) {
        self.update = None;
        self.status = None;
        self.breaker = None;
    }

    /// A decision that leaves a channel unchanged.
    pub(crate) fn untouched(chan_id: u64) -> Decision {
        Decision {
            chan_id,
            section: None,
            inner_section: None,
            strategy: None,
            error: None,
            warnings: Vec::new(),
            target: None,
            update: None,
            status: None,
            notes: Vec::new(),
            unsupported: Vec::new(),
            safety: Safety::default(),
            learned: false,
            rollback: RollbackKeys::default(),
            breaker: None,
            trace: Trace::default(),
        }
    }
}
