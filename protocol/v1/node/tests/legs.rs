//! Cycles over Lightning: legs forward, claims backward, and what a payer may believe.

use super::lightning::FIRST;
use super::world::World;
use crate::event::Event;
use crate::htlc::{Height, HtlcFact, HtlcRequest, LegSide, Timelocks};
use crate::input::{Input, Operator};
use crate::journal::Record;
use crate::message::{Outcome, Refusal};
use crate::plan::Hop;
use crate::transfer::LegStatus;
use crate::{ChannelId, Msat};

const AMOUNT: u64 = 300_000;

fn hops(world: &World, amount: u64) -> Vec<Hop> {
    let count = world.hosts.len();
    (0..count).map(|i| world.hop(i as u64 + 1, i, (i + 1) % count, amount)).collect()
}

/// A ring whose leader has published a plan of one cycle; nothing of it is delivered yet.
fn led(count: usize) -> World {
    let mut world = World::lightning_ring(count);
    let hops = hops(&world, AMOUNT);
    world.lead(hops);
    world
}

/// What was asked of nodes, by name and host, `Watch` left out.
fn asked(world: &World, name: &str) -> Vec<usize> {
    let named = |request: &HtlcRequest| match request {
        HtlcRequest::Hold { .. } => "hold",
        HtlcRequest::Pay { .. } => "pay",
        HtlcRequest::Claim { .. } => "claim",
        HtlcRequest::GiveBack { .. } => "give_back",
        HtlcRequest::Watch { .. } => "watch",
    };
    let log = world.lightning.log.iter();
    log.filter(|(_, request)| named(request) == name).map(|(host, _)| *host).collect()
}

fn opener(world: &World) -> usize {
    let open = |host: &super::world::Host| {
        host.node.durable().transfers.values().any(crate::transfer::Transfer::is_first)
    };
    world.hosts.iter().position(open).unwrap()
}

/// Lets the ring run until every leg is held and the opener is about to claim.
fn all_held(count: usize) -> (World, usize) {
    let mut world = led(count);
    world.lightning.deaf.clear();
    while asked(&world, "claim").is_empty() {
        assert!(world.deliver_one() || world.act_one(), "nothing is left to do");
    }
    let opener = opener(&world);
    (world, opener)
}

fn refusals(world: &World) -> Vec<Refusal> {
    let events = world.hosts.iter().flat_map(|host| &host.events);
    let refused = events.filter_map(|event| match event {
        Event::CycleRefused { reason, .. } => Some(*reason),
        _ => None,
    });
    refused.collect()
}

#[test]
fn a_ring_moves_its_amount_by_legs_that_expire_a_gap_apart() {
    for count in 2..=6 {
        let mut world = led(count);
        world.run();
        assert_eq!(world.free(), vec![900_000 - AMOUNT; count]);
        let mut expiries: Vec<(u8, u32)> =
            world.lightning.legs.iter().map(|(key, leg)| (key.hop, leg.expiry.0 - FIRST)).collect();
        expiries.sort_unstable();
        let last = count - 1;
        let ladder = (0..count).map(|hop| (hop as u8, 60 + 80 * (last - hop) as u32));
        assert_eq!(expiries, ladder.collect::<Vec<_>>());
        for name in ["hold", "pay", "claim"] {
            assert_eq!(asked(&world, name).len(), count, "{name}");
        }
        let ended =
            world.hosts.iter().flat_map(|host| &host.events).filter(|event| {
                matches!(event, Event::CycleEnded { outcome: Outcome::Committed, .. })
            });
        assert_eq!(ended.count(), 1);
        let events = world.hosts.iter().flat_map(|host| &host.events);
        let passed = events.filter(|event| matches!(event, Event::CyclePassed { .. }));
        assert_eq!(passed.count(), count - 1, "every other party hears of it too");
        world.assert_whole(true);
    }
}

#[test]
fn a_leg_is_paid_only_once_the_one_before_it_is_held_and_claims_run_backwards() {
    let mut world = led(4);
    world.run();
    let first = opener(&world);
    let order = |from: usize, step: usize| (0..4).map(move |i| (from + i * step) % 4);
    assert_eq!(asked(&world, "pay"), order(first, 1).collect::<Vec<_>>());
    assert_eq!(asked(&world, "claim"), order(first, 3).collect::<Vec<_>>());
}

