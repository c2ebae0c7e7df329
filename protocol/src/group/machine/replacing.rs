//! Replaces the identity of a node that has lost its agent's data (G23 to G27).
//!
//! The node joins again with a new identity, and signs a statement that this succeeds the old one.
//! The inviter countersigns the statement. If the old identity had a seat, the voters then pass it
//! on.

use super::Group;
use crate::cycles::Capability;
use crate::group::error::GroupError;
use crate::group::limits::REPLACEMENT_VALID_MS;
use crate::group::message::Message;
use crate::group::records::{Change, Profile, ProfileName};
use crate::group::replacement::{Replacement, ReplacementRefusal, SignedTerms, Terms};
use crate::group::roster::{Member, PendingReplacement};
use debal_crypto::{Digest, NodeId};
use debal_types::{Bounded, NodeKey, Now};

/// The number of characters of its node key by which a member without an alias is named.
const KEY_PREFIX: usize = 8;

/// The progress of a newcomer whose node is on the roster under another identity.
pub(super) enum Rejoining {
    /// The inviter has requested these terms, and our node has yet to sign them.
    Unsigned(Terms),
    Signed(SignedTerms),
    Refused(ReplacementRefusal),
}

/// The newcomer's side.
impl Group {
    /// The digest of the replacement that our Lightning node has yet to sign, if any. The caller
    /// must make a second [`Profile`] with this digest in place of the group's id, and pass that to
    /// [`Group::sign_replacement`].
    pub fn replacement_to_sign(&self) -> Option<Digest> {
        let Some(Rejoining::Unsigned(terms)) = self.rejoining else { return None };
        Some(terms.digest(&self.group_id()))
    }

    /// Asks the inviter again, with the node's consent to the replacement.
    ///
    /// # Errors
    /// [`GroupError::Binding`] if `proof` is not for [`Group::replacement_to_sign`].
    pub fn sign_replacement(&mut self, proof: Profile, now: Now) -> Result<(), GroupError> {
        let Some(Rejoining::Unsigned(terms)) = self.rejoining else { return Ok(()) };
        let signed = SignedTerms { terms, proof };
        if !signed.is_for(&self.profile) || !signed.verify(&self.crypto, &self.group_id()) {
            return Err(GroupError::Binding);
        }

        self.rejoining = Some(Rejoining::Signed(signed));
        if let Some((inviter, _)) = self.joining {
            self.greet(inviter, now);
        }
        Ok(())
    }

    /// Whether this node waits for its earlier identity to be replaced.
    pub const fn is_replacing(&self) -> bool {
        matches!(self.rejoining, Some(Rejoining::Unsigned(_) | Rejoining::Signed(_)))
    }

    /// The inviter's reason for not replacing this node's earlier identity.
    pub const fn replacement_refusal(&self) -> Option<&ReplacementRefusal> {
        match &self.rejoining {
            Some(Rejoining::Refused(refusal)) => Some(refusal),
            _ => None,
        }
    }

    /// The time at which this agent replaced an earlier identity of its node, if it did.
    pub fn replaced_at_ms(&self) -> Option<u64> {
        let is_ours = |replacement: &&Replacement| {
            replacement.request.is_for(&self.profile) && replacement.replaced().is_some()
        };
        self.roster.replacements().find(is_ours).map(Replacement::signed_ms)
    }

    /// Whether another identity has replaced this one.
    pub fn is_replaced(&self) -> bool {
        self.roster.replacements().any(|replacement| replacement.replaced() == Some(self.id))
    }

    /// Prepares the terms that the inviter has requested, unless we have them already.
    pub(super) fn take_replacement_request(&mut self, replaced: Option<ProfileName>, now: Now) {
        if let Some(Rejoining::Unsigned(terms) | Rejoining::Signed(SignedTerms { terms, .. })) =
            &self.rejoining
            && terms.replaced == replaced
        {
            return;
        }

        let terms = Terms { replaced, successor: self.profile.name(), signed_ms: now.wall_ms };
        self.rejoining = Some(Rejoining::Unsigned(terms));
    }

    pub(super) fn join_request(&self, secret: [u8; 16]) -> Message {
        let profile = self.profile.clone();
        match &self.rejoining {
            Some(Rejoining::Signed(replacement)) => {
                Message::Rejoin { secret, profile, replacement: replacement.clone() }
            }
            _ => Message::Join { secret, profile },
        }
    }
}

/// The inviter's reason for not admitting a node that needs a replacement.
pub(super) enum ReplacementObstacle {
    Unsigned { replaced: Option<ProfileName> },
    Refused(ReplacementRefusal),
}

impl From<ReplacementRefusal> for ReplacementObstacle {
    fn from(refusal: ReplacementRefusal) -> Self {
        Self::Refused(refusal)
    }
}

/// The side of the inviter and the other voters.
impl Group {
    /// Whether this node can only be admitted with a replacement, because it is on the roster or
    /// has been replaced before (G23).
    pub(super) fn needs_replacement(&self, node: NodeKey) -> bool {
        self.roster.member_of_node(node).is_some() || self.roster.replacement(node).is_some()
    }

