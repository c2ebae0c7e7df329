//! One round's plan: the loans of each circle, and then the ordinary offers (L3).

use crate::Planner;
use crate::circle::Circle;
use crate::failures::Source;
use crate::flow::{Circulation, plan_loans};
use crate::market::Market;
use crate::network::Network;
use crate::search::{Risks, Search};
use debal_cycles::limits::{PLAN_CYCLES, ROUNDS};
use debal_cycles::{Cycle, NodeKey, PlanRequest, Summary};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The fee, in ppm, that a search pays to make a route e times as likely to succeed. A failure
/// costs only an HTLC, so bolder searches follow where the cautious one finds little.
pub(crate) const CAUTION_PPM: [f64; 3] = [100.0, 25.0, 0.002];

/// The inputs of all markets of one round.
struct Round<'a> {
    planner: &'a Planner,
    network: &'a Network,
    request: &'a PlanRequest,
    entropy: u64,
    now_s: u64,
}

impl Planner {
    /// [`Self::plan`] for everything that a leader knows, including the members' limits and loans.
    #[doc(hidden)]
    pub fn plan_request(&mut self, request: &PlanRequest, entropy: u64, now_s: u64) -> Vec<Cycle> {
        self.refresh_estimates(now_s);
        self.failures.forget(now_s);
        self.refusals.forget(now_s);

        // Policies that others report serve this plan only. Routes are checked without them.
        let mut network = Arc::clone(&self.network);
        for (side, policy) in self.failures.corrections(Source::Reported) {
            Arc::make_mut(&mut network).correct(side, policy);
        }

        let mut risks = std::mem::take(&mut self.risks);
        let round = Round { planner: self, network: &network, request, entropy, now_s };
        let cycles = round.plan(&mut risks);
        if Arc::ptr_eq(&network, &self.network) {
            self.risks = risks;
        }
        cycles
    }
}

impl Round<'_> {
    fn plan(&self, risks: &mut Risks) -> Vec<Cycle> {
        let summaries = &self.request.offers;
        let circles = Circle::all(&self.request.lending, self.planner.me, self.network);
        let is_one_circle =
            circles.iter().any(|circle| circle.contains_all(summaries.keys().copied()));
        // Loans cost nothing to claim, and must leave room for all other members.
        let has_whole_plan = is_one_circle || self.request.round >= ROUNDS;
        let circles_limit = if has_whole_plan { PLAN_CYCLES } else { PLAN_CYCLES / 2 };
        let share = if is_one_circle { PLAN_CYCLES } else { circles_limit / circles.len().max(1) };
        let mut cycles = Vec::new();

        // Every circle's loans come first, so that no bid pays for what another circle does freely.
        for circle in &circles {
            let offers = circle.offers(summaries);
            let mut market = self.market(&offers, Some(circle), cycles);
            market.max_cycles = circles_limit.min(market.cycles.len() + share);
            plan_loans(&mut market);
            cycles = self.planner.take_cycles(&mut market);
        }
        // A refresh has no bids (L11).
        if self.request.round >= ROUNDS {
            return cycles;
        }
        for circle in &circles {
            let offers = circle.offers(summaries);
            let mut market = self.market(&offers, Some(circle), cycles);
            market.max_cycles = circles_limit.min(market.cycles.len() + share);
            self.withdraw_served_bids(&mut market);

            if !market.offered.iter().all(|arc| market.is_between_members(*arc)) {
                plan_bids(&mut market, risks);
            }
            if market.has_overdue_request() && market.admit_bystanders() {
                plan_bids(&mut market, risks);
            }
            cycles = self.planner.take_cycles(&mut market);
        }
        if is_one_circle {
            return cycles;
        }

        let mut market = self.market(summaries, None, cycles);
        market.circles = &circles;
        market.withdraw_waiting_bids();
        self.withdraw_served_bids(&mut market);
        plan_bids(&mut market, risks);
        self.planner.take_cycles(&mut market)
    }

    /// A market in which the `planned` cycles have used up their part of the offers.
    fn market<'a>(
        &'a self,
        offers: &'a BTreeMap<NodeKey, Summary>,
        circle: Option<&Circle<'_>>,
        planned: Vec<Cycle>,
    ) -> Market<'a> {
        let Self { planner, network, request, entropy, now_s } = *self;
        let mut market = Market::new(planner, network, offers, &request.avoid, entropy, now_s);
        market.follow_lenders(request);
        if let Some(circle) = circle {
            market.lend_within(circle);
        }
        for (member, urgency) in &request.urgent {
            market.mark_urgent(*member, urgency);
        }
        for (member, max_cycles) in &request.cycle_limits {
            market.limit_cycles(*member, *max_cycles);
        }

        for cycle in planned {
            if let Ok(arcs) = planner.arcs(&cycle) {
                market.add(&arcs, cycle);
            }
        }
        market
    }

    /// A channel that free cycles are refilling does not pay for the rest in the same epoch (L7).
    fn withdraw_served_bids(&self, market: &mut Market<'_>) {
        let free = market.cycles.iter().filter(|cycle| cycle.is_free());
        let mut refilled: Vec<_> = free.flat_map(Cycle::targets).collect();
        refilled.extend(&self.request.refilled);

        for (member, channel) in refilled {
            market.withdraw_bid(member, channel);
        }
    }
}

/// Adds the cycles that bids pay for, or that targets want, over the whole graph.
fn plan_bids(market: &mut Market<'_>, risks: &mut Risks) {
    let enough = market.cycles.len() + (market.members.len() / 4 + 1).min(PLAN_CYCLES / 2);
    let mut search = Search::new(market, std::mem::take(risks));

    'searches: for caution_ppm in CAUTION_PPM {
        market.lifts_bids = caution_ppm == CAUTION_PPM[0] && market.members.len() > 1;
        // The circulation ignores base fees, credit and the order of attempts. A cycle that
        // fails on those bans one of its channels, and a second search finds a route around it.
        for _ in 0..2 {
            let bans = market.banned.len();
            let planned = market.cycles.len();
            let subgraph = search.subgraph(market, caution_ppm);
            Circulation::solve(market, &subgraph, caution_ppm).plan(market);

            if market.cycles.len() >= enough {
                break 'searches;
            }
            if market.banned.len() == bans || market.cycles.len() > planned {
                break;
            }
        }
    }
    *risks = search.finish(market);
}
