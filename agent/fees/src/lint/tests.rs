//! The linter's findings and their positions. Only the key words of each message are compared.
use super::*;

fn findings(text: &str) -> Vec<String> {
    let mut read = |name: &str| match name {
        "list" => Ok("800000x1x1\n\nrubbish, 5\n".to_owned()),
        "keys" => Ok("02AB\n".to_owned()),
        "loop" => Ok("[a]\nstrategy = use_config\nconfig_file = loop\n".to_owned()),
        "inner" => Ok("[a]\nstrategy = statik\n".to_owned()),
        _ => Err("no such file".to_owned()),
    };
    let found = lint(text, "r", &mut read, Options::default(), None);
    found.iter().map(Finding::to_string).collect()
}

#[track_caller]
fn assert_finding(text: &str, place: &str, words: &str) {
    let found = findings(text);
    let hit = found.iter().any(|line| line.starts_with(place) && line.contains(words));
    assert!(hit, "{place} ... {words} is not in {found:#?}");
}

#[test]
fn unknown_names_are_found_with_a_suggestion() {
    assert_finding(
        "[a]\nchan.min_capcity = 1\nstrategy = ignore\n",
        "r:2:1: error",
        "chan.min_capacity?",
    );
    assert_finding("[a]\nstrategy = Static\n", "r:2:12: error", "did you mean static?");
    assert_finding(
        "[a]\nstrategy = static\nfee_pm = 3\n",
        "r:3:1: warning",
        "did you mean fee_ppm?",
    );
    assert_finding(
        "[a]\nchn.id = 3\nstrategy = static\n",
        "r:2:1: error",
        "did you mean chan.id or node.id?",
    );
    assert_finding(
        "[a]\nchan.min_ratio.x = 3\nstrategy = static\n",
        "r:2:1: error",
        "not a criterion",
    );
}

#[test]
fn keys_of_the_superset_in_a_file_of_charge_lnd_are_found() {
    let text = "[a]\nchan.min_age_days = 3\nstrategy = static\n";
    assert_finding(text, "r:2:1: error", "# dialect: debal");
    assert_eq!(findings(&format!("# dialect: debal\n{text}")), Vec::<String>::new());
}

#[test]
fn values_of_the_wrong_kind_are_found() {
    assert_finding(
        "[a]\nchan.min_capacity = many\nstrategy = static\n",
        "r:2:21: error",
        "an integer",
    );
    assert_finding("[a]\nstrategy = static\nfee_ppm = 10.5\n", "r:3:11: error", "an integer");
    assert_finding(
        "[a]\nstrategy = static\nmin_fee_ppm_delta = x\n",
        "r:3:21: error",
        "an integer",
    );
    assert_finding(
        "[a]\nstrategy = static\ncb_clear_limit = nope\n",
        "r:3:18: warning",
        "read as true",
    );
    assert_finding("[a]\nstrategy = static\nfee_ppm = ${x}\n", "r:3:11: error", "is not defined");
    assert_finding("[a]\nstrategy = static\ntime_lock_delta = 17\n", "r:3:19: error", "outside");
    assert_finding(
        "[a]\nstrategy = static\ninbound_fee_ppm = 5\n",
        "r:3:19: warning",
        "is positive",
    );
    assert_finding(
        "[a]\nstrategy = static\ncb_mode = 7\n",
        "r:3:11: error",
        "must be 0, 1, 2 or 3",
    );
    assert_finding(
        "[a]\nstrategy = balance_based\ninbound_mode = refil\n",
        "r:3:16: error",
        "did you mean refill?",
    );
}

