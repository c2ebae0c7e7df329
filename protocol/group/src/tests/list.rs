//! The rules by which a list forms a group. The simulator has whole roll-outs.

use super::*;
use crate::list::{Absence, FORMING_MS, Formation, ListEffect, MemberList, Position, Situation};

fn list(members: &[u8]) -> MemberList {
    MemberList::new(members.iter().copied().map(node).collect())
}

/// Agents outside any group, by their numbers.
struct Outsiders {
    formations: BTreeMap<u8, Formation>,
    founders: BTreeSet<u8>,
    now_ms: u64,
}

fn outside() -> Situation {
    Situation { position: Position::Outside, ..Situation::default() }
}

impl Outsiders {
    fn after_an_hour(lists: &[(u8, &[u8])]) -> Self {
        let start = |(member, keys): &(u8, &[u8])| {
            (*member, Formation::new(node(*member), list(keys), 7, 0).unwrap())
        };
        let formations = lists.iter().map(start).collect();
        let mut outsiders = Self { formations, founders: BTreeSet::new(), now_ms: 0 };

        while outsiders.now_ms < 3_600_000 {
            outsiders.now_ms += 5_000;
            for (member, _) in lists {
                let own = outsiders.formations.get_mut(member).unwrap();
                let effects = own.tick(&outside(), outsiders.now_ms);
                outsiders.run(*member, effects);
            }
        }
        outsiders
    }

    fn run(&mut self, member: u8, effects: Vec<ListEffect>) {
        for effect in effects {
            let ListEffect::Send { to, payload } = effect else {
                self.founders.insert(member);
                continue;
            };
            let receiver = self.formations.iter_mut().find(|(other, _)| node(**other) == to);
            if let Some((receiver, formation)) = receiver {
                let answers = formation.receive(&outside(), node(member), &payload, self.now_ms);
                let receiver = *receiver;
                self.run(receiver, answers);
            }
        }
    }

    fn absences(&self, member: u8) -> Vec<(NodeKey, Absence)> {
        self.formations[&member].absences(&outside(), self.now_ms).into_iter().collect()
    }
}

#[test]
fn only_the_lowest_key_founds_and_only_when_all_have_reported_an_equal_list() {
    let all: &[u8] = &[0, 1, 2];
    let agreed = Outsiders::after_an_hour(&[(0, all), (1, all), (2, all)]);
    assert_eq!(agreed.founders, [0].into());

    let silent = Outsiders::after_an_hour(&[(0, all), (1, all)]);
    assert_eq!(silent.founders, [].into());
    assert_eq!(silent.absences(1), [(node(2), Absence::Silent)]);
    assert!(silent.formations[&0].is_forming(&outside(), FORMING_MS - 1));
    assert!(!silent.formations[&0].is_forming(&outside(), FORMING_MS));

    // A lower key is added during the roll-out.
    let differing = Outsiders::after_an_hour(&[(0, all), (1, &[1, 2]), (2, all)]);
    assert_eq!(differing.founders, [].into());
    assert_eq!(differing.absences(2), [(node(1), Absence::OtherList)]);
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
    assert_eq!(world.groups[&0].situation().removed, [node(2)].into());
    assert_eq!(world.join(&kept, 5, node(2)), refused);
}

#[test]
fn a_member_cannot_end_a_vote_on_its_removal_by_leaving() {
    let mut world = World::of(3);
    world.at(0, |group, now| group.remove(node(2), now)).unwrap();
    world.at(2, Group::leave);
    world.pass(5_000);

    assert_eq!(world.groups[&0].situation().removed, [node(2)].into());
    assert_eq!(world.groups[&1].situation().removed, [].into());
}
