//! Short scenarios on the soak's machine, each with one situation that must start no swap.

use super::events::ENABLED_AFTER_S;
use super::machine::{Implementation, Machine};
use super::run::Run;
use super::webhook::Message;
use super::world::{Business, DAY_S, Direction, Flow, HOUR_S, Kind, Random, START_S, World};
use debal_test_support::needs;

/// A node with a channel of 10,000,000 sat for each percentage.
fn node(business: Business, local_percents: &[u64]) -> World {
    let mut world = World::new(business, Random::new(0));
    world.now_s = START_S - 40 * DAY_S;
    for percent in local_percents {
        let peer = world.new_peer();
        world.open(peer, 10_000_000, *percent);
    }
    world
}

/// Adds 40 days, each with four such payments and then `daily`.
fn add_history(world: &mut World, payment: Flow, daily: impl Fn(&mut World, u64)) {
    for day in 1..=40 {
        for _ in 0..4 {
            world.now_s += 6 * HOUR_S;
            assert!(world.settle(payment));
        }
        daily(world, day);
    }
}

fn own(direction: Direction, sat: u64) -> Flow {
    Flow::new(Kind::Own, 1_000 * sat, 0).through(direction, 0)
}

fn run_interval(machine: &mut Machine) {
    machine.world.now_s += Run::INTERVAL_S;
    machine.run_round();
}

/// Starts the agent, which must ask instead of warning. Returns the command that it proposes.
fn proposal(machine: &mut Machine, question: &str) -> String {
    machine.start();
    run_interval(machine);
    assert!(machine.webhook.inbox().unread.is_empty());
    let texts = machine.webhook.inbox().ordinary.clone();
    assert_eq!(texts.iter().filter(|text| text.contains(question)).count(), 1, "{texts:?}");

    let status = machine.status();
    let item = status["todo"].as_array().unwrap().iter().find(|item| item["id"] == "role").unwrap();
    assert!(item["title"].as_str().unwrap().contains(question), "{item}");
    item["command"].as_str().unwrap().to_owned()
}

#[needs(faketime)]
#[test]
fn unrecognised_swaps_of_a_shop_raise_a_question_and_a_payers_role_makes_it_a_warning() {
    let mut world = node(Business::Payer, &[10]);
    add_history(&mut world, own(Direction::Receive, 100_000), |world, day| {
        assert!(!day.is_multiple_of(3) || world.settle(own(Direction::Send, 1_200_000)));
    });
    let mut machine = Machine::new(Implementation::Cln, world);
    assert_eq!(proposal(&mut machine, "need to send"), "debal set role receiver");

    machine.stop();
    machine.declare_role();
    machine.start();
    let messages = machine.webhook.inbox().unread.clone();
    let [Message::CapacityLow(warning)] = &messages[..] else { panic!("{messages:?}") };
    assert!(warning.role_declared && warning.direction == Direction::Send);
}

#[needs(faketime)]
#[test]
fn receipts_that_refill_forwards_are_in_doubt_only_without_an_older_payment() {
    let mut world = node(Business::Shop, &[90, 90]);
    assert!(world.settle(own(Direction::Send, 1_000)));
    let forward = Flow::new(Kind::Forward, 100_000_000, 0).between(0, 1);
    add_history(&mut world, forward, |world, _| {
        assert!(world.settle(Flow::new(Kind::OtherRebalance, 400_000_000, 0).between(1, 0)));
    });

    let mut machine = Machine::new(Implementation::Lnd, world.clone());
    machine.node.publish(&machine.world);
    machine.node.delete_records();
    assert_eq!(proposal(&mut machine, "need to receive"), "debal set role router");

    // The same receipts, as sales.
    for flow in world.flows.iter_mut().filter(|flow| flow.kind == Kind::OtherRebalance) {
        *flow = Flow { kind: Kind::Own, outgoing: None, ..*flow };
    }
    let mut machine = Machine::new(Implementation::Lnd, world);
    machine.start();
    assert_eq!(machine.warning_ids().len(), 1);
}

#[needs(faketime)]
#[test]
fn after_a_power_cut_a_disabled_side_is_awaited_for_half_an_hour() {
    let mut world = node(Business::Shop, &[10, 80]);
    add_history(&mut world, own(Direction::Receive, 100_000), |world, _| {
        world.channels[0].local_msat = 1_000_000_000;
    });
    let mut machine = Machine::new(Implementation::Lnd, world);
    machine.declare_role();
    machine.start();

    for (disabled_s, warnings) in [(ENABLED_AFTER_S, 0), (DAY_S, 1)] {
        machine.agent.kill();
        machine.world.now_s += 2 * HOUR_S;
        machine.world.channels[0].disabled_until_s = machine.world.now_s + disabled_s;
        machine.start();
        (0..3).for_each(|_| run_interval(&mut machine));
        assert_eq!(machine.webhook.inbox().unread.len(), warnings);
    }
}

#[needs(faketime)]
#[test]
fn core_lightnings_opening_channel_reduces_the_amount() {
    let mut world = node(Business::Payer, &[20]);
    add_history(&mut world, own(Direction::Send, 100_000), |world, _| {
        world.channels[0].local_msat = 2_000_000_000;
    });
    let mut machine = Machine::new(Implementation::Cln, world);
    let amount_sat =
        |machine: &Machine| machine.status()["capacity_warnings"][0]["amount_sat"].as_u64();
    machine.start();
    let whole_sat = amount_sat(&machine).unwrap();

    let peer = machine.world.channels[0].peer;
    machine.world.open(peer, 1_000_000, 100);
    machine.world.opening = machine.world.channels.split_off(1);
    run_interval(&mut machine);
    assert_eq!(amount_sat(&machine), Some(whole_sat - 990_000));
}
