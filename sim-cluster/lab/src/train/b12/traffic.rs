//! Runs the rebalancing methods of experiment B12 while customers keep paying, and records their
//! totals after each epoch.
//!
//! An *arm* is one configuration of DEBAL. The *true demand* is the number of forwards in each
//! direction if every payment took its preferred route, and serves as an ideal forecast.

use super::customers::{Customers, FIRST_EPOCH_S, PaymentTotals, Senders, Workload};
use super::demand::Payment;
use super::forecasts::{self, ForecastTable, Forecasts};
use super::measures::depleted_share;
use super::setup::Setup;
use super::{Arm, IDEAL_REVIVE, NO_REBALANCING, Options, Rival, world};
use crate::train::group::announced_limits::{AnnouncedLimits, LimitRule};
use crate::train::group::balancing::Lenders;
use crate::train::group::balancing::exact::{self, Objective};
use crate::train::group::routes::forwarded_arcs;
use crate::train::group::world::{World, key};
use crate::train::group::{DAY_S, EPOCH_S};
use crate::train::{Error, failure};
use debal_text::csv::Field;
use debal_types::NodeKey;
use std::collections::BTreeMap;

/// For generated payments, the true demand is counted over this many epochs (two days) of further
/// payments.
const TRUE_DEMAND_EPOCHS: u64 = 288;

/// The totals of a run up to the end of an epoch.
#[derive(Clone, Copy, Default)]
pub(super) struct Totals {
    pub(super) payments: PaymentTotals,
    /// The HTLCs of rebalancing; `None` for an exact solution, which gives final balances without
    /// the cycles that reach them.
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

