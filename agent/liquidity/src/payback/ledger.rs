//! The stored record of purchases and of the sales that recover them.

use super::{Account, Bought, CyclePurchase, DAY_S, INCOME_DAYS, Level, PaybackLimits, Sale};
use super::{Scope, TRIAL_S};
use crate::amount::{hex, scale};
use crate::budget::Spent;
use crate::need::Origin;
use crate::record_time::{RecordTime, is_future};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const HOUR_S: u64 = 3_600;
/// A large node risks this part of its recent fees.
const INCOME_DIVISOR: u64 = 10;
/// One peer gets this part of that, as it does of the default limit.
const PEER_DIVISOR: u64 = 3;
/// This part of a profit is risked again, so that a later loss never undoes all of it.
const PROFIT_DIVISOR: u64 = 2;
/// A clock that is behind by less than this is waited for. Starting over at its time would credit
/// the same forwards twice.
const CLOCK_WAIT_S: u64 = 7 * DAY_S;

fn sum(amounts: impl Iterator<Item = u64>) -> u64 {
    amounts.fold(0, u64::saturating_add)
}

/// A completed automatic rebalance.
pub(crate) struct Purchase<'a> {
    /// The peer's public key, in hex.
    pub(crate) peer: &'a str,
    pub(crate) origin: Origin,
    pub(crate) bought: Bought,
    /// When it began, in Unix seconds.
    pub(crate) at_s: u64,
}

/// The purchases from one peer that followed each other within [`TRIAL_S`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Trial {
    unrecovered_msat: u64,
    /// Only sales of this amount count. Otherwise a channel's other income would pay for losing
    /// rebalances without end.
    unsold_sat: u64,
    /// The fees of those sales beyond the cost.
    profit_msat: u64,
    /// Whether the last purchase was for a target or a threshold.
    for_target: bool,
    /// When `unsold_sat` last rose from zero. Earlier forwards did not use that balance.
    stocked_s: u64,
    last_purchase: RecordTime,
    /// The unrecovered cost of which the operator was last notified.
    notified_msat: u64,
}

impl Trial {
    fn is_open(&self, now_s: u64) -> bool {
        self.last_purchase.is_within(TRIAL_S, now_s)
    }

    /// A loss that the operator has accepted must not stop the other peers' rebalancing.
    fn counts_for_node(&self, scope: Scope) -> bool {
        scope == Scope::All || !self.for_target
    }

    /// Credits the part of a sale that was bought, and returns the cost that it recovers.
    fn credit(&mut self, sale: &mut Sale<'_>) -> u64 {
        if sale.at_s <= self.stocked_s.min(self.last_purchase.at_s) {
            return 0;
        }
        let sold_sat = sale.amount_sat.min(self.unsold_sat);
        let fee_msat = scale(sale.fee_msat, sold_sat, sale.amount_sat.max(1));
        sale.amount_sat -= sold_sat;
        sale.fee_msat -= fee_msat;
        let recovered_msat = fee_msat.min(self.unrecovered_msat);
        self.unsold_sat -= sold_sat;
        self.unrecovered_msat -= recovered_msat;
        self.profit_msat = self.profit_msat.saturating_add(fee_msat - recovered_msat);
        if self.unrecovered_msat == 0 {
            self.notified_msat = 0;
        }
        recovered_msat
    }
}

