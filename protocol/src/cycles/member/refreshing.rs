//! Decides whether a member has a reason to refresh its loans, and builds the refresh (L9, L10).
//!
//! A *refresh* publishes the member's current balances and loans within an epoch, so that the
//! leader can plan again before the next one.

use super::Member;
use crate::cycles::lending::LendingLimits;
use crate::cycles::limits::START_WITHIN_MS;
use crate::cycles::offers::{Offer, Offers};
use crate::cycles::refresh::{Lender, Refresh, RefreshCause};
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};

impl Member {
    /// Ends the offers and the loans. The tag, which is the random last digits that our cycles'
    /// amounts must have, is kept so that a refresh needs no new one.
    pub fn withdraw_offers(&mut self) {
        self.group.offers = Offers { tag: self.group.offers.tag, ..Offers::default() };
        self.group.loans = None;
    }

    /// The members to which this agent has no connection of its own.
    pub(crate) const fn disconnected(&self) -> &BTreeSet<NodeKey> {
        &self.conditions.disconnected
    }

    /// Our state as a lender under the liquidity manager's newest `offers` and `limits`, which it
    /// made at `made_ms`. `None` without a trusted member, or while a cycle is changing the
    /// balances.
    pub fn lender(
        &self,
        epoch: u64,
        offers: &BTreeMap<NodeKey, Offer>,
        made_ms: u64,
        limits: &LendingLimits,
        now_ms: u64,
    ) -> Option<Lender> {
        let is_busy = self.in_flight().any(|attempt| {
            let moves_loan = attempt.peers.iter().any(|peer| limits.bands.contains_key(peer));
            (moves_loan || !self.is_of_other_group(attempt.id))
                && now_ms.saturating_sub(attempt.started_ms) < START_WITHIN_MS
        });
        if is_busy || self.conditions.paused || limits.trusted.is_empty() {
            return None;
        }

        let cause = if self.has_outdated_loans(epoch, offers, made_ms, limits) {
            Some(RefreshCause::News)
        } else {
            let is_unfinished = self.has_unfinished_correction() || self.can_make_withheld_loan();
            is_unfinished.then_some(RefreshCause::Unfinished)
        };
        Some(Lender { trusted: limits.trusted.clone(), cause })
    }

    /// Makes new loans from the last reading of the node, and returns the extension to publish.
    ///
    /// Only the channels and the limits of `offers` are taken. The ordinary offers in force keep
    /// their remaining amounts, and the tag stays.
    pub fn refresh(
        &mut self,
        epoch: u64,
        mut offers: Offers,
        limits: LendingLimits,
        asks_circle: bool,
        now_ms: u64,
    ) -> Refresh {
        for (peer, offer) in &mut offers.peers {
            let in_force = self.group.offers.peers.remove(peer);
            let in_force = in_force.filter(|in_force| in_force.channels == offer.channels);
            let channels = std::mem::take(&mut offer.channels);
            *offer = in_force.unwrap_or(Offer { channels, ..Offer::default() });
        }
        self.group.offers =
            Offers { tag: self.group.offers.tag, made_ms: self.group.offers.made_ms, ..offers };

        self.open_corrections(&limits.requests, now_ms);
        let lending = self.make_loans(epoch, limits, now_ms);
        self.group.refreshed_epoch = Some(epoch);

        let last_round = self.planned_in(epoch).map(|planned| planned.round).max();
        let mut refresh = Refresh {
            summary: self.summary(epoch, now_ms / 1_000),
            lending,
            participation: self.participation(epoch),
            next_round: last_round.map_or(0, |round| round.saturating_add(1)),
            asks_circle,
        };
        // This removes the offers and the budget, which a refresh must not renew (L9).
        refresh.summary = refresh.summary(None);
        refresh
    }
}
