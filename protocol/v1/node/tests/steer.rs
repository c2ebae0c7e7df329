//! What the agent works out for a channel end, and no way there and back between two channels.

use super::world::World;
use crate::amount::Msat;
use crate::effect::OperatorError;
use crate::event::Event;
use crate::ids::ChannelId;
use crate::input::Operator;
use crate::message::Refusal;
use crate::node::{ChannelLimit, CycleLimits};
use crate::plan::{CyclePlan, Hop, LeaderPlan};
use crate::steer::{ChannelTarget, Depletion};

const STEER: ChannelTarget = ChannelTarget {
    target_ppm: 500_000,
    lend_band_ppm: 200_000,
    dead_band_ppm: 50_000,
    price_ppm: 0,
    fee_max_ppm: 1_000,
    urgency: None,
    forecast: None,
};

/// A triangle: channel i between i and i+1, `local` of a million on the side of i.
fn triangle(local: u64) -> World {
    let mut world = World::new(3);
    for index in 0..3 {
        world.open(index as u64 + 1, index, (index + 1) % 3, local, 1_000_000);
    }
    world
}

fn around(world: &World, amounts: [u64; 3]) -> Vec<Hop> {
    let hop = |index| world.hop(index as u64 + 1, index, (index + 1) % 3, amounts[index]);
    (0..3).map(hop).collect()
}

fn back(world: &World, amount: u64) -> Vec<Hop> {
    let hop = |index: usize| world.hop(index as u64 + 1, (index + 1) % 3, index, amount);
    [2, 1, 0].into_iter().map(hop).collect()
}

fn steer(world: &mut World, index: usize, channel: u64, steer: ChannelTarget) {
    let request = Operator::Steer { channel: ChannelId(channel), steer: Some(steer) };
    world.ask(index, request).unwrap();
}

fn refusals(world: &World) -> Vec<Refusal> {
    let events = world.hosts.iter().flat_map(|host| &host.events);
    let refused = events.filter_map(|event| match event {
        Event::CycleRefused { reason, node: Some(_), .. } => Some(*reason),
        _ => None,
    });
    refused.collect()
}

fn balances(world: &World) -> [u64; 3] {
    [0, 1, 2].map(|index| world.local(index, index as u64 + 1))
}

#[test]
fn what_a_cycle_moved_is_not_moved_straight_back_even_by_a_node_that_restarted() {
    let mut world = triangle(900_000);
    let there = around(&world, [300_000; 3]);
    world.lead(there);
    world.run();
    assert_eq!(balances(&world), [600_000; 3]);
    for index in 0..3 {
        world.crash(index);
        world.restart(index);
    }
    world.run();
    world.elect();
    let again = back(&world, 50_000);
    world.publish(again);
    world.pass(20_000);
    assert_eq!(balances(&world), [600_000; 3]);
    assert!(!refusals(&world).is_empty());
    assert!(refusals(&world).iter().all(|reason| *reason == Refusal::CoolDown));
    world.pass(1_500_000);
    let again = back(&world, 50_000);
    world.lead(again);
    world.pass(20_000);
    assert_eq!(balances(&world), [650_000; 3]);
    world.assert_whole(true);
}

#[test]
fn a_lender_asks_the_price_of_the_very_channel_it_lends() {
    // Node 0 gains and pays; node 1 lends channels 1 and 2 and asks 500 ppm for the second.
    for (amounts, left) in [([100_000; 3], 500_000), ([100_000, 99_950, 99_950], 400_050)] {
        let mut world = triangle(500_000);
        steer(&mut world, 0, 1, ChannelTarget { target_ppm: 400_000, ..STEER });
        steer(&mut world, 1, 2, ChannelTarget { price_ppm: 500, ..STEER });
        let hops = around(&world, amounts);
        world.lead(hops);
        world.pass(20_000);
        assert_eq!(world.local(1, 2), left, "amounts {amounts:?}");
    }
}

#[test]
fn a_cycle_may_cost_what_it_is_worth_to_this_end_and_no_more() {
    for (fee_max_ppm, left) in [(400, 900_000), (600, 600_000)] {
        let mut world = triangle(900_000);
        for channel in [1, 3] {
            steer(&mut world, 0, channel, ChannelTarget { fee_max_ppm: fee_max_ppm / 2, ..STEER });
        }
        // Node 0 pays 150 msat on 300,000: 500 ppm.
        let hops = around(&world, [300_000, 299_850, 299_850]);
        world.lead(hops);
        world.pass(20_000);
        assert_eq!(world.local(0, 1), left, "at most {fee_max_ppm} ppm");
    }
}

