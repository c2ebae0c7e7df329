//! The fee history: the journal of changes, deduplication, query plans and migrations.

use debal_fees::learn::DAY_S;
use debal_fees::learn::span::{Forward, Sample, Span};
use debal_fees_manager::history::{
    ChangeState, Decided, Earning, FAILED_PER_DAY, FailedForward, FeeHistory, ForwardRow,
    HistoryError, Intent, LastDecision, Origin, Owner, Part, Policy, RunEnd, RunId, SampleRow,
};

const CHANNEL: u64 = 879_609_302_227_419_137;
/// A channel whose number does not fit a signed 64-bit integer.
const ALIAS: u64 = u64::MAX - 7;

fn history() -> (tempfile::TempDir, FeeHistory) {
    let directory = tempfile::tempdir().unwrap();
    let history = FeeHistory::open(&directory.path().join("fees.db")).unwrap();
    (directory, history)
}

fn policy(fee_ppm: i64) -> Policy {
    Policy {
        base_fee_msat: 1_000,
        fee_ppm,
        inbound_base_fee_msat: -1,
        inbound_fee_ppm: -20,
        time_lock_delta: 80,
        min_htlc_msat: 1,
        max_htlc_msat: 990_000_000,
        disabled: false,
    }
}

fn intent(channel: u64, at_s: i64, from_ppm: i64, to_ppm: i64) -> Intent<'static> {
    Intent {
        run: None,
        channel,
        origin: Origin::Rules,
        at_s,
        reason: Some("section [drain]"),
        undoes: None,
        rules_digest: "abc",
        old: Some(policy(from_ppm)),
        new: policy(to_ppm),
    }
}

#[test]
fn a_change_is_open_until_it_ends_once_and_survives_a_restart_in_between() {
    let (directory, history) = history();
    let change = history.decide(&intent(ALIAS, 10, 100, 200)).unwrap();
    history.sent(change).unwrap();
    drop(history);

    let history = FeeHistory::open(&directory.path().join("fees.db")).unwrap();
    let open = history.open_changes().unwrap();
    assert_eq!((open.len(), open[0].state, open[0].channel), (1, ChangeState::Sent, ALIAS));
    assert_eq!((open[0].old, open[0].new), (Some(policy(100)), policy(200)));

    history.ended(change, ChangeState::Confirmed, 12, None).unwrap();
    assert_eq!(history.open_changes().unwrap(), []);
    let again = history.ended(change, ChangeState::Refused, 13, None);
    assert!(matches!(again, Err(HistoryError::NotOpen { .. })));
    assert!(matches!(history.sent(change), Err(HistoryError::NotOpen { .. })));
    let confirmed = history.confirmed(ALIAS, 5).unwrap();
    assert_eq!(confirmed[0].reason.as_deref(), Some("section [drain]"));
    assert_eq!((confirmed.len(), confirmed[0].ended_s), (1, Some(12)));
}

#[test]
fn a_channel_has_one_open_change_and_no_more() {
    let (_directory, history) = history();
    let first = history.decide(&intent(CHANNEL, 10, 100, 200)).unwrap();
    assert!(history.decide(&intent(CHANNEL, 11, 100, 300)).is_err());
    history.decide(&intent(ALIAS, 11, 100, 300)).unwrap();
    history.ended(first, ChangeState::Refused, 11, Some("limit above what it can carry")).unwrap();
    history.decide(&intent(CHANNEL, 12, 100, 300)).unwrap();
    assert_eq!(history.sent_since(CHANNEL, 0).unwrap(), 0, "neither was sent as far as known");
}

