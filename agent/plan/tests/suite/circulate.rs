//! Tests `debal plan circulate` on the sample of the public graph.

use std::path::PathBuf;

use crate::command;
use debal_plan::solver::document::{Value, parse_json};

/// A sample of the public graph, with 12 nodes.
const SAMPLE_GRAPH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/ln-2026-02-03-0012.jsonl.gz");

fn found(words: &[&str]) -> Value {
    let (code, out, err) = command(&[&["circulate", SAMPLE_GRAPH, "--json"], words].concat());
    assert_eq!((code, err.as_str()), (0, ""), "{out}");
    parse_json(&out).unwrap()
}

fn exact(value: &Value, key: &str) -> i128 {
    value.get(key).and_then(Value::as_text).unwrap().parse().unwrap()
}

#[test]
fn every_kind_of_balances_is_solved_and_proven() {
    for balances in ["uniform", "bimodal", "half", "one-sided"] {
        for seed in ["1", "2", "3"] {
            let found = found(&["--balances", balances, "--seed", seed]);
            let optimum = exact(&found, "optimum_exact");
            assert_eq!(optimum, exact(&found, "bound_exact"), "{balances} {seed}");
            let value = exact(&found, "value_exact");
            assert_eq!(value + exact(&found, "loss_exact"), optimum);
            assert!(exact(&found, "cut_value_exact") <= value);
            assert_eq!(value == 0, balances == "half", "{balances} {seed}");
        }
    }
}

#[test]
fn a_cap_on_hops_is_kept_and_its_cost_is_stated() {
    let few = ["--balances", "bimodal", "--back-and-forth", "--min-amount", "1", "--max-hops"];
    let free = found(&[&few[..], &["12"]].concat());
    assert_eq!(exact(&free, "loss_exact"), 0);
    let capped = found(&[&few[..], &["3"]].concat());
    assert_eq!(exact(&capped, "optimum_exact"), exact(&free, "optimum_exact"));
    assert!(exact(&capped, "loss_exact") > 0);
    let cycles = capped.get("cycles").and_then(Value::as_list).unwrap();
    let hops = |cycle: &Value| cycle.get("hops").and_then(Value::as_list).unwrap().len();
    assert!(!cycles.is_empty() && cycles.iter().all(|cycle| (2..=3).contains(&hops(cycle))));
    let sum: i128 = cycles.iter().map(|cycle| exact(cycle, "value_exact")).sum();
    assert_eq!(sum, exact(&capped, "value_exact"));
}

#[test]
fn fees_of_every_cycle_net_to_zero() {
    let found = found(&["--balances", "uniform", "--lend-ppm", "200000"]);
    let cycles = found.get("cycles").and_then(Value::as_list).unwrap();
    let mut paid = 0;
    for cycle in cycles {
        let hops = cycle.get("hops").and_then(Value::as_list).unwrap();
        let fees: Vec<i128> = hops.iter().map(|hop| exact(hop, "payer_receives_msat")).collect();
        assert_eq!(fees.iter().sum::<i128>(), 0);
        paid += fees.iter().filter(|fee| **fee > 0).count();
    }
    assert!(paid > 0, "somebody lends");
}

#[test]
fn the_plan_depends_only_on_the_seed() {
    let plan = |seed| found(&["--seed", seed]).get("cycles").unwrap().to_string();
    assert_eq!(plan("5"), plan("5"));
    assert_ne!(plan("5"), plan("6"));
}

#[test]
fn balances_of_a_file_are_used_and_channels_without_one_left_out() {
    let graph = debal_plan::topology::load(&PathBuf::from(SAMPLE_GRAPH)).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("balances.txt");
    let known = &graph.channels[..20];
    let line = |channel: &debal_plan::topology::Channel| format!("{} {}\n", channel.id, 1_000);
    let text: String = known.iter().map(line).collect();
    std::fs::write(&file, format!("# all at the far end\n{text}")).unwrap();
    let name = file.display().to_string();
    let with_file = found(&["--balances", &name]);
    assert_eq!(with_file.get("channels"), Some(&Value::number(20)));
    assert_eq!(with_file.get("channels_in_graph"), Some(&Value::number(21)));
    for (wrong, words) in [
        ("1x2x3 5\n".to_owned(), "line 1: the graph has no such channel"),
        (format!("{} x\n", known[0].id), "invalid amount"),
        (format!("{} {}\n", known[0].id, u64::MAX), "more than the channel's capacity"),
        (format!("{0} 1\n{0} 1\n", known[0].id), "line 2: the channel is listed twice"),
    ] {
        std::fs::write(&file, wrong).unwrap();
        let (code, out, err) = command(&["circulate", SAMPLE_GRAPH, "--json", "--balances", &name]);
        assert_eq!(code, 3, "{out}");
        assert!(err.contains(words), "{err}");
        assert!(out.starts_with("{\"error\":{\"kind\":\"invalid_graph\""), "{out}");
    }
}

#[test]
fn the_table_fits_eighty_columns_and_names_its_units() {
    let (code, out, _) =
        command(&["circulate", SAMPLE_GRAPH, "--balances", "bimodal", "--max-hops", "4"]);
    assert_eq!(code, 0);
    assert!(out.lines().all(|line| line.chars().count() <= 80), "{out}");
    for words in ["12 nodes, 21 of 21 channels", "BTC", "msat", "seconds", "peak memory", "proven"]
    {
        assert!(out.contains(words), "{words}: {out}");
    }
}

#[test]
fn an_invalid_graph_is_rejected_with_its_file_name() {
    let (code, _, err) = command(&["circulate", "nowhere.jsonl.gz"]);
    assert_eq!(code, 3);
    assert!(err.contains("nowhere.jsonl.gz") && err.contains("cannot be read"), "{err}");
    let (code, _, err) = command(&["circulate", SAMPLE_GRAPH, "--max-hops", "1"]);
    assert_eq!(code, 2, "{err}");
}
