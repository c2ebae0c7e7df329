//! The worst choices of a dishonest member.

use super::*;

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
