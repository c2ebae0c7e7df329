//! Upgrades a member of a version 1 network. Release 0.1.9 wrote the sample files.

use crate::common::Agent;
use crate::node::real::admin_table;
use crate::process::released::lnd::{beside_lnd, lightning_table};
use debal_test_support::{command, needs};
use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Output;

const SAMPLES: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/agent/process/migration/samples.tar.gz");
const PREINST: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/debian/preinst");

/// Puts a sample file, or the content of a sample directory, into the agent's directory.
fn unpack(agent: &Agent, name: &str) {
    let mut tar = command("tar", agent.directory());
    tar.args(["--no-same-owner", "-xzf", SAMPLES]);
    if name.ends_with('/') {
        tar.arg("--strip-components=1");
    }
    assert!(tar.arg(name).status().unwrap().success());
}

/// Runs the package's check, with a `debal` whose status is given if an agent runs.
fn run_preinst(agent: &Agent, status: Option<&str>) -> Output {
    let body = status.map_or("exit 1".to_owned(), |status| format!("echo '{status}'"));
    agent.write("debal", &format!("#!/bin/sh\n{body}\n"));
    std::fs::set_permissions(agent.path("debal"), std::fs::Permissions::from_mode(0o755)).unwrap();

    let mut shell = command("sh", agent.directory());
    shell.env("DEBAL_SYSTEM_DIR", agent.directory());
    shell.env("PATH", format!("{}:/usr/bin:/bin", agent.directory().display()));
    shell.args([PREINST, "upgrade", "0.1.9"]).output().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ledger_member_continues_beside_a_node_and_keeps_its_past() {
    let (lnd, mut agent) = beside_lnd().await;
    unpack(&agent, "ledger-stopped/");
    let settings = agent.read("debal.toml").replace("\"/ip4/127.0.0.1/tcp/24100\"", "");
    agent.write("debal.toml", &(settings + &lightning_table(&lnd)));

    agent.start();
    agent.until("status", |status| status["channels"][0].is_object());
    assert!(agent.path("network.left").exists() && agent.path("ledger-fees.sqlite").exists());
    assert!(agent.text("events --kind ledger_channel").contains("504994000"));
    assert_eq!(agent.json("cycles").as_array().unwrap().len(), 2);
    assert_eq!(agent.log().matches("caps.pair_cooldown_s").count(), 1, "{}", agent.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_leg_stops_the_agent_with_an_alarm() {
    let (lnd, mut agent) = beside_lnd().await;
    unpack(&agent, "open-leg/");
    let webhook = TcpListener::bind("127.0.0.1:0").unwrap();
    let tell = format!("[tell.webhook]\nurl = \"http://{}/\"\n", webhook.local_addr().unwrap());
    agent.write("debal.toml", &(lightning_table(&lnd) + &tell));

    agent.spawn_agent(&[]);
    let (stream, _) = webhook.accept().unwrap();
    let mut request = BufReader::new(stream).split(b'}').map(Result::unwrap);
    assert!(request.any(|part| String::from_utf8_lossy(&part).contains("1 open cycle")));
    drop((request, webhook));

    assert_eq!(agent.wait_for_exit().code(), Some(3));
    assert!(agent.log().contains("0.1.9") && !agent.path("network.left").exists());
}

#[needs(lnd)]
#[test]
fn a_leg_that_only_lnd_knows_stops_the_agent() {
    let lab = debal_tests::lnd_lab::Lab::start(&debal_tests::lnd_lab::programs().unwrap());
    let hash = "ab".repeat(32);
    let memo = "--memo=DEBAL leg by channel 457x1x0, not to expire before block 679";
    let invoice = lab.try_cli(1, &["addholdinvoice", memo, &hash, "5000"]).unwrap();
    let request = invoice["payment_request"].as_str().unwrap();
    let mut agent = Agent::new();
    unpack(&agent, "lightning-drained/");
    agent.write("debal.toml", &format!("[lightning]\n{}\n", admin_table(&lab, 1)));

    std::thread::scope(|scope| {
        // The payment returns only when the invoice is cancelled.
        scope.spawn(|| lab.try_cli(0, &["payinvoice", "--force", "--json", request]));
        debal_test_support::wait_for("the HTLC", agent.limit, || {
            lab.try_cli(1, &["lookupinvoice", &hash]).unwrap()["state"] == "ACCEPTED"
        });

        agent.spawn_agent(&[]);
        let status = agent.wait_for_exit();
        lab.try_cli(1, &["cancelinvoice", &hash]).unwrap();
        assert_eq!(status.code(), Some(3));
    });
    assert!(agent.log().contains("1 open cycle") && !agent.path("network.left").exists());
}

#[test]
fn the_package_refuses_only_a_member_that_is_not_drained() {
    let [draining, active] = [r#"{"draining": true}"#, r#"{"draining": false}"#].map(Some);
    for (sample, status, refusal) in [
        ("ledger-stopped/", None, None),
        ("ledger-rotated/", None, None),
        ("lightning-drained/", None, None),
        ("lightning-drained/", draining, None),
        ("lightning-drained/", active, Some("is not drained")),
        ("swaps-done/", None, None),
        ("left/", active, None),
        ("open-leg/", None, Some("has an open cycle")),
        ("open-leg/", draining, Some("has an open cycle")),
        ("open-leg-snapshot/", None, Some("has an open cycle")),
        ("open-swap/", None, Some("has an open swap")),
    ] {
        let agent = Agent::new();
        unpack(&agent, sample);

        let output = run_preinst(&agent, status);
        let message = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.success(), refusal.is_none(), "{sample} {message}");
        assert!(message.contains(refusal.unwrap_or_default()), "{sample} {message}");

        agent.write("group.state", "");
        assert!(run_preinst(&agent, status).status.success(), "{sample} in a group");
    }
}

#[test]
fn retired_settings_load_with_one_warning_and_can_be_removed() {
    let agent = Agent::new();
    unpack(&agent, "init-full.toml");
    let settings = agent.read("init-full.toml").replace("[swaps]\n", "[swaps]\nenabled = true\n");
    agent.write(
        "debal.toml",
        &settings.replace("[lightning]\n", "[lightning]\ncln_rpc = \"rpc\"\n"),
    );

    let output = agent.run("agent --config debal.toml --check --set caps.pair_cooldown_s=0");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success() && text.contains("caps.pair_cooldown_s"), "{text}");
    assert_eq!(text.matches("deadlines").count(), 1, "{text}");

    agent.text("set --unset swaps.enabled");
    assert!(!agent.read("debal.toml").contains("\nenabled = true"));
}

#[test]
fn a_certificate_of_version_1_names_the_release_that_verifies_it() {
    let agent = Agent::new();
    unpack(&agent, "certificate-v1");

    assert!(agent.refusal("verify certificate-v1").contains("0.1.9"));
}
