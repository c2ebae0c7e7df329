//! Derives a group's members from its decisions and signed records: the voters and their guests,
//! except those who have left.
//!
//! Each voter holds a *seat*, and has a fixed number of *slots* for the admissions of its guests.
//! Only the newest admission in each slot applies (G4). A *replacement* is a node's signed
//! statement that a new identity succeeds its lost one (G23).

use crate::group::council::{Admitted, Council};
use crate::group::crypto::{Crypto, Purpose, digest};
use crate::group::limits::MEMBERS;
use crate::group::records::{Admission, Change, Charter, Contact, Decision, Departure, Record};
use crate::group::replacement::Replacement;
use debal_crypto::{Digest, NodeId};
use debal_types::NodeKey;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) admitted: Admitted,
    pub(crate) voter: bool,
}

impl Member {
    pub(crate) const fn identity(&self) -> NodeId {
        self.admitted.identity()
    }

    pub(crate) const fn node(&self) -> NodeKey {
        self.admitted.admission.profile.node
    }
}

/// The result of merging a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Merged {
    New,
    /// The record is known, outdated, or about an unknown node.
    Unused,
    Forged,
}

/// A seat that waits for the decision on its successor (G24).
pub(crate) struct PendingReplacement<'a> {
    pub(crate) successor: &'a Admitted,
    pub(crate) replacement: &'a Replacement,
}

impl PendingReplacement<'_> {
    pub(crate) fn change(&self) -> Change {
        self.replacement.change(&self.successor.admission)
    }
}

/// A roster as it is stored.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct StoredRoster {
    pub(crate) charter: Charter,
    pub(crate) decisions: Vec<Decision>,
    pub(crate) records: Vec<Record>,
}

#[derive(Clone)]
pub(crate) struct Roster {
    pub(crate) council: Council,
    /// The newest admission in each slot of each inviter.
    slots: BTreeMap<(u8, NodeId), Admitted>,
    departures: BTreeMap<Digest, Departure>,
    contacts: BTreeMap<Digest, Contact>,
    /// The newest replacement of each node.
    replacements: BTreeMap<NodeKey, Replacement>,
    /// Voters by seniority, then guests.
    members: Vec<Member>,
    /// The index of each identity in `members`.
    positions: BTreeMap<NodeId, usize>,
}

impl Roster {
    pub(crate) fn new(charter: Charter) -> Self {
        Self {
            council: Council::new(charter),
            slots: BTreeMap::new(),
            departures: BTreeMap::new(),
            contacts: BTreeMap::new(),
            replacements: BTreeMap::new(),
            members: Vec::new(),
            positions: BTreeMap::new(),
        }
    }

    /// Rebuilds a roster from our own storage, and therefore verifies nothing.
    pub(crate) fn restore(stored: StoredRoster) -> Self {
        let mut roster = Self::new(stored.charter);
        stored.decisions.into_iter().for_each(|decision| roster.council.apply(decision));
        stored.records.into_iter().for_each(|record| roster.insert(record));
        roster.refresh();
        roster
    }

    pub(crate) fn store(&self) -> StoredRoster {
        let admissions =
            self.slots.values().map(|admitted| Record::Admission(admitted.admission.clone()));
        let departures = self.departures.values().copied().map(Record::Departure);
        let contacts = self.contacts.values().cloned().map(Record::Contact);
        let replacements = self.replacements.values().cloned().map(Record::Replacement);
        StoredRoster {
            charter: self.council.charter.clone(),
            decisions: self.council.decisions.clone(),
            records: admissions.chain(departures).chain(contacts).chain(replacements).collect(),
        }
    }

    pub(crate) fn members(&self) -> &[Member] {
        &self.members
    }

    pub(crate) fn member(&self, identity: &NodeId) -> Option<&Member> {
        self.members.get(*self.positions.get(identity)?)
    }

    pub(crate) fn guests_of(&self, inviter: NodeId) -> impl Iterator<Item = NodeId> {
        let guests = self.members.iter().filter(|member| !member.voter);
        guests.filter(move |guest| self.inviter_of(guest) == inviter).map(Member::identity)
    }

