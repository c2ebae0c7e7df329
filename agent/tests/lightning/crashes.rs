//! Agents and nodes are killed at named points of a cycle, which then settles on all hops or none.

use crate::NODES;
use crate::common::{Agent, free_address};
use crate::proxy::{Breakpoint, HOLD, Moment, SEND, SETTLE};
use crate::ring::{LIMIT, Ring, Transport};
use debal_test_support::{needs, seed, wait_for};
use std::io::ErrorKind;
use std::path::Path;

/// Both sides of each write of a cycle. The legs are sent in order, and settled in reverse. The
/// hold invoices are created concurrently, so only the first is a reproducible point.
fn kill_points() -> Vec<Breakpoint> {
    let mut points = Vec::new();
    for (method, calls) in [(HOLD, 1), (SEND, NODES), (SETTLE, NODES)] {
        for nth in 1..=calls {
            for moment in [Moment::Before, Moment::After] {
                points.push(Breakpoint { moment, method, nth });
            }
        }
    }
    points
}

/// A cycle that the proxy has stopped.
struct StoppedCycle {
    /// The node whose agent made the call.
    node: usize,
    /// Set if the agent has journaled a leg that its node never received. It cannot know that, so
    /// it waits until this height.
    unsent_leg_expiry: Option<u64>,
}

/// Runs the next cycle of an unbalanced, draining ring up to `point`, and allows no further one.
fn stop_cycle_at(ring: &Ring, point: Breakpoint) -> StoppedCycle {
    let node = ring.proxy.run_to(point, || ring.drain(false));
    ring.drain(true);
    println!("the agent of node {node} is stopped at {point:?}");
    let mut unsent_leg_expiry = None;
    match (point.method, point.moment) {
        (SEND, Moment::Before) => unsent_leg_expiry = Some(expiry(&ring.agents[node], "outgoing")),
        (SEND, Moment::After) => ring.wait_for_open_htlcs(point.nth),
        _ => {}
    }
    StoppedCycle { node, unsent_leg_expiry }
}

fn expiry(agent: &Agent, side: &str) -> u64 {
    let status = agent.json("status");
    let leg = status["legs"].as_array().unwrap().iter().find(|leg| leg["side"] == side);
    leg.and_then(|leg| leg["expiry"].as_u64()).unwrap_or_else(|| panic!("no expiry in {status}"))
}

/// Waits for the end of the cycle. No block is mined beyond the expiry of an unsent leg.
fn wait_for_end(ring: &Ring, cycle: &StoppedCycle) {
    ring.drain(true);
    if let Some(height) = cycle.unsent_leg_expiry {
        ring.mine_to(height);
    }
    ring.wait_until_idle();
}

fn kill_all_agents_and_one_node(ring: &mut Ring, node: usize) {
    ring.kill_all();
    ring.lab.restart(node);
    ring.proxy.resume(&[0, 1, 2]);
    ring.start_all();
}

#[needs(lnd)]
#[test]
fn a_ring_of_real_nodes_settles_all_or_nothing_whatever_is_killed() {
    let points = kill_points();
    let point = points[usize::try_from(seed()).unwrap() % points.len()];
    let mut ring = Ring::new(NODES, Transport::Tcp);
    let before = ring.owned_at_rest();

    a_cycle_that_one_member_cannot_pay_is_rolled_back(&mut ring);
    assert_eq!(ring.owned_at_rest(), before);
    assert!(!ring.is_even());

    ring.agents[1].kill();
    ring.agents[1].start();
    ring.drain(false);
    ring.wait_for_log("cycle committed", 1);
    ring.wait_until_even();
    assert_eq!(ring.owned_at_rest(), before, "a cycle costs nobody anything");
    every_channel_has_a_forecast(&ring.agents[0]);

    ring.unbalance();
    let cycle = stop_cycle_at(&ring, point);
    kill_all_agents_and_one_node(&mut ring, cycle.node);
    wait_for_end(&ring, &cycle);
    assert_eq!(ring.owned_at_rest(), before, "nothing was lost");
    ring.drain(false);
    ring.wait_until_even();
    assert_eq!(ring.owned_at_rest(), before);

    a_second_agent_is_refused(&ring.agents[0]);
    an_agent_is_restored_from_an_old_copy(&mut ring, point);
    assert_eq!(ring.owned_at_rest(), before, "the copy has lost nothing");

    // The alert for an offline node uses this metric.
    let lnd_is_up = || ring.agents[0].metric("debal_backend_up{kind=\"lnd\"}");
    assert_eq!(lnd_is_up(), Some(1));
    ring.lab.without(0, || assert_eq!(lnd_is_up(), Some(0)));
}

