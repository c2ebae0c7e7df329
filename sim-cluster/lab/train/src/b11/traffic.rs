//! Customers that pay each other: they split payments, learn from their HTLCs and give up.

use super::demand::Payment;
use super::history::Histories;
use super::router::{Query, Router};
use super::scorer::{HopResult, Scorer};
use crate::b10::world::{Network, World};
use debal_topology::random::stream;
use rand::Rng;

const MAX_FAILED_HTLCS: u64 = 10;
/// A customer pays at most this rate and this amount.
const MAX_FEE_PPM: u64 = 5_000;
const MAX_FEE_BASE_MSAT: u64 = 50_000;
/// No part is smaller than this, or than a ninth of its payment.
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
type Hops = Vec<(usize, u64)>;

#[derive(Clone)]
pub(super) struct Traffic {
    pub(super) histories: Histories,
    pub(super) totals: Totals,
    /// By node: the fees that customers have paid it.
    pub(super) income_msat: Vec<u64>,
    router: Router,
    /// By node.
    scorers: Vec<Scorer>,
    /// By relation: its latest route.
    routes: Vec<Vec<usize>>,
    /// By arc. Between payments, these are the capacities.
    limits_sat: Vec<f32>,
    /// The arcs whose limit the current payment has lowered.
    limited: Vec<usize>,
}

fn price(network: &Network, route: &[usize], sat: u64) -> Hops {
    let mut hops = vec![(0, 0); route.len()];
    let mut msat = sat * 1_000;
    for (hop, arc) in hops.iter_mut().zip(route).rev() {
        *hop = (*arc, msat);
        let policy = &network.arcs[*arc].policy;
        msat += policy.base_msat + msat * policy.ppm / 1_000_000;
    }
    hops
}

impl Traffic {
    /// Half of the nodes run lnd, and half LDK.
    pub(super) fn new(network: &Network, relations: usize, seed: u64) -> Self {
        let rng = &mut stream(seed, "b11 senders", 0);
        let scorer =
            |_| if rng.random() { Scorer::Lnd(Vec::new()) } else { Scorer::Ldk(Vec::new()) };
        let router = Router::new(network);
        Self {
            histories: Histories::new(network),
            totals: Totals::default(),
            income_msat: vec![0; network.leaving.len()],
            scorers: (0..network.leaving.len()).map(scorer).collect(),
            routes: vec![Vec::new(); relations],
            limits_sat: router.links.iter().map(|link| link.capacity_sat).collect(),
            limited: Vec::new(),
            router,
        }
    }

    pub(super) fn reset_totals(&mut self) {
        self.totals = Totals::default();
        self.income_msat.fill(0);
    }

    /// All customers learn of new fees at once.
    pub(super) fn update_fees(&mut self, network: &Network) {
        self.router = Router::new(network);
    }

    pub(super) fn pay(&mut self, world: &mut World<'_>, payment: &Payment) {
        self.totals.payments += 1;
        let own = &world.network.leaving[payment.sender];
        let spendable_msat: u64 = own.iter().map(|arc| world.spendable_msat(*arc)).sum();
        if spendable_msat < payment.amount_sat * 1_000 {
            return;
        }
        let mut parts = Vec::new();
        let is_complete = self.send_parts(world, payment, &mut parts);
        for arc in self.limited.drain(..).chain(own.iter().copied()) {
            self.limits_sat[arc] = self.router.links[arc].capacity_sat;
        }
        if !is_complete {
            for hops in &parts {
                self.learn(payment, hops, HopResult::Passed);
            }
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
            self.histories.record(world.network, hops, None, payment.at_s);
            for ((_, in_msat), (out, out_msat)) in hops.iter().zip(&hops[1..]) {
                self.income_msat[world.network.arcs[*out].from] += in_msat - out_msat;
                self.totals.fees_msat += in_msat - out_msat;
            }
        }
    }

    /// Returns whether the whole amount has arrived. Parts that arrive have moved their balances.
    fn send_parts(
        &mut self,
        world: &mut World<'_>,
        payment: &Payment,
        parts: &mut Vec<Hops>,
    ) -> bool {
        let last_failure = self.totals.failed_htlcs + MAX_FAILED_HTLCS;
        let mut fee_left_msat = MAX_FEE_BASE_MSAT + payment.amount_sat * MAX_FEE_PPM / 1_000;
        let mut left_sat = payment.amount_sat;
        let mut part_sat = left_sat;
        while left_sat > 0 && self.totals.failed_htlcs < last_failure {
            part_sat = part_sat.min(left_sat);
            let Some(hops) = self.route(world, payment, part_sat, fee_left_msat) else {
                if part_sat / 2 < MIN_PART_SAT.max(payment.amount_sat / 9) {
                    break;
                }
                part_sat = part_sat.div_ceil(2);
                continue;
            };
            let Some(failed) = world.send(&hops) else {
                fee_left_msat = fee_left_msat.saturating_sub(hops[0].1 - part_sat * 1_000);
                left_sat -= part_sat;
                parts.push(hops);
                continue;
            };
            let arc = hops[failed].0;
            let scorer = &mut self.scorers[payment.sender];
            self.limits_sat[arc] = scorer.limit_after_failure_sat(part_sat as f32);
            self.limited.push(arc);
            // The sender's own channel may have the amount but not the fees. No HTLC leaves then.
            if failed > 0 {
                for (hop, (arc, _)) in hops.iter().enumerate().take(failed + 1).skip(1) {
                    let result = if hop == failed { HopResult::Failed } else { HopResult::Passed };
                    scorer.learn(&self.router.links[*arc], part_sat as f32, result, payment.at_s);
                }
                self.histories.record(world.network, &hops, Some(failed), payment.at_s);
                self.totals.failed_htlcs += 1;
            }
        }
        left_sat == 0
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
            limits_sat: &self.limits_sat,
            now_s: payment.at_s,
        };
        let route = &mut self.routes[payment.relation];
        self.router.find(&query, route).then(|| price(world.network, route, sat))
    }

    /// Records a part that has arrived.
    fn learn(&mut self, payment: &Payment, hops: &Hops, result: HopResult) {
        let sat = hops.last().map_or(0, |(_, msat)| msat / 1_000) as f32;
        for (arc, _) in &hops[1..] {
            self.scorers[payment.sender].learn(&self.router.links[*arc], sat, result, payment.at_s);
        }
    }
}
