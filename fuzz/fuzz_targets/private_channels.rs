//! Agreements on private channels and their descriptions, as a member of a triangle receives them.
#![no_main]

use debal_fuzz::{seed, step, steps};
use debal_protocol::cycles::participant::{Participant, Payload};
use debal_protocol::cycles::private::{Description, PrivateChannelBook, PrivateView, private_name};
use debal_protocol::cycles::{Extension, Member};
use debal_types::{ChannelId, NodeKey, Now};

const START_MS: u64 = 1_800_000_000_000;
const EPOCH_MS: u64 = 600_000;
/// Node 0 is tested.
const MEMBERS: [u8; 3] = [0, 1, 2];

fn key(node: u8) -> NodeKey {
    NodeKey([node; 33])
}

fn view(node: u8, now_ms: u64) -> PrivateView {
    let channel = |peer: u8| Description {
        name: private_name(&format!("{:064x}:0", node + peer)),
        peer: key(peer),
        capacity_sat: 1_000_000,
        forwarding: Default::default(),
    };
    PrivateView {
        epoch: now_ms / EPOCH_MS,
        members: MEMBERS.map(key).into(),
        trusted: MEMBERS.map(key).into(),
        own: MEMBERS.into_iter().filter(|peer| *peer != node).map(channel).collect(),
        ..PrivateView::default()
    }
}

/// The other members' messages in an honest run.
fn seeds() -> [Vec<u8>; 1] {
    let mut books = MEMBERS.map(|node| PrivateChannelBook::new(key(node)));
    let mut input = Vec::new();
    for now_ms in (START_MS..).step_by(20_000).take(4) {
        for node in MEMBERS {
            let Some(message) = books[usize::from(node)].poll(&view(node, now_ms), now_ms) else {
                continue;
            };
            for other in MEMBERS.into_iter().filter(|other| *other != node) {
                books[usize::from(other)].receive(key(node), message.clone(), now_ms);
            }
            if node != 0 {
                input.extend(step(0x70 + node - 1, &message.to_payload()));
            }
        }
    }
    [input]
}

fn run(input: &[u8]) {
    let mut participant = Participant::new(key(0), None, 0);
    let mut member = Member::new(key(0), Default::default(), []);
    let at = |now_ms| Now { tick_ms: now_ms, wall_ms: now_ms };

    let mut now_ms = START_MS;
    for step in steps(input).take(20) {
        if let Some(payload) = Payload::decode(step.bytes) {
            let _ =
                participant.receive(&mut member, key(1 + (step.choice & 1)), payload, at(now_ms));
        }
        now_ms += 1 << (step.choice >> 3);

        let view = view(0, now_ms);
        let ids = view.own.iter().map(|own| own.name).zip((1..).map(ChannelId)).collect();
        let _ = participant.share_private_channels(&mut member, &view, &ids, at(now_ms));
        for channel in participant.private_channels().agreed.values() {
            assert!(channel.ends.iter().all(|end| view.members.contains(end)));
            let is_described = view.own.iter().any(|own| own.name == channel.name);
            assert!(is_described || !channel.ends.contains(&key(0)));
        }
    }
}

libfuzzer_sys::fuzz_target!(init: seed("private_channels", seeds()), |input: &[u8]| run(input));
