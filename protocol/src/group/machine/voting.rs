//! Chooses the motions that a voter signs, and the time to sign them (G5, G7, G28).
//!
//! A motion approves one change on top of the chain's last decision, the *head*, so each decision
//! voids all other motions. If a voter signed every approved promotion on every head, the work to
//! form a group would be cubic in its size. Promotions therefore wait in a queue.

use super::Group;
use crate::group::council::{Admitted, is_majority};
use crate::group::limits::{
    MOTIONS_PER_VOTER, PROMOTION_WAIT_MS, PROMOTION_WAITS, PROMOTIONS_PER_HEAD, VOTE_CHANGES,
};
use crate::group::motions::vote_change;
use crate::group::records::{Change, Motion, Record};
use debal_crypto::Digest;
use debal_types::Now;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

/// How long this voter's queued promotions have waited for a decision on one head.
pub(super) struct PromotionTimer {
    head: Digest,
    /// The number of waits of `PROMOTION_WAIT_MS` that have ended without a decision.
    waits: u8,
    pub(super) due_at: Option<u64>,
}

impl PromotionTimer {
    pub(super) const fn new(head: Digest) -> Self {
        Self { head, waits: 0, due_at: None }
    }

    /// Returns whether a wait has ended.
    pub(super) fn tick(&mut self, now: Now) -> bool {
        let has_ended = self.due_at.take_if(|due_at| *due_at <= now.tick_ms).is_some();
        self.waits = self.waits.saturating_add(has_ended.into());
        has_ended
    }

    /// Resets the timer if the chain has a new head.
    pub(super) fn follow(&mut self, head: Digest) {
        if head != self.head {
            *self = Self::new(head);
        }
    }

    pub(super) fn skip_first_wait(&mut self) {
        self.waits = self.waits.max(1);
    }

    fn start(&mut self, now: Now) {
        if self.waits < PROMOTION_WAITS {
            self.due_at.get_or_insert(now.tick_ms.saturating_add(PROMOTION_WAIT_MS));
        }
    }

    /// The number of promotions that we may sign on this head. `seats` is the number of voters, and
    /// `signers` the number of those that have signed any promotion.
    fn allowance(&self, seats: usize, signers: usize) -> usize {
        if self.waits == 0 {
            return 1;
        }
        let share = PROMOTIONS_PER_HEAD.checked_div(seats).unwrap_or(0).max(1);

        // The allowance doubles with each wait only if a majority has signed something. A voter
        // that approves any guest signs at least one promotion, so with fewer signers no further
        // motion could lead to a decision.
        if is_majority(signers, seats) {
            share.max(2usize.saturating_pow(self.waits.into()))
        } else {
            share
        }
    }
}

impl Group {
    /// Signs this voter's motions, and applies those with a majority.
    pub(super) fn advance_motions(&mut self, now: Now) {
        // Both branches set `motions_changed` again, so this runs until nothing is left to do.
        // Motions are signed one at a time, because each may complete a decision that voids the
        // next.
        while std::mem::take(&mut self.motions_changed) {
            if let Some(decision) = self.motions.decision(&self.roster) {
                Arc::make_mut(&mut self.roster).decide(decision);
                self.roster_changed(now);
            } else if let Some(change) = self.next_motion(now) {
                let motion = Motion::new(&self.crypto, self.roster.council.head(), change);
                self.announce(Record::Motion(motion), now);
            }
        }
    }

    /// Whether the operator has voted for `change`, and the motion is not yet signed.
    pub(super) fn is_queued(&self, change: Change) -> bool {
        self.wishes.contains(&change) && self.is_voter() && !self.has_signed(change)
    }

    fn own_motions(&self) -> impl Iterator<Item = &Motion> {
        self.motions.of(&self.profile.identity, self.roster.council.head())
    }

    fn has_signed(&self, change: Change) -> bool {
        self.own_motions().any(|motion| motion.change == change)
    }

