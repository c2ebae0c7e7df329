//! Checks and balances a ring of real lnd nodes on a private chain, and pays rebates over it.

mod mission_control;
mod rebate;

use debal_lightning::lnd::payments::rebates::{self, Rebates};
use debal_lightning::lnd::peers::{self, Peers};
use debal_lightning::lnd::{Config, Prefer};
use debal_rebalance::rebates::{ClnRebates, LndRebates, RebateNode};
use debal_test_support::{needs, wait_for};
use debal_tests::lnd_lab::{CAPACITY_SAT, Lab, programs};
use serde_json::Value;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

const NODES: usize = 4;

/// One network at a time, so that a small machine is not overloaded.
static NETWORK: Mutex<()> = Mutex::new(());

fn wait(what: &str, done: impl FnMut() -> bool) {
    wait_for(what, Duration::from_secs(120), done);
}

/// Sets a node's fee rate on all its channels, and waits until our node's graph has it.
fn set_fee_rate(lab: &Lab, node: usize, key: &str, ppm: u32) {
    let rate = format!("--fee_rate_ppm={ppm}");
    let args = ["updatechanpolicy", "--base_fee_msat=0", &rate, "--time_lock_delta=40"];
    lab.try_cli(node, &args).expect("lnd sets the fee");
    wait("the new fee", || {
        let graph = lab.try_cli(0, &["describegraph"]).unwrap();
        let edges = graph["edges"].as_array().unwrap();
        let side = |edge: &Value| if edge["node1_pub"] == key { 1 } else { 2 };
        let own = edges.iter().filter(|edge| edge["node1_pub"] == key || edge["node2_pub"] == key);
        let has_new_rate = |edge: &Value| {
            let policy = &edge[format!("node{}_policy", side(edge))];
            policy["fee_rate_milli_msat"] == ppm.to_string().as_str()
        };
        own.filter(|edge| has_new_rate(edge)).count() == 2
    });
}

#[needs(lnd)]
#[test]
fn one_command_balances_a_ring_of_real_nodes() {
    let _network = NETWORK.lock().unwrap_or_else(PoisonError::into_inner);
    let programs = programs().unwrap();
    let mut lab = Lab::ring(&programs, NODES);
    let keys: Vec<String> = (0..NODES)
        .map(|node| {
            let info = lab.try_cli(node, &["getinfo"]).unwrap();
            info["identity_pubkey"].as_str().unwrap().to_owned()
        })
        .collect();

    let scratch = tempfile::tempdir().unwrap();
    let file = scratch.path().join("igniter.conf");
    let [me, one, two, three] = keys.as_slice() else { panic!("{NODES} nodes") };
    let text = format!("declare pub_keys=(\n  {one} # 1\n  {two}\n  {three}\n  {me} # yours\n)\n");
    std::fs::write(&file, text).unwrap();

    let (directory, port) = lab.directory_and_port(0);
    let ring = |command: &str, more: &[&str]| {
        let grpc = format!("127.0.0.1:{port}");
        let state = scratch.path().display().to_string();
        let file = file.display().to_string();
        let directory = directory.display().to_string();
        let node = ["--lnddir", &directory, "--network", "regtest", "--grpc", &grpc];
        let state = if command == "balance" { vec!["--state-dir", &state] } else { vec![] };
        let args = [command, &file].into_iter().chain(node).chain(state);
        let args: Vec<String> = args.chain(more.iter().copied()).map(str::to_owned).collect();
        let (code, text) = crate::run_command(true, &args);
        eprintln!("debal ring {command}: {code}\n{text}");
        (code, text)
    };

    set_fee_rate(&lab, 1, one, 20);
    set_fee_rate(&lab, 3, three, 0);
    set_fee_rate(&lab, 2, two, 1_000_000);
    let (code, text) = ring("check", &[]);
    assert!(code == 4 && text.contains("set 0 ppm during"), "{text}");

    set_fee_rate(&lab, 2, two, 0);
    let (code, text) = ring("check", &[]);
    assert!(code == 0 && text.contains("every channel can carry it"), "{text}");

    let (code, text) = ring("balance", &[]);
    assert!(code == 1 && text.replace("\n ", "").contains("--max-ppm 20"), "{text}");
    let (code, text) = ring("balance", &["--max-ppm", "20"]);
    assert_eq!(code, 0, "{text}");

    for node in 0..NODES {
        wait("the new balances", || {
            let channels = lab.try_cli(node, &["listchannels"]).unwrap();
            let mut channels = channels["channels"].as_array().unwrap().iter();
            channels.all(|channel| {
                let sat: u64 = channel["local_balance"].as_str().unwrap().parse().unwrap();
                sat.abs_diff(CAPACITY_SAT / 2) < CAPACITY_SAT / 50
            })
        });
    }
    rebalance_and_find_no_failed_attempts(&lab, one, scratch.path());

    // Set lnd's CLTV limit below the one that a rebate is first sent with.
    std::fs::write(directory.join("lnd.conf"), "max-cltv-expiry=1000\n").unwrap();
    lab.restart(0);
    tokio::runtime::Runtime::new().unwrap().block_on(rebates_on_lnd(&lab, &keys));
}

