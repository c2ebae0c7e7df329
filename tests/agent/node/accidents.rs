//! Checks that no limit is lifted by a damaged configuration file, a restart or a second agent.

use super::{ScriptedLnd, wait_for_polls};
use crate::common::{Agent, free_address, log_in, post};
use serde_json::json;

fn wait_for_warning(agent: &Agent, part: &str) {
    agent.until("status", |status| status["warnings"].to_string().contains(part));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_file_lifts_no_limit_at_a_reload_or_at_the_start() {
    let mut agent = Agent::new();
    let lnd = ScriptedLnd::start().await;
    let lightning = format!("[lightning]\n{}\n", lnd.table);
    let settings = "[fees]\nmargin = 0.1\n[caps]\nfee_max_ppm = 5000\n\
                    [rebalancing]\ninterval_s = 1\nmode = \"act\"\n";
    let whole = format!("{lightning}{settings}# Nothing for now.\nbudget_day_sat = 0\n");
    let cut_off = whole.split(" for now").next().unwrap();
    agent.write("debal.toml", &whole);
    agent.start();
    agent.until("why alias-peer2", |why| why["reason"] == "budget_total");
    for (text, cause) in [
        ("", "has lost all its settings"),
        ("[caps]\nfee_max_ppm = 5000\n", "no longer names a Lightning node"),
        (cut_off, "ends early"),
    ] {
        agent.write("debal.toml", text);
        wait_for_warning(&agent, cause);
        wait_for_polls(&agent, 1);
        let status = agent.json("status");
        assert_eq!((&status["mode"], &status["budget_day_msat"]), (&json!("act"), &json!(0)));
    }
    agent.kill();
    agent.spawn_agent(&[]);
    assert_eq!(agent.wait_for_exit().code(), Some(3));
    // In a container, the node is often named outside the file.
    agent.write("debal.toml", "");
    let refusal = agent.refusal(&format!("agent --check --set lightning.grpc={}", lnd.grpc()));
    assert!(refusal.contains("last-config.toml"), "{refusal}");
    assert_eq!((agent.read("last-config.toml"), lnd.payments()), (whole.clone(), 0));

    agent.write("debal.toml", &whole);
    agent.start();
    wait_for_polls(&agent, 1);
    agent.write("debal.toml", &format!("{lightning}{settings}# No limit.\n"));
    let removed = "No longer in the file: rebalancing.budget_day_sat";
    agent.until("events --kind settings_reloaded", |rows| rows.to_string().contains(removed));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pause_outlasts_a_crash_and_a_drain_and_holds_fees_too() {
    let lnd = ScriptedLnd::start().await;
    let settings = "[fees]\nmargin = 0.1\nrules = \"rules.conf\"\n[caps]\nfee_max_ppm = 5000\n\
                    [rebalancing]\ninterval_s = 1";
    let mut agent = lnd.configure_agent(settings);
    agent.write("rules.conf", "[default]\nstrategy = static\nfee_ppm = 2345\n");
    agent.start();
    assert!(agent.text("pause").contains("also after a restart"));
    agent.kill();
    agent.start_with(&["rebalancing.mode=act"]);
    wait_for_polls(&agent, 2);
    assert_eq!(agent.json("events --kind fee_changed"), json!([]));
    agent.text("drain");
    assert!(agent.text("drain --off").contains("still paused"));
    wait_for_polls(&agent, 2);
    assert_eq!((&agent.json("status")["rebalancing"], lnd.payments()), (&json!(false), 0));
    for command in ["status", "why alias-peer2", "agent --check"] {
        let text = agent.text(command);
        assert!(text.contains("paused"), "{command}: {text}");
    }

    agent.text("pause --off");
    agent.wait_for_rows("events --kind fee_changed");
    agent.wait_for_rows("events --kind refill");
    agent.text("drain");
    agent.stop();
    agent.start();
    assert_eq!(agent.json("status")["rebalancing"], true, "a drain is not stored");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_program_finds_its_pause_again() {
    let lnd = ScriptedLnd::start().await;
    let user = lnd.configure_agent("");
    let start = || debal::Daemon::builder().config_file(user.path("debal.toml")).start();
    let daemon = start().await.unwrap();
    assert!(!daemon.status().paused);
    daemon.pause().unwrap();
    daemon.stop().await;
    // A command that another test is starting can briefly share the directory's lock.
    let daemon =
        debal_test_support::wait_for_async("the lock", user.limit, async || start().await.ok())
            .await;
    assert!(daemon.status().paused);
    daemon.resume().unwrap();
    assert!(!daemon.status().paused);
    daemon.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_outlasts_a_restart_but_not_a_logout_or_a_new_password() {
    let mut agent = Agent::new();
    agent.text("init");
    let lnd = ScriptedLnd::start().await;
    let address = free_address();
    agent.write(
        "debal.toml",
        &format!("[lightning]\n{}\n[web]\nlisten = \"{address}\"\n", lnd.table),
    );
    let mut restart = |password: &str| {
        agent.kill();
        agent.start_with(&[&format!("web.password={password}")]);
    };
    let is_valid = |cookie: &str| post(address, "ask", cookie, "[]").starts_with("HTTP/1.1 200");
    restart("the first password");
    let cookie = log_in(address, "the first password");
    restart("the first password");
    assert!(is_valid(&cookie));
    post(address, "leave", &cookie, "{}");
    restart("the first password");
    assert!(!is_valid(&cookie));
    let cookie = log_in(address, "the first password");
    assert!(is_valid(&cookie));
    restart("the second password");
    assert!(!is_valid(&cookie));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_misspelt_variable_is_named_and_an_empty_mode_allows_no_payment() {
    let lnd = ScriptedLnd::start().await;
    let mut agent = lnd.configure_agent("[rebalancing]\nmode = \"act\"");
    let [mut check, mut doctor, start] = ["agent --check", "doctor", "agent"].map(|line| {
        let mut command = agent.command();
        command.args(line.split(' ')).env("DEBAL_REBALANCING_MODE", "").env("DEBAL_BUDGET", "50");
        command
    });
    let names_it = |text: &str| text.contains("(rebalancing.budget_day_sat)");

    for command in [&mut check, &mut doctor] {
        let output = command.output().unwrap();
        assert!(
            output.status.success() && names_it(&String::from_utf8_lossy(&output.stdout)),
            "{output:?}"
        );
    }

    agent.spawn(start);
    agent.until("status", |status| names_it(&status["todo"].to_string()));
    assert_eq!(agent.json("status")["mode"], "observe");
    agent.stop();
    assert!(names_it(&agent.log()), "{}", agent.log());
}

#[test]
fn a_list_on_standard_input_is_read_to_its_end() {
    let agent = Agent::new();
    let keys = [1, 2, 3].map(debal_test_support::node_key);
    agent.write("debal.toml", "");
    agent.write("ring.txt", &format!("{},{}\n{}\n", keys[0], keys[1], keys[2]));

    let input = std::fs::File::open(agent.path("ring.txt")).unwrap();
    let output = agent.command().args(["set", "group.members", "-"]).stdin(input).output().unwrap();
    assert!(agent.read("debal.toml").contains(&format!("{keys:?}")), "{output:?}");
}
