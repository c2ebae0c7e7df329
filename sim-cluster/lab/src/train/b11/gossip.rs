//! The fee rates and announced limits that each customer knows, which may be hours old.
//!
//! Ages are counted in steps of the simulation (`STEP_S`). An *arc* is one direction of a channel.

use super::world::STEP_S;
use crate::train::group::announced_limits::{AnnouncedLimits, LateGossip};
use crate::train::group::world::Network;
use std::collections::{BTreeMap, VecDeque};

/// The shortest delay of an announced limit. It applies even to customers who know the current fee
/// rates.
const MIN_DELAY_S: u64 = 300;

/// A rate as a share of the amount, which is how the route search uses it.
pub(super) fn rate(ppm: u64) -> f32 {
    ppm as f32 / 1e6
}

/// The inverse of [`rate`]. It is exact for every rate that a customer would pay.
pub(super) fn ppm(rate: f32) -> u64 {
    (f64::from(rate) * 1e6).round() as u64
}

/// A channel whose current rate a sender has learned from a failure.
#[derive(Clone, Copy)]
struct Update {
    arc: usize,
    /// The time at which gossip brings the sender the same rate, so that this entry can be dropped.
    until_s: u64,
}

/// The announced limits as they are known to all customers with the same gossip delay.
#[derive(Clone)]
struct KnownLimits {
    gossip: LateGossip,
    /// Keyed by arc.
    limits_sat: BTreeMap<usize, f32>,
}

#[derive(Clone)]
pub(super) struct Gossip {
    /// The rates by arc in each of the last steps, newest first.
    rates: VecDeque<Vec<f32>>,
    /// Indexed by node: the age of its graph, in steps.
    delays: Vec<usize>,
    /// Indexed by node.
    updates: Vec<Vec<Update>>,
    /// Indexed by age in steps.
    limits: Vec<KnownLimits>,
}

fn current_rates(network: &Network) -> Vec<f32> {
    network.arcs.iter().map(|arc| rate(arc.policy.ppm)).collect()
}

impl Gossip {
    pub(super) fn new(network: &Network, delays: Vec<usize>) -> Self {
        let steps = delays.iter().max().map_or(1, |longest| longest + 1);
        let known_limits = |age: usize| KnownLimits {
            gossip: LateGossip::new(MIN_DELAY_S.max(age as u64 * STEP_S)),
            limits_sat: BTreeMap::new(),
        };
        Self {
            limits: (0..steps).map(known_limits).collect(),
            rates: vec![current_rates(network); steps].into(),
            updates: vec![Vec::new(); delays.len()],
            delays,
        }
    }

    /// Publishes the current rates, at the start of a step.
    pub(super) fn publish(&mut self, network: &Network, now_s: u64) {
        self.rates.pop_back();
        self.rates.push_front(current_rates(network));
        for updates in &mut self.updates {
            updates.retain(|update| update.until_s > now_s);
        }
    }

    /// For each arc, the lowest rate that any customer may know.
    pub(super) fn least_rates(&self) -> Vec<f32> {
        let mut least = self.rates[0].clone();
        for older in self.rates.iter().skip(1) {
            for (least, rate) in least.iter_mut().zip(older) {
                *least = least.min(*rate);
            }
        }
        least
    }

    /// Overwrites `rates` with those that `sender` knows.
    pub(super) fn read(&self, sender: usize, rates: &mut Vec<f32>) {
        rates.clone_from(&self.rates[self.delays[sender]]);
        for update in &self.updates[sender] {
            rates[update.arc] = self.rates[0][update.arc];
        }
    }

    /// The announced limits that `sender` knows, by arc. Each is given as the smallest amount in
    /// sat that no longer passes.
    pub(super) fn read_limits(
        &mut self,
        sender: usize,
        announced: &AnnouncedLimits,
        now_s: u64,
    ) -> &BTreeMap<usize, f32> {
        let known = &mut self.limits[self.delays[sender]];
        for update in known.gossip.receive(announced, now_s) {
            known.limits_sat.insert(update.arc, (update.max_msat / 1_000 + 1) as f32);
        }
        &known.limits_sat
    }

    /// Lets `sender` see the current rate of an arc ahead of its gossip, as after a failure that
    /// carries a channel update.
    pub(super) fn update(&mut self, sender: usize, arc: usize, now_s: u64) {
        let until_s = now_s - now_s % STEP_S + self.delays[sender] as u64 * STEP_S;
        self.updates[sender].push(Update { arc, until_s });
    }
}
