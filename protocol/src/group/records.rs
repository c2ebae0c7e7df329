//! The signed statements that a roster is made of.
//!
//! A voter holds a *seat*, and may admit *guests*, which have no vote. Seats change only by a chain
//! of majority decisions, each of which names the one before it as its *base*.

use crate::group::crypto::{Crypto, Purpose, checksum, digest};
use crate::group::error::GroupError;
use crate::group::limits::{
    ADDRESS_BYTES, ADDRESSES, EPOCH_MS, GUESTS_OF_FOUNDER, GUESTS_PER_VOTER, MEMBERS, NAME_BYTES,
    NODE_SIGNATURE_BYTES, ROUND_MS,
};
use crate::group::replacement::Replacement;
use debal_crypto::{Digest, NodeId, Signature, VrfKey};
use debal_types::{Bounded, NodeKey};
use serde::{Deserialize, Serialize};

/// A group's immutable parameters (G2).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Charter {
    /// The group's name, for display.
    pub name: String,
    /// Length of an epoch.
    pub epoch_ms: u64,
    /// The start of epoch 0, in Unix milliseconds.
    pub created_ms: u64,
    /// The first member's identity.
    pub founder: NodeId,
}

impl Charter {
    /// A new group's charter.
    ///
    /// # Errors
    /// The name or the epoch's length cannot be used.
    pub fn new(
        name: &str,
        epoch_ms: u64,
        created_ms: u64,
        founder: NodeId,
    ) -> Result<Self, GroupError> {
        let charter = Self { name: name.trim().to_owned(), epoch_ms, created_ms, founder };
        charter.check().map(|()| charter)
    }

    /// Checks a group's name.
    ///
    /// # Errors
    /// It is empty, too long, or has a control character.
    pub fn check_name(name: &str) -> Result<(), GroupError> {
        let is_valid = (1..=NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control);
        is_valid.then_some(()).ok_or(GroupError::Name)
    }

    pub(crate) fn check(&self) -> Result<(), GroupError> {
        Self::check_name(&self.name)?;
        EPOCH_MS.contains(&self.epoch_ms).then_some(()).ok_or(GroupError::EpochLength)
    }

    /// The group's id.
    pub fn id(&self) -> Digest {
        digest(Purpose::Charter, self)
    }

    pub(crate) fn guest_slots(&self, inviter: &NodeId) -> u8 {
        if *inviter == self.founder { GUESTS_OF_FOUNDER } else { GUESTS_PER_VOTER }
    }

    pub(crate) fn epoch_at(&self, time_ms: u64) -> u64 {
        time_ms.saturating_sub(self.created_ms).checked_div(self.epoch_ms).unwrap_or(0)
    }

    pub(crate) fn start_ms(&self, epoch: u64) -> u64 {
        self.created_ms.saturating_add(epoch.saturating_mul(self.epoch_ms))
    }

    pub(crate) fn round_ms(&self) -> u64 {
        (self.epoch_ms / 5).min(ROUND_MS)
    }
}

/// A node's request to be a member (G3). A node that joins again makes a new one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Profile {
    /// The Lightning node.
    pub node: NodeKey,
    /// The identity of the node's agent.
    pub identity: NodeId,
    /// The Lightning node's signature of the identity and the group, as `signmessage` prints it.
    pub node_signature: String,
    /// The identity's signature of the Lightning node and the group.
    pub binding_signature: Signature,
    pub(crate) vrf: VrfKey,
    /// Distinguishes the profiles of one node. At first it is the creation time. `naming` replaces
    /// it by 32 bits of that time as a salt, followed by 32 bits of a digest of the inviter (G4).
    nonce: u64,
    signature: Signature,
}

impl Profile {
    /// Signs the profile of `crypto`'s identity.
    #[must_use]
    pub fn new(
        crypto: &Crypto,
        group: &Digest,
        node: NodeKey,
        (node_signature, binding_signature): (String, Signature),
        created_ms: u64,
    ) -> Self {
        let identity = crypto.suite.node();
        let vrf = crypto.suite.vrf_key();
        let signature = crypto.sign(Purpose::Profile, &(group, node, vrf, created_ms));
        Self {
            node,
            identity,
            node_signature,
            binding_signature,
            vrf,
            nonce: created_ms,
            signature,
        }
    }

