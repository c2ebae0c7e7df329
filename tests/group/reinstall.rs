//! One of two voters loses its data directory while it owes rebates.

use crate::common::Agent;
use crate::cycles::owned_msat;
use crate::harness::{Harness, ring};
use crate::leaving::{CREDITOR, DEBTOR, accounts, incur_debt};
use debal_test_support::needs;
use serde_json::{Value, json};

fn debtor_on_roster(harness: &Harness) -> Value {
    harness.group_status(CREDITOR)["members"][1].clone()
}

#[needs(lnd)]
#[test]
fn a_voter_returns_with_a_new_identity_and_pays_its_debt_once_that_is_approved() {
    let mut harness = Harness::new(3, &ring(3, 400));
    let debt_msat = incur_debt(&mut harness);
    let lost = debtor_on_roster(&harness);
    let owned_before_msat = owned_msat(&harness, CREDITOR);

    harness.agents[DEBTOR].stop();
    harness.agents[DEBTOR] = Agent::new();
    harness.start_member(DEBTOR, "");
    harness.text(DEBTOR, &["group", "join", "--yes", &harness.invite(CREDITOR)]);
    let returned = debtor_on_roster(&harness);
    assert_eq!([&returned["key"], &returned["role"]], [&lost["key"], &json!("voter")]);
    assert_ne!(returned["identity"], lost["identity"]);
    assert!(harness.log(CREDITOR).contains("has returned with a new identity"));

    let item = std::thread::scope(|scope| {
        // The command waits for the payment, which needs the operator's approval.
        scope.spawn(|| harness.run(CREDITOR, "rebates --settle"));
        let item = harness.until("the debt in the to-do list", || {
            let todo = harness.status(DEBTOR)["todo"].as_array().unwrap().clone();
            todo.into_iter().find(|item| item["kind"] == "unverified_rebates")
        });
        assert_eq!(owned_msat(&harness, CREDITOR), owned_before_msat);
        let id = item["id"].as_str().unwrap();
        assert!(harness.text(DEBTOR, "approvals").contains(id));
        harness.text(DEBTOR, &["approve", id]);
        item
    });
    assert_eq!(item["stake_msat"], debt_msat);
    harness.until("the creditor to see the payment", || accounts(&harness, CREDITOR) == json!([]));
    harness.until("the creditor's balance", || {
        owned_msat(&harness, CREDITOR) - owned_before_msat == debt_msat
    });
    assert_eq!(harness.json(DEBTOR, "group leave --yes")["members_told"], 1);
}
