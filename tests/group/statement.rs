//! Compares a member's statement with the records of its lnd.

use crate::common::assert_fits_80_columns;
use crate::cycles::number;
use crate::harness::Harness;
use serde_json::Value;

fn sum<'a>(rows: impl IntoIterator<Item = &'a Value>, field: &str) -> i64 {
    rows.into_iter().map(|row| number(&row[field])).sum()
}

/// Checks a member that has had only cycles, and has settled all rebates. `change_msat` is the
/// change of its total balance in lnd. Returns the statement.
#[track_caller]
pub fn check_against_lnd(harness: &Harness, member: usize, change_msat: i64) -> Value {
    let statement = harness.group_status(member)["statement"].take();
    let msat = |pointer: &str| number(statement.pointer(pointer).unwrap());
    let payments = harness.lncli(member, &["listpayments"])["payments"].take();
    let (opened, rebates): (Vec<&Value>, Vec<&Value>) =
        payments.as_array().unwrap().iter().partition(|payment| {
            let hops = payment["htlcs"][0]["route"]["hops"].as_array().unwrap();
            hops.last().unwrap()["pub_key"] == harness.key(member)
        });
    let forwards = harness.lncli(member, &["fwdinghistory"])["forwarding_events"].take();
    let forwards = forwards.as_array().unwrap();
    let opened_msat = sum(opened.iter().copied(), "value_msat");
    let fees_paid_msat = sum(opened.iter().copied(), "fee_msat");

    assert_eq!(statement["cycles"], opened.len() + forwards.len(), "{statement:#}");
    let received_msat = msat("/bought/amount_msat") + msat("/received_free_msat");
    assert_eq!(received_msat, opened_msat + sum(forwards, "amt_in_msat"));
    let sent_msat = msat("/sold/amount_msat") + msat("/given_free_msat");
    assert_eq!(sent_msat, opened_msat + fees_paid_msat + sum(forwards, "amt_out_msat"));
    assert_eq!(msat("/routing_fees_paid_msat"), fees_paid_msat);
    assert_eq!(msat("/routing_fees_earned_msat"), sum(forwards, "fee_msat"));
    let rebate_costs_msat = msat("/rebate_costs_msat");
    assert_eq!(rebate_costs_msat, sum(rebates, "fee_msat"));

    assert_eq!(msat("/net_msat"), change_msat);
    let prices_msat = msat("/sold/price_msat") - msat("/bought/price_msat");
    assert_eq!(prices_msat - rebate_costs_msat, change_msat);
    let rebates_msat = msat("/rebates_to_us_msat") - msat("/rebates_by_us_msat");
    assert_eq!(received_msat - sent_msat + rebates_msat - rebate_costs_msat, change_msat);

    let shown = harness.text(member, "group status");
    println!("{shown}");
    assert_fits_80_columns(&shown);
    let earlier = harness.json(member, "group status --until 2020-01-01");
    assert_eq!(earlier["statement"]["cycles"], 0);
    statement
}
