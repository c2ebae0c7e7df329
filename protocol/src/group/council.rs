//! The group's voters, which follow from a chain of majority decisions.
//!
//! Each voter holds a *seat*. A decision gives a seat to a guest, removes a member, or passes a
//! seat to a new identity of the same node. A *bloc* is an independent voter with all voters that
//! descend from its invitations. Automatic promotions keep each bloc a minority (G7).
//!
//! A *profile* ties an agent's identity to its Lightning node, and an *admission* is a voter's
//! signed record that it has let a profile join. A decision's *base* is the decision before it.

use crate::cycles::mutant::{Mutant, planted};
use crate::group::crypto::Crypto;
use crate::group::limits::{DECISIONS, MEMBERS};
use crate::group::records::{Admission, Change, Charter, Decision, Departure, Evidence, Motion};
use crate::group::replacement::{Lineage, Replacement};
use debal_crypto::{Digest, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// An admission with its ids, which are costly to compute.
#[derive(Clone, Debug)]
pub(crate) struct Admitted {
    /// The id of the admitted profile.
    pub(crate) id: Digest,
    /// The digest of the admission.
    pub(crate) digest: Digest,
    /// Whether the profile names the inviter of this admission. If several voters admit one
    /// profile, such an admission takes precedence (G4).
    pub(crate) is_named: bool,
    pub(crate) admission: Admission,
}

impl Admitted {
    pub(crate) fn new(admission: Admission) -> Self {
        let is_named = admission.profile.names(&admission.inviter);
        Self { id: admission.profile.id(), digest: admission.digest(), is_named, admission }
    }

    pub(crate) const fn identity(&self) -> NodeId {
        self.admission.profile.identity
    }

    pub(crate) const fn promotion(&self) -> Change {
        Change::Promote(self.digest)
    }
}

/// The chain of decisions since the charter, and the seats that result from it.
#[derive(Clone)]
pub(crate) struct Council {
    pub(crate) charter: Charter,
    pub(crate) group: Digest,
    pub(crate) decisions: Vec<Decision>,
    /// The id of each decision.
    pub(crate) ids: Vec<Digest>,
    /// The voters' admissions, oldest first.
    pub(crate) seats: Vec<Admitted>,
    /// Profiles whose membership was ended, with the chain's length after that decision.
    pub(crate) ended: BTreeMap<Digest, usize>,
    /// For everybody who was ever given a seat, the independent voter that it descends from.
    blocs: BTreeMap<NodeId, NodeId>,
    pub(crate) lineage: Lineage,
}

pub(crate) const fn is_majority(part: usize, whole: usize) -> bool {
    part > whole / 2
}

/// Whether `replacement` replaces the holder of `seat`. The replacement then counts as the seat's
/// approval, so the seat must not also sign (G24).
pub(crate) fn has_approved_by(replacement: Option<&Replacement>, seat: &Admitted) -> bool {
    replacement.is_some_and(|replacement| replacement.replaced() == Some(seat.id))
        && !planted(Mutant::ReplacedIdentityVotes)
}

impl Council {
    pub(crate) fn new(charter: Charter) -> Self {
        Self {
            group: charter.id(),
            charter,
            decisions: Vec::new(),
            ids: Vec::new(),
            seats: Vec::new(),
            ended: BTreeMap::new(),
            blocs: BTreeMap::new(),
            lineage: Lineage::default(),
        }
    }

    /// The id of the last decision, or the group's id while there is none.
    pub(crate) fn head(&self) -> Digest {
        self.ids.last().copied().unwrap_or(self.group)
    }

    /// The length of the chain whose head is `base`.
    pub(crate) fn height_of(&self, base: &Digest) -> Option<usize> {
        std::iter::once(&self.group).chain(&self.ids).position(|id| id == base)
    }

    /// The seat that an identity holds, or has passed to a successor.
    pub(crate) fn seat(&self, identity: &NodeId) -> Option<&Admitted> {
        let origin = self.lineage.origin(*identity);
        self.seats.iter().find(|seat| self.lineage.origin(seat.identity()) == origin)
    }

    pub(crate) fn guest_slots(&self, inviter: &NodeId) -> u8 {
        self.charter.guest_slots(&self.lineage.origin(*inviter))
    }

    pub(crate) fn has_had_seat(&self, identity: &NodeId) -> bool {
        self.bloc_of(identity).is_some()
    }

    fn replaced_seat(&self, replacement: &Replacement) -> Option<&Admitted> {
        let replaced = replacement.replaced()?;
        self.seats.iter().find(|seat| seat.id == replaced)
    }

    /// The seat that may pass to the member of this admission, if any. The inviter must hold
    /// another seat, and the successor must be new to the chain (G24).
    pub(crate) fn seat_to_replace(
        &self,
        admission: &Admission,
        replacement: &Replacement,
    ) -> Option<&Admitted> {
        let seat = self.replaced_seat(replacement)?;
        let identity = &admission.profile.identity;
        let is_allowed = replacement.belongs_to(admission)
            && self.seat(&admission.inviter).is_some_and(|inviter| inviter.id != seat.id)
            && !self.has_had_seat(identity)
            && !self.ended.contains_key(&replacement.successor())
            && self.lineage.may_replace(&seat.identity());
        is_allowed.then_some(seat)
    }

    /// Whether a seat is free, the guest was neither removed nor replaced, and no voter has its
    /// node or identity.
    pub(crate) fn may_promote(&self, guest: &Admitted) -> bool {
        let profile = &guest.admission.profile;
        self.seats.len() < MEMBERS
            && !self.ended.contains_key(&guest.id)
            && !self.lineage.is_replaced(&profile.identity)
            && !self.seats.iter().any(|seat| seat.admission.profile.overlaps(profile))
    }

    /// Whether the profile is not removed yet, and another voter would remain.
    pub(crate) fn may_remove(&self, member: &Digest) -> bool {
        !self.ended.contains_key(member) && self.seats.iter().any(|seat| seat.id != *member)
    }

    /// Whether `decision` can be appended to the chain. It needs a majority of all seats, whether
    /// their holders are online or not (G5).
    pub(crate) fn verify(&self, crypto: &Crypto, decision: &Decision) -> bool {
        let Decision { base, change, evidence, approvals } = decision;
        let allowed = match (change, evidence) {
            (Change::Promote(digest), Evidence::Promotion(admission)) => {
                let guest = Admitted::new(admission.clone());
                guest.digest == *digest
                    && self.may_promote(&guest)
                    && admission.verify(crypto, &self.group)
            }
            (Change::Remove(member), Evidence::None) => self.may_remove(member),
            (Change::Replace(_), Evidence::Replacement { admission, replacement }) => {
                replacement.change(admission) == *change
                    && self.seat_to_replace(admission, replacement).is_some()
                    && admission.verify(crypto, &self.group)
                    && replacement.verify(crypto, &self.group)
            }
            _ => false,
        };
        if !allowed || *base != self.head() || self.decisions.len() >= DECISIONS {
            return false;
        }

        // The first decision seats the founder, and needs no approval.
        if self.decisions.is_empty() {
            let founder = self.charter.founder;
            let is_founder = |admission: &Admission| {
                admission.inviter == founder && admission.profile.identity == founder
            };
            return approvals.is_empty() && decision.admission().is_some_and(is_founder);
        }

        let replacement = decision.replacement();
        self.has_majority(approvals.len(), *change)
            && approvals.is_sorted_by(|earlier, later| earlier.0 < later.0)
            && approvals.iter().all(|&(seat, signature)| {
                let Some(seat) = self.seats.get(usize::from(seat)) else { return false };
                if has_approved_by(replacement, seat) {
                    return false;
                }
                let voter = seat.identity();
                let member = seat.id;
                // G8: a departure is its author's approval, on every base.
                Motion { base: *base, change: *change, voter, signature }.verify(crypto)
                    || (*change == Change::Remove(member)
                        && Departure { member, signature }.verify(crypto, &self.group, &voter))
            })
    }

    /// Whether this number of signed approvals suffices for `change`. A replacement itself counts
    /// as one more (G24).
    pub(crate) fn has_majority(&self, approvals: usize, change: Change) -> bool {
        let implicit_approvals = usize::from(matches!(change, Change::Replace(_)));
        is_majority(approvals.saturating_add(implicit_approvals), self.seats.len())
    }

    fn bloc_of(&self, identity: &NodeId) -> Option<&NodeId> {
        self.blocs.get(&self.lineage.origin(*identity))
    }

    /// Appends a decision that has been verified.
    pub(crate) fn apply(&mut self, decision: Decision) {
        self.ids.push(decision.id());
        if let Evidence::Promotion(admission) = &decision.evidence {
            let identity = self.lineage.origin(admission.profile.identity);
            let inherited =
                self.bloc_of(&admission.inviter).filter(|_| !self.starts_bloc(admission));
            let bloc = inherited.copied().unwrap_or(identity);
            self.blocs.entry(identity).or_insert(bloc);
            self.seats.push(Admitted::new(admission.clone()));
        } else if let Evidence::Replacement { admission, replacement } = &decision.evidence
            && let Some(seat) =
                self.seats.iter_mut().find(|seat| Some(seat.id) == replacement.replaced())
        {
            self.lineage.record(seat, replacement);
            self.ended.insert(seat.id, self.ids.len());
            *seat = Admitted::new(admission.clone());
        } else if let Change::Remove(member) = decision.change {
            self.seats.retain(|seat| seat.id != member);
            self.ended.insert(member, self.ids.len());
        }
        self.decisions.push(decision);
    }

    /// Merges a peer's consecutive decisions, and returns whether the chain has changed. Our first
    /// `final_height` decisions can be rolled back only by a branch that our present voters have
    /// signed.
    pub(crate) fn merge(
        &mut self,
        crypto: &Crypto,
        decisions: Vec<Decision>,
        final_height: usize,
    ) -> bool {
        let branch: Vec<_> = decisions
            .into_iter()
            .skip_while(|decision| self.ids.contains(&decision.id()))
            .collect();
        let Some(fork) = branch.first().and_then(|first| self.height_of(&first.base)) else {
            return false;
        };

        let mut other = Self::new(self.charter.clone());
        self.decisions.iter().take(fork).for_each(|decision| other.apply(decision.clone()));
        let had_sole_voter = other.seats.len() <= 1;
        let signers = other.extend(crypto, branch);

        // A majority of our current voters must have signed the branch (G6). Otherwise the founder
        // could rewrite the chain from the time when it was the only voter. Exactly half suffice
        // too, as happens when two majorities have competed. But they do not suffice if there was a
        // sole voter at the fork, because it may alone be half of the voters now.
        let has_signed = |seat: &&Admitted| {
            signers.contains(&seat.identity())
                || signers.contains(&self.lineage.origin(seat.identity()))
        };
        let own_signers = self.seats.iter().filter(has_signed).count();
        let is_signed_by_half = !had_sole_voter && own_signers >= self.seats.len().div_ceil(2);

        // A branch that only promotes needs no such signatures while our own decisions are not
        // final. Competing promotions could otherwise add seats faster than the branches meet,
        // until the voters whom they share are a minority on both. Removals do need them: a
        // member's notice of departure approves its removal on every base, so a single other voter
        // could sign such a branch.
        let is_promotion = |decision: &Decision| decision.change.is_promotion();
        let only_promotes = other.decisions.iter().skip(fork).all(is_promotion);
        let is_provisional = !had_sole_voter && only_promotes && fork >= final_height;

        let extends_our_chain = fork == self.ids.len();
        let is_credible = extends_our_chain
            || is_provisional
            || is_signed_by_half
            || is_majority(own_signers, self.seats.len());
        // The longer chain wins, and between two of equal length the one with the lower head.
        let is_better = (other.ids.len(), self.head()) > (self.ids.len(), other.head());

        let is_adopted = is_credible && is_better;
        if is_adopted {
            *self = other;
        }
        is_adopted
    }

    /// Appends the decisions of `branch` up to the first invalid one, and returns their signers
    /// (G25).
    fn extend(&mut self, crypto: &Crypto, branch: Vec<Decision>) -> BTreeSet<NodeId> {
        // A seat from before the fork is one signer under all its identities. A seat that only this
        // branch has is counted under the identity that signed, and not as its predecessor, because
        // the replacement that links the two could have been copied onto this branch.
        let shared: BTreeSet<_> =
            self.seats.iter().map(|seat| self.lineage.origin(seat.identity())).collect();

        let mut signers = BTreeSet::new();
        let mut replaced = BTreeSet::new();
        let mut only_replaces = true;
        for decision in branch {
            if !self.verify(crypto, &decision) {
                break;
            }

            let signer = |seat: &Admitted| {
                let origin = self.lineage.origin(seat.identity());
                if shared.contains(&origin) { origin } else { seat.identity() }
            };
            let seats = decision.approvals.iter().map(|(seat, _)| usize::from(*seat));
            signers.extend(seats.filter_map(|seat| self.seats.get(seat)).map(signer));

            match decision.replacement() {
                Some(replacement) => replaced.extend(self.replaced_seat(replacement).map(signer)),
                None => only_replaces = false,
            }
            self.apply(decision);
        }

        // Anybody can copy a replacement onto any branch, so it counts as the replaced seat's
        // signature only if the branch has nothing else.
        if only_replaces {
            signers.append(&mut replaced);
        }
        signers
    }

    /// Whether the inviter's bloc stays a minority with one more seat. Seats that were given up
    /// count too, or a bloc could replace its members without end.
    fn bloc_has_room(&self, inviter: &NodeId) -> bool {
        let bloc = self.bloc_of(inviter);
        let given = self.blocs.values().filter(|other| Some(*other) == bloc).count();
        given.saturating_add(1).saturating_mul(2) <= self.seats.len()
    }

    /// Whether a guest that is promoted now counts as independent of its inviter (G7). The first
    /// two voters do. So does a guest of the founder if the founder's bloc is full, because only
    /// the other operators' votes can give it a seat then. Without this rule, every later voter
    /// could be in one of the first two blocs.
    fn starts_bloc(&self, guest: &Admission) -> bool {
        let is_invited_by_founder = self.lineage.origin(guest.inviter) == self.charter.founder;
        self.seats.len() <= 1 || (is_invited_by_founder && !self.bloc_has_room(&guest.inviter))
    }

    /// G7: whether a voter approves this guest's promotion without an operator's vote. A sole voter
    /// is a majority already, and the second seat can only end that.
    pub(crate) fn promotes_by_default(&self, guest: &Admission) -> bool {
        self.seats.len() == 1 || (self.bloc_has_room(&guest.inviter) && !self.is_returning(guest))
    }

    /// Whether the guest's node or identity has had a seat.
    pub(crate) fn is_returning(&self, guest: &Admission) -> bool {
        let mut seated = self.decisions.iter().filter_map(Decision::admission);
        seated.any(|admission| admission.profile.overlaps(&guest.profile))
    }
}
