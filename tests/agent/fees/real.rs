//! Runs one suite of commands against the scripted nodes, and against real ones if these are named.
//!
//! `DEBAL_TEST_LND` names an LND's directory. `DEBAL_TEST_LND_NETWORK` defaults to `regtest`,
//! `DEBAL_TEST_LND_GRPC` to `localhost:10009`, and `DEBAL_TEST_LND_REST` to `localhost:8080`.
//! `DEBAL_TEST_CLN` names a Core Lightning's `lightning-rpc` socket.
//!
//! On mainnet the suite only reads. On other networks it also raises one channel's fee rate by 1
//! ppm, and must then restore the original policy.

use crate::fees::support::{Finished, fees_command};
use debal_fees::NodeState;
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::{ClnNode, Cycles, FeeManager, FeeNode, LndNode, Outcome, Pace};
use debal_lightning::cln::Cln;
use debal_lightning::lnd::{Address, Certificate, Config, Lnd, Macaroon, Prefer, Transport};
use debal_test_support::{needs, report_skipped};
use std::path::{Path, PathBuf};

/// A node under test: the flags that connect a command to it, and a client to restore its policy.
struct TestNode {
    flags: Vec<String>,
    node: Box<dyn FeeNode>,
    may_write: bool,
}

const EXAMPLES: [(&str, &str); 3] = [
    ("starter.conf", include_str!("../../../agent/fees/examples/starter.conf")),
    ("charge-lnd.conf", include_str!("../../../agent/fees/examples/charge-lnd.conf")),
    ("advanced.conf", include_str!("../../../agent/fees/examples/advanced.conf")),
];

fn setting(name: &str, default: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| default.to_owned())
}

/// Runs a command that must succeed, and returns its output.
fn command(directory: &Path, words: &[&str], flags: &[String]) -> String {
    let finished = Finished::run(fees_command(directory).args(words).args(flags));
    assert_eq!(finished.code, 0, "{words:?}: {finished:?}");
    finished.out
}

async fn suite(tested: &TestNode) {
    let scratch = tempfile::tempdir().unwrap();
    let directory = scratch.path();
    let flags = &tested.flags[..];
    command(directory, &["snapshot", "--output", "state.json"], flags);
    let state = std::fs::read_to_string(directory.join("state.json")).unwrap();
    let state = NodeState::from_json(&state).unwrap();
    println!("{} channels, version {}", state.channels.len(), state.node.version);
    for (name, text) in EXAMPLES {
        std::fs::write(directory.join(name), text).unwrap();
        let offline = ["evaluate", "--state", "state.json", "-c", name, "--json"];
        let answer = command(directory, &offline, &[]);
        let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
        assert_eq!(answer["channels"].as_object().unwrap().len(), state.channels.len());
        // The exit code is not checked, because a dry run may report errors for some channels.
        let dry = ["apply", "-c", name, "--dry-run", "--json"];
        let (_, dry) = Finished::run(fees_command(directory).args(dry).args(flags)).json();
        assert_eq!(dry["channels"].as_array().unwrap().len(), state.channels.len(), "{dry}");
    }
    let Some(channel) = state.channels.iter().find(|channel| channel.active && !channel.private)
    else {
        report_skipped("the fee update, which needs an active public channel");
        return;
    };
    let id = channel.chan_id.to_string();
    command(directory, &["test-channel", &id, "-c", "starter.conf"], flags);
    if !tested.may_write {
        report_skipped("the fee update, because the node is on mainnet");
        return;
    }
    let before = tested.node.policy(channel.chan_id).await.unwrap().unwrap();
    let raised_ppm = before.fee_ppm + 1;
    let rules = format!("[one]\nchan.id = {id}\nstrategy = static\nfee_ppm = {raised_ppm}\n");
    std::fs::write(directory.join("one.conf"), &rules).unwrap();
    let applied = command(directory, &["apply", "-c", "one.conf", "--json"], flags);
    let applied: serde_json::Value = serde_json::from_str(&applied).unwrap();
    let changed = applied["channels"].as_array().unwrap().iter();
    let changed = changed.filter(|channel| channel["outcome"] == "changed");
    assert_eq!(changed.count(), 1, "{applied}");
    let history = FeeHistory::open(&directory.join("debal-fees.db")).unwrap();
    let change = history.confirmed(channel.chan_id, 1).unwrap().remove(0);
    assert_eq!(change.new.fee_ppm, raised_ppm);
    let manager = FeeManager::new(tested.node.as_ref(), history, Pace::MANUAL, Cycles::NONE);
    let now_s = change.ended_s.unwrap() + 1;
    let undone = manager.undo(&change, &channel.channel_point, "a test", now_s).await.unwrap();
    assert_eq!(undone.outcome, Outcome::Changed);
    assert_eq!(tested.node.policy(channel.chan_id).await.unwrap().unwrap(), before);
}

