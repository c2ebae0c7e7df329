//! One struct for each table, with its conversion to and from SQL.
//!
//! A row is refused if one of its numbers does not fit SQLite's signed integers.

use super::HistoryError;
use rusqlite::types::{Assign, FromSql, FromSqlError, FromSqlResult, ToSql, ValueRef};
use rusqlite::{Connection, Row, params};
use serde::{Deserialize, Serialize};

/// A row of one of the tables.
pub(crate) trait HistoryRow: Sized {
    /// The table's name.
    const TABLE: &'static str;
    /// The table's columns, in the order that `read` expects.
    const COLUMNS: &'static str;
    /// The SQL expression for a row's time, in milliseconds since 1970.
    const TIME: &'static str;

    /// Stores the row, replacing one of the same key.
    fn insert(&self, connection: &Connection) -> rusqlite::Result<()>;

    /// Reads a row of `COLUMNS`.
    fn read(row: &Row<'_>) -> rusqlite::Result<Self>;
}

/// The tables that are pruned, with their time expressions.
pub(super) const TABLES: [(&str, &str); 3] = [
    (PaymentRow::TABLE, PaymentRow::TIME),
    (EventRow::TABLE, EventRow::TIME),
    (MoveRow::TABLE, MoveRow::TIME),
];

/// This node's role in a payment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Direction {
    /// This node was the sender.
    Sent,
    /// This node was the recipient.
    Received,
    /// This node forwarded the payment.
    Forwarded,
}

/// A payment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PaymentRow {
    /// Unique id.
    pub payment_id: String,
    /// This node's role.
    pub direction: Direction,
    /// Amount, in msat.
    pub amount_msat: u64,
    /// Fee paid (sent) or earned (forwarded), in msat.
    pub fee_msat: u64,
    /// Number of hops, as far as this node knows.
    pub hops: u64,
    /// The outcome, as free text.
    pub outcome: String,
    /// The cause of the outcome, if there is one.
    pub reason: Option<String>,
    /// When it began, in milliseconds since 1970.
    pub started_ms: u64,
    /// The time of completion; `None` while it is open.
    pub done_ms: Option<u64>,
}

/// The cause of a transfer between two of this node's channels.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum MoveKind {
    /// A cycle that members agreed on.
    Cycle,
    /// A circular payment of this node's own.
    Rebalance,
    /// A forwarded payment.
    Forward,
}

/// A transfer between two of this node's channels, with both amounts for accounting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MoveRow {
    /// Unique id. That of a rebalance is made by [`Self::id_of_payments`], if its hashes are known.
    pub transfer_id: String,
    /// The cause of the transfer.
    pub kind: MoveKind,
    /// The incoming channel.
    pub channel_in: String,
    /// The incoming amount, in msat.
    pub in_msat: u64,
    /// The outgoing channel.
    pub channel_out: String,
    /// The outgoing amount, in msat.
    pub out_msat: u64,
    /// When it was done, in milliseconds since 1970.
    pub done_ms: u64,
}

impl MoveRow {
    /// The id of a rebalance that consists of the payments with these hashes.
    pub(crate) fn id_of_payments(hashes: &[String]) -> Option<String> {
        (!hashes.is_empty()).then(|| hashes.join("+"))
    }

    /// The hashes of a rebalance's payments, in hex; none if it was stored without them.
    pub(crate) fn payment_hashes(&self) -> impl Iterator<Item = &str> {
        let parts = self.transfer_id.split('+').filter(|_| self.kind == MoveKind::Rebalance);
        parts.filter(|part| is_hash(part))
    }
}

/// Whether a text is a payment hash or a transaction id.
pub(crate) fn is_hash(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The peer of a channel, so that reports can name it without the node, and after it has closed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChannelPeerRow {
    /// The short channel id.
    pub channel: String,
    /// The peer's public key, in hex.
    pub peer: String,
    /// The peer's alias; empty if it has none.
    pub alias: String,
    /// When this was recorded, in milliseconds since 1970.
    pub seen_ms: u64,
}

impl ChannelPeerRow {
    /// A row.
    #[must_use]
    pub(crate) const fn new(channel: String, peer: String, alias: String, seen_ms: u64) -> Self {
        Self { channel, peer, alias, seen_ms }
    }
}

/// An event that has no table of its own.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct EventRow {
    /// When, in milliseconds since 1970.
    pub at_ms: u64,
    /// The event's type, which the caller chooses.
    pub kind: String,
    /// Details, stored as JSON text that SQLite's JSON functions can query.
    pub detail: serde_json::Value,
}

impl HistoryRow for MoveRow {
    const TABLE: &'static str = "moves";
    const COLUMNS: &'static str =
        "transfer_id, kind, channel_in, in_msat, channel_out, out_msat, done_ms";
    const TIME: &'static str = "done_ms";

    fn insert(&self, connection: &Connection) -> rusqlite::Result<()> {
        insert_or_replace::<Self>(
            connection,
            params![
                self.transfer_id,
                self.kind,
                self.channel_in,
                U64Param("in_msat", self.in_msat),
                self.channel_out,
                U64Param("out_msat", self.out_msat),
                U64Param("done_ms", self.done_ms),
            ],
        )
    }

    fn read(row: &Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self {
            transfer_id: row.get(0)?,
            kind: row.get(1)?,
            channel_in: row.get(2)?,
            in_msat: row.get::<_, U64Column>(3)?.0,
            channel_out: row.get(4)?,
            out_msat: row.get::<_, U64Column>(5)?.0,
            done_ms: row.get::<_, U64Column>(6)?.0,
        })
    }
}

impl ToSql for MoveKind {
    fn to_sql(&self, assign: Assign) -> rusqlite::Result<()> {
        let name = match self {
            Self::Cycle => "cycle",
            Self::Rebalance => "rebalance",
            Self::Forward => "forward",
        };
        name.to_sql(assign)
    }
}

