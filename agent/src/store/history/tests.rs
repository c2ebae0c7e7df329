//! Tests the history's rows, queries, migrations and pruning, and its errors for a damaged file.

use crate::store::history::{CHAIN, Direction, EventRow, MoveKind, MoveRow, PaymentRow};
use crate::store::history::{History, HistoryError};
use debal_fees_manager::migration::Chain;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

struct TempDatabase {
    _dir: tempfile::TempDir,
    path: PathBuf,
}

fn database() -> TempDatabase {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.sqlite");
    TempDatabase { _dir: dir, path }
}

fn committed(id: &str, started_ms: u64, done_ms: Option<u64>) -> PaymentRow {
    PaymentRow {
        amount_msat: (1 << 60) + 1,
        outcome: "committed".to_owned(),
        reason: None,
        done_ms,
        ..payment(id, Direction::Sent, started_ms)
    }
}

fn payment(id: &str, direction: Direction, started_ms: u64) -> PaymentRow {
    PaymentRow {
        payment_id: id.to_owned(),
        direction,
        amount_msat: 12_345,
        fee_msat: 1,
        hops: 3,
        outcome: "failed".to_owned(),
        reason: Some("no route".to_owned()),
        started_ms,
        done_ms: None,
    }
}

fn event(at_ms: u64) -> EventRow {
    let detail = serde_json::json!({"peer": "node-2", "count": at_ms});
    EventRow { at_ms, kind: "peer_lost".to_owned(), detail }
}

#[test]
fn every_kind_of_row_comes_back_as_it_went_in() {
    let database = database();
    let history = History::open(&database.path).unwrap();

    history.insert(&event(7)).unwrap();
    for (index, direction) in
        [Direction::Sent, Direction::Received, Direction::Forwarded].into_iter().enumerate()
    {
        history.insert(&payment(&format!("p{index}"), direction, index as u64)).unwrap();
    }

    assert_eq!(history.last::<EventRow>(1).unwrap(), [event(7)]);
    let payments = history.last::<PaymentRow>(2).unwrap();
    assert_eq!(payments[0], payment("p2", Direction::Forwarded, 2));
    assert_eq!(payments[1], payment("p1", Direction::Received, 1));
}

#[test]
fn a_repeat_replaces_the_row_of_the_same_key() {
    let database = database();
    let history = History::open(&database.path).unwrap();
    history.insert(&committed("c1", 10, None)).unwrap();
    history.insert(&committed("c1", 10, Some(20))).unwrap();
    assert_eq!(history.count::<PaymentRow>().unwrap(), 1);
    assert_eq!(history.last::<PaymentRow>(9).unwrap()[0].done_ms, Some(20));
}

#[test]
fn a_range_includes_its_start_and_excludes_its_end() {
    let database = database();
    let mut history = History::open(&database.path).unwrap();
    let rows: Vec<EventRow> = (1..=9).map(|second| event(second * 1000)).collect();
    history.insert_all(&rows).unwrap();
    assert_eq!(history.range::<EventRow>(3000..6000).unwrap(), rows[2..5]);
    assert_eq!(history.range::<EventRow>(0..u64::MAX).unwrap(), rows);
    assert_eq!(history.range::<EventRow>(6000..6000).unwrap(), []);
    assert_eq!(history.last::<EventRow>(0).unwrap(), []);
}

#[test]
fn an_open_payment_is_found_by_when_it_began() {
    let database = database();
    let history = History::open(&database.path).unwrap();
    history.insert(&committed("done", 10, Some(50))).unwrap();
    history.insert(&committed("open", 30, None)).unwrap();
    assert_eq!(history.range::<PaymentRow>(20..40).unwrap(), [committed("open", 30, None)]);
    assert_eq!(history.last::<PaymentRow>(1).unwrap(), [committed("done", 10, Some(50))]);
}

