//! Runs `debal fees` as cron and systemd do. The working directory may be read-only, and cron sends
//! mail whenever a command prints something.

use crate::fees::support::{Finished, Operator, UPDATE};
use debal_tests::lnd_fake::chan_id;

#[tokio::test(flavor = "multi_thread")]
async fn read_only_commands_need_no_writable_directory_and_apply_asks_for_one() {
    let operator = Operator::new().await;
    let rules = operator.path("rules.conf").display().to_string();
    let elsewhere = |words: &[&str]| {
        let mut command = operator.command(words);
        // Not even root can create a file there.
        command.current_dir("/proc");
        Finished::run(&mut command)
    };
    let dry = elsewhere(&["charge-lnd", "-c", &rules, "--dry-run"]);
    assert_eq!((dry.code, dry.out.contains("500 -> 777")), (0, true), "{dry:?}");
    let one = elsewhere(&["test-channel", "800000x101x1", "-c", &rules]);
    assert_eq!((one.code, one.out.contains("[default]")), (0, true), "{one:?}");
    let state = elsewhere(&["snapshot"]);
    assert_eq!((state.code, state.out.contains("channels")), (0, true));
    let real = elsewhere(&["charge-lnd", "-c", &rules]);
    let why = real.err;
    assert_eq!((real.code, operator.fake.count(UPDATE)), (1, 0));
    assert!(why.contains("--history") && why.contains("DEBAL_FEES_HISTORY"), "{why}");
    assert_eq!(why.lines().count(), 1, "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cron_run_prints_nothing_unless_something_changed_or_was_skipped() {
    let operator = Operator::new().await;
    std::fs::write(operator.path("small.macaroon"), operator.fake.admin_macaroon()).unwrap();
    let run = ["charge-lnd", "-c", "rules.conf"];
    let first = operator.run(&run);
    let name = "[alias-peer1|02d2730f107e6780fc6170ff137c38d44b1442493c4b786fa20c53138708dfadce]";
    assert!(first.out.contains(name), "{first:?}");
    assert_eq!((first.code, first.err), (0, String::new()));
    let second = operator.run(&run);
    assert_eq!((second.out, second.err), (String::new(), String::new()));
    // The skipped channels are reported in one line, however many there are.
    operator.rules("[default]\nstrategy = proportional\nmin_fee_ppm = 5\n");
    let skipping = operator.run(&run);
    let why = skipping.err;
    assert_eq!((skipping.out, why.lines().count()), (String::new(), 1), "{why}");
    assert!(why.contains("800000x101x1, 800001x101x1, 800002x101x1 skipped"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_run_of_a_wrong_rule_file_can_be_rolled_back_at_once() {
    let operator = Operator::new().await;
    assert_eq!(operator.run("apply -c rules.conf").code, 0);
    operator.rules("[default]\nstrategy = static\nbase_fee_msat = 0\nfee_ppm = 77700\n");
    assert_eq!(operator.run("apply -c rules.conf").code, 0);
    let rate = || operator.fake.with(|node| node.policy(chan_id(1)).fee_rate_milli_msat);
    let preview = operator.run("rollback --last-run").out;
    assert!(preview.contains("777 -> 77700") && preview.contains("3 to revert"), "{preview}");
    assert_eq!(rate(), 77_700);
    let done = operator.run("rollback --last-run --execute");
    assert_eq!((done.code, rate()), (0, 777), "{done:?}");
    // The reverted rule file is not applied again, but a changed one is.
    let again = operator.run("apply -c rules.conf");
    assert_eq!(rate(), 777, "{again:?}");
    let none = operator.run("rollback --last-run").out;
    assert!(none.contains("nothing to revert"), "{none}");
    operator.rules("[default]\nstrategy = static\nbase_fee_msat = 0\nfee_ppm = 500\n");
    assert_eq!(operator.run("apply -c rules.conf").code, 0);
    assert_eq!(rate(), 500);
    let (_, status) = operator.json("status --json");
    assert_eq!(status["changes_7d"][0]["new"]["fee_ppm"], 500);
}
