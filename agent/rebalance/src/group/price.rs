//! Decides whether a free cycle of loans improves the balances enough to justify its HTLCs (L12).
//!
//! The cycle's score, its improvement weighted by forecast demand, must reach a threshold for each
//! HTLC. That threshold is called the price, although nobody pays it. It only leaves cycles out, so
//! leaders that differ in the price or in their forecasts cannot undo each other's work.

use crate::group::CyclePlanner;
use crate::group::circle::Circle;
use crate::group::cut::CycleFlow;
use crate::group::market::{Market, NO_ENTROPY};
use crate::group::worth::Ends;
use debal_protocol::cycles::demand::{CycleScore, PlanScores};
use debal_protocol::cycles::limits::{PLAN_CYCLES, ROUNDS};
use debal_protocol::cycles::{Cycle, PlanRequest};
use debal_types::Bounded;

/// A channel's end is short of balance if it holds at most this share of the capacity. It is the
/// default of `policy.theta`.
const SHORTAGE_SHARE: f64 = 0.2;
/// A cycle is exempt from the price if it moves this share of the capacity to a receiver that is
/// short and has a request. It equals the amount that counts as progress in L2.
const PROGRESS_SHARE: f64 = 0.01;
/// The same for a receiver that is not short. It is higher because most such requests have been
/// served, and only stay open for some epochs.
const LARGE_STEP_SHARE: f64 = 0.05;
/// Until a request is overdue, `PROGRESS_SHARE` must be reached within this many cycles. Smaller
/// cycles would cost many HTLCs, and customers' payments often end the shortage first.
const PROMPT_CYCLES: u64 = 3;

impl Market<'_> {
    /// The price of an HTLC.
    pub(crate) fn htlc_price(&self) -> f64 {
        self.scoring.htlc_price.into()
    }
}

/// The score of a cycle of `sat`, for each of its HTLCs.
pub(crate) fn score_per_htlc(hops: &[Ends], sat: u64) -> f64 {
    hops.iter().map(|hop| hop.score(0, sat)).sum::<f64>() * sat as f64 / hops.len() as f64
}

/// Whether a cycle of `sat` reaches the price, or is exempt from it. The cycle is a part of a flow
/// of `flow_sat`, whose rest further cycles can carry.
pub(crate) fn is_met(htlc_price: f64, hops: &[Ends], sat: u64, flow_sat: u64) -> bool {
    is_waived(hops, sat, flow_sat) || score_per_htlc(hops, sat) >= htlc_price
}

/// Roughly the smallest amount of `flow` that still meets the price; `None` if even the whole flow
/// does not. Used to explain a plan to the operator.
pub(crate) fn min_sat(market: &Market<'_>, flow: &CycleFlow) -> Option<u64> {
    let hops: Vec<Ends> = flow.arcs.iter().filter_map(|arc| Ends::of(market, *arc)).collect();
    let smaller = |sat: &u64| (*sat > 1).then(|| sat - sat.div_ceil(10));
    let amounts = std::iter::successors(Some(flow.sat), smaller);
    amounts.take_while(|sat| is_met(market.htlc_price(), &hops, *sat, flow.sat)).last()
}

/// Whether a cycle serves a request well enough to be exempt from the price.
///
/// If free cycles make no progress on a request, its member pays for a rebalance alone (L6), so the
/// price must not hold such cycles up. A credit or HTLC limit can split a flow into several small
/// cycles, so the whole flow counts as progress, as far as one epoch can carry it.
fn is_waived(hops: &[Ends], sat: u64, flow_sat: u64) -> bool {
    let makes_progress = |hop: &Ends| {
        let is_short = hop.held_sat <= SHORTAGE_SHARE * hop.capacity_sat;
        let share = if is_short { PROGRESS_SHARE } else { LARGE_STEP_SHARE };
        // The small remainders of served requests would otherwise all be exempt.
        let cycles = match (hop.is_overdue, is_short) {
            (true, _) => PLAN_CYCLES as u64 * u64::from(ROUNDS),
            (false, true) => PROMPT_CYCLES,
            (false, false) => 1,
        };
        let moved_sat = flow_sat.min(sat.saturating_mul(cycles)).max(sat);
        moved_sat as f64 >= hop.capacity_sat * share
    };

    // A route that improves every hop is exempt too, because a member's own payment could take it,
    // and would pay the others' fees.
    let improves_every_hop = || hops.iter().all(|hop| hop.gain(0, sat) > 0.0);

    let mut requested = hops.iter().filter(|hop| hop.is_requested);
    requested.any(|hop| hop.is_below_target() || makes_progress(hop) || improves_every_hop())
}

impl CyclePlanner {
    /// The scores of the `cycles` that were planned for `request`; `None` if none has a score.
    pub fn scores(
        &self,
        request: &PlanRequest,
        cycles: &[Cycle],
        now_s: u64,
    ) -> Option<PlanScores> {
        if !cycles.iter().any(Cycle::is_free) {
            return None;
        }

        let price = f64::from(self.scoring.htlc_price);
        let forecast = self.forecast(request);
        let circle = Circle::of(&request.lending);
        let offers = circle.offers(&request.offers);
        let mut market =
            Market::new(self, &self.network, &offers, &request.avoid, NO_ENTROPY, now_s);
        market.forecast = &forecast;
        market.follow_lenders(request);
        market.lend_within(&circle);

        // Each cycle is scored on the balances that the earlier ones leave.
        let scores = Bounded::first_of(cycles.iter().map(|cycle| {
            let arcs = self.arcs(cycle).ok()?;
            let hops: Option<Vec<Ends>> = arcs.iter().map(|arc| Ends::of(&market, *arc)).collect();
            let is_lent = cycle.is_free() && arcs.iter().all(|arc| market.is_between_members(*arc));
            market.add(&arcs, cycle.clone());

            let hops = hops.filter(|_| is_lent)?;
            let sat = cycle.amount_msat() / 1_000;
            let by_hop = (0..).zip(hops.iter().map(|hop| hop.score(0, sat)));
            let (best_hop, _) = by_hop.max_by(|(_, one), (_, other)| one.total_cmp(other))?;
            Some(CycleScore {
                percent: (100.0 * score_per_htlc(&hops, sat) / price) as u32,
                best_hop,
            })
        }));

        let PlanRequest { epoch, round, .. } = *request;
        let has_score = scores.iter().any(Option::is_some);
        has_score.then_some(PlanScores { epoch, round, forecaster: forecast.source, scores })
    }
}
