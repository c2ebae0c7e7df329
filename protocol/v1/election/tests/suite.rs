//! Members with the simulator's keyed-hash stand-in for the curves.

#[path = "../../../../sim-cluster/simulator/src/suite/keyed_hash.rs"]
mod keyed_hash;

pub(crate) use keyed_hash::FastSuite;

use crate::roster::Member;
use debal_crypto::{Binding, Digest, Domain, Hasher, NodeId, Signature, Suite};

fn hash32(tag: u8, parts: &[&[u8]]) -> [u8; 32] {
    let mut hasher = Hasher::new(Domain::MessageDigest);
    hasher.part(&[tag]);
    for part in parts {
        hasher.part(part);
    }
    hasher.finish().0
}

fn hash64(tag: u8, parts: &[&[u8]]) -> [u8; 64] {
    let first = hash32(tag, parts);
    let mut bytes = [0; 64];
    bytes[..32].copy_from_slice(&first);
    bytes[32..].copy_from_slice(&hash32(9, &[&first]));
    bytes
}

impl FastSuite {
    pub(crate) fn new(number: u8) -> Self {
        Self { node: NodeId([number; 32]) }
    }

    pub(crate) fn binding(&self, network: &Digest) -> Binding {
        let (node, vrf) = (self.node, self.vrf_key());
        let signature = Signature::from_bytes(&[0; 64]);
        let unsigned = Binding { node, vrf, signature };
        let signature = self.sign(Domain::Binding, &unsigned.signed_bytes(network));
        Binding { signature, ..unsigned }
    }
}

pub(crate) fn network_id() -> Digest {
    Digest::of(Domain::NetworkId, &[b"election tests"])
}

/// Founders 1, 2, ... with these weights.
pub(crate) fn members_of(weights: &[u64]) -> Vec<Member> {
    let member = |(at, weight): (usize, &u64)| {
        let suite = FastSuite::new(at as u8 + 1);
        Member { node: suite.node(), vrf: suite.vrf_key(), weight: *weight }
    };
    weights.iter().enumerate().map(member).collect()
}
