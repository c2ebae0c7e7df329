//! Other people's payments through one node, and what the node's history shows of them.
//!
//! What is asked of the node must never depend on what it does: both arms of a seed get the same.

use super::job::NOW_S;
use super::{broken, networks};
use async_trait::async_trait;
use debal_bench::BenchError;
use debal_fees::state::{FailedForward, Forward};
use debal_fees::worth::{Demand, Move, worth};
use debal_fees::{NodeState, Options, Rules};
use debal_keeper::StateSource;
use debal_liquidity::{Method, Need, Quote, Reason};
use debal_rebalance::map::Policy;
use debal_rebalance::model::Network;
use debal_train::keeper::{FIXED_FEES, node_state};
use rand::Rng;
use rand::seq::IndexedRandom;
use sim_cluster::random::{exponential, normal, stream};
use std::collections::BTreeMap;
use std::sync::Arc;

pub const HOUR_S: u64 = 3_600;
pub const DAY_S: u64 = 24 * HOUR_S;

/// A swap's two transactions at 1 sat/vB.
const SWAP_COST_MSAT: u64 = 326_000;
/// The defaults of `swaps.max_sat` and `swaps.below`.
const SWAP_MAX_SAT: u64 = 500_000;
const SWAP_BELOW_PERCENT: i64 = 20;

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
    rules: &'static str,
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

/// A node with its customers.
pub struct Traffic {
    pub network: Network,
    pub earned_msat: u64,
    /// Whether every peer sells swaps.
    pub swaps: bool,
    kind: Kind,
    seed: u64,
    /// In the order of the state's channels: the direction that leaves us, and if it is a sink.
    ours: Vec<(u32, bool)>,
    rules: Arc<Rules>,
    state: NodeState,
    /// By channel, also from before the state's week.
    sales_sat: BTreeMap<u64, u64>,
}

impl Traffic {
    pub fn new(kind: Kind, seed: u64, drawn: bool) -> Result<Self, BenchError> {
        let home = networks::shipped().into_iter().find(|(name, _)| name == kind.home && !drawn);
        let lines = home.map_or_else(|| networks::drawn(seed), |(_, lines)| Ok(lines))?;
        let network = Network::new(&lines).without_waiting();
        let (map, sendable) = (network.map(), network.sendable());
        let (mut ours, mut channels) = (Vec::new(), Vec::new());
        for (number, arc) in (0u32..).zip(map.arcs()).filter(|(_, arc)| arc.from == map.me()) {
            ours.push((number, sendable.get(number as usize) < sendable.get(number as usize ^ 1)));
            channels.push((arc.id, arc.capacity_sat, Policy { base_msat: 0, ..arc.policy }));
        }
        let state = node_state(channels, NOW_S).map_err(broken)?;
        let mut files = |name: &str| Err(format!("no file {name}"));
        let rules = Rules::compile(kind.rules, kind.name, &mut files, Options::default());
        let rules = Arc::new(rules.map_err(broken)?);
        let sales_sat = BTreeMap::new();
        Ok(Self {
            network,
            earned_msat: 0,
            swaps: false,
            kind,
            seed,
            ours,
            rules,
            state,
            sales_sat,
        })
    }

    /// What the node can send over all its channels.
    pub fn fortune_msat(&self) -> u64 {
        let sendable = self.network.sendable();
        self.ours.iter().filter_map(|(arc, _)| sendable.get(*arc as usize)).sum()
    }

    /// The peer pays `sat` over a channel, for on-chain funds.
    pub fn swap_in(&self, channel: u64, sat: u64) -> Result<(), BenchError> {
        let mut ours = self.ours.iter().zip(&self.state.channels);
        let arc = ours.find(|(_, it)| it.chan_id == channel).map(|((arc, _), _)| *arc as usize);
        let paid = self.network.balances(|all| {
            let [ours, theirs] = all.get_disjoint_mut([arc?, arc? ^ 1]).ok()?;
            (*theirs, *ours) = (theirs.checked_sub(sat * 1_000)?, *ours + sat * 1_000);
            Some(())
        });
        paid.ok_or_else(|| broken("a swap exceeds the peer's balance"))
    }

    /// Brings the state up to the network's balances, and forgets what is over a week old.
    fn look(&mut self, now_s: u64) {
        let sendable = self.network.sendable();
        for ((arc, _), channel) in self.ours.iter().zip(&mut self.state.channels) {
            let sat = sendable.get(*arc as usize).map_or(0, |msat| msat / 1_000).cast_signed();
            channel.funds.local_balance = sat + channel.funds.capacity / 100;
            channel.funds.remote_balance = channel.funds.capacity - channel.funds.local_balance;
        }
        let (node, since) = (&mut self.state.node, (now_s - 7 * DAY_S).cast_signed());
        node.now = now_s.cast_signed();
        node.forwards.drain(..node.forwards.partition_point(|one| one.timestamp < since));
        let old = node.failed_forwards.partition_point(|one| one.timestamp < since);
        node.failed_forwards.drain(..old);
    }

