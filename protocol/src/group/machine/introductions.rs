//! Lets a node with a new identity introduce itself to the members that have missed its return
//! (G38).
//!
//! Members accept messages only from the identities on their rosters. If the inviter is gone before
//! it has told them of the new one, nobody else can. So the node sends them proof itself. That is
//! either its *replacement*, a signed statement that its new identity succeeds its old one, or its
//! *admission*, the inviter's signed record that it has joined.

use super::{Group, Standing};
use crate::group::budgets::Delivery;
use crate::group::limits::REPLACEMENT_VALID_MS;
use crate::group::message::Message;
use crate::group::records::{Admission, Record};
use crate::group::replacement::Replacement;
use crate::group::roster::Member;
use debal_crypto::NodeId;
use debal_types::{Bounded, Now};

/// The delay before an introduction. A neighbour that knows our identity has greeted us by then.
const INTRODUCE_AFTER_MS: u64 = 5_000;

/// The verified claim of a neighbour that is not on the roster.
pub(super) enum Introduction {
    /// The node of a member has named the neighbour as its new identity.
    Successor(Box<Replacement>),
    /// A former voter has admitted the neighbour.
    Guest { identity: NodeId, inviter: NodeId },
}

impl Introduction {
    pub(super) fn identity(&self) -> NodeId {
        match self {
            Self::Successor(replacement) => replacement.successor_identity(),
            Self::Guest { identity, .. } => *identity,
        }
    }

    fn replacement(&self) -> Option<&Replacement> {
        match self {
            Self::Successor(replacement) => Some(replacement),
            Self::Guest { .. } => None,
        }
    }
}

/// The side of the node that has returned.
impl Group {
    pub(super) fn introduce_soon(&mut self, now: Now) {
        if self.silent_neighbours().next().is_some() {
            self.introduction_at.get_or_insert(now.tick_ms.saturating_add(INTRODUCE_AFTER_MS));
        }
    }

    /// The connected members that seem offline, possibly because they do not know our identity.
    fn silent_neighbours(&self) -> impl Iterator<Item = NodeId> {
        let is_silent = |peer: &NodeId| self.roster.member(peer).is_some() && !self.is_online(peer);
        self.neighbours.iter().copied().filter(is_silent)
    }

    /// Sends the proof of our return to each silent neighbour, and greets it.
    pub(super) fn introduce(&mut self, now: Now) {
        let Some(records) = self.proof_of_return().map(Bounded::first_of) else { return };
        let page = Message::Page { decisions: Bounded::new(), records, more: true };

        for peer in Vec::from_iter(self.silent_neighbours()) {
            self.send(peer, &page);
            self.greet(peer, now);
        }
    }

    /// This member's replacement, or else its admission and its node's last departure. `None` if
    /// the node has had no earlier profile.
    fn proof_of_return(&self) -> Option<Vec<Record>> {
        if self.standing() != Standing::Member {
            return None;
        }

        let is_ours = |replacement: &&Replacement| replacement.request.is_for(&self.profile);
        if let Some(replacement) = self.roster.replacements().find(is_ours) {
            return Some(vec![Record::Replacement(replacement.clone())]);
        }

        let is_earlier = |admission: &&Admission| {
            admission.profile.node == self.profile.node && admission.profile != self.profile
        };
        let earlier = self.roster.known_admissions().filter(is_earlier);
        let previous = earlier.max_by_key(|admission| admission.admitted_ms)?;

        let me = self.roster.member(&self.profile.identity)?;
        let departure = self.roster.departure(&previous.profile.id());
        let mut records = vec![Record::Admission(me.admitted.admission.clone())];
        records.extend(departure.copied().map(Record::Departure));
        Some(records)
    }
}

/// The side of a member that does not know the returned node's new identity.
impl Group {
    /// Takes a message of `size` bytes from a peer that is not on the roster. A successor may
    /// exchange decisions and records, which are verified as any member's are.
    pub(super) fn receive_from_stranger(
        &mut self,
        from: NodeId,
        message: Message,
        size: usize,
        now: Now,
    ) {
        // An introduction has the form of a page without decisions; see `introduce`.
        if let Message::Page { decisions, records, more: true } = &message
            && decisions.is_empty()
        {
            // Identities cost nothing, so all strangers' signature checks share one budget: ours.
            let budget = self.budgets.of(self.profile.identity, self.epoch(), Delivery::Direct);
            if !budget.spend(size) {
                return;
            }

            match &**records {
                [Record::Replacement(replacement)] => {
                    return self.meet_successor(from, replacement, now);
                }
                [Record::Admission(admission), departure @ ..]
                    if matches!(departure, [] | [Record::Departure(_)]) =>
                {
                    return self.meet_guest(from, admission, departure.first(), now);
                }
                _ => {}
            }
        }

        let Some(member) = self.predecessor_of(from) else { return };
        if !self.budgets.of(member, self.epoch(), Delivery::Direct).spend(size) {
            return;
        }

        match message {
            Message::Inventory { word, ids, wants_inventory } => {
                self.answer_inventory(from, word, &ids, wants_inventory);
            }
            Message::Page { decisions, records, more } => {
                self.take_page(from, (decisions.into_vec(), records.into_vec()), more, now);
            }
            _ => {}
        }
    }

