//! Tests graphs, balances and problems in the forms in which people save them. Each gives either
//! the right result or an error with its cause.

use crate::command;
use debal_plan::solver::document::{Value, parse_json};

/// A temporary directory for input files.
struct Files(tempfile::TempDir);

impl Files {
    fn new() -> Files {
        Files(tempfile::tempdir().unwrap())
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> String {
        let path = self.0.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        path.display().to_string()
    }
}

fn key(node: u64) -> String {
    format!("02{node:064x}")
}

/// A channel as lnd prints it. Both ends charge 1,000 msat and 100 ppm, and `extra` is added to the
/// second end's policy.
fn edge(block: u64, ends: [u64; 2], capacity: u64, ppm: u32, extra: &str) -> String {
    let policy = |extra: &str| {
        format!(
            r#"{{"time_lock_delta":40,"min_htlc":"1000","fee_base_msat":"1000",
            "fee_rate_milli_msat":"{ppm}","disabled":false,"max_htlc_msat":"990000000"{extra}}}"#
        )
    };
    format!(
        r#"{{"channel_id":"{}","node1_pub":"{}","node2_pub":"{}","capacity":"{capacity}",
        "node1_policy":{},"node2_policy":{}}}"#,
        (block << 40) | (1 << 16),
        key(ends[0]),
        key(ends[1]),
        policy(""),
        policy(extra)
    )
}

