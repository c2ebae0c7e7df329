//! Runs the methods of B12 while customers keep paying, and records their totals after each epoch.

use super::customers::{Customers, FIRST_PAYMENT_S, PaymentTotals, Workload};
use super::measures::depleted_share;
use super::{Arm, IDEAL_REVIVE, Members, NO_REBALANCING, Options, Rival, world};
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
#[derive(Clone, Copy, Default)]
pub(super) struct Totals {
    pub(super) payments: PaymentTotals,
    /// The HTLCs of rebalancing; `None` for an exact solution, which is not cut into cycles.
    htlcs: Option<u64>,
    /// The rebates' part of `htlcs`.
    pub(super) rebate_htlcs: u64,
    /// The members' costs of cycles, of circular payments, and of routing their rebates.
    pub(super) costs_msat: u64,
    /// The part of `costs_msat` that has refilled a channel between two members.
    pub(super) inner_costs_msat: u64,
    pub(super) limit_updates: u64,
    /// The members' funds, apart from their own payments as customers.
    members_funds_msat: i64,
    /// The share of the channels between members that is depleted at this moment.
    depleted: f64,
}

impl Totals {
    fn new(world: &World<'_>, customers: &Customers, htlcs: Option<u64>) -> Self {
        let payments = customers.totals;
        let funds_msat = world.members_funds_msat().cast_signed();
        let inner_channels: Vec<usize> = world::inner_channels(world).collect();

        Self {
            payments,
            htlcs,
            limit_updates: customers.limits.updates.len() as u64,
            members_funds_msat: funds_msat - payments.members_receipts_msat,
            depleted: depleted_share(world, &inner_channels),
            ..Self::default()
        }
    }
}

/// One method's results on one seed, over the whole run or its second half.
#[derive(Clone)]
pub(super) struct TrafficSample {
    pub(super) name: &'static str,
    /// The totals before the first payment of the period, and after each of its epochs.
    totals: Vec<Totals>,
    /// The number of channel directions that leave a member.
    pub(super) directions: usize,
    /// The capacity of the piece, without a ring's or the wallets' channels.
    pub(super) capacity_sat: u64,
}

impl TrafficSample {
    /// The second half of the run. In a long run, it omits the first correction of the network.
    pub(super) fn second_half(&self) -> Self {
        let totals = self.totals[self.epochs() / 2..].to_vec();
        Self { totals, ..*self }
    }

    const fn epochs(&self) -> usize {
        self.totals.len() - 1
    }

    fn last(&self) -> &Totals {
        &self.totals[self.epochs()]
    }

    pub(super) fn days(&self) -> f64 {
        (self.epochs() as u64 * EPOCH_S) as f64 / DAY_S as f64
    }

    /// The growth of a total during the period.
    pub(super) fn added(&self, total: fn(&Totals) -> u64) -> f64 {
        (total(self.last()) - total(&self.totals[0])) as f64
    }

    /// The growth of a total for each 100 payments of the customers.
    pub(super) fn per_100_payments(&self, total: fn(&Totals) -> u64) -> f64 {
        100.0 * self.added(total) / self.added(|totals| totals.payments.sent)
    }

    /// An amount in ppm of all that the customers have delivered.
    pub(super) fn ppm_of_delivered(&self, msat: f64) -> f64 {
        1e6 * msat / self.added(|totals| totals.payments.delivered_msat)
    }

    /// The HTLCs of rebalancing for each 100 payments; `None` for an exact solution.
    pub(super) fn own_htlcs(&self) -> Option<f64> {
        self.last().htlcs.map(|_| self.per_100_payments(|totals| totals.htlcs.unwrap_or(0)))
    }

    /// The members' routing fees, less their costs of rebalancing.
    pub(super) fn income_msat(&self) -> f64 {
        (self.last().members_funds_msat - self.totals[0].members_funds_msat) as f64
    }

