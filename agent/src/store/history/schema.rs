//! The tables of the history, as a chain of migrations.
//!
//! Never edit a released migration; add a new one. Amounts are in msat, and times in milliseconds
//! since 1970.

use debal_fees_manager::migration::{Chain, Step};
use rusqlite::Connection;

pub(super) const CHAIN: Chain = Chain(&[
    Step::sql(
        "
CREATE TABLE epochs (
    epoch        INTEGER PRIMARY KEY,
    leader       TEXT,
    round        INTEGER,
    certified_ms INTEGER NOT NULL,
    outcome      TEXT NOT NULL
);
CREATE INDEX epochs_by_time ON epochs (certified_ms);

CREATE TABLE cycles (
    cycle_id    TEXT PRIMARY KEY,
    epoch       INTEGER NOT NULL,
    opener      TEXT NOT NULL,
    hops        INTEGER NOT NULL,
    amount_msat INTEGER NOT NULL,
    fee_msat    INTEGER NOT NULL,
    outcome     TEXT NOT NULL,
    reason      TEXT,
    planned_ms  INTEGER NOT NULL,
    done_ms     INTEGER
);
CREATE INDEX cycles_by_time ON cycles (coalesce(done_ms, planned_ms));
CREATE INDEX cycles_by_epoch ON cycles (epoch);

CREATE TABLE payments (
    payment_id  TEXT PRIMARY KEY,
    direction   TEXT NOT NULL CHECK (direction IN ('sent', 'received', 'forwarded')),
    amount_msat INTEGER NOT NULL,
    fee_msat    INTEGER NOT NULL,
    hops        INTEGER NOT NULL,
    outcome     TEXT NOT NULL,
    reason      TEXT,
    started_ms  INTEGER NOT NULL,
    done_ms     INTEGER
);
CREATE INDEX payments_by_time ON payments (coalesce(done_ms, started_ms));

CREATE TABLE channel_samples (
    channel       TEXT NOT NULL,
    at_ms         INTEGER NOT NULL,
    local_msat    INTEGER NOT NULL,
    capacity_msat INTEGER NOT NULL,
    PRIMARY KEY (channel, at_ms)
);
CREATE INDEX channel_samples_by_time ON channel_samples (at_ms);

CREATE TABLE events (
    at_ms       INTEGER NOT NULL,
    kind        TEXT NOT NULL,
    detail_json TEXT NOT NULL
);
CREATE INDEX events_by_time ON events (at_ms);
",
    ),
    Step::sql(
        "
CREATE TABLE moves (
    transfer_id TEXT PRIMARY KEY,
    kind        TEXT NOT NULL CHECK (kind IN ('cycle', 'rebalance', 'forward')),
    channel_in  TEXT NOT NULL,
    in_msat     INTEGER NOT NULL,
    channel_out TEXT NOT NULL,
    out_msat    INTEGER NOT NULL,
    done_ms     INTEGER NOT NULL
);
CREATE INDEX moves_by_time ON moves (done_ms);
",
    ),
    Step::sql(
        "
CREATE TABLE channel_peers (
    channel TEXT PRIMARY KEY,
    peer    TEXT NOT NULL,
    alias   TEXT NOT NULL,
    seen_ms INTEGER NOT NULL
);
CREATE INDEX rebalances_by_time ON moves (done_ms) WHERE kind != 'forward';
",
    ),
    Step::sql("DROP TABLE channel_samples;").then(drop_unused_ledger_tables),
    // Older `group_cycle` events lack `hidden_hops`, the number of hops between two nodes that are
    // both not parties. They also named the GNN as the scorer even if there was no such hop. This
    // step adds the count, and corrects the scorer.
    Step::sql(
        "
WITH counted AS (
    SELECT events.rowid AS id, (
        SELECT count(*) FROM json_each(detail_json, '$.route') AS hop
        WHERE NOT hop.value ->> 'member' AND NOT detail_json ->> format(
            '$.route[%d].member', (hop.key + 1) % json_array_length(detail_json, '$.route'))
    ) AS hops
    FROM events
    WHERE iif(kind = 'group_cycle' AND json_valid(detail_json),
        detail_json ->> 'hidden_hops' IS NULL, FALSE)
)
UPDATE events SET detail_json = json_set(detail_json,
    '$.hidden_hops', hops, '$.scorer', iif(hops = 0, 'bounds', detail_json ->> 'scorer'))
FROM counted WHERE events.rowid = id;
",
    ),
]);

/// Only protocol version 1 wrote these tables, and no command reads them. One that has rows stays,
/// for the operator's own queries.
fn drop_unused_ledger_tables(connection: &Connection) -> rusqlite::Result<()> {
    for table in ["epochs", "cycles"] {
        if !connection.prepare(&format!("SELECT 1 FROM {table}"))?.exists([])? {
            connection.execute_batch(&format!("DROP TABLE {table}"))?;
        }
    }
    Ok(())
}
