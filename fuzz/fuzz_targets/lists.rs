//! The messages by which listed nodes form their group, as one of them receives them.
#![no_main]

use debal_fuzz::group::{crypto, identity, now, profile};
use debal_fuzz::{seed, step, steps};
use debal_protocol::group::list::{
    Formation, ListEffect, MemberList, Position, Situation, list_of,
};
use debal_protocol::group::{Charter, Group};
use debal_types::NodeKey;
use std::sync::LazyLock;

static CHARTER: LazyLock<Charter> =
    LazyLock::new(|| Charter::new("ring", 600_000, now(0).wall_ms, identity(0)).unwrap());
/// Node 1 is tested, and node 3 is not listed.
static KEYS: LazyLock<[NodeKey; 4]> =
    LazyLock::new(|| [0, 1, 2, 3].map(|member| profile(member, &CHARTER).node));

/// In a step's choice: from node 0 to an outsider, after which 16 s pass.
const HONEST_CHOICE: u8 = 0x70;

fn formation(member: usize) -> Formation {
    let list = MemberList::new(KEYS[..3].iter().copied().collect());
    Formation::new(KEYS[member], list, 0, 0).unwrap()
}

fn situations() -> [Situation; 4] {
    let at = |position| Situation { position, ..Situation::default() };
    let voter = |group| at(Position::Member { group, can_invite: true });
    let removed = [KEYS[1], KEYS[2]];
    [
        at(Position::Outside),
        voter(CHARTER.id()),
        Situation { is_lone_founder: true, ..voter(debal_crypto::Digest([0; 32])) },
        Situation { removed: removed.into(), opposed: removed.into(), ..voter(CHARTER.id()) },
    ]
}

fn payloads(effects: Vec<ListEffect>, receiver: usize) -> impl Iterator<Item = Vec<u8>> {
    effects.into_iter().filter_map(move |effect| match effect {
        ListEffect::Send { to, payload } if to == KEYS[receiver] => Some(payload),
        _ => None,
    })
}

/// The answers of node 0 in each situation, followed by an invitation.
fn seeds() -> [Vec<u8>; 4] {
    let mut group = Group::found(crypto(0), CHARTER.clone(), profile(0, &CHARTER)).unwrap();
    let invitation = group.invite([1; 16], 600_000, &["10.0.0.1:9735".into()], now(0)).unwrap();
    let question = payloads(formation(1).tick(&situations()[0], 0), 0).next().unwrap();

    situations().map(|situation| {
        let mut sender = formation(0);
        let mut effects = sender.receive(&situation, KEYS[1], &question, 0);
        effects.extend(sender.send_invitation(KEYS[1], invitation.clone()));
        payloads(effects, 1).flat_map(|payload| step(HONEST_CHOICE, &payload)).collect()
    })
}

fn run(input: &[u8]) {
    let situations = situations();
    let mut formation = formation(1);
    let mut now_ms = 0;
    for step in steps(input).take(40) {
        let from = KEYS[usize::from(step.choice & 3)];
        let situation = &situations[usize::from(step.choice >> 2 & 3)];
        let is_outside = situation.position == Position::Outside;
        let counts = from != KEYS[3] && list_of(step.bytes) == Some(formation.list().digest());

        for effect in formation.receive(situation, from, step.bytes, now_ms) {
            match effect {
                ListEffect::Send { to, .. } => assert_ne!(to, KEYS[3]),
                ListEffect::Found => assert!(is_outside),
                ListEffect::Abandon => assert!(counts && situation.is_lone_founder),
                ListEffect::Invite(node) => {
                    assert!(counts && node == from && !situation.removed.contains(&node));
                }
                ListEffect::Join(invitation) => {
                    assert!(counts && (is_outside || situation.is_lone_founder));
                    assert!(invitation.inviter_node == from && invitation.addresses().is_empty());
                }
            }
        }
        let _ = formation.absences(situation, now_ms);
        now_ms += 128 << (step.choice >> 4);
    }
}

libfuzzer_sys::fuzz_target!(init: seed("lists", seeds()), |input: &[u8]| run(input));
