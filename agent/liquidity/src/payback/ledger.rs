//! The stored accounts of the payback limit: the costs of automatic rebalances (*purchases*), and
//! the fees of the forwards that use the bought balance (*sales*).
//!
//! Each peer's purchases and sales are summed in a [`Trial`]. Its *stock* is the bought balance
//! that is still in the peer's channels.

use super::rebates::RebateCosts;
use super::trial::{READING_SKEW_S, Trial};
use super::{Account, Activity, Bought, CyclePurchase, DAY_S, INCOME_DAYS, Level, MarkedPayment};
use super::{Outflow, PaybackLimits, TRIAL_S};
use crate::budget::Spent;
use crate::need::Origin;
use crate::record_time::{RecordTime, is_future};
use debal_types::HOUR_S;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The node's payback limit is at least its recent fee income divided by this, so that it grows
/// with the node.
const INCOME_DIVISOR: u64 = 10;
/// One peer's limit is the node's divided by this, as it is for the default limits.
const PEER_DIVISOR: u64 = 3;
/// A profit raises the limit by its amount divided by this, so that a later loss never undoes all
/// of it.
const PROFIT_DIVISOR: u64 = 2;
/// A cursor is not moved back if the clock is behind it by less than this, because the same
/// forwards would then be credited twice.
const CLOCK_WAIT_S: u64 = 7 * DAY_S;
/// The ids of this many purchases are kept. Any older purchase counts as booked.
const PURCHASE_IDS_KEPT: usize = 256;

fn sum(amounts: impl Iterator<Item = u64>) -> u64 {
    amounts.fold(0, u64::saturating_add)
}

/// A completed automatic rebalance.
pub(crate) struct Purchase<'a> {
    /// The id by which it is booked only once; see [`super::Mark::id`].
    pub(crate) id: Option<&'a str>,
    /// The peer's public key, in hex.
    pub(crate) peer: &'a str,
    pub(crate) origin: Origin,
    pub(crate) bought: Bought,
    /// When it began, in Unix seconds.
    pub(crate) at_s: u64,
}

/// The position of the newest booked record of one kind. Passes read overlapping periods, and each
/// record must be booked once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Cursor {
    time: RecordTime,
    /// The number of records in that second.
    count: usize,
}

impl Cursor {
    /// Removes the records that are known, and advances past the others.
    fn retain_new(&mut self, records: &mut Vec<Outflow<'_>>, now_s: u64) {
        let known_s = self.time.get(now_s);
        records.retain(|record| record.at_s >= known_s && !is_future(record.at_s, now_s));
        records.sort_by_key(|record| record.at_s);

        // Of the records in the cursor's own second, the first `self.count` are known.
        let known_count = records.partition_point(|record| record.at_s == known_s).min(self.count);
        let Some(newest_s) = records.last().map(|record| record.at_s) else { return };
        let older_count = records.partition_point(|record| record.at_s < newest_s);
        let newest_count = records.len() - older_count;

        self.time.advance(newest_s);
        self.count = newest_count.max(if newest_s == known_s { self.count } else { 0 });
        records.drain(..known_count);
    }

    fn follow_clock(&mut self, now_s: u64) {
        if self.time.original_s.is_some() || self.time.at_s > now_s.saturating_add(CLOCK_WAIT_S) {
            self.time.follow_clock(now_s);
        }
    }
}

