//! The methods of B12 while customers keep paying.

use super::customers::{Customers, FIRST_PAYMENT_S};
use super::{Arm, IDEAL_REVIVE, NOTHING, Options, Rival, world};
use crate::Error;
use crate::b10::arm::EPOCH_S;
use crate::b10::world::{Network, World};
use crate::b11::balancing::exact::{self, Objective};

/// One method on one seed.
pub(super) struct TrafficSample {
    pub(super) name: &'static str,
    /// A share of the customers' payments.
    pub(super) failed: f64,
    /// Those of rebalancing; `None` for an exact solution, which is not cut into cycles.
    pub(super) htlcs: Option<u64>,
    /// `None` for all methods but DEBAL.
    pub(super) fees_msat: Option<u64>,
}

/// The start and the payments of one seed.
pub(super) struct Trial<'a> {
    pub(super) network: &'a Network,
    pub(super) options: &'a Options,
    pub(super) customers: Customers,
    pub(super) seed: u64,
}

impl<'a> Trial<'a> {
    /// The methods that need no simulation.
    pub(super) fn references(&self, rivals: &[Rival]) -> Result<Vec<TrafficSample>, Error> {
        let mut samples = vec![
            self.run_instant(NOTHING, |world| Ok(world.clone()))?,
            self.run_instant(IDEAL_REVIVE, |world| exact::best(world, Objective::TowardsHalf))?,
        ];

        for rival in rivals {
            let mut htlcs = 0;
            let sample = self.run_instant(rival.name, |world| {
                let result = (rival.rebalance)(&world::state(world), self.seed)?;
                htlcs += result.htlcs;
                Ok(world::with_balances(world, &result.held_msat))
            })?;
            samples.push(TrafficSample { htlcs: Some(htlcs), ..sample });
        }
        Ok(samples)
    }

    /// A method that moves at once, before each epoch's payments.
    fn run_instant(
        &self,
        name: &'static str,
        mut rebalance: impl FnMut(&World<'a>) -> Result<World<'a>, Error>,
    ) -> Result<TrafficSample, Error> {
        let mut world = world::start(self.network, self.seed);
        let mut customers = self.customers.clone();

        for epoch in 1..=u64::from(self.options.epochs) {
            world = rebalance(&world)?;
            customers.pay_until(&mut world, FIRST_PAYMENT_S + epoch * EPOCH_S);
        }
        Ok(TrafficSample { name, failed: customers.failed_share(), htlcs: None, fees_msat: None })
    }

    pub(super) fn run_arm(&self, arm: Arm) -> Result<TrafficSample, Error> {
        let epochs = u64::from(self.options.epochs) + 1;
        let mut customers = self.customers.clone();
        let mut lenders = arm.lenders(self.network, self.options, self.seed)?;
        lenders.mute_idle_planners(epochs);

        for _ in 0..epochs {
            lenders.step_with(|world, now_s| customers.pay_until(world, now_s))?;
        }
        Ok(TrafficSample {
            name: arm.name(),
            failed: customers.failed_share(),
            htlcs: Some(lenders.run.tally.htlcs),
            fees_msat: Some(lenders.fees_msat()),
        })
    }
}