fn graph(names: &[&str], edges: &[String]) -> String {
    let node = |(number, name): (u64, &&str)| {
        format!(r#"{{"pub_key":"{}","alias":"{name}"}}"#, key(number))
    };
    let nodes: Vec<String> = (1..).zip(names).map(node).collect();
    format!(r#"{{"nodes":[{}],"edges":[{}]}}"#, nodes.join(","), edges.join(","))
}

/// The fees and nodes of the paths from Alice to Dave, and the command's notes.
fn paths(file: &str, more: &[&str]) -> (Vec<(String, usize)>, String) {
    let ends = ["paths", file, "--from", "Alice", "--to", "Dave", "--amount-msat", "100000000"];
    let (code, out, err) = command(&[&ends[..], &["--json"], more].concat());
    assert_eq!(code, 0, "{err}");
    let found = parse_json(&out).unwrap();
    let path = |path: &Value| {
        let fee = path.get("fee_msat").and_then(Value::as_text).unwrap().to_owned();
        let hops = path.get("hops").and_then(Value::as_list).unwrap();
        let middle = hops[0].get("to").unwrap().to_string().parse().unwrap();
        (fee, middle)
    };
    (found.get("paths").and_then(Value::as_list).unwrap().iter().map(path).collect(), err)
}

const FOUR: [&str; 4] = ["Alice", "Bob", "Carol", "Dave"];

#[test]
fn inbound_fees_decide_which_path_is_cheapest() {
    let files = Files::new();
    for (bobs, ppm, wanted) in
        [(500, -400, [("10979", 1), ("21000", 2)]), (100, 400, [("21000", 2), ("51004", 1)])]
    {
        let inbound = format!(r#","inbound_fee_base_msat":0,"inbound_fee_rate_milli_msat":{ppm}"#);
        let edges = [
            edge(1, [1, 2], 1_000_000, 0, &inbound),
            edge(2, [2, 4], 1_000_000, bobs, ""),
            edge(3, [1, 3], 1_000_000, 0, ""),
            edge(4, [3, 4], 1_000_000, 200, ""),
        ];
        let file = files.write("graph.json", graph(&FOUR, &edges));
        let wanted = wanted.map(|(fee, node)| (fee.to_owned(), node));
        assert_eq!(paths(&file, &[]), (wanted.to_vec(), String::new()), "{ppm}");
        assert_eq!(paths(&file, &["--front"]).0[0], wanted[0], "{ppm}");
    }
}

#[test]
fn unknown_capacities_are_reported_and_the_path_is_found() {
    let files = Files::new();
    let edges = [edge(1, [1, 3], 0, 100, ""), edge(2, [3, 4], 0, 100, "")];
    let file = files.write("graph.json", graph(&FOUR, &edges));
    let (found, err) = paths(&file, &[]);
    assert_eq!(found, [("11000".to_owned(), 1)]);
    assert!(err.starts_with("2 channels have no capacity"), "{err}");
}

#[test]
fn a_name_that_fits_two_nodes_in_any_way_is_refused() {
    let files = Files::new();
    let names = ["Hub", "2", "x", "y", "z", "beef"];
    let edges: Vec<String> = (2..=6).map(|node| edge(node, [1, node], 1_000_000, 0, "")).collect();
    let file = files.write("graph.json", graph(&names, &edges));
    let to = |name: &str| {
        command(&["paths", &file, "--from", "Hub", "--to", name, "--amount-msat", "1000"])
    };
    let (code, _, err) = to("2");
    assert_eq!(code, 3);
    assert!(err.contains("there is 1 (2, ") && err.contains("2 (x, "), "{err}");
    // Digits with a leading zero are a key prefix, which matches every node here.
    assert!(to("0200").2.contains("6 nodes are named"), "{}", to("0200").2);
    assert_eq!(to("beef").0, 0);
    assert_eq!(to(&key(3).to_uppercase()).0, 0);
}

#[test]
fn a_round_trip_is_only_planned_on_request_and_is_marked() {
    let files = Files::new();
    let edges = [
        edge(1, [1, 2], 1_000_000, 100, ""),
        edge(2, [1, 2], 1_000_000, 100, ""),
        edge(3, [2, 3], 1_000_000, 100, ""),
    ];
    let file = files.write("graph.json", graph(&FOUR[..3], &edges));
    let held = files.write("held", "1x1x0 950000000\n2x1x0 50000000\n3x1x0 500000000\n");
    let cycles = |more: &[&str]| {
        let words = ["circulate", &file, "--balances", &held, "--json"];
        let (code, out, err) = command(&[&words[..], more].concat());
        assert_eq!((code, err.as_str()), (0, ""));
        parse_json(&out).unwrap().get("cycles").and_then(Value::as_list).unwrap().len()
    };
    assert_eq!((cycles(&[]), cycles(&["--back-and-forth"])), (0, 1));
    let circle = ["paths", &file, "--from", "Alice", "--to", "Alice", "--first", "1x1x0"];
    let words = [&circle[..], &["--last", "2x1x0", "--amount-msat", "100000000"]].concat();
    let (code, out, _) = command(&words);
    assert_eq!(code, 0);
    assert!(out.contains("by 1x1x0 2x1x0") && out.contains("two-hop loop"), "{out}");
}

#[test]
fn channels_without_a_balance_are_counted_and_reported() {
    let files = Files::new();
    let edges = [
        edge(1, [1, 2], 1_000_000, 0, ""),
        edge(2, [2, 3], 1_000_000, 0, ""),
        edge(3, [3, 1], 1_000_000, 0, ""),
    ];
    let file = files.write("graph.json", graph(&FOUR[..3], &edges));
    let held = files.write("held", "1x1x0 900000000\n3x1x0 900000000\n");
    let (code, out, _) = command(&["circulate", &file, "--balances", &held]);
    assert_eq!(code, 0);
    assert!(out.contains("3 of 3 channels usable in both directions"), "{out}");
    assert!(out.contains("1 of these 3 have no balance in the file and are excluded"), "{out}");
    assert!(out.contains("no cycle is possible"), "{out}");
}

#[test]
fn balances_are_read_from_whatever_a_spreadsheet_saves() {
    let files = Files::new();
    let edges = [
        edge(1, [1, 2], 1_000_000, 0, ""),
        edge(2, [2, 3], 1_000_000, 0, ""),
        edge(3, [3, 1], 1_000_000, 0, ""),
    ];
    let file = files.write("graph.json", graph(&FOUR[..3], &edges));
    let read = |text: &str| {
        let held = files.write("held.csv", text);
        let (code, out, err) = command(&["circulate", &file, "--balances", &held, "--json"]);
        let found = parse_json(&out).unwrap();
        (code, found.get("optimum_exact").map(Value::to_string), err)
    };
    let plain = read("1x1x0 900000000\n2x1x0 900000000\n3x1x0 900000000\n");
    assert_eq!(plain.0, 0, "{}", plain.2);
    for text in [
        "\u{feff}1x1x0,900000000\r\n2x1x0,900000000\r\n3x1x0,900000000\r\n",
        "channel;balance_msat\n1x1x0;900.000.000\n2x1x0;900000000\n3x1x0;900000000\n;\n",
        "\"Balance (sat)\",\"Channel\"\n\"900\u{a0}000\",1x1x0\n",
        "My node\n\n1:1:0\t9E+08\n2x1x0\t900000000\n3x1x0\t900000000\n",
    ] {
        let found = read(text);
        let whole = text.contains("3x1x0");
        assert_eq!(found.0, 0, "{text}: {}", found.2);
        assert!(!whole || found == plain, "{text}");
    }

    for (text, words) in [
        ("channel,balance\n1x1x0,900000\n", "line 1: the header does not give the unit"),
        ("1x1x0,900,000,000\n", "line 1: the row has 4 cells, but there are 2 columns"),
        ("1x1x0,900.000\n", "may be 900000 or a fraction"),
        ("1.0995E+12,900000000\n", "a spreadsheet has rounded it"),
    ] {
        let (code, _, err) = read(text);
        assert!(code == 3 && err.contains(words), "{text}: {err}");
    }
}

#[test]
fn other_balances_decide_between_decimal_and_thousands_separator() {
    let files = Files::new();
    let edges = [[1, 2], [2, 3], [3, 1]].map(|ends| edge(ends[0], ends, 1_000_000, 0, ""));
    let file = files.write("graph.json", graph(&FOUR[..3], &edges));
    let optimum = |rows: &str| {
        let held = files.write("held.csv", format!("channel;balance_sat\n{rows}"));
        let (code, out, err) = command(&["circulate", &file, "--balances", &held, "--json"]);
        assert_eq!(code, 0, "{err}");
        parse_json(&out).unwrap().get("optimum_exact").unwrap().clone()
    };

    let grouped = "1x1x0;750,000\n2x1x0;1,000,000\n3x1x0;900,000";
    assert_eq!(optimum(grouped), optimum(&grouped.replace(',', "")));
}

#[test]
fn a_network_with_hubs_in_its_names_is_solved_in_both_modes() {
    let files = Files::new();
    let text = r#"{"network": {"nodes": ["@North", "@South", "Fund_North", "Vault_b_South"],
        "edges": [
            {"src": "@North", "dest": "@South", "variableFee": 0, "timeSec": 600, "tags": ["slow"]},
            {"src": "@North", "dest": "@South", "variableFee": 0.01, "timeSec": 5}]},
        "current": {"Fund_North": 800}, "target": {"Fund_North": 0, "Vault_b_South": 800}}"#;
    let file = files.write("p.json", text);

    for (mode, link) in [("cheapest", "e4"), ("fastest", "e5")] {
        let (code, out, err) = command(&["solve", &file, "--mode", mode, "--json"]);
        assert_eq!(code, 0, "{err}");
        let plan = parse_json(&out).unwrap();
        let steps = plan.get("steps").and_then(Value::as_list).unwrap();
        let edges = steps.iter().map(|step| step.get("edge").and_then(Value::as_text).unwrap());
        assert!(edges.eq(["e0", link, "e3"]), "{out}");
    }
}

#[test]
fn a_problem_is_read_with_marks_comments_and_trailing_commas() {
    let files = Files::new();
    let text = r#"{"network": {"nodes": [{"id": "@a"}, {"id": "@b"}], "edges": [{"src": "@a",
        "dest": "@b", "variable_fee": 0.01, "time_sec": 2}]}, "current": {"@a": "10"},
        "target": {"@a": "0", "@b": "10"}, "mode": "cheapest"}"#;
    for (name, text) in [
        ("p.json", text.to_owned()),
        ("p.json", format!("\u{feff}{text}")),
        ("p.json", format!("// mine\n{}", text.replace("\"cheapest\"}", "\"cheapest\",\u{a0}}"))),
        ("p.txt", text.to_owned()),
    ] {
        let (code, out, err) = command(&["solve", &files.write(name, &text)]);
        assert_eq!(code, 0, "{err}");
        assert!(out.contains("cheapest: 0.1 fees"), "{out}");
    }

    for (text, words) in [
        (text.replace('"', "'"), "line 1, column 2: Single-quoted strings"),
        (text.replace("0.01", "None"), "line 2, column 39"),
        (String::new(), "the file is empty"),
    ] {
        let (code, _, err) = command(&["solve", &files.write("p.json", &text)]);
        assert!(code == 3 && err.contains(words), "{err}");
    }
}

