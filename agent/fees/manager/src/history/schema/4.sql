-- A file of schema 3 may have any of the tables that are created `IF NOT EXISTS`.

CREATE TABLE IF NOT EXISTS channel_ids (id INTEGER PRIMARY KEY, map TEXT NOT NULL);

-- A record's key is the funding output, or on a node that splices, the id that a splice keeps.
CREATE TABLE IF NOT EXISTS announced_limits (key TEXT PRIMARY KEY, record TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS lowered_periods (
    channel INTEGER NOT NULL,
    from_s  INTEGER NOT NULL,
    to_s    INTEGER,
    PRIMARY KEY (channel, from_s)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS learning_starts (
    channel         INTEGER PRIMARY KEY,
    fee_ppm         INTEGER NOT NULL,
    local_share_ppm INTEGER NOT NULL,
    is_estimated    INTEGER NOT NULL,
    configured_ppm  INTEGER,
    at_s            INTEGER NOT NULL
);
CREATE TABLE IF NOT EXISTS learning_peers (
    channel  INTEGER PRIMARY KEY,
    peer     TEXT NOT NULL,
    closed_s INTEGER
);
CREATE TABLE IF NOT EXISTS market_starts (
    channel     INTEGER PRIMARY KEY,
    market_ppm  INTEGER NOT NULL,
    market_at_s INTEGER NOT NULL
);
CREATE TABLE IF NOT EXISTS resumed_starts (
    channel       INTEGER PRIMARY KEY,
    fee_ppm       INTEGER NOT NULL,
    resumed_ppm   INTEGER NOT NULL,
    was_automated INTEGER NOT NULL
);

ALTER TABLE learning_starts ADD COLUMN market_ppm INTEGER;
ALTER TABLE learning_starts ADD COLUMN market_at_s INTEGER;
ALTER TABLE learning_starts ADD COLUMN resumed_ppm INTEGER;
ALTER TABLE learning_starts ADD COLUMN was_automated INTEGER;
UPDATE learning_starts SET market_ppm = old.market_ppm, market_at_s = old.market_at_s
    FROM market_starts AS old WHERE old.channel = learning_starts.channel;
-- Release 0.1.4 replaced a start without deleting this row, so the rate must match too.
UPDATE learning_starts SET resumed_ppm = old.resumed_ppm, was_automated = old.was_automated
    FROM resumed_starts AS old
    WHERE old.channel = learning_starts.channel AND old.fee_ppm = learning_starts.fee_ppm;
DROP TABLE market_starts;
DROP TABLE resumed_starts;

CREATE TABLE IF NOT EXISTS book_channels (
    channel         INTEGER PRIMARY KEY,
    peer            TEXT NOT NULL,
    alias           TEXT NOT NULL,
    capacity_msat   INTEGER NOT NULL,
    local_msat      INTEGER NOT NULL,
    commitment_msat INTEGER,
    opened_s        INTEGER,
    closed_s        INTEGER,
    is_final        INTEGER NOT NULL
);
CREATE TABLE IF NOT EXISTS book_entries (
    reference   TEXT NOT NULL,
    kind        TEXT NOT NULL,
    at_s        INTEGER NOT NULL,
    channel     INTEGER NOT NULL,
    source      INTEGER NOT NULL,
    amount_msat INTEGER NOT NULL,
    fee_msat    INTEGER NOT NULL
);
CREATE INDEX IF NOT EXISTS book_entries_by_reference ON book_entries (reference, kind);
CREATE INDEX IF NOT EXISTS book_entries_by_time ON book_entries (at_s);

CREATE TABLE IF NOT EXISTS book_cursors (
    list      TEXT PRIMARY KEY,
    position  INTEGER NOT NULL,
    hash      TEXT NOT NULL,
    created_s INTEGER NOT NULL
);
CREATE TABLE IF NOT EXISTS book_unfinished (
    list     TEXT NOT NULL,
    position INTEGER NOT NULL,
    PRIMARY KEY (list, position)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS book_unfinished_ids (
    list      TEXT NOT NULL,
    position  INTEGER NOT NULL,
    hash      TEXT NOT NULL,
    created_s INTEGER NOT NULL,
    PRIMARY KEY (list, position)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS book_labels (reference TEXT PRIMARY KEY, label TEXT NOT NULL);
CREATE INDEX IF NOT EXISTS book_rebalances ON book_entries (at_s) WHERE kind = 'rebalance';

-- Release 0.1.3 stored only the position.
ALTER TABLE book_unfinished ADD COLUMN hash TEXT NOT NULL DEFAULT '';
ALTER TABLE book_unfinished ADD COLUMN created_s INTEGER NOT NULL DEFAULT 0;
UPDATE book_unfinished SET hash = old.hash, created_s = old.created_s
    FROM book_unfinished_ids AS old
    WHERE old.list = book_unfinished.list AND old.position = book_unfinished.position;
DROP TABLE book_unfinished_ids;

CREATE TABLE IF NOT EXISTS book_swap_providers (keys TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS book_swap_payments (
    hash        TEXT PRIMARY KEY,
    provider    TEXT NOT NULL,
    state       INTEGER NOT NULL,
    created_s   INTEGER NOT NULL,
    ended_s     INTEGER NOT NULL,
    amount_msat INTEGER NOT NULL,
    fee_msat    INTEGER NOT NULL
);
CREATE TABLE IF NOT EXISTS book_swap_transactions (
    txid         TEXT PRIMARY KEY,
    step         INTEGER NOT NULL,
    hash_prefix  TEXT NOT NULL,
    at_s         INTEGER NOT NULL,
    is_confirmed INTEGER NOT NULL,
    amount_msat  INTEGER NOT NULL,
    fee_msat     INTEGER NOT NULL,
    inputs       INTEGER NOT NULL
);

CREATE TABLE IF NOT EXISTS book_sums (
    first_day INTEGER NOT NULL,
    end_day   INTEGER NOT NULL,
    kind      TEXT NOT NULL,
    sums      BLOB NOT NULL,
    PRIMARY KEY (first_day, end_day, kind)
);
CREATE TRIGGER IF NOT EXISTS book_sums_after_insert AFTER INSERT ON daily BEGIN
    DELETE FROM book_sums WHERE first_day BETWEEN new.day - 63 AND new.day AND end_day > new.day;
END;
CREATE TRIGGER IF NOT EXISTS book_sums_after_update AFTER UPDATE ON daily BEGIN
    DELETE FROM book_sums WHERE first_day BETWEEN new.day - 63 AND new.day AND end_day > new.day;
END;

CREATE TABLE book_transfers (
    reference   TEXT NOT NULL,
    kind        TEXT NOT NULL,
    at_s        INTEGER NOT NULL,
    channel     INTEGER NOT NULL,
    change_msat INTEGER NOT NULL,
    source      INTEGER NOT NULL,
    moved_msat  INTEGER NOT NULL
);
CREATE INDEX book_transfers_by_reference ON book_transfers (reference);
CREATE INDEX book_transfers_by_time ON book_transfers (at_s);

CREATE TABLE book_fundings (
    point           TEXT PRIMARY KEY,
    channel         INTEGER NOT NULL,
    commitment_msat INTEGER,
    dust_msat       INTEGER NOT NULL
);
CREATE TABLE book_accounts (
    channel         INTEGER PRIMARY KEY,
    offset_msat     INTEGER NOT NULL,
    min_offset_msat INTEGER NOT NULL,
    max_offset_msat INTEGER NOT NULL,
    checked_s       INTEGER NOT NULL,
    is_closing      INTEGER NOT NULL
);
CREATE TABLE book_unexplained (
    channel     INTEGER NOT NULL,
    since_s     INTEGER NOT NULL,
    at_s        INTEGER NOT NULL,
    amount_msat INTEGER NOT NULL
);
CREATE TABLE book_check (
    readings          INTEGER NOT NULL,
    since_s           INTEGER NOT NULL,
    until_s           INTEGER NOT NULL,
    lacks_permissions INTEGER NOT NULL
);
CREATE TABLE book_totals (channel INTEGER PRIMARY KEY, msat INTEGER NOT NULL);
