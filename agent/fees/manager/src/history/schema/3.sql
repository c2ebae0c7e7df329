-- The one node whose history this is; an older file shows it by the state that it kept.
CREATE TABLE owner (
    only_row INTEGER PRIMARY KEY CHECK (only_row = 1),
    pubkey   TEXT NOT NULL,
    alias    TEXT NOT NULL
);
INSERT INTO owner SELECT 1, json_extract(state_json, '$.node.pubkey'),
    coalesce(json_extract(state_json, '$.node.alias'), '')
    FROM newest_state WHERE json_valid(state_json)
    AND json_extract(state_json, '$.node.pubkey') IS NOT NULL;

-- What a transaction cost our wallet: it never changes, and asking is dear.
CREATE TABLE openings (txid TEXT PRIMARY KEY, fee_sat INTEGER, asked_s INTEGER NOT NULL);

-- Limits of a channel's policy that the node applied by itself.
CREATE TABLE bounds (channel INTEGER PRIMARY KEY, floor_msat INTEGER, cap_msat INTEGER);

-- How far the node's lists were read.
CREATE TABLE marks (name TEXT PRIMARY KEY, value INTEGER NOT NULL);

-- Forwards that lacked no balance were taken for missed ones: a fee too low, an expiry too short.
CREATE TEMP TABLE mistaken AS SELECT channel_out AS channel,
    timestamp_ns / 86400000000000 AS day, count(*) AS count, sum(amount_msat) AS amount_msat
    FROM failed_forwards
    WHERE reason NOT IN ('INSUFFICIENT_BALANCE', 'HTLC_ADD_FAILED', 'HTLC_EXCEEDS_MAX')
    GROUP BY 1, 2;
UPDATE failed_daily SET count = max(0, failed_daily.count - mistaken.count),
    kept = max(0, kept - mistaken.count),
    amount_msat = max(0, failed_daily.amount_msat - mistaken.amount_msat)
    FROM mistaken WHERE failed_daily.channel = mistaken.channel AND failed_daily.day = mistaken.day;
DELETE FROM failed_forwards
    WHERE reason NOT IN ('INSUFFICIENT_BALANCE', 'HTLC_ADD_FAILED', 'HTLC_EXCEEDS_MAX');
DROP TABLE mistaken;
