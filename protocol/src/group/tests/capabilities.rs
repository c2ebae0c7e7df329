//! Announcements, extensions and agreed starts.

use super::*;
use crate::cycles::Extension;
use crate::group::announcements::{Announcement, Start};
use debal_types::Bounded;

/// The new founder 0, the old voter 2 and the old guest 1.
fn mixed() -> World {
    let mut world = World::founded();
    world.old.extend([1, 2]);
    world.admit(0, 2);
    world.admit(0, 1);
    world
}

fn starts(world: &World) -> Vec<Option<u64>> {
    world.groups.values().map(|group| group.start_epoch(Capability::Elections)).collect()
}

fn claim_of_start(epoch: u64) -> Announcement {
    let start = Start { capability: Capability::Elections.number(), epoch };
    Announcement { capabilities: Capabilities::supported(), starts: Bounded::first_of([start]) }
}

#[test]
fn an_announcement_keeps_its_bytes() {
    let capabilities = [Capability::Announcements, Capability::Elections].into_iter().collect();
    let announcement = Announcement { capabilities, ..claim_of_start(9) };
    assert_eq!(announcement.to_payload(), [0xff, 0, 3, 1, 1, 9]);
}

#[test]
fn capabilities_follow_upgrades_and_downgrades_and_survive_a_restart() {
    let mut world = mixed();
    assert_eq!(world.status(0, 1).capabilities, None);
    world.pass_epochs(2);
    assert_eq!(world.status(0, 1).capabilities, Some(Capabilities::NONE));

    world.old.remove(&1);
    world.restart(1);
    world.offline.insert(1);
    world.pass_epochs(4);
    world.restart(0);
    assert_eq!(world.status(0, 1).capabilities, Some(Capabilities::supported()));
    assert_eq!(world.status(0, 2).capabilities, Some(Capabilities::NONE));

    world.old.insert(1);
    world.restart(1);
    world.pass_epochs(2);
    assert_eq!(world.status(0, 1).capabilities, Some(Capabilities::NONE));
}

#[test]
fn a_member_that_starts_late_learns_of_the_upgrades_within_the_epoch() {
    let mut world = mixed();
    world.pass_epochs(3);
    world.offline.insert(0);
    world.old.clear();
    world.restart(1);
    world.restart(2);

    let epoch = world.groups[&0].epoch();
    world.restart(0);
    assert_eq!(world.groups[&0].epoch(), epoch);
    assert!(!world.status(0, 1).is_older() && !world.status(0, 2).is_older());
}

#[test]
fn rules_start_in_one_epoch_once_the_last_member_has_upgraded() {
    let mut world = mixed();
    for member in [1, 2] {
        world.pass_epochs(4);
        assert_eq!(starts(&world), [None; 3]);
        assert!(world.leader().is_some());
        world.old.remove(&member);
        world.restart(member);
    }
    let start = world.groups[&0].epoch() + 2;
    world.pass_epochs(2);
    assert_eq!(starts(&world), [Some(start); 3]);
}

#[test]
fn a_guest_cannot_start_rules_that_a_member_lacks() {
    let mut world = mixed();
    let bytes = world.at(1, |group, now| group.wrap(claim_of_start(0).to_payload(), now));
    world.gossip(1, &bytes);
    world.next_epoch();
    assert_eq!(world.status(0, 1).capabilities, Some(Capabilities::supported()));
    assert_eq!(world.groups[&0].start_epoch(Capability::Elections), None);
}

#[test]
fn claiming_to_be_old_does_not_end_rules_that_have_started() {
    let mut world = World::of(2);
    world.pass_epochs(2);
    let start = world.groups[&0].start_epoch(Capability::Elections);
    assert!(start.is_some_and(|start| start <= world.groups[&0].epoch()));
    world.old.insert(1);
    world.restart(1);
    world.pass_epochs(3);
    world.restart(0);
    world.admit(0, 2);
    world.pass_epochs(2);
    assert_eq!(starts(&world), [start, None, start]);
}

#[test]
fn an_unknown_extension_is_relayed() {
    let mut world = World::of(2);
    let author = world.id(1);
    let bytes = world.at(1, |group, now| group.wrap(vec![0xff, 63, 1, 2, 3], now));
    let verdict = world.at(0, |group, now| group.receive_gossip(author, &bytes, now));
    assert_eq!(verdict, Verdict::Accept);
}
