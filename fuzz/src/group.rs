//! A group of three voters and an invited node, in which every signature verifies.
//!
//! A member can sign anything, so the code behind the signature checks must be reached too.

use debal_crypto::{
    Digest, Domain, Identity, NodeId, RealSuite, Signature, SignatureError, Suite, VrfError,
    VrfKey, VrfOutput, VrfPreout, VrfProof,
};
use debal_protocol::group::{Charter, Crypto, Effect, Group, Invitation, Profile};
use debal_types::{NodeKey, Now};
use std::sync::{Arc, LazyLock};

/// The length of an epoch.
pub const EPOCH_MS: u64 = 600_000;
const START_MS: u64 = 1_800_000_000_000;

struct TrustingSuite(RealSuite);

impl Suite for TrustingSuite {
    fn node(&self) -> NodeId {
        self.0.node()
    }

    fn vrf_key(&self) -> VrfKey {
        self.0.vrf_key()
    }

    fn sign(&self, _: Domain, _: &[u8]) -> Signature {
        Signature::from_bytes(&[0; 64])
    }

    fn verify(&self, _: &NodeId, _: Domain, _: &[u8], _: &Signature) -> Result<(), SignatureError> {
        Ok(())
    }

    fn vrf_prove(&self, input: &Digest, context: &Digest) -> (VrfPreout, VrfProof, VrfOutput) {
        self.0.vrf_prove(input, context)
    }

    fn vrf_verify(
        &self,
        key: &VrfKey,
        input: &Digest,
        context: &Digest,
        preout: &VrfPreout,
        proof: &VrfProof,
    ) -> Result<VrfOutput, VrfError> {
        self.0.vrf_verify(key, input, context, preout, proof)
    }
}

static SUITES: LazyLock<[Arc<TrustingSuite>; 4]> = LazyLock::new(|| {
    let identity = |member| Identity::from_seed(&[member; 32]).unwrap();
    [0, 1, 2, 3].map(|member| Arc::new(TrustingSuite(RealSuite::new(identity(member)))))
});

/// The keys of member 0 to 3.
pub fn crypto(member: u8) -> Crypto {
    Crypto::new(SUITES[usize::from(member)].clone(), |_, _| true)
}

/// The identity of member 0 to 3.
pub fn identity(member: u8) -> NodeId {
    SUITES[usize::from(member)].node()
}

/// The clock readings at `elapsed_ms` after the group was founded.
pub fn now(elapsed_ms: u64) -> Now {
    Now { tick_ms: elapsed_ms, wall_ms: START_MS + elapsed_ms }
}

/// A member's profile for a group.
pub fn profile(member: u8, charter: &Charter) -> Profile {
    let signatures = (String::new(), Signature::from_bytes(&[0; 64]));
    Profile::new(&crypto(member), &charter.id(), NodeKey([member; 33]), signatures, START_MS)
}

/// A message that member 0 received.
pub struct Received {
    /// The sender.
    pub from: u8,
    /// Whether it was gossip or a direct message.
    pub is_gossip: bool,
    /// The message.
    pub bytes: Vec<u8>,
}

/// The traces of an honest epoch in which member 3 joins, is promoted, and leaves.
pub struct HonestRun {
    /// The state of member 0 before the epoch.
    pub snapshot: Vec<u8>,
    /// The invitation of member 3.
    pub invitation: Invitation,
    /// The messages that member 0 received, in order.
    pub received: Vec<Received>,
    /// The certificate of the election.
    pub certificate: String,
}

/// Runs the epoch that [`HonestRun`] describes.
pub fn honest_run() -> HonestRun {
    let charter = Charter::new("ring", EPOCH_MS, START_MS, identity(0)).unwrap();
    let founders = (0..3).map(|member| (crypto(member), profile(member, &charter)));
    let mut groups = Group::found_together(&charter, founders.collect()).unwrap();
    let addresses = ["a.onion:9735".to_owned()];
    let invitation = groups[0].invite([1; 16], EPOCH_MS, &addresses, now(0)).unwrap();
    let snapshot = groups[0].snapshot();
    groups.push(Group::join(crypto(3), &invitation, profile(3, &charter)).unwrap());
    for (member, group) in (0..).zip(&mut groups) {
        for peer in (0..4).filter(|peer| *peer != member) {
            group.connected(identity(peer), now(0));
        }
    }
    let mut received = Vec::new();
    for second in 0..300 {
        let now = now(second * 1_000);
        match second {
            100 => groups[1].set_contact("bob", &addresses, now),
            150 => groups[1].promote(NodeKey([3; 33]), now).unwrap(),
            160 => groups[2].promote(NodeKey([3; 33]), now).unwrap(),
            250 => groups[3].leave(now),
            _ => {}
        }
        for from in 0..4 {
            groups[usize::from(from)].tick(now);
            for effect in groups[usize::from(from)].take_effects() {
                deliver(&mut groups, from, &effect, now, &mut received);
            }
        }
    }
    let (_, certificate) = groups[0].certificate(None).unwrap();
    HonestRun { snapshot, invitation, received, certificate }
}

fn deliver(groups: &mut [Group], from: u8, effect: &Effect, now: Now, log: &mut Vec<Received>) {
    for (to, group) in (0..).zip(groups).filter(|(to, _)| *to != from) {
        let bytes = match effect {
            Effect::Publish(bytes) => {
                group.receive_gossip(identity(from), bytes, now);
                bytes
            }
            Effect::Send(peer, bytes) if *peer == identity(to) => {
                group.receive_direct(identity(from), bytes, now);
                bytes
            }
            _ => continue,
        };
        if to == 0 {
            let is_gossip = matches!(effect, Effect::Publish(_));
            log.push(Received { from, is_gossip, bytes: bytes.clone() });
        }
    }
}