    /// Sets every fee to what the rules ask at the channel's balance.
    pub fn set_fees(&mut self, now_s: u64) -> Result<(), BenchError> {
        if self.kind.rules == FIXED_FEES {
            return Ok(());
        }
        self.look(now_s);
        let asked = self.state.channels.iter().map(|channel| {
            let (chan_id, demand) = (channel.chan_id, Demand::default());
            worth(&self.rules, &self.state, &Move { chan_id, amount_msat: 1, demand, horizon_h: 1 })
        });
        let asked: Vec<_> = asked.collect::<Result<_, _>>().map_err(broken)?;
        for (channel, asked) in self.state.channels.iter_mut().zip(asked) {
            channel.local_policy.fee_ppm = asked.fee_before_ppm;
        }
        Ok(())
    }

    /// The hour that ends now.
    pub fn hour(&mut self, now_s: u64) {
        let mut rng = stream(self.seed, self.kind.name, now_s);
        self.stir(&mut rng);
        for (_, sink) in &mut self.ours {
            *sink ^= rng.random_bool(self.kind.turns / 24.0);
        }
        let mut at = exponential(&mut rng);
        while at < self.kind.daily / 24.0 {
            let at_s = now_s - HOUR_S + (at / self.kind.daily * DAY_S as f64) as u64;
            at += exponential(&mut rng);
            let one_way = rng.random_bool(self.kind.one_way);
            let ends = [false, true].map(|sink| {
                let fit = (0..).zip(&self.ours).filter(|(_, it)| !one_way || it.1 == sink);
                fit.map(|(place, _)| place).collect::<Vec<usize>>().choose(&mut rng).copied()
            });
            let sat = (30_000.0 * (1.2 * normal(&mut rng)).exp()).min(2e6) as u64;
            let (most_ppm, tries) = (2_000.0 * exponential(&mut rng), rng.random_range(1..=3));
            if let [Some(from), Some(to)] = ends
                && from != to
            {
                self.forward([from, to], sat, (most_ppm as u64, tries), at_s.cast_signed());
            }
        }
    }

    /// Each channel of other nodes gets a new balance about once a day.
    fn stir(&self, rng: &mut impl Rng) {
        let map = self.network.map();
        self.network.balances(|all| {
            for (both, arc) in all.chunks_mut(2).zip(map.arcs().iter().step_by(2)) {
                let [there, back] = both else { continue };
                if arc.from != map.me() && arc.to != map.me() && rng.random_bool(1.0 / 24.0) {
                    let sum = *there + *back;
                    *there = (sum as f64 * networks::share(rng)) as u64;
                    *back = sum - *there;
                }
            }
        });
    }

    /// A payer who pays up to a rate, and tries so often: each failure is in the history.
    fn forward(
        &mut self,
        ends: [usize; 2],
        sat: u64,
        (most_ppm, tries): (u64, usize),
        timestamp: i64,
    ) {
        let end = |at: usize| Some((self.ours.get(at)?.0 as usize, self.state.channels.get(at)?));
        let [Some((into, from)), Some((out, to))] = ends.map(end) else { return };
        let (chan_id_in, chan_id_out) = (from.chan_id, to.chan_id);
        let ppm = to.local_policy.fee_ppm.unsigned_abs();
        let (msat, fee) = (sat * 1_000, sat * ppm / 1_000);
        let node = &mut self.state.node;
        self.network.balances(|all| {
            let sides = all.get_disjoint_mut([into ^ 1, into, out, out ^ 1]);
            let Ok([theirs, gains, ours, leaves]) = sides else { return };
            if ppm > most_ppm || *theirs < msat + fee {
                return;
            }
            if *ours < msat {
                let failed = FailedForward { timestamp, chan_id_out, amt_msat: msat.cast_signed() };
                node.failed_forwards.extend(vec![failed; tries]);
                return;
            }
            (*theirs, *gains) = (*theirs - msat - fee, *gains + msat + fee);
            (*ours, *leaves) = (*ours - msat, *leaves + msat);
            self.earned_msat += fee;
            *self.sales_sat.entry(chan_id_out).or_default() += sat;
            node.forwards.push(Forward {
                timestamp,
                chan_id_in,
                chan_id_out,
                amt_in_sat: (sat + fee / 1_000).cast_signed(),
                amt_out_sat: sat.cast_signed(),
                fee_msat: Some(fee.cast_signed()),
            });
        });
    }
}

#[async_trait(?Send)]
impl StateSource for Traffic {
    async fn state(&mut self, now_s: u64) -> Result<(Arc<Rules>, NodeState), String> {
        self.look(now_s);
        Ok((Arc::clone(&self.rules), self.state.clone()))
    }

    fn sales_sat(&mut self) -> BTreeMap<u64, u64> {
        self.sales_sat.clone()
    }

    async fn quotes(&mut self, need: &Need) -> Vec<Result<Quote, Reason>> {
        let depleted = self.state.channels.iter().any(|it| {
            it.chan_id == need.channel
                && it.funds.local_balance * 100 < it.funds.capacity * SWAP_BELOW_PERCENT
        });
        let sat = need.amount_sat.min(SWAP_MAX_SAT);
        let quote = Quote::new(Method::Swap, sat, SWAP_COST_MSAT, 2 * SWAP_COST_MSAT);
        (self.swaps && depleted).then_some(Ok(quote)).into_iter().collect()
    }
}
