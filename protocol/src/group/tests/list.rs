//! The votes and invitations of a group that follows a list.

use super::*;
use crate::group::list::{MemberList, Position, Situation};

const THREE: &[u8] = &[0, 1, 2];
const FOUR: &[u8] = &[0, 1, 2, 3];

pub(super) fn list(members: &[u8]) -> MemberList {
    MemberList::new(members.iter().copied().map(node).collect())
}

impl World {
    pub(super) fn listed(members: &[u8]) -> Self {
        let mut world = Self::of(members.len().try_into().unwrap());
        world.follow(members, members);
        world
    }

    pub(super) fn follow(&mut self, members: &[u8], keys: &[u8]) {
        for member in members {
            self.at(*member, |group, now| group.follow_list(&list(keys), now));
        }
        self.pass(5_000);
    }

    pub(super) fn situation(&mut self, member: u8, keys: &[u8]) -> Situation {
        self.at(member, |group, now| group.situation(&list(keys), now))
    }

    pub(super) fn depart(&mut self, member: u8) {
        self.at(member, Group::leave);
        self.pass(5_000);
    }

    /// The node of `member` asks for an invitation of the list, and joins as `identity`.
    pub(super) fn return_through(&mut self, inviter: u8, member: u8, identity: u8) -> Standing {
        self.secrets += 1;
        let secret = [self.secrets; 16];
        let invitation =
            self.at(inviter, |group, now| group.invite_listed(node(member), secret, &[], now));
        self.join(&invitation.unwrap(), identity, node(member))
    }
}

#[test]
fn an_invitation_of_the_list_admits_only_its_node_and_ends_with_a_removal() {
    let mut world = World::of(3);
    let invite = |world: &mut World, member: u8| {
        world.at(0, |group, now| group.invite_listed(node(member), [member + 99; 16], &[], now))
    };
    let for_newcomer = invite(&mut world, 3).unwrap();
    let refused = Standing::Refused(JoinRefusal::Expired);
    assert_eq!(world.join(&for_newcomer, 4, node(4)), refused);
    assert_eq!(world.join(&for_newcomer, 3, node(3)), Standing::Member);

    let kept = invite(&mut world, 2).unwrap();
    for voter in [0, 1, 3] {
        // The newcomer may be a guest.
        let _ = world.at(voter, |group, now| group.remove(node(2), now));
        world.deliver();
    }
    assert_eq!(world.situation(0, FOUR).removed, [node(2)].into());
    world.restart(0);
    assert_eq!(world.join(&kept, 5, node(2)), refused);
}

#[test]
fn a_member_cannot_end_a_vote_on_its_removal_by_leaving_and_returning() {
    for is_voter_offline in [false, true] {
        let mut world = World::listed(FOUR);
        world.vote(&[0], Group::remove, 3);
        world.offline.extend(is_voter_offline.then_some(0));
        world.depart(3);
        world.offline.insert(3);
        world.restart(0);
        assert_eq!(world.situation(0, FOUR).removed, [node(3)].into());

        assert_eq!(world.return_through(1, 3, 7), Standing::Member);
        assert_eq!(world.status(1, 3).removal_votes, 1);
        world.vote(&[1], Group::remove, 3);
        assert_eq!(world.roster(2), (vec![0, 1, 2], vec![]));
    }
}

#[test]
fn a_node_that_has_had_a_seat_returns_as_a_guest() {
    let mut world = World::listed(FOUR);
    world.depart(3);
    assert_eq!(world.return_through(0, 3, 7), Standing::Member);

    world.follow(THREE, FOUR);
    assert_eq!(world.roster(1), (vec![0, 1, 2], vec![3]));
}

#[test]
fn deleting_a_key_removes_its_node_and_listing_it_again_lets_it_return() {
    let mut world = World::listed(FOUR);
    world.follow(&[0, 1], THREE);
    assert_eq!(world.status(2, 3).removal_votes, 2);
    assert_eq!(world.situation(0, THREE).deleted, [node(3)].into());

    // The list can change while the agent is stopped.
    world.restart(2);
    world.follow(&[2], THREE);
    assert_eq!(world.roster(0), (vec![0, 1, 2], vec![]));

    world.follow(THREE, FOUR);
    assert_eq!(world.return_through(0, 3, 3), Standing::Member);
    world.follow(THREE, FOUR);
    assert_eq!(world.roster(1), (vec![0, 1, 2], vec![3]));
    assert_eq!(world.status(1, 3).removal_votes, 0);
}

