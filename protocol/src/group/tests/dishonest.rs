//! The worst choices of a dishonest member.

use super::*;
use crate::group::election::Vote;
use crate::group::limits::ROUNDS;
use crate::group::records::{Admission, Record};
use debal_types::NodeKey;

/// The founder 0, the second voter 1 and `guests` of the founder: a group in which nobody has run
/// `debal group promote`. An `old` member keeps the revised rules from starting.
fn unpromoted(guests: &[u8], old: &[u8]) -> World {
    let mut world = World::founded();
    world.old.extend(old);
    for member in [1].iter().chain(guests) {
        assert_eq!(world.admit(0, *member), Standing::Member);
    }
    world.pass_epochs(4);
    assert_eq!(world.roster(0), (vec![0, 1], guests.to_vec()));
    assert_eq!(world.groups[&0].start_epoch(Capability::Elections).is_some(), old.is_empty());
    world
}

/// Member 1 sets its clock and those of three guests of its own ahead.
fn move_clocks(world: &mut World, skew_ms: i64) {
    for guest in [10, 11, 12] {
        assert_eq!(world.admit(1, guest), Standing::Member);
    }
    for member in [1, 10, 11, 12] {
        world.skew_ms.insert(member, skew_ms);
        world.connect(member);
    }
}

/// Member 1 gossips an admission that it has made up.
fn admit_falsely(world: &mut World, profile: Profile, slot: u8, admitted_ms: u64) {
    let group = world.groups[&0].group_id();
    let admission = Admission::new(&crypto(1), &group, profile, slot, admitted_ms);
    let record = Record::Admission(admission);
    world.at(1, |group, now| {
        let bytes = Message::Record(record.clone()).encode();
        group.receive_gossip(group.profile().identity, &bytes, now)
    });
    world.gossip(1, &Message::Record(record).encode());
}

fn leaders_of_next_epochs(world: &mut World, epochs: usize) -> BTreeSet<NodeKey> {
    let leader = |_| {
        world.next_epoch();
        world.leader().unwrap()
    };
    (0..epochs).map(leader).collect()
}

#[test]
fn guests_do_not_win_the_clock_for_their_inviter() {
    let mut world = unpromoted(&[2], &[]);
    move_clocks(&mut world, 1_800_000);
    assert_eq!([0, 2].map(|honest| world.groups[&honest].clock_correction_ms()), [0, 0]);
}

#[test]
fn a_voter_that_claims_to_be_old_cannot_move_the_clock_by_more_than_an_hour() {
    let mut world = unpromoted(&[2], &[1]);
    let skew_ms = 1_000 * EPOCH_MS as i64;
    move_clocks(&mut world, skew_ms);
    for honest in [0, 2] {
        assert_eq!(world.groups[&honest].clock_correction_ms(), 0);
        assert_eq!(world.groups[&honest].clock_dispute_ms(), skew_ms);
    }
}

#[test]
fn old_and_new_members_break_a_tie_of_clocks_alike() {
    let mut world = unpromoted(&[], &[1]);
    world.admit(1, 2);
    world.skew_ms.insert(0, -300_000);
    world.pass_epochs(3);
    let corrections = [0, 1, 2].map(|member| world.groups[&member].clock_correction_ms());
    assert_eq!(corrections, [300_000, 0, 0]);
    assert!(world.leader().is_some());
}

#[test]
fn a_voter_that_withholds_or_wastes_its_vote_blocks_two_elections_and_is_named() {
    for wastes_vote in [false, true] {
        let mut world = unpromoted(&[2, 3], &[1]);
        let cheat = world.id(1);
        world.offline.insert(1);
        let mut leaders = Vec::new();
        for _ in 0..40 {
            world.next_epoch();
            let clock_ms = world.now(1).wall_ms;
            let hello = Message::Hello { clock_ms, state: 0, decisions: 2, undecided: None };
            for member in world.online() {
                world.at(member, |group, now| group.receive_direct(cheat, &hello.encode(), now));
            }
            let group = world.groups[&0].group_id();
            let epoch = world.groups[&0].epoch();
            for round in (0..ROUNDS).filter(|_| wastes_vote) {
                let vote = Vote::new(&crypto(1), (&group, epoch), round, cheat);
                world.gossip(1, &Message::Vote { epoch, vote }.encode());
            }
            world.pass(EPOCH_MS / 2);
            leaders.push(world.leader());
        }
        assert_eq!(leaders[..2], [None; 2]);
        assert_eq!(leaders[2..], [Some(node(0)); 38]);
        assert!(world.status(2, 1).bypassed && !world.status(2, 0).bypassed);
        let (_, file) = world.groups[&2].certificate(None).unwrap();
        assert_eq!(certificate::verify(&crypto(9), &file).unwrap().not_counted, [node(1)]);

        world.connect(1);
        world.next_epoch();
        assert!(world.leader().is_some() && !world.status(2, 1).bypassed);
    }
}

