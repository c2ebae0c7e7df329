//! The *book*, which stores the proposed rebalances, the budget reserved for running ones, and the
//! costs of finished ones, for every rebalancing method.
//!
//! A rebalance goes from proposed to approved to reserved to finished. A reservation counts against
//! the budget in full until it is finished, however long that takes and across restarts.

mod approvals;
mod payback;
mod refills;

pub use approvals::{FeeChange, FeeChangeState};

use crate::backoff::Backoffs;
use crate::budget::{Budget, Limit, Remaining, Spent};
use crate::capacity::CapacityWatch;
use crate::need::Origin;
use crate::payback::{Bought, Ledger, Purchase};
use crate::policy::{Mode, Policy};
use crate::quote::{Method, Proposal};
use crate::reason::Reason;
use crate::record_time::{CLOCK_TOLERANCE_S, RecordTime, is_future};
use debal_types::{DAY_S, HOUR_S};
use serde::{Deserialize, Serialize};

/// A proposal expires after this long, because prices change. A reservation that is open for longer
/// keeps its budget, but no longer keeps other methods away from its channel.
pub const PROPOSAL_TTL_S: u64 = 6 * HOUR_S;
/// A pair of channels is retried this long after a failed circular payment.
const RETRY_AFTER_S: u64 = 1_800;
/// The number of recent entries that are kept even if they have expired. If a clock that was ahead
/// has made them expire, they count again once it is corrected.
const EXPIRED_KEPT: usize = 128;
/// The longest possible cooldown between two channels. A `Pair` record that is older is dropped.
const COOLDOWN_MAX_S: u64 = 31 * DAY_S;

/// The source and target of a manual rebalance, which may use any channels.
const ANY_CHANNELS: [u64; 2] = [0, 0];
/// The peer of a cost that counts against no peer's budget.
const NO_PEER: &str = "";

/// A cost that is reserved or paid.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    id: u64,
    #[serde(flatten)]
    time: RecordTime,
    peer: String,
    msat: u64,
    #[serde(default)]
    method: Method,
    /// Source and target channel, until the outcome is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    open: Option<[u64; 2]>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reference: Option<String>,
    #[serde(default)]
    max_ppm: u64,
    /// The amount that a reservation is to buy.
    #[serde(default)]
    amount_sat: u64,
    /// Whether the rebalance serves the operator's balance target or a request (`Origin::Target`),
    /// instead of the demand for forwards.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    for_target: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ManualFee {
    time: RecordTime,
    msat: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum PairEvent {
    Moved,
    #[serde(rename = "in_vain")]
    Failed,
    Declined,
}

/// The latest event of one kind between two channels, from which their cooldown is computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Pair {
    from: u64,
    to: u64,
    #[serde(default)]
    method: Method,
    #[serde(rename = "past")]
    event: PairEvent,
    #[serde(flatten)]
    time: RecordTime,
}

/// Budget reserved for one rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reservation {
    /// The reservation's number in the book.
    pub id: u64,
    /// The method.
    pub method: Method,
    /// The target channel; zero if there is no single one.
    pub channel: u64,
    /// The most that may be spent.
    pub max_cost_msat: u64,
    /// The highest rate that may be paid.
    pub max_ppm: u64,
    /// The id of its payment or cycle, such as a payment hash.
    pub reference: Option<String>,
    /// When it was made, in Unix seconds.
    pub at_s: u64,
}

/// The result of a rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Liquidity moved.
    Moved {
        /// The net cost to this node.
        cost_msat: u64,
    },
    /// Nothing moved.
    Failed {
        /// The cost that the attempt has incurred or may still incur.
        cost_msat: u64,
    },
    /// Nothing is charged to the reservation.
    Released,
}

