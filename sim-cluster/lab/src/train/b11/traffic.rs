//! Simulates the payments of the customers in experiment B11. A sender searches for routes, splits
//! its payment, learns from each HTLC, and gives up after too many failures.
//!
//! An *arc* is one direction of a channel, and `arc ^ 1` is the opposite one.

use super::gossip::{self, Gossip};
use super::router::{Query, Router};
use super::scorer::{HopResult, Scorer};
use super::world::is_due;
use crate::train::group::DAY_S;
use crate::train::group::announced_limits::{AnnouncedLimits, LimitUpdate};
use crate::train::group::demand::{Payment, WorldKind};
use crate::train::group::history::Histories;
use crate::train::group::world::{Network, World, channel};
use debal_plan::topology::random::{Weighted, stream};
use rand::RngExt;

/// A payment is given up after this many failed HTLCs.
const MAX_FAILED_HTLCS: u64 = 10;
/// How far a sender's gossip can lag under `WorldKind::Hard`, in steps of the simulation.
const DELAYS: [usize; 4] = [0, 1, 3, 12];
/// The share of the senders with each of those delays.
const DELAY_SHARES: [f64; 4] = [0.4, 0.3, 0.15, 0.15];
/// A payment is not split into parts that are smaller than this, or than a ninth of its amount.
const MIN_PART_SAT: u64 = 10_000;

/// The totals of all customers.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Totals {
    pub(super) payments: u64,
    pub(super) delivered: u64,
    pub(super) failed_htlcs: u64,
    pub(super) delivered_sat: u64,
    pub(super) fees_msat: u64,
}

/// The arcs of an HTLC, each with its amount in msat.
pub(super) type Hops = Vec<(usize, u64)>;

/// The amount that leaves the sender of an HTLC, including the fees.
pub(super) fn sent_msat(hops: &[(usize, u64)]) -> u64 {
    hops[0].1
}

/// The amount that reaches the recipient of an HTLC.
pub(super) fn delivered_msat(hops: &[(usize, u64)]) -> u64 {
    hops[hops.len() - 1].1
}

#[derive(Clone, Copy)]
struct Failure {
    hop: usize,
    /// Whether the fee was too low. Otherwise the amount exceeds the channel's balance or limit.
    is_underpaid: bool,
}

#[derive(Clone)]
pub(super) struct Traffic {
    pub(super) histories: Histories,
    pub(super) totals: Totals,
    /// Indexed by node: the fees that customers and competitors have paid it.
    pub(super) income_msat: Vec<u64>,
    pub(super) limits: AnnouncedLimits,
    router: Router,
    /// Indexed by node.
    scorers: Vec<Scorer>,
    /// Indexed by node: the weight of its scorer's penalties against fees.
    penalty_weights: Vec<f32>,
    gossip: Gossip,
    /// Indexed by arc: the rates that the current payment's sender knows.
    known_rates: Vec<f32>,
    /// The latest route of each *relation*, which is a recurring pair of a sender and a recipient.
    routes: Vec<Vec<usize>>,
    /// Indexed by arc: the smallest amount that the current payment does not try. Between payments,
    /// these are the capacities.
    limits_sat: Vec<f32>,
    /// The arcs whose limit the current payment has lowered.
    limited_arcs: Vec<usize>,
}

/// The HTLC that delivers `sat` at the rates that `ppm` gives for each arc.
pub(super) fn price(
    network: &Network,
    route: &[usize],
    sat: u64,
    ppm: impl Fn(usize) -> u64,
) -> Hops {
    let mut hops = vec![(0, 0); route.len()];
    let mut msat = sat * 1_000;
    for (hop, arc) in hops.iter_mut().zip(route).rev() {
        *hop = (*arc, msat);
        msat += network.arcs[*arc].policy.base_msat + msat * ppm(*arc) / 1_000_000;
    }
    hops
}

/// Adds the fees of a settled HTLC to the totals of the nodes that have forwarded it.
pub(super) fn credit_fees(network: &Network, hops: &[(usize, u64)], totals_msat: &mut [u64]) {
    for ((_, in_msat), (out, out_msat)) in hops.iter().zip(&hops[1..]) {
        totals_msat[network.arcs[*out].from] += in_msat - out_msat;
    }
}