#[test]
fn the_vote_of_a_deleted_key_follows_a_node_that_leaves_and_returns() {
    let mut world = World::listed(FOUR);
    world.depart(3);
    world.follow(&[0], THREE);
    assert_eq!(world.return_through(1, 3, 7), Standing::Member);
    assert_eq!(world.status(1, 3).removal_votes, 1);
}

#[test]
fn a_first_list_an_empty_one_and_one_without_this_node_cast_no_vote() {
    let mut world = World::of(4);
    for keys in [THREE, &[], &[8, 9], &[0, 1, 2, 9]] {
        world.follow(THREE, keys);
        let members = world.groups[&0].members();
        let votes: Vec<_> = members.iter().map(|member| member.removal_votes).collect();
        assert_eq!(votes, [0; 4]);
    }
}

#[test]
fn only_an_invitation_by_an_operator_undoes_a_removal_by_operators() {
    let five = &[0, 1, 2, 3, 4];
    let mut world = World::listed(five);
    world.vote(THREE, Group::remove, 4);
    world.follow(FOUR, FOUR);
    world.follow(FOUR, five);
    for voter in [0, 3] {
        assert_eq!(world.return_through(voter, 4, 4), Standing::Refused(JoinRefusal::Expired));
    }

    assert_eq!(world.admit(3, 4), Standing::Member);
    assert_eq!(world.status(0, 4).removal_votes, 0);
}

#[test]
fn a_list_invites_only_while_most_online_voters_are_listed() {
    let mut world = World::of(4);
    let can_invite = |world: &mut World, keys| {
        matches!(world.situation(0, keys).position, Position::Member { can_invite: true, .. })
    };
    assert!(can_invite(&mut world, THREE));
    assert!(!can_invite(&mut world, &[0, 1, 9]));

    world.offline.extend([2, 3]);
    world.restart(0);
    assert!(!can_invite(&mut world, &[0, 1, 9]));
    world.pass_epochs(3);
    assert!(can_invite(&mut world, &[0, 1, 9]));
}

#[test]
fn a_newcomer_stays_only_if_most_of_the_other_online_voters_are_listed() {
    let verdicts = |world: &World, keys| {
        [0, 30_000].map(|waited_ms| world.groups[&2].suits_newcomer(&list(keys), waited_ms))
    };
    let world = World::of(3);
    assert_eq!(verdicts(&world, THREE), [Some(true); 2]);
    assert_eq!(verdicts(&world, &[1, 2, 9]), [None, Some(false)]);

    let mut world = World::of(2);
    world.offline.insert(0);
    world.pass_epochs(3);
    world.admit(1, 2);
    assert_eq!(verdicts(&world, &[1, 2, 9])[1], Some(true));
}

#[test]
fn a_list_adopts_a_group_of_its_own_nodes_but_none_of_strangers_or_of_another_list() {
    let adopts = |world: &World, keys| world.groups[&0].can_be_adopted_by(&list(keys));
    assert!(adopts(&World::founded(), THREE));

    let mut world = World::of(3);
    assert!(adopts(&world, &[0, 1, 2, 9]));
    assert!(!adopts(&world, &[0, 1, 9]));
    assert!(world.groups[&0].can_follow(&list(&[0, 1, 9])));
    assert!(!adopts(&world, &[0, 8, 9]));
    world.offline.extend([1, 2]);
    world.pass_epochs(3);
    assert!(!adopts(&world, &[0, 8, 9]));

    assert!(!adopts(&World::listed(THREE), &[0, 1, 2, 9]));
}

#[test]
fn one_unlisted_voter_does_not_cost_a_reinstalled_one_its_seat() {
    let mut world = World::of(3);
    assert_eq!(world.reinstall(2, 10, 1), Standing::Member);
    assert_eq!(world.groups[&10].suits_newcomer(&list(&[1, 2, 9]), 0), Some(true));
}
