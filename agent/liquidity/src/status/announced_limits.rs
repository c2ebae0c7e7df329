//! The status of forwards that fail for lack of balance, and of the announced `max_htlc`, which the
//! agent lowers so that senders do not attempt such forwards.

use serde::{Deserialize, Serialize};

/// The forwards that have failed for lack of balance, as of the last pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailedForwards {
    /// The failed forwards of today and of the six UTC days before.
    pub week: u64,
    /// The failed forwards of the seven days before that; `None` if recording began later.
    pub previous_week: Option<u64>,
    /// When recording began.
    pub since_unix_ms: u64,
}

/// The largest HTLC that a channel announces.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LimitStatus {
    /// The limit in force.
    pub max_htlc_msat: u64,
    /// The operator's own limit.
    pub ceiling_msat: u64,
    /// A human-readable explanation of why the limit is lowered or not.
    pub reason: String,
}
