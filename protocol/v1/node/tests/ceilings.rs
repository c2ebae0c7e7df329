//! What a member would refuse it does not offer.

use super::world::World;
use crate::TransferId;
use crate::amount::Msat;
use crate::ids::ChannelId;
use crate::message::Outcome;
use crate::summary::{ChannelSummary, Summary, Want};
use crate::transfer::{Kind, Stage, Transfer};
use crate::wire::codec;
use debal_crypto::{Digest, Domain};

/// What the newest summary of a node says of a channel.
fn published(world: &World, index: usize, channel: u64) -> ChannelSummary {
    let own = world.id(index);
    let all = world.hosts[index].node.summaries();
    let (_, summary): (_, Summary) = all.into_iter().find(|(node, _)| *node == own).unwrap();
    *summary.channels.iter().find(|end| end.channel == ChannelId(channel)).unwrap()
}

/// Every member tells its offers anew, in the next epoch.
fn next_epoch(world: &mut World) {
    world.pass(600_000);
    world.summarise();
}

#[test]
fn channels_with_one_peer_share_what_may_be_at_stake_with_it() {
    let mut world = World::new(2);
    // The cap of these worlds: 15,000,000 sat with one peer.
    for number in [1, 2, 3] {
        world.open(number, 0, 1, 90_000_000_000, 100_000_000_000);
    }
    next_epoch(&mut world);
    let send = |world: &World| [1, 2, 3].map(|channel| published(world, 0, channel).send_msat.0);
    assert_eq!(send(&world), [15_000_000_000, 0, 0]);
    let why = world.hosts[0].node.why(ChannelId(3), world.now).unwrap();
    assert_eq!((why.want, why.blocked_by), ("send", "exposure"));
    // Who takes smaller cycles than leaders plan says so.
    world.hosts[0].node.config.caps.cycle_max_msat = Msat(6_000_000_000);
    next_epoch(&mut world);
    assert_eq!(send(&world), [6_000_000_000, 6_000_000_000, 3_000_000_000]);
}

#[test]
fn the_way_back_is_not_offered_while_a_pair_of_channels_cools_down() {
    let mut world = World::new(3);
    for index in 0..3 {
        world.open(index as u64 + 1, index, (index + 1) % 3, 900_000, 1_000_000);
    }
    let hops = (0..3).map(|i| world.hop(i as u64 + 1, i, (i + 1) % 3, 300_000)).collect();
    world.lead(hops);
    world.run();
    assert_eq!(world.local(0, 1), 600_000);
    next_epoch(&mut world);
    // Back around the ring every node would send on what it has just received.
    let back = (0..3).any(|index| {
        let (pays, gets) = ((index + 2) % 3 + 1, index + 1);
        let [out, into] = [pays, gets].map(|channel| published(&world, index, channel as u64));
        out.send_msat == Msat::ZERO || into.receive_msat == Msat::ZERO
    });
    assert!(back, "a leader could plan the way back");
    next_epoch(&mut world);
    next_epoch(&mut world);
    let open = (0..3).all(|index| {
        let (pays, gets) = ((index + 2) % 3 + 1, index + 1);
        let [out, into] = [pays, gets].map(|channel| published(&world, index, channel as u64));
        out.send_msat > Msat::ZERO && into.receive_msat > Msat::ZERO
    });
    assert!(open, "it is over after 1,500 s");
}

#[test]
fn a_member_whose_budget_is_spent_asks_without_urgency() {
    let mut world = World::new(2);
    world.open(1, 0, 1, 900_000, 1_000_000);
    next_epoch(&mut world);
    assert_eq!((published(&world, 0, 1).want, published(&world, 0, 1).urgency), (Want::Send, 255));
    world.hosts[0].node.config.caps.fees_hour_msat = Msat::ZERO;
    next_epoch(&mut world);
    assert_eq!((published(&world, 0, 1).want, published(&world, 0, 1).urgency), (Want::Send, 1));
}

#[test]
fn a_member_that_accepts_no_cycles_offers_nothing() {
    let mut world = World::new(2);
    world.open(1, 0, 1, 900_000, 1_000_000);
    world.hosts[0].node.config.caps.cycles_per_plan = 0;
    next_epoch(&mut world);
    let end = published(&world, 0, 1);
    assert_eq!((end.send_msat, end.receive_msat), (Msat::ZERO, Msat::ZERO));
}

#[test]
fn a_snapshot_of_a_node_whose_memory_is_full_can_be_read_again() {
    let mut world = World::new(2);
    world.open(1, 0, 1, 900_000, 1_000_000);
    let hop = world.hop(1, 0, 1, 1_000);
    // A route of twenty hops: those before ours are none of our business and only take room.
    let far = |number: u8| crate::plan::Hop {
        payer: debal_crypto::NodeId([number; 32]),
        payee: debal_crypto::NodeId([number + 1; 32]),
        channel: ChannelId(u64::MAX),
        amount_msat: Msat::MAX,
    };
    let mut hops: Vec<_> = (1..20).map(far).collect();
    hops[18].payee = hop.payer;
    hops.push(hop);
    let done = Stage::Done { outcome: Outcome::Committed, at_ms: u64::MAX };
    let own = world.id(0);
    let transfer = Transfer::new(Kind::Payment, &hops, own, done, u64::MAX).unwrap();
    for number in 0..crate::limits::TRANSFERS_MAX as u64 / 2 {
        let id = TransferId(Digest::of(Domain::PaymentId, &[&number.to_be_bytes()]));
        world.hosts[0].node.durable.transfers.insert(id, transfer.clone());
    }
    let snapshot = world.hosts[0].node.snapshot();
    let bytes = codec::encode(&snapshot).unwrap();
    assert!(bytes.len() > 16 << 20, "{}", bytes.len());
    assert_eq!(codec::decode_record::<crate::journal::Record>(&bytes), Ok(snapshot));
}