#[test]
fn an_operator_can_ask_in_sql() {
    let database = database();
    let history = History::open(&database.path).unwrap();
    history.insert(&committed("c1", 10, Some(20))).unwrap();
    history.insert(&event(7)).unwrap();
    let sql = rusqlite::Connection::open(&database.path).unwrap();
    let moved: i64 = sql
        .query_row("SELECT sum(amount_msat) FROM payments WHERE outcome = 'committed'", [], |row| {
            row.get(0)
        })
        .unwrap();
    assert_eq!(moved, (1 << 60) + 1);
    let peer: String =
        sql.query_row("SELECT detail_json ->> 'peer' FROM events", [], |row| row.get(0)).unwrap();
    assert_eq!(peer, "node-2");
}

#[test]
fn prune_deletes_what_is_older_in_every_table() {
    let database = database();
    let mut history = History::open(&database.path).unwrap();
    history.insert(&committed("old", 10, Some(1999))).unwrap();
    history.insert(&committed("long", 10, Some(2000))).unwrap();
    history.insert(&payment("p", Direction::Sent, 5)).unwrap();
    history.insert(&event(1)).unwrap();
    assert_eq!(history.prune(2000).unwrap(), 3);
    assert_eq!(history.last::<PaymentRow>(9).unwrap().len(), 1);
    assert_eq!(history.prune(2000).unwrap(), 0);
}

#[test]
fn rows_survive_a_reopen_and_the_schema_is_made_once() {
    let database = database();
    for n in 1..=3 {
        let history = History::open(&database.path).unwrap();
        history.insert(&event(n)).unwrap();
        assert_eq!(history.count::<EventRow>().unwrap(), n);
    }
    let sql = rusqlite::Connection::open(&database.path).unwrap();
    let version: i64 = sql.pragma_query_value(None, "user_version", |row| row.get(0)).unwrap();
    assert_eq!(version, CHAIN.latest());
}

#[test]
fn an_amount_that_does_not_fit_is_refused_and_not_changed() {
    let database = database();
    let mut history = History::open(&database.path).unwrap();
    let huge = PaymentRow { amount_msat: u64::MAX, ..committed("huge", 1, None) };
    let error = history.insert_all(&[committed("fits", 1, None), huge]).unwrap_err();
    assert!(matches!(error, HistoryError::OutOfRange { column: "amount_msat", .. }), "{error}");
    assert_eq!(history.count::<PaymentRow>().unwrap(), 0, "all or none");
}

#[test]
fn a_reader_sees_rows_while_the_writer_goes_on() {
    let database = database();
    let history = History::open(&database.path).unwrap();
    let reader = History::open_read_only(&database.path).unwrap();
    for n in 1..=50 {
        history.insert(&event(n)).unwrap();
        assert_eq!(reader.count::<EventRow>().unwrap(), n);
    }
    let refused = reader.insert(&event(99)).unwrap_err();
    assert!(matches!(refused, HistoryError::Database { .. }), "{refused}");
}

#[test]
fn a_reader_makes_no_file() {
    let database = database();
    assert!(History::open_read_only(&database.path).is_err());
    assert!(!database.path.exists());
}

#[test]
fn a_file_that_is_not_a_database_is_refused_with_advice() {
    let database = database();
    std::fs::write(&database.path, "not a database, though longer than a header".repeat(40))
        .unwrap();
    let error = History::open(&database.path).unwrap_err();
    assert!(matches!(error, HistoryError::Corrupt { .. }), "{error:?}");
    let message = error.to_string();
    assert!(message.contains("move it aside (`mv ") && message.contains("no funds"), "{message}");
    std::fs::rename(&database.path, database.path.with_extension("damaged")).unwrap();
    History::open(&database.path).unwrap();
}

#[test]
fn damage_inside_the_file_is_reported_by_a_query() {
    let database = database();
    {
        let mut history = History::open(&database.path).unwrap();
        history.insert_all(&(1..=2000).map(event).collect::<Vec<_>>()).unwrap();
    }
    let mut bytes = std::fs::read(&database.path).unwrap();
    let start = bytes.len() / 2 / 4096 * 4096;
    let end = bytes.len();
    bytes[start..end.min(start + 8192)].fill(0xA5);
    std::fs::write(&database.path, bytes).unwrap();
    let outcome =
        History::open(&database.path).and_then(|history| history.range::<EventRow>(0..u64::MAX));
    assert!(matches!(outcome, Err(HistoryError::Corrupt { .. })), "{outcome:?}");
}