#[test]
fn a_rollback_refers_to_the_change_that_it_reverts() {
    let (_directory, history) = history();
    let change = history.decide(&intent(CHANNEL, 10, 100, 200)).unwrap();
    history.ended(change, ChangeState::Confirmed, 10, None).unwrap();
    assert!(!history.is_undone(change).unwrap());

    let back =
        Intent { origin: Origin::Rollback, undoes: Some(change), ..intent(CHANNEL, 20, 200, 100) };
    let back = history.decide(&back).unwrap();
    assert!(history.is_undone(change).unwrap());
    history.ended(back, ChangeState::Refused, 21, None).unwrap();
    assert!(!history.is_undone(change).unwrap(), "a refused one may be tried again");

    history.record_foreign_change(CHANNEL, 30, (policy(200), policy(7)), "abc").unwrap();
    let newest = &history.confirmed(CHANNEL, 1).unwrap()[0];
    assert_eq!((newest.origin, newest.new.fee_ppm), (Origin::Foreign, 7));
    let fees: Vec<(i64, i64, u32)> = history
        .periods(CHANNEL, 50)
        .unwrap()
        .iter()
        .map(|period| (period.span.from_s, period.span.to_s, period.fee_ppm))
        .collect();
    assert_eq!(fees, [(10, 30, 200), (30, 50, 7)]);
}

#[test]
fn a_duplicate_forward_counts_once_and_daily_sums_add_up() {
    let (_directory, mut history) = history();
    let forward = |at_s: i64, out_msat: i64| ForwardRow {
        timestamp_ns: at_s * 1_000_000_000 + 5,
        channel_in: ALIAS,
        channel_out: CHANNEL,
        in_msat: out_msat + 50,
        out_msat,
        fee_msat: 50,
    };

    let page = [forward(10, 1_000), forward(DAY_S + 1, 2_000)];
    assert_eq!(history.add_forwards(&page).unwrap(), 2);
    let page = [page[1], forward(DAY_S + 1, 3_000), forward(2 * DAY_S, 4_000)];
    assert_eq!(history.add_forwards(&page).unwrap(), 2);
    assert_eq!(history.newest_forward_ns().unwrap(), Some(2 * DAY_S * 1_000_000_000 + 5));

    let span = Span { from_s: 0, to_s: 2 * DAY_S };
    let out = history.outgoing_forwards(CHANNEL, span).unwrap();
    assert_eq!(out.len(), 3);
    assert_eq!(out[0], Forward { at_s: 10, amount_msat: 1_000, fee_msat: 50 });
    let all = history.out_by_channel(span).unwrap();
    assert_eq!(all.into_iter().collect::<Vec<_>>(), [(CHANNEL, out.clone())]);
    assert_eq!(history.incoming_forwards(ALIAS, span).unwrap()[2], (DAY_S + 1, 3_050));

    let earned = history.earnings(0, 2).unwrap();
    let first = Earning {
        channel: CHANNEL,
        out_count: 3,
        out_msat: 6_000,
        fee_msat: 150,
        in_count: 0,
        in_msat: 0,
    };
    assert_eq!(earned[0], first);
    assert_eq!((earned[1].channel, earned[1].in_count, earned[1].in_msat), (ALIAS, 3, 6_150));
}

#[test]
fn samples_begin_with_the_last_one_before_the_span() {
    let (_directory, mut history) = history();
    let sample = |at_s, outbound_msat| SampleRow {
        channel: CHANNEL,
        at_s,
        capacity_msat: 100,
        outbound_msat,
        inbound_msat: 100 - outbound_msat,
        active: true,
    };

    history.add_samples(&[sample(10, 1), sample(20, 2), sample(30, 3), sample(40, 4)]).unwrap();
    let seen = history.samples(CHANNEL, Span { from_s: 25, to_s: 40 }).unwrap();
    let expected = [(20, 2), (30, 3)];
    let expected =
        expected.map(|(at_s, outbound_msat)| Sample { at_s, outbound_msat, active: true });
    assert_eq!(seen, expected);
    assert_eq!(history.newest_samples().unwrap()[0].outbound_msat, 4);
}

