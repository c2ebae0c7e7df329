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
use debal_lnd_lab::Lab;
use debal_test_support::{needs, seed, wait_for};
use proxy::{Breakpoint, Moment, PUBLISH, SEND, SETTLE};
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

const BUYER: usize = 0;
const SELLER: usize = 1;

fn mine_until(lab: &Lab, what: &str, is_done: impl Fn() -> bool) {
    let miner = Miner::new(lab);
    wait_for(what, LIMIT, || {
        let is_done = is_done();
        if !is_done {
            miner.tick();
        }
        is_done
    });
}

/// One point in each of a swap's three steps.
struct SwapKillPoints {
    funding: Breakpoint,
    payment: Breakpoint,
    sweep: Breakpoint,
}

impl SwapKillPoints {
    /// Twelve consecutive seeds give all combinations.
    fn choose(seed: usize) -> Self {
        let first = |moment, method| Breakpoint { moment, method, nth: 1 };
        let moments = [Moment::Before, Moment::After];
        // A payment that was journaled but never sent rolls the swap back, so it is not among them.
        let payments = [
            first(Moment::After, SEND),
            first(Moment::Before, SETTLE),
            first(Moment::After, SETTLE),
        ];
        Self {
            funding: first(moments[seed % 2], PUBLISH),
            payment: payments[seed / 4 % payments.len()],
            sweep: first(moments[seed / 2 % 2], PUBLISH),
        }
    }
}

fn kill_both_agents_and_the_sellers_node(ring: &mut Ring) {
    ring.agents[..=SELLER].iter_mut().for_each(Agent::kill);
    ring.lab.restart(SELLER);
    ring.proxy.resume(&[BUYER, SELLER]);
}

/// Starts the agents that are down, and returns the node whose agent has reached `point`.
fn run_swap_to(ring: &mut Ring, point: Breakpoint) -> usize {
    ring.proxy.run_to(point, || {
        // One agent may reach the point before the other is ready.
        for agent in ring.agents[..=SELLER].iter_mut().filter(|agent| !agent.is_started()) {
            agent.spawn_agent(&[]);
        }
        mine_until(&ring.lab, point.method, || ring.proxy.is_stopped());
    })
}

/// Node 0 buys from node 1, and both are killed in each step.
fn swap_with_three_crashes(ring: &mut Ring, points: &SwapKillPoints) {
    let funder = ring.proxy.run_to(points.funding, || {
        let miner = Miner::new(&ring.lab);
        // A swap with node 2 is proposed too, and is never answered.
        spending::approve_until(&ring.agents[BUYER], "swap", || {
            // A request that came to nothing is repeated after some blocks.
            miner.tick();
            ring.proxy.is_stopped()
        });
    });
    assert_eq!(funder, BUYER);
    kill_both_agents_and_the_sellers_node(ring);

    if points.funding.moment == Moment::Before {
        // The seller gives up after six blocks without the funding.
        ring.agents[BUYER].start();
        wait_for("the funding to be published", LIMIT, || {
            ring.lab.try_cli(BUYER, &["walletbalance"]).unwrap()["unconfirmed_balance"] != "0"
        });
    }
    run_swap_to(ring, points.payment);
    let is_settled = points.payment.method == SETTLE && points.payment.moment == Moment::After;
    ring.wait_for_open_htlcs(usize::from(!is_settled));
    assert!(ring.agents[BUYER].text("status").contains(", confirming"));
    kill_both_agents_and_the_sellers_node(ring);

    assert_eq!(run_swap_to(ring, points.sweep), SELLER);
    ring.wait_for_open_htlcs(0);
    kill_both_agents_and_the_sellers_node(ring);

    ring.agents[..=SELLER].iter_mut().for_each(Agent::start);
    // The seller also lists the requests that came to nothing.
    let has_ended = |agent: &Agent| {
        agent.json("swaps")["swaps"].as_array().unwrap().iter().any(|swap| swap["stage"] == "done")
    };
    mine_until(&ring.lab, "the end of the swap", || ring.agents[..=SELLER].iter().all(has_ended));
}

#[needs(lnd)]
#[test]
fn a_node_that_has_spent_its_balance_buys_more_whatever_is_killed() {
    let points = SwapKillPoints::choose(seed().try_into().unwrap());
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
    swap_with_three_crashes(&mut ring, &points);

    let buyer = &ring.agents[BUYER];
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