    fn of_agents(lenders: &Lenders<'_>, customers: &Customers) -> Self {
        let tally = &lenders.run.tally;
        Self {
            rebate_htlcs: tally.rebate_htlcs,
            costs_msat: tally.costs_msat + tally.rebate_fees_msat,
            inner_costs_msat: tally.inner_costs_msat,
            ..Self::new(&lenders.run.world, customers, Some(tally.htlcs))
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
    /// The capacity of the original network, without the channels that are added for a ring or for
    /// wallets.
    pub(super) capacity_sat: u64,
}

impl TrafficSample {
    /// The second half of the run. In a long run, this leaves out the first correction of the
    /// initial balances.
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

/// Runs methods on one seed's network and payments.
pub(super) struct Trial<'a> {
    pub(super) setup: &'a Setup,
    pub(super) options: &'a Options,
    pub(super) workload: Workload,
    pub(super) forecasts: Option<&'a ForecastTable>,
}

impl<'a> Trial<'a> {
    /// Runs the methods that DEBAL is compared with.
    pub(super) fn run_references(&self, rivals: &[Rival]) -> Result<Vec<TrafficSample>, Error> {
        let mut samples =
            vec![self.run_instant(NO_REBALANCING, LimitRule::Fixed, |_| Ok(Some(0)))?];
        if self.options.no_rivals {
            return Ok(samples);
        }

        // The ideal Revive, which moves all channels as far towards half as is possible, runs only
        // if every node is a member.
        if Arm::Off.start(self.setup, self.options)?.members.len() == self.setup.graph.nodes.len() {
            samples.push(self.run_instant(IDEAL_REVIVE, LimitRule::Fixed, |world| {
                *world = exact::best(world, Objective::TowardsHalf)?;
                Ok(None)
            })?);
        }

        for rival in rivals {
            let mut htlcs = 0;
            let sample = self.run_instant(rival.name, LimitRule::Fixed, |world| {
                let result = (rival.rebalance)(&world::state(world), self.setup.seed)?;
                htlcs += result.htlcs;
                *world = world::with_balances(world, &result.held_msat);
                Ok(Some(htlcs))
            })?;
            samples.push(sample);
        }

        if self.workload.senders.use_ldk() && !self.options.arms().contains(&Arm::Eclair) {
            samples.push(self.run_arm(Arm::Eclair)?);
        }
        Ok(samples)
    }

    /// The payments of the first `epochs`. They are drawn between the nodes of the setup, so that a
    /// ring or wallets do not change the demand.
    fn payments(&self, epochs: u64) -> Result<Vec<Payment>, Error> {
        let Setup { network, schedule, seed, .. } = self.setup;
        if let Some(schedule) = schedule {
            return Ok(schedule.payments.to_vec());
        }
        if network.leaving.iter().filter(|arcs| !arcs.is_empty()).count() < 3 {
            return Err(failure("customers need three nodes with channels; use --demands none"));
        }

        let per_day = u64::from(self.options.payments_per_day) * network.leaving.len() as u64;
        Ok(self.workload.demand.payments(network, epochs, per_day, *seed))
    }

    /// The payments of the run, each from the node that sends it.
    fn sent_payments(&self) -> Result<Vec<Payment>, Error> {
        let mut payments = self.payments(self.setup.epochs.into())?;
        if self.workload.senders == Senders::Wallets {
            // Each payment starts at the wallet behind its sender.
            payments.iter_mut().for_each(|payment| payment.sender += self.setup.graph.nodes.len());
        }
        Ok(payments)
    }

    fn customers(&self, start: &World<'_>, rule: LimitRule) -> Result<Customers, Error> {
        let mut limits = AnnouncedLimits::new(rule, start);
        limits.theta_ppm = self.setup.agents.theta_ppm;
        Customers::new(start, self.sent_payments()?, self.workload, limits)
    }

    fn sample(&self, name: &'static str, world: &World<'_>, totals: Vec<Totals>) -> TrafficSample {
        TrafficSample {
            name,
            totals,
            directions: world.members.iter().map(|node| world.network.leaving[*node].len()).sum(),
            capacity_sat: self.setup.network.graph.edges.iter().map(|edge| edge.capacity_sat).sum(),
        }
    }

    /// Runs a method that rebalances instantly, before each epoch's payments. `rebalance` returns
    /// the number of its HTLCs so far, or `None` for an exact solution.
    fn run_instant(
        &self,
        name: &'static str,
        rule: LimitRule,
        mut rebalance: impl FnMut(&mut World<'a>) -> Result<Option<u64>, Error>,
    ) -> Result<TrafficSample, Error> {
        let mut world = Arm::Off.start(self.setup, self.options)?;
        let mut customers = self.customers(&world, rule)?;

        let mut totals = vec![Totals::new(&world, &customers, Some(0))];
        for epoch in 1..=u64::from(self.setup.epochs) {
            let htlcs = rebalance(&mut world)?;
            customers.pay_until(&mut world, self.workload.start_s() + epoch * EPOCH_S)?;
            totals.push(Totals::new(&world, &customers, htlcs));
        }
        Ok(self.sample(name, &world, totals))
    }

    /// The rows of `--save-demand`.
    pub(super) fn future_demand(&self) -> Result<Vec<Vec<Field>>, Error> {
        let start = Arm::Default.start(self.setup, self.options)?;
        let preference = self.workload.senders.preference();
        forecasts::future_demand(self.setup, &start, &self.sent_payments()?, preference)
    }

    /// Computes the true demand. Given payments are all counted. Generated ones are counted over
    /// `TRUE_DEMAND_EPOCHS` after the run's own.
    fn true_demand(&self) -> Result<BTreeMap<[NodeKey; 2], u32>, Error> {
        let Setup { network, schedule, epochs, .. } = self.setup;
        let epochs = u64::from(*epochs);
        let skipped = if schedule.is_some() { 0 } else { self.payments(epochs)?.len() };
        let preference = self.workload.senders.preference();

        let direction = |arc: usize| [network.arcs[arc].from, network.arcs[arc].to].map(key);
        let mut forwards: BTreeMap<_, u32> =
            (0..network.arcs.len()).map(|arc| (direction(arc), 0)).collect();
        for payment in self.payments(epochs + TRUE_DEMAND_EPOCHS)?.into_iter().skip(skipped) {
            let ends = [payment.sender, payment.recipient];
            for arc in forwarded_arcs(network, ends, payment.amount_msat, preference) {
                *forwards.entry(direction(arc)).or_default() += 1;
            }
        }
        Ok(forwards)
    }

    /// The forecasts from the file of `--forecasts`, or `None` if the arm does not use them.
    fn table(&self, arm: Arm, start: &World<'_>) -> Result<Option<Forecasts>, Error> {
        let Some(table) = self.forecasts.filter(|_| arm.plans_with_table()) else {
            return Ok(None);
        };
        let forecasts = table.forecasts(self.setup, start)?;
        Ok(Some(if arm == Arm::Shuffled { forecasts.shuffled(self.setup.seed) } else { forecasts }))
    }

    /// Runs one arm of DEBAL with simulated agents.
    pub(super) fn run_arm(&self, arm: Arm) -> Result<TrafficSample, Error> {
        let Self { setup, options, workload, .. } = self;
        if !arm.rebalances() {
            return self.run_instant(arm.name(), arm.limit_rule(setup), |_| Ok(Some(0)));
        }

        let start = arm.start(setup, options)?;
        let mut customers = self.customers(&start, arm.limit_rule(setup))?;
        let true_demand = (arm == Arm::TrueDemand).then(|| self.true_demand()).transpose()?;
        let table = self.table(arm, &start)?;

        // The agents may run before the first payment. Those epochs are not measured.
        let quiet_epochs = (workload.start_s() - FIRST_EPOCH_S) / EPOCH_S;
        let epochs = quiet_epochs + u64::from(setup.epochs);
        let mut lenders = arm.lenders(start, setup, options)?;
        lenders.mute_idle_planners(epochs);

        let mut totals = Vec::new();
        for epoch in 0..epochs {
            if epoch == quiet_epochs {
                totals.push(Totals::of_agents(&lenders, &customers));
            }

            let forecast =
                table.as_ref().map(|table| table.counts(epoch.saturating_sub(quiet_epochs)));
            if let Some(forwards) = forecast.or_else(|| true_demand.clone()) {
                lenders.set_next_forecast(forwards);
            }
            lenders.step_with(|world, now_s| customers.pay_until(world, now_s))?;

            if epoch >= quiet_epochs {
                totals.push(Totals::of_agents(&lenders, &customers));
            }
        }
        Ok(self.sample(arm.name(), &lenders.run.world, totals))
    }
}
