//! One short sequence on real lnd and on both scripted nodes, which must look alike to the agent.

use super::machine::{Implementation, Machine};
use super::world::{Business, Direction, Flow, HOUR_S, Kind, Random, START_S, World};
use crate::node::real::{admin_table, forward, rebalance_with_lncli, ring};
use debal_test_support::{needs, wait_for};
use debal_tests::lnd_lab::CAPACITY_SAT;
use serde_json::Value;

const FORWARD_SAT: u64 = 200_000;
const PAYMENT_SAT: u64 = 70_000;
const RECEIPT_SAT: u64 = 220_000;
/// The scripted channels have neither a commitment fee nor a buffer for its rise.
const COMMITMENT_MSAT: u64 = 15_000_000;

/// The ring's node 0 after the sequence.
fn scripted_world(rebalance_fee_msat: u64) -> World {
    let mut world = World::new(Business::Shop, Random::new(0));
    world.now_s = START_S;
    for local_percent in [90, 10] {
        let peer = world.new_peer();
        world.open(peer, CAPACITY_SAT, local_percent);
    }

    for flow in [
        Flow::new(Kind::Forward, 1_000 * FORWARD_SAT, 2 * FORWARD_SAT).between(1, 0),
        Flow::new(Kind::Own, 1_000 * PAYMENT_SAT, 0).through(Direction::Send, 0),
        Flow::new(Kind::Own, 1_000 * RECEIPT_SAT, 0).through(Direction::Receive, 1),
        Flow::new(Kind::OtherRebalance, 20_000_000, rebalance_fee_msat).between(0, 1),
    ] {
        assert!(world.settle(flow));
    }
    world.now_s += HOUR_S;
    world
}

fn compare(real: &Value, scripted: &Value, fields: &[&str], tolerance: u64) -> Result<(), String> {
    for field in fields {
        let [real, scripted] = [real, scripted].map(|answer| answer[field].as_u64());
        if real.zip(scripted).is_none_or(|(one, other)| one.abs_diff(other) > tolerance) {
            return Err(format!("{field}: {real:?} on lnd, but {scripted:?} on the scripted node"));
        }
    }
    Ok(())
}

#[needs(lnd, faketime)]
#[test]
fn the_scripted_nodes_give_the_books_and_totals_of_real_lnd() {
    let mut lab = ring();
    forward(&lab, FORWARD_SAT);
    lab.pay_next(0, PAYMENT_SAT);
    lab.pay_next(2, RECEIPT_SAT);
    let mut world = scripted_world(rebalance_with_lncli(&lab));
    world.channels[0].offline_until_s = u64::MAX;

    let agent = crate::node::start(&admin_table(&lab, 0), "");
    lab.without(1, || {
        for implementation in [Implementation::Lnd, Implementation::Cln] {
            let mut machine = Machine::new(implementation, world.clone());
            machine.start();
            let status = machine.status();
            let books = machine.profit();
            wait_for("the same figures", agent.limit, || {
                let totals = ["can_send_msat", "can_receive_msat"];
                compare(&agent.json("status"), &status, &totals, COMMITMENT_MSAT)?;
                let sums = ["earned_msat", "spent_msat", "other_rebalances_msat"];
                compare(&agent.json("profit --by node")[0], &books, &sums, 0)
            });
        }
    });
}