async fn lnd(config: Config, flags: &[&str], may_write: bool) -> TestNode {
    let node = LndNode::connect(Lnd::new(config).unwrap(), false).await.unwrap();
    let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
    TestNode { flags, node: Box::new(node), may_write }
}

async fn cln(socket: PathBuf) -> TestNode {
    let client = Cln::new(socket.clone(), debal_lightning::cln::Timeouts::default());
    let may_write = client.get_info().await.unwrap().network != "bitcoin";
    let node = Box::new(ClnNode::connect(client).await.unwrap());
    let flags = vec!["--cln-rpc".to_owned(), socket.to_string_lossy().into_owned()];
    TestNode { flags, node, may_write }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_works_on_a_scripted_lnd() {
    let fake =
        debal_tests::lnd_fake::Fake::start(debal_tests::lnd_fake::sample(&Default::default()))
            .await;
    let scratch = tempfile::tempdir().unwrap();
    let path = |name: &str| scratch.path().join(name).to_string_lossy().into_owned();
    let certificate = path("tls.cert");
    let macaroon = path("small.macaroon");
    std::fs::write(&certificate, fake.certificate_pem()).unwrap();
    std::fs::write(&macaroon, fake.least_privilege_macaroon()).unwrap();
    let read = Certificate::read(certificate.as_ref()).unwrap();
    let config = Config::new(read, Macaroon::read(macaroon.as_ref()).unwrap(), Prefer::Grpc);
    let grpc = fake.grpc();
    let config = Config { grpc: Some(grpc.parse().unwrap()), ..config };
    let flags = ["--grpc", &grpc, "--tlscert", &certificate, "--macaroon", &macaroon];
    suite(&lnd(config, &flags, true).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_works_on_a_scripted_core_lightning() {
    let fake = debal_tests::cln_fake::Fake::start(debal_tests::cln_fake::sample());
    suite(&cln(fake.socket()).await).await;
}

#[needs(DEBAL_TEST_LND)]
#[tokio::test(flavor = "multi_thread")]
async fn every_command_works_on_a_real_lnd() {
    let directory = std::env::var("DEBAL_TEST_LND").unwrap();
    let network = setting("DEBAL_TEST_LND_NETWORK", "regtest");
    let (_, macaroon) = Macaroon::find(directory.as_ref(), &network).unwrap();
    let certificate = Certificate::read(&Path::new(&directory).join("tls.cert")).unwrap();
    let grpc = setting("DEBAL_TEST_LND_GRPC", "localhost:10009");
    let rest = setting("DEBAL_TEST_LND_REST", "localhost:8080");
    let address = |text: &str, transport: Transport| {
        Some(Address::parse(text, transport.default_port()).unwrap())
    };
    let config = Config {
        grpc: address(&grpc, Transport::Grpc),
        rest: address(&rest, Transport::Rest),
        ..Config::new(certificate, macaroon, Prefer::Grpc)
    };
    let flags = ["--lnddir", &directory, "--network", &network, "--grpc", &grpc, "--rest", &rest];
    suite(&lnd(config, &flags, network != "mainnet").await).await;
}

#[needs(DEBAL_TEST_CLN)]
#[tokio::test(flavor = "multi_thread")]
async fn every_command_works_on_a_real_core_lightning() {
    let socket = std::env::var("DEBAL_TEST_CLN").unwrap();
    suite(&cln(socket.into()).await).await;
}