    /// The present identity of the voter that admitted a member.
    pub(crate) fn inviter_of(&self, member: &Member) -> NodeId {
        let inviter = member.admitted.admission.inviter;
        if !self.council.lineage.is_replaced(&inviter) {
            return inviter;
        }
        self.council.seat(&inviter).map_or(inviter, Admitted::identity)
    }

    pub(crate) fn member_of_node(&self, node: NodeKey) -> Option<&Member> {
        self.members.iter().find(|member| member.node() == node)
    }

    /// The Lightning node for which the non-member `identity` was once admitted, if that node is
    /// now a member under another identity.
    pub(crate) fn node_with_other_identity(&self, identity: &NodeId) -> Option<NodeKey> {
        let admissions = self.slots.values().filter(|admitted| admitted.identity() == *identity);
        let mut nodes = admissions.map(|admitted| admitted.admission.profile.node);
        nodes.find(|node| self.replacement(*node).is_some() && self.member_of_node(*node).is_some())
    }

    pub(crate) fn replacement(&self, node: NodeKey) -> Option<&Replacement> {
        self.replacements.get(&node)
    }

    /// The replacements of the chain, oldest first, and then each node's newest.
    pub(crate) fn replacements(&self) -> impl Iterator<Item = &Replacement> {
        let decided = self.council.decisions.iter().filter_map(Decision::replacement);
        decided.chain(self.replacements.values())
    }

