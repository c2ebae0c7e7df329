//! Version 1 networks of old and new agents, upgraded one by one.

use super::ledger::{pay, unbalanced_ring, wait_for_cycle};
use super::snapshot::{TIMEOUT, output_facts};
use crate::common::v1::{Miner, found_over_tcp};
use crate::common::{Agent, CURRENT_PROGRAM, old_program};
use debal_lnd_lab::Lab;
use debal_test_support::{needs, wait_for};
use serde_json::Value;

/// Three agents, of which those at `old` run the older program.
fn agents(old: &[usize]) -> [Agent; 3] {
    let mut agents = std::array::from_fn(|_| Agent::new());
    for index in old {
        agents[*index].program = old_program();
    }
    agents
}

fn lnd_ring() -> Lab {
    Lab::ring(&debal_lnd_network::programs().unwrap(), 3)
}

/// Restarts an agent with the current program, which must list what the old one listed.
fn upgrade(node: &mut Agent, history: &str) {
    let before = output_facts(&node.run_json(history));
    node.stop();
    node.program = CURRENT_PROGRAM.into();
    node.start();
    let lost = &before - &output_facts(&node.run_json(history));
    assert!(lost.is_empty(), "`debal {history}` lost {lost:?}");
}

fn rows(list: &Value) -> usize {
    list.as_array().map_or(0, Vec::len)
}

#[needs(DEBAL_OLD_BIN)]
#[test]
fn old_and_new_agents_pay_and_rebalance_on_the_ledger() {
    let mut nodes = agents(&[0, 1]);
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

fn start_beside(lab: &Lab, nodes: &mut [Agent], more: impl Fn(usize) -> String) {
    found_over_tcp(nodes, "--epoch-ms 5000 --htlc", |at| {
        let ((directory, port), more) = (lab.place(at), more(at));
        format!(
            "[learning]\nwatch_epochs = 1\n[caps]\npair_cooldown_s = 0\n\
             [lightning]\nsettle = true\ngrpc = \"127.0.0.1:{port}\"\nlnddir = \"{}\"\n\
             network = \"regtest\"\nexposure_sat = 2000000\nexposure_share = 1\n{more}",
            directory.display()
        )
    });
    nodes.iter_mut().for_each(Agent::start);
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
    wait_for("HTLCs to resolve", TIMEOUT, || Some([balance(0)?, balance(1)?, balance(2)?]))
}

#[needs(lnd, DEBAL_OLD_BIN)]
#[test]
fn old_and_new_agents_settle_cycles_on_lnd() {
    let mut nodes = agents(&[0, 1]);
    let lab = lnd_ring();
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
    let mut nodes = agents(&[old]);
    let lab = lnd_ring();
    lab.pay_next(0, 800_000);
    let before = balances(&lab);
    // No cycle is large enough to interfere.
    let settings = "leg_min_sat = 990000\n\
                    [swaps]\nenabled = true\nmax_fee_ppm = 90000\nfees_day_sat = 90000\n";
    // Without demand, an agent buys only to reach a target.
    let target = "[rebalancing]\nenforce_target = true\n";
    start_beside(&lab, &mut nodes[..2], |_| format!("{settings}{target}"));
    let miner = Miner::new(&lab);
    let is_done = |list: &Value| {
        miner.tick();
        list["swaps"][0]["outcome"] == "done"
    };
    nodes[1].until("swaps", is_done);
    let sat = nodes[0].until("swaps", is_done)["swaps"][0]["amount_sat"].as_u64().unwrap();
    assert_eq!(balances(&lab), [before[0] + sat, before[1] - sat, before[2]]);
    upgrade(&mut nodes[old], "swaps");
}

#[needs(lnd, DEBAL_OLD_BIN)]
#[test]
fn an_old_agent_buys_a_swap_from_a_new_one() {
    swap_with_old(0);
}

#[needs(lnd, DEBAL_OLD_BIN)]
#[test]
fn a_new_agent_buys_a_swap_from_an_old_one() {
    swap_with_old(1);
}
