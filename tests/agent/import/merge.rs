//! The agent's settings from an LNDg export, in a new file and in an existing one.

use crate::common::one_line;
use crate::import::{config, file, import, imported};
use serde_json::json;

const CHEAP: &str = "1x0x0";
const DEAR: &str = "2x0x0";
const SOURCE: &str = "3x0x0";

/// Two targets that LNDg refills below 10 %, and a source that keeps 35 %.
fn export(is_enabled: bool) -> String {
    let setting = |name: &str, value: &str| json!({ "model": "gui.localsettings", "pk": name, "fields": { "value": value } });
    let channel = |block: u64, is_target: bool, fee_ppm: u64| {
        json!({ "model": "gui.channels", "pk": block << 40, "fields": {
            "remote_pubkey": peer(block), "auto_rebalance": is_target, "ar_in_target": 90,
            "ar_out_target": 35, "ar_max_cost": 65, "local_fee_rate": fee_ppm,
            "capacity": 5_000_000, "ar_amt_target": 200_000 } })
    };
    json!([
        setting("AR-Enabled", if is_enabled { "1" } else { "0" }),
        setting("AR-MaxFeeRate", "900"),
        channel(1, true, 100),
        channel(2, true, 2_000),
        channel(3, false, 20),
    ])
    .to_string()
}

fn peer(block: u64) -> String {
    format!("02{block:064}")
}

fn value(config: &toml::Table, key: &str) -> Option<String> {
    let mut names = key.split('.');
    let table = config.get(names.next()?)?;
    names.try_fold(table, |table, name| table.get(name)).map(ToString::to_string)
}

/// The file after an import into `existing`, and what the command has printed.
fn merged(existing: &str, export: &str) -> (String, String) {
    let directory = tempfile::tempdir().unwrap();
    let from = file(directory.path(), "lndg.json", export.as_bytes());
    let to = file(directory.path(), "debal.toml", existing.as_bytes());
    let output = import(&[&from, "--out", &to]);
    assert_eq!(output.code, 0, "{}", output.err);
    (std::fs::read_to_string(to).unwrap(), one_line(&output.out))
}

#[test]
fn a_target_is_refilled_where_lndg_did_and_one_channel_caps_no_other() {
    let config = config(&imported(&[&export(true)]));
    for (key, expected) in [
        ("caps.fee_max_ppm".to_owned(), Some("900")),
        ("rebalancing.fee_ratio".to_owned(), Some("0.65")),
        ("rebalancing.floor".to_owned(), Some("0.75")),
        ("policy.target".to_owned(), None),
        (format!("channels.{CHEAP}.target"), Some("0.14")),
        (format!("channels.{CHEAP}.dead_band"), Some("0.04")),
        (format!("channels.{CHEAP}.fee_max_ppm"), Some("900")),
        (format!("channels.{CHEAP}.fee_ratio"), Some("0.65")),
        (format!("channels.{SOURCE}.floor"), Some("0.35")),
    ] {
        assert_eq!(value(&config, &key).as_deref(), expected, "{key}");
    }
}

#[test]
fn a_merge_keeps_the_file_and_its_stricter_limits_and_lowers_the_mode() {
    let existing = format!(
        "# my node\n[lightning]\nlnddir = \"/lnd\"\n\n[fees]\nrules = \"charge.conf\" # mine\n\n\
         [rebalancing]\nmode = \"act\"\nfloor = 0.4\n\n[caps]\nfee_max_ppm = 700\n\n\
         [peers.{}]\nfee_max_ppm = 50\n\n[channels.{DEAR}]\ntarget = 0.05 # small\n",
        peer(1)
    );
    let (text, printed) = merged(&existing, &export(true));
    for line in
        existing.lines().filter(|line| !line.starts_with("mode") && !line.starts_with("floor"))
    {
        assert!(text.contains(line), "{line}: {text}");
    }

    let config: toml::Table = text.parse().unwrap();
    for (key, expected) in [
        ("rebalancing.mode".to_owned(), "\"suggest\""),
        ("rebalancing.floor".to_owned(), "0.75"),
        ("caps.fee_max_ppm".to_owned(), "700"),
        (format!("channels.{CHEAP}.fee_max_ppm"), "50"),
        (format!("channels.{DEAR}.fee_max_ppm"), "700"),
        (format!("channels.{DEAR}.target"), "0.05"),
        (format!("channels.{SOURCE}.floor"), "0.4"),
    ] {
        assert_eq!(value(&config, &key).unwrap(), expected, "{key}");
    }
    for words in ["rebalancing.mode = suggest, was act", "= 700 (stricter than the imported 900)"] {
        assert!(printed.contains(words), "{words}: {printed}");
    }

    // The operator has reviewed it. The same import again changes nothing, not even the mode.
    let acting = text.replace("\"suggest\"", "\"act\"");
    assert_eq!(merged(&acting, &export(true)).0, acting);
}

#[test]
fn a_merge_that_loses_a_limit_makes_the_agent_observe() {
    let existing = "[lightning]\nlnddir = \"/lnd\"\n[rebalancing]\nmode = \"act\"\n";
    let (text, _) = merged(existing, &export(false));
    assert_eq!(value(&text.parse().unwrap(), "rebalancing.mode").unwrap(), "\"observe\"");
}
