//! Collects the voters' signed motions, until a majority of them forms a decision.
//!
//! Decisions on the membership form a chain, whose last one is the *head*. A *motion* is one
//! voter's approval of a change, and is valid only on top of one decision, its *base*.

use crate::group::council::{Admitted, Council, has_approved_by, is_majority};
use crate::group::crypto::{Purpose, digest};
use crate::group::limits::{DECISIONS, MOTIONS_PER_VOTER, VOTE_CHANGES};
use crate::group::records::{Change, Decision, Evidence, Motion};
use crate::group::roster::Roster;
use debal_crypto::{Digest, NodeId, Signature};
use debal_types::Bounded;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The newest motions of each member. Those on a base that we do not know yet are kept too, because
/// they can arrive before the approval that completes that decision.
#[derive(Default)]
pub(crate) struct Motions(BTreeMap<NodeId, VecDeque<Motion>>);

/// The voters' motions for promotions on the head of the chain.
#[derive(Default)]
pub(crate) struct PromotionTally {
    votes: BTreeMap<Change, usize>,
    /// Voters that have signed at least one.
    pub(crate) signers: usize,
}

impl PromotionTally {
    pub(crate) fn votes(&self, change: Change) -> usize {
        self.votes.get(&change).copied().unwrap_or(0)
    }
}

/// The motion by which a voter withdraws or renews its vote against `member` for the `number`th
/// time (G42). It is encoded as the removal of a profile that does not exist, so that older
/// releases store and relay it too. No other voter signs the same, so it never becomes a decision.
pub(crate) fn vote_change(voter: &NodeId, member: Digest, number: u8) -> Change {
    Change::Remove(digest(Purpose::Withdrawal, &(voter, member, number)))
}

impl Motions {
    pub(crate) fn of(&self, voter: &NodeId, base: Digest) -> impl Iterator<Item = &Motion> {
        self.0.get(voter).into_iter().flatten().filter(move |motion| motion.base == base)
    }

    pub(crate) fn on(&self, base: Digest) -> impl Iterator<Item = &Motion> {
        self.0.values().flatten().filter(move |motion| motion.base == base)
    }

    pub(crate) fn has(&self, voter: &NodeId, base: Digest, change: Change) -> bool {
        self.of(voter, base).any(|motion| motion.change == change)
    }

    /// How often a voter has withdrawn or renewed its motion to remove `member`. An odd number
    /// means that the motion is withdrawn.
    pub(crate) fn vote_changes(&self, voter: &NodeId, base: Digest, member: Digest) -> u8 {
        let is_signed = |number: &u8| self.has(voter, base, vote_change(voter, member, *number));
        (1..=VOTE_CHANGES).take_while(is_signed).last().unwrap_or(0)
    }

    fn is_withdrawn(&self, motion: &Motion) -> bool {
        let Change::Remove(member) = motion.change else { return false };
        !self.vote_changes(&motion.voter, motion.base, member).is_multiple_of(2)
    }

    pub(crate) fn insert(&mut self, motion: Motion) {
        let kept = self.0.entry(motion.voter).or_default();
        if kept.len() >= MOTIONS_PER_VOTER {
            kept.pop_front();
        }
        kept.push_back(motion);
    }

    /// Drops the motions that a decision or a change of members has invalidated.
    pub(crate) fn prune(&mut self, roster: &Roster) {
        let council = &roster.council;
        let past: BTreeSet<_> = council.decisions.iter().map(|decision| decision.base).collect();
        self.0.retain(|voter, motions| {
            motions.retain(|motion| !past.contains(&motion.base));
            roster.member(voter).is_some() && !motions.is_empty()
        });
    }

    /// The seats that approve `change` now, with their signatures.
    pub(crate) fn approvals(&self, roster: &Roster, change: Change) -> Vec<(u8, Signature)> {
        let head = roster.council.head();
        let replacement = roster.pending_replacement(change).map(|pending| pending.replacement);
        let approval = |(number, seat): (u8, &Admitted)| {
            if has_approved_by(replacement, seat) {
                return None;
            }
            let departure =
                roster.departure(&seat.id).filter(|_| change == Change::Remove(seat.id));
            let motion =
                self.of(&seat.identity(), head).find(|motion| motion.change == change).copied();
            let motion = motion.filter(|motion| !self.is_withdrawn(motion));
            let signature = motion.map(|motion| motion.signature);
            Some((number, signature.or(departure.map(|departure| departure.signature))?))
        };
        (0..=u8::MAX).zip(&roster.council.seats).filter_map(approval).collect()
    }

    pub(crate) fn promotion_tally(&self, council: &Council) -> PromotionTally {
        let mut tally = PromotionTally::default();
        for voter in council.seats.iter().map(Admitted::identity) {
            let changes = self.of(&voter, council.head()).map(|motion| motion.change);
            let mut promotions = changes.filter(|change| change.is_promotion()).peekable();
            tally.signers = tally.signers.saturating_add(promotions.peek().is_some().into());
            for change in promotions {
                let votes = tally.votes.entry(change).or_default();
                *votes = votes.saturating_add(1);
            }
        }
        tally
    }

    /// Builds the decision for a change that has a majority, if there is one.
    pub(crate) fn decision(&self, roster: &Roster) -> Option<Decision> {
        let council = &roster.council;
        let base = (council.decisions.len() < DECISIONS).then(|| council.head())?;

        let mut tally = BTreeMap::<Change, usize>::new();
        for motion in self.on(base) {
            let count = tally.entry(motion.change).or_default();
            *count = count.saturating_add(1);
        }
        // Keep the changes that are at most one motion short of a majority. A member's signed
        // departure, or the replacement of its identity, counts as one more approval.
        tally.retain(|_, count| is_majority(count.saturating_add(1), council.seats.len()));

        tally.into_keys().find_map(|change| {
            let evidence = match change {
                Change::Promote(digest) => {
                    let mut members = roster.members().iter().map(|member| &member.admitted);
                    let guest = members
                        .find(|guest| guest.digest == digest && council.may_promote(guest))?;
                    Evidence::Promotion(guest.admission.clone())
                }
                Change::Remove(member) => council.may_remove(&member).then_some(Evidence::None)?,
                Change::Replace(_) => {
                    let pending = roster.pending_replacement(change)?;
                    Evidence::Replacement {
                        admission: pending.successor.admission.clone(),
                        replacement: pending.replacement.clone(),
                    }
                }
            };
            let approvals = Bounded::first_of(self.approvals(roster, change));
            council.has_majority(approvals.len(), change).then_some(Decision {
                base,
                change,
                evidence,
                approvals,
            })
        })
    }
}