    /// Whether this newcomer was admitted, and waits for the voters.
    pub(super) fn awaits_seat(&self, identity: &NodeId, now: Now) -> bool {
        self.roster.pending_replacements().any(|pending| {
            pending.successor.identity() == *identity && self.is_recent(pending.replacement, now)
        })
    }

    /// Checks the terms that a newcomer has signed, and returns the countersigned replacement to
    /// gossip with the admission of `profile`.
    pub(super) fn check_replacement(
        &self,
        profile: &Profile,
        offered: Option<SignedTerms>,
        now: Now,
    ) -> Result<Replacement, ReplacementObstacle> {
        let member = self.roster.member_of_node(profile.node);
        let lineage = &self.roster.council.lineage;
        if member.is_some_and(|member| member.voter && !lineage.may_replace(&member.identity())) {
            return Err(ReplacementRefusal::TooMany.into());
        }

        let outdated = self.members_without_replacement(profile.node);
        let names = Bounded::first_of(outdated.map(|member| self.name_of(member)));
        if !names.is_empty() {
            return Err(ReplacementRefusal::MustUpgrade(names).into());
        }

        let group = self.group_id();
        let replaced = member.map(|member| member.admitted.admission.profile.name());
        let is_valid = |signed: &SignedTerms| {
            signed.terms.replaced == replaced
                && signed.is_for(profile)
                && signed.verify(&self.crypto, &group)
        };
        let signed = offered.filter(is_valid).ok_or(ReplacementObstacle::Unsigned { replaced })?;

        let replacement = Replacement::new(&self.crypto, &group, signed);
        let earlier = self.roster.replacement(profile.node);
        let is_newest = earlier.is_none_or(|earlier| replacement.is_newer_than(earlier));
        if !is_newest || !self.is_recent(&replacement, now) {
            return Err(ReplacementRefusal::Clock.into());
        }
        Ok(replacement)
    }

    /// Whether a replacement's signed time is close to the group's. The node chooses that time, and
    /// could otherwise backdate it to skip the period in which it cannot be elected (G26).
    fn is_recent(&self, replacement: &Replacement, now: Now) -> bool {
        replacement.signed_ms().abs_diff(self.clock.time_ms(now)) <= REPLACEMENT_VALID_MS
    }

    /// The other members that are not known to support replacements, and so block one (G27).
    /// Members that have lapsed, by being silent for two epochs, are left out. One that is gone for
    /// good must not block a replacement, which is the only way to repair a group of two voters.
    fn members_without_replacement(&self, replaced: NodeKey) -> impl Iterator<Item = &Member> {
        self.roster.members().iter().filter(move |member| {
            member.node() != replaced
                && !self.election.has_lapsed(&member.identity())
                && !self.knows_replacement(&member.identity())
                && !self.has_shown_replacement(member.identity())
        })
    }

    /// Whether a member that has announced nothing has signed a replacement, which shows the
    /// capability. Two lost identities would otherwise block each other's return until they lapse.
    fn has_shown_replacement(&self, member: NodeId) -> bool {
        let has_signed = |replacement: &Replacement| {
            replacement.inviter == member || replacement.successor_identity() == member
        };
        self.announcements.capabilities(&member).is_none()
            && self.roster.replacements().any(has_signed)
    }

    /// Whether a member has announced that it supports replacements.
    pub(super) fn knows_replacement(&self, member: &NodeId) -> bool {
        let capabilities = self.announcements.capabilities(member);
        capabilities.is_some_and(|capabilities| capabilities.contains(Capability::Replacement))
    }

    fn name_of(&self, member: &Member) -> String {
        let contact = self.roster.contact(&member.admitted.id);
        match contact.map(|contact| contact.alias.trim()) {
            None | Some("") => member.node().to_string().chars().take(KEY_PREFIX).collect(),
            Some(alias) => alias.to_owned(),
        }
    }

    /// G24: the replacements of seats that this voter approves.
    pub(super) fn approved_replacements(&self, now: Now) -> Vec<Change> {
        let is_approved = |pending: &PendingReplacement<'_>| {
            self.is_recent(pending.replacement, now)
                && self.members_without_replacement(pending.replacement.node()).next().is_none()
        };
        let approved = self.roster.pending_replacements().filter(is_approved);
        approved.map(|pending| pending.change()).collect()
    }

    /// Moves the operator's votes against a replaced profile to its successor. Otherwise a member
    /// could end the votes on its removal by returning with another identity.
    pub(super) fn pass_on_removal_votes(&mut self) {
        for replacement in self.roster.replacements() {
            let Some(replaced) = replacement.replaced() else { continue };
            let inherited = Change::Remove(replacement.successor());
            if self.wishes.contains(&Change::Remove(replaced)) && !self.wishes.contains(&inherited)
            {
                self.wishes.insert(0, inherited);
                self.wishes.truncate(crate::group::limits::MEMBERS);
            }
        }
    }
}
