//! Runs the `debal fees` commands against a scripted Core Lightning, and checks their output, exit
//! codes and files.

use crate::common::{Arguments, now_s};
use crate::fees::support::{Finished, LIMIT, fees_command};
use debal_test_support::wait_for;
use debal_tests::cln_fake::{Fake, Fault, SocketState, chan_id, sample};
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;

struct Operator {
    fake: Fake,
    directory: tempfile::TempDir,
}

impl Operator {
    fn new() -> Self {
        let fake = Fake::start(sample());
        // The sample's forwards date from 2024, so move them to a minute ago.
        fake.with(|node| (1..=3).for_each(|n| node.settle(n, now_s() - 60, 50_000_000, 51_000)));
        let operator = Self { fake, directory: tempfile::tempdir().unwrap() };
        operator.rules("[default]\nstrategy = static\nbase_fee_msat = 0\nfee_ppm = 777\n");
        operator
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn rules(&self, text: &str) {
        std::fs::write(self.path("rules.conf"), text).unwrap();
    }

    fn rates(&self) -> Vec<u64> {
        self.fake.with(|node| node.channels.iter().map(|channel| channel.ppm).collect())
    }

    /// Builds a command, and adds the node's socket if the command takes one.
    fn command(&self, words: &(impl Arguments + ?Sized)) -> Command {
        let words = words.to_list();
        let mut command = fees_command(self.directory.path());
        command.args(&words);
        if !["status", "report", "evaluate", "permissions"].contains(&words[0]) {
            command.arg("--cln-rpc").arg(self.fake.socket());
        }
        command
    }

    /// Returns the exit code, the output and the errors.
    fn run(&self, words: &(impl Arguments + ?Sized)) -> (i32, String, String) {
        let Finished { code, out, err } = Finished::run(&mut self.command(words));
        (code, out, err)
    }

    fn json(&self, words: &(impl Arguments + ?Sized)) -> (i32, Value) {
        Finished::run(&mut self.command(words)).json()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_previews_applies_and_reviews_changes_and_writes_a_report() {
    let operator = Operator::new();
    let (code, shown, _) = operator.run("apply -c rules.conf --dry-run");
    assert!(code == 0 && shown.contains("500 -> 777"), "{shown}");
    assert!(shown.contains("3 would change (dry run)"), "{shown}");
    assert_eq!(operator.fake.count("setchannel"), 0);
    let (code, applied) = operator.json("apply -c rules.conf --json");
    assert!(applied["channels"].as_array().unwrap().iter().all(|c| c["outcome"] == "changed"));
    assert_eq!((code, operator.rates()), (0, vec![777; 3]));
    let (_, again, _) = operator.run("apply -c rules.conf");
    assert_eq!((again.as_str(), operator.fake.count("setchannel")), ("3 channels\n", 3));
    let (_, status, _) = operator.run("status");
    assert!(status.contains("open changes  0") && status.contains("500 -> 777"), "{status}");
    let (_, report) = operator.json("report --days 7 --json");
    assert_eq!(report["channels"][0]["fee_msat"], 153_000);
    let (code, judged) = operator.json("rollback --execute --json");
    assert_eq!((code, judged["judged"].as_array().unwrap().len()), (0, 3));
    assert_eq!(judged["undone"], serde_json::json!([]), "too early to judge");
    let (_, pass, _) = operator.run("daemon -c rules.conf");
    assert_eq!(pass, "3 channels\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recorded_node_evaluates_as_the_live_one_does() {
    let operator = Operator::new();
    operator.rules(
        "[busy]\nflow.7d.min = 1k sat\nnetwork.min_alternatives = 1\nstrategy = static\n\
         fee_ppm = 900\ninbound_fee_ppm = -10\n\
         [default]\nstrategy = proportional\nmin_fee_ppm = 100\nmax_fee_ppm = 600\n",
    );
    let words = ["snapshot", "--output", "state.json"];
    let (code, out, err) = operator.run(&words);
    assert_eq!((code, out.as_str()), (0, "3 channels recorded in state.json\n"), "{err}");
    let evaluate = ["evaluate", "--state", "state.json", "-c", "rules.conf", "--json"];
    let (_, answer) = operator.json(&evaluate);
    let (_, dry) = operator.json("apply -c rules.conf --dry-run --json");
    for channel in dry["channels"].as_array().unwrap() {
        let recorded = &answer["channels"][channel["chan_id"].to_string()];
        assert_eq!(recorded["matched_section"], channel["section"], "{recorded}");
        assert_eq!(recorded["fee_ppm"], channel["new"]["fee_ppm"]);
    }
    let first = &dry["channels"][0];
    assert_eq!((&first["section"], &first["new"]["fee_ppm"]), (&"busy".into(), &900.into()));
    assert_eq!(
        first["unsupported"][0],
        "inbound_fee_ppm -10: this node does not support inbound fees"
    );
    let (code, why, _) = operator.run("test-channel 800000x101x1 -c rules.conf");
    assert!(code == 0 && why.contains("+ [busy] matches and ends"), "{why}");
    assert!(why.contains("not applied: inbound_fee_ppm -10"), "{why}");
    let (code, why, _) = operator.run("test-channel 1x1x1 -c rules.conf");
    assert_eq!((code, why.as_str()), (3, ""));
    let (_, shown, _) = operator.run("apply -c rules.conf");
    assert!(shown.contains("not applied:             inbound_fee_ppm -10"), "{shown}");
    assert!(shown.contains("2 with settings that this node does not support"), "{shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_name_the_next_step_and_have_their_exit_codes() {
    let operator = Operator::new();
    let apply = ["apply", "-c", "rules.conf"];
    operator.fake.set_socket(SocketState::Absent);
    let (code, _, why) = operator.run(&apply);
    assert!(code == 1 && why.contains("check that the node is running"), "{why}");
    operator.fake.set_socket(SocketState::Stale);
    assert!(operator.run(&apply).2.contains("may still be starting"));
    operator.fake.set_socket(SocketState::Open);
    operator.fake.with(|node| node.version = "v23.08".to_owned());
    let (code, _, why) = operator.run(&apply);
    assert!(code == 1 && why.contains("24.02.0 or newer is required"), "{why}");
    operator.fake.with(|node| node.version = "v26.03".to_owned());
    operator.fake.fail("listpeerchannels", 1, Fault::Garbage);
    let (code, _, why) = operator.run(&apply);
    assert!(code == 1 && why.contains("invalid response"), "{why}");
    operator.fake.fail("setchannel", 2, Fault::Refuse(-1, "not this one"));
    let (code, shown, _) = operator.run(&apply);
    assert!(code == 1 && shown.contains("returned an error (code -1): not this one"), "{shown}");
    // The option also accepts the directory that contains the socket.
    let network = operator.path("lightning/regtest");
    std::fs::create_dir_all(&network).unwrap();
    std::os::unix::fs::symlink(operator.fake.socket(), network.join("lightning-rpc")).unwrap();
    let mut command = fees_command(operator.directory.path());
    command.args(apply);
    command.args(["--lightning-dir", "lightning", "--network", "regtest"]);
    let done = Finished::run(&mut command);
    assert_eq!((done.code, operator.rates()), (0, vec![777; 3]), "{done:?}");
    let (_, least) = operator.json("permissions --json");
    let rune = least["create_rune"].as_str().unwrap();
    assert!(rune.starts_with("lightning-cli createrune restrictions='[[\"method=getinfo\""));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_run_completes_an_update_that_a_kill_interrupted() {
    for takes_effect in [false, true] {
        for nth in 1..=3 {
            let operator = Operator::new();
            let fault = if takes_effect { Fault::HangAfter } else { Fault::Hang };
            operator.fake.fail("setchannel", nth, fault);
            let expected = nth as usize - 1 + usize::from(takes_effect);
            let updated = || operator.rates().iter().filter(|rate| **rate == 777).count();
            let mut running = operator.command("apply -c rules.conf").spawn().unwrap();
            wait_for("the update", LIMIT, || {
                operator.fake.count("setchannel") >= nth as usize && updated() >= expected
            });
            running.kill().unwrap();
            running.wait().unwrap();
            assert_eq!(updated(), expected, "{takes_effect} {nth}");
            let (code, next) = operator.json("apply -c rules.conf --json");
            assert_eq!((code, operator.rates()), (0, vec![777; 3]), "{takes_effect} {nth}: {next}");
            let (_, status) = operator.json("status --json");
            assert_eq!(status["open_changes"], serde_json::json!([]));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crontab_line_of_charge_lnd_works_on_this_node_too() {
    let operator = Operator::new();
    let (code, _, err) = operator.run("charge-lnd -c rules.conf -v");
    assert_eq!((code, operator.rates()), (0, vec![777; 3]), "{err}");
    operator.fake.with(|node| node.channels.truncate(1));
    operator.rules("[default]\nstrategy = static\nfee_ppm = 5\n");
    let (_, applied) = operator.json("apply -c rules.conf --json");
    assert_eq!(applied["channels"][0]["chan_id"], chan_id(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_circuit_breaker_is_set_shown_recorded_and_must_guard_this_node() {
    let operator = Operator::new();
    let service = debal_tests::breaker_fake::Fake::start(debal_tests::cln_fake::OWN_KEY).await;
    let address = service.address();
    operator.rules("[default]\nstrategy = ignore_fees\ncb_max_pending = 5\n");
    let line = ["charge-lnd", "-c", "rules.conf", "--circuitbreaker", &address];
    let (code, shown, err) = operator.run(&line);
    assert_eq!((code, err.as_str(), service.limits().len()), (0, "", 2));
    let wanted =
        "circuit breaker:         default -> 3600 per hour, 5 pending, queue peer-initiated";
    assert!(shown.contains(wanted) && shown.ends_with("3 channels, 2 peer limits\n"), "{shown}");
    let (_, state) = operator.json(&["snapshot", "--circuitbreaker", &address]);
    assert_eq!(state["circuitbreaker"]["limits"].as_object().unwrap().len(), 2);
    let other = debal_tests::breaker_fake::Fake::start("02ff").await;
    let there = other.address();
    let line = ["charge-lnd", "-c", "rules.conf", "--circuitbreaker", &there];
    let (code, _, why) = operator.run(&line);
    assert!(code == 1 && why.contains("attached to 02ff"), "{why}");
    drop(other);
    let (code, _, why) = operator.run(&line);
    assert!(code == 1 && why.contains("the circuit breaker at"), "{why}");
}
