//! The leader's bookkeeping in one epoch: the remaining offers and the time of the next plan
//! (F8, L11).
//!
//! The leader plans in *rounds*. Each round uses the members' summaries, less the cycles of earlier
//! rounds, and begins when those cycles have been reported or count as stuck. After the ordinary
//! rounds, lenders may publish newer balances, called *refreshes*. A *turn* is the series of rounds
//! that is planned from one set of refreshes.

use crate::cycles::lending::Lending;
use crate::cycles::limits::{REDUCED_CREDITS, ROUNDS, START_WITHIN_MS};
use crate::cycles::participation::Participation;
use crate::cycles::plan::{Cycle, CycleId, Plan};
use crate::cycles::refresh::{ALL_ROUNDS, ReceivedRefresh};
use crate::cycles::report::{Outcome, Refusal};
use crate::cycles::summary::{Summary, Tiers};
use debal_types::{Bounded, ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};

/// The number of rounds in which a member may cause a failure before it loses its offers, unless it
/// has been part of a committed cycle (F10).
const MAX_FAILED_ROUNDS: usize = 2;

/// A cycle of one of this epoch's plans.
#[derive(Clone, Debug)]
struct Planned {
    round: u8,
    planned_ms: u64,
    cycle: Cycle,
    /// `None` while the leader waits for the opener's report.
    outcome: Option<Outcome>,
}

/// The rounds of one epoch.
#[derive(Clone, Debug, Default)]
pub struct Leader {
    /// The members' summaries, before any cycle is deducted.
    published: BTreeMap<NodeKey, Summary>,
    cycles: BTreeMap<CycleId, Planned>,
    /// The number of the next round.
    rounds: u8,
    /// The first round of the present turn; 0 during the ordinary rounds.
    first_round: u8,
    /// The first round of the last turn that we may have led before a restart; otherwise 0.
    earlier_first_round: u8,
    turn_began_ms: u64,
    /// The refreshes that have taken the place of the summaries.
    refreshes: BTreeMap<NodeKey, ReceivedRefresh>,
    /// The time of the last plan.
    planned_ms: u64,
    /// Whether the last plan was empty, and nothing has arrived since that could change that.
    exhausted: bool,
    /// Whether loans have arrived since the last round was begun.
    has_new_loans: bool,
    // `replay` derives the remaining fields from the summaries and the outcomes.
    offers: BTreeMap<NodeKey, Summary>,
    stuck: BTreeSet<ChannelId>,
    /// The rounds in which each member has caused a failure.
    failed_rounds: BTreeMap<NodeKey, BTreeSet<u8>>,
    /// The parties of committed cycles.
    served: BTreeSet<NodeKey>,
}

impl Leader {
    /// Creates a leader that skips the round numbers of `earlier_turns` turns, which it may have
    /// used before a restart. Members accept each round number only once.
    pub(crate) fn after_turns(earlier_turns: u8) -> Self {
        Self { earlier_first_round: earlier_turns.saturating_mul(ROUNDS), ..Self::default() }
    }

    /// Creates the stand-in of a leader that has left after `earlier_turns` turns (G43). It plans
    /// only from refreshes, because planning from the summaries again would reuse bids and budgets
    /// that may be spent.
    pub(crate) fn standing_in(earlier_turns: u8) -> Self {
        let first_round = earlier_turns.max(1).saturating_mul(ROUNDS);
        Self { first_round, rounds: first_round.saturating_add(ROUNDS), ..Self::default() }
    }

    /// Stores a member's summary. After the first plan, a stored summary is not replaced: a newer
    /// one may already show a cycle, which would then be deducted twice.
    pub fn add(&mut self, member: NodeKey, summary: Summary) {
        let is_new = self.rounds == 0 || !self.published.contains_key(&member);
        if is_new && !self.is_refreshing() {
            self.published.insert(member, summary.clone());
            self.offers.insert(member, summary);
            self.exhausted = false;
        }
    }

    /// The summaries, less the amounts used in earlier rounds.
    pub const fn offers(&self) -> &BTreeMap<NodeKey, Summary> {
        &self.offers
    }

    /// A member's published loans, after the cycles of earlier rounds.
    pub(crate) fn remaining_loans(&self, member: NodeKey, mut lending: Lending) -> Lending {
        let Some(summary) = self.published.get(&member) else { return lending };
        let mut cycles: Vec<&Planned> = self.cycles.values().collect();
        cycles.retain(|planned| self.is_newer_than_offers(planned, member));
        cycles.sort_by_key(|planned| planned.round);

        for Planned { cycle, outcome, .. } in cycles {
            let Some((into, out)) = cycle.party(member).and_then(|party| cycle.hops_of(party))
            else {
                continue;
            };
            let target = summary.first_parallel(into.channel);
            let source = summary.first_parallel(out.channel);
            match *outcome {
                Some(Outcome::Committed | Outcome::Stuck) => {
                    lending.use_up(cycle, member, summary);
                }
                // The member refused the amount, so payments have moved one of its two balances
                // since the summary. Both loans are capped at half of that amount.
                Some(Outcome::Refused { node, reason: Refusal::Amount }) if node == member => {
                    let half_sat = out.amount_msat / 2_000;
                    lending.change_loan(target, |loan| {
                        loan.receive_sat = loan.receive_sat.min(half_sat);
                    });
                    lending.change_loan(source, |loan| loan.send_sat = loan.send_sat.min(half_sat));
                }
                _ => {}
            }
        }
        lending
    }

