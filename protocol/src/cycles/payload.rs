//! Everything that the members of a group send each other about cycles.

use crate::cycles::cycle_limit::CycleLimit;
use crate::cycles::demand::Demand;
use crate::cycles::extension::{Capability, Extension, MARKER};
use crate::cycles::lending::{Lending, PartialLoans};
use crate::cycles::message::Message;
use crate::cycles::participation::Participation;
use crate::cycles::private::PrivateChannels;
use crate::cycles::refresh::Refresh;
use crate::cycles::report::RefusedChannels;
use crate::cycles::urgency::Urgency;

/// The contents of one signed message of the group layer.
///
/// The enum is exhaustive on purpose: a new payload does not compile until the driver, the daemon,
/// the simulator, the benchmarks and the fuzzer each handle it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// A batch of the messages that every release knows.
    Messages(Vec<Message>),
    /// The channels at which an opener has refused a route (F3).
    RefusedChannels(RefusedChannels),
    /// A member's urgent bids (F12).
    Urgency(Urgency),
    /// The most cycles that a member accepts in one plan (F14).
    CycleLimit(CycleLimit),
    /// A member's loans (L1).
    Lending(Lending),
    /// A lender's open requests, and whether it forwards (L7, L8).
    Participation(Participation),
    /// A lender's loans in the middle of an epoch (L9).
    Refresh(Box<Refresh>),
    /// A member's agreement to share private channels, and their descriptions (U2, U3).
    PrivateChannels(PrivateChannels),
    /// A lender's notice that its loans omit the channels of its other groups (M7).
    PartialLoans(PartialLoans),
    /// A lender's counts of forwards, or the leader's scores of a plan (L13, L14).
    Demand(Demand),
}

impl Payload {
    /// The bytes for the group layer to sign.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            // Encoding fails only for types that serde cannot size, and messages have none.
            Self::Messages(messages) => Message::encode(messages).unwrap_or_default(),
            Self::RefusedChannels(refused) => refused.to_payload(),
            Self::Urgency(urgency) => urgency.to_payload(),
            Self::CycleLimit(limit) => limit.to_payload(),
            Self::Lending(lending) => lending.to_payload(),
            Self::Participation(participation) => participation.to_payload(),
            Self::Refresh(refresh) => refresh.to_payload(),
            Self::PrivateChannels(channels) => channels.to_payload(),
            Self::PartialLoans(notice) => notice.to_payload(),
            Self::Demand(demand) => demand.to_payload(),
        }
    }

    /// Decodes a payload; `None` if the bytes are malformed, or belong to a newer release. The
    /// group layer has relayed them in either case (G20).
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let [MARKER, number, ..] = *bytes else {
            return Message::decode(bytes).ok().map(Self::Messages);
        };

        match Capability::ALL.iter().find(|capability| capability.number() == number)? {
            Capability::RefusedChannels => {
                Extension::from_payload(bytes).map(Self::RefusedChannels)
            }
            Capability::Urgency => Extension::from_payload(bytes).map(Self::Urgency),
            Capability::CycleLimit => Extension::from_payload(bytes).map(Self::CycleLimit),
            Capability::Lending => Extension::from_payload(bytes).map(Self::Lending),
            Capability::Participation => Extension::from_payload(bytes).map(Self::Participation),
            Capability::Refresh => Refresh::from_payload(bytes).map(Box::new).map(Self::Refresh),
            Capability::PrivateChannels => {
                Extension::from_payload(bytes).map(Self::PrivateChannels)
            }
            Capability::Rings => Extension::from_payload(bytes).map(Self::PartialLoans),
            Capability::Demand => Extension::from_payload(bytes).map(Self::Demand),
            // These have no payload, or one that the group layer consumes.
            Capability::Announcements
            | Capability::Elections
            | Capability::Proposals
            | Capability::Replacement
            | Capability::RollCall
            | Capability::Scarcity => None,
        }
    }
}

impl From<Message> for Payload {
    fn from(message: Message) -> Self {
        Self::Messages(vec![message])
    }
}
