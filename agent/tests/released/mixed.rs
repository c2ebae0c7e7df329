//! Networks of old and new agents, upgraded one by one. `DEBAL_OLD_BIN` is the path of an older
//! `debal`; without it these tests are skipped.

use super::ledger::{pay, unbalanced_ring, wait_for_cycle};
use super::node::{Node, current_program, found};
use super::snapshot::{TIMEOUT, output_facts};
use debal_lnd_lab::Lab;
use serde_json::Value;
use std::time::{Duration, Instant};

/// Three nodes, of which those at `old` run the older program.
fn nodes(old: &[usize]) -> Option<[Node; 3]> {
    let Some(path) = std::env::var_os("DEBAL_OLD_BIN") else {
        println!("skipped: set DEBAL_OLD_BIN to the path of an older debal");
        return None;
    };
    let path = std::fs::canonicalize(path).expect("DEBAL_OLD_BIN is the absolute path of a file");
    let program = |at| if old.contains(&at) { path.clone() } else { current_program() };
    Some(std::array::from_fn(|at| Node::running(program(at))))
}

fn lnd_ring() -> Option<Lab> {
    let programs = debal_lnd_lab::programs();
    if programs.is_none() {
        println!("skipped: no lnd here; tests/lnd/build.sh builds it");
    }
    Some(Lab::ring(&programs?, 3))
}

/// Restarts an agent with the current program, which must list what the old one listed.
fn upgrade(node: &mut Node, history: &str) {
    let before = output_facts(&node.run(history));
    node.stop();
    node.program = current_program();
    node.start();
    let lost = &before - &output_facts(&node.run(history));
    assert!(lost.is_empty(), "`debal {history}` lost {lost:?}");
}

fn rows(list: &Value) -> usize {
    list.as_array().map_or(0, Vec::len)
}

#[test]
fn old_and_new_agents_pay_and_rebalance_on_the_ledger() {
    let Some(mut nodes) = nodes(&[0, 1]) else { return };
    unbalanced_ring(&mut nodes);
    // With three members an election needs every vote, and a cycle needs all three.
    wait_for_cycle(&nodes);
    for old in [0, 1] {
        upgrade(&mut nodes[old], "cycles");
        for node in &nodes {
            node.until("status", |status| status["peers"] == 2);
        }
        let cycles = rows(&nodes[0].json("cycles --kind cycle"));
        for at in 0..3 {
            pay(&nodes[(at + 1) % 3], &nodes[at], 350_000);
        }
        nodes[0].until("cycles --kind cycle", |list| rows(list) > cycles);
    }
}

fn start_beside(lab: &Lab, nodes: &mut [Node], more: impl Fn(usize) -> String) {
    found(nodes, "--epoch-ms 5000 --htlc", |at| {
        let ((directory, port), more) = (lab.place(at), more(at));
        format!(
            "[learning]\nwatch_epochs = 1\n[caps]\npair_cooldown_s = 0\n\
             [lightning]\nsettle = true\ngrpc = \"127.0.0.1:{port}\"\nlnddir = \"{}\"\n\
             network = \"regtest\"\nexposure_sat = 2000000\nexposure_share = 1\n{more}",
            directory.display()
        )
    });
    nodes.iter_mut().for_each(Node::start);
}

/// Each node's balance in all its channels, once no HTLC is pending.
fn balances(lab: &Lab) -> [u64; 3] {
    let balance = |at| -> Option<u64> {
        let list = lab.try_cli(at, &["listchannels"])?;
        let local = |channel: &Value| match rows(&channel["pending_htlcs"]) {
            0 => channel["local_balance"].as_str()?.parse::<u64>().ok(),
            _ => None,
        };
        list["channels"].as_array()?.iter().map(local).sum()
    };
    let started = Instant::now();
    loop {
        if let [Some(a), Some(b), Some(c)] = [0, 1, 2].map(balance) {
            return [a, b, c];
        }
        assert!(started.elapsed() < TIMEOUT, "HTLCs stay pending");
        std::thread::sleep(Duration::from_millis(200));
    }
}

#[test]
fn old_and_new_agents_settle_cycles_on_lnd() {
    let Some(mut nodes) = nodes(&[0, 1]) else { return };
    let Some(lab) = lnd_ring() else { return };
    let before = balances(&lab);
    start_beside(&lab, &mut nodes, |_| String::new());
    wait_for_cycle(&nodes);
    nodes[2].json("drain");
    assert_eq!(balances(&lab), before);

    upgrade(&mut nodes[0], "cycles");
    let cycles = rows(&nodes[0].json("cycles --kind cycle"));
    (0..3).for_each(|at| lab.pay_next(at, 350_000));
    nodes[2].json("drain --off");
    nodes[0].until("cycles --kind cycle", |list| rows(list) > cycles);
    nodes[2].json("drain");
    assert_eq!(balances(&lab), before);
}

/// Node 0 buys outbound liquidity from node 1. The old one of them is upgraded afterwards.
fn swap_with_old(old: usize) {
    let Some(mut nodes) = nodes(&[old]) else { return };
    let Some(lab) = lnd_ring() else { return };
    lab.pay_next(0, 800_000);
    let before = balances(&lab);
    // No cycle is large enough to interfere.
    let settings = "leg_min_sat = 990000\n\
                    [swaps]\nenabled = true\nmax_fee_ppm = 90000\nfees_day_sat = 90000\n";
    // Without demand, a current agent buys only to reach a target. An old one lacks that key.
    let target = |at| if at == old { "" } else { "[rebalancing]\nenforce_target = true\n" };
    start_beside(&lab, &mut nodes[..2], |at| format!("{settings}{}", target(at)));
    let is_done = |list: &Value| {
        lab.mine(1);
        std::thread::sleep(Duration::from_secs(1));
        list["swaps"][0]["outcome"] == "done"
    };
    nodes[1].until("swaps", is_done);
    let sat = nodes[0].until("swaps", is_done)["swaps"][0]["amount_sat"].as_u64().unwrap();
    assert_eq!(balances(&lab), [before[0] + sat, before[1] - sat, before[2]]);
    upgrade(&mut nodes[old], "swaps");
}

#[test]
fn an_old_agent_buys_a_swap_from_a_new_one() {
    swap_with_old(0);
}

#[test]
fn a_new_agent_buys_a_swap_from_an_old_one() {
    swap_with_old(1);
}
