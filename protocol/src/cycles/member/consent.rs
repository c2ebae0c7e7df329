//! Checks each cycle of a plan against this member's own offers, budget and credit, and reserves
//! those that it accepts (F3, F4).

use super::{Member, OwnCycle, Planned, Reserved, Turn};
use crate::cycles::account::Account;
use crate::cycles::conduct::PartyRole;
use crate::cycles::limits::{ACCOUNT_ITEMS, DEBT_MSAT, EXPIRY_MARGIN, PLAN_CYCLES, ROUNDS};
use crate::cycles::mutant::{Mutant, planted};
use crate::cycles::plan::{Cycle, CycleId, Hop, Party, Plan};
use crate::cycles::refresh::ALL_ROUNDS;
use crate::cycles::report::{Outcome, Refusal};
use crate::cycles::state::{Attempt, Role};
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of cycles that are remembered for one epoch. The factor allows for an epoch
/// that has had two leaders.
const MAX_PLANNED: usize = 2 * ALL_ROUNDS as usize * PLAN_CYCLES;

fn require(holds: bool, refusal: Refusal) -> Result<(), Refusal> {
    if holds { Ok(()) } else { Err(refusal) }
}

/// Counts a cycle against the number that each party still accepts in this plan, and returns the
/// parties that had no room left for it.
fn take_room(room: &mut BTreeMap<NodeKey, usize>, cycle: &Cycle) -> BTreeSet<NodeKey> {
    let mut exceeded = BTreeSet::new();
    for party in &cycle.parties {
        match room.get_mut(&party.node) {
            Some(0) => _ = exceeded.insert(party.node),
            Some(cycles) => *cycles = cycles.saturating_sub(1),
            None => {}
        }
    }
    exceeded
}

impl Turn<'_> {
    /// Reserves our cycles in the plan's order, which is the order in which the leader priced them.
    /// Each uses up its own part of the offer's price tiers, so any subset of them stays within the
    /// offer (F4).
    pub(super) fn plan(&mut self, plan: &Plan, mut own: BTreeMap<CycleId, OwnCycle>) {
        let me = self.member.me;
        let epoch = plan.epoch;
        let group = self.member.group.id;
        let Member { planned, reserved, .. } = &mut *self.member;
        planned.retain(|id, old| {
            old.group != group || old.epoch.saturating_add(1) >= epoch || reserved.contains_key(id)
        });

        let mut accepted = 0_usize;
        self.member.group.cycle_limits.retain(|_, limit| limit.epoch.abs_diff(epoch) <= 1);
        let mut room = self.member.cycle_limits(epoch);
        let known_count = self.member.planned_in(epoch).count();
        // The rounds from `ROUNDS` on are planned from refreshes, which are lenders' updates within
        // an epoch. They are only for the members that have sent one (L11).
        let is_our_round = plan.round < ROUNDS || self.member.group.refreshed_epoch == Some(epoch);
        for (id, cycle) in plan.identified().take(MAX_PLANNED.saturating_sub(known_count)) {
            let is_seen = self.member.knows(id)
                || self.member.committed_since(0).any(|attempt| attempt.id == id);
            if is_seen {
                continue;
            }

            let route = own.remove(&id);
            let verdict = cycle.party(me).map(|_| {
                require(accepted < self.member.group.offers.max_cycles, Refusal::Unavailable)?;
                require(is_our_round, Refusal::Unavailable)?;
                // The rounds after a refresh are for loans alone (L11).
                require(
                    plan.round < ROUNDS || self.member.lends_to(cycle, epoch),
                    Refusal::Amount,
                )?;
                self.member.check((id, epoch), cycle, route.as_ref(), self.now_ms)
            });

            let refusal = verdict.as_ref().and_then(|verdict| verdict.as_ref().err().copied());
            let planned = Planned {
                group,
                epoch,
                round: plan.round,
                cycle: cycle.clone(),
                refusal,
                outcome: None,
                is_declined: false,
                is_wasted: false,
                lost_opener: false,
                beyond_limit: take_room(&mut room, cycle),
            };
            self.member.planned.insert(id, planned);

            match verdict {
                Some(Ok(attempt)) => {
                    accepted = accepted.saturating_add(1);
                    self.reserve(attempt, route);
                }
                Some(Err(reason)) if cycle.opener().is_some_and(|opener| opener.node == me) => {
                    // A stuck payment of ours is reported as `Credit`. The leader then stops
                    // choosing us as the opener, but still lets us forward (F8).
                    let reason =
                        if reason == Refusal::StuckPayment { Refusal::Credit } else { reason };
                    self.report(id, Outcome::Refused { node: me, reason });
                }
                Some(Err(Refusal::Credit)) => self.decline(id),
                _ => {}
            }
        }

        self.drive_reserved();
        // The messages that arrived before their plan can be handled now.
        for (from, messages) in std::mem::take(&mut self.member.group.early) {
            messages.into_iter().for_each(|(_, message)| self.message(from, message));
        }
    }

    /// Sets aside the cost of a cycle in the budget and the payback limit, and reserves the cycle.
    fn reserve(&mut self, attempt: Attempt, route: Option<OwnCycle>) {
        let budget_msat = &mut self.member.conditions.budget_msat;
        *budget_msat = budget_msat.saturating_sub(attempt.budget_msat());
        let [peer, _] = attempt.peers;
        self.member.conditions.payback.reserve(peer, attempt.budget_msat());

        let missing = attempt.cycle.forwarders().map(|party| party.node).collect();
        let nodes = route.map(|route| route.nodes).unwrap_or_default();
        self.member.reserved.insert(attempt.id, Reserved { attempt, nodes, missing, asked_ms: 0 });
    }
}

