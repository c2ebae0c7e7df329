//! The leader's plan for one round: score, circulate, cut into cycles, and share the costs.
//!
//! A circle is a set of members that trust and lend to each other. A market holds the offers that
//! are still open while cycles are planned.

use crate::group::CyclePlanner;
use crate::group::circle::Circle;
use crate::group::circulation::Circulation;
use crate::group::cut::{CycleFlow, PRICING_ATTEMPTS, PlannedGains, Ranking};
use crate::group::failures::Source;
use crate::group::forecast::Forecast;
use crate::group::market::Market;
use crate::group::network::Network;
use crate::group::score::bids;
use crate::group::score::loans::LoanArcs;
use crate::group::score::search::{Risks, Search};
use crate::group::terms::{self, PricedCycle, SkipReason};
use debal_protocol::cycles::limits::{HOPS, PLAN_CYCLES, ROUNDS};
use debal_protocol::cycles::{Cycle, PlanRequest, Summary};
use debal_types::NodeKey;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The fee, in ppm, that a search pays to make a route e (about 2.7) times as likely to succeed.
/// The values are tried in turn: a failure costs only an HTLC, so bolder searches follow where the
/// cautious one finds little.
pub(crate) const CAUTION_PPM: [f64; 3] = [100.0, 25.0, 0.002];
/// The circulations of a circle's loans in one round. Each covers the flow that the previous one
/// could not cut into cycles.
const LOAN_CIRCULATIONS: usize = 3;
/// The most extra circulations that are tried while limits have blocked every cycle. They are worth
/// it because an empty plan ends the epoch's planning.
const BLOCKED_CIRCULATIONS: usize = 12;

/// The inputs of all markets of one round.
struct Round<'a> {
    planner: &'a CyclePlanner,
    network: &'a Network,
    request: &'a PlanRequest,
    forecast: &'a Forecast,
    entropy: u64,
    now_s: u64,
}

impl CyclePlanner {
    /// Plans the cycles of one round from the members' offers, loans and limits.
    ///
    /// # Steps
    ///
    /// 1. **Score.** Each direction of a channel gets a cost for each further sat: for loans from
    ///    its balance's worth and its forecast demand, and for bids from prices, fees and risk.
    /// 2. **Circulate.** The solver finds the cheapest flow that changes no node's total balance.
    /// 3. **Cut into cycles.** That flow is split into routes that one payment each can carry.
    /// 4. **Share the costs.** Each route gets an opener, exact amounts, and each party's share.
    ///
    /// The solver knows no base fees, credit or hop limit. A route that fails on those in step 4
    /// bans one of its arcs, and the steps are repeated on the remaining offers.
    ///
    /// # Order of markets
    ///
    /// The steps run for each circle's loans, then for each circle's bids, and last for the
    /// ordinary offers of all members (L3). Every cycle uses up its part of the offers, so the
    /// cycles of a plan can run concurrently, and none depends on another's success.
    ///
    /// A plan moves no funds by itself: each party checks its own part before it consents.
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
        let forecast = &self.forecast(request);
        let round = Round { planner: self, network: &network, request, forecast, entropy, now_s };
        let cycles = round.plan(&mut risks);

        // The cached risks hold only for the graph without those policies.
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

        // Offering loans costs nothing, so circles could crowd out the other members. They
        // therefore get only half of the plan, unless no other cycles will follow.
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

        // Rounds after the regular ones only respond to lenders' updated loans, and plan no bids
        // (L11).
        if self.request.round >= ROUNDS {
            return cycles;
        }

        // A circle's bids pay for routes through non-members. Once a request is overdue, they also
        // pay bystanders, which are the members that are not parties (L7).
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

