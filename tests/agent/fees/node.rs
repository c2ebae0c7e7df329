//! Runs the `debal fees` commands against a scripted LND, and checks their output, exit codes and
//! files.

use crate::common::{assert_fits_80_columns, now_s};
use crate::fees::support::{LIMIT, Operator, UPDATE};
use debal_test_support::wait_for;
use debal_tests::lnd_fake::{Fault, Wallet, chan_id};
use serde_json::Value;
use std::io::{BufRead as _, BufReader};

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_previews_applies_and_reviews_changes() {
    let operator = Operator::new().await;
    let dry = operator.run("apply -c rules.conf --dry-run");
    assert_eq!(dry.code, 0, "{dry:?}");
    let shown = dry.out;
    assert!(shown.contains("500 -> 777") && shown.contains("3 would change (dry run)"), "{shown}");
    assert!(!shown.contains('\u{1b}'), "no colours in a pipe");
    assert_eq!(operator.fake.count(UPDATE), 0);
    let (code, applied) = operator.json("apply -c rules.conf --json");
    assert_eq!((code, operator.fake.count(UPDATE)), (0, 3));
    assert!(applied["channels"].as_array().unwrap().iter().all(|c| c["outcome"] == "changed"));
    let again = operator.run("apply -c rules.conf").out;
    assert_eq!((again.as_str(), operator.fake.count(UPDATE)), ("3 channels\n", 3));
    let status = operator.run("status").out;
    assert!(status.contains("open changes  0") && status.contains("500 -> 777"), "{status}");
    assert_fits_80_columns(&status);
    let (_, status) = operator.json("status --json");
    assert_eq!(status["changes_7d"].as_array().unwrap().len(), 3);
    let judged = operator.run("rollback").out;
    assert!(judged.contains("wait: 0 of 48 usable hours"), "{judged}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recorded_node_evaluates_as_the_node_itself() {
    let operator = Operator::new().await;
    let made = operator.run("snapshot -o state.json");
    assert!(made.out.contains("3 channels recorded"), "{made:?}");
    let words = ["evaluate", "--state", "state.json", "-c", "rules.conf", "--json"];
    let (code, answer) = operator.json(&words);
    assert_eq!(code, 0);
    let channel = &answer["channels"][chan_id(0).to_string()];
    assert_eq!(
        (&channel["matched_section"], &channel["fee_ppm"]),
        (&"default".into(), &777.into())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reports_format_follows_its_file_extension() {
    let operator = Operator::new().await;
    // The sample's forwards date from 2024, so move them to a minute ago.
    operator.fake.with(|node| {
        for (forward, number) in node.forwards.iter_mut().zip(0..) {
            forward.timestamp = now_s() - 60;
            forward.timestamp_ns = forward.timestamp * 1_000_000_000 + number;
        }
    });
    assert_eq!(operator.run("apply -c rules.conf").code, 0);
    let table = operator.run("report --days 7").out;
    assert!(table.contains("earned sat") && table.contains("153 sat in 7 days"), "{table}");
    assert_fits_80_columns(&table);
    for name in ["out.csv", "out.json"] {
        operator.run(&["report", "--days", "7", "--output", name]);
    }
    let csv = std::fs::read_to_string(operator.path("out.csv")).unwrap();
    assert!(csv.starts_with("channel,scid,out_count"), "{csv}");
    let json = std::fs::read_to_string(operator.path("out.json")).unwrap();
    let json: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["channels"][0]["fee_msat"], 153_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_name_the_next_step_and_have_their_exit_codes() {
    let operator = Operator::new().await;
    let code = |words: &str| {
        let output = operator.run(words);
        (output.code, output.err)
    };
    let (missing, why) = code("apply -c none.conf");
    assert!(missing == 3 && why.contains("does not exist"), "{why}");
    assert_eq!(code("apply").0, 2);
    let (none, why) = code("status");
    assert!(none == 1 && why.contains("debal fees apply"), "{why}");
    operator.fake.with(|node| node.wallet = Wallet::Locked);
    let (locked, why) = code("apply -c rules.conf");
    assert!(locked == 1 && why.contains("locked"), "{why}");
    operator.fake.with(|node| node.wallet = Wallet::Ready);
    std::fs::write(operator.path("tls.cert"), "nonsense").unwrap();
    let (pin, why) = code("apply -c rules.conf");
    assert!(pin == 3 && why.contains("--cert-path"), "{why}");
    let (_, least) = operator.json("permissions --json");
    assert!(least["bake_macaroon"].as_str().unwrap().contains("uri:/lnrpc.Lightning/"));
    assert!(!least.to_string().contains("DescribeGraph"), "{least}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_admin_macaroon_is_warned_about() {
    let operator = Operator::new().await;
    std::fs::write(operator.path("small.macaroon"), operator.fake.admin_macaroon()).unwrap();
    let warned = operator.run("apply -c rules.conf").err;
    assert!(warned.contains("more permissions than needed"), "{warned}");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_pass_of_the_daemon_does_what_apply_does_and_a_second_writer_is_refused() {
    let operator = Operator::new().await;
    let pass = operator.run("daemon -c rules.conf");
    assert_eq!(pass.out, "3 channels, 3 changed\n", "{pass:?}");
    operator.rules("[default]\nstrategy = static\nbase_fee_msat = 0\nfee_ppm = 800\n");
    let pass = operator.run("daemon -c rules.conf");
    let held = "3 channels, 3 deferred: changed less than 4 h ago\n";
    assert_eq!(pass.out, held, "a moment later: {pass:?}");
    let words = ["daemon", "-c", "rules.conf", "--watch", "--interval", "60"];
    let mut running =
        operator.command(&words).stderr(std::process::Stdio::piped()).spawn().unwrap();
    let mut log = BufReader::new(running.stderr.take().unwrap()).lines();
    // The daemon locks the history from before its first pass until it exits.
    assert!(log.next().unwrap().unwrap().starts_with("3 channels"));
    drop(log);
    // Read-only commands still work while the history is locked.
    for words in [
        "apply -c rules.conf --dry-run",
        "test-channel 800000x101x1 -c rules.conf",
        "snapshot -o state.json",
        "rollback",
    ] {
        let answered = operator.run(words);
        assert_eq!(answered.code, 0, "{words:?}: {answered:?}");
    }
    let refused = operator.run("apply -c rules.conf");
    let why = &refused.err;
    assert!(why.contains("is in use by another process"), "{why}");
    running.kill().unwrap();
    running.wait().unwrap();
    assert_eq!(refused.code, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_run_completes_an_update_that_a_kill_interrupted() {
    let operator = Operator::new().await;
    operator.fake.fail(UPDATE, 2, Fault::Hang);
    let mut running = operator.command("apply -c rules.conf").spawn().unwrap();
    wait_for("the update", LIMIT, || operator.fake.count(UPDATE) >= 2);
    running.kill().unwrap();
    running.wait().unwrap();

    let (code, next) = operator.json("apply -c rules.conf --json");
    assert_eq!((code, &next["resolved"]), (0, &1.into()), "{next}");
    let (_, status) = operator.json("status --json");
    assert_eq!(status["open_changes"], serde_json::json!([]));
    operator.fake.with(|node| {
        let fees = (0..3).map(|index| node.policy(chan_id(index)).fee_rate_milli_msat);
        assert_eq!(fees.collect::<Vec<_>>(), [777; 3]);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crontab_line_of_charge_lnd_changes_one_word() {
    let operator = Operator::new().await;
    let grpc = operator.fake.grpc();
    let line = format!(
        "charge-lnd --grpc {grpc} --tlscert tls.cert --macaroon small.macaroon -vv -c rules.conf"
    );
    let checked = operator.run("charge-lnd --check -c rules.conf");
    assert_eq!((checked.code, operator.fake.calls().len()), (0, 0));
    let ran = operator.run(&line);
    assert_eq!((ran.code, operator.fake.count(UPDATE)), (0, 3), "{ran:?}");
    let missing = operator.run("charge-lnd -c none.conf");
    assert_eq!(missing.code, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_and_lint_name_a_discount_that_no_present_channel_gets_and_succeed() {
    let operator = Operator::new().await;
    operator.fake.with(|node| {
        for open in &mut node.channels {
            open.channel.local_balance = 9 * open.channel.remote_balance.max(1_000_000);
        }
    });
    operator.run("snapshot -o state.json");

    for (keys, remedy) in [
        ("balance_based\nfee_ppm = 400", Some("; set inbound_mode = seed")),
        ("balance_based\nfee_ppm = 1\ninbound_mode = seed", Some("; raise fee_ppm")),
        ("static\nmin_inbound_fee_ppm_delta = 200", Some("; set min_inbound_fee_ppm_delta = 0")),
        ("balance_based\nfee_ppm = 400\ninbound_mode = seed", None),
    ] {
        operator.rules(&format!("[default]\ninbound_fee_ppm = -120\nstrategy = {keys}\n"));
        for command in ["apply --dry-run", "lint --state state.json"] {
            let output = operator.run(&format!("{command} -c rules.conf"));
            let shown = output.out;
            assert_eq!(output.code, 0, "{shown}");
            assert_eq!(
                shown.contains("-120 has no effect at present"),
                remedy.is_some(),
                "{shown}"
            );
            assert!(shown.contains(remedy.unwrap_or_default()), "{shown}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_policy_that_the_graph_lacks_is_null_and_not_zero() {
    let operator = Operator::new().await;
    operator.fake.with(|node| {
        node.channels[0].in_graph = false;
        node.channels[0].in_fee_report = false;
    });

    let ran = operator.run("apply -c rules.conf --dry-run --json");
    let shown: serde_json::Value = serde_json::from_str(&ran.out).unwrap();
    let rows = shown["channels"].as_array().unwrap().iter();
    let unknown: Vec<bool> = rows.map(|row| row["old"].is_null()).collect();
    assert_eq!(unknown, [true, false, false], "{shown}");
}
