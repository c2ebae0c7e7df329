//! Opens the book in each released format.

use super::FEE_QUEUE_NAME;
use crate::manager::book::{BookError, FILE_NAME, SpendingFile};
use debal_liquidity::payback::PaybackLimits;
use debal_liquidity::{FeeChangeState, Method, Spending, Spent};
use serde_json::{Value, json};
use std::path::Path;

const WRITTEN_S: u64 = 1_798_227_707;

fn write(directory: &Path, name: &str, content: &Value) {
    std::fs::write(directory.join(name), content.to_string()).unwrap();
}

/// Checks a book as a reader sees it, and again after a write has stored the newest format.
fn check_in(directory: &Path, check: impl Fn(&Spending)) {
    let bytes = || std::fs::read(directory.join(FILE_NAME)).ok();
    let before = bytes();
    let mut book = SpendingFile::open(directory).unwrap();
    check(book.read());
    assert_eq!(bytes(), before, "a reader has changed the file");

    book.update(|book| book.note_paid_rate(99, 1, WRITTEN_S)).unwrap();
    assert!(bytes().unwrap().starts_with(br#"{"format":"#));
    assert_eq!(SpendingFile::open(directory).unwrap().read(), book.read());
    check(book.read());
}

fn check(content: &Value, check: impl Fn(&Spending)) {
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), FILE_NAME, content);
    check_in(directory.path(), check);
}

/// The fixture was written on lnd, after one payment and with one proposal.
#[test]
fn the_book_of_1dc3b08_keeps_its_spending_cooldown_and_proposal() {
    let content: Value = serde_json::from_str(include_str!("keeper-1dc3b08.json")).unwrap();
    check(&content, |book| {
        assert_eq!(book.spent(WRITTEN_S), Spent::new(182_350, 182_350));
        assert_eq!(json!(book)["pairs"][0]["at_s"], content["pairs"][0]["at_s"]);

        let [proposal] = book.waiting().collect::<Vec<_>>().try_into().unwrap();
        assert_eq!((proposal.id.as_str(), proposal.need.alias.as_str()), ("r3", "dave"));
        assert_eq!((proposal.quote.amount_sat, proposal.quote.cost_msat), (740_707, 133_328));
        assert_eq!(proposal.quote.source_id(), 502_476_813_959_168);

        let next_id = book.clone().record(Method::Circular, "ab", 1, WRITTEN_S);
        assert!(next_id > 3, "no number is used twice");
    });
}

#[test]
fn the_fee_queue_of_1dc3b08_is_imported_once() {
    let directory = tempfile::tempdir().unwrap();
    let change = json!({ "id": "f7", "proposal": { "chan_id": 5 }, "what": "what", "why": "why",
        "digest": "rules", "state": "waiting", "until_s": 100 });
    write(directory.path(), FEE_QUEUE_NAME, &json!({ "count": 7, "open": [change] }));
    check_in(directory.path(), |book| {
        let [change] =
            book.fee_changes(FeeChangeState::Waiting, 0).collect::<Vec<_>>().try_into().unwrap();
        assert_eq!((change.id.as_str(), change.channel), ("f7", 5));
        assert_eq!(book.clone().propose_fee_change(change.clone(), 0), "f8");
    });

    let open = || SpendingFile::open(directory.path()).unwrap();
    open().update(|book| book.retain_fee_changes(0, |_| false)).unwrap();
    assert!(!open().read().has_fee_change(5));
}