#[test]
fn fees_are_those_of_defined_links_and_automatic_ones_stand_apart() {
    let files = Files::new();
    let text = r#"{"network":{"nodes":[{"id":"@A"},{"id":"@B"},{"id":"a","hub":"@A"},
        {"id":"b","hub":"@B"}],"edges":[{"src":"@A","dest":"@B","variable_fee":0.0001,
        "time_sec":30}]},"current":{"a":"10000000000"},"target":{"a":"0","b":"10000000000"},
        "mode":"cheapest"}"#;
    let (code, out, err) = command(&["solve", &files.write("p.json", text)]);
    assert_eq!(code, 0, "{err}");
    assert!(out.contains("cheapest: 1000000 fees; proven optimal"), "{out}");
    assert!(out.contains("links between leaves and hubs add 20000000000"), "{out}");
}

#[test]
fn balances_are_never_taken_for_the_wrong_end_or_unit_in_silence() {
    let files = Files::new();
    let edges = [edge(1, [1, 2], 1_000_000, 1, ""), edge(2, [2, 3], 1_000_000, 1, "")];
    let graph = files.write("g", graph(&["Alice", "Bob", "Carol"], &edges));
    let bob_pays = |table: &str| {
        let table = files.write("b", table);
        let to = format!("{}@127.0.0.1:9735", key(1));
        let pay = ["paths", &graph, "--from", "Bob", "--to", &to, "--amount-msat", "500000000"];
        command(&[&pay[..], &["--balances", &table]].concat())
    };
    // Bob is the second node of his channel with Alice.
    let (code, _, said) = bob_pays("chan_id,local_balance_sat\n1x1x0,900000\n2x1x0,900000\n");
    assert!(code == 0 && said.contains("are those of Bob"), "{said}");
    let (code, _, said) = bob_pays("chan_id,local_balance_sat\n1x1x0,900000\n");
    assert!(code == 3 && said.contains("could be those of Alice or of Bob"), "{said}");
    assert_ne!(bob_pays("chan_id,balance_sat\n1x1x0,900000\n2x1x0,900000\n").0, 0);
    assert!(bob_pays("Kanal;Saldo (sat)\n1x1x0;900000\n").2.contains("if they are sat"));
    assert!(bob_pays("1x1x0,5\n#REF!,5\n").2.contains("line 2: \"#REF!\" is not a channel id"));
}