/// A committed cycle that was booked, so that it is booked once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct BookedCycle {
    time: RecordTime,
    cost_msat: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Ledger {
    /// By peer, oldest first. The last closed trial is kept: it opens again if it was closed by a
    /// clock that was ahead.
    trials: BTreeMap<String, Vec<Trial>>,
    /// The newest forwards that were booked.
    credited: Cursor,
    /// The newest of the node's own payments that were booked.
    withdrawn: Cursor,
    /// When each of the newest purchases began, by its id.
    purchase_ids: BTreeMap<String, u64>,
    /// When the newest purchase began whose id is no longer kept.
    forgotten_until_s: u64,
    pub(crate) rebates: RebateCosts,
    /// The forwarding fees that went to recover the costs of purchases, by Unix day.
    recovered: Vec<DayTotal>,
    cycles: BTreeMap<String, BookedCycle>,
    is_node_notified: bool,
    /// The node's fees of the last [`INCOME_DAYS`].
    #[serde(skip)]
    income_msat: u64,
    #[serde(skip)]
    pub(crate) cycles_in_flight: Vec<CyclePurchase>,
    /// The fees of recent cycles that the cycle journal dates too early, because the clock was
    /// behind. They must still count against the budget.
    #[serde(skip)]
    pub(crate) misdated_cycle_fees: Spent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct DayTotal {
    day: u64,
    msat: u64,
}

/// Bookings.
impl Ledger {
    pub(crate) fn is_empty(&self) -> bool {
        self.trials.is_empty() && self.rebates.is_empty()
    }

    /// Books a purchase, once, in its peer's open trial or in a new one.
    pub(crate) fn buy(&mut self, purchase: &Purchase<'_>, now_s: u64) {
        let Purchase { id, peer, origin, bought, at_s } = *purchase;
        if bought.cost_msat == 0 || peer.is_empty() {
            return;
        }
        if id.is_some_and(|id| !self.remember(id, at_s)) {
            return;
        }

        let trials = self.trials.entry(peer.to_owned()).or_default();
        if !trials.last().is_some_and(|trial| trial.is_open(now_s)) {
            // Drop the closed trials except the newest, and begin a new one.
            let newest = trials.pop();
            trials.retain(|trial| trial.is_open(now_s));
            trials.extend(newest);
            trials.push(Trial::default());
        }
        if let Some(trial) = trials.last_mut() {
            trial.buy(bought, origin, at_s, now_s);
        }
    }

    /// Records a purchase's id, and returns whether it is new.
    fn remember(&mut self, id: &str, at_s: u64) -> bool {
        if self.purchase_ids.insert(id.to_owned(), at_s).is_some() {
            return false;
        }
        if self.purchase_ids.len() > PURCHASE_IDS_KEPT
            && let Some(oldest_s) = self.purchase_ids.values().copied().min()
        {
            self.forgotten_until_s = self.forgotten_until_s.max(oldest_s);
            self.purchase_ids.retain(|_, at_s| *at_s > oldest_s);
        }
        true
    }

    /// Whether a payment in the node's records has a cost that counts, and is not booked.
    pub(crate) fn lacks(&self, payment: &MarkedPayment, now_s: u64) -> bool {
        let mark = &payment.mark;
        payment.bought.cost_msat > 0
            && mark.at_s > self.forgotten_until_s.max(now_s.saturating_sub(TRIAL_S))
            && !self.purchase_ids.contains_key(&mark.id)
    }

    /// The time from which the node's own payments can have used bought balance; `None` if none of
    /// that is left.
    pub(crate) fn payments_needed_since_s(&self, now_s: u64) -> Option<u64> {
        let stocked_s = self.open_trials(now_s).filter_map(Trial::stocked_since_s).min()?;
        Some(stocked_s.max(self.withdrawn.time.get(now_s)))
    }

    /// Books the `missing` purchases, which are sorted by time, and the outflows that are new.
    pub(crate) fn replay(
        &mut self,
        activity: &Activity<'_>,
        missing: &[MarkedPayment],
        now_s: u64,
    ) {
        self.income_msat = activity.income_msat;
        if missing.is_empty() && self.payments_needed_since_s(now_s).is_none() {
            return;
        }

        // Only forwards have a fee. The other outflows are the node's own payments.
        let (mut sales, mut outflows): (Vec<Outflow<'_>>, Vec<Outflow<'_>>) =
            activity.outflows.iter().partition(|outflow| outflow.fee_msat.is_some());
        self.credited.retain_new(&mut sales, now_s);
        self.withdrawn.retain_new(&mut outflows, now_s);
        // Within one second, payments stay ahead of sales.
        outflows.append(&mut sales);
        outflows.sort_by_key(|outflow| outflow.at_s);

        let mut missing = missing.iter().peekable();
        let mut recovered_msat = 0_u64;
        for outflow in outflows {
            while let Some(payment) = missing.next_if(|payment| payment.mark.at_s < outflow.at_s) {
                self.restore(payment, now_s);
            }
            recovered_msat = recovered_msat.saturating_add(self.book_outflow(outflow, now_s));
        }
        missing.for_each(|payment| self.restore(payment, now_s));
        self.note_recovered(recovered_msat, now_s);
    }

    /// Books a purchase that only the node's records had.
    fn restore(&mut self, MarkedPayment { mark, bought }: &MarkedPayment, now_s: u64) {
        let purchase = Purchase {
            id: Some(&mark.id),
            peer: &mark.peer,
            origin: mark.origin,
            bought: *bought,
            at_s: mark.at_s,
        };
        self.buy(&purchase, mark.at_s.min(now_s));

        // An earlier pass may have added this amount to `base_sat`, the balance that was not
        // bought. Reset that, so that `check_stock` measures it again.
        if let Some(trial) = self.trials.get_mut(&mark.peer).and_then(|trials| trials.last_mut()) {
            trial.base_sat = 0;
        }
    }

    /// Books an outflow against its peer's open trials, and returns the cost that it recovers.
    fn book_outflow(&mut self, mut outflow: Outflow<'_>, now_s: u64) -> u64 {
        let Some(trials) = self.trials.get_mut(&outflow.peer.to_string()) else { return 0 };
        let mut recovered_msat = 0;
        for trial in trials.iter_mut().filter(|trial| trial.is_open(now_s)) {
            let fee_msat = trial.take(&mut outflow);
            let profit_msat = self.rebates.recover(trial.recover(fee_msat), now_s);
            trial.profit_msat = trial.profit_msat.saturating_add(profit_msat);
            recovered_msat += fee_msat - profit_msat;
        }
        recovered_msat
    }

    /// Reduces each trial's stock to the amount that the peer's balance can still contain. The
    /// balances of the `buying` peers may include a purchase that is not booked yet.
    pub(crate) fn check_stock(
        &mut self,
        activity: &Activity<'_>,
        buying: &BTreeSet<String>,
        now_s: u64,
    ) {
        // The outflows that are so recent that the balances may still include them, by peer.
        let mut recent_sat = BTreeMap::<String, u64>::new();
        for outflow in &activity.outflows {
            if outflow.at_s.saturating_add(READING_SKEW_S) >= now_s {
                let sat = recent_sat.entry(outflow.peer.to_string()).or_default();
                *sat = sat.saturating_add(outflow.amount_sat);
            }
        }

        for (peer, trials) in &mut self.trials {
            let mut balance = activity.balances.get(peer).copied().unwrap_or_default();
            let recent_sat = recent_sat.get(peer).copied().unwrap_or(0);
            // A peer has several open trials only after a clock that was ahead.
            for trial in trials.iter_mut().rev().filter(|trial| trial.is_open(now_s)) {
                trial.limit_to(balance, now_s);
                if !buying.contains(peer) {
                    let local_sat = balance.spendable_sat.saturating_add(balance.outgoing_sat);
                    trial.raise_base(local_sat.saturating_sub(recent_sat));
                }
                balance.spendable_sat = balance.spendable_sat.saturating_sub(trial.unsold_sat);
            }
        }
    }

    /// Adds to today's total of the fees that have recovered costs.
    fn note_recovered(&mut self, msat: u64, now_s: u64) {
        let day = now_s / DAY_S;
        self.recovered.retain(|total| total.day.abs_diff(day) <= INCOME_DAYS);
        match self.recovered.iter_mut().find(|total| total.day == day) {
            Some(total) => total.msat = total.msat.saturating_add(msat),
            None if msat > 0 => self.recovered.push(DayTotal { day, msat }),
            None => {}
        }
    }

    /// Takes the purchases that the cycle journal lists: books the newly committed cycles, and
    /// keeps those in flight.
    pub(crate) fn mirror_cycles(&mut self, mut listed: Vec<CyclePurchase>, now_s: u64) {
        listed.retain(|cycle| cycle.bought.cost_msat > 0);
        let ids: BTreeSet<&str> = listed.iter().map(|cycle| cycle.id.as_str()).collect();
        self.cycles.retain(|id, cycle| {
            cycle.time.follow_clock(now_s);
            ids.contains(id.as_str()) || cycle.time.is_within(DAY_S, now_s)
        });

        for cycle in &listed {
            let Some(at_s) = cycle.committed_s else { continue };
            if self.cycles.contains_key(&cycle.id) {
                continue;
            }
            let CyclePurchase { origin, bought, .. } = *cycle;
            let booked = BookedCycle { time: RecordTime::new(at_s), cost_msat: bought.cost_msat };
            self.cycles.insert(cycle.id.clone(), booked);
            let peer = cycle.peer.to_string();
            self.buy(&Purchase { id: Some(&cycle.id), peer: &peer, origin, bought, at_s }, now_s);
        }

        // Costs that fall into a period by our dates, but not by the journal's, must still count
        // against the budget.
        let misdated_msat = |period_s: u64| {
            let booked = self.cycles.values().filter(|cycle| cycle.time.is_within(period_s, now_s));
            let journaled = listed.iter().filter(|cycle| {
                cycle.committed_s.is_none_or(|at_s| at_s.saturating_add(period_s) > now_s)
                    && self.cycles.contains_key(&cycle.id)
            });
            sum(booked.map(|cycle| cycle.cost_msat))
                .saturating_sub(sum(journaled.map(|cycle| cycle.bought.cost_msat)))
        };
        self.misdated_cycle_fees = Spent::new(misdated_msat(HOUR_S), misdated_msat(DAY_S));

        listed.retain(|cycle| !self.cycles.contains_key(&cycle.id));
        self.cycles_in_flight = listed;
    }

    pub(crate) fn follow_clock(&mut self, now_s: u64) {
        for trial in self.trials.values_mut().flatten() {
            trial.last_purchase.follow_clock(now_s);
        }
        self.credited.follow_clock(now_s);
        self.withdrawn.follow_clock(now_s);
    }
}

/// Accounts.
impl Ledger {
    fn open_trials(&self, now_s: u64) -> impl Iterator<Item = &Trial> + Clone {
        self.trials.values().flatten().filter(move |trial| trial.is_open(now_s))
    }

    /// The recent fees that count as evidence of the node's size. Those that only recovered a cost
    /// do not: a neighbour could pay them out of what the node's rebalances pay it.
    fn own_income_msat(&self, now_s: u64) -> u64 {
        let today = now_s / DAY_S;
        let recent = self.recovered.iter().filter(|total| total.day + INCOME_DAYS > today);
        self.income_msat.saturating_sub(sum(recent.map(|total| total.msat)))
    }

    /// Sums trials into an account. Its limit grows with the node's income and the trials' profit.
    fn account<'a>(
        &self,
        level: Level,
        trials: impl Iterator<Item = &'a Trial> + Clone,
        limits: &PaybackLimits,
        now_s: u64,
    ) -> Account {
        let total = |of: fn(&Trial) -> u64| sum(trials.clone().map(of));
        let income_msat = self.own_income_msat(now_s);
        let start_msat = match level {
            Level::Peer => limits.peer_msat.max(income_msat / INCOME_DIVISOR / PEER_DIVISOR),
            Level::Node => limits.node_msat.max(income_msat / INCOME_DIVISOR),
        };
        // Years of profit must not add up to a limit that no month could repay.
        let profit_msat = total(|trial| trial.profit_msat).min(income_msat);

        let indebted = trials.clone().filter(|trial| trial.unrecovered_msat > 0);
        Account {
            level,
            unrecovered_msat: total(|trial| trial.unrecovered_msat),
            reserved_msat: 0,
            limit_msat: start_msat.saturating_add(profit_msat / PROFIT_DIVISOR),
            unsold_sat: sum(indebted.clone().map(|trial| trial.unsold_sat)),
            withdrawn_sat: sum(indebted.clone().map(|trial| trial.withdrawn_sat)),
            rebate_fees_msat: 0,
            new_trial_in_s: indebted
                .map(|trial| trial.last_purchase.remaining_s(TRIAL_S, now_s))
                .min(),
        }
    }

    /// A peer's account, without reservations.
    pub(crate) fn peer_account(&self, peer: &str, limits: &PaybackLimits, now_s: u64) -> Account {
        let trials = self.trials.get(peer).map_or(&[][..], Vec::as_slice);
        let open = trials.iter().filter(|trial| trial.is_open(now_s));
        self.account(Level::Peer, open, limits, now_s)
    }

    /// The node's account, without reservations.
    pub(crate) fn node_account(&self, limits: &PaybackLimits, now_s: u64) -> Account {
        let counted = self.open_trials(now_s);
        let mut account = self.account(Level::Node, counted, limits, now_s);
        account.rebate_fees_msat = self.rebates.unrecovered_msat(now_s);
        account.unrecovered_msat =
            account.unrecovered_msat.saturating_add(account.rebate_fees_msat);
        account
    }
}

/// Notifications. They are recorded here so that a restart does not repeat them.
impl Ledger {
    /// Whether the operator should be told of a peer's unrecovered cost: for the first time since
    /// it was last recovered, or because it has doubled.
    pub(crate) fn take_peer_notice(&mut self, peer: &str, now_s: u64) -> bool {
        let trial = self.trials.get_mut(peer).and_then(|trials| trials.last_mut());
        let Some(trial) = trial.filter(|trial| trial.is_open(now_s)) else { return false };
        let is_due = trial.unrecovered_msat > trial.notified_msat.saturating_mul(2);
        if is_due {
            trial.notified_msat = trial.unrecovered_msat;
        }
        is_due
    }

    /// Whether the operator should be told that the node's limit blocks a rebalance. That is
    /// reported once, and again only after the unrecovered cost has fallen to half of the limit.
    pub(crate) fn take_node_notice(&mut self, account: &Account, is_blocking: bool) -> bool {
        if account.unrecovered_msat <= account.limit_msat / 2 {
            self.is_node_notified = false;
            return false;
        }
        is_blocking && !std::mem::replace(&mut self.is_node_notified, true)
    }
}
