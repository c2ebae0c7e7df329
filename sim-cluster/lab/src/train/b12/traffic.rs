//! The methods of B12 while customers keep paying.

use super::customers::{Customers, FIRST_PAYMENT_S, PaymentTotals, Senders, Workload};
use super::{Arm, IDEAL_REVIVE, Members, NOTHING, Options, Rival, world};
use crate::train::Error;
use crate::train::group::announced_limits::LimitRule;
use crate::train::group::balancing::exact::{self, Objective};
use crate::train::group::world::{Network, World, key};
use crate::train::group::{DAY_S, EPOCH_S};
use debal_types::NodeKey;
use std::collections::BTreeMap;

/// The true demand is counted over this many epochs of other payments, two days.
const TRUE_DEMAND_EPOCHS: u16 = 288;

/// The totals of a run up to the end of an epoch.
#[derive(Clone, Copy)]
struct Totals {
    payments: PaymentTotals,
    /// The HTLCs of rebalancing; `None` for an exact solution, which is not cut into cycles.
    htlcs: Option<u64>,
    /// The rebates' part of those; `None` for all methods but DEBAL.
    rebate_htlcs: Option<u64>,
    /// The members' funds, apart from their own payments as customers.
    members_funds_msat: i64,
    limit_updates: usize,
}

/// Figures for each customer's payment, unless they name another unit.
pub(super) struct Rates {
    pub(super) failed_first_attempts: f64,
    pub(super) failed: f64,
    pub(super) infeasible: f64,
    pub(super) failed_htlcs: f64,
    pub(super) failed_htlcs_at_members: f64,
    pub(super) customer_fee_ppm: f64,
    /// Routing fees less the costs of rebalancing, as a share of all that was delivered.
    pub(super) members_income_ppm: f64,
    pub(super) htlcs: Option<f64>,
    pub(super) rebate_htlcs: Option<f64>,
    /// The channel updates of each of the members' directions in a day.
    pub(super) updates_per_day: f64,
}

impl Totals {
    fn new(world: &World<'_>, customers: &Customers) -> Self {
        let payments = customers.totals;
        Self {
            payments,
            htlcs: None,
            rebate_htlcs: None,
            members_funds_msat: world.members_funds_msat().cast_signed()
                - payments.members_receipts_msat,
            limit_updates: customers.limits.updates.len(),
        }
    }

    /// `direction_days` is the time between the two, times the number of the members' directions.
    fn rates_since(self, earlier: Self, direction_days: f64) -> Rates {
        let added = |total: fn(PaymentTotals) -> u64| {
            (total(self.payments) - total(earlier.payments)) as f64
        };
        let sent = added(|totals| totals.sent);
        let delivered_msat = added(|totals| totals.delivered_msat);
        let income_msat = (self.members_funds_msat - earlier.members_funds_msat) as f64;
        let rate = |now: Option<u64>, before: Option<u64>| {
            Some((now? - before.unwrap_or(0)) as f64 / sent)
        };

        Rates {
            failed_first_attempts: added(|totals| totals.failed_first_attempts) / sent,
            failed: added(|totals| totals.failed) / sent,
            infeasible: added(|totals| totals.infeasible) / sent,
            failed_htlcs: added(|totals| totals.failed_htlcs) / sent,
            failed_htlcs_at_members: added(|totals| totals.failed_htlcs_at_members) / sent,
            customer_fee_ppm: 1e6 * added(|totals| totals.fees_msat) / delivered_msat,
            members_income_ppm: 1e6 * income_msat / delivered_msat,
            htlcs: rate(self.htlcs, earlier.htlcs),
            rebate_htlcs: rate(self.rebate_htlcs, earlier.rebate_htlcs),
            updates_per_day: (self.limit_updates - earlier.limit_updates) as f64 / direction_days,
        }
    }
}

/// One method on one seed.
pub(super) struct TrafficSample {
    pub(super) name: &'static str,
    /// A share of the customers' payments.
    pub(super) failed: f64,
    pub(super) htlcs: Option<u64>,
    /// `None` for all methods but DEBAL.
    pub(super) fees_msat: Option<u64>,
    /// In a long run, this omits the first correction of the network.
    pub(super) second_half: Rates,
}

impl TrafficSample {
    /// `totals` has those before the first payment, and after each epoch of payments.
    fn new(name: &'static str, world: &World<'_>, totals: &[Totals]) -> Self {
        let epochs = totals.len() - 1;
        let end = totals[epochs];

        let directions =
            world.members.iter().flat_map(|node| &world.network.leaving[*node]).count();
        let since = |epoch: usize| {
            let days = ((epochs - epoch) as u64 * EPOCH_S) as f64 / DAY_S as f64;
            end.rates_since(totals[epoch], directions as f64 * days)
        };
        Self {
            name,
            failed: since(0).failed,
            htlcs: end.htlcs,
            fees_msat: None,
            second_half: since(epochs / 2),
        }
    }
}