/// The newest forwards that were credited. Passes read overlapping periods.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Cursor {
    time: RecordTime,
    /// The number of forwards in that second.
    count: usize,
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
    credited: Cursor,
    /// The fees that have recovered costs, by Unix day.
    recovered: Vec<DayTotal>,
    cycles: BTreeMap<String, BookedCycle>,
    is_node_notified: bool,
    /// The node's fees of the last [`INCOME_DAYS`].
    #[serde(skip)]
    income_msat: u64,
    #[serde(skip)]
    pub(crate) cycles_in_flight: Vec<CyclePurchase>,
    /// Recent costs that the cycle journal has dated back under a slow clock.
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
        self.trials.is_empty()
    }

    pub(crate) fn buy(&mut self, purchase: &Purchase<'_>, now_s: u64) {
        let Purchase { peer, origin, bought, at_s } = *purchase;
        if bought.cost_msat == 0 || peer.is_empty() {
            return;
        }
        let trials = self.trials.entry(peer.to_owned()).or_default();
        if !trials.last().is_some_and(|trial| trial.is_open(now_s)) {
            let newest = trials.pop();
            trials.retain(|trial| trial.is_open(now_s));
            trials.extend(newest);
            trials.push(Trial::default());
        }
        let Some(trial) = trials.last_mut() else { return };
        if trial.unsold_sat == 0 {
            trial.stocked_s = at_s;
        }
        trial.unrecovered_msat = trial.unrecovered_msat.saturating_add(bought.cost_msat);
        trial.unsold_sat = trial.unsold_sat.saturating_add(bought.amount_sat);
        trial.for_target = origin == Origin::Target;
        trial.last_purchase.advance(now_s);
    }

    pub(crate) fn credit<'a>(
        &mut self,
        sales: impl Iterator<Item = Sale<'a>>,
        income_msat: u64,
        now_s: u64,
    ) {
        self.income_msat = income_msat;
        if !self.open_trials(now_s).any(|trial| trial.unsold_sat > 0) {
            return;
        }
        let Cursor { time, count } = self.credited;
        let credited_s = time.get(now_s);
        let mut sales: Vec<Sale<'_>> =
            sales.filter(|sale| sale.at_s >= credited_s && !is_future(sale.at_s, now_s)).collect();
        sales.sort_by_key(|sale| sale.at_s);
        let known = sales.partition_point(|sale| sale.at_s == credited_s).min(count);
        let Some(newest_s) = sales.last().map(|sale| sale.at_s) else { return };
        let in_newest_second = sales.len() - sales.partition_point(|sale| sale.at_s < newest_s);
        self.credited.time.advance(newest_s);
        self.credited.count = in_newest_second.max(if newest_s == credited_s { count } else { 0 });

        let mut recovered_msat = 0_u64;
        for mut sale in sales.into_iter().skip(known) {
            let Some(trials) = self.trials.get_mut(&hex(sale.peer)) else { continue };
            for trial in trials.iter_mut().filter(|trial| trial.is_open(now_s)) {
                recovered_msat = recovered_msat.saturating_add(trial.credit(&mut sale));
            }
        }
        self.note_recovered(recovered_msat, now_s);
    }

    fn note_recovered(&mut self, msat: u64, now_s: u64) {
        let day = now_s / DAY_S;
        self.recovered.retain(|total| total.day.abs_diff(day) <= INCOME_DAYS);
        match self.recovered.iter_mut().find(|total| total.day == day) {
            Some(total) => total.msat = total.msat.saturating_add(msat),
            None if msat > 0 => self.recovered.push(DayTotal { day, msat }),
            None => {}
        }
    }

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
            self.buy(&Purchase { peer: &hex(&cycle.peer), origin, bought, at_s }, now_s);
        }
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
        let time = &mut self.credited.time;
        if time.original_s.is_some() || time.at_s > now_s.saturating_add(CLOCK_WAIT_S) {
            time.follow_clock(now_s);
        }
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
        let counted = self.open_trials(now_s).filter(|trial| trial.counts_for_node(limits.scope));
        self.account(Level::Node, counted, limits, now_s)
    }
}

/// Notifications. They are recorded here so that a restart does not repeat them.
impl Ledger {
    /// Whether the operator should hear of a peer's unrecovered cost: for the first time since it
    /// was last recovered, or because it has doubled.
    pub(crate) fn take_peer_notice(&mut self, peer: &str, now_s: u64) -> bool {
        let trial = self.trials.get_mut(peer).and_then(|trials| trials.last_mut());
        let Some(trial) = trial.filter(|trial| trial.is_open(now_s)) else { return false };
        let is_due = trial.unrecovered_msat > trial.notified_msat.saturating_mul(2);
        if is_due {
            trial.notified_msat = trial.unrecovered_msat;
        }
        is_due
    }

    /// Whether the node's limit holds a rebalance back for the first time since half of it was
    /// free.
    pub(crate) fn take_node_notice(&mut self, account: &Account, is_blocking: bool) -> bool {
        if account.unrecovered_msat <= account.limit_msat / 2 {
            self.is_node_notified = false;
            return false;
        }
        is_blocking && !std::mem::replace(&mut self.is_node_notified, true)
    }
}
