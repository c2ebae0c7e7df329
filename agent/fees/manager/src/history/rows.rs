//! The types of the history's rows, and their conversion from and to columns.

use rusqlite::Row;
use serde::Serialize;

pub use debal_fees::state::Policy;

/// The columns of a policy, in the order of [`read_policy`] and [`policy_values`].
pub(crate) const POLICY: [&str; 8] = [
    "base_fee_msat",
    "fee_ppm",
    "inbound_base_fee_msat",
    "inbound_fee_ppm",
    "time_lock_delta",
    "min_htlc_msat",
    "max_htlc_msat",
    "disabled",
];

pub(crate) fn policy_values(policy: &Policy) -> [i64; 8] {
    [
        policy.base_fee_msat,
        policy.fee_ppm,
        policy.inbound_base_fee_msat,
        policy.inbound_fee_ppm,
        policy.time_lock_delta,
        policy.min_htlc_msat,
        policy.max_htlc_msat,
        i64::from(policy.disabled),
    ]
}

/// Reads the eight columns from `first` on.
pub(crate) fn read_policy(row: &Row<'_>, first: usize) -> rusqlite::Result<Policy> {
    let at = |offset: usize| row.get::<_, i64>(first + offset);
    Ok(Policy {
        base_fee_msat: at(0)?,
        fee_ppm: at(1)?,
        inbound_base_fee_msat: at(2)?,
        inbound_fee_ppm: at(3)?,
        time_lock_delta: at(4)?,
        min_htlc_msat: at(5)?,
        max_htlc_msat: at(6)?,
        disabled: at(7)? != 0,
    })
}

/// The id of a run of the rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct RunId(pub i64);

/// The id of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct ChangeId(pub i64);

/// How a run ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RunEnd {
    /// The run had no failure.
    Finished,
    /// Some channels were rejected by the node, or skipped for an error.
    Partly,
    /// The node became unavailable, or a stop was requested.
    Stopped,
}

impl RunEnd {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Finished => "finished",
            Self::Partly => "partly",
            Self::Stopped => "stopped",
        }
    }
}

/// A stored decision for one channel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decided {
    /// The channel.
    pub channel: u64,
    /// The section that applied.
    pub section: Option<String>,
    /// The section's strategy.
    pub strategy: Option<String>,
    /// The channel's state, as JSON.
    pub inputs_json: String,
    /// The explanation, as JSON.
    pub reason_json: String,
}

/// The source of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// The rule file.
    Rules,
    /// The learner.
    Learning,
    /// An automatic or manual rollback of an earlier change.
    Rollback,
    /// The change was made outside DEBAL, and detected later.
    Foreign,
}

/// The state of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeState {
    /// Stored, but not yet marked as sent.
    Decided,
    /// Sent to the node, with an unknown result.
    Sent,
    /// Applied by the node.
    Confirmed,
    /// The node refused.
    Refused,
    /// Found not to be applied, after a crash or a lost response.
    Abandoned,
}

macro_rules! sql_names {
    ($type:ty, $($variant:ident => $word:literal),+ $(,)?) => {
        impl $type {
            /// The name in the database.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $word),+ }
            }
        }
        impl rusqlite::types::FromSql for $type {
            fn column_result(
                value: rusqlite::types::ValueRef<'_>,
            ) -> rusqlite::types::FromSqlResult<Self> {
                match value.as_str()? {
                    $($word => Ok(Self::$variant),)+
                    _ => Err(rusqlite::types::FromSqlError::InvalidType),
                }
            }
        }
    };
}

sql_names!(Origin, Rules => "rules", Learning => "learning", Rollback => "rollback",
    Foreign => "foreign");
sql_names!(ChangeState, Decided => "decided", Sent => "sent", Confirmed => "confirmed",
    Refused => "refused", Abandoned => "abandoned");

/// A change of a channel's policy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Change {
    /// The change's id.
    pub id: ChangeId,
    /// The channel.
    pub channel: u64,
    /// The source of the change.
    pub origin: Origin,
    /// The change's state.
    pub state: ChangeState,
    /// The time of the decision, in Unix seconds.
    pub decided_s: i64,
    /// The time at which the change took effect or failed, in Unix seconds.
    pub ended_s: Option<i64>,
    /// The reason for the change, or for its failure.
    pub reason: Option<String>,
    /// The change that this one reverts.
    pub undoes: Option<ChangeId>,
    /// The digest of the rule file at that time.
    pub rules_digest: String,
    /// The policy before; `None` if the node's graph did not have the channel.
    pub old: Option<Policy>,
    /// The intended policy.
    pub new: Policy,
}

/// A settled forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct ForwardRow {
    /// The time of settlement, in Unix nanoseconds.
    pub timestamp_ns: i64,
    /// The incoming channel.
    pub channel_in: u64,
    /// The outgoing channel.
    pub channel_out: u64,
    /// The incoming amount.
    pub in_msat: i64,
    /// The outgoing amount.
    pub out_msat: i64,
    /// The fee earned.
    pub fee_msat: i64,
}

/// A forward that failed on our own link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FailedForward {
    /// The time of the failure, in Unix nanoseconds.
    pub timestamp_ns: i64,
    /// The incoming channel.
    pub channel_in: u64,
    /// The requested outgoing channel.
    pub channel_out: u64,
    /// The HTLC's index in the incoming channel.
    pub htlc_in: u64,
    /// The requested outgoing amount.
    pub amount_msat: i64,
    /// The fee that was offered.
    pub offered_msat: i64,
    /// The node's failure detail.
    pub reason: String,
}

/// A channel's balance at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct SampleRow {
    /// The channel.
    pub channel: u64,
    /// The time, in Unix seconds.
    pub at_s: i64,
    /// The capacity.
    pub capacity_msat: i64,
    /// The local balance.
    pub outbound_msat: i64,
    /// The remote balance.
    pub inbound_msat: i64,
    /// Whether the channel is active and enabled.
    pub active: bool,
}

/// Casts a channel id to SQLite's signed integer. The cast keeps all 64 bits, and is reversed on
/// reading.
pub(crate) const fn id(channel: u64) -> i64 {
    channel.cast_signed()
}