#[test]
fn unknown_proves_nothing_until_the_chain_has_passed_the_legs_expiry() {
    let mut world = led(3);
    // The second payer's agent dies after it wrote down that it pays, before its node heard of it.
    let mut payer = None;
    while payer.is_none() {
        assert!(world.deliver_one() || world.act_one());
        payer = (0..3).find(|host| asked(&world, "pay").contains(host) && *host != opener(&world));
    }
    let payer = payer.unwrap();
    world.drop_requests(payer);
    world.crash(payer);
    world.restart(payer);
    world.tell_channels();
    world.pass(600_000);
    let expiry = {
        let durable = world.hosts[payer].node.durable();
        let open = durable.open_transfers().next().unwrap().1;
        assert_eq!(open.incoming.unwrap().status, LegStatus::Locked, "held as long as it takes");
        assert_eq!(open.outgoing.unwrap().status, LegStatus::Locked);
        *durable.expiries.values().min().unwrap()
    };
    assert_eq!(asked(&world, "pay").iter().filter(|host| **host == payer).count(), 1);
    world.mine(expiry.0 - 1 - world.lightning.height);
    world.pass(600_000);
    assert!(!asked(&world, "give_back").contains(&payer), "one block before its expiry");
    world.mine(1);
    world.pass(600_000);
    assert_eq!(world.free(), [900_000; 3]);
    assert_eq!(asked(&world, "pay").iter().filter(|host| **host == payer).count(), 1);
    world.assert_whole(true);
}

#[test]
fn after_a_start_claims_come_first_and_every_open_leg_is_named() {
    let (mut world, first) = all_held(4);
    // The payer next to the opener dies before it hears that its leg was claimed.
    let payer = (first + 3) % 4;
    world.crash(payer);
    world.run();
    let before = world.lightning.log.len();
    world.restart(payer);
    let log = &world.lightning.log[before..];
    let sides: Vec<LegSide> = log
        .iter()
        .filter_map(|(host, request)| match request {
            HtlcRequest::Watch { side, .. } if *host == payer => Some(*side),
            _ => None,
        })
        .collect();
    assert_eq!(sides[..2], [LegSide::Outgoing, LegSide::Incoming]);
    world.run();
    world.tell_channels();
    assert_eq!(world.free(), [900_000 - AMOUNT; 4], "it claimed in turn");
    // Whoever knows the secret claims before it asks for anything else.
    let (mut world, first) = all_held(4);
    world.crash(first);
    let before = world.lightning.log.len();
    world.restart(first);
    assert!(matches!(world.lightning.log[before], (_, HtlcRequest::Claim { .. })));
}

#[test]
fn a_leg_by_another_channel_of_another_amount_or_expiry_is_given_back() {
    for wrong in 0..5 {
        let mut world = led(3);
        while asked(&world, "hold").len() < 3 {
            assert!(world.deliver_one() || world.act_one());
        }
        let payee = (opener(&world) + 1) % 3;
        let hold = world.lightning.log.iter().find_map(|(host, request)| match request {
            HtlcRequest::Hold { key, channel, amount_msat, expiry, .. } if *host == payee => {
                Some((*key, *channel, *amount_msat, *expiry))
            }
            _ => None,
        });
        let (key, channel, amount_msat, expiry) = hold.unwrap();
        let (channel, amount_msat, expiry) = match wrong {
            0 => (ChannelId(99), amount_msat, expiry),
            1 => (channel, Msat(amount_msat.0 - 1), expiry),
            2 => (channel, Msat(amount_msat.0 + 1), expiry),
            3 => (channel, amount_msat, expiry.minus(1)),
            _ => (channel, amount_msat, expiry.plus(13)),
        };
        world.input(payee, Input::Htlc(HtlcFact::Held { key, channel, amount_msat, expiry }));
        assert!(asked(&world, "give_back").contains(&payee), "case {wrong}");
        world.pass(60_000);
        assert_eq!(world.free(), [900_000; 3]);
        world.assert_whole(true);
    }
}

#[test]
fn a_leg_whose_payer_gave_up_comes_back_and_the_opener_keeps_its_secret() {
    let mut world = led(4);
    while asked(&world, "pay").len() < 2 {
        assert!(world.deliver_one() || world.act_one());
    }
    // The third party is away: nothing goes on, and after their patience the others give up.
    let away = (opener(&world) + 2) % 4;
    world.drop_requests(away);
    world.crash(away);
    world.pass(120_000);
    world.restart(away);
    world.tell_channels();
    world.pass(120_000);
    assert_eq!(asked(&world, "claim"), Vec::<usize>::new());
    assert_eq!(world.free(), [900_000; 4]);
    world.assert_whole(true);
}

#[test]
fn a_claim_that_comes_too_late_ends_the_cycle_without_a_loss() {
    let (mut world, first) = all_held(3);
    let last = world.lightning.legs.keys().max_by_key(|key| key.hop).copied().unwrap();
    let facts = world.lightning.give_back(first, last);
    world.hear(facts);
    world.pass(60_000);
    assert_eq!(world.free(), [900_000; 3]);
    world.assert_whole(true);
}

