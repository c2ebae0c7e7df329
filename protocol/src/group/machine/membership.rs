//! The operations that change a group's membership: founding, inviting, joining, promoting,
//! removing and leaving.

use super::replacing::ReplacementObstacle;
use super::{Effect, Group};
use crate::group::crypto::{Crypto, checksum};
use crate::group::error::{GroupError, JoinRefusal};
use crate::group::finality::Finality;
use crate::group::invitation::Invitation;
use crate::group::limits::{INVITATIONS, MEMBERS, NAME_BYTES};
use crate::group::message::Message;
use crate::group::records::{
    self, Addresses, Admission, Change, Charter, Contact, Decision, Departure, Evidence, Motion,
    Profile, Record,
};
use crate::group::replacement::SignedTerms;
use crate::group::roster::{Member, Roster};
use debal_crypto::{Digest, NodeId};
use debal_types::{Bounded, NodeKey, Now};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// An invitation as its issuer remembers it.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Issued {
    /// The digest of the invitation's secret.
    pub(super) secret: Digest,
    pub(super) expires_ms: u64,
    pub(super) used: bool,
}

/// The addresses by which this node has reached its inviter. The inviter may announce none.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct OwnInvitation {
    inviter: NodeKey,
    addresses: Addresses,
}

/// A newcomer's request.
pub(super) struct JoinRequest {
    pub(super) secret: [u8; 16],
    pub(super) profile: Profile,
    pub(super) replacement: Option<SignedTerms>,
}

enum AdmissionError {
    Refused(JoinRefusal),
    Replacement(ReplacementObstacle),
}

impl From<JoinRefusal> for AdmissionError {
    fn from(refusal: JoinRefusal) -> Self {
        Self::Refused(refusal)
    }
}

impl Group {
    /// A new group whose only member is this node.
    ///
    /// # Errors
    /// [`GroupError::Binding`] if the profile is not the founder's for this group.
    pub fn found(crypto: Crypto, charter: Charter, profile: Profile) -> Result<Self, GroupError> {
        let base = charter.id();
        let slot = 0;
        let admission = Admission::new(&crypto, &base, profile.clone(), slot, charter.created_ms);
        let change = Change::Promote(admission.digest());
        let evidence = Evidence::Promotion(admission);
        let first = Decision { base, change, evidence, approvals: Bounded::new() };

        let mut roster = Roster::new(charter);
        let final_height = 0;
        if !roster.merge_decisions(&crypto, vec![first], final_height) {
            return Err(GroupError::Binding);
        }
        Ok(Self { unsaved: true, ..Self::new(crypto, profile, roster) })
    }

    /// Builds a group that the first of `members` has founded, and in which all have a seat.
    /// Returns each member's state. This is for simulations and measurements, which hold all keys.
    ///
    /// # Errors
    /// As [`Group::found`]; also if there is no member.
    pub fn found_together(
        charter: &Charter,
        members: Vec<(Crypto, Profile)>,
    ) -> Result<Vec<Self>, GroupError> {
        let (founder, profile) = members.first().ok_or(GroupError::UnknownMember)?;
        let mut roster = Self::found(founder.clone(), charter.clone(), profile.clone())?.roster;

        for (seats, (_, profile)) in members.iter().enumerate().take(MEMBERS).skip(1) {
            let group = roster.council.group;
            let base = roster.council.head();
            // All can use the founder's guest slot 0, because each is promoted at once.
            let admission = Admission::new(founder, &group, profile.clone(), 0, charter.created_ms);
            let change = Change::Promote(admission.digest());

            let majority = (0..=u8::MAX).zip(&members).take((seats / 2).saturating_add(1));
            let approvals = majority
                .map(|(seat, (voter, _))| (seat, Motion::new(voter, base, change).signature));

            let evidence = Evidence::Promotion(admission);
            let approvals = Bounded::first_of(approvals);
            Arc::make_mut(&mut roster).decide(Decision { base, change, evidence, approvals });
        }

        let member = |(crypto, profile)| Self {
            unsaved: true,
            ..Self::new(crypto, profile, Arc::clone(&roster))
        };
        Ok(members.into_iter().map(member).collect())
    }