#[test]
fn malformed_lists_are_found() {
    let key = "02f65142b499062d0a9387840698435c572c3731bfdab2a8043b31237ca63d046e";
    let text = format!("[a]\nnode.id = {key}\n  {key}\nstrategy = ignore\n");
    assert_finding(&text, "r:2:11: warning", "missing comma");
    assert_finding(
        "[a]\nnode.id = 02AB\nstrategy = ignore\n",
        "r:2:11: warning",
        "not a public key",
    );
    assert_finding("[a]\nchan.id = 1x2x3,\nstrategy = ignore\n", "r:2:11: error", "extra comma");
    assert_finding(
        "[a]\nchan.id = file://list\nstrategy = ignore\n",
        "list:3:1: warning",
        "rubbish",
    );
    assert_finding(
        "[a]\nnode.id = file://keys\nstrategy = ignore\n",
        "keys:1:1: warning",
        "ignored: '02AB'",
    );
    assert_finding(
        "[a]\nchan.id = file://no\nstrategy = ignore\n",
        "r:2:11: error",
        "no such file",
    );
}

#[test]
fn unreachable_sections_are_found() {
    let all = "[all]\nstrategy = ignore\n[b]\nchan.private = yes\nstrategy = ignore\n";
    assert_finding(all, "r:3:1: warning", "never reached: [all] in line 1");
    let same = "[a]\nchan.private = yes\nstrategy = ignore\n\
                [b]\nchan.min_capacity = 5\nchan.private = yes\nstrategy = static\n";
    assert_finding(same, "r:4:1: warning", "never reached: [a]");
    assert_finding(
        "[all]\nstrategy = ignore\n[default]\nstrategy = static\n",
        "r:3:1",
        "never reached",
    );
    assert_finding(
        "[Default]\nchan.private = yes\nstrategy = ignore\n",
        "r:1:1: warning",
        "ordinary",
    );
    assert_finding(
        "[default]\nchan.private = yes\nstrategy = ignore\n",
        "r:2:1: warning",
        "without evaluating",
    );
    assert_finding("[default]\nfee_ppm = 3\n", "r:1:1: warning", "has no effect");
    assert_finding(
        "[a]\nchan.min_ratio = 0.5\nchan.max_ratio = 0.4\nstrategy = ignore\n",
        "r:2:18: error",
        "no channel can match",
    );
    assert_finding(
        "[a]\nchan.min_htlcs_in = 5\nstrategy = ignore\n",
        "r:2:21: warning",
        "activity_period",
    );
}

#[test]
fn included_files_are_linted_and_cycles_are_found() {
    assert_finding(
        "[a]\nstrategy = use_config\nconfig_file = inner\n",
        "inner:2:12: error",
        "statik",
    );
    assert_finding(
        "[a]\nstrategy = use_config\nconfig_file = loop\n",
        "loop:3:15: error",
        "itself",
    );
    assert_finding(
        "[a]\nstrategy = use_config\nconfig_file = no\n",
        "r:3:15: error",
        "no such file",
    );
    assert_finding("[a]\nstrategy = use_config\n", "r:2:12: error", "needs config_file");
}

#[test]
fn a_valid_file_has_no_findings() {
    let text = "[DEFAULT]\nusual = 250\n\n[big]\nchan.min_capacity = 5_000_000\n\
                strategy = proportional\nmin_fee_ppm = 10\nmax_fee_ppm = ${usual}\n\n\
                [default]\nstrategy = static\nfee_ppm = ${usual}\ninbound_fee_ppm = -10\n";
    assert_eq!(findings(text), Vec::<String>::new());
}

#[test]
fn settings_that_need_a_newer_node_are_found() {
    let text = "[a]\nstrategy = disable\n[b]\nstrategy = static\ninbound_fee_ppm = -5\n";
    let mut read = |_: &str| Err(String::new());
    let node = r#"{"pubkey": "", "version": "0.12.1-beta", "block_height": 0, "now": 0}"#;
    let node: Node = serde_json::from_str(node).unwrap();
    let found = lint(text, "r", &mut read, Options::default(), Some(&node));
    let found: Vec<String> = found.iter().map(Finding::to_string).collect();
    assert!(found.iter().any(|line| line.starts_with("r:2:12: error: strategy disable")));
    assert!(found.iter().any(|line| line.starts_with("r:5:19: warning: inbound_fee_ppm needs")));
}