#[test]
fn a_damaged_fee_queue_and_a_newer_book_do_not_call_the_budget_corrupt() {
    for (name, content, advice) in [
        (FEE_QUEUE_NAME, json!([]), "remove fee-approvals.json"),
        (FILE_NAME, json!({ "format": 1_000 }), "a newer version"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        write(directory.path(), name, &content);
        let error = SpendingFile::open(directory.path()).unwrap_err();
        assert!(matches!(error, BookError::Io { .. }), "{error}");
        assert!(error.to_string().contains(advice), "{error}");
    }
}

#[test]
fn the_book_of_b154f9ca_keeps_its_reservation_approval_and_paid_rate() {
    let need = json!({ "channel": 2, "peer": "ab", "alias": "dave", "amount_sat": 9_000,
        "value_msat": 50, "origin": "demand", "fee_limit_ppm": 400, "swap_limit_ppm": 0 });
    let quote = json!({ "method": "circular", "amount_sat": 9_000, "cost_msat": 20,
        "source": { "channel": 1, "alias": "bob", "loss_msat": 0 }, "max_cost_msat": 30,
        "probability_ppm": 1_000_000 });
    let content = json!({
        "next": 2,
        "fees": [{ "id": 1, "at_s": 5, "peer": "ab", "msat": 700, "method": "circular",
            "open": [1, 2], "reference": "cd", "max_ppm": 400 }],
        "proposals": [{ "id": "r2", "need": need, "quote": quote, "gain_msat": 30, "why": "why",
            "made_s": WRITTEN_S, "approved": true }],
        "paid_rates": [{ "channel": 2, "at_s": WRITTEN_S, "ppm": 180 }],
    });
    check(&content, |book| {
        assert_eq!(book.spent(WRITTEN_S), Spent::new(700, 700));
        assert_eq!(book.reservations().next().unwrap().reference.as_deref(), Some("cd"));
        assert_eq!(book.approved().next().unwrap().quote.max_cost_msat, 30);
        assert_eq!(book.highest_paid_ppm(2, 0), 180);
    });
}

#[test]
fn the_book_of_3cfecd47_keeps_its_payback_account() {
    let trial = json!({ "unrecovered_msat": 4_000, "unsold_sat": 30_000, "profit_msat": 0,
        "for_target": false, "stocked_s": WRITTEN_S, "last_purchase": { "at_s": WRITTEN_S },
        "notified_msat": 0 });
    let ledger = json!({ "trials": { "ab": [trial] }, "recovered": [], "cycles": {},
        "credited": { "time": { "at_s": WRITTEN_S }, "count": 1 }, "is_node_notified": false });
    check(&json!({ "payback": ledger }), |book| {
        let account = book.peer_payback("ab", &PaybackLimits::default(), WRITTEN_S);
        assert_eq!((account.unrecovered_msat, account.unsold_sat), (4_000, 30_000));
    });
}

#[test]
fn a_warning_of_686369b0_keeps_its_id_and_its_target() {
    let id = format!("{WRITTEN_S}-receive");
    let warning = json!({ "id": id, "direction": "receive", "available_sat": 100_000,
        "amount_sat": 900_000, "channels": [2], "is_exhausted": true });
    let answer = json!({ "direction": "send", "from_s": WRITTEN_S, "until_s": null,
        "least_sat": 45_000, "amount_sat": 900_000 });
    let watch = json!({ "warnings": { "receive": warning }, "answers": { &id: answer },
        "overshot_sat": {} });
    check(&json!({ "capacity": watch }), |book| {
        assert_eq!(book.capacity.warnings().next().unwrap().id, id);

        let episode = &json!(book.capacity)["episodes"]["receive"];
        let levels = json!({ "exhausted_sat": 100_001, "threshold_sat": 500_000,
            "all_clear_sat": 600_000, "target_sat": 1_000_000 });
        assert_eq!((&episode["levels"], &episode["reported_s"]), (&levels, &json!(WRITTEN_S)));
    });
}

#[test]
fn the_book_of_165d19b0_keeps_the_pause_of_a_peer() {
    let failed = json!({ "count": 8, "previous_nodes": [], "cause": "fails", "is_stuck": false });
    let backoff = json!({ "peer": "ab", "role": "target", "at_s": WRITTEN_S, "doublings": 0,
        "failed": failed });
    check(&json!({ "backoffs": [backoff] }), |book| {
        assert!(book.backoffs.target_pause("ab", WRITTEN_S).is_some());
    });
}
