//! Invitations: as text, and as content under a correct checksum.
#![no_main]

use data_encoding::BASE32_NOPAD;
use debal_crypto::{Digest, Domain};
use debal_fuzz::group::{crypto, honest_run, now, profile};
use debal_protocol::group::{Group, Invitation};

fn with_checksum(content: &[u8]) -> String {
    let digest = Digest::of(Domain::MessageDigest, &[b"debal/2/group;", content]);
    format!("debal1{}", BASE32_NOPAD.encode(&[content, &digest.0[..4]].concat()))
}

fn seeds() -> [Vec<u8>; 2] {
    let invitation = honest_run().invitation;
    let content = debal_types::codec::encode(&invitation).unwrap();
    assert_eq!(with_checksum(&content).parse(), Ok(invitation.clone()));
    [invitation.encode().into_bytes(), content]
}

fn run(input: &[u8]) {
    for text in [String::from_utf8_lossy(input).into_owned(), with_checksum(input)] {
        let Ok(invitation) = text.parse::<Invitation>() else { continue };
        assert_eq!(invitation.encode().parse(), Ok(invitation.clone()));
        let profile = profile(3, &invitation.charter);
        let mut group = Group::join(crypto(3), &invitation, profile).unwrap();
        group.connected(invitation.inviter, now(0));
        group.tick(now(group.next_tick_ms(now(0))));
        group.epoch_remaining_ms(now(0));
    }
}

libfuzzer_sys::fuzz_target!(init: debal_fuzz::seed("invitation", seeds()), |input: &[u8]| run(input));