    /// The replacements of seats that the voters have yet to decide, unless the holder has left.
    pub(crate) fn pending_replacements(&self) -> impl Iterator<Item = PendingReplacement<'_>> {
        self.replacements.values().filter_map(|replacement| {
            let successor =
                self.admissions().find(|admitted| replacement.belongs_to(&admitted.admission))?;
            let seat = self.council.seat_to_replace(&successor.admission, replacement)?;
            self.departure(&seat.id)
                .is_none()
                .then_some(PendingReplacement { successor, replacement })
        })
    }

    pub(crate) fn pending_replacement(&self, change: Change) -> Option<PendingReplacement<'_>> {
        if !matches!(change, Change::Replace(_)) {
            return None;
        }
        self.pending_replacements().find(|pending| pending.change() == change)
    }

    pub(crate) fn contact(&self, member: &Digest) -> Option<&Contact> {
        self.contacts.get(member)
    }

    pub(crate) fn departure(&self, member: &Digest) -> Option<&Departure> {
        self.departures.get(member)
    }

    /// The newest admission in one of an inviter's slots. All identities of one seat share its
    /// slots.
    pub(crate) fn slot(&self, slot: u8, inviter: NodeId) -> Option<&Admitted> {
        let identities = self.council.lineage.identities(inviter);
        let held = identities.filter_map(|identity| self.slots.get(&(slot, identity)));
        held.max_by_key(|admitted| (admitted.admission.admitted_ms, admitted.digest))
    }

    /// Admissions whose inviter has a seat, lowest slots first.
    fn admissions(&self) -> impl Iterator<Item = &Admitted> {
        let lineage = &self.council.lineage;
        let seated: BTreeSet<_> =
            self.council.seats.iter().map(|seat| lineage.origin(seat.identity())).collect();
        self.slots.values().filter(move |admitted| {
            let Admission { slot, inviter, .. } = admitted.admission;
            let shares_slots = lineage.is_replaced(&inviter) || lineage.is_successor(&inviter);
            let is_newest = |newest: &Admitted| newest.digest == admitted.digest;
            seated.contains(&lineage.origin(inviter))
                && (!shares_slots || self.slot(slot, inviter).is_some_and(is_newest))
        })
    }

    /// Whether a present or former voter has countersigned a replacement, and its node has a seat
    /// or an admission.
    fn is_relevant(&self, replacement: &Replacement) -> bool {
        let mut all = self.council.seats.iter().chain(self.admissions());
        self.council.has_had_seat(&replacement.inviter)
            && all.any(|admitted| admitted.admission.profile.node == replacement.node())
    }

    /// Whether the node's replacement rules this admission out: it names another successor or
    /// inviter, or a decision has ended the profile that it replaces (G23).
    fn is_superseded(&self, admitted: &Admitted) -> bool {
        self.replacement(admitted.admission.profile.node).is_some_and(|replacement| {
            !replacement.belongs_to(&admitted.admission)
                || replacement.replaced().is_some_and(|id| self.council.ended.contains_key(&id))
        })
    }

    /// The seats and admissions that no decision has ended.
    fn unended_admissions(&self) -> impl Iterator<Item = &Admitted> {
        let all = self.council.seats.iter().chain(self.admissions());
        all.filter(|admitted| !self.council.ended.contains_key(&admitted.id))
    }

    /// The records that every member should hold.
    pub(crate) fn records(&self) -> impl Iterator<Item = Record> {
        let admissions =
            self.admissions().map(|admitted| Record::Admission(admitted.admission.clone()));
        let unended: BTreeSet<_> = self.unended_admissions().map(|admitted| admitted.id).collect();
        let departures = unended.into_iter().filter_map(|id| self.departure(&id).copied());
        let contacts =
            self.members.iter().filter_map(|member| self.contact(&member.admitted.id).cloned());
        admissions
            .chain(self.replacements.values().cloned().map(Record::Replacement))
            .chain(departures.map(Record::Departure))
            .chain(contacts.map(Record::Contact))
    }

    /// The roster's digest, which is equal at two members if and only if they have the same voters
    /// and guests.
    pub(crate) fn digest(&self) -> Digest {
        let members: Vec<_> =
            self.members.iter().map(|member| (member.admitted.id, member.voter)).collect();
        digest(Purpose::Roster, &(self.council.head(), members))
    }

    /// See [`Council::merge`].
    pub(crate) fn merge_decisions(
        &mut self,
        crypto: &Crypto,
        decisions: Vec<Decision>,
        final_height: usize,
    ) -> bool {
        let changed = self.council.merge(crypto, decisions, final_height);
        if changed {
            self.refresh();
        }
        changed
    }

    /// Appends a decision that we have put together from verified motions.
    pub(crate) fn decide(&mut self, decision: Decision) {
        self.council.apply(decision);
        self.refresh();
    }

    /// Checks whether a record is new and valid. Competing records have a fixed order, and only a
    /// higher one replaces the stored one, so the order of arrival does not matter (G4).
    pub(crate) fn check_record(&self, crypto: &Crypto, record: &Record) -> Merged {
        let group = &self.council.group;
        // `None` means that the record is not needed, so its signature is not checked.
        let valid = match record {
            Record::Admission(new) => self.is_new_admission(new).then(|| {
                new.slot < self.council.guest_slots(&new.inviter) && new.verify(crypto, group)
            }),
            Record::Departure(new) => self
                .unended_admissions()
                .find(|admitted| admitted.id == new.member)
                .filter(|_| {
                    self.departure(&new.member).is_none_or(|old| old.signature < new.signature)
                })
                .map(|admitted| new.verify(crypto, group, &admitted.identity())),
            Record::Contact(new) => {
                let order =
                    |contact: &Contact| (contact.version, digest(Purpose::Contact, contact));
                let newer = self.contact(&new.member).is_none_or(|old| order(old) < order(new));
                let member =
                    self.members.iter().find(|member| newer && member.admitted.id == new.member);
                member.map(|member| new.verify(crypto, group, &member.identity()))
            }
            Record::Replacement(new) => {
                let is_newer =
                    self.replacement(new.node()).is_none_or(|old| new.is_newer_than(old));
                (is_newer && self.is_relevant(new)).then(|| new.verify(crypto, group))
            }
            Record::Motion(_) => None,
        };

        match valid {
            None => Merged::Unused,
            Some(true) => Merged::New,
            Some(false) => Merged::Forged,
        }
    }

    /// Whether an admission's inviter has a seat, and the admission is newer than the one in its
    /// slot.
    fn is_new_admission(&self, new: &Admission) -> bool {
        let older = |old: &Admitted| {
            (old.admission.admitted_ms, old.digest) < (new.admitted_ms, new.digest())
        };
        self.council.seat(&new.inviter).is_some()
            && self.slot(new.slot, new.inviter).is_none_or(older)
    }

    /// Adds a record that [`Self::check_record`] has found to be new.
    pub(crate) fn add(&mut self, record: Record) {
        let changes_members = !matches!(record, Record::Contact(_));
        self.insert(record);
        if changes_members {
            self.refresh();
        }
    }

    fn insert(&mut self, record: Record) {
        match record {
            Record::Admission(admission) => {
                self.slots.insert((admission.slot, admission.inviter), Admitted::new(admission));
            }
            Record::Departure(departure) => {
                self.departures.insert(departure.member, departure);
            }
            Record::Contact(contact) => {
                self.contacts.insert(contact.member, contact);
            }
            Record::Replacement(replacement) => {
                self.replacements.insert(replacement.node(), replacement);
            }
            Record::Motion(_) => {}
        }
    }

    /// The digests of the admissions that apply, one for each profile. Any voter can copy a guest's
    /// profile into an admission of its own. So we prefer the admission by the inviter that the
    /// profile names, and otherwise the earliest (G4).
    fn rightful_admissions(&self) -> BTreeSet<Digest> {
        let mut admissions: Vec<_> =
            self.admissions().filter(|admitted| !self.is_superseded(admitted)).collect();
        admissions.sort_by_key(|admitted| (!admitted.is_named, admitted.admission.admitted_ms));
        let mut profiles = BTreeSet::new();
        admissions.retain(|admitted| profiles.insert(admitted.id));
        admissions.into_iter().map(|admitted| admitted.digest).collect()
    }

    /// Derives the members, one per Lightning node and identity (G3), and drops obsolete records.
    /// If the group is full, every inviter's first guests take precedence over anybody's later
    /// ones.
    fn refresh(&mut self) {
        let mut replacements = std::mem::take(&mut self.replacements);
        replacements.retain(|_, replacement| self.is_relevant(replacement));
        self.replacements = replacements;

        let mut members = Vec::new();
        let mut positions = BTreeMap::new();
        let mut nodes = BTreeSet::new();
        let seats: BTreeSet<_> = self.council.seats.iter().map(|seat| seat.id).collect();
        let rightful = self.rightful_admissions();
        let applies = |admitted: &&Admitted| {
            !self.departures.contains_key(&admitted.id)
                && (seats.contains(&admitted.id) || rightful.contains(&admitted.digest))
        };
        for admitted in self.unended_admissions().filter(applies) {
            let profile = &admitted.admission.profile;
            if members.len() < MEMBERS
                && !positions.contains_key(&profile.identity)
                && nodes.insert(profile.node)
            {
                positions.insert(profile.identity, members.len());
                members.push(Member {
                    admitted: admitted.clone(),
                    voter: seats.contains(&admitted.id),
                });
            }
        }

        let known: BTreeSet<_> =
            self.slots.values().map(|admitted| admitted.id).chain(seats).collect();
        // Keep a departure even after the decision that removed its author, because that decision
        // can be rolled back (G8).
        let ended = &self.council.ended;
        self.departures.retain(|member, _| known.contains(member) || ended.contains_key(member));
        self.contacts.retain(|member, _| known.contains(member));

        self.members = members;
        self.positions = positions;
    }

    /// The admissions that are still known, including those of former members.
    pub(crate) fn known_admissions(&self) -> impl Iterator<Item = &Admission> {
        let promoted = self.council.decisions.iter().filter_map(Decision::admission);
        promoted.chain(self.slots.values().map(|held| &held.admission))
    }

    /// The former members, each with its node and the length of the chain that proves its removal
    /// (G9).
    pub(crate) fn former(&self) -> BTreeMap<NodeId, (NodeKey, usize)> {
        let mut former = BTreeMap::<NodeId, (NodeKey, usize)>::new();
        for Admission { profile, inviter, .. } in self.known_admissions() {
            // A guest that was not removed itself lost its membership when its inviter did.
            let inviter_height = former.get(inviter).map(|(_, height)| *height);
            let height = self.council.ended.get(&profile.id()).copied().or(inviter_height);
            if let Some(height) = height.filter(|_| self.member(&profile.identity).is_none()) {
                former.insert(profile.identity, (profile.node, height));
            }
        }
        former
    }
}
