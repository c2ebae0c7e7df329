//! What an agent tells the agent of a channel peer: one byte of flags, and from a member of a
//! network its id (32 bytes), the member's identity (32) and the agent's TCP port (2, big-endian).
//!
//! It is not signed: the Lightning connection proves which node sent it, and the agents' handshake
//! proves the identity. It names no host, so a peer cannot send us to somebody else's.

use debal_crypto::{Digest, NodeId};

const WANTS_ANSWER: u8 = 1;
const IS_MEMBER: u8 = 2;

/// One greeting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Greeting {
    /// An answer wants none itself, or two agents would greet each other for ever.
    pub wants_answer: bool,
    /// Absent from an agent that is in no network.
    pub contact: Option<Contact>,
}

/// Who an agent is in its network, and where it listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contact {
    pub network: Digest,
    pub node: NodeId,
    /// 0 from an agent that only dials.
    pub port: u16,
}

impl Greeting {
    pub fn encode(&self) -> Vec<u8> {
        let flags = if self.wants_answer { WANTS_ANSWER } else { 0 };
        let Some(Contact { network, node, port }) = self.contact else { return vec![flags] };
        [[flags | IS_MEMBER].as_slice(), &network.0, &node.0, &port.to_be_bytes()].concat()
    }

    /// Unknown flags and bytes at the end are left for later versions.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (flags, rest) = bytes.split_first()?;
        let wants_answer = flags & WANTS_ANSWER != 0;
        if flags & IS_MEMBER == 0 {
            return Some(Self { wants_answer, contact: None });
        }
        let (network, rest) = rest.split_first_chunk()?;
        let (node, rest) = rest.split_first_chunk()?;
        let port = u16::from_be_bytes(*rest.first_chunk()?);
        let contact = Contact { network: Digest(*network), node: NodeId(*node), port };
        Some(Self { wants_answer, contact: Some(contact) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_greeting_has_these_bytes_and_a_cut_one_is_none() {
        let contact = Contact { network: Digest([7; 32]), node: NodeId([9; 32]), port: 9_740 };
        let greeting = Greeting { wants_answer: true, contact: Some(contact) };
        let mut bytes = greeting.encode();
        assert_eq!(bytes, [&[3][..], &[7; 32], &[9; 32], &[0x26, 0x0c]].concat());
        assert!((0..bytes.len()).all(|cut| Greeting::decode(&bytes[..cut]).is_none()));
        bytes.push(1);
        assert_eq!(Greeting::decode(&bytes), Some(greeting));
        let alone = Greeting { wants_answer: false, contact: None };
        assert_eq!((alone.encode(), Greeting::decode(&[0])), (vec![0], Some(alone)));
    }
}
