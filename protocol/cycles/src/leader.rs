//! The leader's bookkeeping in one epoch: the remaining offers and the time of the next plan (F8).

use crate::key::NodeKey;
use crate::limits::{REDUCED_CREDITS, ROUNDS, START_WITHIN_MS};
use crate::plan::{Cycle, CycleId, Plan};
use crate::report::{Outcome, Refusal};
use crate::summary::{Summary, Tiers};
use debal_types::{Bounded, ChannelId};
use std::collections::{BTreeMap, BTreeSet};

/// The rounds of one epoch.
#[derive(Clone, Debug, Default)]
pub struct Leader {
    offers: BTreeMap<NodeKey, Summary>,
    /// Members whose summary was taken, even if they have dropped out since.
    heard: BTreeSet<NodeKey>,
    waiting: BTreeMap<CycleId, Cycle>,
    stuck: BTreeSet<ChannelId>,
    rounds: u8,
    planned_ms: u64,
    exhausted: bool,
}

impl Leader {
    /// Takes a member's summary. Once a plan is out, a newer one could count a cycle twice.
    pub fn add(&mut self, member: NodeKey, summary: Summary) {
        let new = self.heard.insert(member);
        if new || self.rounds == 0 {
            self.offers.insert(member, summary);
            self.exhausted = false;
        }
    }

    /// The summaries, less the amounts used in earlier rounds.
    #[must_use]
    pub const fn offers(&self) -> &BTreeMap<NodeKey, Summary> {
        &self.offers
    }

    /// The channels of cycles that are stuck.
    #[must_use]
    pub const fn stuck_channels(&self) -> &BTreeSet<ChannelId> {
        &self.stuck
    }

    /// The round to plan now, if any. Cycles without a report by now count as stuck.
    pub fn next_round(&mut self, now_ms: u64) -> Option<u8> {
        if now_ms.saturating_sub(self.planned_ms) >= START_WITHIN_MS {
            let silent: Vec<CycleId> = self.waiting.keys().copied().collect();
            silent.into_iter().for_each(|id| self.ended(id, Outcome::Stuck));
        }
        (self.waiting.is_empty() && !self.exhausted && self.rounds < ROUNDS).then_some(self.rounds)
    }

    /// Notes a plan that was published.
    pub fn planned(&mut self, plan: &Plan, now_ms: u64) {
        self.waiting.extend(plan.identified().map(|(id, cycle)| (id, cycle.clone())));
        (self.rounds, self.planned_ms) = (self.rounds.saturating_add(1), now_ms);
        self.exhausted = plan.cycles.is_empty();
    }

    /// Notes an opener's report.
    pub fn ended(&mut self, id: CycleId, outcome: Outcome) {
        let Some(cycle) = self.waiting.remove(&id) else { return };
        match outcome {
            Outcome::Committed => self.use_up(&cycle),
            Outcome::Stuck => {
                self.use_up(&cycle);
                self.stuck.extend(cycle.hops.iter().map(|hop| hop.channel));
            }
            Outcome::Refused { node, reason } => self.refused(&cycle, node, reason),
            // The estimator has learned from it.
            Outcome::RolledBack { .. } => {}
        }
    }

    fn use_up(&mut self, cycle: &Cycle) {
        for party in &cycle.parties {
            let (Some(summary), Some((into, out))) =
                (self.offers.get_mut(&party.node), cycle.hops_of(party))
            else {
                continue;
            };
            summary.change_offer(into.channel, |it| it.receive.take(into.amount_msat));
            summary.change_offer(out.channel, |it| it.send.take(out.amount_msat));
            let cost_sat = party.share_msat.saturating_sub(party.price_msat).div_ceil(1_000);
            summary.budget_sat = summary.budget_sat.saturating_sub(cost_sat);
        }
        let opener = cycle.opener().and_then(|opener| self.offers.get_mut(&opener.node));
        let Some(credit) = opener.and_then(|summary| summary.credit.as_mut()) else { return };
        let mut reduced: BTreeMap<NodeKey, u64> = credit.reduced.iter().copied().collect();
        for party in cycle.forwarders() {
            let rebate_sat = cycle.rebate_msat(party).div_ceil(1_000);
            let left_sat = reduced.entry(party.node).or_insert(credit.per_member_sat);
            *left_sat = left_sat.saturating_sub(rebate_sat);
            credit.total_sat = credit.total_sat.saturating_sub(rebate_sat);
        }
        let mut reduced: Vec<_> = reduced.into_iter().collect();
        reduced.sort_by_key(|(_, sat)| *sat);
        reduced.get(REDUCED_CREDITS).inspect(|(_, sat)| credit.per_member_sat = *sat);
        credit.reduced = Bounded::first_of(reduced);
    }

    /// Leaves out as much of a member's offer as makes the same refusal unlikely.
    fn refused(&mut self, cycle: &Cycle, node: NodeKey, reason: Refusal) {
        let Some((into, out)) = cycle.party(node).and_then(|party| cycle.hops_of(party)) else {
            return;
        };
        let Some(summary) = self.offers.get_mut(&node) else { return };
        match reason {
            Refusal::DuplicateAmount => {}
            Refusal::Budget => summary.budget_sat = 0,
            Refusal::Silent | Refusal::Unavailable => _ = self.offers.remove(&node),
            Refusal::Credit | Refusal::Route => {
                let opener = cycle.opener().and_then(|opener| self.offers.get_mut(&opener.node));
                opener.map(|summary| summary.credit.take());
            }
            Refusal::Amount | Refusal::Price | Refusal::Expiry | Refusal::Malformed => {
                let halve = |tiers: &Tiers, msat: u64| tiers.limited(msat / 2_000);
                summary.change_offer(into.channel, |it| {
                    it.receive = halve(&it.receive, into.amount_msat);
                });
                summary.change_offer(out.channel, |it| it.send = halve(&it.send, out.amount_msat));
            }
        }
    }
}
