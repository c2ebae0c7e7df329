//! Chooses a session's next payment, and prices it within the fee limit and the fee budget.

use super::{FeeAllowance, PricedPayment, RunState, Session};
use crate::engine::Outcome;
use crate::engine::pay::FINAL_CLTV_DELTA;
use crate::search::estimator::Beliefs;
use crate::search::routes::{MAX_DELTA, Route};
use crate::search::selection::{Candidates, Choice, NetworkView};

impl Session<'_> {
    /// The next payment to attempt; `None` if no route is worth an HTLC or the budget is exhausted.
    pub(crate) fn next_payment(&mut self) -> Option<PricedPayment> {
        let has_failures =
            self.attempts.iter().any(|attempt| matches!(attempt.outcome, Outcome::Failed { .. }));
        loop {
            self.refresh_routes();
            // The informed choice uses other members' liquidity reports. An unaided choice ignores
            // them, and takes precedence in order to test them.
            let informed = self.choose(&self.state.beliefs, &self.routes, has_failures);
            let unaided = self.unaided_choice(informed.as_ref());
            self.is_testing_report = informed.is_some() && unaided.is_some();
            let Some(choice) = unaided.or(informed) else {
                // Wait for the payments in flight. Without any, give up if the route search is up
                // to date and cannot be widened.
                if !self.in_flight.is_empty() || (self.is_search_current && !self.widen()) {
                    return None;
                }
                // Payments since the last search may have made new routes usable.
                self.needs_search = true;
                continue;
            };

            let Some(payment) = self.price(&choice) else {
                // At the chosen amount the route violates a fee, HTLC or CLTV limit, so drop it.
                self.rejected_routes.insert(choice.arcs.clone());
                self.routes.retain(|route| route.arcs != choice.arcs);
                self.unaided_routes.retain(|route| route.arcs != choice.arcs);
                continue;
            };
            if let Some(budget_msat) = self.remaining_budget_msat()
                && budget_msat < payment.fee_msat
            {
                self.is_budget_exhausted = true;
                return self.fit_to_budget(choice, budget_msat);
            }
            return Some(payment);
        }
    }

    /// The best of `routes` under these liquidity estimates, with its amount. With `tries_cheaper`,
    /// a cheaper route may be preferred although it is less likely to succeed.
    pub(super) fn choose(
        &self,
        beliefs: &Beliefs,
        routes: &[Route],
        tries_cheaper: bool,
    ) -> Option<Choice> {
        let RunState { graph, goal, weights, .. } = &self.state;
        let view = NetworkView { graph, beliefs, held: &self.in_flight_sat, now_s: self.now_s() };
        let lowest_sat = self.rules.lowest_sat.unwrap_or(goal.min_sat);
        Candidates::new(view, goal, routes, *weights)
            .trying_cheaper(tries_cheaper)
            .with_fee_limits(graph, &self.rules.fees, lowest_sat)
            .choose(&self.progress)
    }

    /// Reduces a payment to the largest amount whose fee fits `budget_msat`. It bisects, because
    /// base fees do not scale with the amount.
    fn fit_to_budget(&self, mut choice: Choice, budget_msat: u64) -> Option<PricedPayment> {
        let mut low = self.state.goal.min_sat.max(1);
        let mut high = choice.sat;
        let mut best = None;

        while low < high {
            choice.sat = low.midpoint(high);
            match self.price(&choice) {
                Some(payment) if payment.fee_msat > budget_msat => high = choice.sat,
                payment => {
                    low = choice.sat + 1;
                    best = payment.or(best);
                }
            }
        }
        best
    }

    /// Computes the hop amounts and the fee; `None` if they violate a fee, HTLC or CLTV limit.
    /// If the fee limit allows, they cover the inbound fee of any parallel channel too.
    pub(super) fn price(&self, choice: &Choice) -> Option<PricedPayment> {
        let msat = choice.sat.checked_mul(1_000)?;
        let max_ppm = self.rules.fees.of_route(&choice.arcs, self.state.goal.max_ppm)?;
        let max_fee_msat = u128::from(msat) * u128::from(max_ppm) / 1_000_000;

        let price = |covers_parallel: bool| {
            let hops =
                self.state.graph.price(&choice.arcs, msat, FINAL_CLTV_DELTA, covers_parallel)?;
            // A node may have raised its CLTV delta since the route was found.
            let first = hops.first().filter(|hop| hop.delta <= MAX_DELTA + FINAL_CLTV_DELTA)?;
            let fee_msat = first.amount_msat.checked_sub(msat)?;
            let payment = PricedPayment { choice: choice.clone(), hops, fee_msat };
            (u128::from(fee_msat) <= max_fee_msat).then_some(payment)
        };
        price(true).or_else(|| price(false))
    }

    /// The rest of the run's and the day's fee budget; `None` if both are unlimited.
    fn remaining_budget_msat(&self) -> Option<u64> {
        let FeeAllowance { run_msat, day_msat } = self.state.budget;
        let spent_today_msat =
            || self.journal.day_msat(self.now_s()).saturating_add(self.dry_run_fees_msat);
        let run_msat = run_msat.map(|limit| limit.saturating_sub(self.spent_msat));
        let day_msat = day_msat.map(|limit| limit.saturating_sub(spent_today_msat()));
        run_msat.into_iter().chain(day_msat).min()
    }
}