    /// A node that asks the inviter to admit it as soon as the two are connected.
    ///
    /// # Errors
    /// [`GroupError::Binding`] if the profile is not for this group.
    pub fn join(
        crypto: Crypto,
        invitation: &Invitation,
        profile: Profile,
    ) -> Result<Self, GroupError> {
        let roster = Roster::new(invitation.charter.clone());
        if !profile.verify(&crypto, &roster.council.group) {
            return Err(GroupError::Binding);
        }

        let profile = profile.naming(&crypto, &roster.council.group, &invitation.inviter);
        let joining = Some((invitation.inviter, invitation.secret));
        let own_invitation = Some(OwnInvitation {
            inviter: invitation.inviter_node,
            addresses: invitation.addresses.clone(),
        });
        Ok(Self { joining, own_invitation, ..Self::new(crypto, profile, roster) })
    }

    /// The addresses of `node` in the invitation that admitted this member, if it was the inviter.
    pub fn invitation_addresses(&self, node: NodeKey) -> &[String] {
        let invitation = self.own_invitation.as_ref().filter(|own| own.inviter == node);
        invitation.map_or(&[], |own| &own.addresses)
    }

    pub(super) fn is_voter(&self) -> bool {
        self.roster.member(&self.profile.identity).is_some_and(|me| me.voter)
    }

    /// Issues an invitation that admits one node within `valid_ms` (G10). `secret` must be random.
    ///
    /// # Errors
    /// This node could not admit anybody now.
    pub fn invite(
        &mut self,
        secret: [u8; 16],
        valid_ms: u64,
        addresses: &[String],
        now: Now,
    ) -> Result<Invitation, GroupError> {
        if !self.is_voter() {
            return Err(GroupError::NotAVoter);
        }
        self.free_slot()?;
        let time_ms = self.clock.time_ms(now);
        self.invitations.retain(|issued| issued.expires_ms > time_ms);
        if self.invitations.len() >= INVITATIONS {
            return Err(GroupError::TooManyInvitations);
        }

        let expires_ms = time_ms.saturating_add(valid_ms);
        let issued = Issued { secret: checksum(&secret), expires_ms, used: false };
        self.invitations.push(issued);
        self.unsaved = true;
        Ok(Invitation {
            charter: self.charter().clone(),
            inviter: self.profile.identity,
            inviter_node: self.profile.node,
            expires_ms,
            addresses: records::addresses(addresses),
            secret,
        })
    }

    /// Counts the invitations that have not expired. Returns the number of unused ones, and the
    /// total.
    pub fn invitations(&self, now: Now) -> (usize, usize) {
        let valid =
            self.invitations.iter().filter(|issued| issued.expires_ms > self.clock.time_ms(now));
        (valid.clone().filter(|issued| !issued.used).count(), valid.count())
    }

    /// Chooses the slot for a new guest's admission, and returns the time of its last use and its
    /// number. Each voter has a fixed number of slots, and a new admission overwrites the old one
    /// in its slot (G4). We take the slot that has been free the longest, so that a promotion that
    /// is rolled back still finds its admission.
    fn free_slot(&self) -> Result<(u64, u8), JoinRefusal> {
        if self.roster.members().len() >= MEMBERS {
            return Err(JoinRefusal::Full);
        }

        let last_used = |slot| match self.roster.slot(slot, self.profile.identity) {
            None => Some((0, slot)),
            Some(held) => {
                let holder = self.roster.member(&held.identity());
                let occupied =
                    holder.is_some_and(|member| !member.voter && member.admitted.id == held.id);
                (!occupied).then_some((held.admission.admitted_ms, slot))
            }
        };

        let slots = self.roster.council.guest_slots(&self.profile.identity);
        (0..slots).filter_map(last_used).min().ok_or(JoinRefusal::TooManyGuests)
    }

