//! Version 1 networks on rings of real lnd nodes, with an agent beside each: cycles and swaps
//! lose nothing, whichever process is killed.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod common;
#[path = "lightning/crashes.rs"]
mod crashes;
#[path = "lightning/proxy.rs"]
mod proxy;
#[path = "lightning/ring.rs"]
mod ring;
#[path = "lightning/spending.rs"]
mod spending;

use common::Agent;
use common::v1::Miner;
use debal_test_support::{needs, wait_for};
use ring::{LIMIT, Ring, Transport};

const NODES: usize = 3;

#[needs(lnd)]
#[test]
fn four_agents_without_a_port_commit_a_cycle_over_their_nodes_connections() {
    // Opposite nodes of the ring are not connected, so one consent and one Go are relayed.
    let mut ring = Ring::new(4, Transport::Lightning);
    ring.start_all();
    ring.wait_for_log("cycle committed", 4);
    assert_eq!(ring.count_in_logs("listening"), 0);
    let doctor = ring.agents[0].json("doctor --config debal.toml");
    assert_eq!(doctor["findings"][1]["severity"], "ok", "the version is a tested one: {doctor}");
    a_member_moves_to_a_group_with_its_books(&ring.agents[0]);
}

fn a_member_moves_to_a_group_with_its_books(agent: &Agent) {
    agent.text("drain");
    // Another thread writes the history.
    let cycles = wait_for("a cycle in the history", LIMIT, || {
        Some(agent.text("cycles --csv")).filter(|cycles| cycles.contains(",cycle,"))
    });
    agent.text("group create next --leave-network");
    assert!(agent.text("group status").contains("this node"));
    assert!(agent.text("cycles --csv").contains(cycles.lines().nth(1).unwrap()));
}

fn mine_until_logged(ring: &Ring, text: &str, times: usize) {
    let miner = Miner::new(&ring.lab);
    wait_for(text, LIMIT, || {
        let is_logged = ring.count_in_logs(text) >= times;
        if !is_logged {
            miner.tick();
        }
        is_logged
    });
}

#[needs(lnd)]
#[test]
fn a_node_that_has_spent_its_balance_buys_more_whatever_is_killed() {
    let mut ring = Ring::new(NODES, Transport::Tcp);
    // Node 0 is left with a tenth of each channel, which no cycle can change.
    ring.lab.pay_next(0, 800_000);
    let before = ring.owned_at_rest();
    // Node 2 knows nothing of swaps. No cycle is large enough to get in the way.
    for agent in &ring.agents[..2] {
        let swaps = "leg_min_sat = 990000\n\
                     [rebalancing]\nmode = \"suggest\"\nenforce_target = true\nfloor = 0.06\n\
                     [swaps]\nenabled = true\nmax_fee_ppm = 90000\nfees_day_sat = 90000\n";
        agent.write("debal.toml", &(agent.read("debal.toml") + swaps));
    }
    ring.start_all();
    let miner = Miner::new(&ring.lab);
    // A swap with node 2 is proposed too, and is never answered.
    spending::approve_until(&ring.agents[0], "swap", || {
        // A request that came to nothing is repeated after some blocks.
        miner.tick();
        ring.count_in_logs("swap confirming") > 0
    });
    mine_until_logged(&ring, "swap confirming", 2);
    assert!(ring.agents[0].text("status").contains(", confirming"));
    for (next, times) in [("swap sweeping", 1), ("swap done", 2)] {
        ring.agents[..2].iter_mut().for_each(Agent::kill);
        ring.lab.restart(1);
        ring.agents[..2].iter_mut().for_each(Agent::start);
        mine_until_logged(&ring, next, times);
    }

    let buyer = &ring.agents[0];
    assert!(buyer.text("drain").contains("nothing is pending"));
    let listed = buyer.json("swaps");
    let sat = listed["swaps"][0]["amount_sat"].as_u64().unwrap();
    assert!(sat > 300_000, "{listed}");
    assert_eq!(ring.owned_at_rest(), [before[0] + sat, before[1] - sat, before[2]]);
    assert_eq!(buyer.metric("debal_swaps_moved_sat"), Some(sat));
    assert!(buyer.text("swaps --csv").contains(&format!(",buyer,{sat},")));
    let profit = buyer.json("profit");
    let fee_sat = listed["swaps"][0]["fee_sat"].as_u64().unwrap();
    assert_eq!(profit[0]["spent_msat"], fee_sat * 1_000, "{profit}");
    assert!(buyer.text("swaps").lines().all(|line| line.len() <= 80));
    assert!(buyer.text("events --kind swap_onchain").contains("Sent "));
    spending::every_view_counts_every_method(&mut ring, fee_sat * 1_000);
    spending::the_library_manager_takes_over(&mut ring);
}
