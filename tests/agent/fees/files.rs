//! Rule files, lists and states as people write and save them. Each must give either the right
//! result, or an error with its cause and line.

use crate::fees::command;
use serde_json::{Value, json};

const KEY: &str = "02f77e6ff4017430b4b1f29a6ed80644f915ca0f6d56ec04d8cd5b1f3f7ed46dfe";
const OTHER: &str = "02698750a09b934337746f0973448167f364cae132e2f8b327ae4913e5b5445029";

/// A temporary directory with the state of a node whose peers are "Node #1" and "Foo, Bar".
struct Files(tempfile::TempDir);

impl Files {
    fn new() -> Files {
        let files = Files(tempfile::tempdir().unwrap());
        files.write("state.json", state().to_string().as_bytes());
        files
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).to_string_lossy().into_owned()
    }

    fn write(&self, name: &str, bytes: &[u8]) -> String {
        std::fs::write(self.path(name), bytes).unwrap();
        self.path(name)
    }

    /// Runs `evaluate`, and returns the two channels' fee rates and the standard error.
    fn rates(&self, rules: &[u8]) -> (Vec<i64>, String) {
        let rules = self.write("rules.conf", rules);
        let state = self.path("state.json");
        let (code, out, err) = command(&["evaluate", "--state", &state, "-c", &rules, "--json"]);
        assert_eq!(code, 0, "{out}{err}");
        let answer: Value = serde_json::from_str(&out).unwrap();
        let rate = |id: &str| answer["channels"][id]["fee_ppm"].as_i64().unwrap();
        (vec![rate("879609302227353601"), rate("879609302227419137")], err)
    }

    fn lint(&self, rules: &str) -> String {
        let rules = self.write("rules.conf", rules.as_bytes());
        let state = self.path("state.json");
        command(&["lint", &rules, "--state", &state]).1
    }
}

fn state() -> Value {
    let limits = json!({"chan_reserve_sat": 10_000, "min_htlc_msat": 1,
        "max_pending_amt_msat": 990_000_000});
    let policy = json!({"base_fee_msat": 1_000, "fee_ppm": 500, "time_lock_delta": 80,
        "min_htlc_msat": 1_000, "max_htlc_msat": 990_000_000});
    let channel = |id: &str, key: &str, local: i64| {
        json!({"chan_id": id, "remote_pubkey": key, "active": true, "capacity": 1_000_000,
            "local_balance": local, "remote_balance": 1_000_000 - local,
            "local_constraints": limits, "remote_constraints": limits, "local_policy": policy})
    };
    let peer = |alias: &str| json!({"alias": alias, "num_channels": 5, "total_capacity": 500_000});
    json!({"node": {"pubkey": "home", "version": "0.18.5-beta", "supports_inbound_fees": true,
        "block_height": 850_000, "now": 1_720_000_000,
        "peers": {KEY: peer("Node #1"), OTHER: peer("Foo, Bar")}},
        "channels": [channel("800000x100x1", KEY, 500_000), channel("800000x101x1", OTHER, 100_000)]})
}

#[test]
fn rules_and_states_are_read_in_the_encodings_of_common_editors() {
    let files = Files::new();
    let text = "[a]\r\nstrategy = static\r\nfee_ppm = 250\r\n";
    let utf16 = |text: &str| -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    for rules in [text.into(), format!("\u{feff}{text}").into_bytes(), utf16(text)] {
        assert_eq!(files.rates(&rules), (vec![250, 250], String::new()));
    }
    files.write("state.json", &utf16(&state().to_string()));
    assert_eq!(files.rates(text.as_bytes()).0, [250, 250]);
    let broken = files.write("old.conf", b"# \xe9\n[a]\nstrategy = ignore\n");
    let (code, _, err) = command(&["lint", &broken]);
    assert_eq!(code, 3);
    assert!(err.contains("old.conf: it is not UTF-8 text; save it as UTF-8"), "{err}");
}

#[test]
fn an_ignored_list_entry_is_reported_once_with_its_cause() {
    let files = Files::new();
    files.write("friends.list", format!("{KEY} alice\n{OTHER}\n").as_bytes());
    let rules = "[friends]\nnode.id = file://friends.list\nstrategy = static\nfee_ppm = 25\n\
                 [also]\nnode.id = file://friends.list\nstrategy = ignore\n\
                 [default]\nstrategy = static\nfee_ppm = 900\n";
    let (rates, err) = files.rates(rules.as_bytes());
    assert_eq!(rates, [900, 25]);
    let expected = "friends.list:1:1: ignored: the key 02f77e6f... is followed by 'alice'; start a \
                comment with #\n";
    assert_eq!(err, expected);
    let state = files.path("state.json");
    let rules = files.path("rules.conf");
    let (code, _, err) =
        command(&["test-channel", "800000x100x1", "--state", &state, "-c", &rules]);
    assert_eq!((code, err.as_str()), (0, expected));
}

