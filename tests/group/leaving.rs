//! A debt outlives its debtor's membership, and is paid without a group.

use crate::common::one_line;
use crate::cycles::{owned_msat, total, wait_for_books};
use crate::harness::{Harness, ring};
use debal_test_support::needs;
use serde_json::{Value, json};

pub const CREDITOR: usize = 0;
pub const DEBTOR: usize = 1;
const MEMBERS: [usize; 2] = [CREDITOR, DEBTOR];

pub fn accounts(harness: &Harness, node: usize) -> Value {
    harness.json(node, "rebates")["accounts"].clone()
}

/// Runs the members' group until the debtor owes rebates, and returns the agreed debt in msat.
pub fn incur_debt(harness: &mut Harness) -> i64 {
    harness.configure(CREDITOR, "group", &harness.targets(DEBTOR, 2));
    // Without credit to give, it opens no cycle.
    let settings = harness.targets(2, CREDITOR) + "[group]\ncredit_member_sat = 0\n";
    harness.configure(DEBTOR, "group", &settings);
    MEMBERS.into_iter().for_each(|member| harness.start(member));
    harness.form_group(&MEMBERS, 600_000);
    harness.until("a debt", || total(harness, DEBTOR, "owed_by_us_msat") >= 1_000);
    MEMBERS.into_iter().for_each(|member| _ = harness.text(member, "drain"));
    harness.until("equal accounts", || {
        let [claim, debt] = MEMBERS.map(|member| accounts(harness, member)[0]["net_msat"].as_i64());
        claim.filter(|_| claim == debt.map(|msat| -msat))
    })
}

/// The output of a `--settle` that must fail, on one line.
fn obstacle(harness: &Harness) -> String {
    let output = harness.run(DEBTOR, "rebates --settle");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    one_line(&String::from_utf8(output.stdout).unwrap())
}

#[needs(lnd)]
#[test]
fn a_member_that_left_while_its_creditor_was_offline_pays_after_a_restart() {
    let mut harness = Harness::new(3, &ring(3, 400));
    let before_msat = MEMBERS.map(|member| owned_msat(&harness, member));
    incur_debt(&mut harness);
    let debt = accounts(&harness, DEBTOR)[0].clone();

    harness.until("the cycle in the statement", || {
        harness.group_status(DEBTOR)["statement"]["cycles"].as_u64() > Some(0)
    });

    harness.agents[CREDITOR].stop();
    assert!(harness.text(DEBTOR, "group leave --yes").contains("Unsettled rebates"));
    assert!(obstacle(&harness).contains("its agent does not respond"));
    harness.agents[DEBTOR].stop();
    harness.agents[DEBTOR].start_with(&["rebalancing.mode=observe"]);
    assert!(obstacle(&harness).contains("rebalancing.mode is observe"));
    harness.kill(DEBTOR);
    harness.start(DEBTOR);
    let kept = &accounts(&harness, DEBTOR)[0];
    assert_eq!([&kept["net_msat"], &kept["alias"]], [&debt["net_msat"], &debt["alias"]]);

    harness.start(CREDITOR);
    harness.agents[DEBTOR].until("rebates --settle", |rebates| rebates["accounts"] == json!([]));
    harness.until("the creditor to see the payment", || accounts(&harness, CREDITOR) == json!([]));
    assert_eq!(harness.group_status(DEBTOR)["state"], "none");
    for (member, before_msat) in MEMBERS.into_iter().zip(before_msat) {
        wait_for_books(&harness, member, before_msat);
    }
}
