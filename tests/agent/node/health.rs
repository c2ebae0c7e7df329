//! The agent's health when it cannot log, does not respond, or runs from a container's volume.

use crate::common::{Agent, free_address};
use crate::node::{cln_table, start, wait_for_polls};
use debal_test_support::wait_for;
use debal_tests::cln_fake::{Fake, SocketState, sample};
use rustix::process::Signal;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Stdio;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_without_a_log_works_and_is_healthy_while_its_node_is_offline() {
    let fake = Fake::start(sample());
    let agent = Agent::new();
    agent.write(
        "debal.toml",
        &format!("[lightning]\n{}\n[rebalancing]\ninterval_s = 1\n", cln_table(&fake)),
    );
    let mut process = agent.command().arg("agent").stderr(Stdio::piped()).spawn().unwrap();
    drop(process.stderr.take());
    let checked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        agent.until("status", |status| status["looked_unix_ms"].is_u64());
        agent.text("pause");
        wait_for_polls(&agent, 2);
        fake.set_socket(SocketState::Absent);
        agent.until("status", |status| status["trouble"].is_string());
        agent.text("status --check");
    }));
    process.kill().unwrap();
    process.wait().unwrap();
    checked.unwrap();
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub(super) async fn a_pause_is_stored_even_if_the_agent_does_not_respond() {
    let fake = Fake::start(sample());
    let mut agent = start(&cln_table(&fake), "");
    agent.signal(Signal::STOP);
    assert!(agent.refusal("pause").contains("The pause is stored"));
    agent.kill();
    agent.start();
    assert_eq!(agent.json("status")["rebalancing"], false);
}

#[test]
fn commands_find_the_configuration_in_a_volume_and_in_the_home_directory() {
    for (directory, named) in [("volume/data", Some("volume")), ("debal", None)] {
        let user = Agent::new();
        let run = |line: &str| {
            let mut command = user.command();
            command.env_remove("DEBAL_DATA_DIR").env("HOME", user.directory());
            command.envs(named.map(|name| ("DEBAL_DATA_DIR", user.path(name))));
            let output = command.args(line.split(' ')).output().unwrap();
            assert!(output.status.success(), "{line}: {output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        run(&format!("init --data-dir {directory}"));
        run("set lightning.cln_rpc socket rebalancing.mode act");
        assert!(run("agent --check").contains("act mode"));
        let permissions = run("permissions");
        assert!(permissions.contains("observe settle") && permissions.contains("listchainmoves"));
    }
}

#[test]
fn an_app_with_an_invalid_file_shows_a_notice_and_starts_once_it_is_corrected() {
    let mut agent = Agent::new();
    agent.write("debal.toml", "secret_key = 1\n");
    assert_eq!(agent.run("agent --init").status.code(), Some(3));
    let address = free_address();
    let mut command = agent.command();
    command
        .args(["agent", "--init", "--wait-for-config"])
        .env("DEBAL_WEB_LISTEN", address.to_string());
    agent.spawn(command);
    let mut browser = wait_for("the notice", agent.limit, || TcpStream::connect(address).ok());
    browser.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
    let mut page = String::new();
    browser.read_to_string(&mut page).unwrap();
    assert!(page.starts_with("HTTP/1.1 503") && !page.contains("secret_key"), "{page}");
    assert!(agent.log().contains("secret_key"));
    agent.write("corrected", "[lightning]\ncln_rpc = \"socket\"\n");
    std::fs::rename(agent.path("corrected"), agent.path("debal.toml")).unwrap();
    agent.until("status", |_| true);
    agent.stop();
}

#[test]
fn the_check_refuses_a_missing_model_file_and_warns_of_an_unusable_one() {
    let agent = Agent::new();
    agent.write("debal.toml", "[lightning]\ncln_rpc = \"socket\"\n");
    agent.write("empty.model", "");

    for key in ["rebalancing.model", "group.balances_model", "group.demand_model"] {
        let problem = format!("{key} cannot be used");
        let check = |file: &str| format!("agent --check --config debal.toml --set {key}={file}");
        assert!(agent.refusal(&check("missing.model")).contains(&problem));
        assert!(agent.json(&check("empty.model"))["warnings"].to_string().contains(&problem));
    }
}
