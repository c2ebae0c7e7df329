//! The loans that a member has published, and its check of a cycle against them (L1, L2, L5).
//!
//! A *loan* lets cycles among trusted members move the balance with one peer free of charge, within
//! a band around its target. Loans are made once in an epoch, and renewed by a refresh. A cycle is
//! checked against what remains of a loan after earlier cycles and at the current balance.

use super::Member;
use crate::cycles::demand::{ForwardCount, ForwardCounts, RoughCount};
use crate::cycles::lending::{Lending, LendingLimits, Loan, REQUEST_EPOCHS};
use crate::cycles::mutant::{Mutant, planted};
use crate::cycles::node::ChannelState;
use crate::cycles::offers::Offer;
use crate::cycles::plan::{Cycle, CycleId};
use crate::cycles::report::Refusal;
use crate::cycles::state::Attempt;
use debal_types::{Bounded, NodeKey};
use std::collections::{BTreeMap, BTreeSet};

/// The change of a balance that justifies a refresh, in percent of the capacity.
const REFRESH_PERCENT: u64 = 5;

/// The loans of one epoch.
#[derive(Clone, Debug)]
pub(super) struct Loans {
    epoch: u64,
    made_ms: u64,
    limits: LendingLimits,
    by_peer: BTreeMap<NodeKey, Loan>,
    /// The cycles that were open already. The published amounts leave room for them.
    deducted: BTreeSet<CycleId>,
    /// The trusted peers that got no loan because of those cycles.
    withheld: BTreeSet<NodeKey>,
}

/// The amounts that cycles move on the channels with one peer.
#[derive(Default)]
struct Moved {
    received_msat: u64,
    sent_msat: u64,
}

impl Moved {
    fn by<'a>(attempts: impl Iterator<Item = &'a Attempt>, peer: NodeKey) -> Self {
        let mut moved = Self::default();
        for attempt in attempts {
            let [from, to] = attempt.peers;
            let [received_msat, sent_msat] = attempt.amounts_msat;
            if from == peer {
                moved.received_msat = moved.received_msat.saturating_add(received_msat);
            }
            if to == peer {
                moved.sent_msat = moved.sent_msat.saturating_add(sent_msat);
            }
        }
        moved
    }
}

impl Member {
    /// Makes the loans of an epoch from the last reading of the node, and returns the extension to
    /// publish. Call [`Self::set_offers`] first, because that clears the loans.
    pub fn lend(&mut self, epoch: u64, limits: LendingLimits, now_ms: u64) -> Lending {
        self.update_corrections(&limits.requests, now_ms);
        self.make_loans(epoch, limits, now_ms)
    }

    pub(super) fn make_loans(&mut self, epoch: u64, limits: LendingLimits, now_ms: u64) -> Lending {
        if limits.has_request {
            self.group.request_epoch = Some(epoch);
        }
        let age = self.group.request_epoch.and_then(|requested| epoch.checked_sub(requested));
        let has_request =
            !self.group.corrections.is_empty() || age.is_some_and(|epochs| epochs < REQUEST_EPOCHS);

        let by_peer: BTreeMap<NodeKey, Loan> = (limits.bands.keys())
            .filter_map(|peer| Some((*peer, self.new_loan(epoch, *peer, &limits)?)))
            .collect();

        let lending = Lending::new(epoch, has_request, &limits.trusted, by_peer.values().copied());
        let deducted = self.in_flight().map(|attempt| attempt.id).collect();
        let partners = limits.bands.keys().copied().filter(|peer| limits.trusted.contains(peer));
        let withheld = partners.filter(|peer| self.has_unsettled_cycle(epoch, *peer)).collect();
        self.group.loans =
            Some(Loans { epoch, made_ms: now_ms, limits, by_peer, deducted, withheld });
        lending
    }

    /// The counts of forwards to publish with the loans of [`Self::lend`]. Gossip reaches all of
    /// `roster`, so there are none unless the operator trusts every member (L13). Those of the
    /// `withheld` peers are left out. Even an empty list is published, because it tells our peers
    /// that we agree to share counts.
    pub(crate) fn forward_counts(
        &self,
        epoch: u64,
        roster: &BTreeSet<NodeKey>,
        withheld: &BTreeSet<NodeKey>,
    ) -> Option<ForwardCounts> {
        let loans = self.group.loans.as_ref().filter(|loans| loans.epoch == epoch)?;
        if roster.difference(&loans.limits.trusted).any(|member| *member != self.me) {
            return None;
        }

        let counts = Bounded::first_of(roster.difference(withheld).filter_map(|peer| {
            let count = RoughCount::new(*loans.limits.forward_counts.get(peer)?);
            Some(ForwardCount { channel: loans.by_peer.get(peer)?.channel, count })
        }));
        let has_counts = roster.iter().any(|peer| loans.limits.forward_counts.contains_key(peer));
        has_counts.then_some(ForwardCounts { epoch, counts })
    }