    /// Signs the profile again, with a nonce that names its inviter, so that no other voter can
    /// claim the guest as its own (G4). Older agents treat the nonce as an opaque number, so this
    /// needs no change of the encoding.
    pub(crate) fn naming(self, crypto: &Crypto, group: &Digest, inviter: &NodeId) -> Self {
        let nonce = self.nonce_for(self.nonce & u64::from(u32::MAX), inviter);
        let signature = crypto.sign(Purpose::Profile, &(group, self.node, self.vrf, nonce));
        Self { nonce, signature, ..self }
    }

    /// Whether the profile's nonce names `inviter`.
    pub(crate) fn names(&self, inviter: &NodeId) -> bool {
        self.nonce == self.nonce_for(self.nonce >> 32, inviter)
    }

    /// The nonce that names `inviter`: the salt in the upper half, and a truncated digest in the
    /// lower. 32 bits suffice, because another voter's identity is fixed before it sees the salt,
    /// so it cannot search for an identity with the same digest.
    fn nonce_for(&self, salt: u64, inviter: &NodeId) -> u64 {
        let mark = digest(Purpose::Inviter, &(self.identity, salt, inviter)).0;
        let mark = mark.first_chunk().copied().map_or(0, u32::from_be_bytes);
        (salt << 32) | u64::from(mark)
    }

    /// The profile's id. It leaves out the signatures: a node's signature has several valid
    /// encodings, and a removed member must not get a new id by choosing another encoding.
    pub(crate) fn id(&self) -> Digest {
        self.name().id(self.node)
    }

    pub(crate) const fn name(&self) -> ProfileName {
        ProfileName { identity: self.identity, nonce: self.nonce }
    }

    pub(crate) fn verify(&self, crypto: &Crypto, group: &Digest) -> bool {
        let signed = (group, self.node, self.vrf, self.nonce);
        self.node_signature.len() <= NODE_SIGNATURE_BYTES
            && crypto.verify(&self.identity, Purpose::Profile, &signed, &self.signature)
            && (crypto.verify_binding)(group, self)
    }

    /// Whether two profiles have the same node or the same identity.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.node == other.node || self.identity == other.identity
    }
}

/// Identifies a profile among those of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProfileName {
    pub(crate) identity: NodeId,
    nonce: u64,
}

impl ProfileName {
    pub(crate) fn id(self, node: NodeKey) -> Digest {
        digest(Purpose::Profile, &(node, self.identity, self.nonce))
    }
}

/// A voter's statement that a node is its guest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Admission {
    pub(crate) profile: Profile,
    pub(crate) inviter: NodeId,
    /// The guest's place among the inviter's fixed number of guest slots. Only the newest admission
    /// in a slot applies (G4).
    pub(crate) slot: u8,
    pub(crate) admitted_ms: u64,
    signature: Signature,
}

impl Admission {
    pub(crate) fn new(
        crypto: &Crypto,
        group: &Digest,
        profile: Profile,
        slot: u8,
        admitted_ms: u64,
    ) -> Self {
        let signature = crypto.sign(Purpose::Admission, &(group, &profile, slot, admitted_ms));
        Self { profile, inviter: crypto.suite.node(), slot, admitted_ms, signature }
    }

    pub(crate) fn digest(&self) -> Digest {
        digest(Purpose::Admission, self)
    }

    pub(crate) fn verify(&self, crypto: &Crypto, group: &Digest) -> bool {
        let signed = (group, &self.profile, self.slot, self.admitted_ms);
        crypto.verify(&self.inviter, Purpose::Admission, &signed, &self.signature)
            && self.profile.verify(crypto, group)
    }
}

/// A member's statement that it has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Departure {
    pub(crate) member: Digest,
    pub(crate) signature: Signature,
}

impl Departure {
    pub(crate) fn new(crypto: &Crypto, group: &Digest, member: Digest) -> Self {
        Self { member, signature: crypto.sign(Purpose::Departure, &(group, member)) }
    }

    pub(crate) fn verify(&self, crypto: &Crypto, group: &Digest, identity: &NodeId) -> bool {
        crypto.verify(identity, Purpose::Departure, &(group, self.member), &self.signature)
    }
}

pub(crate) type Addresses = Bounded<String, ADDRESSES>;

pub(crate) fn is_address(text: &str) -> bool {
    (1..=ADDRESS_BYTES).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// The first `ADDRESSES` of `addresses` that are well-formed.
pub(crate) fn addresses(addresses: &[String]) -> Addresses {
    Bounded::first_of(addresses.iter().filter(|address| is_address(address)).cloned())
}

/// A member's alias and addresses; the newest record applies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Contact {
    pub(crate) member: Digest,
    pub(crate) version: u64,
    pub(crate) alias: String,
    pub(crate) addresses: Addresses,
    signature: Signature,
}