#[test]
fn local_balances_without_a_common_node_are_refused() {
    let files = Files::new();
    let edges = [edge(1, [1, 2], 1_000_000, 1, ""), edge(2, [3, 4], 1_000_000, 1, "")];
    let graph = files.write("g", graph(&["Alice", "Bob", "Carol", "Dave"], &edges));
    let table = files.write("b", "chan_id,local_balance_sat\n1x1x0,900000\n2x1x0,900000\n");

    let (code, _, said) = command(&["circulate", &graph, "--balances", &table]);
    assert!(code == 3 && said.contains("no node is in all listed channels"), "{said}");
}

const TRIANGLE: &str = "node1,node2,capacity_sat,balance1_sat,fee1_ppm\n\
                        a,b,1000000,900000,5\nb,c,1000000,900000,5\nc,a,1000000,900000,5\n";

#[test]
fn circulate_uses_the_balances_of_a_table_and_names_what_it_does_not_use() {
    let files = Files::new();
    let run = |table: &str, more: &[&str]| {
        let file = files.write("ring.csv", table);
        let (code, out, err) = command(&[&["circulate", &file, "--json"], more].concat());
        assert_eq!(code, 0, "{err}");
        let found = parse_json(&out).unwrap();
        (found.get("cycles").and_then(Value::as_list).unwrap().to_vec(), err)
    };

    let (cycles, err) = run(TRIANGLE, &["--seed", "7"]);
    assert_eq!(cycles.len(), 1);
    assert_eq!(cycles[0].get("amount_msat").and_then(Value::as_text), Some("400000000"));
    assert!(err.contains("ignored columns: \"fee1_ppm\";") && err.contains("--seed has no effect"));

    let (cycles, err) = run(TRIANGLE, &["--balances", "half"]);
    assert!(cycles.is_empty() && err.contains("\"balance1_sat\"; --balances replaces"), "{err}");

    let (_, err) = run(&TRIANGLE.replacen("900000", "", 1), &[]);
    assert!(err.contains("1 of 3 channels have no balance"), "{err}");
}

#[test]
fn paths_avoid_a_channel_whose_balance_in_the_table_is_too_small() {
    let files = Files::new();
    let file = files.write("ring.csv", TRIANGLE);
    let (code, out, err) = command(&[
        "paths",
        &file,
        "--from",
        "b",
        "--to",
        "a",
        "--amount-msat",
        "200000000",
        "--json",
    ]);
    assert_eq!((code, err.as_str()), (0, ""));

    let found = parse_json(&out).unwrap();
    let [path] = found.get("paths").and_then(Value::as_list).unwrap() else { panic!("{out}") };
    assert_eq!(path.get("hops").and_then(Value::as_list).unwrap().len(), 2);
}