impl FromSql for MoveKind {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        match value.as_str()? {
            "cycle" => Ok(Self::Cycle),
            "rebalance" => Ok(Self::Rebalance),
            "forward" => Ok(Self::Forward),
            _ => Err(FromSqlError::InvalidType),
        }
    }
}

impl HistoryRow for PaymentRow {
    const TABLE: &'static str = "payments";
    const COLUMNS: &'static str =
        "payment_id, direction, amount_msat, fee_msat, hops, outcome, reason, started_ms, done_ms";
    const TIME: &'static str = "coalesce(done_ms, started_ms)";

    fn insert(&self, connection: &Connection) -> rusqlite::Result<()> {
        insert_or_replace::<Self>(
            connection,
            params![
                self.payment_id,
                self.direction,
                U64Param("amount_msat", self.amount_msat),
                U64Param("fee_msat", self.fee_msat),
                U64Param("hops", self.hops),
                self.outcome,
                self.reason,
                U64Param("started_ms", self.started_ms),
                self.done_ms.map(|done_ms| U64Param("done_ms", done_ms)),
            ],
        )
    }

    fn read(row: &Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self {
            payment_id: row.get(0)?,
            direction: row.get(1)?,
            amount_msat: row.get::<_, U64Column>(2)?.0,
            fee_msat: row.get::<_, U64Column>(3)?.0,
            hops: row.get::<_, U64Column>(4)?.0,
            outcome: row.get(5)?,
            reason: row.get(6)?,
            started_ms: row.get::<_, U64Column>(7)?.0,
            done_ms: row.get::<_, Option<U64Column>>(8)?.map(|column| column.0),
        })
    }
}

impl HistoryRow for ChannelPeerRow {
    const TABLE: &'static str = "channel_peers";
    const COLUMNS: &'static str = "channel, peer, alias, seen_ms";
    const TIME: &'static str = "seen_ms";

    fn insert(&self, connection: &Connection) -> rusqlite::Result<()> {
        let seen_ms = U64Param("seen_ms", self.seen_ms);
        insert_or_replace::<Self>(connection, params![self.channel, self.peer, self.alias, seen_ms])
    }

    fn read(row: &Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self::new(row.get(0)?, row.get(1)?, row.get(2)?, row.get::<_, U64Column>(3)?.0))
    }
}

impl HistoryRow for EventRow {
    const TABLE: &'static str = "events";
    const COLUMNS: &'static str = "at_ms, kind, detail_json";
    const TIME: &'static str = "at_ms";

    fn insert(&self, connection: &Connection) -> rusqlite::Result<()> {
        insert_or_replace::<Self>(
            connection,
            params![U64Param("at_ms", self.at_ms), self.kind, self.detail.to_string(),],
        )
    }

    fn read(row: &Row<'_>) -> rusqlite::Result<Self> {
        let text: String = row.get(2)?;
        let detail = serde_json::from_str(&text).map_err(|error| {
            let text_type = rusqlite::types::Type::Text;
            rusqlite::Error::FromSqlConversionFailure(2, text_type, Box::new(error))
        })?;
        Ok(Self { at_ms: row.get::<_, U64Column>(0)?.0, kind: row.get(1)?, detail })
    }
}

/// Inserts one row, replacing one of the same key. Columns are named, so that a later schema may
/// add some.
fn insert_or_replace<R: HistoryRow>(
    connection: &Connection,
    values: &[&dyn ToSql],
) -> rusqlite::Result<()> {
    let placeholders: Vec<String> = (1..=values.len()).map(|number| format!("?{number}")).collect();
    let table = R::TABLE;
    let columns = R::COLUMNS;
    let placeholders = placeholders.join(", ");
    let sql = format!("INSERT OR REPLACE INTO {table} ({columns}) VALUES ({placeholders})");
    connection.prepare_cached(&sql)?.execute(values)?;
    Ok(())
}

impl ToSql for Direction {
    fn to_sql(&self, assign: Assign) -> rusqlite::Result<()> {
        let name = match self {
            Self::Sent => "sent",
            Self::Received => "received",
            Self::Forwarded => "forwarded",
        };
        name.to_sql(assign)
    }
}

impl FromSql for Direction {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        match value.as_str()? {
            "sent" => Ok(Self::Sent),
            "received" => Ok(Self::Received),
            "forwarded" => Ok(Self::Forwarded),
            _ => Err(FromSqlError::InvalidType),
        }
    }
}

/// An unsigned value to be stored, with its column's name for an error.
struct U64Param(&'static str, u64);

impl ToSql for U64Param {
    fn to_sql(&self, assign: Assign) -> rusqlite::Result<()> {
        let value = i64::try_from(self.1).map_err(|_| {
            let Self(column, value) = *self;
            rusqlite::Error::ToSqlConversionFailure(Box::new(TooLarge { column, value }))
        })?;
        value.to_sql(assign)
    }
}

/// An unsigned value that was read.
struct U64Column(u64);

impl FromSql for U64Column {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        let signed = value.as_i64()?;
        u64::try_from(signed).map(Self).map_err(|_| FromSqlError::OutOfRange(signed))
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{column} is {value}, more than a signed 64-bit integer holds")]
struct TooLarge {
    column: &'static str,
    value: u64,
}

/// Converts the error of a [`U64Param`] that is too large. `None` for any other error.
pub(super) fn out_of_range(error: &rusqlite::Error) -> Option<HistoryError> {
    let rusqlite::Error::ToSqlConversionFailure(inner) = error else { return None };
    let TooLarge { column, value } = inner.downcast_ref::<TooLarge>()?;
    Some(HistoryError::OutOfRange { column, value: value.to_string() })
}
