//! What the README tells a new operator to type, with real `debal` processes: found a network, open
//! a channel, pay, look, stop by signal, start again.
//!
//! It must never reach into an agent: only its command line, its exit codes and signals.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod common;
mod released;

use common::{Agent, unix_time};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);

/// Writes the genesis file by hand, as the released format allows.
fn found(agents: [&Agent; 2]) {
    let genesis_unix_ms = u64::try_from(unix_time().as_millis()).unwrap();
    let member = format!(
        "member --network pair --epoch-ms 2000 --genesis-unix-ms {genesis_unix_ms} --weight 1000"
    );
    let file = json!({
        "network": "pair",
        "genesis_unix_ms": genesis_unix_ms,
        "epoch_ms": 2_000,
        "members": agents.map(|agent| agent.json(&member)),
    });
    for agent in agents {
        agent.write("genesis.json", &file.to_string());
    }
}

/// Starts both agents, and waits until they are connected. Returns the status of each.
fn start_both(a: &mut Agent, identity_of_a: &str, b: &mut Agent) -> [Value; 2] {
    a.start_with(&["loopback=true", &format!("genesis={}", a.path("genesis.json").display())]);
    let status = a.until("status", |status| status["addresses"][0].is_string());
    let address = status["addresses"][0].as_str().unwrap();
    b.start_with(&["loopback=true", &format!("bootstrap={identity_of_a}@{address}")]);
    [a, b].map(|agent| agent.until("status", |status| status["peers"] == 1))
}

#[test]
fn two_operators_found_a_version_1_network_and_nothing_is_lost_by_signals() {
    let mut a = Agent::with_limit(LIMIT);
    let mut b = Agent::with_limit(LIMIT);
    let identities = [&a, &b].map(|agent| agent.json("init")["node"].as_str().unwrap().to_owned());
    found([&a, &b]);
    start_both(&mut a, &identities[0], &mut b);
    let channel = "1x2x3 --capacity 1_000_000 --peer";
    a.json(&format!("channel expect {channel} {} --local 600_000", identities[1]));
    b.json(&format!("channel open {channel} {} --local 400_000", identities[0]));
    let invoice = b.json("invoice --amount 100_000");
    assert_eq!(a.json(&["pay", &invoice.to_string()])["outcome"], "succeeded");
    // The flag takes precedence over the variable that names the directory of `b`.
    let data_dir = a.directory().to_str().unwrap();
    assert_eq!(b.json(&["status", "--data-dir", data_dir])["node"], identities[0]);
    assert_eq!(a.json("roster")["members"].as_array().unwrap().len(), 2);

    // A second agent on the same directory is refused, and the first one does not notice.
    let mut second = Agent::with_limit(LIMIT);
    second.write("debal.toml", &a.read("debal.toml"));
    let genesis = format!("genesis={data_dir}/genesis.json");
    second.spawn_agent(&["loopback=true", &format!("data_dir={data_dir}"), &genesis]);
    let refused = second.wait_for_exit();
    assert!(matches!(refused.code(), Some(1 | 3)), "{refused}");

    // One stops gracefully, the other at once.
    a.signal(Signal::TERM);
    assert_eq!(a.wait_for_exit().code(), Some(0));
    b.kill();
    for status in start_both(&mut a, &identities[0], &mut b) {
        assert_eq!(status["channels"][0]["local_msat"], 500_000_000);
    }
    assert_eq!(b.json("stop"), json!({}));
    assert_eq!(b.wait_for_exit().code(), Some(0));
    a.signal(Signal::INT);
    assert_eq!(a.wait_for_exit().code(), Some(0));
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