    /// Handles an introduction by a replacement. If it is valid, we start to exchange records with
    /// the sender.
    fn meet_successor(&mut self, from: NodeId, replacement: &Replacement, now: Now) {
        // A date far ahead would outrank every later replacement of that node.
        let latest_ms = self.clock.time_ms(now).saturating_add(REPLACEMENT_VALID_MS);
        if replacement.successor_identity() == from
            && replacement.signed_ms() <= latest_ms
            && self.roster.council.has_had_seat(&replacement.inviter)
            && self.predecessor(replacement).is_some()
            && replacement.verify(&self.crypto, &self.group_id())
        {
            let introduction = Introduction::Successor(Box::new(replacement.clone()));
            self.introductions.insert(replacement.node(), introduction);
            let wants_inventory = true;
            self.send_inventory(from, wants_inventory);
        }
    }

    /// Handles an introduction by an admission. The admitted profile has no date, so this may be an
    /// outdated identity of the node. The sender is therefore trusted no more than its inviter: its
    /// admission is merged only if that inviter is still a voter. Otherwise it is treated as that
    /// former voter would be.
    fn meet_guest(
        &mut self,
        from: NodeId,
        admission: &Admission,
        departure: Option<&Record>,
        now: Now,
    ) {
        let Admission { profile, inviter, .. } = admission;
        let is_valid = profile.identity == from
            && self.roster.known_admissions().any(|known| known.profile.node == profile.node)
            && self.roster.council.has_had_seat(inviter)
            && admission.verify(&self.crypto, &self.group_id());
        if !is_valid {
            return;
        }

        if let Some(departure) = departure {
            self.merge(departure.clone(), now);
        }
        if self.roster.member(inviter).is_some_and(|inviter| inviter.voter) {
            self.merge(Record::Admission(admission.clone()), now);
        } else {
            let introduction = Introduction::Guest { identity: from, inviter: *inviter };
            self.introductions.entry(profile.node).or_insert(introduction);
        }
    }

    /// The member that `replacement` supersedes. The replacement must be the newest of that node,
    /// name the member's profile or be later than its admission, and have a successor that is new
    /// to the chain.
    fn predecessor(&self, replacement: &Replacement) -> Option<&Member> {
        let node = replacement.node();
        let member = self.roster.member_of_node(node)?;
        let council = &self.roster.council;

        // Only the newest replacement counts. Otherwise an earlier identity, which may have been
        // stolen, could return with its old statement.
        let introduced = self.introductions.get(&node).and_then(Introduction::replacement);
        let mut known = self.roster.replacement(node).into_iter().chain(introduced);
        let is_newest = known.all(|known| !known.is_newer_than(replacement));
        let follows_member = replacement.replaced() == Some(member.admitted.id)
            || replacement.signed_ms() > member.admitted.admission.admitted_ms;
        let is_former = council.has_had_seat(&replacement.successor_identity())
            || council.ended.contains_key(&replacement.successor());

        (is_newest && follows_member && !is_former).then_some(member)
    }

    fn introduction_of(&self, peer: NodeId) -> Option<&Introduction> {
        let introduction = self.introductions.values().find(|known| known.identity() == peer);
        introduction.filter(|_| self.roster.member(&peer).is_none())
    }

    /// The identity on the roster that `peer` has proved to succeed. The messages of `peer` are
    /// charged to that identity's budget of bytes.
    pub(super) fn predecessor_of(&self, peer: NodeId) -> Option<NodeId> {
        self.predecessor(self.introduction_of(peer)?.replacement()?).map(Member::identity)
    }

    /// The former voter that has admitted `peer`. The messages of `peer` are charged to that
    /// voter's budget of bytes.
    pub(super) fn former_inviter_of(&self, peer: NodeId) -> Option<NodeId> {
        match self.introduction_of(peer)? {
            Introduction::Guest { inviter, .. } => Some(*inviter),
            Introduction::Successor(_) => None,
        }
    }
}