impl Member {
    /// The cycles of this group's plans in `epoch`.
    pub(super) fn planned_in(&self, epoch: u64) -> impl Iterator<Item = &Planned> {
        let group = self.group.id;
        self.planned.values().filter(move |known| known.group == group && known.epoch == epoch)
    }

    /// Our part in a cycle, if we consent to it (F3, F4).
    fn check(
        &self,
        (id, epoch): (CycleId, u64),
        cycle: &Cycle,
        route: Option<&OwnCycle>,
        now_ms: u64,
    ) -> Result<Attempt, Refusal> {
        cycle.check().map_err(|_| Refusal::Malformed)?;
        require(!self.conditions.paused, Refusal::Unavailable)?;
        require(route.is_none_or(|route| !route.is_blocked), Refusal::StuckPayment)?;
        let party = *cycle.party(self.me).ok_or(Refusal::Malformed)?;
        let (into, out) = cycle.hops_of(&party).ok_or(Refusal::Malformed)?;
        require(!self.has_suspended_party(cycle, &party, epoch), Refusal::Credit)?;
        // A node that only opens cycles refuses with `Credit`. That makes every leader choose
        // another opener, even one that does not implement L8.
        require(party.hop == 0 || !self.opens_only(), Refusal::Credit)?;

        // This precedes the check of the route, so that a refusal does not distinguish a private
        // channel from an unknown one.
        let own_id = |hop: &Hop| self.group.offers.own_id(hop.channel).ok_or(Refusal::Amount);
        let channels @ [incoming, outgoing] = [own_id(into)?, own_id(out)?];
        let peer = |channel| self.group.offers.peer_of(channel).ok_or(Refusal::Amount);
        let peers @ [from, to] = [peer(incoming)?, peer(outgoing)?];

        let role = match party.hop {
            0 => Role::Opener { hash: route.ok_or(Refusal::Route)?.hash },
            _ => {
                require(self.is_tagged(out.amount_msat), Refusal::Route)?;
                let blocks = into.cltv_delta.saturating_add(EXPIRY_MARGIN);
                Role::Forwarder { max_expiry: self.node.height.saturating_add(blocks) }
            }
        };

        require(from != to, Refusal::Malformed)?;
        let sizes = self.group.offers.min_amount_sat..=self.group.offers.max_amount_sat;
        let is_valid_size = |hop: &Hop| sizes.contains(&(hop.amount_msat / 1_000));
        require(is_valid_size(into) && is_valid_size(out), Refusal::Amount)?;

        let attempt = Attempt {
            id,
            epoch,
            cycle: cycle.clone(),
            party,
            channels,
            peers,
            amounts_msat: [into.amount_msat, out.amount_msat],
            lone_cost_msat: self.available(from).lone.price_msat(into.amount_msat),
            started_ms: now_ms,
            role,
        };

        match self.check_offers(&attempt) {
            Err(_) if self.lends_to(cycle, epoch) => self.check_loans(&attempt)?,
            verdict => verdict?,
        }

        require(attempt.budget_msat() <= self.cycle_budget_msat(), Refusal::Budget)?;
        require(self.conditions.payback.allows(from, attempt.budget_msat()), Refusal::Budget)?;
        self.check_credit(&attempt)?;
        if attempt.is_opener() {
            require(self.group.offers.opens, Refusal::Credit)?;
        } else {
            require(self.is_unique(out.amount_msat), Refusal::DuplicateAmount)?;
            // A leader must not be able to use refusals to probe for a customer's payment. This
            // check comes last, so that a wrong guess is accepted and uses up the offers. A right
            // guess is refused with `Amount`, as if the balance had merely moved.
            require(!self.resembles_customer(&attempt), Refusal::Amount)?;
        }
        Ok(attempt)
    }

