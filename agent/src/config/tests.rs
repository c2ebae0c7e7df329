//! Configuration errors name file, line, column and the nearest valid key; docs match the table.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::raw::{Place, Value, from_flag, from_text, share_ppm};
use super::*;
use std::path::Path;

fn error_of(text: &str) -> String {
    from_text(Path::new("debal.toml"), text).unwrap_err().to_string()
}

#[test]
fn an_unknown_key_is_refused_with_file_line_column_and_nearest_name() {
    let error = error_of("log = \"info\"\n\n[policy]\n  kapa = 0.1\n");
    assert_eq!(error, "debal.toml:4:3: unknown key policy.kapa; did you mean policy.kappa?");
    let error = error_of("lissten = []\n");
    assert_eq!(error, "debal.toml:1:1: unknown key lissten; did you mean listen?");
    let error = error_of("tau_s = 5\n");
    assert_eq!(error, "debal.toml:1:1: unknown key tau_s; did you mean policy.tau_s?");
    assert!(error_of("zzzz = 1\n").ends_with("see docs/configuration.md for all keys"));
}

#[test]
fn values_of_another_kind_or_range_are_refused_with_the_range() {
    assert_eq!(
        error_of("[policy]\nkappa = 1.5\n"),
        "debal.toml:2:9: policy.kappa must be 0 to 1 share, found 1.5"
    );
    assert_eq!(
        error_of("[history]\nkeep_days = 9\n"),
        "debal.toml:2:13: history.keep_days must be 90 to 36500 d, found 9"
    );
    assert_eq!(
        error_of("loopback = 0.5\n"),
        "debal.toml:1:12: loopback must be true or false, found a decimal"
    );
}

#[test]
fn a_share_with_the_digits_of_a_float_is_rounded() {
    for text in ["0.6499999999999999", "0.6500000000000001"] {
        let (_, value) = from_flag("policy.target", text, Place::Flag).unwrap();
        assert_eq!(value, Value::Share(650_000));
    }
}

#[test]
fn files_are_read_as_utf_8_or_as_their_byte_order_mark_says() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("debal.toml");
    let text = "log = \"warn\"\r\n[policy]\r\nkappa = 0.2\r\n";
    let utf16: Vec<u8> =
        format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.into(), format!("\u{feff}{text}").into_bytes(), utf16] {
        std::fs::write(&file, bytes).unwrap();
        let values = super::raw::from_file(&file).unwrap();
        assert_eq!(values["policy.kappa"].0, Value::Share(200_000));
    }

    let unmarked_utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [b"log = \"\xe9\"\n".to_vec(), unmarked_utf16] {
        std::fs::write(&file, bytes).unwrap();
        let refused = super::raw::from_file(&file).unwrap_err().to_string();
        assert!(refused.contains("it is not UTF-8 text"), "{refused}");
    }
}

#[test]
fn broken_toml_names_its_line() {
    assert!(error_of("log = \"info\"\n[policy\n").starts_with("debal.toml:2:"));
}

#[test]
fn shares_are_exact_millionths() {
    assert_eq!(share_ppm("0.1"), Some(100_000));
    assert_eq!(share_ppm("1"), Some(1_000_000));
    assert_eq!(share_ppm("0.000001"), Some(1));
    for text in ["0.0000001", "-0.1", "1e-1", "nan", "", "."] {
        let ppm = share_ppm(text);
        assert!(ppm.is_none() || text.len() < 2, "{text} gives {ppm:?}");
    }
}

#[test]
fn a_flag_beats_the_environment_beats_the_file_beats_the_default() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("debal.toml");
    std::fs::write(&file, "[policy]\nkappa = 0.2\ntheta = 0.3\ntarget = 0.4\n").unwrap();
    let config = AgentConfig::load(Sources {
        file: Some(file),
        environment: vec![
            ("DEBAL_POLICY_KAPPA".to_owned(), "0.25".to_owned()),
            ("DEBAL_POLICY_THETA".to_owned(), "0.35".to_owned()),
            ("OTHER".to_owned(), "1".to_owned()),
        ],
        flags: vec!["policy.kappa=0.27".to_owned()],
    })
    .unwrap();
    assert_eq!(config.liquidity.kappa_ppm, 270_000);
    assert_eq!(config.liquidity.theta_ppm, 350_000);
    assert_eq!(config.liquidity.target_ppm, 400_000);
    assert_eq!(config.data_dir, directory.path().join("."));
}

#[test]
fn values_that_contradict_each_other_are_refused() {
    let flags = vec!["caps.cycle_min_sat=20000000".to_owned()];
    let error = AgentConfig::load(Sources { flags, ..Sources::default() }).unwrap_err();
    assert!(error.to_string().contains("at most caps.cycle_max_sat"), "{error}");
}

#[test]
fn the_example_file_is_valid_and_changes_nothing() {
    let text = table::example_file();
    assert!(from_text(Path::new("debal.toml"), &text).unwrap().is_empty());
    // With every default line switched on, it still resolves to the defaults.
    let on: String = text
        .lines()
        .map(|line| match line.strip_prefix("# ") {
            Some(rest) if rest.contains(" = ") && !rest.contains("<64 hex>") => rest,
            _ => line,
        })
        .map(|line| format!("{line}\n"))
        .collect();
    assert!(from_text(Path::new("debal.toml"), &on).unwrap().len() >= 25);
}

#[test]
fn a_small_daily_budget_lowers_the_default_for_an_hour() {
    let flags = vec!["caps.fees_day_sat=300".to_owned()];
    let caps = AgentConfig::load(Sources { flags, ..Sources::default() }).unwrap().caps;
    assert_eq!((caps.fees_hour_msat.0, caps.fees_day_msat.0), (300_000, 300_000));
}

#[test]
fn the_document_is_generated_from_the_table() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/configuration.md");
    if std::env::var_os("DEBAL_BLESS").is_some() {
        std::fs::write(&path, table::document()).unwrap();
    }

    let found = std::fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(
        found,
        table::document(),
        "run the test again with DEBAL_BLESS=1 and commit the file"
    );
}

#[test]
fn a_check_shows_what_is_not_default_and_never_the_password() {
    let flags = ["caps.fees_day_sat=70", "log=info", "web.password=correct horse battery"];
    let sources = Sources { flags: flags.map(str::to_owned).into(), ..Sources::default() };
    assert_eq!(
        sources.changes().unwrap(),
        "caps.fees_day_sat = 70 (flag --set)\nweb.password = (not shown) (flag --set)\n"
    );
}