#[test]
fn a_list_name_may_contain_comment_characters() {
    let files = Files::new();
    files.write("my list #1.txt", KEY.as_bytes());
    let rules = "[friends]\nnode.id = file://my list #1.txt # old friends\nstrategy = static\n\
                 fee_ppm = 25\n";
    assert_eq!(files.rates(rules.as_bytes()), (vec![25, 500], String::new()));
}

#[test]
fn names_with_commas_and_hashes_work_in_quotes_or_in_a_file() {
    let files = Files::new();
    files.write("names", b"# mine\nNode #1\n\nFoo, Bar\n");
    let rule = |name: &str| {
        format!("# dialect: debal\n[one]\nnode.alias = {name}\nstrategy = static\nfee_ppm = 5\n")
    };
    for (name, rates) in [
        ("\"Node #1\"", [5, 500]),
        ("\"Foo, Bar\" # the second", [500, 5]),
        ("\"Node #1\", \"Foo, Bar\"", [5, 5]),
        ("file://names", [5, 5]),
        ("Node #1", [5, 500]),
        ("Foo, Bar", [500, 5]),
    ] {
        assert_eq!(files.rates(rule(name).as_bytes()).0, rates, "{name}");
    }
    assert!(files.lint(&rule("\"Node #1\"")).contains("0 errors, 0 warnings"));
    let cut = files.lint(&rule("Node #1"));
    assert!(cut.contains("rules.conf:3:14: warning: '#1' after the name is read as a"), "{cut}");
    let split = files.lint(&rule("Foo, Bar"));
    assert!(split.contains("a name with a comma in it must be quoted"), "{split}");
}

#[test]
fn lint_names_the_cause_and_what_was_meant() {
    let files = Files::new();
    for (rules, wanted) in [
        (
            "[low]\nmax_ratio = 0.2\nstrategy = static\n",
            ":2:1: warning: max_ratio is not a property; it is ignored, so [low] applies to every \
             channel; did you mean chan.max_ratio?",
        ),
        (
            "[big]\nnode.min_sats = 5\nstrategy = static\n",
            ":2:1: error: node.min_sats is not a criterion, although charge-lnd's first README \
             lists it; did you mean node.min_capacity?",
        ),
        (
            "[a]\nstrategy = static\n  fee_ppm = 250\n",
            ":3:3: error: fee_ppm is indented deeper than line 2, so it continues the value of \
             strategy; remove the indentation",
        ),
        (
            "[a]\nstrategy = balance_based\nfee_ppm = 300\nsum_peer_chans = true\n",
            ":4:18: warning: strategy balance_based does not use sum_peer_chans; proportional does",
        ),
        (
            "[a]\nchan.max_ratio = 20\nstrategy = static\n",
            ":2:18: warning: chan.max_ratio 20 is not between 0 and 1; did you mean 0.2?",
        ),
        (
            "[a]\nstrategy = static\nfee_ppm = 0.0005\n",
            ":3:11: error: '0.0005' is not a valid value for fee_ppm: an integer; did you mean 500?",
        ),
        (
            "[a]\nstrategy = static\nmin_htlc_msat = 5_000_000_000_000\n",
            ":3:17: error: the node would reject this for 800000x100x1 and 1 more: min_htlc_msat \
             5000000000000 is above 990000000",
        ),
        (
            "[a]\nstrategy = static\nmax_htlc_msat = -1\n",
            ":3:17: error: max_htlc_msat is negative; the node would reject it",
        ),
        (
            "[a]\nnode.id = 02698750A09B934337746F0973448167F364CAE132E2F8B327AE4913E5B5445029\n\
             strategy = static\n",
            ":2:11: warning: never matches: the key 02698750... has capital letters; use lower case",
        ),
    ] {
        let found = files.lint(rules);
        assert!(found.contains(wanted), "{wanted}\nis not in\n{found}");
    }
    let address = format!("[a]\nnode.id = {KEY}@203.0.113.7:9735\nstrategy = static\n");
    assert!(files.lint(&address).contains("remove '@203.0.113.7:9735'"));
}

#[test]
fn an_invalid_htlc_limit_is_refused_with_its_reason() {
    let files = Files::new();
    let rules = "[low]\nchan.max_ratio = 0.2\nstrategy = static\nmin_htlc_msat = 5_000_000_000_000\n\
                 [default]\nstrategy = static\nmax_htlc_msat = -1\n";
    let rules = files.write("rules.conf", rules.as_bytes());
    let state = files.path("state.json");
    let (_, out, _) = command(&["evaluate", "--state", &state, "-c", &rules]);
    assert!(out.contains("min_htlc_msat 5000000000000 is above 990000000"), "{out}");
    assert!(out.contains("max_htlc_msat -1 is negative"), "{out}");
}
