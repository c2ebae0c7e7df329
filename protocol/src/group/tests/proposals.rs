//! Proposals (G40, G41), withdrawn votes (G42), and the stand-in of a leader that has left (G43).

use super::list::list;
use super::*;
use crate::group::limits::{PROPOSAL_MS, PROPOSALS_PER_DAY};
use crate::group::list::MemberList;
use crate::group::proposals::{EditKind, ListEdit};

const THREE: &[u8] = &[0, 1, 2];
const FOUR: &[u8] = &[0, 1, 2, 3];

fn add(member: u8) -> ListEdit {
    ListEdit { node: node(member), kind: EditKind::Add }
}

fn remove(member: u8) -> ListEdit {
    ListEdit { node: node(member), kind: EditKind::Remove }
}

impl World {
    /// Lets the agents make their due edits, for longer than it takes to repeat a statement.
    fn edit_lists(&mut self) {
        for _ in 0..4 {
            for member in self.online() {
                self.at(member, |group, now| {
                    let mut keys = group.listed_keys().clone();
                    for DueEdit { edit, .. } in group.due_edits() {
                        match edit.kind {
                            EditKind::Add => keys.insert(edit.node),
                            EditKind::Remove => keys.remove(&edit.node),
                        };
                    }
                    group.follow_list(&MemberList::new(keys), now);
                });
            }
            self.pass(15_000);
        }
    }

    fn agree(&mut self, members: &[u8], edit: ListEdit) {
        for member in members {
            self.at(*member, |group, now| group.agree(edit, None, now)).unwrap();
            self.edit_lists();
        }
    }

    /// The members whose lists have `subject`.
    fn listers(&self, subject: u8) -> Vec<u8> {
        let lists = |member: &u8| self.groups[member].listed_keys().contains(&node(subject));
        self.groups.keys().copied().filter(lists).collect()
    }

    fn proposals(&mut self, member: u8) -> Vec<Proposal> {
        self.at(member, |group, now| group.proposals(now))
    }
}

#[test]
fn an_addition_waits_for_every_member_also_across_restarts() {
    let mut world = World::listed(THREE);
    world.agree(&[0, 1], add(3));
    assert_eq!(world.listers(3), []);
    assert_eq!(world.at(2, Group::take_new_proposals)[0].proposer, node(0));

    THREE.iter().for_each(|member| world.restart(*member));
    assert_eq!(world.at(2, Group::take_new_proposals), []);
    assert_eq!(world.proposals(0)[0].missing, [node(2)]);
    world.agree(&[2], add(3));
    assert_eq!(world.listers(3), THREE);
}

#[test]
fn a_refusal_stops_an_addition_and_a_withdrawal_closes_it() {
    let mut world = World::listed(THREE);
    world.agree(&[0, 1], add(3));
    world.at(2, |group, now| group.decline(node(3), now)).unwrap();
    world.edit_lists();
    assert_eq!(world.proposals(0)[0].declined, [node(2)]);

    world.at(0, |group, now| group.decline(node(3), now)).unwrap();
    world.edit_lists();
    assert_eq!(world.proposals(1), []);
    assert_eq!(world.listers(3), []);
}

#[test]
fn an_older_member_is_not_awaited_and_keeps_its_list() {
    let mut world = World::listed(THREE);
    world.old.insert(2);
    world.restart(2);
    world.pass_epochs(4);

    world.agree(&[0, 1], add(3));
    assert_eq!(world.listers(3), [0, 1]);
    assert_eq!(world.proposals(0)[0].older, [node(2)]);
}

#[test]
fn only_the_operators_own_address_is_written_and_an_undone_edit_stays_undone() {
    let mut world = World::listed(&[0, 1]);
    let address = Some("example.org:9735".to_owned());
    world.at(0, |group, now| group.agree(add(3), address.clone(), now)).unwrap();
    world.edit_lists();
    world.at(1, |group, now| group.agree(add(3), None, now)).unwrap();
    world.follow(&[1], &[0, 1]);
    let addresses = [0, 1].map(|member| world.groups[&member].due_edits().remove(0).address);
    assert_eq!(addresses, [address, None]);

    world.edit_lists();
    world.follow(&[1], &[0, 1]);
    world.edit_lists();
    assert_eq!(world.listers(3), [0]);
    assert_eq!(world.proposals(1), []);
}

