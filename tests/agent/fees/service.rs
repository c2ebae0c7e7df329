//! Runs `debal fees daemon` as a service: signals, reloads, metrics, failed forwards and the
//! systemd unit. Also tests `replay`, which reads the daemon's history.

use crate::common::{assert_fits_80_columns, now_s};
use crate::fees::support::{LIMIT, Operator, UPDATE};
use clap::Parser;
use debal_fees::learn::DAY_S;
use debal_fees::learn::market::{Kind, Market};
use debal_fees::learn::span::Forward;
use debal_fees_manager::cli::{Args, Command};
use debal_fees_manager::history::{FeeHistory, ForwardRow, Policy, SampleRow};
use debal_test_support::wait_for;
use debal_tests::lnd_fake::proto::routerrpc::{
    FailureDetail, HtlcEvent, HtlcInfo, LinkFailEvent, htlc_event,
};
use debal_tests::lnd_fake::{Fault, Interface, ListenerState, chan_id};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// A running daemon and the lines of its standard error.
struct Daemon {
    child: Child,
    log: Receiver<String>,
}

impl Daemon {
    fn start(operator: &Operator, more: &[&str]) -> Self {
        let words = ["daemon", "-c", "rules.conf", "--watch", "--interval", "60"];
        let mut command = operator.command(&[&words, more].concat());
        let mut child = command.stderr(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let (sender, log) = channel();
        std::thread::spawn(move || {
            lines.map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Self { child, log }
    }

    /// Returns the next line of the log that contains `words`.
    fn wait_for_line(&self, words: &str) -> String {
        let mut before = Vec::new();
        loop {
            let line = self.log.recv_timeout(LIMIT);
            let line = line.unwrap_or_else(|_| panic!("never logged '{words}': {before:?}"));
            if line.contains(words) {
                return line;
            }
            before.push(line);
        }
    }

    fn signal(&self, name: &str) {
        let id = self.child.id().to_string();
        let mut kill = debal_test_support::command("kill", &std::env::temp_dir());
        assert!(kill.args(["-s", name, &id]).status().unwrap().success());
    }

    /// Waits for the daemon to exit, and returns its exit code and standard output.
    fn wait_for_exit(mut self) -> (Option<i32>, String) {
        let code = self.child.wait().unwrap().code();
        (code, std::io::read_to_string(self.child.stdout.take().unwrap()).unwrap())
    }
}

fn scrape(address: &str, request: &str) -> String {
    let mut stream = std::net::TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    std::io::read_to_string(stream).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn sighup_reloads_the_rules_and_an_invalid_file_keeps_the_old_ones() {
    let operator = Operator::new().await;
    let daemon = Daemon::start(&operator, &[]);
    daemon.wait_for_line("3 channels, 3 changed");
    operator.rules("[default]\nstrategy = static\nfee_ppm 1\n");
    daemon.signal("HUP");
    let kept = daemon.wait_for_line("keeping the previous rules");
    assert!(kept.contains("rules.conf:3"), "{kept}");
    daemon.wait_for_line("3 channels");
    operator.rules("[default]\nstrategy = static\nfee_ppm = 800\n");
    daemon.signal("HUP");
    daemon.wait_for_line("loaded the rules from rules.conf");
    // The daemon defers these updates, because the channels changed a moment ago.
    daemon.wait_for_line("3 channels, 3 deferred");
    daemon.signal("INT");
    assert_eq!(daemon.wait_for_exit(), (Some(0), "stopped\n".to_owned()));
    let status = operator.run("status").out;
    assert!(status.contains("500 -> 777") && status.contains("open changes  0"), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_finishes_the_current_update_and_starts_no_other() {
    let operator = Operator::new().await;
    operator.fake.fail(UPDATE, 2, Fault::Slow(Duration::from_secs(4)));
    let daemon = Daemon::start(&operator, &[]);
    wait_for("the update", LIMIT, || operator.fake.count(UPDATE) >= 2);
    daemon.signal("TERM");
    let line = daemon.wait_for_line("3 channels");
    assert!(line.contains("2 changed, 1 not processed"), "{line}");
    assert_eq!(daemon.wait_for_exit(), (Some(0), "stopped\n".to_owned()));
    assert_eq!(operator.fake.count(UPDATE), 2);
    let (_, status) = operator.json("status --json");
    assert_eq!(status["open_changes"], serde_json::json!([]));
    let next = operator.run("apply -c rules.conf").out;
    assert!(next.ends_with("3 channels, 1 changed\n"), "{next}");
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_count_what_happened_and_show_no_secret() {
    let operator = Operator::new().await;
    let daemon = Daemon::start(&operator, &["--metrics", "0"]);
    let log = daemon.wait_for_line("metrics at");
    let address = log.split("http://").nth(1).unwrap().trim_end_matches("/metrics").to_owned();
    assert!(address.starts_with("127.0.0.1:"), "loopback unless told otherwise: {log}");
    daemon.wait_for_line("3 channels, 3 changed");
    let text = scrape(&address, "GET /metrics HTTP/1.1\r\n\r\n");
    for line in [
        "debal_fees_decisions_total 3",
        "debal_fees_changes_total{origin=\"rules\"} 3",
        "debal_fees_changes_total{origin=\"learning\"} 0",
        "debal_fees_refusals_total 0",
        "debal_fees_rollbacks_total 0",
        "debal_fees_budget_left 3",
        "debal_fees_node_reachable 1",
        "debal_fees_passes_total{end=\"done\"} 1",
    ] {
        assert!(text.contains(&format!("\n{line}\n")), "{line} is not in {text}");
    }
    assert!(text.contains("debal_fees_last_pass_age_seconds"), "{text}");
    let names = [chan_id(0).to_string(), "800000x".to_owned(), "02d27".to_owned()];
    assert!(names.iter().all(|name| !text.contains(name)), "{text}");
    assert!(scrape(&address, "GET / HTTP/1.1\r\n\r\n").starts_with("HTTP/1.1 404"));
    // The metrics show that the node is unreachable.
    operator.fake.set_listener(Interface::Grpc, ListenerState::Refuse);
    daemon.signal("HUP");
    daemon.wait_for_line("pass failed");
    let text = scrape(&address, "GET /metrics HTTP/1.1\r\n\r\n");
    assert!(text.contains("\ndebal_fees_node_reachable 0\n"), "{text}");
    daemon.signal("TERM");
    assert_eq!(daemon.wait_for_exit().0, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_forwards_are_recorded_despite_a_lost_connection_and_a_kill() {
    let operator = Operator::new().await;
    let failure = |htlc_in: u64| {
        let info = HtlcInfo { incoming_amt_msat: 9, outgoing_amt_msat: 8, ..Default::default() };
        let failed = LinkFailEvent {
            info: Some(info),
            failure_detail: FailureDetail::InsufficientBalance.into(),
            ..Default::default()
        };
        HtlcEvent {
            incoming_channel_id: chan_id(0),
            outgoing_channel_id: chan_id(1),
            incoming_htlc_id: htlc_in,
            outgoing_htlc_id: 0,
            timestamp_ns: now_s() * 1_000_000_000 + htlc_in,
            event_type: htlc_event::EventType::Forward.into(),
            event: Some(htlc_event::Event::LinkFailEvent(failed)),
        }
    };
    operator.fake.with(|node| node.htlc_events = vec![failure(1), failure(2)]);
    operator.fake.fail("/routerrpc.Router/SubscribeHtlcEvents", 1, Fault::CutStream(2));
    let daemon = Daemon::start(&operator, &[]);
    daemon.wait_for_line("subscribed to failed forwards; the node");
    daemon.wait_for_line("retrying in 1 s");
    daemon.wait_for_line("resubscribed to failed forwards");
    let failed = || operator.json("status --json").1["failed"].clone();
    wait_for("two failures", LIMIT, || failed()["forwards_7d"] == 2);
    operator.fake.emit(failure(3));
    wait_for("the third failure", LIMIT, || failed()["forwards_7d"] == 3);
    daemon.signal("KILL");
    assert_eq!(daemon.wait_for_exit().0, None);
    let daemon = Daemon::start(&operator, &[]);
    let log = daemon.wait_for_line("resubscribed to failed forwards");
    assert!(log.contains("are lost") || log.contains("nothing was missed"), "{log}");
    daemon.signal("TERM");
    assert_eq!(daemon.wait_for_exit().0, Some(0));
    assert_eq!(failed()["forwards_7d"], 3, "told again, counted once");
}

/// The words of the unit's command line, as systemd would split them.
fn unit_words() -> Vec<String> {
    let unit = include_str!("../../../packaging/debal-fees.service");
    let line = unit.lines().find_map(|line| line.strip_prefix("ExecStart=")).unwrap();
    line.split_whitespace().map(str::to_owned).collect()
}

#[test]
fn the_systemd_units_command_line_is_valid() {
    let words = unit_words();
    assert_eq!(words[..2], ["debal", "fees"]);
    let args = Args::try_parse_from(
        std::iter::once("debal fees".to_owned()).chain(words[2..].iter().cloned()),
    );
    let args = args.unwrap();
    let Command::Daemon { access, watch, metrics, .. } = args.command else { panic!("{words:?}") };
    assert!(watch && metrics.is_some());
    assert!(access.history_file.history.starts_with("${STATE_DIRECTORY}"));
    assert!(access.node.macaroon_path.unwrap().starts_with("${CREDENTIALS_DIRECTORY}"));
    // A reload must read the original file, and not a copy made at the start.
    assert!(args.common.config.unwrap().starts_with("/etc/debal-fees"));
}

#[test]
fn flags_are_understood_as_lnflow_users_type_them() {
    let typed = "debal fees apply --lnd-grpc-host h:1 --lnd-rest-url h:2 --lnd-dir d -c rules.conf";
    let args = Args::try_parse_from(typed.split(' ').skip(1)).unwrap();
    let Command::Apply { access, .. } = args.command else { panic!() };
    assert_eq!(
        (access.node.grpc.as_deref(), access.node.rest.as_deref()),
        (Some("h:1"), Some("h:2"))
    );
    assert_eq!(access.node.lnddir.unwrap(), std::path::Path::new("d"));
}

#[test]
fn the_systemd_unit_drops_unneeded_privileges() {
    let unit = include_str!("../../../packaging/debal-fees.service");
    for line in [
        "NoNewPrivileges=yes",
        "ProtectSystem=strict",
        "DynamicUser=yes",
        "StateDirectory=debal-fees",
        "CapabilityBoundingSet=",
        "MemoryDenyWriteExecute=yes",
        "ExecReload=/bin/kill -HUP $MAINPID",
    ] {
        assert!(unit.lines().any(|found| found == line), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_warns_when_it_has_too_little_history() {
    let operator = Operator::new().await;
    let none = operator.run("replay");
    assert_eq!(none.code, 1);
    operator.run("apply -c rules.conf");
    let thin = operator.run("replay");
    assert_eq!(thin.code, 0, "{thin:?}");
    let thin = thin.out;
    assert!(thin.contains("warning: ") || thin.contains("Nothing to compare"), "{thin}");
    assert_fits_80_columns(&thin);
}

/// Records sixty days of history for one channel, whose rate cycles through 100, 200 and 400 ppm
/// for five days each.
fn record_sixty_days(operator: &Operator) {
    let start_s = now_s() as i64 - 60 * DAY_S;
    let mut history = FeeHistory::open(&operator.path("debal-fees.db")).unwrap();
    let policy = |fee_ppm| Policy { fee_ppm, ..Policy::default() };
    history.store_first_policies(start_s, &[(chan_id(0), policy(100))]).unwrap();
    let fee_at = |day: i64| [100, 200, 400][(day / 5 % 3) as usize];
    let market = Market::draw(Kind::Elastic, 60, 4);
    market.play(100, |view| {
        let day = view.now_s / DAY_S;
        let at_s = start_s + view.now_s;
        let sent = view.forwards.iter().zip(0i64..).filter(|(f, _)| f.at_s / DAY_S == day - 1);
        let row = |(forward, number): (&Forward, i64)| ForwardRow {
            timestamp_ns: (start_s + forward.at_s) * 1_000_000_000 + number,
            channel_in: 7,
            channel_out: chan_id(0),
            in_msat: (forward.amount_msat + forward.fee_msat) as i64,
            out_msat: forward.amount_msat as i64,
            fee_msat: forward.fee_msat as i64,
        };
        let back = view.incoming.iter().zip(0i64..).filter(|(f, _)| f.0 / DAY_S == day - 1);
        let back = back.map(|((at_s, msat), number)| ForwardRow {
            timestamp_ns: (start_s + at_s) * 1_000_000_000 + number,
            channel_in: chan_id(0),
            channel_out: 7,
            in_msat: *msat as i64,
            out_msat: *msat as i64,
            fee_msat: 0,
        });
        history.add_forwards(&sent.map(row).chain(back).collect::<Vec<_>>()).unwrap();
        let outbound_msat = (view.ratio * view.capacity_msat as f64) as i64;
        let capacity_msat = view.capacity_msat as i64;
        let inbound_msat = capacity_msat - outbound_msat;
        let channel = chan_id(0);
        let sample =
            SampleRow { channel, at_s, capacity_msat, outbound_msat, inbound_msat, active: true };
        history.add_samples(&[sample]).unwrap();
        let old = policy(fee_at(day - 1));
        let new = policy(fee_at(day));
        if old != new && day < 60 {
            history.record_foreign_change(channel, at_s, (old, new), "digest").unwrap();
        }
        fee_at(day) as u32
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_of_a_recorded_past_prefers_what_earned_more_and_reads_only() {
    let operator = Operator::new().await;
    record_sixty_days(&operator);
    let estimates = |value: &serde_json::Value| -> BTreeMap<String, i64> {
        let rows = value["estimates"].as_array().unwrap();
        let of = |row: &serde_json::Value| {
            let [low, high] = [0, 1].map(|at| row["interval_sat_per_day"][at].as_i64().unwrap());
            let mean = row["mean_sat_per_day"].as_i64().unwrap();
            assert!(low <= mean && mean <= high, "{row}");
            (row["fees"].as_str().unwrap().to_owned(), mean)
        };
        rows.iter().map(of).collect()
    };
    let (code, first) = operator.json("replay --json");
    assert_eq!(
        (code, &first["channels"], &first["channels_with_one_fee"]),
        (0, &1.into(), &0.into())
    );
    let found = estimates(&first);
    let best_fixed = found.iter().filter(|(name, _)| name.starts_with("fixed"));
    let best_fixed = best_fixed.map(|(_, mean)| *mean).max().unwrap();
    assert!(found["learned"] * 100 >= best_fixed * 98, "{found:?}");
    assert!(found["fixed 200"] > found["fixed 1600"], "{found:?}");
    // Once a node has been seen, the replay includes the rules, whose limits bound the learned
    // rate.
    let rules = ["replay", "-c", "rules.conf", "--json"];
    assert_eq!(operator.run(&rules).code, 1, "no node was seen yet");
    operator.rules("[default]\nstrategy = ignore\n");
    let seen = operator.run("apply -c rules.conf");
    assert_eq!((seen.code, operator.fake.count(UPDATE)), (0, 0));
    operator.rules(
        "[default]\nstrategy = static\nfee_ppm = 200\nlearning_enabled = true\n\
         min_fee_ppm = 1500\nmax_fee_ppm = 1600\n",
    );
    let (_, ruled) = operator.json(&rules);
    let ruled = estimates(&ruled);
    assert!((ruled["rules"] - ruled["fixed 200"]).abs() <= 1, "{ruled:?}");
    assert!(ruled["learned"] < ruled["fixed 200"], "bound to 1500 ppm and more: {ruled:?}");
    let shown = operator.run("replay -c rules.conf").out;
    println!("{shown}");
    assert_fits_80_columns(&shown);
    assert!(shown.contains("Nothing was applied"), "{shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn test_channel_and_replay_use_the_learner_that_sets_fees() {
    let operator = Operator::new().await;
    record_sixty_days(&operator);
    let rules = debal_fees::learned::RULE_FILE;
    let mut replayed = Vec::new();
    for start in ["my_rates", "market_rates"] {
        operator.rules(&rules.replace("my_rates", start));
        let channel = chan_id(0).to_string();
        let (_, tested) = operator.json(&["test-channel", &channel, "-c", "rules.conf", "--json"]);
        let (_, dry_run) = operator.json("apply --dry-run -c rules.conf --json");
        let planned = &dry_run["channels"][0];
        assert_eq!(planned["learned"], true, "{planned}");
        assert_eq!(tested["explanation"]["notes"], planned["notes"]);
        assert_eq!(tested["result"]["target"]["fee_ppm"], planned["new"]["fee_ppm"]);

        operator.run("apply -c rules.conf");
        let (_, replay) = operator.json("replay -c rules.conf --json");
        let learned = replay["estimates"].as_array().unwrap().last().unwrap();
        assert_eq!(learned["fees"], "learned");
        replayed.push(learned["mean_sat_per_day"].as_i64().unwrap());
    }
    assert_ne!(replayed[0], replayed[1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_keeps_the_operators_start_beside_a_market_start() {
    let operator = Operator::new().await;
    let apply = |start: &str| {
        operator.rules(&debal_fees::learned::RULE_FILE.replace("my_rates", start));
        operator.run("apply -c rules.conf");
        FeeHistory::open(&operator.path("debal-fees.db")).unwrap().learning_starts().unwrap()
            [&chan_id(0)]
    };
    let mine = apply("my_rates");
    let market = apply("market_rates");
    assert!(mine.market.is_none() && market.market.is_some());
    assert_eq!(apply("market_rates"), market);
    assert_eq!(apply("my_rates"), mine);
}
