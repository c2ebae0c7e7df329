//! Builds the state from which all arms of one seed of B11 start, and runs the events that do not
//! depend on the arm.
//!
//! That state is the network after a history of customers' payments. An *arm* is a strategy of the
//! members, a *candidate* is a node that can be a member, and a *sink* is a node that attracts
//! one-way payments.

use super::WEEK_S;
use super::competitors::Competitors;
use super::traffic::Traffic;
use crate::train::Error;
use crate::train::group::demand::{Demand, WorldKind};
use crate::train::group::world::{Network, World};
use crate::train::group::{DAY_S, START_S};
use debal_plan::topology::random::{beta, stream};
use debal_plan::topology::{Channel, Graph};
use rand::RngExt;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The length of a step of the simulation. Balances are sampled once in each.
pub(super) const STEP_S: u64 = 2 * 3_600;
/// The graph's size is limited, because the customers' route search has tables for each pair of
/// nodes.
const MAX_NODES: usize = 1_000;
/// The share of the channels between non-candidates that get a new random balance each day.
const DAILY_CHURN: f64 = 0.02;
/// The daily probability that such a channel is refilled as if it were reopened, if it leads to a
/// sink and is depleted.
const DAILY_REOPENED: f64 = 0.3;
/// The candidates record their forwards and balances for this long at the end of the history.
const RECORDED_S: u64 = WEEK_S;

/// Whether a task with this period runs in the step at `now_s`. All run when the month begins.
pub(super) const fn is_due(now_s: u64, period_s: u64) -> bool {
    now_s % period_s == START_S % period_s
}

/// The size of the experiment.
#[derive(Clone, Copy)]
pub(super) struct Scale {
    /// The number of candidates. They are never customers. A group of `n` members takes the first
    /// `n` of them.
    pub(super) candidates: usize,
    /// The days of history before the arms start. `WorldKind::Hard` has twice as many, so that its
    /// competitors' fees settle.
    pub(super) history_days: u64,
    /// The days for which the arms run before the measured ones.
    pub(super) skipped_days: u64,
    pub(super) days: u64,
}

impl Scale {
    pub(super) const FULL: Self =
        Self { candidates: 50, history_days: 30, skipped_days: 0, days: 30 };

    /// The time at which the measured days begin.
    pub(super) const fn measured_s(self) -> u64 {
        START_S + self.skipped_days * DAY_S
    }

    pub(super) const fn end_s(self) -> u64 {
        self.measured_s() + self.days * DAY_S
    }
}

/// Builds the network from the channels that are enabled both ways, with reserves of 1 % and
/// without HTLC limits. Parallel channels are merged, and keep the fees of the largest.
pub(super) fn network(graph: &Graph, scale: Scale) -> Result<Network, Error> {
    let nodes = graph.nodes.len();
    if nodes > MAX_NODES {
        return Err(Error::Usage(format!(
            "the graph has {nodes} nodes, and b11 accepts at most {MAX_NODES}; \
             add --nodes 200, or use a smaller --graph"
        )));
    }

    let mut usable: Vec<&Channel> =
        graph.channels.iter().filter(|channel| channel.enabled_both_ways()).collect();
    usable.sort_by_key(|channel| Reverse(channel.capacity_sat));
    let mut merged: BTreeMap<(usize, usize), Channel> = BTreeMap::new();
    for channel in usable {
        let [one, other] = channel.ends;
        let combined = merged.entry((one.min(other), one.max(other)));
        let combined = combined.or_insert_with(|| Channel { capacity_sat: 0, ..channel.clone() });
        combined.capacity_sat += channel.capacity_sat;
        for policy in &mut combined.policies {
            policy.min_msat = 1;
            policy.max_msat = combined.capacity_sat * 1_000;
        }
    }

    let mut network = Network::of_channels(nodes, merged.values());
    for arc in &mut network.arcs {
        arc.reserve_msat = arc.capacity_sat * 1_000 / 100;
    }

    let routers = network.routers().len();
    let connected = network.leaving.iter().filter(|arcs| !arcs.is_empty()).count();
    if routers < scale.candidates || connected < 2 * scale.candidates {
        return Err(Error::Usage(format!(
            "b11 needs {} nodes with 5 to 100 peers and as many others, \
             but the graph has {routers} and {}; use a larger --graph",
            scale.candidates,
            connected - routers
        )));
    }
    Ok(network)
}

