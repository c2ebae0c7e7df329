//! The voters, as a chain of majority decisions makes them.

use crate::crypto::Crypto;
use crate::limits::{DECISIONS, MEMBERS};
use crate::records::{Admission, Change, Charter, Decision, Departure, Motion};
use debal_crypto::{Digest, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// An admission with its ids, which are costly to compute.
#[derive(Clone, Debug)]
pub(crate) struct Admitted {
    /// Of the profile.
    pub(crate) id: Digest,
    /// Of the admission.
    pub(crate) digest: Digest,
    /// Whether the profile names this inviter.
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
}

#[derive(Clone)]
pub(crate) struct Council {
    pub(crate) charter: Charter,
    pub(crate) group: Digest,
    pub(crate) decisions: Vec<Decision>,
    /// The id of each decision.
    pub(crate) ids: Vec<Digest>,
    /// Oldest first.
    pub(crate) seats: Vec<Admitted>,
    /// Profiles whose membership was ended, with the chain's length after that decision.
    pub(crate) ended: BTreeMap<Digest, usize>,
    /// For everybody who ever had a seat, the independent voter that it descends from.
    blocs: BTreeMap<NodeId, NodeId>,
}

pub(crate) const fn is_majority(part: usize, whole: usize) -> bool {
    part > whole / 2
}

impl Council {
    pub(crate) fn new(charter: Charter) -> Self {
        let (decisions, ids, seats, ended, blocs) = Default::default();
        Self { group: charter.id(), charter, decisions, ids, seats, ended, blocs }
    }

    pub(crate) fn head(&self) -> Digest {
        self.ids.last().copied().unwrap_or(self.group)
    }

    /// The length of the chain whose head is `base`.
    pub(crate) fn height_of(&self, base: &Digest) -> Option<usize> {
        std::iter::once(&self.group).chain(&self.ids).position(|id| id == base)
    }

    pub(crate) fn seat(&self, identity: &NodeId) -> Option<&Admitted> {
        self.seats.iter().find(|seat| seat.identity() == *identity)
    }

    pub(crate) fn may_promote(&self, guest: &Admitted) -> bool {
        let profile = &guest.admission.profile;
        self.seats.len() < MEMBERS
            && !self.ended.contains_key(&guest.id)
            && !self.seats.iter().any(|seat| seat.admission.profile.overlaps(profile))
    }

    pub(crate) fn may_remove(&self, member: &Digest) -> bool {
        !self.ended.contains_key(member) && self.seats.iter().any(|seat| seat.id != *member)
    }

    /// G5: a decision needs a majority of all seats, whether their holders are online or not.
    pub(crate) fn verify(&self, crypto: &Crypto, decision: &Decision) -> bool {
        let Decision { base, change, admission, approvals } = decision;
        let allowed = match (change, admission) {
            (Change::Promote(digest), Some(admission)) => {
                let guest = Admitted::new(admission.clone());
                guest.digest == *digest
                    && self.may_promote(&guest)
                    && admission.verify(crypto, &self.group)
            }
            (Change::Remove(member), None) => self.may_remove(member),
            _ => false,
        };
        if !allowed || *base != self.head() || self.decisions.len() >= DECISIONS {
            return false;
        }
        if self.decisions.is_empty() {
            let founder = self.charter.founder;
            let is_founder =
                |it: &Admission| it.inviter == founder && it.profile.identity == founder;
            return approvals.is_empty() && admission.as_ref().is_some_and(is_founder);
        }
        is_majority(approvals.len(), self.seats.len())
            && approvals.is_sorted_by(|earlier, later| earlier.0 < later.0)
            && approvals.iter().all(|&(seat, signature)| {
                let Some(seat) = self.seats.get(usize::from(seat)) else { return false };
                let (voter, member) = (seat.identity(), seat.id);
                // G8: a departure is its author's approval, on every base.
                Motion { base: *base, change: *change, voter, signature }.verify(crypto)
                    || (*change == Change::Remove(member)
                        && Departure { member, signature }.verify(crypto, &self.group, &voter))
            })
    }

    /// Appends a decision that has been verified.
    pub(crate) fn apply(&mut self, decision: Decision) {
        self.ids.push(decision.id());
        if let Some(admission) = &decision.admission {
            let identity = admission.profile.identity;
            let inherited =
                self.blocs.get(&admission.inviter).filter(|_| !self.starts_bloc(admission));
            let bloc = inherited.copied().unwrap_or(identity);
            self.blocs.entry(identity).or_insert(bloc);
            self.seats.push(Admitted::new(admission.clone()));
        } else if let Change::Remove(member) = decision.change {
            self.seats.retain(|seat| seat.id != member);
            self.ended.insert(member, self.ids.len());
        }
        self.decisions.push(decision);
    }

    /// Takes a peer's consecutive decisions; returns whether the chain has changed. Our first
    /// `final_height` decisions yield only to a branch that our present voters have signed.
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
        let (had_sole_voter, mut signers) = (other.seats.len() <= 1, BTreeSet::new());
        for decision in branch {
            if !other.verify(crypto, &decision) {
                break;
            }
            let seats = decision.approvals.iter().map(|(seat, _)| usize::from(*seat));
            signers.extend(seats.filter_map(|seat| other.seats.get(seat)).map(Admitted::identity));
            other.apply(decision);
        }
        // G6. Without the condition on the signers, the founder could rewrite the chain from the
        // time when it was the only voter. Half of the seats suffice when two majorities have
        // competed, which a sole voter's decisions never do: it may be one of two seats now.
        let ours = self.seats.iter().filter(|seat| signers.contains(&seat.identity())).count();
        let is_half = !had_sole_voter && ours >= self.seats.len().div_ceil(2);
        // Competing promotions can add seats faster than the branches meet, until the voters whom
        // they share are a minority on both. Removals get no such benefit: a departure approves one
        // on every base, so a single voter could sign it.
        let only_promotes =
            other.decisions.iter().skip(fork).all(|decision| decision.admission.is_some());
        let is_provisional = !had_sole_voter && only_promotes && fork >= final_height;
        let credible = fork == self.ids.len()
            || is_provisional
            || is_half
            || is_majority(ours, self.seats.len());
        let better = (other.ids.len(), self.head()) > (self.ids.len(), other.head());
        if credible && better {
            *self = other;
        }
        credible && better
    }

    /// Whether the inviter's bloc stays a minority with one more seat. Seats that were given up
    /// count too, or a bloc could replace its members without end.
    fn bloc_has_room(&self, inviter: &NodeId) -> bool {
        let bloc = self.blocs.get(inviter);
        let given = self.blocs.values().filter(|other| Some(*other) == bloc).count();
        given.saturating_add(1).saturating_mul(2) <= self.seats.len()
    }

    /// G7: whether a guest that is promoted now counts as independent of its inviter. Everybody
    /// descends from the founder, so its invitees do once the other operators have vouched for
    /// them, which is the only way to a seat for which its bloc has no room.
    fn starts_bloc(&self, guest: &Admission) -> bool {
        self.seats.len() <= 1
            || (guest.inviter == self.charter.founder && !self.bloc_has_room(&guest.inviter))
    }

    /// G7: whether a voter approves this guest's promotion without an operator's vote. A sole voter
    /// is a majority already, and the second seat can only end that.
    pub(crate) fn promotes_by_default(&self, guest: &Admission) -> bool {
        let had_seat = |it: &Admission| it.profile.overlaps(&guest.profile);
        let returning = self.decisions.iter().filter_map(|it| it.admission.as_ref()).any(had_seat);
        self.seats.len() == 1 || (!returning && self.bloc_has_room(&guest.inviter))
    }
}