    /// Call this instead of [`Self::lend`] in an epoch without loans. If a need is offered again
    /// later, its wait starts again.
    pub(crate) fn stop_lending(&mut self) {
        self.group.corrections.clear();
    }

    /// Whether this epoch's loans name any trusted member.
    pub(super) fn has_partners(&self) -> bool {
        self.group.loans.as_ref().is_some_and(|loans| !loans.limits.trusted.is_empty())
    }

    /// Whether the manager's newer `offers` and `limits` have a goal, trust or request that the
    /// published loans lack (L10).
    pub(super) fn has_outdated_loans(
        &self,
        epoch: u64,
        offers: &BTreeMap<NodeKey, Offer>,
        made_ms: u64,
        limits: &LendingLimits,
    ) -> bool {
        let Some(loans) = self.group.loans.as_ref().filter(|loans| loans.epoch == epoch) else {
            return true;
        };
        // Payments can drain a channel again in the epoch in which cycles have refilled it.
        let has_moved = |peer: NodeKey| {
            let Some((loan, offer)) = loans.by_peer.get(&peer).zip(offers.get(&peer)) else {
                return false;
            };
            let earlier =
                self.commits().filter(|(at_ms, _)| (loans.made_ms..=made_ms).contains(at_ms));
            let cycled = Moved::by(earlier.map(|(_, attempt)| attempt), peer);
            let mut expected = *loan;
            expected.received(cycled.received_msat);
            expected.sent(cycled.sent_msat);
            made_ms > loans.made_ms
                && offer.local_sat.abs_diff(expected.local_sat) >= self.refresh_sat(peer)
        };

        let mut requested = limits.requests.keys().filter(|peer| limits.trusted.contains(peer));
        limits.trusted != loans.limits.trusted
            || requested.any(|peer| !loans.limits.requests.contains_key(peer) || has_moved(*peer))
    }

    /// Whether cycles have used the loans to serve a request, but have left the balance far from
    /// that request's target.
    pub(super) fn has_unfinished_correction(&self) -> bool {
        let Some(loans) = &self.group.loans else { return false };
        self.correction_targets_sat().any(|(peer, target_sat)| {
            let cycled = Moved::by(self.committed_since(loans.made_ms), peer);
            let cycled_sat = cycled.received_msat.abs_diff(cycled.sent_msat) / 1_000;
            let Some(mut loan) = loans.by_peer.get(&peer).copied() else { return false };
            loan.received(cycled.received_msat);
            loan.sent(cycled.sent_msat);

            loans.limits.trusted.contains(&peer)
                && cycled_sat >= self.point_sat(peer)
                && loan.local_sat.abs_diff(target_sat) >= self.refresh_sat(peer)
        })
    }

    /// Whether a loan was withheld because of cycles that have ended since. We must then refresh,
    /// because the loan may be needed by another member, which cannot know why the plan has left
    /// its request out.
    pub(super) fn can_make_withheld_loan(&self) -> bool {
        let Some(loans) = &self.group.loans else { return false };
        loans.withheld.iter().any(|peer| !self.has_unsettled_cycle(loans.epoch, *peer))
            && !planted(Mutant::ForgetWithheldLoans)
    }

    fn refresh_sat(&self, peer: NodeKey) -> u64 {
        self.point_sat(peer).saturating_mul(REFRESH_PERCENT)
    }

    /// Sets the leader whose plans are handled next.
    pub const fn set_leader(&mut self, leader: Option<NodeKey>) {
        self.group.leader = leader;
    }

    /// Whether a recent cycle with a peer is open. No loan is made then: the balance may not show
    /// the cycle yet, and the leader could plan the same transfer again.
    fn has_unsettled_cycle(&self, epoch: u64, peer: NodeKey) -> bool {
        self.in_flight().any(|attempt| {
            let is_recent = if self.is_of_other_group(attempt.id) {
                self.latest_ms < attempt.deadline_ms()
            } else {
                attempt.epoch.saturating_add(1) >= epoch
            };
            is_recent && attempt.peers.contains(&peer)
        })
    }