/// The book: the stored record of proposals, reservations and costs.
///
/// Group cycles and manual payments have journals of their own, which guard the funds. Their costs
/// are copied here ("mirrored") in memory, and not stored twice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Spending {
    /// The last number that an entry or a proposal was given.
    next: u64,
    #[serde(rename = "fees")]
    entries: Vec<Entry>,
    pairs: Vec<Pair>,
    proposals: Vec<Proposal>,
    /// At most one per channel.
    fee_changes: Vec<FeeChange>,
    fee_changes_made: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    paid_rates: Vec<refills::PaidRate>,
    #[serde(skip_serializing_if = "Ledger::is_empty")]
    payback: Ledger,
    /// The warnings about the node's total inbound and outbound liquidity.
    #[serde(skip_serializing_if = "CapacityWatch::is_empty")]
    pub capacity: CapacityWatch,
    /// The peers that have failed the agent's payments.
    #[serde(skip_serializing_if = "Backoffs::is_empty")]
    pub backoffs: Backoffs,
    #[serde(skip)]
    cycle_fees: Spent,
    #[serde(skip)]
    manual_fees: Vec<ManualFee>,
}

impl Entry {
    fn reservation(&self) -> Option<Reservation> {
        let [_, channel] = self.open?;
        Some(Reservation {
            id: self.id,
            method: self.method,
            channel,
            max_cost_msat: self.msat,
            max_ppm: self.max_ppm,
            reference: self.reference.clone(),
            at_s: self.time.at_s,
        })
    }

    /// Whether the cost counts against a budget of this period. An open reservation always does.
    fn counts_within(&self, span_s: u64, now_s: u64) -> bool {
        self.open.is_some() || self.time.is_within(span_s, now_s)
    }
}

/// Costs.
impl Spending {
    /// Records the cost of group cycles, including open ones.
    pub const fn mirror_cycle_fees(&mut self, fees: Spent) {
        self.cycle_fees = fees;
    }

    /// Records the time in Unix seconds and the fee of each recent manual payment.
    pub fn mirror_manual_fees(&mut self, fees: Vec<(u64, u64)>) {
        let fee = |(at_s, msat)| ManualFee { time: RecordTime::new(at_s), msat };
        self.manual_fees = fees.into_iter().map(fee).collect();
    }

    /// The cost of group cycles, as last mirrored.
    pub const fn cycle_fees(&self) -> Spent {
        self.cycle_fees
    }

    /// The hourly and daily sums of the entries that `counts` selects.
    fn sum(&self, now_s: u64, counts: impl Fn(&Entry) -> bool) -> Spent {
        let over = |span_s| {
            let entries = self
                .entries
                .iter()
                .filter(|entry| entry.counts_within(span_s, now_s) && counts(entry));
            entries.map(|entry| entry.msat).fold(0, u64::saturating_add)
        };
        Spent::new(over(HOUR_S), over(DAY_S))
    }

    fn manual_spent(&self, now_s: u64) -> Spent {
        let over = |span_s: u64| {
            let fees = self.manual_fees.iter().filter(|fee| fee.time.is_within(span_s, now_s));
            fees.map(|fee| fee.msat).fold(0, u64::saturating_add)
        };
        Spent::new(over(HOUR_S), over(DAY_S))
    }

    /// The cost of circular payments, manual rebalances and swaps, including payments in
    /// flight. Add [`Self::cycle_fees`] for the total.
    pub fn spent(&self, now_s: u64) -> Spent {
        // A reservation for cycles or for a manual rebalance is only an upper limit. The real
        // costs of those methods are copied from their journals.
        let is_own_cost = |entry: &Entry| matches!(entry.method, Method::Circular | Method::Swap);
        self.sum(now_s, is_own_cost).plus(self.manual_spent(now_s))
    }