impl Traffic {
    /// Half of the nodes run lnd, and half LDK.
    pub(super) fn new(network: &Network, kind: WorldKind, relations: usize, seed: u64) -> Self {
        let rng = &mut stream(seed, "b11 senders", 0);
        let scorer =
            |_| if rng.random() { Scorer::Lnd(Vec::new()) } else { Scorer::Ldk(Vec::new()) };
        let nodes = network.leaving.len();
        let mut penalty_weights = vec![1.0; nodes];
        let mut delays = vec![0; nodes];

        if kind == WorldKind::Hard {
            let rng = &mut stream(seed, "b11 hard senders", 0);
            penalty_weights.fill_with(|| 0.1_f32.powf(rng.random()));
            let by_share = Weighted::new(DELAY_SHARES);
            delays.fill_with(|| by_share.draw(rng).map_or(0, |index| DELAYS[index]));
        }

        let router = Router::new(network);
        Self {
            histories: Histories::new(network),
            totals: Totals::default(),
            income_msat: vec![0; nodes],
            limits: AnnouncedLimits::default(),
            scorers: (0..nodes).map(scorer).collect(),
            penalty_weights,
            gossip: Gossip::new(network, delays),
            known_rates: Vec::new(),
            routes: vec![Vec::new(); relations],
            limits_sat: router.links.iter().map(|link| link.capacity_sat).collect(),
            limited_arcs: Vec::new(),
            router,
        }
    }

    pub(super) fn reset_totals(&mut self) {
        self.totals = Totals::default();
        self.income_msat.fill(0);
    }

    /// Publishes the rates to the senders, at the start of a step and after all fees have been set.
    pub(super) fn publish_fees(&mut self, network: &Network, now_s: u64) {
        self.gossip.publish(network, now_s);
        let least_rates = self.gossip.least_rates();
        if is_due(now_s, DAY_S) {
            self.router.recompute_bounds(network, least_rates);
        } else {
            self.router.loosen_bounds(network, &least_rates);
        }
    }

    /// Adapts the members' announced limits to their balances, and records the changes.
    pub(super) fn update_limits(&mut self, world: &World<'_>, now_s: u64) {
        for LimitUpdate { arc, max_msat, .. } in self.limits.follow_balances(world, now_s) {
            let own = &world.network.arcs[*arc];
            let history = &mut self.histories.nodes[own.from].fees;
            history.note_limit(channel(*arc).0, *max_msat < own.policy.max_msat, now_s);
        }
    }

    /// Records an HTLC that has settled, and whose sender is no member.
    pub(super) fn settle(&mut self, network: &Network, hops: &Hops, now_s: u64) {
        self.histories.record(network, hops, None, now_s);
        credit_fees(network, hops, &mut self.income_msat);
    }

    /// Sends a payment, in parts if necessary. Either all parts settle, or none does.
    pub(super) fn pay(&mut self, world: &mut World<'_>, payment: &Payment) {
        self.totals.payments += 1;
        let own = &world.network.leaving[payment.sender];
        let spendable_msat: u64 = own.iter().map(|arc| world.spendable_msat(*arc)).sum();
        if spendable_msat < payment.amount_sat * 1_000 {
            return;
        }

        self.gossip.read(payment.sender, &mut self.known_rates);
        for (arc, limit_sat) in self.gossip.read_limits(payment.sender, &self.limits, payment.at_s)
        {
            self.limits_sat[*arc] = self.limits_sat[*arc].min(*limit_sat);
            self.limited_arcs.push(*arc);
        }

        let mut parts = Vec::new();
        let is_complete = self.send_parts(world, payment, &mut parts);

        // Restore the limits for the next payment.
        let own = &world.network.leaving[payment.sender];
        for arc in self.limited_arcs.drain(..).chain(own.iter().copied()) {
            self.limits_sat[arc] = self.router.links[arc].capacity_sat;
        }

        if !is_complete {
            for hops in &parts {
                self.learn(payment, hops, HopResult::Passed);
            }
            // The parts that have arrived fail back.
            for (arc, msat) in parts.into_iter().flatten().rev() {
                world.local_msat[arc] += msat;
                world.local_msat[arc ^ 1] -= msat;
            }
            return;
        }

        self.totals.delivered += 1;
        self.totals.delivered_sat += payment.amount_sat;
        for hops in &parts {
            self.learn(payment, hops, HopResult::Settled);
            self.settle(&world.network, hops, payment.at_s);
            self.totals.fees_msat += sent_msat(hops) - delivered_msat(hops);
        }
    }