/// Starts the agents. That of node 1 may hold invoices, but not pay.
fn a_cycle_that_one_member_cannot_pay_is_rolled_back(ring: &mut Ring) {
    let macaroon = ring.agents[1].path("unable.macaroon").display().to_string();
    let bake = ["bakemacaroon", "--save_to", &macaroon];
    let greet = "uri:/lnrpc.Lightning/SendCustomMessage";
    let permissions =
        ["info:read", "offchain:read", "invoices:read", "invoices:write", "peers:read", greet];
    ring.lab.try_cli(1, &[&bake[..], &permissions].concat()).expect("lnd bakes it");
    ring.agents[0].start();
    ring.agents[1].start_with(&[&format!("lightning.macaroon_path={macaroon}")]);
    ring.agents[2].start();
    ring.wait_for_log("runs DEBAL in this network", 2 * NODES);
    ring.wait_for_log("cycle rolled_back", 1);
    // The leader would plan the cycle again, and the caller's kill would fall anywhere in it.
    ring.drain(true);
    ring.wait_until_idle();
}

fn every_channel_has_a_forecast(agent: &Agent) {
    for channel in agent.json("status")["channels"].as_array().unwrap() {
        let why = agent.json(&["why", channel["channel"].as_str().unwrap()]);
        assert_eq!(why["forecast"]["by"], "learned", "{why}");
    }
}

/// Copies all files of a data directory but the socket and the log.
fn copy(from: &Path, to: &Path) {
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        if entry.file_type().unwrap().is_file() && entry.file_name() != "log" {
            match std::fs::copy(entry.path(), to.join(entry.file_name())) {
                // A running agent replaces files by renaming temporary ones.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                result => _ = result.unwrap(),
            }
        }
    }
}

fn a_second_agent_is_refused(first: &Agent) {
    let mut second = Agent::with_limit(LIMIT);
    copy(first.directory(), second.directory());
    second.spawn_agent(&[&format!("listen=/ip4/127.0.0.1/tcp/{}", free_address().port())]);
    assert!(!second.wait_for_exit().success());
    assert!(second.log().contains("another DEBAL agent"));
}

/// The agent that reaches `point` is replaced by a copy that has no record of the cycle.
fn an_agent_is_restored_from_an_old_copy(ring: &mut Ring, point: Breakpoint) {
    let backups = [(); NODES].map(|()| tempfile::tempdir().unwrap());
    for (agent, backup) in ring.agents.iter().zip(&backups) {
        copy(agent.directory(), backup.path());
    }
    ring.unbalance();
    let cycle = stop_cycle_at(ring, point);
    let agent = &mut ring.agents[cycle.node];
    agent.kill();
    ring.proxy.resume(&[cycle.node]);
    copy(backups[cycle.node].path(), agent.directory());
    agent.start();
    wait_for_end(ring, &cycle);
}

/// If lnd crashes between accepting a payment and signing its HTLC, it lists the payment as in
/// flight for ever, although no channel has the HTLC.
#[needs(lnd)]
#[test]
fn the_ring_rebalances_after_lnd_has_lost_an_htlc_in_a_crash() {
    let mut ring = Ring::new(NODES, Transport::Tcp);
    let before = ring.owned_at_rest();
    ring.start_all();
    ring.wait_until_even();
    // The next cycle has the same opener and the opposite direction, so this node pays second.
    let node = ring.proxy.last_payer().unwrap();
    ring.unbalance();

    // This widens the window from 50 ms, until the next restart.
    let lnd_configuration = ring.lab.place(node).0.join("lnd.conf");
    std::fs::write(&lnd_configuration, "channel-commit-interval=1h\n").unwrap();
    ring.lab.restart(node);
    std::fs::remove_file(lnd_configuration).unwrap();
    let point = Breakpoint { moment: Moment::After, method: SEND, nth: 2 };
    assert_eq!(ring.proxy.run_to(point, || ring.drain(false)), node);
    let newest_payment = |ring: &Ring| {
        let list = ["listpayments", "--include_incomplete", "--max_payments=1"];
        ring.lab.try_cli(node, &list).unwrap()["payments"][0].clone()
    };
    wait_for("the payment", LIMIT, || newest_payment(&ring)["status"] == "IN_FLIGHT");
    let incoming_expiry = expiry(&ring.agents[node], "incoming");
    kill_all_agents_and_one_node(&mut ring, node);

    // lnd cancels the hold invoice 12 or 18 blocks before its expiry, depending on its version.
    ring.drain(true);
    ring.mine_to(incoming_expiry - 12);
    assert_eq!(ring.owned_at_rest(), before);
    println!("lnd lists the payment as {}", newest_payment(&ring)["status"]);
    ring.wait_until_idle();
    ring.drain(false);
    ring.wait_until_even();
    assert_eq!(ring.owned_at_rest(), before);
}