    pub(super) const fn opens_only(&self) -> bool {
        self.group.offers.opens_only || self.conditions.opens_only
    }

    /// Checks the amounts, our share and our price against the remaining offers.
    fn check_offers(&self, attempt: &Attempt) -> Result<(), Refusal> {
        let [from, to] = attempt.peers;
        let [received_msat, sent_msat] = attempt.amounts_msat;
        let bid_msat =
            self.available(from).receive.price_msat(received_msat).ok_or(Refusal::Amount)?;
        let ask_msat = self.available(to).send.price_msat(sent_msat).ok_or(Refusal::Amount)?;

        let is_fair = attempt.party.share_msat <= bid_msat && attempt.party.price_msat >= ask_msat;
        require(is_fair || planted(Mutant::AnyShare), Refusal::Price)
    }

    fn has_suspended_party(&self, cycle: &Cycle, ours: &Party, epoch: u64) -> bool {
        let is_suspended =
            |party: &Party, role| self.group.conduct.is_suspended(party.node, role, epoch);
        if ours.hop == 0 {
            cycle.forwarders().any(|party| is_suspended(party, PartyRole::Forwarder))
        } else {
            cycle.opener().is_some_and(|party| is_suspended(party, PartyRole::Opener))
        }
    }

    /// Whether an amount ends in one of our tags, the random last digits that tell a cycle from a
    /// customer's payment. Our peer can hold a customer's HTLC where our node does not see it yet,
    /// but cannot change the amount that we will send on (F9).
    fn is_tagged(&self, outgoing_msat: u64) -> bool {
        let Some(tag) = self.group.offers.tag else { return true };
        tag.matches(outgoing_msat)
            || self.group.previous_tag.is_some_and(|previous| previous.matches(outgoing_msat))
            || planted(Mutant::CopiedAmounts)
    }

    /// Whether our node already has a customer's HTLC or forward that would be mistaken for this
    /// cycle.
    fn resembles_customer(&self, attempt: &Attempt) -> bool {
        (attempt.is_pending(&self.node) && !planted(Mutant::CopiedAmounts))
            || attempt.find_forward(&self.node).is_some()
    }

    /// Whether no other recent cycle has this amount. lnd's forwarding history has no payment
    /// hashes, so the amount must identify the forward.
    fn is_unique(&self, outgoing_msat: u64) -> bool {
        let ours = self.in_flight().chain(self.committed_since(0));
        ours.map(|attempt| attempt.amounts_msat).all(|[_, msat]| msat != outgoing_msat)
            || planted(Mutant::DuplicateAmounts)
    }

    /// Whether a rebate keeps our debt to the opener within its limit. A plan could overpay our hop
    /// by any amount. We would then have to pay that sum out over channels and routes that we have
    /// not chosen (D2).
    fn may_owe(&self, opener: NodeKey, rebate_msat: i64) -> bool {
        let booked_msat = self.state.accounts.get(&opener).map_or(0, Account::at_risk_msat);
        let open =
            self.in_flight().flat_map(Attempt::rebates).filter(|(other, _)| *other == opener);
        let debts = open.map(|(_, msat)| msat.min(0)).chain([rebate_msat]);
        let limit_msat = self.limits.per_member_msat.max(DEBT_MSAT);
        debts.fold(booked_msat, i64::saturating_add).min(0).unsigned_abs() <= limit_msat
    }

    /// Checks that a cycle's rebates fit in the accounts and in the credit limits (D2).
    fn check_credit(&self, attempt: &Attempt) -> Result<(), Refusal> {
        let mut at_risk = self.at_risk();
        for (member, msat) in attempt.rebates() {
            let booked = self.state.accounts.get(&member).map_or(0, |account| account.items.len());
            let open =
                self.in_flight().flat_map(Attempt::rebates).filter(|(other, _)| *other == member);
            require(booked.saturating_add(open.count()) < ACCOUNT_ITEMS, Refusal::Credit)?;
            if msat < 0 {
                require(self.may_owe(member, msat), Refusal::Credit)?;
            } else {
                require(self.has_credit(&at_risk, member, msat), Refusal::Credit)?;
                let sum = at_risk.entry(member).or_default();
                *sum = sum.saturating_add(msat);
            }
        }
        Ok(())
    }
}