#[test]
fn a_proposal_expires_and_a_member_makes_only_a_few_in_a_day() {
    let mut world = World::listed(THREE);
    for stranger in (10..).take(PROPOSALS_PER_DAY) {
        world.at(0, |group, now| group.decline(node(stranger - 1), now)).ok();
        world.agree(&[0], add(stranger));
    }
    let mut agree = |edit| world.at(0, |group, now| group.agree(edit, None, now));
    assert_eq!(agree(add(99)), Err(ProposalError::OtherAddition(node(13))));
    assert_eq!(agree(remove(2)), Err(ProposalError::TooMany));
    assert_eq!(world.proposals(1).len(), 1);

    world.elapsed_ms += PROPOSAL_MS;
    world.edit_lists();
    assert_eq!(world.proposals(1), []);
}

#[test]
fn a_majority_removes_a_member_and_all_can_let_it_return() {
    let mut world = World::listed(&[0, 1, 2, 3, 4]);
    world.agree(&[0, 1], remove(4));
    assert_eq!(world.proposals(4), []);
    world.vote(&[2], Group::remove, 4);
    assert_eq!(world.roster(0), (FOUR.to_vec(), vec![]));
    assert_eq!(world.proposals(3)[0].state, ProposalState::Unanswered);

    world.offline.insert(4);
    world.agree(&[1, 0, 2], add(4));
    assert_eq!(world.return_through(3, 4, 8), Standing::Refused(JoinRefusal::Expired));
    world.groups.remove(&8);
    world.agree(&[3], add(4));
    for member in FOUR {
        assert_eq!(world.situation(*member, &[0, 1, 2, 3, 4]).removed, [].into());
    }
    assert_eq!(world.return_through(2, 4, 9), Standing::Member);
    assert_eq!(world.status(0, 4).removal_votes, 0);
}

#[test]
fn a_restored_key_ends_its_vote_even_for_a_member_that_was_offline() {
    let mut world = World::listed(THREE);
    world.offline.insert(1);
    world.follow(&[0], &[0, 1]);
    assert_eq!(world.status(2, 2).removal_votes, 1);
    world.follow(&[0], THREE);
    assert_eq!(world.status(2, 2).removal_votes, 0);

    world.at(1, |group, now| group.follow_list(&list(&[0, 1]), now));
    world.restart(0);
    world.restart(1);
    assert_eq!(world.roster(1), (THREE.to_vec(), vec![]));
    assert_eq!(world.status(1, 2).removal_votes, 1);

    world.follow(&[0], &[0, 1]);
    assert_eq!(world.roster(1), (vec![0, 1], vec![]));
}

#[test]
fn adding_a_member_again_takes_a_vote_by_command_back() {
    let mut world = World::listed(THREE);
    world.vote(&[0], Group::remove, 2);
    world.agree(&[0], add(2));
    assert_eq!(world.status(1, 2).removal_votes, 0);
    assert_eq!(world.proposals(1), []);
}

#[test]
fn all_follow_one_stand_in_when_the_leader_has_left_also_after_a_restart() {
    let mut world = World::of(4);
    let leader = world.leader().unwrap().0[0];
    world.depart(leader);
    world.offline.insert(leader);
    let members = world.online();
    world.restart(members[2]);

    for member in &members {
        assert_eq!(world.groups[member].acting_leader(), Some(node(members[0])), "{member}");
    }
    world.next_epoch();
    assert_eq!(world.groups[&members[0]].acting_leader(), world.leader());
}

#[test]
fn a_member_of_an_older_release_is_no_stand_in() {
    let mut world = World::of(4);
    world.old.insert(0);
    world.restart(0);
    world.pass_epochs(4);
    while world.leader() == Some(node(0)) {
        world.next_epoch();
    }

    let leader = world.leader().unwrap().0[0];
    world.depart(leader);
    let stand_in = if leader == 1 { 2 } else { 1 };
    assert_eq!(world.groups[&stand_in].acting_leader(), Some(node(stand_in)));
}