    /// The remaining budget of `method` for the channels of `peer`.
    pub fn remaining(&self, limits: &Budget, method: Method, peer: &str, now_s: u64) -> Remaining {
        let swaps = self.sum(now_s, |entry| entry.method == Method::Swap);
        let routing = self.sum(now_s, |entry| entry.method != Method::Swap);
        let cycles = self.cycle_fees.plus(self.payback.misdated_cycle_fees);
        let routing = routing.plus(cycles).plus(self.manual_spent(now_s));
        let to_peer = |entry: &Entry| entry.method == Method::Circular && entry.peer == peer;

        let per_limit = limits.of(method).into_iter().map(|(limit, limit_msat)| {
            let spent_msat = match limit {
                Limit::Total => routing.plus(swaps).day_msat,
                Limit::RoutingHour => routing.hour_msat,
                Limit::RoutingDay => routing.day_msat,
                Limit::Peer => self.sum(now_s, to_peer).day_msat,
            };
            Remaining { msat: limit_msat.saturating_sub(spent_msat), limit, limit_msat }
        });
        let nothing = Remaining { msat: 0, limit: Limit::Total, limit_msat: 0 };
        per_limit.min_by_key(|remaining| remaining.msat).unwrap_or(nothing)
    }

    /// Adds an entry under the next number. Drops the expired entries, except for those among the
    /// latest [`EXPIRED_KEPT`].
    fn push(&mut self, method: Method, peer: &str, msat: u64, now_s: u64) -> &mut Entry {
        self.next = self.next.saturating_add(1);
        let recent_id = self.entries.iter().rev().nth(EXPIRED_KEPT).map_or(0, |entry| entry.id);
        self.entries.retain(|entry| entry.counts_within(DAY_S, now_s) || entry.id > recent_id);

        // If earlier costs are dated in the future, the clock may be behind. The new cost takes
        // their date too, so that it does not expire early when the clock is corrected.
        let current = self.entries.iter().filter(|entry| entry.counts_within(DAY_S, now_s));
        let original_s = current.filter_map(|entry| entry.time.original_s).max();

        let index = self.entries.len();
        self.entries.push(Entry {
            id: self.next,
            time: RecordTime { at_s: now_s, original_s },
            peer: peer.to_owned(),
            msat,
            method,
            ..Entry::default()
        });
        #[allow(clippy::indexing_slicing, reason = "it was just pushed")]
        &mut self.entries[index]
    }

    /// Records a cost that needs no reservation, and returns its number.
    pub fn record(&mut self, method: Method, peer: &str, msat: u64, now_s: u64) -> u64 {
        self.push(method, peer, msat, now_s).id
    }

    /// Records a routing fee, unless an entry has this reference already.
    pub fn record_once(&mut self, reference: &str, msat: u64, at_s: u64) {
        if self.entries.iter().all(|entry| entry.reference.as_deref() != Some(reference)) {
            self.push(Method::Circular, NO_PEER, msat, at_s).reference = Some(reference.to_owned());
        }
    }

    /// Corrects the cost of an entry.
    pub fn set_cost(&mut self, id: u64, msat: u64) {
        for entry in self.entries.iter_mut().filter(|entry| entry.id == id) {
            entry.msat = msat;
        }
        self.entries.retain(|entry| entry.msat > 0 || entry.open.is_some());
    }
}

/// Reservations.
impl Spending {
    /// The open reservations, oldest first.
    pub fn reservations(&self) -> impl Iterator<Item = Reservation> {
        self.entries.iter().filter_map(Entry::reservation)
    }

    /// The reservation that serves a channel's need. A manual rebalance may serve any channel.
    pub fn serving(&self, channel: u64, now_s: u64) -> Option<Reservation> {
        let is_current =
            |reservation: &Reservation| reservation.at_s.saturating_add(PROPOSAL_TTL_S) > now_s;
        self.reservations().filter(is_current).find(|reservation| {
            reservation.channel == channel || reservation.method == Method::Manual
        })
    }

