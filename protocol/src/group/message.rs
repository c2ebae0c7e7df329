//! Messages between members. The transport authenticates the sender of each message (G1).

use crate::group::election::{Ticket, Vote};
use crate::group::error::JoinRefusal;
use crate::group::limits::{DECISIONS, INVENTORY, MEMBERS, MESSAGE_BYTES};
use crate::group::records::{Decision, Profile, ProfileName, Record};
use crate::group::replacement::{ReplacementRefusal, SignedTerms};
use debal_crypto::NodeId;
use debal_types::{Bounded, codec};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(crate) enum Message {
    /// A payload of the layer above, gossiped or direct. The nonce keeps a repetition from being
    /// dropped as a duplicate.
    Payload {
        epoch: u64,
        nonce: u64,
        bytes: Vec<u8>,
    },

    // Gossip.
    Ticket {
        epoch: u64,
        ticket: Ticket,
        clock_ms: u64,
        state: u64,
    },
    Vote {
        epoch: u64,
        vote: Vote,
    },
    Record(Record),

    // Direct.
    Join {
        secret: [u8; 16],
        profile: Profile,
    },
    Refused(JoinRefusal),
    /// A greeting. `state` is a short digest of the sender's decisions and records, and `decisions`
    /// the number of its decisions. `undecided` is the sender's epoch if it knows no leader for it.
    Hello {
        clock_ms: u64,
        state: u64,
        decisions: u32,
        undecided: Option<u64>,
    },
    /// Lists the sender's decisions and records, so that the receiver can send the missing ones in
    /// a `Page`. Each id is shortened to eight of its bytes; `word` selects which eight.
    Inventory {
        word: u8,
        ids: Bounded<u64, INVENTORY>,
        wants_inventory: bool,
    },
    Page {
        decisions: Bounded<Decision, DECISIONS>,
        records: Bounded<Record, INVENTORY>,
        more: bool,
    },
    Tickets {
        epoch: u64,
        tickets: Bounded<(NodeId, Ticket), MEMBERS>,
    },
    Votes {
        epoch: u64,
        votes: Bounded<(NodeId, Vote), MEMBERS>,
    },

    // Direct, and unknown to agents without the capability `replacement`.
    /// An answer to `Join`, if the node has been a member under another identity. The node must
    /// sign a statement that its new profile replaces this one (G23).
    SignReplacement {
        replaced: Option<ProfileName>,
    },
    /// `Join` again, with the signed statement that `SignReplacement` has requested.
    Rejoin {
        secret: [u8; 16],
        profile: Profile,
        replacement: SignedTerms,
    },
    ReplacementRefused(ReplacementRefusal),
}

impl Message {
    pub(crate) fn encode(&self) -> Vec<u8> {
        codec::encode(self).unwrap_or_default()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode(bytes, MESSAGE_BYTES).ok()
    }

    /// Whether only agents with the capability `replacement` can decode this message.
    pub(crate) fn concerns_replacement(&self) -> bool {
        match self {
            Self::SignReplacement { .. } | Self::Rejoin { .. } | Self::ReplacementRefused(_) => {
                true
            }
            Self::Record(record) => record.concerns_replacement(),
            Self::Page { decisions, records, .. } => {
                decisions.iter().any(|decision| decision.replacement().is_some())
                    || records.iter().any(Record::concerns_replacement)
            }
            _ => false,
        }
    }
}
