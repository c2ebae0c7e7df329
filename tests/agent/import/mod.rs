//! Runs `debal import` on scripts and configuration files as people save them.

mod merge;
mod properties;
mod tools;

use crate::common::one_line;
use debal::import::run;
use std::path::Path;

/// Settings in the style of regolancer's own example.
const REGOLANCER: &str = "# my node\nconnect = \"10.0.0.2\"\nmacaroon_dir = \".\"\n\
    macaroon_filename = \"admin.macaroon\"\n\"network\" = \"mainnet\"\n\"tlscert\" = \"./tls.cert\"\n\
    \"econ_ratio\" = 0.4\necon_ratio_max_ppm = 300\n\"amount\" = 10000\n\"probe_steps\" = 5\n\
    \"pfrom\" = 40\nlost_profit = true\n\"exclude_channels_in\" = [\n    # a big one\n    \
    \"821913529170526209\",\n]\n\"to\" = [\"03cde60a6323f7122d5178255766e38114b4722ede08f7c9e0c5df9b912cc201d6\"]\n";

struct ImportOutput {
    code: u8,
    out: String,
    err: String,
}

fn import(words: &[&str]) -> ImportOutput {
    let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
    let mut out = Vec::new();
    let mut err = Vec::new();
    let code = run(&words, &mut out, &mut err);
    ImportOutput {
        code,
        out: String::from_utf8(out).unwrap(),
        err: String::from_utf8(err).unwrap(),
    }
}

fn file(directory: &Path, name: &str, bytes: &[u8]) -> String {
    let path = directory.join(name);
    std::fs::write(&path, bytes).unwrap();
    path.display().to_string()
}

/// The JSON of an import of files with these contents.
fn imported(texts: &[&str]) -> serde_json::Value {
    let directory = tempfile::tempdir().unwrap();
    let write =
        |(at, text): (usize, &&str)| file(directory.path(), &at.to_string(), text.as_bytes());
    let files: Vec<String> = texts.iter().enumerate().map(write).collect();
    let output = import(&files.iter().map(String::as_str).chain(["--json"]).collect::<Vec<_>>());
    assert_eq!(output.code, 0, "{texts:?}: {}", output.err);
    serde_json::from_str(&output.out).unwrap()
}

fn commands(imported: &serde_json::Value) -> Vec<&str> {
    let all = imported["commands"].as_array().unwrap().iter();
    all.map(|one| one["command"].as_str().unwrap()).collect()
}

fn config(imported: &serde_json::Value) -> toml::Table {
    imported["config"].as_str().unwrap().parse().unwrap()
}

fn assert_fits_80_columns(text: &str, directory: &Path) {
    let directory = directory.display().to_string();
    let wide = text.lines().find(|line| line.chars().count() > 80 && !line.contains(&directory));
    assert_eq!(wide, None, "{text}");
}

#[test]
fn options_that_a_script_computes_hold_the_command() {
    for script in [
        "target=$(emptiest --as-option)\nrebalance.py --amount 250000 $target",
        "r() { rebalance.py --fee-ppm-limit 300 \"$@\"; }",
        "list | xargs rebalance.py --amount 250000",
        "rebalance.py --lnddir $LND --to 800000x4x0 --amount 250000",
        "regolancer `cat options`",
    ] {
        let imported = imported(&[script]);
        let [command] = commands(&imported)[..] else { panic!("{script}: {imported}") };
        assert!(command.contains("REVIEW_FIRST"), "{script}: {command}");
        assert!(!imported.to_string().contains("makes no payment"), "{script}");
    }
}

#[test]
fn a_call_is_the_same_however_the_script_starts_it() {
    let options = "--to 800000x4x0 --amount 250000 --fee-ppm-limit 300";
    let plain = imported(&[&format!("rebalance.py {options}")]);
    for script in [
        format!("OPTIONS=\"{options}\"\nrebalance.py $OPTIONS"),
        format!("R=\"python3 /opt/rebalance.py\"\n$R {options}"),
        format!("R=$(which rebalance.py)\n$R {options}"),
        format!("output=$(rebalance.py {options})"),
        format!("bash -c 'cd /opt && ./rebalance.py {options}'"),
        format!("alias r=/opt/rebalance.py\nr {options}"),
    ] {
        assert_eq!(commands(&imported(&[&script])), commands(&plain), "{script}");
    }
}

