//! A rebalance on real lnd uses what the node's own payments found.

use super::{NETWORK, wait};
use crate::rebalance;
use debal_lightning::lnd::payments::{Payments, allow_list};
use debal_lightning::lnd::{Config, Prefer};
use debal_rebalance::engine::lnd::LndPayer;
use debal_rebalance::search::report::Report;
use debal_rebalance::search::run::Terms;
use debal_rebalance::search::targets::{NamedRequest, RequestedAmount};
use debal_test_support::needs;
use debal_tests::lnd_lab::{Lab, programs};
use serde_json::Value;
use std::sync::PoisonError;

const SHORT_ROUTE: usize = 3;
const DETOUR: usize = 4;

/// Node 0's rebalance from its channel with node 1 to that with node 2, with these methods only.
fn run(lab: &Lab, keys: &[String], methods: &[&str], prefer: Prefer, dry_run: bool) -> Report {
    let grants: Vec<String> = methods.iter().map(|name| format!("uri:{name}")).collect();
    let grants: Vec<&str> = grants.iter().map(String::as_str).collect();
    let config = Config { prefer, ..lab.config(0, &grants) };
    let ask = NamedRequest {
        from: vec![keys[1].clone()],
        to: vec![keys[2].clone()],
        avoid: Vec::new(),
        aim: RequestedAmount::Amount(100_000),
        max_ppm: 1_000,
    };
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let payer = LndPayer::new(Payments::new(config).unwrap());
        let terms = Terms { dry_run, ..Terms::default() };
        rebalance(&payer, &ask, &terms, &mut |_, _, _| {}).await.unwrap()
    })
}

fn list(lab: &Lab, command: &str, field: &str) -> Vec<Value> {
    let answer = lab.try_cli(0, &[command]).unwrap_or_default();
    answer[field].as_array().cloned().unwrap_or_default()
}

#[needs(lnd)]
#[test]
fn the_first_rebalance_avoids_a_channel_that_mission_control_saw_fail() {
    let _network = NETWORK.lock().unwrap_or_else(PoisonError::into_inner);
    let lab = Lab::detour(&programs().unwrap());
    let key = |node| {
        let info = lab.try_cli(node, &["getinfo"]).unwrap();
        info["identity_pubkey"].as_str().unwrap().to_owned()
    };
    let keys: Vec<String> = (0..3).map(key).collect();
    wait("the whole graph", || {
        let is_enabled = |edge: &&Value| {
            edge["node1_policy"]["disabled"] == false && edge["node2_policy"]["disabled"] == false
        };
        list(&lab, "describegraph", "edges").iter().filter(is_enabled).count() == 5
    });
    let payment = format!(
        "sendpayment --keysend --force --json --max_parts=1 --amt=40000 --dest={} --last_hop={}",
        keys[2], keys[1]
    );
    wait("the failure in mission control", || {
        lab.try_cli(0, &payment.split(' ').collect::<Vec<_>>());
        list(&lab, "querymc", "pairs").iter().any(|pair| {
            pair["node_from"] == keys[1].as_str()
                && pair["node_to"] == keys[2].as_str()
                && pair["history"]["fail_amt_sat"] == "40000"
        })
    });

    let mut methods: Vec<&str> = allow_list().map(|(name, _)| name).collect();
    let planned = run(&lab, &keys, &methods, Prefer::Rest, true);
    assert_eq!(planned.payments[0].channels.len(), DETOUR, "{planned:?}");
    let all_methods = methods.clone();
    // A macaroon without that permission.
    methods.retain(|name| !name.ends_with("/QueryMissionControl"));
    let uninformed = run(&lab, &keys, &methods, Prefer::Grpc, true);
    assert_eq!(uninformed.payments[0].channels.len(), SHORT_ROUTE, "{uninformed:?}");

    let done = run(&lab, &keys, &all_methods, Prefer::Grpc, false);
    assert_eq!(done.moved_sat, 100_000, "{done:?}");
    assert!(done.payments.iter().all(|payment| payment.channels.len() == DETOUR), "{done:?}");
}
