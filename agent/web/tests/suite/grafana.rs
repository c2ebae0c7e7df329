//! Checks that the Grafana dashboard and the alert rules name only metrics that exist.

use std::collections::BTreeSet;
use std::path::Path;

fn text(path: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    std::fs::read_to_string(root.join(path)).unwrap()
}

/// Every `debal_...` in a text.
fn metrics(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with("debal_")).map(str::to_owned).collect()
}

#[test]
fn the_board_and_the_rules_name_only_metrics_that_an_agent_has() {
    let agent = text("agent/src/metrics/mod.rs");
    let fees = text("agent/fees/manager/src/metrics.rs");
    let mut named = metrics(&text("contrib/grafana/debal.json"));
    named.extend(metrics(&text("contrib/grafana/alerts.yml")));
    assert!(named.len() > 12, "{named:?}");
    for name in named {
        let (source, bare) = match name.strip_prefix("debal_fees_") {
            Some(bare) => (&fees, bare),
            None => (&agent, name.strip_prefix("debal_").unwrap()),
        };
        // The encoder adds units and suffixes to the names that the agent registers.
        let suffixes = ["", "_total", "_bucket", "_seconds", "_seconds_bucket"];
        let known = suffixes.iter().filter_map(|suffix| bare.strip_suffix(suffix)).any(|bare| {
            source.contains(&format!("\"{bare}\"")) || source.contains(&format!("\"{bare}_total\""))
        });
        assert!(known, "{name} is no metric");
    }
}

#[test]
fn the_dashboard_needs_only_a_data_source() {
    let board: serde_json::Value =
        serde_json::from_str(&text("contrib/grafana/debal.json")).unwrap();
    assert!(board["__inputs"].is_null() && board["id"].is_null());
    assert_eq!(board["templating"]["list"][0]["type"], "datasource");
    let panels = board["panels"].as_array().unwrap();
    let ids: BTreeSet<u64> = panels.iter().map(|panel| panel["id"].as_u64().unwrap()).collect();
    assert_eq!(ids.len(), panels.len());
}