    /// Reserves the cost of a proposal. This consumes its approval, regardless of the outcome.
    ///
    /// # Errors
    /// The mode forbids it, another rebalance serves the need, or the budget or the payback limit
    /// is used up.
    pub fn reserve(
        &mut self,
        proposal: &Proposal,
        policy: &Policy,
        now_s: u64,
    ) -> Result<Reservation, Reason> {
        let Proposal { need, quote, .. } = proposal;
        let approved =
            self.approved().any(|known| known.id == proposal.id && known.expires_s() > now_s);
        match policy.mode {
            Mode::Act => {}
            Mode::Suggest if approved => {}
            _ => return Err(Reason::NotApproved(quote.method)),
        }
        if let Some(other) = self.serving(need.channel, now_s) {
            return Err(Reason::InProgress(other.method));
        }

        let left = self.remaining(&policy.limits, quote.method, &need.peer, now_s);
        // A rebalance can move a part of its amount, so any remaining budget is enough to begin.
        let least_msat = quote.cost_msat.min(1);
        if left.msat < least_msat {
            return Err(Reason::Budget(left));
        }

        let mut max_cost_msat = quote.max_cost_msat.min(left.msat);
        if let Some(account) = self.payback(need, &policy.payback, now_s) {
            if account.remaining_msat() < least_msat {
                return Err(Reason::Payback(account));
            }
            max_cost_msat = max_cost_msat.min(account.remaining_msat());
        }

        self.withdraw(&proposal.id);
        let entry = self.push(quote.method, &need.peer, max_cost_msat, now_s);
        entry.max_ppm = quote.max_ppm();
        entry.amount_sat = quote.amount_sat;
        entry.for_target = need.origin == Origin::Target;
        Ok(entry.reserve([quote.source_id(), need.channel]))
    }

    /// Reserves up to `max_cost_msat` for a manual rebalance. With a reservation of zero it can
    /// still use free routes.
    ///
    /// # Errors
    /// Another circular payment is in progress: a node has one payment journal.
    pub fn reserve_manual(
        &mut self,
        max_cost_msat: u64,
        limits: &Budget,
        now_s: u64,
    ) -> Result<Reservation, Reason> {
        let paying = |reservation: &Reservation| {
            matches!(reservation.method, Method::Circular | Method::Manual)
        };
        if let Some(other) = self.reservations().find(paying) {
            return Err(Reason::InProgress(other.method));
        }

        let msat = self.remaining(limits, Method::Manual, NO_PEER, now_s).msat.min(max_cost_msat);
        Ok(self.push(Method::Manual, NO_PEER, msat, now_s).reserve(ANY_CHANNELS))
    }

    /// Closes a reservation. Its cost counts from now: dated earlier, it would leave the hourly
    /// window too soon.
    pub fn finish(&mut self, id: u64, outcome: Outcome, now_s: u64) {
        let Some(entry) = self.entries.iter().find(|entry| entry.id == id) else { return };
        let bought = match outcome {
            Outcome::Moved { cost_msat } => Bought::new(entry.amount_sat, cost_msat),
            Outcome::Failed { cost_msat } => Bought::new(0, cost_msat),
            Outcome::Released => Bought::default(),
        };
        self.finish_purchase(id, outcome, bought, now_s);
    }

    /// Like [`Self::finish`], for a caller that knows the amount that really moved and its real
    /// cost, which it passes as `bought`. The budget is charged the cost in `outcome`, which is the
    /// most that the payment may have cost. An overestimate there expires after a day. The payback
    /// account keeps a cost for weeks, so it is charged only `bought`.
    pub fn finish_purchase(&mut self, id: u64, outcome: Outcome, bought: Bought, now_s: u64) {
        let Some(entry) = self.entries.iter_mut().find(|entry| entry.id == id) else { return };
        let Some([from, to]) = entry.open.take() else { return };
        if entry.is_purchase() {
            let at_s = entry.time.at_s;
            // Only the reference of a circular payment is the id with which it is labelled on the
            // node.
            let id = entry.reference.as_deref().filter(|_| entry.method == Method::Circular);
            let purchase = Purchase { id, peer: &entry.peer, origin: entry.origin(), bought, at_s };
            self.payback.buy(&purchase, now_s);
        }

        entry.time.advance(now_s);
        let method = entry.method;
        match outcome {
            Outcome::Moved { cost_msat } | Outcome::Failed { cost_msat } => {
                self.set_cost(id, cost_msat);
                let has_moved = matches!(outcome, Outcome::Moved { .. });
                self.note_attempt(method, (from, to), has_moved, now_s);
            }
            Outcome::Released => self.set_cost(id, 0),
        }
    }
}