    pub(super) fn answer_join(&mut self, from: NodeId, request: JoinRequest, now: Now) {
        let answers = match self.admit(request, now) {
            Ok(()) => return self.greet(from, now),
            Err(AdmissionError::Refused(refusal)) => vec![Message::Refused(refusal)],
            // The node is on the roster under an earlier identity, which must be replaced (G23). We
            // send two answers, because an older release can decode only the second.
            Err(AdmissionError::Replacement(obstacle)) => {
                let first = match obstacle {
                    ReplacementObstacle::Unsigned { replaced } => {
                        Message::SignReplacement { replaced }
                    }
                    ReplacementObstacle::Refused(refusal) => Message::ReplacementRefused(refusal),
                };
                vec![first, Message::Refused(JoinRefusal::AlreadyMember)]
            }
        };
        self.effects.extend(answers.iter().map(|answer| Effect::Send(from, answer.encode())));
    }

    /// Checks a newcomer's invitation and profile, and gossips its admission.
    fn admit(&mut self, request: JoinRequest, now: Now) -> Result<(), AdmissionError> {
        let JoinRequest { secret, profile, replacement } = request;
        let secret = checksum(&secret);
        let time_ms = self.clock.time_ms(now);
        let is_presented = |issued: &Issued| issued.secret == secret && issued.expires_ms > time_ms;
        let issued = self
            .invitations
            .iter()
            .find(|issued| is_presented(issued))
            .ok_or(JoinRefusal::Expired)?;
        if !self.admits(&secret, profile.node) {
            return Err(JoinRefusal::Expired.into());
        }

        // A member may repeat its request: it may have missed the response.
        if self.roster.member(&profile.identity).is_some_and(|member| member.node() == profile.node)
        {
            return Ok(());
        }
        if issued.used {
            let is_repeated = self.awaits_seat(&profile.identity, now);
            return if is_repeated { Ok(()) } else { Err(JoinRefusal::Used.into()) };
        }

        if !profile.verify(&self.crypto, &self.group_id()) {
            return Err(JoinRefusal::Binding.into());
        }

        let needs_replacement = self.needs_replacement(profile.node);
        let may_replace =
            profile.node != self.profile.node && self.knows_replacement(&self.profile.identity);
        if self.roster.member(&profile.identity).is_some() || (needs_replacement && !may_replace) {
            return Err(JoinRefusal::AlreadyMember.into());
        }
        if !self.is_voter() {
            return Err(JoinRefusal::NotAVoter.into());
        }
        let replacement = needs_replacement
            .then(|| self.check_replacement(&profile, replacement, now))
            .transpose()
            .map_err(AdmissionError::Replacement)?;

        let (last_used_ms, slot) = self.free_slot()?;
        self.invitations
            .iter_mut()
            .filter(|issued| is_presented(issued))
            .for_each(|issued| issued.used = true);
        self.end_votes_by_invitation(&secret, profile.node);

        // The newest admission in a slot applies, so this one must be later than the last.
        let admitted_ms = time_ms.max(last_used_ms.saturating_add(1));
        let admission = Admission::new(&self.crypto, &self.group_id(), profile, slot, admitted_ms);
        self.announce(Record::Admission(admission), now);
        if let Some(replacement) = replacement {
            self.announce(Record::Replacement(replacement), now);
        }
        Ok(())
    }