#[test]
fn runs_and_decisions_are_kept_with_their_reasons() {
    let (_directory, mut history) = history();
    let run = history.begin_run(5, "abc", false).unwrap();
    let decided = |section: &str| Decided {
        channel: CHANNEL,
        section: Some(section.to_owned()),
        strategy: None,
        inputs_json: "{\"ratio\":0.5}".to_owned(),
        reason_json: "[]".to_owned(),
    };

    history.store_decisions(run, &[decided("a")]).unwrap();
    history.end_run(run, 6, RunEnd::Finished).unwrap();

    let run = history.begin_run(7, "abc", false).unwrap();
    let twice = [Decided { channel: ALIAS, ..decided("b") }, decided("b"), decided("c")];
    assert!(history.store_decisions(run, &twice).is_err(), "a channel is decided once a run");
    assert_eq!(history.newest_decision(ALIAS).unwrap(), None, "all or none");
    assert_eq!(history.newest_decision(CHANNEL).unwrap(), Some(decided("a")));
    let last = LastDecision { section: Some("a".to_owned()), strategy: None, decided_s: 5 };
    assert_eq!(history.last_decision(CHANNEL).unwrap(), Some(last));
    assert_eq!(history.last_decision(ALIAS).unwrap(), None);
}

#[test]
fn a_damaged_or_newer_file_is_refused_by_name() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("fees.db");
    std::fs::write(&path, vec![7; 4_096]).unwrap();
    let refused = FeeHistory::open(&path).unwrap_err();
    assert!(matches!(refused, HistoryError::Corrupt { .. }), "{refused}");
    std::fs::remove_file(&path).unwrap();
    drop(FeeHistory::open(&path).unwrap());
    use std::os::unix::fs::PermissionsExt;
    assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(FeeHistory::open_read_only(&path).is_ok());
    assert!(FeeHistory::open_read_only(&directory.path().join("none.db")).is_err());
}

#[test]
fn the_newest_samples_are_found_without_reading_the_others() {
    let (_directory, mut history) = history();
    assert_eq!(history.newest_samples().unwrap(), []);
    let sample = |channel, at_s| SampleRow {
        channel,
        at_s,
        capacity_msat: 100,
        outbound_msat: at_s,
        inbound_msat: 100 - at_s,
        active: at_s % 2 == 0,
    };

    let all: Vec<SampleRow> = [CHANNEL, ALIAS, 7]
        .iter()
        .flat_map(|channel| (0..90).map(|at_s| sample(*channel, at_s)))
        .collect();
    history.add_samples(&all).unwrap();
    let mut newest = history.newest_samples().unwrap();
    newest.sort_by_key(|sample| sample.channel);
    assert_eq!(newest, [sample(7, 89), sample(CHANNEL, 89), sample(ALIAS, 89)]);
}

#[test]
fn failed_forwards_are_counted_once_kept_within_a_bound_and_forgotten_in_time() {
    let (_directory, mut history) = history();
    let failed = |htlc_in: u64, at_s: i64| FailedForward {
        timestamp_ns: at_s * 1_000_000_000,
        channel_in: ALIAS,
        channel_out: CHANNEL,
        htlc_in,
        amount_msat: 5,
        offered_msat: 1,
        reason: "INSUFFICIENT_BALANCE".to_owned(),
    };

    let many = FAILED_PER_DAY as u64 + 20;
    let first: Vec<FailedForward> = (0..many).map(|htlc| failed(htlc, 10)).collect();
    assert_eq!(history.add_failed(&first).unwrap(), first.len());
    assert_eq!(history.add_failed(&first[..9]).unwrap(), 0, "told again by the same stream");
    assert_eq!(history.failed_on(CHANNEL, 0).unwrap(), (many as i64, FAILED_PER_DAY));

    history.add_failed(&[failed(1, DAY_S + 3), failed(2, DAY_S + 1)]).unwrap();
    let kept = history.failed_since(DAY_S).unwrap();
    assert_eq!(kept, [failed(2, DAY_S + 1), failed(1, DAY_S + 3)]);

    history.watched(Span { from_s: 5, to_s: 9 }).unwrap();
    history.watched(Span { from_s: 5, to_s: 70 }).unwrap();
    history.watched(Span { from_s: 2 * DAY_S, to_s: 3 * DAY_S }).unwrap();
    let monitored = history.watched_since(50).unwrap();
    assert_eq!(monitored[0], Span { from_s: 50, to_s: 70 });

    history.forget_failed(DAY_S).unwrap();
    assert_eq!(history.failed_since(0).unwrap().len(), 2);
    assert_eq!(history.watched_since(0).unwrap().len(), 1);
    assert_eq!(history.failed_on(CHANNEL, 0).unwrap(), (0, 0));
}