impl Contact {
    pub(crate) fn new(
        crypto: &Crypto,
        group: &Digest,
        (member, version): (Digest, u64),
        alias: String,
        addresses: Addresses,
    ) -> Self {
        let signed = (group, member, version, &alias, &addresses);
        let signature = crypto.sign(Purpose::Contact, &signed);
        Self { member, version, alias, addresses, signature }
    }

    pub(crate) fn verify(&self, crypto: &Crypto, group: &Digest, identity: &NodeId) -> bool {
        let signed = (group, self.member, self.version, &self.alias, &self.addresses);
        self.alias.len() <= NAME_BYTES
            && self.addresses.iter().all(|address| is_address(address))
            && crypto.verify(identity, Purpose::Contact, &signed, &self.signature)
    }
}

/// A change that the voters can decide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Give a seat to the guest of the admission with this digest.
    Promote(Digest),
    /// End the membership of the profile with this id.
    Remove(Digest),
    /// Pass a seat to its node's successor; see [`Replacement::change`].
    Replace(Digest),
}

impl Change {
    pub(crate) const fn is_promotion(self) -> bool {
        matches!(self, Self::Promote(_))
    }
}

/// One voter's approval of a change. It holds only on top of the decision `base`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Motion {
    pub(crate) base: Digest,
    pub(crate) change: Change,
    pub(crate) voter: NodeId,
    pub(crate) signature: Signature,
}

impl Motion {
    pub(crate) fn new(crypto: &Crypto, base: Digest, change: Change) -> Self {
        let signature = crypto.sign(Purpose::Motion, &(base, change));
        Self { base, change, voter: crypto.suite.node(), signature }
    }

    /// Verifies the signature. It need not name the group: every chain starts at its group's id, so
    /// a base belongs to one group only.
    pub(crate) fn verify(&self, crypto: &Crypto) -> bool {
        crypto.verify(&self.voter, Purpose::Motion, &(self.base, self.change), &self.signature)
    }
}

/// The records that a decision rests on. The first two variants are encoded like the
/// `Option<Admission>` that older agents expect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Evidence {
    None,
    Promotion(Admission),
    Replacement { admission: Admission, replacement: Replacement },
}

/// A change with the approvals of a majority.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Decision {
    pub(crate) base: Digest,
    pub(crate) change: Change,
    pub(crate) evidence: Evidence,
    /// The voters' signatures, by ascending number of the seat.
    pub(crate) approvals: Bounded<(u8, Signature), MEMBERS>,
}

impl Decision {
    /// The decision's id. It leaves out the approvals, because two members may hold the same
    /// decision with the signatures of different majorities.
    pub(crate) fn id(&self) -> Digest {
        digest(Purpose::Motion, &(self.base, self.change))
    }

    /// The admission that gets a seat by this decision.
    pub(crate) const fn admission(&self) -> Option<&Admission> {
        match &self.evidence {
            Evidence::None => None,
            Evidence::Promotion(admission) | Evidence::Replacement { admission, .. } => {
                Some(admission)
            }
        }
    }

    pub(crate) const fn replacement(&self) -> Option<&Replacement> {
        match &self.evidence {
            Evidence::Replacement { replacement, .. } => Some(replacement),
            _ => None,
        }
    }
}

/// A record that members can merge in any order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Record {
    Admission(Admission),
    Departure(Departure),
    Contact(Contact),
    Motion(Motion),
    Replacement(Replacement),
}

impl Record {
    /// The record's id: the checksum of its signature, which is valid for only one statement.
    pub(crate) fn id(&self) -> Digest {
        let signature = match self {
            Self::Admission(Admission { signature, .. })
            | Self::Departure(Departure { signature, .. })
            | Self::Contact(Contact { signature, .. })
            | Self::Motion(Motion { signature, .. })
            | Self::Replacement(Replacement { signature, .. }) => signature,
        };
        checksum(&signature.to_bytes())
    }

    /// Whether only agents with the capability `replacement` can decode this record.
    pub(crate) const fn concerns_replacement(&self) -> bool {
        matches!(
            self,
            Self::Replacement(_) | Self::Motion(Motion { change: Change::Replace(_), .. })
        )
    }
}