impl Entry {
    fn reserve(&mut self, [source, channel]: [u64; 2]) -> Reservation {
        self.open = Some([source, channel]);
        let Self { id, method, msat: max_cost_msat, max_ppm, time, .. } = *self;
        let at_s = time.at_s;
        Reservation { id, method, channel, max_cost_msat, max_ppm, reference: None, at_s }
    }
}

/// Corrections.
impl Spending {
    /// Treats records that are dated in the future as made now. After a clock that was ahead is
    /// corrected, they would otherwise block the budget and their channels until their date. They
    /// keep that date too, in case it is the present clock that is wrong.
    pub fn limit_times(&mut self, now_s: u64) {
        let times = (self.entries.iter_mut().map(|entry| &mut entry.time))
            .chain(self.pairs.iter_mut().map(|pair| &mut pair.time))
            .chain(self.paid_rates.iter_mut().map(|rate| &mut rate.time))
            .chain(self.manual_fees.iter_mut().map(|fee| &mut fee.time));
        times.for_each(|time| time.follow_clock(now_s));
        self.payback.follow_clock(now_s);
        self.backoffs.follow_clock(now_s);

        for proposal in &mut self.proposals {
            if is_future(proposal.made_s, now_s) {
                proposal.made_s = now_s;
            }
        }
        for change in &mut self.fee_changes {
            change.until_s = change.until_s.min(now_s.saturating_add(DAY_S + CLOCK_TOLERANCE_S));
        }
    }

    /// Renames the channels in the cooldowns and in the rates paid for refills, for when a
    /// channel's id has changed. `current_id` maps a stored id to the present one.
    pub fn follow_channels(&mut self, current_id: impl Fn(u64) -> u64) {
        let ends = self.pairs.iter_mut().flat_map(|pair| [&mut pair.from, &mut pair.to]);
        for id in ends.chain(self.paid_rates.iter_mut().map(|rate| &mut rate.channel)) {
            *id = current_id(*id);
        }
    }
}

/// Cooldowns.
impl Spending {
    /// Remembers an attempt from one channel to another.
    pub fn note_attempt(&mut self, method: Method, pair: (u64, u64), moved: bool, now_s: u64) {
        if moved {
            // The target's unapproved proposals were made for a balance that it no longer has.
            self.proposals.retain(|proposal| proposal.approved || proposal.need.channel != pair.1);
        }
        // Cycles back off by themselves, and have no reverse direction to block.
        if method == Method::Circular {
            let event = if moved { PairEvent::Moved } else { PairEvent::Failed };
            self.note(method, pair, event, now_s);
        }
    }

    /// Records a pair's event in place of its last one of that kind, and drops expired events.
    fn note(&mut self, method: Method, (from, to): (u64, u64), event: PairEvent, at_s: u64) {
        let time = RecordTime::new(at_s);
        let new = Pair { from, to, method, event, time };
        let is_current = |old: &Pair| old.time.is_within(COOLDOWN_MAX_S, at_s);
        let is_replaced = |old: &Pair| Pair { time, ..*old } == new;
        self.pairs.retain(|old| is_current(old) && !is_replaced(old));
        self.pairs.push(new);
    }

    /// The seconds until `method` may move liquidity from one channel to another. It must wait for
    /// `cooldown_s` after a move in the opposite direction, for `RETRY_AFTER_S` after a failure in
    /// this direction, and for a day after the operator has declined a proposal for the target.
    pub fn cooldown_left_s(
        &self,
        method: Method,
        (from, to): (u64, u64),
        cooldown_s: u64,
        now_s: u64,
    ) -> u64 {
        let left = |pair: &Pair| {
            let span_s = match pair.event {
                PairEvent::Moved if (pair.from, pair.to) == (to, from) => cooldown_s,
                PairEvent::Failed if (pair.from, pair.to) == (from, to) => RETRY_AFTER_S,
                PairEvent::Declined if pair.to == to => DAY_S,
                _ => return 0,
            };
            pair.time.remaining_s(span_s, now_s)
        };
        self.pairs.iter().filter(|pair| pair.method == method).map(left).max().unwrap_or(0)
    }
}
