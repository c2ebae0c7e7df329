//! A member's spending on a swap, a circular payment, a manual rebalance and a paid cycle, as lnd,
//! `status`, `profit`, `top` and the dashboard have it.

use crate::NODES;
use crate::common::{Agent, CURRENT_PROGRAM};
use crate::ring::{LIMIT, Ring};
use debal::manager::{ChannelId, Manager, Msat};
use debal_liquidity::thousands;
use debal_test_support::{report_skipped, wait_for};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::process::Stdio;

/// Approves the proposals of one method until `done`, and returns the last.
pub fn approve_until(agent: &Agent, method: &str, done: impl Fn() -> bool) -> Value {
    let mut last = Value::Null;
    wait_for(&format!("a {method} to begin"), LIMIT, || {
        if done() {
            return Ok(());
        }
        let listed = agent.json("approvals");
        let mut waiting = listed["approvals"].as_array().unwrap().iter();
        if let Some(proposal) = waiting.find(|proposal| proposal["method"] == method) {
            agent.text(&["approve", proposal["id"].as_str().unwrap()]);
            last = proposal.clone();
        }
        Err(listed)
    });
    assert!(!last.is_null(), "a {method} began without approval");
    last
}

/// Adds the other methods to the swap that node 0 has bought.
pub fn every_view_counts_every_method(ring: &mut Ring, swap_msat: u64) {
    let before_sat = ring.owned_at_rest()[0];
    // A channel below its own target is no source for another target.
    let status = ring.agents[0].json("status");
    let channels = status["channels"].as_array().unwrap().iter();
    let fullest = channels.max_by_key(|channel| channel["local_msat"].as_u64()).unwrap();
    let target = format!("[channels.{}]\ntarget = 0.06\n", fullest["channel"].as_str().unwrap());
    ring.agents[0].write("debal.toml", &(ring.agents[0].read("debal.toml") + &target));
    ring.drain(false);
    let circular = approve_until(&ring.agents[0], "circular", || ring.count_in_logs("Moved ") > 0);
    let [from, to] = ["from", "to"].map(|end| circular[end].as_str().unwrap());
    ring.agents[0].json(&["rebalance", "--from", to, "--to", from, "--amount", "50000"]);
    pay_for_a_cycle(ring, (to, from));

    // The history follows the core within seconds.
    let agent = &ring.agents[0];
    let spent = agent.json("status")["fees_day_msat"].as_u64().unwrap();
    agent.until("profit", |rows| {
        let rows = rows.as_array().unwrap().iter();
        rows.map(|row| row["spent_msat"].as_u64().unwrap()).sum::<u64>() == spent
    });
    let rows = agent.json("cycles");
    let paid = |kind: &str| {
        let rows = rows.as_array().unwrap().iter();
        rows.filter(|row| row["kind"] == kind && row["net_msat"].as_i64() < Some(0)).count()
    };
    assert!(paid("cycle") >= 1 && paid("rebalance") >= 3, "{rows}");
    // lnd rounds each of the two balances down.
    let routing_msat = (before_sat - ring.owned_at_rest()[0]) * 1_000;
    assert!(spent.abs_diff(swap_msat + routing_msat) < 2_000, "{spent} {swap_msat} {routing_msat}");

    assert_eq!(agent.request(json!({ "op": "money", "days": 30 }))["spent_msat"], spent);
    let sat = thousands(spent / 1_000);
    assert!(agent.text("status").contains(&format!(", {sat} of ")));
    assert!(agent.text("profit").contains(&format!("spent {sat}, ")));
    top_shows(agent.directory(), &format!(" -{sat} sat"));
}

/// Node 0 sets targets that the others, who need nothing themselves, meet at a price.
fn pay_for_a_cycle(ring: &mut Ring, (from, to): (&str, &str)) {
    ring.agents[0].text("drain");
    ring.kill_all();
    for (node, agent) in ring.agents.iter().enumerate() {
        let text = agent.read("debal.toml");
        let founded = text.split("leg_min_sat").next().unwrap();
        let more = match node {
            0 => format!(
                "[rebalancing]\nbudget_day_sat = 90000\n\
                 [channels.{from}]\ntarget = 0.15\n[channels.{to}]\ntarget = 0.5\n"
            ),
            _ => "[policy]\nprice_ppm = 50\ndead_band = 0.45\nlend_band = 0.45\n".to_owned(),
        };
        agent.write("debal.toml", &format!("{founded}{more}"));
    }
    ring.start_all();
    ring.wait_for_log("cycle committed", NODES);
    ring.agents[0].text("drain");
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
    let (mut output, mut written, mut chunk) = (top.stdout.take().unwrap(), Vec::new(), [0; 4_096]);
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
    let (mut cells, mut row, mut column) = (BTreeMap::new(), 0, 0);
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

/// A program takes the place of node 0's agent, with swaps, and rebalances within the same budget.
pub fn the_library_manager_takes_over(ring: &mut Ring) {
    let mut status = ring.agents[0].json("status");
    ring.kill_all();
    let agent = &ring.agents[0];
    let channels = status["channels"].as_array_mut().unwrap();
    channels.sort_by_key(|channel| channel["local_msat"].as_u64());
    let [to, from]: [ChannelId; 2] =
        [0, 1].map(|at| channels[at]["channel"].as_str().unwrap().parse().unwrap());
    let (lnd, port) = ring.lab.place(0);
    let builder =
        Manager::builder().data_dir(agent.directory()).set("listen", "/ip4/127.0.0.1/tcp/0");
    let builder = builder.set("lightning.lnddir", lnd.to_str().unwrap());
    let builder = builder.set("lightning.grpc", &format!("127.0.0.1:{port}"));
    let builder = builder.set("lightning.network", "regtest").set("lightning.settle", "true");
    let builder = builder.set("swaps.enabled", "true").set("swaps.fees_day_sat", "90000");
    let mut manager = builder.build().unwrap();
    manager.start().unwrap();
    let paid = manager.rebalance(from, to, Msat(60_000_000)).unwrap();
    let (before, after) = (status["fees_day_msat"].as_u64().unwrap(), agent.json("status"));
    assert!(paid.fee_msat > 0 && after["fees_day_msat"] == before + paid.fee_msat, "{after}");
    assert_eq!(after["budget_day_msat"], 95_000_000, "the budget includes that of swaps");
    manager.stop().unwrap();
}