    /// Allows another round when new loans arrive. Loans are sent separately from the summary, so
    /// they may arrive after a plan that was empty without them (L1).
    pub(crate) const fn note_new_loans(&mut self) {
        if !self.is_refreshing() {
            self.has_new_loans = true;
            self.exhausted = false;
        }
    }

    /// The first round whose cycles a member's refresh does not show, given the one that it claims.
    pub(crate) fn first_unseen_round(&self, member: NodeKey, claimed_round: u8) -> u8 {
        // A member cannot have seen a round that is not planned yet.
        if claimed_round > 0 {
            return claimed_round.min(self.rounds);
        }

        // After a restart it remembers no round, but its balances show its committed cycles.
        let committed = self.cycles.values().filter(|planned| {
            planned.outcome == Some(Outcome::Committed) && planned.cycle.party(member).is_some()
        });
        committed.map(|planned| planned.round.saturating_add(1)).max().unwrap_or(0)
    }

    /// Whether the epoch's ordinary rounds are over, and refreshes have replaced the summaries.
    pub(crate) const fn is_refreshing(&self) -> bool {
        self.first_round > 0
    }

    const fn has_rounds_left(&self) -> bool {
        self.rounds < self.first_round.saturating_add(ROUNDS)
    }

    /// Begins a new turn if the last one is old enough. Returns whether a round can be planned from
    /// refreshes now.
    pub(crate) fn make_room_for_refreshes(&mut self, spacing_ms: u64, now_ms: u64) -> bool {
        let has_ordinary_round = !self.is_refreshing() && !self.exhausted && self.has_rounds_left();
        if has_ordinary_round || self.waiting().next().is_some() {
            return false;
        }

        let is_spaced = now_ms.saturating_sub(self.turn_began_ms) >= spacing_ms;
        let first_round = self.first_round.max(self.earlier_first_round).saturating_add(ROUNDS);
        if (is_spaced || !self.is_refreshing()) && first_round < ALL_ROUNDS {
            self.first_round = first_round;
            self.rounds = first_round;
            self.turn_began_ms = now_ms;
        }
        self.has_rounds_left()
    }

    /// Replaces the summaries, after [`Self::make_room_for_refreshes`].
    pub(crate) fn take_refreshes(&mut self, refreshes: BTreeMap<NodeKey, ReceivedRefresh>) {
        let summaries =
            refreshes.iter().map(|(member, received)| (*member, received.refresh.summary(None)));
        self.published = summaries.collect();
        self.refreshes = refreshes;
        self.replay();
    }

    /// The loans and the participation of each member that has refreshed.
    pub(crate) fn refreshed_lenders(
        &self,
    ) -> impl Iterator<Item = (NodeKey, &Lending, Option<&Participation>)> {
        self.refreshes.iter().map(|(member, ReceivedRefresh { refresh, .. })| {
            (*member, refresh.lending(), refresh.participation())
        })
    }

    /// Whether a cycle's outcome still applies to a member's summary or refresh (L15).
    ///
    /// A refresh names the first round that its balances do not show, but a member that has missed
    /// a plan names too early a round. So a failure, which moved no funds, stops applying as soon
    /// as any refresh arrives after its plan.
    fn is_newer_than_offers(&self, planned: &Planned, member: NodeKey) -> bool {
        let Some(received) = self.refreshes.get(&member) else { return true };
        let may_be_unseen = match planned.outcome {
            None | Some(Outcome::Committed) => true,
            Some(Outcome::Stuck) => !self.has_opener_resumed(planned),
            Some(Outcome::Refused { .. } | Outcome::RolledBack { .. }) => false,
        };

        planned.round >= received.refresh.next_round
            && (may_be_unseen || received.arrived_ms <= planned.planned_ms)
    }

    /// Whether a cycle's opener has offered a loan on the first hop since the plan. It offers none
    /// while the cycle is open, so this stands in for a report that a restart has lost.
    fn has_opener_resumed(&self, Planned { cycle, planned_ms, .. }: &Planned) -> bool {
        let received = cycle.opener().and_then(|opener| self.refreshes.get(&opener.node));
        let Some((received, first_hop)) = received.zip(cycle.hops.first()) else { return false };

        let channel = received.refresh.summary.first_parallel(first_hop.channel);
        received.arrived_ms > *planned_ms
            && received.refresh.lending.loans().iter().any(|loan| loan.channel == channel)
    }

