//! Checks SQLite's plans for the statements that the history really runs.

use super::{ChangeId, FeeHistory, HistoryError};
use debal_fees::learn::span::Span;
use rusqlite::trace::{TraceEvent, TraceEventCodes};
use std::cell::RefCell;

const SPAN: Span = Span { from_s: 2, to_s: 3 };

thread_local! {
    /// The statements that have run. This is a static because SQLite's trace callback cannot
    /// capture anything.
    static STATEMENTS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

fn record(event: TraceEvent<'_>) {
    if let TraceEvent::Stmt(statement, _) = event {
        STATEMENTS.with_borrow_mut(|all| all.push(statement.sql().into_owned()));
    }
}

/// The steps of the plans of all statements that `work` runs.
fn plan_steps(work: impl FnOnce(&FeeHistory) -> Result<(), HistoryError>) -> Vec<String> {
    let directory = tempfile::tempdir().unwrap();
    let mut history = FeeHistory::open(&directory.path().join("fees.sqlite")).unwrap();
    history.connection.trace_v2(TraceEventCodes::SQLITE_TRACE_STMT, Some(record)).unwrap();
    work(&history).unwrap();

    let mut steps = Vec::new();
    for sql in STATEMENTS.take() {
        let mut plan = history.connection.prepare(&format!("EXPLAIN QUERY PLAN {sql}")).unwrap();
        steps.extend(plan.raw_query().mapped(|row| row.get::<_, String>(3)).map(Result::unwrap));
    }
    steps
}

#[test]
fn the_queries_of_a_pass_scan_no_growing_table() {
    let steps = plan_steps(|history| {
        history.newest_forward_until_ns(7)?;
        history.forwards_since(7)?;
        history.earnings(7, 9)?;
        history.confirmed_since(7, 9)?;
        history.open_changes()?;
        history.confirmed(1, 9)?;
        history.sent_since(1, 7)?;
        history.is_undone(ChangeId(7))?;
        history.last_decision(1)?;
        history.samples(1, SPAN)?;
        history.failed_since(7)?;
        history.forget_failed(7)
    });

    // These may be scanned, because they stay small: the index of pending changes, the list of
    // channels, and two tables that go back at most 90 days.
    let small = ["changes_open", "known", "watched", "failed_daily"];
    let is_scan =
        |step: &&String| step.starts_with("SCAN") && !small.iter().any(|it| step.contains(it));
    assert!(steps.len() >= 12, "{steps:?}");
    assert_eq!(steps.iter().find(is_scan), None, "{steps:?}");
}

#[test]
fn a_channels_forwards_are_read_from_an_index_alone() {
    let steps = plan_steps(|history| {
        history.outgoing_forwards(1, SPAN)?;
        history.incoming_forwards(1, SPAN).map(drop)
    });
    assert_eq!(steps.len(), 2, "{steps:?}");
    assert!(steps.iter().all(|step| step.contains("USING COVERING INDEX")), "{steps:?}");
}
