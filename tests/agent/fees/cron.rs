//! Runs `debal fees` as cron and systemd do. The working directory may be read-only, and cron sends
//! mail whenever a command prints something.

use crate::fees::support::{Operator, text};
use debal_tests::lnd_fake::chan_id;
use std::process::Output;

const UPDATE: &str = "/lnrpc.Lightning/UpdateChannelPolicy";

fn errors(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_commands_need_no_writable_directory_and_apply_asks_for_one() {
    let operator = Operator::new().await;
    let rules = operator.path("rules.conf").display().to_string();
    let elsewhere = async |words: &[&str]| {
        let mut command = operator.command(words);
        // Not even root can create a file there.
        command.current_dir("/proc");
        tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap()
    };
    let dry = elsewhere(&["charge-lnd", "-c", &rules, "--dry-run"]).await;
    assert_eq!((dry.status.code(), text(&dry).contains("500 -> 777")), (Some(0), true), "{dry:?}");
    let one = elsewhere(&["test-channel", "800000x101x1", "-c", &rules]).await;
    assert_eq!((one.status.code(), text(&one).contains("[default]")), (Some(0), true), "{one:?}");
    let state = elsewhere(&["snapshot"]).await;
    assert_eq!((state.status.code(), text(&state).contains("channels")), (Some(0), true));
    let real = elsewhere(&["charge-lnd", "-c", &rules]).await;
    let why = errors(&real);
    assert_eq!((real.status.code(), operator.fake.count(UPDATE)), (Some(1), 0));
    assert!(why.contains("--history") && why.contains("DEBAL_FEES_HISTORY"), "{why}");
    assert_eq!(why.lines().count(), 1, "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cron_run_prints_nothing_unless_something_changed_or_was_skipped() {
    let operator = Operator::new().await;
    std::fs::write(operator.path("small.macaroon"), operator.fake.admin_macaroon()).unwrap();
    let run = ["charge-lnd", "-c", "rules.conf"];
    let first = operator.run(&run).await;
    let name = "[alias-peer1|02d2730f107e6780fc6170ff137c38d44b1442493c4b786fa20c53138708dfadce]";
    assert!(text(&first).contains(name), "{first:?}");
    assert_eq!((first.status.code(), errors(&first)), (Some(0), String::new()));
    let second = operator.run(&run).await;
    assert_eq!((text(&second), errors(&second)), (String::new(), String::new()));
    // The skipped channels are reported in one line, however many there are.
    operator.rules("[default]\nstrategy = proportional\nmin_fee_ppm = 5\n");
    let skipping = operator.run(&run).await;
    let why = errors(&skipping);
    assert_eq!((text(&skipping), why.lines().count()), (String::new(), 1), "{why}");
    assert!(why.contains("800000x101x1, 800001x101x1, 800002x101x1 skipped"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_run_of_a_wrong_rule_file_can_be_rolled_back_at_once() {
    let operator = Operator::new().await;
    assert_eq!(operator.run(&["apply", "-c", "rules.conf"]).await.status.code(), Some(0));
    operator.rules("[default]\nstrategy = static\nbase_fee_msat = 0\nfee_ppm = 77700\n");
    assert_eq!(operator.run(&["apply", "-c", "rules.conf"]).await.status.code(), Some(0));
    let rate = || operator.fake.with(|node| node.policy(chan_id(1)).fee_rate_milli_msat);
    let preview = text(&operator.run(&["rollback", "--last-run"]).await);
    assert!(preview.contains("777 -> 77700") && preview.contains("3 to revert"), "{preview}");
    assert_eq!(rate(), 77_700);
    let done = operator.run(&["rollback", "--last-run", "--execute"]).await;
    assert_eq!((done.status.code(), rate()), (Some(0), 777), "{done:?}");
    // The reverted rule file is not applied again, but a changed one is.
    let again = operator.run(&["apply", "-c", "rules.conf"]).await;
    assert_eq!(rate(), 777, "{again:?}");
    let none = text(&operator.run(&["rollback", "--last-run"]).await);
    assert!(none.contains("nothing to revert"), "{none}");
    operator.rules("[default]\nstrategy = static\nbase_fee_msat = 0\nfee_ppm = 500\n");
    assert_eq!(operator.run(&["apply", "-c", "rules.conf"]).await.status.code(), Some(0));
    assert_eq!(rate(), 500);
    let (_, status) = operator.json(&["status", "--json"]).await;
    assert_eq!(status["changes_7d"][0]["new"]["fee_ppm"], 500);
}
