//! lnd, `status`, `profit`, `top` and the dashboard agree on what an agent has spent.

use crate::common::CURRENT_PROGRAM;
use crate::cycles::{owned_msat, wait_for_books};
use crate::harness::{Harness, LIMIT, ring};
use debal_liquidity::thousands;
use debal_test_support::{needs, report_skipped};
use serde_json::json;
use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::process::Stdio;

#[needs(lnd)]
#[test]
fn every_view_counts_approved_and_manual_rebalances() {
    let mut harness = Harness::new(3, &ring(3, 200));
    let before_msat = owned_msat(&harness, 0);
    let settings =
        format!("[rebalancing]\nmode = \"suggest\"\ninterval_s = 1\n{}", harness.targets(1, 2));
    harness.start_member(0, &settings);

    let agent = &harness.agents[0];
    let listed = agent.until("approvals", |list| list["approvals"][0]["method"] == "circular");
    let [id, from, to] =
        ["id", "from", "to"].map(|key| listed["approvals"][0][key].as_str().unwrap());
    agent.text(&["approve", id]);
    agent.wait_for_rows("cycles");
    harness.until("the HTLC to be resolved", || !harness.has_htlcs(0));
    agent.json(&["rebalance", "--from", from, "--to", to, "--amount", "50000"]);

    let spent_msat = wait_for_books(&harness, 0, before_msat).unsigned_abs();
    assert!(spent_msat > 20_000, "{spent_msat}");
    agent.until("status", |status| status["fees_day_msat"] == spent_msat);
    assert_eq!(agent.request(json!({ "op": "money", "days": 30 }))["spent_msat"], spent_msat);

    let sat = thousands(spent_msat / 1_000);
    let profit = agent.text("profit");
    let row = profit.lines().find(|line| line.starts_with("rebalances by DEBAL")).unwrap();
    assert!(row.ends_with(&format!(" -{sat}")), "{sat}: {profit}");

    // `top` shows all costs, and `debal profit` has just read those on chain.
    let costs_msat =
        agent.request(json!({ "op": "money", "days": 30 }))["costs_msat"].as_u64().unwrap();
    assert!(costs_msat >= spent_msat);
    top_shows(agent.directory(), &format!(" -{} sat", thousands(costs_msat / 1_000)));
}

/// Waits until `debal top` has `text` on its screen. util-linux's `script` gives it a terminal.
fn top_shows(directory: &Path, text: &str) {
    let version = debal_test_support::command("script", directory).arg("--version").output();
    if !version.is_ok_and(|it| String::from_utf8_lossy(&it.stdout).contains("util-linux")) {
        return report_skipped("the check of `debal top`, which needs util-linux's script");
    }
    let line =
        format!("stty rows 24 cols 160; timeout --foreground {} \"$DEBAL\" top", LIMIT.as_secs());
    let mut script = debal_test_support::command("script", directory);
    script.args(["-qc", &line, "/dev/null"]).env("SHELL", "/bin/sh");
    script.env("DEBAL", CURRENT_PROGRAM).env("DEBAL_DATA_DIR", directory);
    let mut top = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut output = top.stdout.take().unwrap();
    let mut written = Vec::new();
    let mut chunk = [0; 4_096];
    while !screen(&written).contains(text) {
        let count = output.read(&mut chunk).unwrap();
        assert!(count > 0, "no {text:?} in {}", screen(&written));
        written.extend(&chunk[..count]);
    }
    top.stdin.as_mut().unwrap().write_all(b"q").unwrap();
    std::io::copy(&mut output, &mut std::io::sink()).unwrap();
    top.wait().unwrap();
}

/// The characters on a terminal. Only the cells that change are drawn, after a cursor move.
fn screen(written: &[u8]) -> String {
    let mut cells = BTreeMap::new();
    let mut row = 0;
    let mut column = 0;
    for part in String::from_utf8_lossy(written).split("\u{1b}[") {
        let Some(end) = part.find(|it: char| it.is_ascii_alphabetic()) else { continue };
        if let Some((y, x)) = part[..end].split_once(';').filter(|_| &part[end..=end] == "H") {
            (row, column) = (y.parse().unwrap(), x.parse().unwrap());
        }
        for character in part[end + 1..].chars() {
            cells.insert((row, column), character);
            column += 1;
        }
    }
    let all = (1..=24).flat_map(|row| (1..=160).map(move |column| (row, column)));
    all.map(|cell| cells.get(&cell).unwrap_or(&' ')).collect()
}
