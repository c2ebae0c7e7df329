//! Tries the remaining liquidity of cheap routes before a payment over an expensive one.
//!
//! Payments are ranked by the amount that they should move, so a cheap route on which a large HTLC
//! has failed comes last. By then, expensive payments would have used up the amount that its source
//! channel may send or its target channel needs.

use super::{Candidates, Choice, FINALISTS, TargetProgress};
use crate::search::packing::{Allocation, Solver};
use crate::search::routes::Route;
use std::collections::BTreeMap;

/// The number of attempts to a target channel before a cheaper route may replace the chosen one.
/// Small HTLCs save no fees earlier than that.
const RANKED_ATTEMPTS: usize = 4;
/// The expected saving that justifies an HTLC over a cheaper route. It is a multiple of the highest
/// fee allowed for the attempt cost, which is the amount that any HTLC must be expected to move.
const MIN_SAVING: f64 = 1.0;
/// A cheaper payment may take liquidity that other routes need. Their loss is deducted from the
/// saving with this weight, so that saving fees does not lower the total amount moved.
const LOSS_WEIGHT: f64 = 20.0;

struct Attempt {
    route: usize,
    sat: f64,
    chance: f64,
    /// The expected saving, in millionths of a sat.
    saving: f64,
}

impl Candidates<'_> {
    /// Sets whether cheaper routes are tried. A dry run must not try them, because it assumes that
    /// every payment succeeds.
    pub(crate) fn trying_cheaper(self, tries_cheaper: bool) -> Self {
        Self { tries_cheaper, ..self }
    }

    /// A cheaper payment to the target of `choice`, if its expected saving is worth an HTLC.
    pub(super) fn cheaper_attempt(
        &self,
        choice: &Choice,
        progress: &BTreeMap<u32, TargetProgress>,
        solver: &Solver<'_>,
        allocations: &[Allocation],
        costs: &BTreeMap<u32, f64>,
    ) -> Option<Choice> {
        let target = choice.arcs.last()?;
        if !self.tries_cheaper || progress.get(target)?.attempts < RANKED_ATTEMPTS {
            return None;
        }

        let chosen = self.routes.iter().find(|route| route.arcs == choice.arcs)?;
        let min_saving = MIN_SAVING * costs.get(target)? * self.goal.max_ppm as f64;
        let mut attempts: Vec<Attempt> = (0..self.routes.len())
            .filter_map(|route| self.attempt_instead(route, chosen, choice.sat, costs))
            .filter(|attempt| attempt.saving > min_saving)
            .collect();
        attempts.sort_by(|a, b| b.saving.total_cmp(&a.saving));
        attempts.truncate(FINALISTS);

        for attempt in &mut attempts {
            attempt.saving -= LOSS_WEIGHT * self.expected_loss(attempt, solver, allocations);
        }
        attempts.retain(|attempt| attempt.saving > min_saving);
        let best = attempts.iter().max_by(|a, b| a.saving.total_cmp(&b.saving))?;

        Some(Choice {
            arcs: self.routes.get(best.route)?.arcs.clone(),
            sat: best.sat as u64,
            chance: best.chance,
            yields_sat: best.chance * best.sat,
        })
    }

    /// The amount over `route` that is expected to save most, compared with the chosen payment.
    fn attempt_instead(
        &self,
        route: usize,
        chosen: &Route,
        chosen_sat: u64,
        costs: &BTreeMap<u32, f64>,
    ) -> Option<Attempt> {
        let candidate = self.routes.get(route)?;
        if candidate.arcs.last() != chosen.arcs.last() || !self.is_clear(route) {
            return None;
        }

        let saved_ppm = chosen.milli_ppm.checked_sub(candidate.milli_ppm)? as f64 / 1_000.0;
        let range = self.amount_range(route, costs)?;
        let max_sat = range.min_sat.max(chosen_sat as f64);
        let samples = self.samples.len() as f64;

        let attempt = |(rank, liquidity_sat): (usize, f64)| {
            let sat = liquidity_sat.min(max_sat);
            let chance = 1.0 - rank as f64 / samples;
            // The amount must not leave a remainder that is below the minimum payment.
            let strands_remainder = (1.0..range.min_sat).contains(&(range.max_sat - sat));
            let attempt = Attempt { route, sat, chance, saving: chance * sat * saved_ppm };
            (sat >= range.min_sat && !strands_remainder).then_some(attempt)
        };
        let attempts = self.liquidity_quantiles(route).into_iter().enumerate().filter_map(attempt);
        attempts.max_by(|a, b| a.saving.total_cmp(&b.saving))
    }

    fn expected_loss(
        &self,
        attempt: &Attempt,
        solver: &Solver<'_>,
        allocations: &[Allocation],
    ) -> f64 {
        let Attempt { route, sat, .. } = *attempt;
        let samples = self.samples.iter().zip(allocations).zip(self.liquidity(route));
        let successes = samples.filter(|(_, liquidity_sat)| *liquidity_sat >= sat);
        let losses =
            successes.map(|((limits, best), _)| self.lost_value(solver, route, sat, limits, best));
        losses.sum::<f64>() / self.samples.len() as f64
    }
}
