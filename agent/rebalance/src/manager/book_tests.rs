//! Tests of the book's budgets, cooldowns and proposals, and of their persistence across crashes.

use super::*;
use crate::manager::config::{Mode, Terms};
use debal_liquidity::{Limit, Method, Need, Policy, Proposal, Quote, Remaining, Source, Spent};
use debal_types::{DAY_S, HOUR_S};

const NOW: u64 = 1_800_000_000;

fn terms() -> Terms {
    Terms {
        mode: Mode::Suggest,
        target_ppm: 500_000,
        band_ppm: 50_000,
        floor_ppm: Some(500_000),
        fee_max_ppm: 1_000,
        hour_msat: 100_000,
        day_msat: 150_000,
        peer_msat: 120_000,
        cooldown_s: DAY_S,
        demand_days: 7,
        horizon_h: 168,
        margin_ppm: 200_000,
    }
}

fn rebalance(from: u64, to: u64) -> Proposal {
    let source = Source::new(from, "River", 0);
    let quote = Quote::new(Method::Circular, 400_000, 48_000, 100_000).with_source(source);
    Proposal::new(Need::new(to, 400_000, 300_000), quote, 300_000, NOW)
}

fn propose(book: &mut SpendingFile, proposals: &[Proposal], mode: Mode, now_s: u64) {
    let policy = Policy::from(&Terms { mode, ..terms() });
    book.update(|book| book.propose(proposals, &policy, now_s)).unwrap();
}

fn decide(book: &mut SpendingFile, id: &str, approve: bool, now_s: u64) -> bool {
    book.update(|book| book.decide(id, approve, now_s)).unwrap().is_some()
}

fn record(book: &mut SpendingFile, msat: u64, now_s: u64) -> u64 {
    book.update(|book| book.record(Method::Circular, "ab", msat, now_s)).unwrap()
}

fn remaining(book: &SpendingFile, peer: &str, now_s: u64) -> Remaining {
    book.read().remaining(&Policy::from(&terms()).limits, Method::Circular, peer, now_s)
}

fn cooldown_s(book: &SpendingFile, from: u64, to: u64, now_s: u64) -> u64 {
    book.read().cooldown_left_s(Method::Circular, (from, to), DAY_S, now_s)
}

#[test]
fn a_reservation_counts_after_a_crash() {
    let directory = tempfile::tempdir().unwrap();
    let mut book = SpendingFile::open(directory.path()).unwrap();
    let id = record(&mut book, 60_000, NOW);
    drop(book);

    let mut book = SpendingFile::open(directory.path()).unwrap();
    let left = remaining(&book, "ab", NOW + 5);
    assert_eq!((left.msat, left.limit.code()), (40_000, "budget_hour"));

    // The fees of cycles count against the same budget.
    let mut with_cycles = book.copy();
    with_cycles.update(|book| book.mirror_cycle_fees(Spent::new(30_000, 30_000))).unwrap();
    assert_eq!(remaining(&with_cycles, "ab", NOW + 5).msat, 10_000);

    book.update(|book| book.set_cost(id, 10_000)).unwrap();
    assert_eq!(remaining(&book, "ab", NOW + 5).msat, 90_000);
    record(&mut book, 100_000, NOW + HOUR_S);
    let left = remaining(&book, "ab", NOW + 3 * HOUR_S);
    assert_eq!((left.msat, left.limit.code()), (10_000, "budget_peer"));
    assert_eq!(remaining(&book, "cd", NOW + 3 * HOUR_S).limit, Limit::RoutingDay);
    assert_eq!(remaining(&book, "ab", NOW + 2 * DAY_S).msat, 100_000);
}

#[test]
fn the_cooldown_blocks_the_reverse_rebalance() {
    let mut book = SpendingFile::default();
    book.update(|book| book.note_attempt(Method::Circular, (1, 2), true, NOW)).unwrap();
    assert_eq!(cooldown_s(&book, 2, 1, NOW + 10), DAY_S - 10);
    assert_eq!(cooldown_s(&book, 1, 2, NOW + 10), 0, "the same direction is no reversal");

    book.update(|book| book.note_attempt(Method::Circular, (3, 4), false, NOW)).unwrap();
    assert_eq!(cooldown_s(&book, 3, 4, NOW), 1_800);
}

