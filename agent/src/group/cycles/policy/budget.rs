//! Gives the protocol's `Member` its inputs while the node's budget is locked. Cycles share that
//! budget with the node's own payments.

use super::{CyclePolicy, State};
use crate::clock;
use crate::group::cycles::{DAY_MS, HOUR_MS};
use debal_crypto::Digest;
use debal_liquidity::{Method, Policy, Spending, Spent};
use debal_protocol::cycles::{Conditions, Input, Member, Step};
use debal_rebalance::manager::payback;
use std::collections::BTreeSet;

impl CyclePolicy {
    /// Gives the member an input from the group `source`, or one that concerns the whole node.
    /// The caller must journal the step's records before it executes the effects.
    pub(crate) fn handle(&self, source: Option<Digest>, input: Input) -> Step {
        self.with_budget(|state| {
            if let Input::InvoicePaid(hash) | Input::RebatePaid(hash, _) = input {
                state.rebate_hashes.insert(hash);
            }
            let handle = |member: &mut Member| member.handle(input, clock::unix_ms());
            let step = match source {
                Some(group) => state.member.in_group(group, handle),
                None => handle(&mut state.member),
            };
            state.failed.remember(&step.effects);
            step
        })
    }

    /// Updates the member's conditions, runs `act`, and records in the spending book what the
    /// member has reserved. The approval queue stays locked throughout, so no other rebalancing
    /// method can reserve the same budget.
    pub(crate) fn with_budget<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        let policy = self.approvals.policy();
        let now_ms = clock::unix_ms();
        let mut conditions = Conditions {
            paused: self.approvals.is_paused() || *self.stop.borrow(),
            read_only: self.is_read_only(),
            online: self.groups.online(),
            disconnected: &self.groups.members_where(|_| true)
                - &self.groups.members_where(|member| member.connected),
            has_several_groups: self.groups.membership_count() > 1,
            has_lost_records: self.groups.has_lost_records(),
            ..Conditions::default()
        };

        self.approvals.book(|book| {
            let mut state = self.state();
            // Copies the cost of cycles into the spending book, and returns what is left for them.
            let sync_budget = |book: &mut debal_rebalance::manager::SpendingFile, state: &State| {
                let spent = spent(&state.member, now_ms);
                // If the book cannot be written, the budget is zero.
                book.update(|book| {
                    book.mirror_cycle_fees(spent);
                    payback::mirror_cycles(book, &state.member, &policy, now_ms / 1_000);
                    let is_trusted = |creditor| self.trust.is_trusted_anywhere(creditor);
                    payback::mirror_rebate_fees(book, &state.member, is_trusted, now_ms / 1_000);
                    allowance(book, &policy, now_ms / 1_000)
                })
                .unwrap_or_default()
            };

            let Allowance { budget_msat, refilling } = sync_budget(book, &state);
            conditions.budget_msat = budget_msat;

            // A peer is busy while another method rebalances one of its channels.
            if let Some(pass) = &state.pass {
                let offers = pass.offers.peers.iter();
                let busy = offers
                    .filter(|(_, offer)| offer.channels.iter().any(|id| refilling.contains(&id.0)));
                conditions.busy =
                    busy.map(|(peer, _)| *peer).chain(state.held.values().copied()).collect();
            }

            // `act` may replace the published offers with those of the last pass, so the payback
            // limit is computed for both.
            let next = state.pass.iter().flat_map(|pass| &pass.offers.peers);
            let offers = state.member.all_offers().flat_map(|offers| &offers.peers).chain(next);
            conditions.payback = payback::cycle_room(book.read(), &policy, offers, now_ms / 1_000);
            conditions.opens_only = book.read().exceeds_rebate_fees(&policy, now_ms / 1_000);
            state.member.set_conditions(conditions);

            let result = act(&mut state);
            sync_budget(book, &state);
            result
        })
    }

    /// The cost of cycles in the last hour and day, including those in flight.
    pub(crate) fn spent(&self) -> Spent {
        spent(&self.state().member, clock::unix_ms())
    }
}

pub(crate) fn spent(member: &Member, now_ms: u64) -> Spent {
    let over = |span_ms| member.spent_msat(now_ms.saturating_sub(span_ms));
    Spent::new(over(HOUR_MS), over(DAY_MS))
}

#[derive(Default)]
struct Allowance {
    /// The budget that is available to cycles.
    budget_msat: u64,
    /// The channels that other methods are rebalancing.
    refilling: BTreeSet<u64>,
}

fn allowance(book: &Spending, policy: &Policy, now_s: u64) -> Allowance {
    // A reservation for an approved cycle must not reduce the budget of cycles, so it is released
    // in a copy of the book.
    let mut others = book.clone();
    let (approved, refilling): (Vec<_>, Vec<_>) =
        book.reservations().partition(|reserved| reserved.method == Method::Cycle);
    for reserved in &approved {
        others.finish(reserved.id, debal_liquidity::Outcome::Released, now_s);
    }

    let left = others.remaining(&policy.limits, Method::Cycle, "", now_s);
    Allowance {
        budget_msat: left.msat,
        refilling: refilling.iter().map(|reserved| reserved.channel).collect(),
    }
}