    /// The channels that free cycles have refilled in this epoch, each with the member that
    /// received the balance.
    pub(crate) fn refilled(&self) -> BTreeSet<(NodeKey, ChannelId)> {
        let committed = self.cycles.values().filter(|planned| {
            planned.outcome == Some(Outcome::Committed) && planned.cycle.is_free()
        });
        committed.flat_map(|planned| planned.cycle.targets()).collect()
    }

    /// The members that have failed their own hop as forwarders in this epoch.
    pub(crate) fn failed_forwarders(&self) -> BTreeSet<NodeKey> {
        let cycles = self.cycles.values();
        let failed = cycles.filter_map(|planned| planned.cycle.failed_party(planned.outcome?));
        failed.filter(|party| party.hop > 0).map(|party| party.node).collect()
    }

    /// The channels of cycles that are stuck.
    pub(crate) const fn stuck_channels(&self) -> &BTreeSet<ChannelId> {
        &self.stuck
    }

    /// The round to plan now, if any. Cycles without a report by now count as stuck.
    pub fn next_round(&mut self, now_ms: u64) -> Option<u8> {
        if now_ms.saturating_sub(self.planned_ms) >= START_WITHIN_MS {
            let silent: Vec<CycleId> = self.waiting().collect();
            silent.into_iter().for_each(|id| self.ended(id, Outcome::Stuck));
        }

        let is_due = self.waiting().next().is_none() && !self.exhausted && self.has_rounds_left();
        self.has_new_loans &= !is_due;
        is_due.then_some(self.rounds)
    }

    /// The cycles whose opener has not reported yet.
    fn waiting(&self) -> impl Iterator<Item = CycleId> {
        self.cycles.iter().filter(|(_, planned)| planned.outcome.is_none()).map(|(id, _)| *id)
    }

    /// Notes a plan that was published.
    pub fn planned(&mut self, plan: &Plan, now_ms: u64) {
        for (id, cycle) in plan.identified() {
            let cycle = cycle.clone();
            let planned = Planned { round: plan.round, planned_ms: now_ms, cycle, outcome: None };
            self.cycles.insert(id, planned);
        }

        self.rounds = self.rounds.saturating_add(1);
        self.planned_ms = now_ms;
        self.exhausted = plan.cycles.is_empty() && !self.has_new_loans;
    }

    /// Notes an opener's report. Only that of a stuck cycle can be replaced by a later one.
    pub fn ended(&mut self, id: CycleId, outcome: Outcome) {
        let Some(planned) = self.cycles.get_mut(&id) else { return };
        match planned.outcome {
            None => {
                planned.outcome = Some(outcome);
                let planned = planned.clone();
                self.apply(&planned);
            }
            Some(Outcome::Stuck) if outcome != Outcome::Stuck => {
                planned.outcome = Some(outcome);
                self.replay();
            }
            Some(_) => {}
        }
    }

    /// Notes a forwarder's own refusal. That replaces the opener's report, which may have come
    /// first (F10).
    pub(crate) fn declined(&mut self, id: CycleId, forwarder: NodeKey) {
        let outcome = Outcome::Refused { node: forwarder, reason: Refusal::Credit };
        let Some(planned) = self.cycles.get_mut(&id) else { return };
        if planned.outcome.is_none_or(|reported| reported == outcome) {
            return self.ended(id, outcome);
        }
        planned.outcome = Some(outcome);
        self.replay();
    }

    /// Recomputes the offers from the summaries and all outcomes.
    fn replay(&mut self) {
        self.exhausted = false;
        self.offers = self.published.clone();
        self.stuck.clear();
        self.failed_rounds.clear();
        self.served.clear();

        let mut cycles: Vec<Planned> = self.cycles.values().cloned().collect();
        cycles.sort_by_key(|planned| planned.round);
        cycles.iter().for_each(|planned| self.apply(planned));
    }

    /// Applies one cycle's outcome to the offers, the stuck channels and the failed rounds.
    fn apply(&mut self, planned: &Planned) {
        let Planned { cycle, outcome: Some(outcome), .. } = planned else { return };
        match *outcome {
            Outcome::Committed => {
                self.use_up(planned);
                self.served.extend(cycle.parties.iter().map(|party| party.node));
            }
            Outcome::Stuck => {
                self.use_up(planned);
                if !self.has_opener_resumed(planned) {
                    self.stuck.extend(cycle.hops.iter().map(|hop| hop.channel));
                }
            }
            Outcome::Refused { node, .. } if !self.is_newer_than_offers(planned, node) => {}
            Outcome::Refused { node, reason } => {
                self.refused(cycle, node, reason);
                if let Some(party) = cycle.party(node) {
                    self.note_failed_round(party.node, planned);
                }
                if let Some(opener) = cycle.opener().filter(|_| reason == Refusal::Credit) {
                    self.note_failed_round(opener.node, planned);
                }
            }
            // The estimator learns from the failure, so the offers stay as they are.
            Outcome::RolledBack { .. } => {
                if let Some(party) = cycle.failed_party(*outcome) {
                    self.note_failed_round(party.node, planned);
                }
            }
        }
    }

