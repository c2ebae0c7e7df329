//! The encodings of release 4d07068, which `released.txt` holds as that release wrote them.

use super::*;
use crate::group::election::{Ticket, Vote};
use crate::group::records::{
    self, Admission, Change, Contact, Decision, Departure, Evidence, Motion, Record,
};
use data_encoding::HEXLOWER;
use debal_types::{Bounded, codec};

const NOW: Now = Now { tick_ms: 0, wall_ms: START_MS };

fn released(name: &str) -> &'static str {
    let mut lines = include_str!("released.txt").lines().filter_map(|line| line.split_once(' '));
    lines.find(|(found, _)| *found == name).unwrap().1
}

fn released_bytes(name: &str) -> Vec<u8> {
    HEXLOWER.decode(released(name).as_bytes()).unwrap()
}

fn charter() -> Charter {
    Charter::new("ring", EPOCH_MS, START_MS, crypto(0).suite.node()).unwrap()
}

/// One message of each kind. A ticket's proof is random, so the caller supplies it.
fn messages(ticket: Ticket) -> Vec<(&'static str, Message)> {
    let group = charter().id();
    let signer = crypto(0);
    let member = signer.suite.node();
    let profile = profile(1, node(1), &charter(), NOW);
    let id = profile.id();
    let vote = Vote::new(&signer, (&group, 300), 1, member);
    let admission = Admission::new(&signer, &group, profile.clone(), 2, START_MS + 3);
    let motion = Motion::new(&signer, group, Change::Remove(id));
    let addresses = records::addresses(&["a.onion:9735".into()]);
    let contact = Contact::new(&crypto(1), &group, (id, 4), "bob".into(), addresses);
    let departure = Record::Departure(Departure::new(&crypto(1), &group, id));
    let decision = Decision {
        base: group,
        change: Change::Promote(admission.digest()),
        evidence: Evidence::Promotion(admission.clone()),
        approvals: Bounded::first_of([(0, motion.signature)]),
    };
    let page = Message::Page {
        decisions: Bounded::first_of([decision]),
        records: Bounded::first_of([departure.clone()]),
        more: true,
    };
    let ids = Bounded::first_of([5, u64::MAX]);
    vec![
        ("payload", Message::Payload { epoch: 300, nonce: 6, bytes: vec![7, 8] }),
        ("ticket", Message::Ticket { epoch: 300, ticket, clock_ms: START_MS, state: 9 }),
        ("vote", Message::Vote { epoch: 300, vote }),
        ("admission", Message::Record(Record::Admission(admission))),
        ("departure", Message::Record(departure)),
        ("contact", Message::Record(Record::Contact(contact))),
        ("motion", Message::Record(Record::Motion(motion))),
        ("join", Message::Join { secret: [10; 16], profile }),
        ("refused", Message::Refused(JoinRefusal::NotAVoter)),
        ("hello", Message::Hello { clock_ms: 11, state: 12, decisions: 13, undecided: Some(14) }),
        ("inventory", Message::Inventory { word: 3, ids, wants_inventory: true }),
        ("page", page),
        ("tickets", Message::Tickets { epoch: 1, tickets: Bounded::first_of([(member, ticket)]) }),
        ("votes", Message::Votes { epoch: 300, votes: Bounded::first_of([(member, vote)]) }),
    ]
}

#[test]
fn messages_keep_their_released_bytes() {
    let ticket: Ticket = codec::decode(&released_bytes("drawn"), 128).unwrap();
    assert!(ticket.rank(&crypto(1), (&charter().id(), 300), &crypto(0).suite.vrf_key()).is_some());
    for (name, message) in messages(ticket) {
        assert_eq!(HEXLOWER.encode(&message.encode()), released(name), "{name}");
    }
}

/// The founder's, with an unused invitation, a vote to remove member 1, and that member lapsed.
#[test]
fn a_released_state_opens_whole() {
    let state = released_bytes("state");
    let group = Group::restore(crypto(0), &state).unwrap();
    assert_eq!(group.roster_digest().to_string(), released("roster"));
    assert_eq!(group.invitations(NOW).0, 1);
    let second = &group.members()[1];
    assert!(second.lapsed && second.removal_votes == 1);
    assert_eq!(group.snapshot(), state);
}

#[test]
fn a_released_invitation_and_certificate_are_read() {
    let invitation: Invitation = released("invitation").parse().unwrap();
    assert_eq!(invitation.charter, charter());
    assert_eq!(invitation.encode(), released("invitation"));
    let file = [certificate::HEADER, released("certificate"), "\n"].concat();
    let verified = certificate::verify(&crypto(9), &file).unwrap();
    assert_eq!(verified.leader, node(0));
    assert_eq!(verified.roster.to_string(), released("roster"));
}
