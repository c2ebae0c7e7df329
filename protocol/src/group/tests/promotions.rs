//! The queue of promotions: its cost, and voters that disagree (G28).

use super::*;
use crate::group::limits::{MOTIONS_PER_VOTER, PROMOTION_WAIT_MS, PROMOTION_WAITS};
use crate::group::records::{Change, Motion};
use std::ops::Range;

const ALL_WAITS_MS: u64 = PROMOTION_WAIT_MS * PROMOTION_WAITS as u64;

/// The guests are offline, so none is promoted without the operators' votes.
fn with_guests(voters: u8, guests: Range<u8>) -> World {
    let mut world = World::of(voters);
    world.offline.extend(1..voters);
    for guest in guests {
        assert_eq!(world.admit(0, guest), Standing::Member);
        world.offline.insert(guest);
    }
    world.pass_epochs(2);
    (1..voters).for_each(|voter| world.connect(voter));
    world
}

/// The votes of one operator, of which none is delivered yet.
fn approve(world: &mut World, voter: u8, guests: impl IntoIterator<Item = u8>) {
    for guest in guests {
        let vote = world.at(voter, |group, now| group.promote(node(guest), now));
        assert!(matches!(vote, Ok(()) | Err(GroupError::AlreadyVoter)), "{vote:?}");
    }
}

/// Each operator votes for all guests once it has a seat; the group then runs for `pause_ms`.
fn motions_until_fifty_vote(pause_ms: u64) -> usize {
    let mut world = with_guests(2, 2..50);
    world.offline.clear();
    world.next_epoch();

    let mut has_voted = BTreeSet::new();
    while !world.roster(0).1.is_empty() {
        let mut voters = world.roster(0).0;
        voters.retain(|voter| !has_voted.contains(voter));
        assert!(!voters.is_empty(), "all voters have voted, and guests remain");
        if pause_ms > 0 {
            voters.truncate(1);
        }
        for voter in voters {
            approve(&mut world, voter, 2..50);
            has_voted.insert(voter);
        }
        world.pass(pause_ms);
    }

    assert!((0..50).all(|member| world.roster(member).0.len() == 50));
    println!("{} motions with pauses of {pause_ms} ms", world.motions);
    world.motions
}

#[test]
fn fifty_members_become_voters_with_at_most_2500_motions() {
    assert!(motions_until_fifty_vote(0) <= 2_500);
}

#[test]
fn fifty_operators_who_vote_one_after_another_need_at_most_2500_motions() {
    assert!(motions_until_fifty_vote(ALL_WAITS_MS) <= 2_500);
}

#[test]
fn the_only_guest_with_a_majority_is_promoted_from_the_end_of_every_queue() {
    let mut world = with_guests(7, 7..48);
    for voter in 0..4 {
        let first = 7 + 10 * voter;
        approve(&mut world, voter, (first..first + 10).chain([47]));
    }
    world.deliver();
    assert_eq!(world.status(6, 47).promotion_votes, 0);
    assert_eq!(world.status(0, 47).promotion_votes, 1, "a voter counts its own queued vote");

    world.restart(1);
    world.pass(ALL_WAITS_MS);
    assert_eq!(world.roster(6).0, [0, 1, 2, 3, 4, 5, 6, 47]);
}

#[test]
fn a_small_group_sees_every_vote_at_once_and_again_after_a_decision() {
    let mut world = with_guests(2, 2..10);
    approve(&mut world, 0, 2..10);
    world.deliver();
    assert!((2..10).all(|guest| world.status(1, guest).promotion_votes == 1));

    approve(&mut world, 1, [9]);
    world.pass(PROMOTION_WAIT_MS);
    assert_eq!(world.roster(0).0, [0, 1, 9]);
    assert!((2..9).all(|guest| world.status(1, guest).promotion_votes == 1));
}

#[test]
fn a_voter_follows_an_earlier_release_that_signs_for_the_newest_guests() {
    let mut world = with_guests(2, 2..40);
    approve(&mut world, 0, 2..40);
    approve(&mut world, 1, [2]);
    world.deliver();

    let group = &world.groups[&1];
    let head = group.decisions().last().unwrap().id();
    let newest = (3..40).rev().take(MOTIONS_PER_VOTER);
    let changes: Vec<Change> =
        newest.map(|guest| group.promotion_of(node(guest)).unwrap()).collect();
    for change in changes {
        let motion = Motion::new(&crypto(1), head, change);
        world.gossip(1, &Message::Record(Record::Motion(motion)).encode());
    }
    assert_eq!(world.roster(0).0, [0, 1, 2, 39]);
}
