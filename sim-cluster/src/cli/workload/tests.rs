//! From a command line and a trace to the scheduled payments.

use super::*;
use crate::cli::invocation::{Invocation, parse};

/// The nodes get the positions 7 = 0, ada = 1 and bo = 2.
const NETWORK: &str = "node1,node2,capacity_sat\nada,bo,4000000\nbo,7,4000000\n7,ada,4000000";

#[derive(Debug, Default, PartialEq)]
struct Outcome {
    payments: Vec<Payment>,
    duration_ms: u64,
    /// The warnings, and any error.
    messages: String,
}

impl Outcome {
    fn times_ms(&self) -> Vec<u64> {
        self.payments.iter().map(|payment| payment.at_ms).collect()
    }

    #[track_caller]
    fn assert_says(&self, text: &str) {
        assert!(self.messages.contains(text), "{}", self.messages);
    }
}

fn schedule(line: &str, text: &str) -> Outcome {
    let directory = tempfile::tempdir().unwrap();
    let mut words: Vec<_> = format!("sim-cluster {line}").split(' ').map(Into::into).collect();
    for (option, content) in [("--topology", NETWORK), ("--trace", text)] {
        let path = directory.path().join(option);
        std::fs::write(&path, content).unwrap();
        words.extend([option.into(), path.into_os_string()]);
    }
    let Invocation::Group(command) = parse(words).unwrap() else { panic!("{line}") };

    let graph = debal_plan::topology::load(command.run.network.topology.as_ref().unwrap()).unwrap();
    let mut messages = String::new();
    let builder = WorkloadBuilder::new(&command.run, command.run.workload, &graph);
    if let Err(error) = builder.build(|warning| messages += &warning) {
        return Outcome { messages: format!("{messages}{error}"), ..Outcome::default() };
    }
    let plan = command.prepare().unwrap().plan;
    Outcome { payments: plan.payments, duration_ms: plan.duration_ms, messages }
}

#[test]
fn a_trace_is_replayed_as_written_however_it_was_saved() {
    let payments = vec![
        Payment { at_ms: 0, from: 1, to: 0, amount_msat: 1_500_000 },
        Payment { at_ms: 2_500, from: 2, to: 1, amount_msat: 3_000_000_000 },
    ];
    let expected = Outcome { payments, duration_ms: 3_500, messages: String::new() };
    for text in [
        "time_s,sender,recipient,amount_sat\n0,ada,7,1500\n2.5,bo,ada,3000000",
        "\u{feff}May;;\r\nTo;From;Amount (sat);Time (s)\r\n;;sat;s\r\n7;ADA;1 500;0\r\n\
         ;;;\r\n Ada ;bo;3.000.000;2,5",
        ",from,to,sat\n0 days 00:00:00,ada,7,1500\n0 days 00:00:02.500000,bo,ada,3000000",
        "id,sender_id,receiver_id,amount,start_time\n0,ada,7,1500000,0\n1,bo,ada,3000000000,2500",
        "source,destination,amount_msat,dispatch_time\n\
         ada,7.0,1.5E+06,1780000000000\nbo,ada,3e9,1780000002500",
        "timestamp,src,dst,btc\n2026-02-28 23:59:59,ada,7,0.000015\n\
         2026-03-01T01:00:01.5+01:00,bo,ada,0.03",
        "date,time,memo,payer,payee,sats\n2026/02/28,23:59:59,\"a,\nb\",ada,7,\"1,500\"\n\
         2026/03/01,00:00:01.5,#2,bo,ada,3M",
    ] {
        assert_eq!(schedule("run", text), expected, "{text}");
    }
}

#[test]
fn rows_without_times_are_evenly_spaced_and_set_the_duration() {
    let text = format!("source,target,amount_SAT\n{}", "ada,bo,5\n".repeat(3));
    for line in ["run --payments-per-second 2", "up --payments-per-second 1 --trace-speed 2"] {
        let outcome = schedule(line, &text);
        assert_eq!((outcome.times_ms(), outcome.duration_ms), (vec![0, 500, 1_000], 1_500));
    }

    let cut = schedule("run --payments-per-second 2 --duration 1 --load 3", &text);
    assert_eq!((cut.times_ms(), cut.payments[0].amount_msat), (vec![0, 500], 15_000));
    cut.assert_says("1 row (line 4): skipped, because --duration");
}

#[test]
fn an_unknown_node_leaves_only_the_amounts_unless_a_mode_is_given() {
    let text = "sender,receiver,amount_sat\nada,bo,5\nada,1,6\neve,bo,7";
    let amounts_only = schedule("run", "amount_sat\n5\n6\n7");

    let automatic = schedule("run", text);
    assert_eq!(automatic.payments, amounts_only.payments);
    automatic.assert_says("line 3, column receiver: \"1\" is not a node");

    let replayed = schedule("run --trace-mode replay", text);
    assert_eq!(replayed.payments, [Payment { at_ms: 0, from: 1, to: 2, amount_msat: 5_000 }]);
    replayed.assert_says("2 rows (first: line 3): skipped, because an end");

    let known = text.replace("eve", "7").replace('1', "7");
    assert_eq!(schedule("run --trace-mode amounts", &known), amounts_only);
}

