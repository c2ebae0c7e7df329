//! Channels of the ledger that do not open, and channels that are closed.

use super::world::{POLICY, World};
use crate::amount::Msat;
use crate::channel::ChannelTerms;
use crate::effect::{Answer, OperatorError};
use crate::event::Event;
use crate::ids::ChannelId;
use crate::input::{OpenChannel, Operator};
use crate::message::Refusal;
use debal_crypto::{Digest, Domain};

/// A channel of a million between nodes 0 and 1, `low_msat` of it on the side of node 0.
fn offer(world: &World, number: u64, low_msat: u64) -> OpenChannel {
    let terms = ChannelTerms {
        network: Digest::of(Domain::NetworkId, &[b"world"]),
        channel: ChannelId(number),
        low: world.id(0),
        high: world.id(1),
        capacity_msat: Msat(1_000_000),
        reserve_msat: Msat(0),
    };
    OpenChannel { terms, low_msat: Msat(low_msat), policy: POLICY }
}

fn refused<T>(reason: Refusal) -> Result<T, OperatorError> {
    Err(OperatorError::Refused(reason))
}

fn close(world: &mut World, index: usize) -> Result<Answer, OperatorError> {
    world.ask(index, Operator::CloseChannel(ChannelId(1)))
}

#[test]
fn whoever_proposes_a_channel_hears_at_once_that_its_peer_has_not_agreed() {
    let mut world = World::new(2);
    let open = offer(&world, 1, 400_000);
    assert_eq!(world.ask(0, Operator::OpenChannel(open)), refused(Refusal::UnknownChannel));
    world.ask(1, Operator::ExpectChannel(offer(&world, 1, 500_000))).unwrap();
    assert_eq!(world.ask(0, Operator::OpenChannel(open)), refused(Refusal::AmountOutOfRange));
    // Nothing of it is left that could open later.
    assert!(world.hosts[0].node.durable().openings.is_empty());
    world.ask(1, Operator::ExpectChannel(open)).unwrap();
    assert_eq!(world.ask(0, Operator::OpenChannel(open)), Ok(Answer::Opened(open.terms)));
}

#[test]
fn what_has_not_opened_can_be_withdrawn_by_either_end() {
    let mut world = World::new(2);
    let open = offer(&world, 1, 400_000);
    let cancel = || Operator::CancelChannel(ChannelId(1));
    assert_eq!(world.ask(1, cancel()), Err(OperatorError::NoChannel(ChannelId(1))));
    world.ask(1, Operator::ExpectChannel(open)).unwrap();
    assert_eq!(world.ask(1, cancel()), Ok(Answer::Done));
    world.cut.insert((0, 1));
    let waits = world.ask_later(0, Operator::OpenChannel(open));
    world.run();
    assert_eq!(world.ask(0, cancel()), Ok(Answer::Done));
    assert_eq!(world.hosts[0].answers[&waits], refused(Refusal::Disabled));
    world.cut.clear();
    for index in [0, 1] {
        world.crash(index);
        world.restart(index);
    }
    world.run();
    assert!(world.hosts.iter().all(|host| host.node.durable().channels.is_empty()));
    world.open(1, 0, 1, 400_000, 1_000_000);
    assert!(matches!(world.ask(0, cancel()), Err(OperatorError::Invalid(_))), "it is open");
}

#[test]
fn a_channel_closes_at_both_ends_and_its_name_is_not_used_again() {
    let mut world = World::new(2);
    world.open(1, 0, 1, 400_000, 1_000_000);
    assert_eq!(close(&mut world, 1), Ok(Answer::Done));
    for host in &world.hosts {
        assert!(host.node.durable().channels.is_empty());
        let closed = |event: &&Event| matches!(event, Event::ChannelClosed { .. });
        assert_eq!(host.events.iter().filter(closed).count(), 1);
    }
    let open = offer(&world, 1, 400_000);
    let again = world.ask(0, Operator::ExpectChannel(open)).unwrap_err();
    assert!(again.to_string().contains("choose another"), "{again}");
    // A rotated journal remembers it too.
    let snapshot = world.hosts[0].node.snapshot();
    world.hosts[0].journal = vec![snapshot];
    world.crash(0);
    world.restart(0);
    assert!(world.ask(0, Operator::ExpectChannel(open)).is_err());
    world.ask(0, Operator::ExpectChannel(offer(&world, 2, 400_000))).unwrap();
}

#[test]
fn a_lost_answer_to_a_close_is_given_again() {
    let mut world = World::new(2);
    world.open(1, 0, 1, 400_000, 1_000_000);
    world.cut.insert((1, 0));
    let first = world.ask_later(0, Operator::CloseChannel(ChannelId(1)));
    world.run();
    assert!(world.hosts[1].node.durable().channels.is_empty());
    assert!(!world.hosts[0].node.channel(ChannelId(1)).unwrap().usable(), "nothing begins on it");
    world.pass(20_000);
    assert_eq!(world.hosts[0].answers[&first], refused(Refusal::Expired));
    world.cut.clear();
    assert_eq!(close(&mut world, 0), Ok(Answer::Done));
}

#[test]
fn a_channel_with_a_payment_under_way_stays_open() {
    let mut world = World::new(2);
    world.open(1, 0, 1, 400_000, 1_000_000);
    let hash = world.receive(1, 1_000);
    let hops = vec![world.hop(1, 0, 1, 1_000)];
    world.ask_later(0, Operator::SendAlong { hops, hash });
    for index in [0, 1] {
        let asked = world.ask_later(index, Operator::CloseChannel(ChannelId(1)));
        if index == 0 {
            assert_eq!(world.hosts[0].answers[&asked], refused(Refusal::NoSlots));
        }
    }
    world.run();
    world.pass(20_000);
    assert_eq!(world.local(0, 1), 399_000);
    world.assert_whole(true);
    assert_eq!(close(&mut world, 0), Ok(Answer::Done));
}
