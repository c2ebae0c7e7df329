//! Competing decisions, and chains that are rewritten (G6).

use super::*;
use crate::group::limits::PROVISIONAL_MS;
use debal_types::Bounded;

const FIRST_SIDE: [u8; 4] = [0, 2, 4, 6];
const SECOND_SIDE: [u8; 4] = [1, 3, 5, 7];

/// The voters 0 and 1 each learn of another of their two common votes first, and each side then
/// promotes its own guests. Neither side's signers are half of the other's seats.
fn forked() -> World {
    let mut world = World::founded();
    (1..8).for_each(|member| assert_eq!(world.admit(0, member), Standing::Member));
    assert_eq!(world.roster(0).0, [0, 1]);
    // Nobody promotes an offline guest by default.
    world.offline.extend(2..8);
    world.pass_epochs(2);
    world.offline.extend([0, 1]);
    for (voter, guest) in [(0, 3), (1, 2)] {
        world.at(voter, |group, now| group.promote(node(guest), now)).unwrap();
    }
    for (from, effect) in world.effects() {
        let Effect::Publish(bytes) = effect else { continue };
        let sender = world.id(from);
        world.at(1 - from, |group, now| group.receive_gossip(sender, &bytes, now));
    }
    // Each completes the other's motion, and that approval is lost.
    for (voter, guest) in [(0, 2), (1, 3)] {
        world.at(voter, |group, now| group.promote(node(guest), now)).unwrap();
    }
    world.deliver();
    for side in [FIRST_SIDE, SECOND_SIDE] {
        side.into_iter().for_each(|member| world.connect(member));
        for (voter, guest) in
            side.iter().flat_map(|voter| side.map(|guest| (*voter, guest))).cycle().take(32)
        {
            // Guests are refused, and so are votes on voters.
            let _ = world.at(voter, |group, now| group.promote(node(guest), now));
            world.deliver();
        }
        assert!(side.iter().all(|member| world.roster(side[0]).0.contains(member)));
        world.offline.extend(side);
    }
    world
}

fn distinct_rosters_after_reconnecting(world: &mut World) -> usize {
    (0..8).for_each(|member| world.connect(member));
    world.pass(EPOCH_MS);
    world.groups.values().map(Group::roster_digest).collect::<BTreeSet<_>>().len()
}

#[test]
fn branches_that_outgrew_their_common_voters_end_as_one_chain() {
    assert_eq!(distinct_rosters_after_reconnecting(&mut forked()), 1);
}

#[test]
fn a_former_majority_cannot_replace_final_decisions() {
    let mut world = forked();
    world.elapsed_ms += PROVISIONAL_MS;
    assert_eq!(distinct_rosters_after_reconnecting(&mut world), 2);
}

#[test]
fn one_voter_cannot_replace_provisional_decisions_with_anothers_departure() {
    let mut world = World::of(2);
    let earlier = world.groups[&1].snapshot();
    for guest in [2, 3] {
        assert_eq!(world.admit(0, guest), Standing::Member);
        for voter in 0..guest {
            let _ = world.at(voter, |group, now| group.promote(node(guest), now));
            world.deliver();
        }
    }
    let founder = world.id(0);
    world.at(0, Group::leave);
    let effects = world.groups.remove(&0).unwrap().take_effects();
    let Some(Effect::Publish(departure)) = effects.first() else { panic!("{effects:?}") };
    for voter in 1..4 {
        world.at(voter, |group, now| group.receive_gossip(founder, departure, now));
    }
    world.deliver();
    assert_eq!(world.roster(2).0, [1, 2, 3]);

    // The voter 1 takes that departure back to the time when it and the founder had all seats.
    world.offline.extend([2, 3]);
    world.groups.insert(1, Group::restore(crypto(1), &earlier).unwrap());
    world.at(1, |group, now| group.receive_gossip(founder, departure, now));
    for member in 10..14 {
        assert_eq!(world.admit(1, member), Standing::Member);
        for voter in [1].into_iter().chain(10..member) {
            let _ = world.at(voter, |group, now| group.promote(node(member), now));
            world.deliver();
        }
    }
    assert_eq!(world.roster(1).0, [1, 10, 11, 12, 13]);
    let decisions = Bounded::first_of(world.groups[&1].decisions().iter().cloned());
    let page = Message::Page { decisions, records: Bounded::new(), more: false }.encode();
    let sender = world.id(1);
    world.at(2, |group, now| group.receive_direct(sender, &page, now));
    assert_eq!(world.roster(2).0, [1, 2, 3]);
}

#[test]
fn the_founder_cannot_rewrite_the_chain_from_the_time_when_it_was_alone() {
    for voters in [2, 3] {
        let mut world = World::of(voters);
        let mut forged = World::founded();
        for member in 10..14 {
            assert_eq!(forged.admit(0, member), Standing::Member);
            for voter in [0].into_iter().chain(10..member) {
                let _ = forged.at(voter, |group, now| group.promote(node(member), now));
                forged.deliver();
            }
        }
        assert_eq!(forged.roster(0).0, [0, 10, 11, 12, 13]);
        world.groups.insert(0, forged.groups.remove(&0).unwrap());
        world.connect(0);
        assert_eq!(world.roster(1).0, (0..voters).collect::<Vec<_>>());
    }
}

#[test]
fn two_decisions_on_one_base_end_as_one_chain_with_both() {
    let mut world = World::of(7);
    world.offline.extend([2, 3, 5, 6]);
    world.vote(&[0, 1, 4], Group::remove, 5);
    world.vote(&[0, 1, 4], Group::remove, 6);
    world.connect(2);
    world.connect(3);
    // Each of the two casts the deciding vote while the other cannot receive it.
    world.offline.extend([2, 3]);
    world.vote(&[2], Group::remove, 5);
    world.vote(&[3], Group::remove, 6);
    assert_ne!(world.roster(2), world.roster(3));
    world.connect(2);
    world.connect(3);
    world.pass(EPOCH_MS);
    (0..5).for_each(|member| assert_eq!(world.roster(member).0, [0, 1, 2, 3, 4]));
}

#[test]
fn a_departure_outlasts_the_rollback_of_its_removal() {
    let mut world = World::of(7);
    world.vote(&[0, 1, 2], Group::remove, 4);
    world.vote(&[0, 1, 2], Group::remove, 5);
    let unaware = [0, 1, 2].map(|member| (member, world.groups[&member].snapshot()));
    world.offline.extend([3, 4, 5]);
    world.at(6, Group::leave);
    world.pass(5_000);
    let witness = world.groups.remove(&6).unwrap().snapshot();

    // The same voters, having lost their last state, make a longer chain.
    for (member, snapshot) in unaware {
        world.groups.insert(member, Group::restore(crypto(member), &snapshot).unwrap());
    }
    world.connect(3);
    world.vote(&[3], Group::remove, 4);
    world.vote(&[3], Group::remove, 5);
    assert_eq!(world.roster(3).0, [0, 1, 2, 3, 6]);
    world.start(6, Group::restore(crypto(6), &witness).unwrap());
    world.pass(EPOCH_MS);
    assert_eq!(world.groups[&6].standing(), Standing::Ended);
    assert_eq!(world.roster(3).0, [0, 1, 2, 3]);
}
