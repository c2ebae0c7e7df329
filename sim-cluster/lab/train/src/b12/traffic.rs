//! The methods of B12 while customers keep paying.

use super::customers::{Customers, FIRST_PAYMENT_S, PaymentTotals};
use super::{Arm, IDEAL_REVIVE, NOTHING, Options, Rival, world};
use crate::Error;
use crate::group::EPOCH_S;
use crate::group::balancing::exact::{self, Objective};
use crate::group::world::{Network, World, key};
use debal_cycles::NodeKey;
use std::collections::BTreeMap;

/// The true demand is counted over this many epochs of other payments, two days.
const TRUE_DEMAND_EPOCHS: u16 = 288;

/// The totals of a run up to the end of an epoch.
#[derive(Clone, Copy, Default)]
struct Totals {
    payments: PaymentTotals,
    /// Those of rebalancing; `None` for an exact solution, which is not cut into cycles.
    htlcs: Option<u64>,
    /// The rebates' part of those; `None` for all methods but DEBAL.
    rebate_htlcs: Option<u64>,
}

/// Figures for each customer's payment.
pub(super) struct Rates {
    pub(super) failed_first_attempts: f64,
    pub(super) failed: f64,
    pub(super) htlcs: Option<f64>,
    pub(super) rebate_htlcs: Option<f64>,
}

impl Totals {
    fn rates_since(self, earlier: Self) -> Rates {
        let sent = (self.payments.sent - earlier.payments.sent) as f64;
        let share = |now: usize, before: usize| (now - before) as f64 / sent;
        let rate = |now: Option<u64>, before: Option<u64>| {
            Some((now? - before.unwrap_or(0)) as f64 / sent)
        };

        Rates {
            failed_first_attempts: share(
                self.payments.failed_first_attempts,
                earlier.payments.failed_first_attempts,
            ),
            failed: share(self.payments.failed, earlier.payments.failed),
            htlcs: rate(self.htlcs, earlier.htlcs),
            rebate_htlcs: rate(self.rebate_htlcs, earlier.rebate_htlcs),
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
    fn new(name: &'static str, totals: &[Totals], fees_msat: Option<u64>) -> Self {
        let epochs = totals.len() - 1;
        let end = totals[epochs];
        Self {
            name,
            failed: end.rates_since(totals[0]).failed,
            htlcs: end.htlcs,
            fees_msat,
            second_half: end.rates_since(totals[epochs / 2]),
        }
    }
}

/// The start and the payments of one seed.
pub(super) struct Trial<'a> {
    pub(super) network: &'a Network,
    pub(super) options: &'a Options,
    pub(super) customers: Customers,
    /// By arc: the forwards that its sender has counted before the run.
    pub(super) earlier_forwards: Vec<u32>,
    pub(super) seed: u64,
}

impl<'a> Trial<'a> {
    /// The methods that need no simulation.
    pub(super) fn references(&self, rivals: &[Rival]) -> Result<Vec<TrafficSample>, Error> {
        let mut samples = vec![
            self.run_instant(NOTHING, |_| Ok(None))?,
            self.run_instant(IDEAL_REVIVE, |world| {
                *world = exact::best(world, Objective::TowardsHalf)?;
                Ok(None)
            })?,
        ];

        for rival in rivals {
            let mut htlcs = 0;
            let sample = self.run_instant(rival.name, |world| {
                let result = (rival.rebalance)(&world::state(world), self.seed)?;
                htlcs += result.htlcs;
                *world = world::with_balances(world, &result.held_msat);
                Ok(Some(htlcs))
            })?;
            samples.push(sample);
        }
        Ok(samples)
    }

    /// A method that moves at once, before each epoch's payments. It returns its HTLCs so far.
    fn run_instant(
        &self,
        name: &'static str,
        mut rebalance: impl FnMut(&mut World<'a>) -> Result<Option<u64>, Error>,
    ) -> Result<TrafficSample, Error> {
        let mut world = self.options.start.world(self.network, self.seed);
        let mut customers = self.customers.clone();

        let mut totals = vec![Totals::default()];
        for epoch in 1..=u64::from(self.options.epochs) {
            let htlcs = rebalance(&mut world)?;
            customers.pay_until(&mut world, FIRST_PAYMENT_S + epoch * EPOCH_S);
            totals.push(Totals { payments: customers.totals, htlcs, rebate_htlcs: None });
        }
        Ok(TrafficSample::new(name, &totals, None))
    }

    /// By sender and receiver: the forwards of a long series of the customers' payments.
    fn true_demand(&self) -> BTreeMap<[NodeKey; 2], u32> {
        let forwards = self.customers.forwards_in(self.network, TRUE_DEMAND_EPOCHS, self.seed);
        let directions = self.network.arcs.iter().map(|arc| [key(arc.from), key(arc.to)]);
        directions.zip(forwards).collect()
    }

    pub(super) fn run_arm(&self, arm: Arm) -> Result<TrafficSample, Error> {
        let epochs = u64::from(self.options.epochs) + 1;
        let mut customers = self.customers.clone();
        let exact_forwards = (arm == Arm::TrueDemand).then(|| self.true_demand());
        let mut lenders = arm.lenders(self.network, self.options, exact_forwards, self.seed)?;
        lenders.mute_idle_planners(epochs);
        for manager in lenders.run.agents.iter_mut().map(|agent| &mut agent.lone) {
            let count =
                |arc: &usize| (key(self.network.arcs[*arc].to), self.earlier_forwards[*arc]);
            manager.earlier_forwards =
                self.network.leaving[manager.node].iter().map(count).collect();
        }

        let mut totals = Vec::new();
        for _ in 0..epochs {
            lenders.step_with(|world, now_s| customers.pay_until(world, now_s))?;
            totals.push(Totals {
                payments: customers.totals,
                htlcs: Some(lenders.run.tally.htlcs),
                rebate_htlcs: Some(lenders.run.tally.rebate_htlcs),
            });
        }
        Ok(TrafficSample::new(arm.name(), &totals, Some(lenders.fees_msat())))
    }
}