    /// Counts a failure against a member, and removes its offers after [`MAX_FAILED_ROUNDS`] (F10).
    fn note_failed_round(&mut self, member: NodeKey, planned: &Planned) {
        if !self.is_newer_than_offers(planned, member) {
            return;
        }
        let rounds = self.failed_rounds.entry(member).or_default();
        rounds.insert(planned.round);
        if rounds.len() >= MAX_FAILED_ROUNDS && !self.served.contains(&member) {
            self.offers.remove(&member);
        }
    }

    /// Deducts a cycle from its parties' offers and from its opener's credit.
    fn use_up(&mut self, planned: &Planned) {
        let cycle = &planned.cycle;
        for party in &cycle.parties {
            let Some(summary) = self.offers.get_mut(&party.node) else { continue };
            let Some((into, out)) = cycle.hops_of(party) else { continue };
            summary.change_offer(into.channel, |offer| offer.receive.take(into.amount_msat));
            summary.change_offer(out.channel, |offer| offer.send.take(out.amount_msat));
            let cost_sat = party.share_msat.saturating_sub(party.price_msat).div_ceil(1_000);
            summary.budget_sat = summary.budget_sat.saturating_sub(cost_sat);
        }

        let opener =
            cycle.opener().filter(|opener| self.is_newer_than_offers(planned, opener.node));
        let opener = opener.and_then(|opener| self.offers.get_mut(&opener.node));
        let Some(credit) = opener.and_then(|summary| summary.credit.as_mut()) else { return };

        // `reduced` lists the members that have less credit left than `per_member_sat`.
        let mut reduced: BTreeMap<NodeKey, u64> = credit.reduced.iter().copied().collect();
        for party in cycle.forwarders() {
            let rebate_sat = cycle.rebate_msat(party).div_ceil(1_000);
            let left_sat = reduced.entry(party.node).or_insert(credit.per_member_sat);
            *left_sat = left_sat.saturating_sub(rebate_sat);
            credit.total_sat = credit.total_sat.saturating_sub(rebate_sat);
        }

        let mut reduced: Vec<_> = reduced.into_iter().collect();
        reduced.sort_by_key(|(_, sat)| *sat);
        // The list has room only for the members with the least credit. All others get the lowest
        // credit among those left out.
        if let Some((_, sat)) = reduced.get(REDUCED_CREDITS) {
            credit.per_member_sat = *sat;
        }
        credit.reduced = Bounded::first_of(reduced);
    }

    /// Removes enough of a member's offer to make the same refusal unlikely.
    fn refused(&mut self, cycle: &Cycle, node: NodeKey, reason: Refusal) {
        let Some((into, out)) = cycle.party(node).and_then(|party| cycle.hops_of(party)) else {
            return;
        };
        let Some(summary) = self.offers.get_mut(&node) else { return };
        match reason {
            Refusal::DuplicateAmount | Refusal::CycleLimit => {}
            Refusal::Budget => summary.budget_sat = 0,
            Refusal::Silent | Refusal::Unavailable => _ = self.offers.remove(&node),
            // A cycle's amount must end in the forwarder's random tag, which it loses in a restart.
            // Its offers are unusable then, unless a refresh has brought the new tag.
            Refusal::Route if cycle.opener().is_some_and(|opener| opener.node != node) => {
                let has_new_tag = self.refreshes.contains_key(&node)
                    && summary.tag().is_some_and(|tag| !tag.matches(out.amount_msat));
                if !has_new_tag {
                    self.offers.remove(&node);
                }
            }
            // Without credit, the opener opens no further cycle.
            Refusal::Credit | Refusal::Route | Refusal::StuckPayment => {
                let opener = cycle.opener().and_then(|opener| self.offers.get_mut(&opener.node));
                if let Some(summary) = opener {
                    summary.credit = None;
                }
            }
            Refusal::Amount | Refusal::Price | Refusal::Expiry | Refusal::Malformed => {
                let halve = |tiers: &Tiers, msat: u64| tiers.limited(msat / 2_000);
                summary.change_offer(into.channel, |offer| {
                    offer.receive = halve(&offer.receive, into.amount_msat);
                });
                summary.change_offer(out.channel, |offer| {
                    offer.send = halve(&offer.send, out.amount_msat)
                });
            }
        }
    }
}