    /// Sends the payment's parts, and returns whether the whole amount has arrived. Each part that
    /// arrives moves its balances at once and is added to `parts`, so that the caller can undo it.
    fn send_parts(
        &mut self,
        world: &mut World<'_>,
        payment: &Payment,
        parts: &mut Vec<Hops>,
    ) -> bool {
        let failure_limit = self.totals.failed_htlcs + MAX_FAILED_HTLCS;
        let mut fee_left_msat = payment.max_fee_msat;
        let mut left_sat = payment.amount_sat;
        let mut part_sat = left_sat;

        while left_sat > 0 && self.totals.failed_htlcs < failure_limit {
            part_sat = part_sat.min(left_sat);
            let Some(hops) = self.route(world, payment, part_sat, fee_left_msat) else {
                // Without a route, the part is halved until it would be too small.
                if part_sat / 2 < MIN_PART_SAT.max(payment.amount_sat / 9) {
                    break;
                }
                part_sat = part_sat.div_ceil(2);
                continue;
            };

            if let Some(failure) = self.first_failure(world, &hops) {
                self.handle_failure(&world.network, payment, &hops, failure);
                continue;
            }

            world.send(&hops);
            fee_left_msat = fee_left_msat.saturating_sub(sent_msat(&hops) - part_sat * 1_000);
            left_sat -= part_sat;
            parts.push(hops);
        }
        left_sat == 0
    }

    /// The earliest hop at which the HTLC fails, if any. A node accepts a fee that is too high, but
    /// not one that is too low.
    fn first_failure(&self, world: &World<'_>, hops: &Hops) -> Option<Failure> {
        hops.iter().enumerate().find_map(|(hop, (arc, msat))| {
            let rate = gossip::rate(world.network.arcs[*arc].policy.ppm);
            let is_underpaid = hop > 0 && self.known_rates[*arc] < rate;
            let max_msat = world.spendable_msat(*arc).min(self.limits.enforced_msat(*arc));
            (is_underpaid || max_msat < *msat).then_some(Failure { hop, is_underpaid })
        })
    }

    /// Updates the sender's knowledge and the nodes' records after a failed HTLC.
    fn handle_failure(
        &mut self,
        network: &Network,
        payment: &Payment,
        hops: &Hops,
        failure: Failure,
    ) {
        let arc = hops[failure.hop].0;
        let sat = (delivered_msat(hops) / 1_000) as f32;
        let scorer = &mut self.scorers[payment.sender];
        for (passed, _) in hops.iter().take(failure.hop).skip(1) {
            scorer.learn(&self.router.links[*passed], sat, HopResult::Passed, payment.at_s);
        }

        // The sender's own channel may have the amount but not the fees. No HTLC leaves then.
        let has_left = failure.hop > 0;
        self.totals.failed_htlcs += u64::from(has_left);

        // lnd applies the channel update in the error, and tries again. LDK ignores it.
        if failure.is_underpaid && matches!(scorer, Scorer::Lnd(_)) {
            self.gossip.update(payment.sender, arc, payment.at_s);
            self.known_rates[arc] = gossip::rate(network.arcs[arc].policy.ppm);
            return;
        }

        self.limits_sat[arc] = scorer.limit_after_failure_sat(sat);
        self.limited_arcs.push(arc);
        if has_left {
            scorer.learn(&self.router.links[arc], sat, HopResult::Failed, payment.at_s);
        }
        if has_left && !failure.is_underpaid {
            self.histories.record(network, hops, Some(failure.hop), payment.at_s);
            self.limits.note_failure(arc);
        }
    }

    fn route(
        &mut self,
        world: &World<'_>,
        payment: &Payment,
        sat: u64,
        max_fee_msat: u64,
    ) -> Option<Hops> {
        for arc in &world.network.leaving[payment.sender] {
            let spendable_sat = (world.spendable_msat(*arc) / 1_000) as f32;
            self.limits_sat[*arc] = self.limits_sat[*arc].min(spendable_sat);
        }

        let query = Query {
            sender: payment.sender,
            recipient: payment.recipient,
            sat: sat as f32,
            max_fee_sat: max_fee_msat as f32 / 1e3,
            scorer: &self.scorers[payment.sender],
            penalty_weight: self.penalty_weights[payment.sender],
            rates: &self.known_rates,
            limits_sat: &self.limits_sat,
            now_s: payment.at_s,
        };

        let route = &mut self.routes[payment.relation];
        let known_ppm = |arc: usize| gossip::ppm(self.known_rates[arc]);
        self.router.find(&query, route).then(|| price(&world.network, route, sat, known_ppm))
    }

    /// Teaches the sender's scorer the result of a part that has arrived.
    fn learn(&mut self, payment: &Payment, hops: &Hops, result: HopResult) {
        let sat = hops.last().map_or(0, |(_, msat)| msat / 1_000) as f32;
        for (arc, _) in &hops[1..] {
            self.scorers[payment.sender].learn(&self.router.links[*arc], sat, result, payment.at_s);
        }
    }
}