#[test]
fn a_fee_is_known_since_its_channel_was_first_seen() {
    let (_directory, mut history) = history();
    history.store_first_policies(5, &[(CHANNEL, policy(100))]).unwrap();
    history.store_first_policies(9, &[(CHANNEL, policy(777)), (ALIAS, policy(1))]).unwrap();
    assert_eq!(history.first_policy(CHANNEL).unwrap(), Some((5, policy(100))));
    let fees = |history: &FeeHistory| {
        let periods = history.periods(CHANNEL, 50).unwrap();
        let of = |period: &debal_fees::learn::demand::RatePeriod| {
            (period.span.from_s, period.span.to_s, period.fee_ppm)
        };
        periods.iter().map(of).collect::<Vec<_>>()
    };
    assert_eq!(fees(&history), [(5, 50, 100)]);

    let change = |at_s, from, to| {
        let change = history.decide(&intent(CHANNEL, at_s, from, to)).unwrap();
        history.ended(change, ChangeState::Confirmed, at_s, None).unwrap();
    };
    change(20, 100, 200);
    change(30, 200, 200);
    assert_eq!(fees(&history), [(5, 20, 100), (20, 50, 200)], "the same rate goes on");

    history.store_state(7, "{}").unwrap();
    history.store_state(8, "{\"x\":1}").unwrap();
    assert_eq!(history.state_stored_s().unwrap(), Some(8));
    assert_eq!(history.newest_state().unwrap().as_deref(), Some("{\"x\":1}"));
}

#[test]
fn a_history_belongs_to_one_node() {
    let (_directory, history) = history();
    let owner = |pubkey: &str, alias: &str| Owner { pubkey: pubkey.into(), alias: alias.into() };
    history.belongs_to(&owner("02aa", "home")).unwrap();
    history.belongs_to(&owner("02aa", "renamed")).unwrap();
    let refused = history.belongs_to(&owner("02bb", "other")).unwrap_err().to_string();
    assert!(refused.contains("renamed (02aa)") && refused.contains("other (02bb)"), "{refused}");
}

#[test]
fn a_temporary_copy_has_the_requested_period_and_leaves_the_file_unchanged() {
    let (directory, mut history) = history();
    let path = directory.path().join("fees.db");
    let change = history.decide(&intent(CHANNEL, 10, 100, 200)).unwrap();
    history.ended(change, ChangeState::Confirmed, 12, None).unwrap();

    let forward = |second: i64| ForwardRow {
        timestamp_ns: second * 1_000_000_000,
        channel_in: ALIAS,
        channel_out: CHANNEL,
        in_msat: 9,
        out_msat: 8,
        fee_msat: 1,
    };

    history.add_forwards(&[forward(10), forward(20)]).unwrap();
    let sample = |at_s| SampleRow {
        channel: CHANNEL,
        at_s,
        capacity_msat: 9,
        outbound_msat: at_s,
        inbound_msat: 0,
        active: true,
    };
    history.add_samples(&[sample(5), sample(12), sample(18)]).unwrap();
    history.store_state(18, "{}").unwrap();

    // The file is open for writing meanwhile.
    let mut borrowed = FeeHistory::borrow(&path, 15).unwrap();
    assert_eq!(borrowed.forwards_since(0).unwrap(), [forward(20)]);
    assert_eq!(borrowed.confirmed(CHANNEL, 9).unwrap(), history.confirmed(CHANNEL, 9).unwrap());
    let span = Span { from_s: 15, to_s: 99 };
    assert_eq!(borrowed.samples(CHANNEL, span).unwrap(), history.samples(CHANNEL, span).unwrap());

    assert_eq!(borrowed.state_stored_s().unwrap(), Some(18), "an outage counts from this time");

    borrowed.add_forwards(&[forward(30)]).unwrap();
    assert!(!borrowed.is_persistent() && history.is_persistent());
    assert_eq!(history.forwards_since(0).unwrap().len(), 2);

    let none = directory.path().join("none.db");
    assert_eq!(FeeHistory::borrow(&none, 0).unwrap().forwards_since(0).unwrap(), []);
    assert!(!none.exists());
}