#[test]
fn a_database_of_the_first_schema_opens_whole_and_loses_only_unused_tables() {
    let database = database();
    let sql = rusqlite::Connection::open(&database.path).unwrap();
    Chain(&CHAIN.0[..1]).migrate(&sql).unwrap();
    let rows = "INSERT INTO events VALUES (1, 'test', 'null');
                INSERT INTO epochs VALUES (7, NULL, NULL, 1999, '');";
    sql.execute_batch(rows).unwrap();

    let reader = History::open_read_only(&database.path).unwrap();
    assert_eq!((reader.count::<EventRow>().unwrap(), reader.count::<MoveRow>().unwrap()), (1, 0));
    assert_eq!(Chain::version(&sql), Ok(1));

    let history = History::open(&database.path).unwrap();
    assert_eq!(sql.query_row("SELECT epoch FROM epochs", [], |row| row.get(0)), Ok(7));
    assert_eq!(sql.table_exists(None, "cycles"), Ok(false));
    let moved = MoveRow {
        transfer_id: "a".to_owned(),
        kind: MoveKind::Cycle,
        channel_in: "1x1x1".to_owned(),
        in_msat: 1_000,
        channel_out: "2x2x2".to_owned(),
        out_msat: 1_000,
        done_ms: 5,
    };
    history.insert(&moved).unwrap();
    assert_eq!(history.range::<MoveRow>(0..10).unwrap(), [moved]);
    assert_eq!(history.count::<crate::store::history::ChannelPeerRow>().unwrap(), 0);
    assert_eq!(history.count::<EventRow>().unwrap(), 1);
}

#[test]
fn an_early_entry_of_a_cycle_gains_its_hidden_hops_and_its_true_scorer() {
    let database = database();
    let sql = rusqlite::Connection::open(&database.path).unwrap();
    Chain(&CHAIN.0[..3]).migrate(&sql).unwrap();
    for (at_ms, members) in [(1, [true, false, true]), (2, [false, true, false])] {
        let route = members.map(|member| serde_json::json!({ "member": member }));
        let entry = serde_json::json!({ "route": route, "scorer": "model" }).to_string();
        sql.execute("INSERT INTO events VALUES (?, 'group_cycle', ?)", (at_ms, entry)).unwrap();
    }
    sql.execute("INSERT INTO events VALUES (20, 'group_cycle', 'damaged')", []).unwrap();

    for open in [History::open_read_only, History::open] {
        let events = open(&database.path).unwrap().range::<EventRow>(0..10).unwrap();
        let [known, hidden] = [&events[0].detail, &events[1].detail];
        assert!(known["hidden_hops"] == 0 && known["scorer"] == "bounds", "{known}");
        assert!(hidden["hidden_hops"] == 1 && hidden["scorer"] == "model", "{hidden}");
    }
}

#[test]
fn a_database_of_a_newer_version_is_refused() {
    let database = database();
    drop(History::open(&database.path).unwrap());
    let sql = rusqlite::Connection::open(&database.path).unwrap();
    sql.pragma_update(None, "user_version", CHAIN.latest() + 1).unwrap();
    drop(sql);
    for outcome in [History::open(&database.path), History::open_read_only(&database.path)] {
        assert!(matches!(outcome, Err(HistoryError::Newer { found, known, .. })
            if found == known + 1));
    }
}

#[test]
fn only_the_owner_can_read_the_database_and_its_side_files() {
    let database = database();
    let history = History::open(&database.path).unwrap();
    history.insert(&event(1)).unwrap();
    let mut seen = 0;
    for entry in std::fs::read_dir(database.path.parent().unwrap()).unwrap() {
        let mode = entry.unwrap().metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!(mode, 0o600);
        seen += 1;
    }
    assert_eq!(seen, 3, "database, log and shared memory");
}