/// The start and the payments of one seed.
pub(super) struct Trial<'a> {
    pub(super) network: &'a Network,
    pub(super) options: &'a Options,
    pub(super) workload: Workload,
    pub(super) seed: u64,
}

impl<'a> Trial<'a> {
    /// The methods that need no simulation.
    pub(super) fn references(&self, rivals: &[Rival]) -> Result<Vec<TrafficSample>, Error> {
        let mut samples = vec![self.run_instant(NOTHING, LimitRule::Fixed, |_| Ok(None))?];
        if self.options.members == Members::All {
            samples.push(self.run_instant(IDEAL_REVIVE, LimitRule::Fixed, |world| {
                *world = exact::best(world, Objective::TowardsHalf)?;
                Ok(None)
            })?);
        }

        for rival in rivals {
            let mut htlcs = 0;
            let sample = self.run_instant(rival.name, LimitRule::Fixed, |world| {
                let result = (rival.rebalance)(&world::state(world), self.seed)?;
                htlcs += result.htlcs;
                *world = world::with_balances(world, &result.held_msat);
                Ok(Some(htlcs))
            })?;
            samples.push(sample);
        }

        let is_listed = self.options.arms.contains(&Arm::Eclair);
        if self.workload.senders == Senders::Ldk && !self.options.no_rivals && !is_listed {
            samples.push(self.run_arm(Arm::Eclair)?);
        }
        Ok(samples)
    }

    fn customers(&self, start: &World<'_>, rule: LimitRule) -> Result<Customers, Error> {
        Customers::new(start, self.workload, rule, self.options.epochs, self.seed)
    }

    /// A method that moves at once, before each epoch's payments. It returns its HTLCs so far.
    fn run_instant(
        &self,
        name: &'static str,
        rule: LimitRule,
        mut rebalance: impl FnMut(&mut World<'a>) -> Result<Option<u64>, Error>,
    ) -> Result<TrafficSample, Error> {
        let mut world = Arm::Default.start(self.network, self.options, self.seed);
        let mut customers = self.customers(&world, rule)?;

        let mut totals = vec![Totals::new(&world, &customers)];
        for epoch in 1..=u64::from(self.options.epochs) {
            let htlcs = rebalance(&mut world)?;
            customers.pay_until(&mut world, FIRST_PAYMENT_S + epoch * EPOCH_S)?;
            totals.push(Totals { htlcs, ..Totals::new(&world, &customers) });
        }
        Ok(TrafficSample::new(name, &world, &totals))
    }

    /// By sender and receiver: the forwards of a long series of the customers' payments.
    fn true_demand(&self, customers: &Customers) -> BTreeMap<[NodeKey; 2], u32> {
        let forwards = customers.forwards_in(self.network, TRUE_DEMAND_EPOCHS, self.seed);
        let directions = self.network.arcs.iter().map(|arc| [key(arc.from), key(arc.to)]);
        directions.zip(forwards).collect()
    }

    pub(super) fn run_arm(&self, arm: Arm) -> Result<TrafficSample, Error> {
        if !arm.has_cycles() {
            return self.run_instant(arm.name(), arm.limit_rule(), |_| Ok(None));
        }

        let epochs = u64::from(self.options.epochs) + 1;
        let start = arm.start(self.network, self.options, self.seed);
        let mut customers = self.customers(&start, arm.limit_rule())?;
        let exact_forwards = (arm == Arm::TrueDemand).then(|| self.true_demand(&customers));
        let mut lenders = arm.lenders(start, self.options, exact_forwards)?;
        lenders.mute_idle_planners(epochs);

        let earlier_forwards = customers.forwards_in(self.network, self.options.history, self.seed);
        for manager in lenders.run.agents.iter_mut().map(|agent| &mut agent.lone) {
            let count = |arc: &usize| (key(self.network.arcs[*arc].to), earlier_forwards[*arc]);
            manager.earlier_forwards =
                self.network.leaving[manager.node].iter().map(count).collect();
        }

        let mut totals = Vec::new();
        for _ in 0..epochs {
            lenders.step_with(|world, now_s| customers.pay_until(world, now_s))?;
            totals.push(Totals {
                htlcs: Some(lenders.run.tally.htlcs),
                rebate_htlcs: Some(lenders.run.tally.rebate_htlcs),
                ..Totals::new(&lenders.run.world, &customers)
            });
        }

        let sample = TrafficSample::new(arm.name(), &lenders.run.world, &totals);
        Ok(TrafficSample { fees_msat: Some(lenders.fees_msat()), ..sample })
    }
}
