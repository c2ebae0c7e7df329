//! The gains of an arm, and the arm in which each member rebalances alone.
//!
//! A lone member uses the planner as a group of one, so that the arms differ only in cooperation.

use super::offers::{MIN_SAT, Quotes, VALUE_PPM};
use crate::group::tally::Tally;
use crate::group::world::{World, key};
use crate::group::{EPOCH_S, PLANS, START_S, blank};
use debal_cycles::Outcome;
use debal_joint::{Planner, Prior};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const EPOCHS: u64 = 144;
/// `caps.fees_hour_sat` and `caps.fees_day_sat`.
const BUDGETS: [(u64, u64); 2] = [(HOUR_S, 1_000_000), (86_400, 5_000_000)];
/// An arm is at rest once an hour adds less than this share to the liquidity that it has restored.
const AT_REST: f64 = 0.01;
/// A member with less budget than this waits for more.
const SHORT_MSAT: u64 = 20_000;
const HOUR_S: u64 = 3_600;

impl Tally {
    pub(super) fn gain_sat(&self) -> f64 {
        self.gains_sat.iter().sum()
    }

    /// Ends an epoch, and returns whether the arm has converged.
    pub(super) fn end_epoch(&mut self, world: &World<'_>) -> bool {
        self.lacks_sat.push(world.group_lack_sat());
        let Some([hour_ago, .., now]) =
            self.lacks_sat.last_chunk::<{ (HOUR_S / EPOCH_S) as usize + 1 }>()
        else {
            return false;
        };
        hour_ago - now <= AT_REST * (self.lack_sat - now)
    }

    /// Reads the gains from the balances.
    pub(super) fn close(&mut self, before: &World<'_>, after: &World<'_>) {
        for node in &before.members {
            let restored = before.lack_sat(*node) as f64 - after.lack_sat(*node) as f64;
            let fees = (before.funds_msat(*node) as f64 - after.funds_msat(*node) as f64) / 1e3;

            (self.restored_sat, self.fees_sat) =
                (self.restored_sat + restored, self.fees_sat + fees);
            self.gains_sat.push(restored * f64::from(VALUE_PPM) / 1e6 - fees);
        }
    }
}

/// One member's own circular payments.
#[derive(Default)]
pub(super) struct Lone {
    pub(super) node: usize,
    /// Times and fees.
    spent_msat: Vec<(u64, u64)>,
    /// The last time that it found nothing to do, and its balances then.
    rested: (u64, Vec<u64>),
    /// In a group: its quotes for rebalancing alone.
    pub(super) quotes: Quotes,
    /// Whether it may have a lone route. One that has just tried them all has none.
    pub(super) has_routes: bool,
}

impl Lone {
    pub(super) fn new(node: usize) -> Self {
        Self { node, has_routes: true, ..Self::default() }
    }

    /// `cycles_msat` returns the cost of its cycles since a given time.
    pub(super) fn budget_msat(&self, now_s: u64, cycles_msat: impl Fn(u64) -> u64) -> u64 {
        let left = BUDGETS.map(|(window_s, limit_msat)| {
            let since_s = now_s - window_s + 1;
            let own = self.spent_msat.iter().filter(|it| it.0 >= since_s).map(|it| it.1);
            limit_msat.saturating_sub(own.sum::<u64>() + cycles_msat(since_s))
        });
        left[0].min(left[1])
    }

    pub(super) fn needs(&self, world: &World<'_>) -> Vec<usize> {
        let arcs = world.network.leaving[self.node].iter().copied();
        arcs.filter(|arc| world.need_sat(*arc) > 0).collect()
    }

    fn balances_sat(&self, world: &World<'_>) -> Vec<u64> {
        world.network.leaving[self.node].iter().map(|arc| world.local_sat(*arc)).collect()
    }

    /// Whether it has found nothing to do within the hour, and has had no new need or source since.
    pub(super) fn is_resting(&self, world: &World<'_>, now_s: u64) -> bool {
        let mut pairs = self
            .rested
            .1
            .iter()
            .zip(self.balances_sat(world))
            .zip(&world.network.leaving[self.node]);
        now_s / EPOCH_S < (self.rested.0 + HOUR_S) / EPOCH_S
            && pairs.all(|((then, now), arc)| {
                let capacity_sat = world.network.arcs[*arc].capacity_sat;
                let distance = |sat: u64| sat.abs_diff(capacity_sat / 2);
                distance(now) < distance(*then) + MIN_SAT.max(capacity_sat / 20)
            })
    }

    /// Pays until no route to `needs` is worth an HTLC, or the budget ends.
    pub(super) fn rebalance(
        &mut self,
        world: &mut World<'_>,
        planner: &mut Planner,
        (needs, mut budget_msat): (&[usize], u64),
        tally: &mut Tally,
        now_s: u64,
    ) {
        for round in 0..PLANS {
            let summary = world.lone_summary(self.node, needs, budget_msat);
            let offers = BTreeMap::from([(key(self.node), summary)]);
            let cycles = planner.plan(&offers, &BTreeSet::new(), round, now_s);
            if cycles.is_empty() {
                break;
            }
            for cycle in cycles {
                let outcome = world.pay(&cycle, self.node);
                planner.learn_unreported(&cycle, &outcome, now_s);
                tally.count(&cycle, outcome);
                if outcome == Outcome::Committed {
                    budget_msat -= cycle.fee_msat();
                    self.spent_msat.push((now_s, cycle.fee_msat()));
                }
            }
        }
        self.rested = (now_s, self.balances_sat(world));
    }

    /// Whether it has too little of this hour's budget left to go on.
    pub(super) fn is_short(budget_msat: u64) -> bool {
        budget_msat < SHORT_MSAT
    }
}

/// Each member in turn, with its own knowledge only, until all are at rest.
pub(super) fn alone(mut world: World<'_>) -> Tally {
    let (before, blank, mut tally) =
        (world.clone(), blank(&world, Prior::Model), Tally::new(&world));
    let member = |node: &usize| (Lone::new(*node), blank.fork(key(*node)));
    let mut members: Vec<(Lone, Planner)> = world.members.iter().map(member).collect();
    for epoch in 0..EPOCHS {
        let now_s = START_S + epoch * EPOCH_S;
        for (lone, planner) in &mut members {
            let budget_msat = lone.budget_msat(now_s, |_| 0);
            if lone.is_resting(&world, now_s) || Lone::is_short(budget_msat) {
                continue;
            }
            let (needs, mut own) = (lone.needs(&world), world.lone_summary(lone.node, &[], 0));
            own.epoch = epoch;
            planner.learn_summary(key(lone.node), &own, now_s);
            lone.rebalance(&mut world, planner, (&needs, budget_msat), &mut tally, now_s);
        }
        if tally.end_epoch(&world) {
            break;
        }
    }
    tally.close(&before, &world);
    tally
}
