//! Nodes whose return only a vanished inviter knew of (G38). Identity 10 and later ones belong to
//! earlier nodes.

use super::replacement::countersigned;
use super::*;
use crate::group::records::Admission;
use crate::group::replacement::Terms;
use debal_types::Bounded;

impl World {
    fn closed(members: u8) -> Self {
        Self { has_closed_gossip: true, ..Self::of(members) }
    }

    fn assert_one_roster(&mut self) {
        self.pass_epochs(2);
        self.pass(EPOCH_MS / 2);

        let online = self.online();
        for member in &online {
            let group = &self.groups[member];
            assert_eq!(group.standing(), Standing::Member, "{member}");
            assert_eq!(group.roster_digest(), self.groups[&online[0]].roster_digest(), "{member}");
        }
        assert!(self.leader().is_some());
    }

    /// Whether member 0 responds to this introduction.
    fn responds_to(&mut self, identity: u8, record: Record) -> bool {
        let from = crypto(identity).suite.node();
        let records = Bounded::first_of([record]);
        let page = Message::Page { decisions: Bounded::new(), records, more: true };
        let inventory = Message::Inventory { word: 0, ids: Bounded::new(), wants_inventory: true };

        self.at(0, |group, now| {
            group.receive_direct(from, &page.encode(), now);
            group.receive_direct(from, &inventory.encode(), now);
            !group.take_effects().is_empty()
        })
    }

    /// Of five voters, node 4 has left and returned through 3, unseen by the others.
    fn after_unseen_return() -> Self {
        let mut world = Self::closed(5);
        world.offline.extend([0, 1, 2]);
        world.at(4, Group::leave);
        world.deliver();
        assert_eq!(world.reinstall(4, 10, 3), Standing::Member);

        world.offline = [3, 4, 10].into();
        world
    }
}

#[test]
fn a_voter_catches_up_after_both_others_were_replaced() {
    let mut world = World::closed(3);
    world.offline.insert(2);
    world.reinstall(0, 10, 1);
    world.pass_epochs(4);
    assert_eq!(world.reinstall(1, 11, 10), Standing::Member);

    world.connect(2);
    world.assert_one_roster();
}

#[test]
fn two_replacements_that_have_missed_each_other_both_take_effect() {
    // The identities decide which chain wins.
    for successor in 11..15 {
        let mut world = World::closed(3);
        world.offline.insert(2);
        assert_eq!(world.reinstall(0, 10, 1), Standing::Member);
        world.offline = [0, 10].into();
        assert_eq!(world.reinstall(1, successor, 2), Standing::Member);

        world.connect(10);
        world.assert_one_roster();
        assert_eq!(world.roster(2), (vec![0, 1, 2], vec![]));
    }
}

#[test]
fn a_returned_guest_delivers_the_admission_of_its_offline_inviter() {
    let mut world = World::after_unseen_return();
    world.connect(10);
    world.assert_one_roster();
    assert_eq!(world.roster(0), (vec![0, 1, 2, 3], vec![4]));
}

#[test]
fn a_returned_guest_learns_that_its_inviter_was_removed() {
    let mut world = World::after_unseen_return();
    world.vote(&[0, 1, 2], Group::remove, 3);
    let height = world.groups[&0].decisions().len();
    world.connect(10);
    world.pass_epochs(2);

    assert_eq!(world.groups[&10].standing(), Standing::Unlisted);
    assert_eq!(world.groups[&10].decisions().len(), height);
    assert_eq!(world.roster(0), (vec![0, 1, 2], vec![]));
}

#[test]
fn only_the_newest_identity_of_a_member_is_heard() {
    let mut world = World::closed(2);
    world.admit(0, 2);
    let earlier_ms = world.now(0).wall_ms - 1;
    world.reinstall(2, 10, 0);
    world.reinstall(1, 11, 0);

    let now = world.now(0);
    let charter = world.groups[&0].charter().clone();
    let signed = |identity, owner, signed_ms| {
        let successor = profile(identity, node(owner), &charter, now).name();
        countersigned(&world, Terms { replaced: None, successor, signed_ms }, identity, owner, 0)
    };
    let valid = signed(12, 2, now.wall_ms);
    let mut redated = signed(12, 2, earlier_ms);
    redated.request.terms.signed_ms = now.wall_ms;

    for (case, sender, replacement) in [
        ("copied", 13, valid.clone()),
        ("outdated", 12, signed(12, 2, earlier_ms)),
        ("redated", 12, redated),
        ("postdated", 12, signed(12, 2, u64::MAX)),
        ("uninvited", 12, countersigned(&world, valid.request.terms, 12, 2, 12)),
        ("no member's node", 12, signed(12, 7, now.wall_ms)),
        ("a replaced voter", 1, signed(1, 1, now.wall_ms)),
    ] {
        assert!(!world.responds_to(sender, Record::Replacement(replacement)), "{case}");
    }
    assert!(world.responds_to(12, Record::Replacement(valid)));
    assert_eq!(world.status(0, 2).identity, world.id(10));
}

#[test]
fn an_admission_by_a_replaced_identity_is_not_taken_from_a_stranger() {
    let mut world = World::closed(3);
    world.vote(&[0, 1], Group::remove, 2);
    world.reinstall(1, 10, 0);

    let now = world.now(0);
    let charter = world.groups[&0].charter();
    let guest = profile(11, node(2), charter, now);
    let admission = Admission::new(&crypto(1), &charter.id(), guest, 0, now.wall_ms);
    assert!(!world.responds_to(11, Record::Admission(admission)));
    assert_eq!(world.roster(0), (vec![0, 1], vec![]));
}