#[test]
fn a_voter_cannot_take_over_the_guests_of_another() {
    let mut world = unpromoted(&[2, 3, 4], &[1]);
    for (slot, guest, admitted_ms) in [(0, 3, u64::MAX), (1, 4, 0)] {
        let profile = world.groups[&guest].profile().clone();
        admit_falsely(&mut world, profile, slot, admitted_ms);
        assert_eq!(world.status(2, guest).inviter, world.id(0));
    }
    world.vote(&[0, 1], Group::promote, 3);
    world.vote(&[0, 1, 3], Group::promote, 4);
    let leaders = leaders_of_next_epochs(&mut world, 30);
    assert!(leaders.contains(&node(3)) && leaders.contains(&node(4)), "{leaders:?}");
}

#[test]
fn a_later_admission_does_not_take_over_a_profile_that_names_no_inviter() {
    let mut world = unpromoted(&[], &[1]);
    let charter = world.groups[&0].charter().clone();
    let released = profile(2, node(2), &charter, world.now(2));
    let join = Message::Join { secret: world.invite(0).unwrap().secret, profile: released.clone() };
    world.at(0, |group, now| group.receive_direct(released.identity, &join.encode(), now));
    world.deliver();
    admit_falsely(&mut world, released, 0, u64::MAX);
    assert_eq!(world.status(0, 2).inviter, world.id(0));
}

#[test]
fn an_admission_dated_in_the_future_keeps_no_voter_out_of_elections() {
    let mut world = unpromoted(&[], &[]);
    world.admit(1, 2);
    let profile = world.groups[&2].profile().clone();
    admit_falsely(&mut world, profile, 0, u64::MAX);
    world.vote(&[0, 1], Group::promote, 2);
    world.pass_epochs(2);
    assert!(leaders_of_next_epochs(&mut world, 20).contains(&node(2)));
}

#[test]
fn replayed_gossip_does_not_silence_its_author() {
    for age_epochs in [0, 1, 3] {
        let mut world = World::of(3);
        world.at(0, |group, now| group.set_contact("alice", &[], now));
        let Some((0, Effect::Publish(contact))) = world.effects().pop() else { panic!() };
        let payload = world.at(0, |group, now| group.wrap(vec![0; 15 << 10], now));
        world.gossip(0, &contact);
        world.gossip(0, &payload);
        world.pass_epochs(age_epochs);

        let author = world.id(0);
        let mut deliver =
            |bytes: &[u8]| world.at(1, |group, now| group.receive_gossip(author, bytes, now));
        for recorded in [contact, payload] {
            for _ in 0..=GOSSIP_BYTES_PER_EPOCH / recorded.len() {
                assert_eq!(deliver(&recorded), Verdict::Ignore);
            }
        }
        let fresh = world.at(0, |group, now| group.wrap(b"a summary".to_vec(), now));
        let verdict = world.at(1, |group, now| group.receive_gossip(author, &fresh, now));
        assert_eq!(verdict, Verdict::Accept);
    }
}

#[test]
fn a_roll_call_that_is_sent_to_one_member_is_dropped() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Call;

    impl crate::cycles::Extension for Call {
        const CAPABILITY: crate::cycles::Capability = crate::cycles::Capability::RollCall;
    }

    let mut world = World::of(2);
    let author = world.id(0);
    let bytes =
        world.at(0, |group, now| group.wrap(crate::cycles::Extension::to_payload(&Call), now));
    world.at(1, |group, now| group.receive_direct(author, &bytes, now));
    assert_eq!(world.effects(), []);
}

#[test]
fn a_replayed_direct_payload_is_delivered_and_charged_once() {
    let mut world = World::of(2);
    let author = world.id(0);
    let payloads = [vec![0; 8 << 10], b"a consent".to_vec()];
    for payload in payloads.clone() {
        let bytes = world.at(0, |group, now| group.wrap(payload, now));
        for _ in 0..600 {
            world.at(1, |group, now| group.receive_direct(author, &bytes, now));
        }
    }
    assert_eq!(world.effects(), payloads.map(|payload| (1, Effect::Deliver(node(0), payload))));
}
