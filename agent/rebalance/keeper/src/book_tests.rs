//! Tests of the book's budgets, cooldowns and proposals, and of their persistence across crashes.

use super::*;
use crate::config::{Mode, Terms};

const HOUR_S: u64 = 3_600;
const DAY_S: u64 = 86_400;
const NOW: u64 = 1_800_000_000;

fn terms() -> Terms {
    Terms {
        mode: Mode::Suggest,
        target_ppm: 500_000,
        band_ppm: 50_000,
        floor_ppm: 500_000,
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

fn rebalance(from: u64, to: u64) -> Refill {
    Refill {
        id: String::new(),
        from,
        to,
        names: ["River".to_owned(), "ACINQ".to_owned()],
        peer: "ab".to_owned(),
        sat: 400_000,
        max_ppm: 250,
        about_ppm: 120,
        gain_msat: 300_000,
        why: String::new(),
        made_s: NOW,
        approved: false,
    }
}

#[test]
fn a_reservation_counts_after_a_crash() {
    let directory = tempfile::tempdir().unwrap();
    let mut book = Book::open(directory.path()).unwrap();
    let id = book.set_aside("ab", 60_000, NOW).unwrap();
    drop(book);
    let mut book = Book::open(directory.path()).unwrap();
    let left = book.left(&terms(), "ab", [0, 0], NOW + 5);
    assert_eq!((left.msat, left.code), (40_000, "budget_hour"));
    // Fees that other methods paid from the same budget count too.
    assert_eq!(book.left(&terms(), "ab", [30_000, 30_000], NOW + 5).msat, 10_000);
    book.paid(id, 10_000).unwrap();
    assert_eq!(book.left(&terms(), "ab", [0, 0], NOW + 5).msat, 90_000);
    book.set_aside("ab", 100_000, NOW + HOUR_S).unwrap();
    let left = book.left(&terms(), "ab", [0, 0], NOW + 3 * HOUR_S);
    assert_eq!((left.msat, left.code), (10_000, "budget_peer"));
    assert_eq!(book.left(&terms(), "cd", [0, 0], NOW + 3 * HOUR_S).code, "budget_day");
    assert_eq!(book.left(&terms(), "ab", [0, 0], NOW + 2 * DAY_S).msat, 100_000);
}

#[test]
fn the_cooldown_blocks_the_reverse_rebalance() {
    let mut book = Book::default();
    book.ended(&rebalance(1, 2), true, NOW).unwrap();
    assert_eq!(book.rests_s(2, 1, DAY_S, NOW + 10), DAY_S - 10);
    assert_eq!(book.rests_s(1, 2, DAY_S, NOW + 10), 0, "the same way again is no way back");
    book.ended(&rebalance(3, 4), false, NOW).unwrap();
    assert_eq!(book.rests_s(3, 4, 0, NOW), 1_800);
}

#[test]
fn a_proposal_is_decided_once_and_keeps_its_id() {
    let directory = tempfile::tempdir().unwrap();
    let mut book = Book::open(directory.path()).unwrap();
    book.propose(&[rebalance(1, 2), rebalance(3, 4)], Mode::Suggest, NOW).unwrap();
    let costlier = Refill { max_ppm: 900, ..rebalance(1, 2) };
    book.propose(&[costlier, rebalance(3, 4)], Mode::Suggest, NOW + 60).unwrap();
    let shown: Vec<_> = book.waiting().map(|one| (one.id.clone(), one.max_ppm)).collect();
    assert_eq!(shown, [("r1".to_owned(), 250), ("r2".to_owned(), 250)]);
    assert!(book.decide("r1", true, NOW + 70).unwrap().is_some());
    assert!(book.decide("r1", true, NOW + 70).unwrap().is_none(), "twice");
    assert!(book.decide("r2", false, NOW + 70).unwrap().is_some());
    assert!(book.rests_s(3, 4, 0, NOW + 80) > 0);
    drop(book);
    let mut book = Book::open(directory.path()).unwrap();
    assert_eq!((book.waiting().count(), book.approved().count()), (0, 1));
    // In `observe` mode the approval queue is empty.
    book.propose(&[rebalance(5, 6)], Mode::Observe, NOW + 90).unwrap();
    assert_eq!((book.waiting().count(), book.approved().count()), (0, 0));
}

#[test]
fn an_expired_proposal_is_renewed_and_an_unprofitable_one_is_withdrawn() {
    let mut book = Book::default();
    book.propose(&[rebalance(1, 2)], Mode::Suggest, NOW).unwrap();
    assert!(book.decide("r1", true, NOW + OPEN_S).unwrap().is_none(), "too old");
    let fresh = Refill { made_s: NOW + OPEN_S, ..rebalance(1, 2) };
    book.propose(&[fresh], Mode::Suggest, NOW + OPEN_S).unwrap();
    assert_eq!(book.waiting().next().unwrap().id, "r2");
    book.propose(&[], Mode::Suggest, NOW + OPEN_S + 1).unwrap();
    assert_eq!(book.waiting().count(), 0);
}

#[test]
fn a_stuck_htlc_is_timed_from_when_it_was_first_seen_and_reported_once() {
    let directory = tempfile::tempdir().unwrap();
    let mut book = Book::open(directory.path()).unwrap();
    let open = |since_s| Pending {
        channel: 7,
        incoming: false,
        sat: 4_000,
        expiry: 900,
        since_s,
        told: false,
    };
    book.see(vec![open(NOW)]).unwrap();
    drop(book);
    let mut book = Book::open(directory.path()).unwrap();
    book.see(vec![open(NOW + 700)]).unwrap();
    assert_eq!(book.stuck(600, NOW + 700), BTreeSet::from([7]));
    assert_eq!(book.news_of_hanging(600, NOW + 700).len(), 1);
    assert_eq!(book.news_of_hanging(600, NOW + 710).len(), 0);
    book.see(vec![]).unwrap();
    assert!(book.stuck(600, NOW + 720).is_empty());
}

#[test]
fn a_corrupt_book_fails_to_open_instead_of_resetting_budgets() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join(FILE_NAME), "{\"next\": ").unwrap();
    assert!(matches!(Book::open(directory.path()), Err(BookError::Damaged { .. })));
}

/// The fixture was written by release 1dc3b08 on lnd, after one payment and with one proposal.
#[test]
fn a_released_book_keeps_its_spending_cooldown_and_approvals() {
    const WRITTEN_S: u64 = 1_798_227_707;
    let directory = tempfile::tempdir().unwrap();
    let old = include_str!("../tests/keeper-1dc3b08.json");
    std::fs::write(directory.path().join(FILE_NAME), old).unwrap();
    let old: serde_json::Value = serde_json::from_str(old).unwrap();
    let waiting: Refill = serde_json::from_value(old["waiting"][0].clone()).unwrap();
    // The first iteration rewrites the old file in the current format, which the second reads.
    for paid_msat in [182_350, 182_351] {
        let mut book = Book::open(directory.path()).unwrap();
        assert_eq!(book.spent_msat(WRITTEN_S), [paid_msat; 2]);
        assert_eq!(book.rests_s(waiting.to, waiting.from, DAY_S, WRITTEN_S), DAY_S - 3);
        assert_eq!(book.waiting().collect::<Vec<_>>(), [&waiting]);
        assert!(book.set_aside("ab", 1, WRITTEN_S).unwrap() > 3, "no number is used twice");
    }
}