#[test]
fn fee_and_status_changes_are_counted_separately_and_the_last_run_is_found() {
    let (_directory, history) = history();
    let make = |channel: u64, at_s: i64, run: Option<RunId>, new: Policy| {
        let intent = Intent { run, new, ..intent(channel, at_s, 100, 0) };
        let change = history.decide(&intent).unwrap();
        history.ended(change, ChangeState::Confirmed, at_s, None).unwrap();
        change
    };

    let runs: Vec<RunId> =
        (1..=2).map(|at_s| history.begin_run(at_s, "abc", false).unwrap()).collect();
    let off = Policy { disabled: true, ..policy(100) };
    let first = make(CHANNEL, 10, Some(runs[0]), policy(300));
    let switch = make(CHANNEL, 20, Some(runs[1]), off);
    let other = make(ALIAS, 20, Some(runs[1]), policy(400));

    let last = |part| history.last_change_of(CHANNEL, part).unwrap().unwrap().id;
    assert_eq!((last(Part::Fees), last(Part::Status)), (first, switch));
    assert_eq!(history.changes_since(CHANNEL, Part::Fees, 15).unwrap(), 0);
    assert_eq!(history.changes_since(CHANNEL, Part::Status, 15).unwrap(), 1);

    let found = || history.last_run().unwrap().iter().map(|change| change.id).collect::<Vec<_>>();
    assert_eq!(found(), [switch, other]);

    // One of the channels has been changed outside DEBAL since.
    history.record_foreign_change(ALIAS, 30, (policy(400), policy(5)), "").unwrap();
    assert_eq!(found(), [switch]);
}

#[test]
fn a_resumed_start_is_kept_until_its_start_is_replaced() {
    use debal_fees::learn::pricing::Anchor;
    use debal_fees::learned::{ResumedStart, Start};

    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("fees.sqlite");
    let mut history = FeeHistory::open(&path).unwrap();
    let start = Start {
        anchor: Anchor::at_half(900),
        is_estimated: false,
        configured_ppm: None,
        at_s: 5,
        market: None,
        resumed: Some(ResumedStart { fee_ppm: 400, was_automated: true }),
    };
    history.keep_learning_starts(&[(1, start), (2, start)].into()).unwrap();
    history.keep_learning_starts(&[(2, Start { resumed: None, ..start })].into()).unwrap();

    let starts = FeeHistory::borrow(&path, i64::MAX).unwrap().learning_starts().unwrap();
    assert_eq!(starts[&1], start);
    assert_eq!(starts[&2].resumed, None);
}

/// Without its lock, a connection's log is deleted by the next process that closes the history.
#[cfg(target_os = "linux")]
#[test]
fn a_second_connection_leaves_the_lock_of_the_first() {
    let (_directory, first) = history();
    let path = first.path().canonicalize().unwrap();
    let is_locked = || {
        std::fs::read_dir("/proc/self/fd").unwrap().flatten().any(|descriptor| {
            let details = std::path::Path::new("/proc/self/fdinfo").join(descriptor.file_name());
            descriptor.path().read_link().is_ok_and(|target| target == path)
                && std::fs::read_to_string(details).is_ok_and(|text| text.contains("POSIX"))
        })
    };
    assert!(is_locked());

    drop(FeeHistory::open(&path).unwrap());
    assert!(is_locked());
}