    /// Completes our join once the inviter's roster shows our identity. An earlier attempt of ours
    /// may have been admitted without our learning of it, so we adopt the profile that is on the
    /// roster.
    pub(super) fn finish_joining(&mut self) {
        let me = self
            .roster
            .member(&self.profile.identity)
            .filter(|member| member.node() == self.profile.node);
        if let Some(me) = me.filter(|_| self.joining.is_some()) {
            self.id = me.admitted.id;
            self.profile = me.admitted.admission.profile.clone();
            self.joining = None;
            self.unsaved = true;
            self.rejoining = None;
            // All decisions so far count as final. Otherwise any former majority could replace a
            // newcomer's chain.
            self.finality = Finality::new(self.roster.council.ids.len());
        }
    }

    /// Gossips one of our own records, and merges it here too.
    pub(super) fn announce(&mut self, record: Record, now: Now) {
        self.publish(&Message::Record(record.clone()));
        self.merge(record, now);
    }

    /// Tells the others this node's alias and addresses, if they have changed.
    pub fn set_contact(&mut self, alias: &str, addresses: &[String], now: Now) {
        // Truncate the alias at a character boundary.
        let alias = (0..=NAME_BYTES).rev().find_map(|end| alias.get(..end)).unwrap_or_default();
        let addresses = records::addresses(addresses);
        let old = self.roster.contact(&self.id);
        let unchanged = old.is_some_and(|old| old.alias == alias && old.addresses == addresses);
        if unchanged || self.standing() != super::Standing::Member {
            return;
        }

        let version = old.map_or(0, |old| old.version.saturating_add(1)).max(now.wall_ms);
        let group = self.group_id();
        let contact =
            Contact::new(&self.crypto, &group, (self.id, version), alias.into(), addresses);
        self.announce(Record::Contact(contact), now);
    }

    /// Votes to give a guest a seat.
    ///
    /// # Errors
    /// This node has no vote, or `node` is no guest.
    pub fn promote(&mut self, node: NodeKey, now: Now) -> Result<(), GroupError> {
        let change = self.promotion_of(node)?;
        // The other operators should see this vote at once.
        self.promotion_timer.skip_first_wait();
        self.add_operator_vote(change, now);
        Ok(())
    }

    pub(crate) fn promotion_of(&self, node: NodeKey) -> Result<Change, GroupError> {
        let member = self.member_to_vote_on(node)?;
        if member.voter { Err(GroupError::AlreadyVoter) } else { Ok(member.admitted.promotion()) }
    }

    /// Votes to remove a member. A voter's guests go with it.
    ///
    /// # Errors
    /// This node has no vote, or `node` is no member.
    pub fn remove(&mut self, node: NodeKey, now: Now) -> Result<(), GroupError> {
        let profile = self.member_to_vote_on(node)?.admitted.id;
        self.list.oppose(node, profile);
        self.add_operator_vote(Change::Remove(profile), now);
        Ok(())
    }

    /// The member that the operator wants to vote on. Fails if we have no vote, or `node` is no
    /// member.
    fn member_to_vote_on(&self, node: NodeKey) -> Result<&Member, GroupError> {
        if !self.is_voter() {
            return Err(GroupError::NotAVoter);
        }
        self.roster.member_of_node(node).ok_or(GroupError::UnknownMember)
    }

    /// Puts a vote at the front of the stored ones, and acts on it.
    fn add_operator_vote(&mut self, change: Change, now: Now) {
        self.wishes.retain(|vote| *vote != change);
        self.wishes.insert(0, change);
        self.wishes.truncate(MEMBERS);
        self.unsaved = true;
        self.motions_changed = true;
        self.advance(now);
    }

    /// Leaves the group (G8). The departure also goes to each neighbour directly, because this
    /// node will not be there to repeat it.
    pub fn leave(&mut self, now: Now) {
        let record = Record::Departure(Departure::new(&self.crypto, &self.group_id(), self.id));
        self.publish(&Message::Record(record.clone()));

        let records = Bounded::first_of([record.clone()]);
        let page = Message::Page { decisions: Bounded::new(), records, more: false };
        self.neighbours.clone().into_iter().for_each(|peer| self.send(peer, &page));
        self.merge(record, now);
    }
}