#[test]
fn a_number_in_the_wrong_unit_is_found_with_a_suggestion() {
    for (line, words) in [
        ("chan.activity_period = 7", "did you mean 7d?"),
        ("chan.min_capacity = 2.5M", "did you mean 2500000?"),
        ("chan.max_capacity = 5", "is 5 sat"),
        ("inbound_fee_ppm = \u{2212}50", "did you mean -50?"),
        ("max_htlc_msat_ratio = 50", "did you mean 0.5?"),
        ("max_htlc_msat = 500", "less than one sat"),
        ("onchain_fee_btc = 100000", "did you mean 0.001?"),
        ("min_fee_ppm = 500\nmax_fee_ppm = 5", "the emptier the channel"),
    ] {
        assert_finding(&format!("[a]\n{line}\nstrategy = proportional\n"), "r:2:", words);
    }
}

#[test]
fn a_run_reports_every_line_that_has_no_effect() {
    for (line, words) in [
        ("channel.max_ratio = 0.2", "unknown namespace"),
        ("peer.id = 02ab", "not a criterion"),
        ("node.id = 02ab", "never matches"),
        ("node.id = friends.list", "file://friends.list?"),
        ("chan.min_htlcs_in = 1", "without chan.activity_period"),
        ("strategy =", "strategy is empty"),
        ("strategy = use_config\nconfig_file = inner", "max_ratio is not a property"),
    ] {
        let mut read = |_: &str| Ok("[b]\nmax_ratio = 0.1\nstrategy = ignore\n".to_owned());
        let rules = Rules::compile(&format!("[a]\n{line}\n"), "r", &mut read, Options::default());
        let ignored = rules.unwrap().passed_over();
        assert!(
            ignored.len() == 1 && ignored[0].to_string().contains(words),
            "{line}: {ignored:?}"
        );
    }
}

#[test]
fn a_discount_that_no_channel_can_get_is_named_with_the_setting_that_gives_it() {
    let section =
        |keys: &str| format!("[a]\ninbound_fee_ppm = -120\n{}\n", keys.replace("; ", "\n"));
    for (keys, remedy) in [
        ("strategy = balance_based; chan.min_ratio = 0.9", "set inbound_mode = seed"),
        ("strategy = inbound_discount; chan.min_ratio = 0.61", "set inbound_mode = seed"),
        ("strategy = balance_based; chan.max_ratio = 0.4; inbound_mode = seed", "mode = refill"),
        ("strategy = balance_based; inbound_mode = off", "set inbound_mode = refill"),
        ("strategy = inbound_discount; inbound_mode = competitive", "set inbound_mode = refill"),
        ("strategy = static; inbound_level_ppm = 50", "inbound_level_ppm overrides it"),
        ("strategy = flow_based", "does not use inbound_fee_ppm; static"),
    ] {
        assert_finding(&section(keys), "r:2:19: warning", remedy);
        assert_eq!(findings(&section(keys)).len(), 1, "{keys}");
    }

    for keys in [
        "strategy = balance_based",
        "strategy = balance_based; chan.min_ratio = 0.4",
        "strategy = balance_based; chan.min_ratio = 0.9; inbound_mode = seed",
        "strategy = static; chan.min_ratio = 0.9",
    ] {
        assert_eq!(findings(&section(keys)), [""; 0], "{keys}");
    }
}

#[test]
fn a_discount_or_a_mode_that_sections_share_is_judged_by_all_of_them() {
    let full = "[full]\nchan.min_ratio = 0.9\nstrategy = balance_based\n";
    let shared = format!("[DEFAULT]\ninbound_fee_ppm = -120\n{full}");
    assert_finding(&shared, "r:2:19: warning", "set inbound_mode = seed");
    assert_eq!(findings(&(shared + "[default]\nstrategy = balance_based\n")), [""; 0]);

    let inherited = format!("[mode]\ninbound_mode = seed\n{full}inbound_fee_ppm = -120\n");
    assert!(findings(&inherited).iter().all(|line| !line.contains("inbound_fee_ppm")));
}