/// Node 0 pays node 2 with exactly the macaroon of a group's member, over each transport.
async fn rebates_on_lnd(lab: &Lab, keys: &[String]) {
    let methods = rebates::allow_list().chain(peers::connect_allow_list());
    let grants: Vec<String> = methods.map(|(name, _)| format!("uri:{name}")).collect();
    let grants: Vec<&str> = grants.iter().map(String::as_str).collect();
    // Both routes now charge a fee.
    set_fee_rate(lab, 3, &keys[3], 20);
    for (seed, prefer) in [(10, Prefer::Grpc), (20, Prefer::Rest)] {
        let config = |node| Config { prefer, ..lab.config(node, &grants) };
        let [payer, one, payee, three] =
            [0, 1, 2, 3].map(|node| LndRebates::new(Rebates::new(config(node)).unwrap()));
        rebate::is_paid_once(&payer, [&one, &three], &payee, seed).await;

        let blind = "addinvoice --amt=900 --blind --min_real_blinded_hops=0 --num_blinded_hops=0";
        let invoice = lab.try_cli(2, &blind.split(' ').collect::<Vec<_>>()).unwrap();
        let refusal = payer.pay_invoice(invoice["payment_request"].as_str().unwrap(), 5_000).await;
        assert!(refusal.unwrap_err().to_string().contains("blinded paths"));

        let key = keys[2].parse().unwrap();
        let peers = Peers::new(config(0)).unwrap();
        let address = lab.peer_address(2);
        assert_eq!(peers.connect(key, &address).await, Ok(()));
        assert_eq!(peers.connect(key, &address).await, Ok(()), "it is connected already");
        peers.addresses(key).await.unwrap();
    }
}

/// With `DEBAL_TEST_CLN_PATH`: the sockets of a payer, a forwarder that charges a fee and a payee,
/// separated by colons.
#[needs(DEBAL_TEST_CLN_PATH)]
#[tokio::test]
async fn a_rebate_is_paid_once_on_core_lightning() {
    let sockets = std::env::var("DEBAL_TEST_CLN_PATH").unwrap();
    let nodes: Vec<_> = sockets.split(':').map(|path| ClnRebates::new(path.into())).collect();
    let [payer, forwarder, payee] = nodes.as_slice() else { panic!("three sockets") };
    rebate::is_paid_once(payer, [forwarder], payee, 30).await;
}

/// Runs `debal rebalance` over the same ring, and checks that lnd lists no failed payment
/// afterwards, not even the probe of `ring check`.
fn rebalance_and_find_no_failed_attempts(lab: &Lab, source: &str, state: &std::path::Path) {
    let (directory, port) = lab.directory_and_port(0);
    let channels = lab.try_cli(0, &["listchannels"]).unwrap();
    let mut channels = channels["channels"].as_array().unwrap().iter();
    let target = channels.find(|channel| channel["remote_pubkey"] != source).unwrap();
    let args = format!(
        "--from {source}@127.0.0.1 --to {} --amount 60k --max-ppm 30 --network regtest \
         --grpc 127.0.0.1:{port}",
        target["channel_point"].as_str().unwrap()
    );
    let paths = ["--lnddir", directory.to_str().unwrap(), "--state-dir", state.to_str().unwrap()];
    let args: Vec<String> = args.split(' ').chain(paths).map(str::to_owned).collect();
    let (code, text) = crate::run_command(false, &args);
    assert_eq!(code, 0, "{text}");
    let payments = lab.try_cli(0, &["listpayments", "--include_incomplete"]).unwrap();
    let payments = payments["payments"].as_array().unwrap();
    assert!(payments.iter().all(|payment| payment["status"] != "FAILED"), "{payments:?}");
}
