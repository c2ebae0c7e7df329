//! The agent as a process: its command line, exit codes and signals.

mod migration;
mod released;

use crate::common::Agent;
use debal_tests::cln_fake::{Fake, Network, OWN_KEY, circle};
use released::lnd::{beside_lnd, lightning_table};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::process::Stdio;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_allows_one_agent_which_stops_cleanly_on_a_signal() {
    let (lnd, mut agent) = beside_lnd().await;
    agent.write("debal.toml", &lightning_table(&lnd));
    agent.start();
    let identity = agent.until("status", |status| status["node"].is_string())["node"].take();

    // The flag takes precedence over the variable that names the directory of `second`.
    let mut second = Agent::with_limit(LIMIT);
    let data_dir = agent.directory().to_str().unwrap().to_owned();
    assert_eq!(second.json(&["status", "--data-dir", &data_dir])["node"], identity);

    let mut command = second.command();
    command.env_remove("DEBAL_DATA_DIR").arg("agent").arg("--config").arg(agent.path("debal.toml"));
    second.spawn(command);
    let refused = second.wait_for_exit();
    assert!(matches!(refused.code(), Some(1 | 3)), "{refused}");

    for signal in [Signal::TERM, Signal::INT, Signal::KILL] {
        agent.signal(signal);
        assert_eq!(agent.wait_for_exit().success(), signal != Signal::KILL);
        agent.start();
        agent.until("status", |status| status["node"] == identity);
    }
    assert_eq!(agent.json("stop"), json!({}));
    assert_eq!(agent.wait_for_exit().code(), Some(0));
}

#[test]
fn sigterm_while_a_rebalance_arrives_leaves_nothing_held() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let network = Network::default();
    let node = runtime.block_on(async { Fake::start_in(&network, circle()) });
    let directory = node.directory().to_owned();
    network.install(OWN_KEY, move || crate::common::plugins::hold_plugins(&directory));

    let (started, pid) = std::sync::mpsc::channel();
    network.tamper(move |_| {
        if let Ok(pid) = pid.recv() {
            kill_process(pid, Signal::TERM).unwrap();
        }
    });
    let operator = Agent::with_limit(LIMIT);
    let mut command = operator.command();
    command.env_remove("DEBAL_DATA_DIR");
    command.args(["rebalance", "--to-half", "--max-ppm", "300", "--json"]);
    command.arg("--cln-rpc").arg(node.socket()).arg("--state-dir").arg(operator.directory());
    let child = command.stdout(Stdio::piped()).spawn().unwrap();
    started.send(Pid::from_child(&child)).unwrap();
    drop(started);

    let output = child.wait_with_output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).expect("a report, not a kill");
    assert_eq!(report["htlcs"], 1);
    assert!(node.with(|node| node.channels.iter().all(|channel| channel.htlcs.is_empty())));
}

#[test]
fn set_saves_all_settings_or_none() {
    let agent = Agent::with_limit(LIMIT);
    agent.json("init");
    let starter = agent.read("debal.toml");
    for (settings, cause) in [
        ("caps.fee_max_ppm 500 caps.fees_day_sat many", "caps.fees_day_sat must be"),
        ("caps.fee_max 500", "did you mean caps.fee_max_ppm"),
        ("caps.fee_max_ppm", "has no value"),
        ("fees.rules absent.conf", "absent.conf"),
        ("web.listen 127.0.0.1:8088 web.admin true", "web.admin requires web.password"),
        ("web.listen 127.0.0.1:8088 web.hosts *", "requires web.password"),
    ] {
        let message = agent.refusal(&format!("set {settings}"));
        assert!(message.contains(cause), "{settings}: {message}");
        assert_eq!(agent.read("debal.toml"), starter);
    }
    let saved = agent.json("set caps.fee_max_ppm 500 web.listen 127.0.0.1:8088");
    assert_eq!(saved["needs_restart"], json!(["web.listen"]));
    assert!(agent.read("debal.toml").contains("\nfee_max_ppm = 500\n"));
    agent.json("set --unset caps.fee_max_ppm --unset web.listen");
    assert_eq!(agent.read("debal.toml"), starter);

    let text = agent.text("set lightning.cln_rpc socket mode Act budget 20k policy.theta 30%");
    for line in ["mode: not set -> act\n", "caps.fees_day_sat: 5000 -> 20000\n", "0.2 -> 0.3\n"] {
        assert!(text.contains(line), "{text}");
    }
    let text = agent.text("set budget 5 web.password a-long-secret") + &agent.text("set");
    assert!(text.contains("20000 -> 5 (a large cut") && !text.contains("a-long-secret"), "{text}");
    assert!(text.contains("caps.fees_day_sat has no effect"), "{text}");
    assert!(agent.refusal("set budget 5.000").contains("it can mean 5000 or 5"));
    assert_eq!(agent.json("set")["values"]["rebalancing.budget_day_sat"], "5");
}