#[test]
fn a_file_gives_the_same_import_in_each_encoding() {
    let directory = tempfile::tempdir().unwrap();
    let utf16 = |text: &str| -> Vec<u8> {
        std::iter::once(0xfeff).chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
    };
    let windows = REGOLANCER.replace('\n', "\r\n");
    let plain = import(&[&file(directory.path(), "config.toml", REGOLANCER.as_bytes())]);
    assert_eq!(plain.code, 0, "{}", plain.err);
    assert_fits_80_columns(&(plain.out.clone() + &plain.err), directory.path());
    for bytes in [format!("\u{feff}{windows}").into_bytes(), utf16(&windows)] {
        let again = import(&[&file(directory.path(), "config.toml", &bytes)]);
        assert_eq!((again.code, &again.out, &again.err), (0, &plain.out, &plain.err));
    }
    for words in [
        "grpc = \"10.0.0.2\"",
        "[caps]",
        "fee_max_ppm = 300",
        "--amount 10000 --max-ppm 300",
        "--not-to 747526x1612x1",
        "a minimal one",
    ] {
        assert!(plain.out.contains(words), "{words}: {}", plain.out);
    }
    for words in ["probe_steps = 5", "econ_ratio = 0.4", "--fee-ratio 0.4"] {
        // The report is wrapped, so a phrase can span two lines.
        let report = one_line(&plain.err);
        assert!(report.contains(words), "{words}: {report}");
    }
}

#[test]
fn a_file_that_is_no_configuration_is_overwritten_only_on_request() {
    let directory = tempfile::tempdir().unwrap();
    let from = file(directory.path(), "config.toml", REGOLANCER.as_bytes());
    let to = file(directory.path(), "debal.toml", b"mine");
    let refused = import(&[&from, "--out", &to]);
    assert_eq!((refused.code, std::fs::read_to_string(&to).unwrap().as_str()), (1, "mine"));
    assert!(refused.err.contains("debal.toml:1"), "{}", refused.err);
    assert_eq!(import(&[&from, "--out", &to, "--force"]).code, 0);
    assert!(std::fs::read_to_string(&to).unwrap().contains("[lightning]"));
}

#[test]
fn a_crontab_and_a_list_of_exceptions_become_one_file() {
    let directory = tempfile::tempdir().unwrap();
    let cron = "CH=704776x2087x3\n5 * * * * lightning-cli -k sling-once scid=$CH direction=pull \
                amount=100000 onceamount=500000 maxppm=250 outppm=0\n";
    let cron = file(directory.path(), "crontab", cron.as_bytes());
    let excepts = file(directory.path(), "excepts.json", b"[\"702776x1087x2\"]");
    let found = import(&[&cron, &excepts]);
    assert_eq!(found.code, 0, "{}", found.err);
    assert_fits_80_columns(&(found.out.clone() + &found.err), directory.path());
    for words in
        ["5 * * * *", "--amount 500000 --max-ppm 250", "--avoid 702776x1087x2", "--cln-rpc"]
    {
        assert!(found.out.contains(words), "{words}: {}", found.out);
    }
    let json = import(&["--json", &cron, &excepts]);
    let value: serde_json::Value = serde_json::from_str(&json.out).unwrap();
    assert_eq!(value["commands"].as_array().unwrap().len(), 1);
    assert_eq!(value["found"][0]["tool"], "sling");
}

#[test]
fn an_unrecognised_file_is_refused_with_the_supported_formats() {
    let directory = tempfile::tempdir().unwrap();
    let cases: [(&[u8], &str); 8] = [
        (b"{\"amount\": 5,\n \"pfrom\" 3}", "line 2"),
        (b"", "empty"),
        (b"hello there", "regolancer"),
        (b"{\"a\": 1}", "supported rebalancer"),
        (b"[default]\nstrategy = static\n", "charge-lnd"),
        (b"amount = 5\npfrom = = 3\n", "line 2"),
        (b"amount = \xe2\x80\x9c5\xe2\x80\x9d\npfrom = 3\n", "plain quote"),
        (b"\x7fELF\x02\x01\x01\0\0\0\0\0", ""),
    ];
    for (bytes, words) in cases {
        let refused = import(&[&file(directory.path(), "x", bytes)]);
        assert_eq!(refused.code, 3, "{words}: {}", refused.out);
        assert!(refused.err.replace('\n', " ").contains(words), "{words}: {}", refused.err);
    }
    assert_eq!(import(&[]).code, 2);
    assert_eq!(import(&["nowhere.toml"]).code, 3);
}
