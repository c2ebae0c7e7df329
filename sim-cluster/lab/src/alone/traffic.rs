//! Generates the traffic of those nodes of experiment B9 whose customers come at a steady rate.
//!
//! A *source* is a channel over which payments mostly arrive, and a *sink* one over which they
//! mostly leave.

use super::node::{Htlc, RoutingNode};
use super::run::Customers;
use super::{DAY_S, HOUR_S, networks};
use crate::benchmarks::BenchError;
use crate::train::inputs::FIXED_FEES;
use rand::RngExt;
use rand::seq::IndexedRandom;
use sim_cluster::random::{exponential, normal, stream};

/// A kind of node.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    pub name: &'static str,
    /// The name of the built-in network that contains the node.
    network: &'static str,
    payments_per_day: f64,
    /// The share of payments that go from a source to a sink. The others take any two channels.
    one_way_share: f64,
    /// The daily probability that a channel turns from a sink into a source, or back.
    daily_reversal: f64,
    /// The text of the node's fee rule file.
    pub rules: &'static str,
}

pub const KINDS: [Kind; 3] = [
    // The rates are high towards the sinks, and low towards the sources.
    Kind {
        name: "one way",
        network: "12",
        payments_per_day: 24.0,
        one_way_share: 0.5,
        daily_reversal: 0.0,
        rules: FIXED_FEES,
    },
    // Fees follow the balance, so refilling a channel lowers the rate that the new balance earns.
    Kind {
        name: "router",
        network: "6",
        payments_per_day: 40.0,
        one_way_share: 0.25,
        daily_reversal: 0.03,
        rules: "[default]\nstrategy = proportional\nmin_fee_ppm = 50\nmax_fee_ppm = 1000\n",
    },
    // Payments are few and directions change often, so last week says little about the next.
    Kind {
        name: "quiet",
        network: "7",
        payments_per_day: 4.0,
        one_way_share: 0.4,
        daily_reversal: 0.1,
        rules: FIXED_FEES,
    },
];

/// The customers of one of these kinds of node.
pub struct Steady {
    kind: Kind,
    seed: u64,
    /// Indexed like the node's channels.
    is_sink: Vec<bool>,
}

impl Steady {
    /// Creates a node and its customers. With `drawn`, the node's network is drawn at random from
    /// `seed`, instead of being the kind's built-in one.
    pub fn new(kind: Kind, seed: u64, drawn: bool) -> Result<(RoutingNode, Self), BenchError> {
        let shipped =
            networks::shipped().into_iter().find(|(name, _)| name == kind.network && !drawn);
        let channels =
            shipped.map_or_else(|| networks::drawn(seed), |(_, channels)| Ok(channels))?;
        let node = RoutingNode::new(&channels, kind.rules)?;

        let is_sink = |channel| node.spendable_msat(channel) < node.receivable_msat(channel);
        let is_sink = node.channels.iter().map(is_sink).collect();
        Ok((node, Self { kind, seed, is_sink }))
    }
}

impl Customers for Steady {
    fn hour(&mut self, node: &mut RoutingNode, now_s: u64) {
        let mut rng = stream(self.seed, self.kind.name, now_s);
        node.redraw_other_balances(&mut rng);
        for is_sink in &mut self.is_sink {
            *is_sink ^= rng.random_bool(self.kind.daily_reversal / 24.0);
        }

        // Arrivals are a Poisson process. `clock` is the time into this hour, in units of the mean
        // gap between two payments.
        let mut clock = exponential(&mut rng);
        while clock < self.kind.payments_per_day / 24.0 {
            let at_s = now_s - HOUR_S + (clock / self.kind.payments_per_day * DAY_S as f64) as u64;
            clock += exponential(&mut rng);

            let one_way = rng.random_bool(self.kind.one_way_share);
            // The incoming and the outgoing channel. A one-way payment needs a source and a sink.
            let ends = [false, true].map(|sink| {
                let indices = 0..self.is_sink.len();
                let suitable = indices.filter(|index| !one_way || self.is_sink[*index] == sink);
                suitable.collect::<Vec<usize>>().choose(&mut rng).copied()
            });
            // Amounts are log-normal with a median of 30,000 sat, and fee limits are exponential
            // with a mean of 2,000 ppm.
            let sat = (30_000.0 * (1.2 * normal(&mut rng)).exp()).min(2e6) as u64;
            let max_ppm = (2_000.0 * exponential(&mut rng)) as u64;
            let attempts = rng.random_range(1..=3);

            if let [Some(incoming), Some(outgoing)] = ends
                && incoming != outgoing
            {
                let can_settle = true;
                node.forward(&Htlc {
                    at_s,
                    incoming,
                    outgoing,
                    sat,
                    max_ppm,
                    attempts,
                    can_settle,
                });
            }
        }
    }
}