#[test]
fn a_trace_that_cannot_be_replayed_leaves_its_amounts_and_the_cause() {
    let amounts_only = schedule("run", "amount_sat\n5\n6");
    for (columns, rows, cause) in [
        ("date", "ada,bo,5,2026-01-01\nbo,ada,6,2026-02-01", "the trace lasts 745 hours"),
        ("date", "ada,bo,5,01/31/2026\nbo,ada,6,02/01/2026", "\"01/31/2026\" is not a time"),
        ("time", "ada,bo,5,1\nbo,ada,6,", "line 3, column time"),
        ("memo", "ada,ada,5\nbo,bo,6", "no payment is left"),
        ("memo,time_s", "ada,bo,5,table, 7,1\nbo,ada,6,tea,2", "the row has 6 cells"),
    ] {
        let outcome = schedule("run", &format!("from,to,amount_sat,{columns}\n{rows}"));
        assert_eq!(outcome.payments, amounts_only.payments, "{rows}");
        assert_eq!(outcome.duration_ms, amounts_only.duration_ms, "{rows}");
        outcome.assert_says(cause);
        outcome.assert_says("Only the amounts are used");
        assert!(!outcome.messages.contains("skipped"), "{}", outcome.messages);
    }
}

#[test]
fn a_fault_in_a_last_remark_does_not_prevent_a_replay() {
    let rows = "1,ada,bo,5,2 teas, cake\n2,bo,ada,6,\"large";
    let outcome = schedule("run", &format!("time_s,from,to,amount_sat,memo\n{rows}"));
    assert_eq!(outcome.times_ms(), [1_000, 2_000]);
    outcome.assert_says("line 2): the extra cells are ignored");
    outcome.assert_says("line 3): an unclosed quote");
}

#[test]
fn a_working_day_is_replayed_with_a_warning_about_its_length() {
    let text = "time_s,from,to,amount_sat\n0,ada,bo,5\n36000,bo,ada,6";
    let outcome = schedule("run", text);
    assert_eq!(outcome.times_ms(), [0, 36_000_000]);
    outcome.assert_says("takes 10.0 hours in each arm");
    assert_eq!(schedule("run --trace-mode replay", text).messages, "");
}

#[test]
fn every_skipped_or_changed_row_is_counted() {
    let rows = "9,ada,bo,5\n2,ada,bo,1.500\n3,bo,bo,5\n4,ada,bo,0\n#5,ada,bo,5\nTotal,,,16";
    let replayed = schedule("run", &format!("time,from,to,amount_sat\n{rows}"));
    assert_eq!(replayed.times_ms(), [2_000, 9_000]);
    for reason in [
        "line 2): the time has no unit",
        "line 3): sent before an earlier row",
        "line 3): a point before three digits",
        "line 4): skipped, because the sender is the recipient",
        "line 5): skipped, because the amount is 0",
        "line 6): skipped as a comment",
        "line 7): skipped as a total",
    ] {
        replayed.assert_says(reason);
    }

    let drawn = schedule("run", &format!("amount_sat\n2000001\n0.5\n{}", "7.5\n".repeat(900)));
    drawn.assert_says("1 row (line 2): skipped, because the amount exceeds half");
    drawn.assert_says("1 row (line 3): skipped, because the amount is below");
    drawn.assert_says("900 rows (first: line 4): the amount is rounded down");
    drawn.assert_says(&format!("after {} of 900 amounts", drawn.payments.len()));
}

#[test]
fn a_trace_that_cannot_be_replayed_names_the_column_or_option() {
    for (text, message) in [
        ("from,to,amount\nada,bo,5", "the column amount has no unit; name it amount_sat"),
        ("from,sat\nada,5", "needs the columns sender and recipient"),
        ("from;to;sat\nada;bo;1.500", "may be 1500 or a fraction"),
        ("from,to,sat,date\nada,bo,5,01/02/2026", "line 2, column date"),
        ("from,to,sat,date\nada,bo,5,2026-01-01\nada,bo,5,2026-02-01", "--trace-speed"),
        ("from,to,sat\nada,bo,1e30", "21 million"),
        ("from,to,sat\nada,eve,5", "no payment is left"),
    ] {
        let outcome = schedule("run --trace-mode replay", text);
        assert_eq!(outcome.payments, []);
        outcome.assert_says(message);
    }
}

#[test]
fn a_replay_names_the_columns_and_options_that_it_does_not_use() {
    let trace = "time_s,sender,recipient,amount_sat,fee_limit\n0,ada,7,1500,3";
    let outcome = schedule("run --dag-share 0.2 --payments-per-second 3", trace);
    outcome.assert_says("ignored columns: fee_limit");
    outcome.assert_says("--dag-share have no effect");
    outcome.assert_says("--payments-per-second has no effect");
}
