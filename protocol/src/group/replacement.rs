//! A node's statement that a new identity succeeds its lost one (G23), and the history of the
//! seats that have passed on in that way (G24).

use crate::group::council::Admitted;
use crate::group::crypto::{Crypto, Purpose, digest};
use crate::group::limits::{CANDIDACY_PAUSE_MS, NAMES_LISTED, REPLACEMENTS_PER_SEAT};
use crate::group::records::{Admission, Change, Profile, ProfileName};
use debal_crypto::{Digest, NodeId, Signature};
use debal_types::{Bounded, NodeKey};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The statement that a node signs to replace its identity. Its two profiles are named without a
/// node key, and are taken to be the signer's, so a node cannot replace another node's profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Terms {
    /// The profile that was on the roster, if there was one.
    pub(crate) replaced: Option<ProfileName>,
    pub(crate) successor: ProfileName,
    pub(crate) signed_ms: u64,
}

impl Terms {
    pub(crate) fn digest(&self, group: &Digest) -> Digest {
        digest(Purpose::Replacement, &(group, self))
    }
}

/// The terms, signed by the node and its new identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SignedTerms {
    pub(crate) terms: Terms,
    /// The node's consent, in the form of a profile that is signed for the terms' digest instead of
    /// the group's id. An ordinary profile would not do: the node's signature in it never expires,
    /// so an earlier identity could return with it.
    pub(crate) proof: Profile,
}

impl SignedTerms {
    pub(crate) fn verify(&self, crypto: &Crypto, group: &Digest) -> bool {
        self.proof.identity == self.terms.successor.identity
            && self.proof.verify(crypto, &self.terms.digest(group))
    }

    pub(crate) fn is_for(&self, successor: &Profile) -> bool {
        successor.node == self.proof.node && successor.name() == self.terms.successor
    }
}

/// Signed terms that an inviter has countersigned. Without the inviter's signature, a node could go
/// back to an earlier profile whose admission is still stored, and so escape a removal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replacement {
    pub(crate) request: SignedTerms,
    pub(crate) inviter: NodeId,
    pub(crate) signature: Signature,
}

impl Replacement {
    pub(crate) fn new(crypto: &Crypto, group: &Digest, request: SignedTerms) -> Self {
        let signature = crypto.sign(Purpose::Replacement, &(group, &request));
        Self { request, inviter: crypto.suite.node(), signature }
    }

    pub(crate) const fn node(&self) -> NodeKey {
        self.request.proof.node
    }

    pub(crate) const fn signed_ms(&self) -> u64 {
        self.request.terms.signed_ms
    }

    /// The id of the replaced profile.
    pub(crate) fn replaced(&self) -> Option<Digest> {
        self.request.terms.replaced.map(|name| name.id(self.node()))
    }

    /// The id of the new profile.
    pub(crate) fn successor(&self) -> Digest {
        self.request.terms.successor.id(self.node())
    }

    pub(crate) const fn successor_identity(&self) -> NodeId {
        self.request.terms.successor.identity
    }

    pub(crate) fn verify(&self, crypto: &Crypto, group: &Digest) -> bool {
        let signed = (group, &self.request);
        crypto.verify(&self.inviter, Purpose::Replacement, &signed, &self.signature)
            && self.request.verify(crypto, group)
    }

    pub(crate) fn is_newer_than(&self, other: &Self) -> bool {
        (self.signed_ms(), self.signature) > (other.signed_ms(), other.signature)
    }

    /// Whether `admission` is that of this replacement's successor, by the same inviter.
    pub(crate) fn belongs_to(&self, admission: &Admission) -> bool {
        admission.inviter == self.inviter && self.request.is_for(&admission.profile)
    }

    /// The change that the voters approve for this replacement. Its digest covers the terms,
    /// because the node could otherwise show each member a different signing time (G26).
    pub(crate) fn change(&self, admission: &Admission) -> Change {
        Change::Replace(digest(Purpose::Replacement, &(admission.digest(), self.request.terms)))
    }
}

/// An inviter's reason for not replacing a node's earlier identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ReplacementRefusal {
    /// The named members lack the capability `replacement`. The names are untrusted text.
    #[error("these members have not been heard from, or must upgrade first: {}", .0.join(", "))]
    MustUpgrade(Bounded<String, NAMES_LISTED>),
    /// The seat has had all its replacements.
    #[error(
        "it has been replaced {REPLACEMENTS_PER_SEAT} times, which is the limit; the voters must \
         remove it first"
    )]
    TooMany,
    /// The signed time is far from the group's, or before that of an earlier replacement.
    #[error("this machine's clock differs too much from the group's; correct it (NTP)")]
    Clock,
}

/// An identity that has taken over a seat.
#[derive(Clone, Copy)]
struct Succession {
    /// The identity that first held the seat.
    origin: NodeId,
    /// The seat's replacements, including this one.
    count: u8,
    signed_ms: u64,
}

/// The replacements in a chain of decisions.
#[derive(Clone, Default)]
pub(crate) struct Lineage {
    successions: BTreeMap<NodeId, Succession>,
    replaced: BTreeSet<NodeId>,
}

impl Lineage {
    /// The first identity that held the seat of `identity`. It identifies the seat wherever that
    /// must stay the same across replacements, such as for its guests, and when two branches of the
    /// chain are compared.
    pub(crate) fn origin(&self, identity: NodeId) -> NodeId {
        self.successions.get(&identity).map_or(identity, |succession| succession.origin)
    }

    /// All identities that have held the seat of `identity`.
    pub(crate) fn identities(&self, identity: NodeId) -> impl Iterator<Item = NodeId> {
        let origin = self.origin(identity);
        let later = self.successions.iter().filter(move |(_, later)| later.origin == origin);
        std::iter::once(origin).chain(later.map(|(identity, _)| *identity))
    }

    pub(crate) fn is_replaced(&self, identity: &NodeId) -> bool {
        self.replaced.contains(identity)
    }

    pub(crate) fn is_successor(&self, identity: &NodeId) -> bool {
        self.successions.contains_key(identity)
    }

    fn count(&self, identity: &NodeId) -> u8 {
        self.successions.get(identity).map_or(0, |succession| succession.count)
    }

    /// Whether a seat has replacements left. Without a limit, two voters could use up the chain's
    /// decisions and so freeze the roster.
    pub(crate) fn may_replace(&self, identity: &NodeId) -> bool {
        self.count(identity) < REPLACEMENTS_PER_SEAT
    }

    /// The time from which this voter can be elected again after a repeated replacement; 0 if its
    /// seat was replaced at most once (G26).
    pub(crate) fn candidate_from_ms(&self, identity: &NodeId) -> u64 {
        let repeated = self.successions.get(identity).filter(|succession| succession.count > 1);
        repeated.map_or(0, |succession| succession.signed_ms.saturating_add(CANDIDACY_PAUSE_MS))
    }

    /// Notes that `seat` passes to the successor of `replacement`.
    pub(crate) fn record(&mut self, seat: &Admitted, replacement: &Replacement) {
        let earlier = seat.identity();
        let succession = Succession {
            origin: self.origin(earlier),
            count: self.count(&earlier).saturating_add(1),
            signed_ms: replacement.signed_ms(),
        };
        self.successions.insert(replacement.request.terms.successor.identity, succession);
        self.replaced.insert(earlier);
    }
}