/// What happens in every arm of a seed: customers pay, competitors act, and other balances change.
pub(super) struct Events {
    seed: u64,
    demand: Demand,
    competitors: Competitors,
    /// The channels between non-candidates, each given by its first arc (direction). `arc ^ 1` is
    /// the opposite one.
    churning: Vec<usize>,
}

impl Events {
    /// Runs the step that begins at `now_s`. Each value of `month` gives different random payments.
    pub(super) fn step(
        &self,
        world: &mut World<'_>,
        traffic: &mut Traffic,
        month: u64,
        now_s: u64,
    ) {
        // During the history, the future members still act as competitors.
        let members = if now_s < START_S { Vec::new() } else { world.members.clone() };
        self.competitors.act(world, traffic, &members, now_s);
        traffic.histories.note_rates(world, now_s);
        traffic.publish_fees(&world.network, now_s);
        traffic.update_limits(world, now_s);

        for payment in self.demand.payments(month, now_s..now_s + STEP_S) {
            traffic.pay(world, &payment);
            traffic.update_limits(world, payment.at_s);
        }

        self.redraw_balances(world, now_s);
        if is_due(now_s + STEP_S, DAY_S) {
            self.reopen_channels_to_sinks(world, now_s);
        }
        traffic.histories.sample(world, now_s + STEP_S);
    }

    /// Gives a few of the channels without a candidate a new balance.
    fn redraw_balances(&self, world: &mut World<'_>, now_s: u64) {
        let rng = &mut stream(self.seed, "b11 churn", now_s);
        for arc in &self.churning {
            if rng.random_bool(DAILY_CHURN * STEP_S as f64 / DAY_S as f64) {
                let capacity_sat = world.network.arcs[*arc].capacity_sat;
                let local_sat = (capacity_sat as f64 * beta(rng, 0.25)) as u64;
                world.local_msat[*arc] = local_sat * 1_000;
                world.local_msat[arc ^ 1] = (capacity_sat - local_sat) * 1_000;
            }
        }
    }

    /// Refills some depleted channels towards sinks with nine tenths of the sink's balance, which
    /// stands for closing and reopening them.
    fn reopen_channels_to_sinks(&self, world: &mut World<'_>, now_s: u64) {
        let rng = &mut stream(self.seed, "b11 sinks", now_s);
        for arc in self.churning.iter().flat_map(|arc| [*arc, arc ^ 1]) {
            // The draw precedes the test of the balance, so that all arms get the same draws.
            if self.demand.sinks.contains(&world.network.arcs[arc].to)
                && rng.random_bool(DAILY_REOPENED)
                && world.local_share(arc) < 0.1
            {
                let msat = world.local_msat[arc ^ 1] / 10 * 9;
                world.local_msat[arc] += msat;
                world.local_msat[arc ^ 1] -= msat;
            }
        }
    }
}

/// The state from which all arms of a seed start.
pub(super) struct Scenario<'a> {
    pub(super) seed: u64,
    pub(super) scale: Scale,
    pub(super) events: Events,
    /// A world in which every candidate is a member.
    pub(super) world: World<'a>,
    pub(super) traffic: Traffic,
}

impl<'a> Scenario<'a> {
    pub(super) fn new(network: &'a Network, kind: WorldKind, scale: Scale, seed: u64) -> Self {
        let mut world = World::new(network, scale.candidates, seed);
        let has_no_candidate = |number: &usize| {
            let arc = &network.arcs[*number];
            !world.members.contains(&arc.from) && !world.members.contains(&arc.to)
        };
        let churning = (0..network.arcs.len()).step_by(2).filter(has_no_candidate).collect();

        let (history_days, competitors) = match kind {
            WorldKind::Basic => (scale.history_days, Competitors::default()),
            WorldKind::Hard => {
                (2 * scale.history_days, Competitors::new(network, &world.members, seed))
            }
        };

        let first_s = START_S - history_days * DAY_S;
        let span_s = first_s..scale.end_s();
        let demand = Demand::new(network, kind, &world.members, span_s, seed);
        let mut traffic = Traffic::new(network, kind, demand.relations(), seed);
        let events = Events { seed, demand, competitors, churning };

        for now_s in (first_s..START_S).step_by(STEP_S as usize) {
            if now_s == first_s.max(START_S - RECORDED_S) {
                traffic.histories.begin(&world, now_s);
            }
            let month = 0;
            events.step(&mut world, &mut traffic, month, now_s);
        }
        traffic.reset_totals();
        Self { seed, scale, events, world, traffic }
    }
}