        // Members that share no circle trade at their ordinary prices.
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
        let Self { planner, network, request, forecast, entropy, now_s } = *self;
        let mut market = Market::new(planner, network, offers, &request.avoid, entropy, now_s);
        market.forecast = forecast;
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

/// Adds the free cycles between the members of a circle.
fn plan_loans(market: &mut Market<'_>) {
    let earlier_cycles = market.cycles.len();
    let mut gains = PlannedGains::default();

    for _ in 0..LOAN_CIRCULATIONS {
        // 1. Score.
        let loans = LoanArcs::new(market);
        let scored = loans.by_forecast_and_effort();

        // 2. Circulate. The first solution, which weighs forecast demand and the cost of HTLCs and
        // credit, only chooses the arcs. The second sets their amounts from the balances alone, so
        // that all leaders aim at the same balances, and no remainder is left.
        let chosen = Circulation::solve(market, &scored).arcs();
        let circulation = Circulation::solve(market, &loans.restricted_to(chosen).by_worth());

        if !add_loan_cycles(market, circulation, &mut gains) || market.is_full() {
            break;
        }
    }

    if !market.is_full() && market.cycles.len() == earlier_cycles {
        plan_loans_at_any_effort(market, &mut gains);
    }
}

/// Returns whether a cycle was added or an arc banned, so that another circulation would differ.
fn add_loan_cycles(
    market: &mut Market<'_>,
    circulation: Circulation,
    gains: &mut PlannedGains,
) -> bool {
    let changes = |market: &Market<'_>| market.cycles.len() + market.banned.len();
    let changes_before = changes(market);

    // 3. Cut into cycles.
    let mut ranking = Ranking::new(circulation, market, gains);
    while let Some(ranked) = ranking.next_cycle(market) {
        // 4. Share the costs.
        let terms = terms::best(market, &ranked.flow);
        ranking.record(&ranked, terms, market);
    }
    changes(market) > changes_before
}

/// The fallback for a circle that has got no cycle: also uses the arcs that take many HTLCs or much
/// credit.
fn plan_loans_at_any_effort(market: &mut Market<'_>, gains: &mut PlannedGains) {
    let earlier_cycles = market.cycles.len();

    for _ in 0..BLOCKED_CIRCULATIONS {
        let circulation = Circulation::solve(market, &LoanArcs::new(market).by_worth());
        let unit_sat = circulation.unsplit_unit_sat(market.min_sat);
        let mut has_changed = add_loan_cycles(market, circulation, gains);

        // The optimum may spread a flow over routes that each get less than the smallest cycle.
        if !has_changed {
            let scored = LoanArcs::new(market).in_units(unit_sat).by_worth();
            let circulation = Circulation::solve(market, &scored);
            has_changed = add_loan_cycles(market, circulation, gains);
        }

        if !has_changed || market.cycles.len() > earlier_cycles {
            break;
        }
    }
}

/// Adds the cycles that bids pay for, or that move channels towards their targets for free, over
/// the whole graph.
fn plan_bids(market: &mut Market<'_>, risks: &mut Risks) {
    let enough = market.cycles.len() + (market.members.len() / 4 + 1).min(PLAN_CYCLES / 2);
    let mut search = Search::new(market, std::mem::take(risks));

    'searches: for caution_ppm in CAUTION_PPM {
        // The first search values all of a member's bids like its highest, which is called lifting
        // them. `Market::lifts_bids` gives the reason.
        market.lifts_bids = caution_ppm == CAUTION_PPM[0] && market.members.len() > 1;

        // If the first search only bans arcs, a second one finds routes around them.
        for _ in 0..2 {
            let bans = market.banned.len();
            let planned = market.cycles.len();

            // 1. Score.
            let subgraph = search.subgraph(market, caution_ppm);
            let scored = bids::score(market, &subgraph, caution_ppm);

            // 2. Circulate.
            let circulation = Circulation::solve(market, &scored);

            // 3. Cut into cycles.
            let mut attempts = 0;
            for flow in circulation.into_cycles(market.min_sat) {
                if attempts >= PRICING_ATTEMPTS || market.is_full() {
                    break;
                }
                // 4. Share the costs.
                attempts += add_bid_cycles(market, flow);
            }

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

/// Adds the cycles that carry `flow`, and returns the number of attempts to find terms.
///
/// An opener's credit or a member's maximum can limit a cycle. Further cycles then take the rest.
fn add_bid_cycles(market: &mut Market<'_>, mut flow: CycleFlow) -> usize {
    for attempt in 1..=HOPS {
        match terms::best(market, &flow) {
            Ok(PricedCycle { arcs, cycle }) => {
                flow.sat = flow.sat.saturating_sub(cycle.amount_msat() / 1_000);
                market.add(&arcs, cycle);
            }
            // A route that was found with lifted bids may just be too dear for the real ones. Its
            // arcs then stay available to later searches.
            Err(SkipReason::Because(arc)) if attempt == 1 && !market.lifts_bids => {
                market.banned.insert(arc);
                return attempt;
            }
            Err(_) => return attempt,
        }

        if flow.sat < market.min_sat || market.is_full() {
            return attempt;
        }
    }
    HOPS
}
