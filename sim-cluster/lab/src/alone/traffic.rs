//! The nodes of B9 whose customers come at a steady rate.

use super::node::{Htlc, RoutingNode};
use super::run::Customers;
use super::{DAY_S, HOUR_S, networks};
use crate::benchmarks::BenchError;
use crate::train::keeper::FIXED_FEES;
use rand::Rng;
use rand::seq::IndexedRandom;
use sim_cluster::random::{exponential, normal, stream};

/// A kind of node.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    pub name: &'static str,
    /// The shipped network that it lives in.
    home: &'static str,
    /// Payments asked of it in a day.
    daily: f64,
    /// The share that comes by a source and leaves by a sink; the others go any way.
    one_way: f64,
    /// Chance in a day that a channel turns from a sink into a source, or back.
    turns: f64,
    pub rules: &'static str,
}

pub const KINDS: [Kind; 3] = [
    // Dear towards its sinks, cheap towards its sources.
    Kind { name: "one way", home: "12", daily: 24.0, one_way: 0.5, turns: 0.0, rules: FIXED_FEES },
    // A refill lowers the fee at which it is sold.
    Kind {
        name: "router",
        home: "6",
        daily: 40.0,
        one_way: 0.25,
        turns: 0.03,
        rules: "[default]\nstrategy = proportional\nmin_fee_ppm = 50\nmax_fee_ppm = 1000\n",
    },
    // Last week says little about the next.
    Kind { name: "quiet", home: "7", daily: 4.0, one_way: 0.4, turns: 0.1, rules: FIXED_FEES },
];

/// The customers of one of these kinds of node.
pub struct Steady {
    kind: Kind,
    seed: u64,
    /// Indexed by the channel's place.
    is_sink: Vec<bool>,
}

impl Steady {
    /// With `drawn`, each seed has a network of its own.
    pub fn new(kind: Kind, seed: u64, drawn: bool) -> Result<(RoutingNode, Self), BenchError> {
        let home = networks::shipped().into_iter().find(|(name, _)| name == kind.home && !drawn);
        let lines = home.map_or_else(|| networks::drawn(seed), |(_, lines)| Ok(lines))?;
        let node = RoutingNode::new(&lines, kind.rules)?;
        let is_sink = |channel| node.spendable_msat(channel) < node.receivable_msat(channel);
        let is_sink = node.channels.iter().map(is_sink).collect();
        Ok((node, Self { kind, seed, is_sink }))
    }
}

impl Customers for Steady {
    fn hour(&mut self, node: &mut RoutingNode, now_s: u64) {
        let mut rng = stream(self.seed, self.kind.name, now_s);
        node.stir(&mut rng);
        for is_sink in &mut self.is_sink {
            *is_sink ^= rng.random_bool(self.kind.turns / 24.0);
        }
        let mut at = exponential(&mut rng);
        while at < self.kind.daily / 24.0 {
            let at_s = now_s - HOUR_S + (at / self.kind.daily * DAY_S as f64) as u64;
            at += exponential(&mut rng);
            let one_way = rng.random_bool(self.kind.one_way);
            let ends = [false, true].map(|sink| {
                let places = 0..self.is_sink.len();
                let fit = places.filter(|place| !one_way || self.is_sink[*place] == sink);
                fit.collect::<Vec<usize>>().choose(&mut rng).copied()
            });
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