    fn new_loan(&self, epoch: u64, peer: NodeKey, limits: &LendingLimits) -> Option<Loan> {
        if self.has_unsettled_cycle(epoch, peer) {
            return None;
        }

        let channel = self.group.offers.published_id(*self.available(peer).channels.first()?);
        let capacity_sat = self.sum_with(peer, |channel| channel.capacity_sat);
        let local_sat = self.sum_with(peer, |channel| channel.local_sat);
        let loan = Loan::new(channel, capacity_sat, local_sat, *limits.bands.get(&peer)?);
        Some(self.unreserved(loan, peer, limits))
    }

    /// The sum of an amount over all channels with a peer.
    pub(super) fn sum_with(&self, peer: NodeKey, amount: fn(&ChannelState) -> u64) -> u64 {
        let channels = self.node.channels.iter().filter(|channel| channel.peer == peer);
        channels.map(amount).fold(0, u64::saturating_add)
    }

    /// The open cycles of all groups, since they lock the same channels (M2).
    fn locking_cycles(&self) -> impl Iterator<Item = &Attempt> {
        self.in_flight().filter(|attempt| {
            !planted(Mutant::ExposurePerGroup) || !self.is_of_other_group(attempt.id)
        })
    }

    /// Limits a loan to the exposure, which is the most that open cycles may lock with one peer,
    /// and deducts the open cycles. Nothing is received while the peer's channels are being
    /// refilled by other means.
    fn unreserved(&self, mut loan: Loan, peer: NodeKey, limits: &LendingLimits) -> Loan {
        let exposure_sat = limits.exposure_sat.unwrap_or(u64::MAX);
        let free =
            |sat: u64, open_msat: u64| sat.min(exposure_sat).saturating_sub(open_msat / 1_000);

        let open = Moved::by(self.locking_cycles(), peer);
        loan.send_sat = free(loan.send_sat, open.sent_msat);
        loan.receive_sat = free(loan.receive_sat, open.received_msat);
        if self.conditions.busy.contains(&peer) {
            loan.receive_sat = 0;
        }
        loan
    }

    /// The rest of a published loan, as far as the current balance allows.
    fn remaining_loan(&self, peer: NodeKey) -> Option<Loan> {
        let loans = self.group.loans.as_ref()?;
        let band = loans.limits.bands.get(&peer)?;
        let mut loan = *loans.by_peer.get(&peer)?;

        // After a splice has begun, the band no longer keeps the loan within either balance.
        let is_spliced = loan.capacity_sat != self.sum_with(peer, |channel| channel.capacity_sat);
        if is_spliced || self.available(peer).channels.is_empty() {
            return None;
        }

        let attempts = self.committed_since(loans.made_ms).chain(self.locking_cycles());
        let used =
            Moved::by(attempts.filter(|attempt| !loans.deducted.contains(&attempt.id)), peer);
        loan.sent(used.sent_msat);
        loan.received(used.received_msat);

        let local_sat = self.sum_with(peer, |channel| channel.local_sat);
        // The current balance must also stay within the band.
        let mut room = loan;
        room.send_sat = local_sat.saturating_sub(band.floor_sat);
        room.receive_sat = band.ceiling_sat.saturating_sub(local_sat);
        let room = self.unreserved(room, peer, &loans.limits);

        loan.send_sat = loan.send_sat.min(room.send_sat);
        loan.receive_sat = loan.receive_sat.min(room.receive_sat);
        Some(loan)
    }

    /// Whether a cycle may use our loans. The leader must be trusted too, because it can put any
    /// node on the route without naming it as a party.
    pub(super) fn lends_to(&self, cycle: &Cycle, epoch: u64) -> bool {
        let Some(loans) = &self.group.loans else { return false };
        let is_trusted = |node: NodeKey| node == self.me || loans.limits.trusted.contains(&node);
        loans.epoch == epoch
            && self.group.leader.is_some_and(is_trusted)
            && cycle.parties.iter().all(|party| is_trusted(party.node))
    }

    /// Checks that a cycle fits the rest of both loans, and that our share is within our ordinary
    /// bid (L5).
    pub(super) fn check_loans(&self, attempt: &Attempt) -> Result<(), Refusal> {
        let [from, to] = attempt.peers;
        let [received_msat, sent_msat] = attempt.amounts_msat;
        let target = self.remaining_loan(from).ok_or(Refusal::Amount)?;
        let source = self.remaining_loan(to).ok_or(Refusal::Amount)?;
        if received_msat.div_ceil(1_000) > target.receive_sat
            || sent_msat.div_ceil(1_000) > source.send_sat
        {
            return Err(Refusal::Amount);
        }

        let bids = self.available(from).receive;
        let covered_msat = received_msat.min(bids.total_sat().saturating_mul(1_000));
        if attempt.party.share_msat > bids.price_msat(covered_msat).unwrap_or(0) {
            return Err(Refusal::Price);
        }
        Ok(())
    }
}
