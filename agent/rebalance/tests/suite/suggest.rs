//! Compares the expected gain of a planned payment with a figure calculated by hand.

use debal_fees::state::Forward;
use debal_fees::{NodeState, Options, Rules};
use debal_rebalance::search::report::{Payment, Report};
use debal_rebalance::search::targets::RequestedAmount;
use debal_rebalance::suggest::suggest;

const FULL: &str = "800000x1x0";
const DRAINED: &str = "800000x2x0";
const NOW: i64 = 1_720_000_000;

fn id(index: u64) -> u64 {
    800_000 << 40 | index << 16
}

/// A node with two channels of a million sat. The drained one has forwarded `daily_sat` each day.
fn state(daily_sat: i64) -> NodeState {
    let policy = "{\"base_fee_msat\":0,\"fee_ppm\":500,\"time_lock_delta\":80,\
                   \"min_htlc_msat\":1000,\"max_htlc_msat\":990000000}";
    let limits =
        "{\"chan_reserve_sat\":10000,\"min_htlc_msat\":1,\"max_pending_amt_msat\":990000000}";
    let channel = |index: u64, local: i64| {
        format!(
            "{{\"chan_id\":\"{}\",\"channel_point\":\"{index:064x}:0\",\"remote_pubkey\":\"02{index:064x}\",\
             \"capacity\":1000000,\"local_balance\":{local},\"remote_balance\":{},\
             \"active\":true,\"local_constraints\":{limits},\"remote_constraints\":{limits},\
             \"local_policy\":{policy},\"remote_policy\":{policy}}}",
            id(index),
            1_000_000 - local
        )
    };
    let text = format!(
        "{{\"node\":{{\"pubkey\":\"02{:064x}\",\"version\":\"0.18.5-beta\",\"block_height\":850000,\"now\":{NOW}}},\
         \"channels\":[{},{}]}}",
        9,
        channel(1, 900_000),
        channel(2, 50_000)
    );
    let mut state = NodeState::from_json(&text).unwrap();
    state.node.forwards = (0..8).map(|day| forward(day, daily_sat)).collect();
    state
}

fn forward(day: i64, sat: i64) -> Forward {
    Forward {
        timestamp: NOW - day * 86_400 - 60,
        chan_id_in: 7,
        chan_id_out: id(2),
        amt_in_sat: sat,
        amt_out_sat: sat,
        fee_msat: None,
    }
}

#[test]
fn a_rebalance_is_profitable_only_with_demand() {
    let mut no_files = |name: &str| Err(format!("no file {name}"));
    let text = "[default]\nstrategy = static\nfee_ppm = 500\n";
    let rules = Rules::compile(text, "rules", &mut no_files, Options::default()).unwrap();
    let payment = Payment {
        sat: 400_000,
        fee_msat: 40_000,
        ppm: 100,
        via: vec![],
        channels: vec![FULL.to_owned(), DRAINED.to_owned()],
        outcome: "paid".to_owned(),
        at_ms: 0,
    };
    let plan = Report { payments: vec![payment], ..Report::default() };

    // Eight days at 50,000 sat: all 400,000 sat are sold at 500 ppm.
    let suggestions = suggest(&plan, &rules, &state(50_000), 8);
    assert_eq!((suggestions[0].gain_msat, suggestions[0].pays), (175_000, true), "{suggestions:?}");
    let request = suggestions[0].ask();
    assert_eq!(
        (request.aim, request.max_ppm, request.to),
        (RequestedAmount::Amount(400_000), 101, vec![DRAINED.to_owned()])
    );

    let idle = suggest(&plan, &rules, &state(0), 8);
    assert_eq!((idle[0].gain_msat, idle[0].pays), (0, false), "{idle:?}");
}
