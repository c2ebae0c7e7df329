//! Opens files of each earlier schema, for reading and for writing.

use super::CHAIN;
use crate::history::books::{List, Tables};
use crate::history::{FeeHistory, HistoryError};
use crate::migration::Chain;
use debal_fees::learned::{MarketStart, ResumedStart};
use rusqlite::Connection;
use std::path::{Path, PathBuf};

const FORWARD: &str = "INSERT INTO forwards VALUES (5, 1, 2, 9, 8, 1);
    INSERT INTO daily VALUES (1, 0, 0, 0, 0, 1, 9), (2, 0, 1, 8, 1, 0, 0);";

fn old_file(directory: &Path, version: usize, content: &str) -> PathBuf {
    let path = directory.join("fees.sqlite");
    let connection = Connection::open(&path).unwrap();
    connection.pragma_update(None, "journal_mode", "WAL").unwrap();
    Chain(&CHAIN.0[..version]).migrate(&connection).unwrap();
    connection.execute_batch(content).unwrap();
    path
}

/// Checks a file through each way to open it. Only the last one may change it.
fn check_old_file(version: usize, content: &str, check: impl Fn(&FeeHistory)) {
    let directory = tempfile::tempdir().unwrap();
    let path = old_file(directory.path(), version, content);
    let bytes = std::fs::read(&path).unwrap();

    check(&FeeHistory::open_read_only(&path).unwrap());
    check(&FeeHistory::borrow(&path, 0).unwrap());
    assert!(std::fs::read(&path).unwrap() == bytes, "a reader has changed the file");

    check(&FeeHistory::open(&path).unwrap());
    assert_eq!(Chain::version(&Connection::open(&path).unwrap()), Ok(CHAIN.latest()));
}

#[test]
fn the_forwards_of_every_schema_are_kept_and_summed() {
    for version in 1..=3 {
        check_old_file(version, FORWARD, |history| {
            assert_eq!(history.forwards_since(0).unwrap()[0].in_msat, 9);
            assert_eq!(Tables::of(history).totals_msat().unwrap(), [(1, 9), (2, -8)].into());
        });
    }
}

#[test]
fn schema_2_gains_its_owner_and_loses_the_failures_that_were_not_about_balance() {
    let content = r#"
        INSERT INTO newest_state VALUES (1, 1, '{"node": {"pubkey": "02aa", "alias": "home"}}');
        INSERT INTO failed_forwards VALUES (6, 1, 2, 1, 10, 1, 'NO_DETAIL'),
            (7, 1, 2, 2, 10, 1, 'INSUFFICIENT_BALANCE'), (8, 1, 2, 3, 10, 1, 'NO_DETAIL');
        INSERT INTO failed_daily VALUES (2, 0, 3, 30, 3);"#;
    check_old_file(2, content, |history| {
        assert_eq!(history.owner().unwrap().unwrap().pubkey, "02aa");
        let [failed] = history.failed_since(0).unwrap().try_into().unwrap();
        assert_eq!(failed.htlc_in, 2);
        assert_eq!(history.failed_on(2, 0).unwrap(), (1, 1));
    });
}

#[test]
fn the_two_tables_of_channel_ids_become_one_map() {
    let content = "CREATE TABLE channel_fundings (channel, permanent_id, point, seen_s);
        INSERT INTO channel_fundings VALUES (2, 'a', 'y:0', 20), (1, 'a', 'x:0', 10);
        CREATE TABLE book_aliases (alias, channel);
        INSERT INTO book_aliases VALUES (900, 1);";
    check_old_file(3, content, |history| {
        let ids = history.channel_ids().unwrap();
        assert_eq!(ids.splices()[&2][0].point, "x:0");
        assert_eq!([1, 900].map(|id| ids.current(id)), [2; 2]);
    });
}

#[test]
fn side_tables_become_columns() {
    let content = "CREATE TABLE learning_starts (channel INTEGER PRIMARY KEY, fee_ppm,
            local_share_ppm, is_estimated, configured_ppm, at_s);
        INSERT INTO learning_starts VALUES (1, 900, 0, 0, NULL, 5), (2, 1200, 0, 0, NULL, 9);
        CREATE TABLE market_starts (channel, market_ppm, market_at_s);
        INSERT INTO market_starts VALUES (2, 70, 8);
        CREATE TABLE resumed_starts (channel, fee_ppm, resumed_ppm, was_automated);
        INSERT INTO resumed_starts VALUES (1, 900, 400, 1), (2, 900, 400, 1);
        CREATE TABLE book_unfinished (list, position, PRIMARY KEY (list, position));
        INSERT INTO book_unfinished VALUES ('payments', 3), ('payments', 4);
        CREATE TABLE book_unfinished_ids (list, position, hash, created_s);
        INSERT INTO book_unfinished_ids VALUES ('payments', 4, 'ab', 6), ('payments', 5, 'cd', 7);";
    check_old_file(3, content, |history| {
        let starts = history.learning_starts().unwrap();
        let resumed = ResumedStart { fee_ppm: 400, was_automated: true };
        let market = MarketStart { fee_ppm: 70, at_s: 8 };
        assert_eq!([starts[&1].resumed, starts[&2].resumed], [Some(resumed), None]);
        assert_eq!([starts[&1].market, starts[&2].market], [None, Some(market)]);

        let unfinished = Tables::of(history).unfinished(List::Payments).unwrap();
        let hashes: Vec<&str> = unfinished.values().map(|cursor| cursor.hash.as_str()).collect();
        assert_eq!(hashes, ["", "ab"]);
    });
}

#[test]
fn a_migration_that_stops_halfway_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let obstacle = "CREATE TABLE book_totals (other);";
    let path = old_file(directory.path(), 3, &[FORWARD, obstacle].concat());
    assert!(matches!(FeeHistory::open(&path), Err(HistoryError::Database { .. })));

    let connection = Connection::open(&path).unwrap();
    assert_eq!(Chain::version(&connection), Ok(3));
    assert_eq!(connection.table_exists(None, "learning_starts"), Ok(false));

    connection.execute_batch("DROP TABLE book_totals").unwrap();
    assert_eq!(FeeHistory::open(&path).unwrap().forwards_since(0).unwrap().len(), 1);
}
