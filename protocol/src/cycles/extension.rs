//! How the protocol grows: capabilities, and the payloads that belong to them (G19, G20).
//!
//! The released messages never change, because a released agent drops a whole batch over one
//! unknown field. To add something, add a [`Capability`] and, if it needs messages, one type that
//! implements [`Extension`], with its variant of `Payload`. The group layer announces every
//! capability of this build.

use debal_types::codec::{self, ENVELOPE_MAX_BYTES};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The first byte of an extension's payload. It tells such a payload from an ordinary batch of
/// messages, which begins with its length: no encoded integer begins with this byte.
pub(crate) const MARKER: u8 = 0xff;

/// An addition to the released protocol. Each variant's comment says what an agent with that
/// capability does. Numbers are below 64, and are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Capability {
    /// Announces its capabilities.
    Announcements = 0,
    /// Knows the revised rules for the group's clock and the electorate.
    Elections = 1,
    /// Names the channels at which it refuses a route.
    RefusedChannels = 2,
    /// Marks bids as urgent, and prefers those as the leader.
    Urgency = 3,
    /// Lets a node replace its lost identity.
    Replacement = 4,
    /// Can publish a limit on its cycles in one plan, and respects such limits as the leader.
    CycleLimit = 5,
    /// Lends to trusted members under the goal `balance`, and plans such loans as the leader.
    Lending = 6,
    /// Publishes its open requests and whether it can forward, and plans with those as the leader.
    Participation = 7,
    /// Renews its loans within an epoch, and plans with such loans as the leader.
    Refresh = 8,
    /// Shares private channels with trusted members, and plans over those of others.
    PrivateChannels = 9,
    /// As the leader, can plan loans so that a sat is worth more at the end of a channel that has
    /// few. It has no payload.
    Scarcity = 10,
    /// Votes to admit or remove members when its ring's list changes, and can be in several groups.
    Rings = 11,
    /// As the leader, can plan loans by the payments that the moved balance makes possible. It also
    /// reads counts of forwards and the scores of plans.
    Demand = 12,
    /// Responds when a member that has lost its connection calls it by gossip (G39).
    RollCall = 13,
    /// Answers proposals to change a ring's list, withdraws votes, and follows the stand-in of a
    /// leader that has left (G40 to G43).
    Proposals = 14,
}

impl Capability {
    /// Whether a payload carries a message of this capability.
    #[must_use]
    pub fn owns(self, payload: &[u8]) -> bool {
        payload.starts_with(&[MARKER, self.number()])
    }

    /// Every capability of this build.
    pub const ALL: &[Self] = &[
        Self::Announcements,
        Self::Elections,
        Self::RefusedChannels,
        Self::Urgency,
        Self::Replacement,
        Self::CycleLimit,
        Self::Lending,
        Self::Participation,
        Self::Refresh,
        Self::PrivateChannels,
        Self::Scarcity,
        Self::Rings,
        Self::Demand,
        Self::RollCall,
        Self::Proposals,
    ];

    /// The capability's number on the wire.
    #[must_use]
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// The capability's name in JSON output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Announcements => "announcements",
            Self::Elections => "elections",
            Self::RefusedChannels => "refused_channels",
            Self::Urgency => "urgency",
            Self::Replacement => "replacement",
            Self::CycleLimit => "cycle_limit",
            Self::Lending => "lending",
            Self::Participation => "participation",
            Self::Refresh => "refresh",
            Self::PrivateChannels => "private_channels",
            Self::Scarcity => "scarcity",
            Self::Rings => "rings",
            Self::Demand => "demand",
            Self::RollCall => "roll_call",
            Self::Proposals => "proposals",
        }
    }

    const fn bit(self) -> u64 {
        1 << self.number()
    }
}

/// A member's capabilities, which may include some that this build does not know.
///
/// The set is the member's own claim. Use it to decide which messages the member understands, never
/// to skip a check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capabilities(u64);

impl Capabilities {
    /// The capabilities of an agent that announces none.
    pub const NONE: Self = Self(0);

    /// The capabilities of this build.
    #[must_use]
    pub fn supported() -> Self {
        Capability::ALL.iter().copied().collect()
    }

    /// Whether the set has `capability`.
    #[must_use]
    pub const fn contains(self, capability: Capability) -> bool {
        self.0 & capability.bit() != 0
    }

    /// Whether the set has all capabilities of `other`.
    #[must_use]
    pub const fn contains_all(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// The capabilities in the set that this build knows.
    pub fn iter(self) -> impl Iterator<Item = Capability> {
        Capability::ALL.iter().copied().filter(move |capability| self.contains(*capability))
    }
}

impl FromIterator<Capability> for Capabilities {
    fn from_iter<I: IntoIterator<Item = Capability>>(capabilities: I) -> Self {
        Self(capabilities.into_iter().fold(0, |bits, capability| bits | capability.bit()))
    }
}

/// The message type of one capability; an enum, if it has several messages. Its lists must be
/// bounded, and once released its encoding never changes.
///
/// An extension's payload is published or sent like a batch of
/// [`Message`](crate::cycles::Message)s. Agents without the capability relay it and otherwise
/// ignore it.
pub trait Extension: Serialize + DeserializeOwned {
    /// The capability that the type belongs to. No two types share one.
    const CAPABILITY: Capability;

    /// The payload that carries this message.
    fn to_payload(&self) -> Vec<u8> {
        let mut payload = vec![MARKER, Self::CAPABILITY.number()];
        // Encoding fails only for types that serde cannot size; receivers ignore an empty body.
        payload.extend(codec::encode(self).unwrap_or_default());
        payload
    }

    /// The message in `payload`; `None` if it is of another kind, or malformed.
    fn from_payload(payload: &[u8]) -> Option<Self> {
        let body = payload.strip_prefix(&[MARKER, Self::CAPABILITY.number()])?;
        codec::decode(body, ENVELOPE_MAX_BYTES).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cycles::Message;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Example(u64);

    impl Extension for Example {
        const CAPABILITY: Capability = Capability::Elections;
    }

    #[test]
    fn an_extension_is_read_only_as_its_own_type() {
        let payload = Example(7).to_payload();
        assert_eq!(payload, [0xff, 1, 7]);
        assert_eq!(Example::from_payload(&payload), Some(Example(7)));
        assert!(Message::decode(&payload).is_err());
        assert_eq!(Example::from_payload(&[0xff, 63, 7]), None);
        assert_eq!(Example::from_payload(&[0xff, 1, 7, 0]), None);
    }

    #[test]
    fn a_newer_member_has_all_of_our_capabilities() {
        let newer = Capabilities(u64::MAX);
        assert!(newer.contains_all(Capabilities::supported()));
        assert!(!Capabilities::supported().contains_all(newer));
        assert_eq!(newer.iter().collect::<Vec<_>>(), Capability::ALL);
    }
}
