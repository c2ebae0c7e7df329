//! The string that lets one node join (G10): `debal1`, then base32 of the content and a checksum.

use crate::group::crypto;
use crate::group::records::{Addresses, Charter, is_address};
use data_encoding::BASE32_NOPAD;
use debal_crypto::NodeId;
use debal_types::{NodeKey, codec};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

const PREFIX: &str = "debal1";
const CHECKSUM_BYTES: usize = 4;
/// The longest text that is parsed. Any invitation fits, even with a line break after every few
/// characters.
const TEXT_MAX_BYTES: usize = 4_096;

/// Everything that a newcomer needs to reach its inviter and be admitted.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Invitation {
    /// The group.
    pub charter: Charter,
    /// The inviter's agent.
    pub inviter: NodeId,
    /// The inviter's Lightning node.
    pub inviter_node: NodeKey,
    /// Expiry time, in Unix milliseconds.
    pub expires_ms: u64,
    pub(crate) addresses: Addresses,
    pub(crate) secret: [u8; 16],
}

/// An error from parsing an invitation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvitationError {
    /// The text does not begin with an invitation's prefix.
    #[error("this is not an invitation; invitations begin with \"{PREFIX}\"")]
    Prefix,
    /// The checksum does not match.
    #[error("the invitation is incomplete or mistyped; copy all of it again")]
    Damaged,
    /// The checksum matches, but this build cannot decode the content.
    #[error("unsupported invitation format; it may be from a newer version of DEBAL")]
    Unsupported,
}

impl Invitation {
    /// The inviter's address: `host:port` of its node, or a multiaddr of its agent.
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    pub(crate) fn is_usable(&self) -> bool {
        self.charter.check().is_ok() && self.addresses.iter().all(|address| is_address(address))
    }

    /// The string to pass on. It holds the secret, so this is not `Display`.
    pub fn encode(&self) -> String {
        let mut bytes = codec::encode(self).unwrap_or_default();
        bytes.extend(checksum(&bytes));
        [PREFIX, &BASE32_NOPAD.encode(&bytes).to_ascii_lowercase()].concat()
    }
}

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let [a, b, c, d, ..] = crypto::checksum(bytes).0;
    [a, b, c, d]
}

impl FromStr for Invitation {
    type Err = InvitationError;

    /// Parses an invitation. Changes made by chat and mail clients are ignored: line breaks,
    /// quotes, hyphens, invisible characters and case.
    fn from_str(text: &str) -> Result<Self, InvitationError> {
        let letters = text.bytes().take(TEXT_MAX_BYTES).filter(u8::is_ascii_alphanumeric);
        let letters: Vec<u8> = letters.map(|letter| letter.to_ascii_uppercase()).collect();
        let body = letters.strip_prefix(PREFIX.to_ascii_uppercase().as_bytes());
        let bytes = BASE32_NOPAD.decode(body.ok_or(InvitationError::Prefix)?).unwrap_or_default();
        let intact = bytes.split_last_chunk().filter(|(content, sum)| checksum(content) == **sum);
        let (content, _) = intact.ok_or(InvitationError::Damaged)?;
        let invitation = codec::decode(content, TEXT_MAX_BYTES).ok();
        invitation.filter(Self::is_usable).ok_or(InvitationError::Unsupported)
    }
}

impl fmt::Debug for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Invitation").field("group", &self.charter.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(crate) fn with_checksum(mut content: Vec<u8>) -> String {
    content.extend(checksum(&content));
    [PREFIX, &BASE32_NOPAD.encode(&content)].concat()
}
