CREATE TABLE runs (
    run_id       INTEGER PRIMARY KEY,
    began_s      INTEGER NOT NULL,
    ended_s      INTEGER,
    rules_digest TEXT NOT NULL,
    dry_run      INTEGER NOT NULL,
    outcome      TEXT
);

CREATE TABLE decisions (
    run_id      INTEGER NOT NULL REFERENCES runs (run_id),
    channel     INTEGER NOT NULL,
    section     TEXT,
    strategy    TEXT,
    inputs_json TEXT NOT NULL,
    reason_json TEXT NOT NULL,
    PRIMARY KEY (run_id, channel)
) WITHOUT ROWID;
CREATE INDEX decisions_by_channel ON decisions (channel, run_id);

-- Every policy is whole: base and rate out and in, time lock, limits, switch.
CREATE TABLE changes (
    change_id    INTEGER PRIMARY KEY,
    run_id       INTEGER REFERENCES runs (run_id),
    channel      INTEGER NOT NULL,
    origin       TEXT NOT NULL CHECK (origin IN ('rules', 'learning', 'rollback', 'foreign')),
    state        TEXT NOT NULL CHECK (state IN
                 ('decided', 'sent', 'confirmed', 'refused', 'abandoned')),
    decided_s    INTEGER NOT NULL,
    ended_s      INTEGER,
    reason       TEXT,
    undoes       INTEGER REFERENCES changes (change_id),
    rules_digest TEXT NOT NULL,
    old_base_fee_msat INTEGER NOT NULL, old_fee_ppm INTEGER NOT NULL,
    old_inbound_base_fee_msat INTEGER NOT NULL, old_inbound_fee_ppm INTEGER NOT NULL,
    old_time_lock_delta INTEGER NOT NULL, old_min_htlc_msat INTEGER NOT NULL,
    old_max_htlc_msat INTEGER NOT NULL, old_disabled INTEGER NOT NULL,
    new_base_fee_msat INTEGER NOT NULL, new_fee_ppm INTEGER NOT NULL,
    new_inbound_base_fee_msat INTEGER NOT NULL, new_inbound_fee_ppm INTEGER NOT NULL,
    new_time_lock_delta INTEGER NOT NULL, new_min_htlc_msat INTEGER NOT NULL,
    new_max_htlc_msat INTEGER NOT NULL, new_disabled INTEGER NOT NULL
);
CREATE INDEX changes_by_channel ON changes (channel, change_id);
CREATE UNIQUE INDEX changes_open ON changes (channel) WHERE state IN ('decided', 'sent');

CREATE TABLE forwards (
    timestamp_ns INTEGER NOT NULL,
    channel_in   INTEGER NOT NULL,
    channel_out  INTEGER NOT NULL,
    in_msat      INTEGER NOT NULL,
    out_msat     INTEGER NOT NULL,
    fee_msat     INTEGER NOT NULL,
    PRIMARY KEY (timestamp_ns, channel_in, channel_out, in_msat)
) WITHOUT ROWID;
CREATE INDEX forwards_out ON forwards (channel_out, timestamp_ns);
CREATE INDEX forwards_in ON forwards (channel_in, timestamp_ns);

-- What a channel earned on one day (days of 86,400 s since 1970): reports need no year of forwards.
CREATE TABLE daily (
    channel   INTEGER NOT NULL,
    day       INTEGER NOT NULL,
    out_count INTEGER NOT NULL,
    out_msat  INTEGER NOT NULL,
    fee_msat  INTEGER NOT NULL,
    in_count  INTEGER NOT NULL,
    in_msat   INTEGER NOT NULL,
    PRIMARY KEY (channel, day)
) WITHOUT ROWID;

CREATE TABLE failed_forwards (
    timestamp_ns INTEGER NOT NULL,
    channel_in   INTEGER NOT NULL,
    channel_out  INTEGER NOT NULL,
    htlc_in      INTEGER NOT NULL,
    amount_msat  INTEGER NOT NULL,
    offered_msat INTEGER NOT NULL,
    reason       TEXT NOT NULL,
    PRIMARY KEY (channel_in, htlc_in, timestamp_ns)
) WITHOUT ROWID;
CREATE INDEX failed_out ON failed_forwards (channel_out, timestamp_ns);

CREATE TABLE samples (
    channel       INTEGER NOT NULL,
    at_s          INTEGER NOT NULL,
    capacity_msat INTEGER NOT NULL,
    outbound_msat INTEGER NOT NULL,
    inbound_msat  INTEGER NOT NULL,
    active        INTEGER NOT NULL,
    PRIMARY KEY (channel, at_s)
) WITHOUT ROWID;