#[test]
fn a_peer_that_lets_a_leg_hang_is_left_alone_for_a_time_that_doubles() {
    let mut world = led(3);
    while asked(&world, "pay").len() < 2 {
        assert!(world.deliver_one() || world.act_one());
    }
    let first = opener(&world);
    let (payer, peer) = ((first + 1) % 3, world.id((first + 2) % 3));
    // Its node will hold the leg; its agent does not hear of it.
    world.crash((first + 2) % 3);
    let alone = |world: &World| world.hosts[payer].node.shuns(&peer, world.now);
    assert!(!alone(&world));
    world.pass(30_000);
    assert!(alone(&world), "while the leg hangs");
    let why = world.hosts[payer].node.why(ChannelId(payer as u64 + 1), world.now).unwrap();
    assert_eq!(why.blocked_by, "hung_leg");
    world.restart((first + 2) % 3);
    world.tell_channels();
    world.pass(30_000);
    assert!(alone(&world), "and for a while after it came back");
    world.crash(payer);
    world.restart(payer);
    world.tell_channels();
    assert!(alone(&world), "whatever happened to our own agent");
    let snapshot = world.hosts[payer].node.snapshot();
    assert!(matches!(snapshot, Record::WholeSnapshot(_)));
    let bytes = crate::wire::encode(&snapshot).unwrap();
    let mut again = world.build(payer);
    again.restore(&crate::wire::decode(&bytes, 1 << 20).unwrap()).unwrap();
    assert_eq!(again.durable(), world.hosts[payer].node.durable());
    assert_eq!(world.free(), [900_000; 3]);
    world.pass(1_500_000);
    assert!(!alone(&world));
}

#[test]
fn a_draining_member_takes_no_new_legs_and_finishes_what_is_open() {
    let mut world = led(3);
    while asked(&world, "pay").is_empty() {
        assert!(world.deliver_one() || world.act_one());
    }
    world.ask_later(1, Operator::Drain(true));
    let status = world.hosts[1].node.status(world.now);
    assert!(status.draining && !status.legs.is_empty());
    world.run();
    assert_eq!(world.free(), [900_000 - AMOUNT; 3]);
    assert!(world.hosts[1].node.status(world.now).legs.is_empty(), "nothing is open any more");
    world.tell_channels();
    let again = hops(&world, 100_000);
    world.lead(again);
    world.run();
    assert_eq!(refusals(&world), [Refusal::Disabled]);
}

#[test]
fn cycles_over_the_caps_are_refused_by_name() {
    // Legs of at least 1,000 msat; 150,000 satoshi x blocks with one peer. The first leg of eight
    // may stay locked for 620 blocks.
    for (count, amount, refused) in [
        (3, 999, Some(Refusal::AmountOutOfRange)),
        (3, 1_000, None),
        (8, 241_000, None),
        (8, 241_001, Some(Refusal::Exposure)),
    ] {
        let mut world = World::lightning_ring(count);
        let hops = hops(&world, amount);
        world.lead(hops);
        world.run();
        assert_eq!(refusals(&world).first().copied(), refused, "{count} members, {amount} msat");
    }
}

#[test]
fn no_cycle_begins_where_the_gap_leaves_no_time_to_come_back() {
    for (gap_blocks, refused) in [(59, Some(Refusal::Deadline)), (60, None)] {
        let timelocks = Timelocks { gap_blocks, ..Timelocks::default() };
        let mut world = World::lightning_ring_with(3, timelocks);
        let hops = hops(&world, AMOUNT);
        world.lead(hops);
        world.run();
        assert_eq!(refusals(&world).first().copied(), refused);
    }
}

#[test]
fn the_status_says_by_when_to_be_back() {
    let (world, first) = all_held(4);
    let status = world.hosts[(first + 1) % 4].node.status(world.now);
    assert_eq!(status.height, Some(Height(FIRST)));
    let legs: Vec<_> = status.legs.iter().map(|leg| (leg.side, leg.expiry, leg.back_by)).collect();
    // Paid until 300 blocks on; the node gives back 12 before, and 6 are for luck.
    assert_eq!(
        legs,
        [
            (LegSide::Incoming, Some(Height(FIRST + 300)), Some(Height(FIRST + 282))),
            (LegSide::Outgoing, Some(Height(FIRST + 220)), None),
        ]
    );
}

#[test]
fn a_snapshot_holds_open_legs() {
    let (world, first) = all_held(3);
    let node = &world.hosts[first].node;
    let snapshot = node.snapshot();
    assert!(matches!(snapshot, Record::LegSnapshot(_)));
    let bytes = crate::wire::encode(&snapshot).unwrap();
    let read: Record = crate::wire::decode(&bytes, 1 << 20).unwrap();
    let mut again = world.build(first);
    again.restore(&read).unwrap();
    assert_eq!(again.durable(), node.durable());
}

#[test]
fn a_leg_that_has_become_too_small_to_claim_on_the_chain_is_refused() {
    let mut world = led(3);
    for host in 0..3 {
        world.input(host, crate::input::Input::SmallestLeg(crate::Msat::MAX));
    }
    world.run();
    assert!(refusals(&world).contains(&Refusal::AmountOutOfRange));
    assert_eq!(world.free(), [900_000; 3]);
}