#[test]
fn a_proposal_is_decided_once_and_keeps_its_id() {
    let directory = tempfile::tempdir().unwrap();
    let mut book = SpendingFile::open(directory.path()).unwrap();
    propose(&mut book, &[rebalance(1, 2), rebalance(3, 4)], Mode::Suggest, NOW);
    let mut costlier = rebalance(1, 2);
    costlier.quote.max_cost_msat = 360_000;
    propose(&mut book, &[costlier, rebalance(3, 4)], Mode::Suggest, NOW + 60);

    let waiting = book.read().waiting();
    let shown: Vec<_> =
        waiting.map(|proposal| (proposal.id.as_str(), proposal.quote.max_ppm())).collect();
    assert_eq!(shown, [("r1", 250), ("r2", 250)]);
    assert!(decide(&mut book, "r1", true, NOW + 70));
    assert!(!decide(&mut book, "r1", true, NOW + 70), "twice");
    assert!(decide(&mut book, "r2", false, NOW + 70));
    assert!(cooldown_s(&book, 3, 4, NOW + 80) > 0);
    drop(book);

    let mut book = SpendingFile::open(directory.path()).unwrap();
    assert_eq!((book.read().waiting().count(), book.read().approved().count()), (0, 1));
    // In `observe` mode the approval queue is empty.
    propose(&mut book, &[rebalance(5, 6)], Mode::Observe, NOW + 90);
    assert_eq!((book.read().waiting().count(), book.read().approved().count()), (0, 0));
}

#[test]
fn an_expired_proposal_is_renewed_and_an_unprofitable_one_is_withdrawn() {
    let mut book = SpendingFile::default();
    propose(&mut book, &[rebalance(1, 2)], Mode::Suggest, NOW);
    assert!(!decide(&mut book, "r1", true, NOW + OPEN_S), "too old");

    let mut fresh = rebalance(1, 2);
    fresh.made_s = NOW + OPEN_S;
    propose(&mut book, &[fresh], Mode::Suggest, NOW + OPEN_S);
    assert_eq!(book.read().waiting().next().unwrap().id, "r2");

    propose(&mut book, &[], Mode::Suggest, NOW + OPEN_S + 1);
    assert_eq!(book.read().waiting().count(), 0);
}

#[test]
fn a_stuck_htlc_is_timed_from_when_it_was_first_seen_and_reported_once() {
    let directory = tempfile::tempdir().unwrap();
    let mut book = SpendingFile::open(directory.path()).unwrap();
    let open = |since_s| Pending {
        channel: 7,
        incoming: false,
        sat: 4_000,
        expiry: 900,
        since_s,
        is_reported: false,
    };
    book.set_pending_htlcs(vec![open(NOW)]).unwrap();
    drop(book);
    let mut book = SpendingFile::open(directory.path()).unwrap();
    book.set_pending_htlcs(vec![open(NOW + 700)]).unwrap();
    let stuck: Vec<u64> = book.stuck_htlcs(600, NOW + 700).map(|htlc| htlc.channel).collect();
    assert_eq!(stuck, [7]);
    assert_eq!(book.take_newly_stuck(600, NOW + 700).len(), 1);
    assert_eq!(book.take_newly_stuck(600, NOW + 710).len(), 0);
    book.set_pending_htlcs(vec![]).unwrap();
    assert_eq!(book.stuck_htlcs(600, NOW + 720).count(), 0);
}

#[test]
fn a_corrupt_book_fails_to_open_instead_of_resetting_budgets() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join(FILE_NAME), "{\"next\": ").unwrap();
    assert!(matches!(SpendingFile::open(directory.path()), Err(BookError::Damaged { .. })));
}