#[test]
fn cycle_limits_override_published_offers() {
    let none = ChannelLimit::default();
    let all = |others| CycleLimits { others, ..CycleLimits::default() };
    let allowance = |msat| CycleLimits { allowance_msat: Some(Msat(msat)), ..all(none) };
    let keeps = |msat| all(ChannelLimit { min_local_msat: Msat(msat), ..none });
    let free_only = all(ChannelLimit { fee_max_ppm: Some(0), ..none });
    for (limits, fee_msat, refusal) in [
        (keeps(600_000), 0, None),
        (keeps(600_001), 0, Some(Refusal::Insufficient)),
        (all(ChannelLimit { no_receive: true, ..none }), 0, Some(Refusal::OverTarget)),
        (free_only.clone(), 0, None),
        (free_only, 150, Some(Refusal::Fee)),
        (allowance(0), 0, None),
        (allowance(149), 150, Some(Refusal::Budget)),
        (allowance(150), 150, None),
    ] {
        let mut world = triangle(900_000);
        world.elect();
        world.hosts[0].node.limit_cycles(limits.clone());
        let hops = around(&world, [300_000, 300_000 - fee_msat, 300_000 - fee_msat]);
        world.publish(hops);
        world.pass(20_000);
        assert_eq!(world.local(0, 1) == 600_000, refusal.is_none(), "{limits:?}");
        assert_eq!(refusals(&world).first().copied(), refusal, "{limits:?}");
    }
}

#[test]
fn a_steered_target_forecast_and_urgency_show_in_what_the_end_wants() {
    let mut world = triangle(500_000);
    let why = |world: &World| world.hosts[0].node.why(ChannelId(1), world.now).unwrap();
    assert_eq!((why(&world).want, why(&world).urgency), ("nothing", 0));
    let wants = ChannelTarget {
        target_ppm: 800_000,
        urgency: Some(77),
        forecast: Some(Depletion::InMs(60_000)),
        ..STEER
    };
    steer(&mut world, 0, 1, wants);
    let told = why(&world);
    assert_eq!((told.want, told.urgency), ("receive", 77));
    assert_eq!(told.channel.depletion_ms, Some(60_000));
    // Buckets of 1,000,000 / 2^8: 300,000 becomes 76 of them.
    assert_eq!(told.receive_msat, Msat(76 * 3_906));
    assert_eq!(world.hosts[0].node.status(world.now).request, "tau");
    let request = Operator::Steer { channel: ChannelId(1), steer: None };
    world.ask(0, request).unwrap();
    assert_eq!(why(&world).want, "nothing");
    let stranger = Operator::Steer { channel: ChannelId(9), steer: None };
    assert_eq!(world.ask(0, stranger), Err(OperatorError::NoChannel(ChannelId(9))));
}

/// A triangle whose leader is about to plan from summaries of this very epoch.
fn promised() -> World {
    let mut world = triangle(900_000);
    world.elect();
    world.pass(575_000);
    world.summarise();
    world.elect();
    world
}

#[test]
fn a_target_that_moves_between_summary_and_plan_refuses_nothing() {
    let mut world = promised();
    steer(&mut world, 0, 1, ChannelTarget { target_ppm: 900_000, lend_band_ppm: 0, ..STEER });
    let hops = around(&world, [300_000; 3]);
    world.publish(hops);
    world.pass(20_000);
    assert_eq!((refusals(&world), balances(&world)), (vec![], [600_000; 3]));
    world.assert_whole(true);
}

#[test]
fn a_promise_is_not_kept_twice_and_ends_with_its_epoch() {
    let mut world = promised();
    // Each end offers the 400,000 it has beyond its half.
    let cycles = [300_000, 200_000].map(|amount| {
        let hops = around(&world, [amount; 3]);
        CyclePlan { hops: hops.try_into().unwrap() }
    });
    world.publish_made(LeaderPlan { cycles: cycles.to_vec(), ..LeaderPlan::default() });
    world.pass(20_000);
    assert_eq!(balances(&world), [600_000; 3]);
    assert!(refusals(&world).contains(&Refusal::Insufficient), "{:?}", refusals(&world));
    let mut world = promised();
    steer(&mut world, 0, 1, ChannelTarget { target_ppm: 900_000, lend_band_ppm: 0, ..STEER });
    world.elect();
    world.pass(600_000);
    world.elect();
    let hops = around(&world, [300_000; 3]);
    world.publish(hops);
    world.pass(20_000);
    assert_eq!(balances(&world), [900_000; 3]);
}