    /// The depleted share of the channels between members, as a mean over the epochs.
    pub(super) fn depleted(&self) -> f64 {
        self.totals[1..].iter().map(|totals| totals.depleted).sum::<f64>() / self.epochs() as f64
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
    /// Runs the methods that DEBAL is compared with.
    pub(super) fn run_references(&self, rivals: &[Rival]) -> Result<Vec<TrafficSample>, Error> {
        let mut samples =
            vec![self.run_instant(NO_REBALANCING, LimitRule::Fixed, |_| Ok(Some(0)))?];
        if self.options.no_rivals {
            return Ok(samples);
        }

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

        if self.workload.senders.use_ldk() && !self.options.arms.contains(&Arm::Eclair) {
            samples.push(self.run_arm(Arm::Eclair)?);
        }
        Ok(samples)
    }

    fn customers(&self, start: &World<'_>, rule: LimitRule) -> Result<Customers, Error> {
        Customers::new(self.network, start, self.workload, rule, self.options.epochs, self.seed)
    }

    fn sample(&self, name: &'static str, world: &World<'_>, totals: Vec<Totals>) -> TrafficSample {
        TrafficSample {
            name,
            totals,
            directions: world.members.iter().map(|node| world.network.leaving[*node].len()).sum(),
            capacity_sat: self.network.graph.edges.iter().map(|edge| edge.capacity_sat).sum(),
        }
    }

    /// Runs a method that moves at once, before each epoch's payments. `rebalance` returns its
    /// HTLCs so far.
    fn run_instant(
        &self,
        name: &'static str,
        rule: LimitRule,
        mut rebalance: impl FnMut(&mut World<'a>) -> Result<Option<u64>, Error>,
    ) -> Result<TrafficSample, Error> {
        let mut world = Arm::Default.start(self.network, self.options, self.seed)?;
        let mut customers = self.customers(&world, rule)?;

        let mut totals = vec![Totals::new(&world, &customers, Some(0))];
        for epoch in 1..=u64::from(self.options.epochs) {
            let htlcs = rebalance(&mut world)?;
            customers.pay_until(&mut world, FIRST_PAYMENT_S + epoch * EPOCH_S)?;
            totals.push(Totals::new(&world, &customers, htlcs));
        }
        Ok(self.sample(name, &world, totals))
    }

    /// Counts the forwards of a long series of payments, keyed by the two nodes of each direction.
    fn true_demand(&self, customers: &Customers) -> BTreeMap<[NodeKey; 2], u32> {
        let forwards = customers.forwards_in(self.network, TRUE_DEMAND_EPOCHS, self.seed);
        let directions = self.network.arcs.iter().map(|arc| [key(arc.from), key(arc.to)]);
        directions.zip(forwards).collect()
    }

    pub(super) fn run_arm(&self, arm: Arm) -> Result<TrafficSample, Error> {
        if !arm.has_cycles() {
            return self.run_instant(arm.name(), arm.limit_rule(), |_| Ok(Some(0)));
        }

        let epochs = u64::from(self.options.epochs) + 1;
        let start = arm.start(self.network, self.options, self.seed)?;
        let mut customers = self.customers(&start, arm.limit_rule())?;
        let exact_forwards = (arm == Arm::TrueDemand).then(|| self.true_demand(&customers));
        let mut lenders = arm.lenders(start, self.options, exact_forwards)?;
        lenders.mute_idle_planners(epochs);

        // The first epoch has no customers, so its totals are those before the first payment.
        let mut totals = Vec::new();
        for _ in 0..epochs {
            lenders.step_with(|world, now_s| customers.pay_until(world, now_s))?;

            let tally = &lenders.run.tally;
            totals.push(Totals {
                rebate_htlcs: tally.rebate_htlcs,
                costs_msat: tally.costs_msat + tally.rebate_fees_msat,
                inner_costs_msat: tally.inner_costs_msat,
                ..Totals::new(&lenders.run.world, &customers, Some(tally.htlcs))
            });
        }
        Ok(self.sample(arm.name(), &lenders.run.world, totals))
    }
}