    /// The next change to sign, if any. Removals and replacements come first, then withdrawn or
    /// renewed votes, and then the queued promotions.
    fn next_motion(&mut self, now: Now) -> Option<Change> {
        if !self.is_voter() || self.own_motions().count() >= MOTIONS_PER_VOTER {
            return None;
        }

        let members = self.roster.members();
        let is_member = |id: &Digest| members.iter().any(|member| member.admitted.id == *id);
        let is_open_removal = |wish: &Change| matches!(wish, Change::Remove(id) if is_member(id));
        let default = self.default_change();

        let removals =
            self.wishes.iter().copied().chain(self.list.removals()).filter(is_open_removal);
        let urgent = removals
            .chain(default.filter(|change| !change.is_promotion()))
            .chain(self.approved_replacements(now))
            .find(|change| !self.has_signed(*change));
        urgent.or_else(|| self.next_vote_change()).or_else(|| self.next_promotion(default, now))
    }

    /// The motion that withdraws a vote which we no longer cast, or renews one that we cast again
    /// (G42).
    fn next_vote_change(&self) -> Option<Change> {
        let me = &self.profile.identity;
        let mut profiles = self.roster.members().iter().map(|member| member.admitted.id);
        profiles.find_map(|profile| {
            if !self.has_signed(Change::Remove(profile)) {
                return None;
            }

            let changes = self.motions.vote_changes(me, self.roster.council.head(), profile);
            let is_cast = changes.is_multiple_of(2);
            let is_due = is_cast != self.votes_against(profile);
            (is_due && changes < VOTE_CHANGES)
                .then(|| vote_change(me, profile, changes.saturating_add(1)))
        })
    }

    /// The first promotion of the queue, if we may sign it now. If it must wait, this starts the
    /// timer.
    fn next_promotion(&mut self, default: Option<Change>, now: Now) -> Option<Change> {
        let council = &self.roster.council;
        let approved: BTreeSet<_> = self.wishes.iter().copied().chain(default).collect();
        let tally = self.motions.promotion_tally(council);

        let mut queue = self.guests_by_seniority();
        queue.retain(|guest| {
            approved.contains(&guest.promotion())
                && !self.list.is_deleted(guest.admission.profile.node)
                && !self.has_signed(guest.promotion())
        });
        queue.sort_by_key(|guest| Reverse(tally.votes(guest.promotion())));
        let change = queue.into_iter().find(|guest| council.may_promote(guest))?.promotion();

        let signed = self.own_motions().filter(|motion| motion.change.is_promotion()).count();
        let allowance = self.promotion_timer.allowance(council.seats.len(), tally.signers);
        let completes_majority =
            council.has_majority(tally.votes(change).saturating_add(1), change);
        if signed < allowance || completes_majority {
            return Some(change);
        }
        self.promotion_timer.start(now);
        None
    }

    fn guests_by_seniority(&self) -> Vec<&Admitted> {
        let guests = self.roster.members().iter().filter(|member| !member.voter);
        let mut guests: Vec<_> = guests.map(|guest| &guest.admitted).collect();
        guests.sort_by_key(|guest| (guest.admission.admitted_ms, guest.id));
        guests
    }

    /// The change that we approve without our operator's vote: an automatic promotion (G7), or else
    /// the removal of a voter that has left. Voters with the same state choose the same one, so
    /// decisions seldom compete.
    fn default_change(&self) -> Option<Change> {
        let council = &self.roster.council;
        let deserves_seat = |guest: &&Admitted| {
            council.promotes_by_default(&guest.admission)
                && council.may_promote(guest)
                && self.is_online(&guest.identity())
                && !self.votes_against(guest.id)
        };
        if let Some(guest) = self.guests_by_seniority().into_iter().find(deserves_seat) {
            return Some(guest.promotion());
        }

        let vacated = council.seats.iter().find(|seat| self.roster.departure(&seat.id).is_some());
        vacated.map(|seat| Change::Remove(seat.id))
    }
}
