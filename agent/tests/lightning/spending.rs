//! A member's spending on a swap, a circular payment, a manual rebalance and a paid cycle, as lnd,
//! `status`, `profit`, `top` and the dashboard have it.

use super::{Agents, LIMIT, NODES, lab, owned_at_rest};
use debal::manager::{ChannelId, Manager, Msat};
use debal_liquidity::thousands;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Runs a command for node 0.
type Ask<'a> = &'a dyn Fn(&[&str]) -> String;

fn json(ask: Ask<'_>, words: &[&str]) -> Value {
    serde_json::from_str(&ask(&[words, &["--json"]].concat())).unwrap()
}

/// Approves the proposals of one method until `done`, and returns the last.
pub fn approve_until(ask: Ask<'_>, method: &str, done: impl Fn() -> bool) -> Value {
    let (started, mut last) = (Instant::now(), Value::Null);
    while !done() {
        let listed = json(ask, &["approvals"]);
        let mut waiting = listed["approvals"].as_array().unwrap().iter();
        if let Some(proposal) = waiting.find(|proposal| proposal["method"] == method) {
            ask(&["approve", proposal["id"].as_str().unwrap()]);
            last = proposal.clone();
        }
        assert!(started.elapsed() < LIMIT, "no {method} began: {listed}\n{}", ask(&["swaps"]));
        std::thread::sleep(Duration::from_millis(500));
    }
    assert!(!last.is_null(), "a {method} began without approval");
    last
}

/// Adds the other methods to the swap that node 0 has bought.
pub fn every_view_counts_every_method(
    lab: &lab::Lab,
    agents: &mut Agents,
    ask: Ask<'_>,
    swap_msat: u64,
) {
    let before_sat = owned_at_rest(lab)[0];
    agents.drain(false);
    let circular = approve_until(ask, "circular", || agents.said("Moved ") > 0);
    let [from, to] = ["from", "to"].map(|end| circular[end].as_str().unwrap());
    json(ask, &["rebalance", "--from", to, "--to", from, "--amount", "50000"]);
    pay_for_a_cycle(agents, ask, (to, from));

    // The history follows the core within seconds.
    let (started, spent) =
        (Instant::now(), json(ask, &["status"])["fees_day_msat"].as_u64().unwrap());
    let profit = || {
        let rows = json(ask, &["profit"]);
        rows.as_array().unwrap().iter().map(|row| row["spent_msat"].as_u64().unwrap()).sum::<u64>()
    };
    while profit() != spent {
        assert!(started.elapsed() < LIMIT, "{spent} msat\n{}", ask(&["cycles", "--csv"]));
        std::thread::sleep(Duration::from_millis(200));
    }
    let rows = json(ask, &["cycles"]);
    let paid = |kind: &str| {
        let rows = rows.as_array().unwrap().iter();
        rows.filter(|row| row["kind"] == kind && row["net_msat"].as_i64() < Some(0)).count()
    };
    assert!(paid("cycle") >= 1 && paid("rebalance") >= 3, "{rows}");
    // lnd rounds each of the two balances down.
    let routing_msat = (before_sat - owned_at_rest(lab)[0]) * 1_000;
    assert!(spent.abs_diff(swap_msat + routing_msat) < 2_000, "{spent} {swap_msat} {routing_msat}");

    let mut socket = UnixStream::connect(agents.place(0).join("control.sock")).unwrap();
    writeln!(socket, r#"{{"id":1,"op":"money","days":30}}"#).unwrap();
    let dashboard = BufReader::new(socket).lines().next().unwrap().unwrap();
    assert_eq!(serde_json::from_str::<Value>(&dashboard).unwrap()["ok"]["spent_msat"], spent);
    let sat = thousands(spent / 1_000);
    assert!(ask(&["status"]).contains(&format!(", {sat} of ")));
    assert!(ask(&["profit"]).contains(&format!("spent {sat}, ")));
    top_shows(&agents.place(0), &format!(" -{sat} sat"));
}

/// Node 0 sets targets that the others, who need nothing themselves, meet at a price.
fn pay_for_a_cycle(agents: &mut Agents, ask: Ask<'_>, (from, to): (&str, &str)) {
    ask(&["drain"]);
    let started = agents.said("agent started");
    for node in 0..NODES {
        agents.kill(node);
        let file = agents.place(node).join("debal.toml");
        let text = std::fs::read_to_string(&file).unwrap();
        let founded = text.split("leg_min_sat").next().unwrap();
        let more = match node {
            0 => format!(
                "[rebalancing]\nbudget_day_sat = 90000\n\
                 [channels.{from}]\ntarget = 0.15\n[channels.{to}]\ntarget = 0.5\n"
            ),
            _ => "[policy]\nprice_ppm = 50\ndead_band = 0.45\nlend_band = 0.45\n".to_owned(),
        };
        std::fs::write(file, format!("{founded}{more}")).unwrap();
    }
    (0..NODES).for_each(|node| agents.start(node, None));
    agents.wait_for("agent started", started + NODES);
    agents.wait_for("cycle committed", NODES);
    ask(&["drain"]);
}

/// Waits until `debal top` has `text` on its screen. util-linux's `script` gives it a terminal.
fn top_shows(directory: &Path, text: &str) {
    let version = Command::new("script").arg("--version").output();
    if !version.is_ok_and(|it| String::from_utf8_lossy(&it.stdout).contains("util-linux")) {
        return println!("skipped `debal top`: util-linux's script is not installed");
    }
    let line =
        format!("stty rows 24 cols 160; timeout --foreground {} \"$DEBAL\" top", LIMIT.as_secs());
    let mut script = Command::new("script");
    script.args(["-qc", &line, "/dev/null"]).env("SHELL", "/bin/sh");
    script.env("DEBAL", env!("CARGO_BIN_EXE_debal")).env("DEBAL_DATA_DIR", directory);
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
pub fn the_library_manager_takes_over(lab: &lab::Lab, agents: &mut Agents, ask: Ask<'_>) {
    let mut status = json(ask, &["status"]);
    (0..NODES).for_each(|node| agents.kill(node));
    let channels = status["channels"].as_array_mut().unwrap();
    channels.sort_by_key(|channel| channel["local_msat"].as_u64());
    let [to, from]: [ChannelId; 2] =
        [0, 1].map(|at| channels[at]["channel"].as_str().unwrap().parse().unwrap());
    let (lnd, port) = lab.place(0);
    let builder =
        Manager::builder().data_dir(agents.place(0)).set("listen", "/ip4/127.0.0.1/tcp/0");
    let builder = builder.set("lightning.lnddir", lnd.to_str().unwrap());
    let builder = builder.set("lightning.grpc", &format!("127.0.0.1:{port}"));
    let builder = builder.set("lightning.network", "regtest").set("lightning.settle", "true");
    let builder = builder.set("swaps.enabled", "true").set("swaps.fees_day_sat", "90000");
    let mut manager = builder.build().unwrap();
    manager.start().unwrap();
    let paid = manager.rebalance(from, to, Msat(60_000_000)).unwrap();
    let (before, after) = (status["fees_day_msat"].as_u64().unwrap(), json(ask, &["status"]));
    assert!(paid.fee_msat > 0 && after["fees_day_msat"] == before + paid.fee_msat, "{after}");
    assert_eq!(after["budget_day_msat"], 95_000_000, "the budget includes that of swaps");
    manager.stop().unwrap();
}
