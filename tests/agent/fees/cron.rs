//! Commands as cron and systemd run them: from a directory where nobody can write, and read only if
//! something was printed.
//!
//! It must never reach around the command line: files, flags, exit codes and what is printed.

use crate::fees::support::{Operator, text};
use debal_tests::lnd_fake::chan_id;
use std::process::Output;

const UPDATE: &str = "/lnrpc.Lightning/UpdateChannelPolicy";

fn errors(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn questions_need_no_place_to_write_and_a_real_run_says_where_to_name_one() {
    let operator = Operator::new().await;
    let rules = operator.path("rules.conf").display().to_string();
    let elsewhere = async |words: &[&str]| {
        let mut command = operator.command(words);
        // Not even root can make a file there.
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
async fn cron_gets_mail_when_something_changed_and_else_none() {
    let operator = Operator::new().await;
    std::fs::write(operator.path("small.macaroon"), operator.fake.admin_macaroon()).unwrap();
    let run = ["charge-lnd", "-c", "rules.conf"];
    let first = operator.run(&run).await;
    let name = "[alias-peer1|02d2730f107e6780fc6170ff137c38d44b1442493c4b786fa20c53138708dfadce]";
    assert!(text(&first).contains(name), "{first:?}");
    assert_eq!((first.status.code(), errors(&first)), (Some(0), String::new()));
    let second = operator.run(&run).await;
    assert_eq!((text(&second), errors(&second)), (String::new(), String::new()));
    // What is passed over is said once, whatever the number of channels.
    operator.rules("[default]\nstrategy = proportional\nmin_fee_ppm = 5\n");
    let odd = operator.run(&run).await;
    let why = errors(&odd);
    assert_eq!((text(&odd), why.lines().count()), (String::new(), 1), "{why}");
    assert!(why.contains("800000x101x1, 800001x101x1, 800002x101x1 skipped"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_rule_file_is_taken_back_at_once() {
    let operator = Operator::new().await;
    assert_eq!(operator.run(&["apply", "-c", "rules.conf"]).await.status.code(), Some(0));
    operator.rules("[default]\nstrategy = static\nbase_fee_msat = 0\nfee_ppm = 77700\n");
    assert_eq!(operator.run(&["apply", "-c", "rules.conf"]).await.status.code(), Some(0));
    let rate = || operator.fake.with(|node| node.policy(chan_id(1)).fee_rate_milli_msat);
    let asked = text(&operator.run(&["rollback", "--last-run"]).await);
    assert!(asked.contains("777 -> 77700") && asked.contains("3 to revert"), "{asked}");
    assert_eq!(rate(), 77_700);
    let done = operator.run(&["rollback", "--last-run", "--execute"]).await;
    assert_eq!((done.status.code(), rate()), (Some(0), 777), "{done:?}");
    // The same file does not do it again; another one may.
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
