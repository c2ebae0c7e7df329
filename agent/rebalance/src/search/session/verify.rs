//! Tests other members' liquidity reports before a payment relies on them.
//!
//! A member that reports a cheap channel as empty may own the expensive route around it. So each
//! choice is compared with the one that the node would make from its own results alone.

use super::{RunState, Session};
use crate::search::routes::Route;
use crate::search::selection::Choice;
use debal_liquidity::rate_ppm;

/// Members' liquidity reports are not tested if relying on them raises a payment's fee rate by at
/// most 25 % plus this margin.
const TOLERANCE_PPM: u64 = 10;

impl Session<'_> {
    /// A payment that tests other members' liquidity reports by ignoring them. `None` if
    /// `informed`, the payment chosen with those reports, is about as cheap.
    pub(super) fn unaided_choice(&self, informed: Option<&Choice>) -> Option<Choice> {
        let beliefs = self.state.beliefs.without_reports()?;
        let same_target =
            |route: &&Route| informed.is_none_or(|choice| choice.arcs.last() == route.arcs.last());
        let routes: Vec<Route> = self.unaided_routes.iter().filter(same_target).cloned().collect();
        let tries_cheaper = false;
        let choice = self.choose(&beliefs, &routes, tries_cheaper)?;

        let rate = |choice: &Choice| Some(rate_ppm(self.price(choice)?.fee_msat, choice.sat));
        if let (Some(informed), Some(unaided_ppm)) = (informed, rate(&choice))
            && rate(informed)? <= unaided_ppm + unaided_ppm / 4 + TOLERANCE_PPM
        {
            return None;
        }

        let trial = Choice { sat: self.trial_sat(&choice), ..choice.clone() };
        Some(if self.price(&trial).is_some() { trial } else { choice })
    }

    /// The amount that tests a member's liquidity report: the route's reported liquidity plus one
    /// minimum payment, so that a single failed HTLC confirms the report.
    fn trial_sat(&self, choice: &Choice) -> u64 {
        let RunState { graph, beliefs, goal, .. } = &self.state;
        let [_, remote_hops @ .., target] = choice.arcs.as_slice() else { return choice.sat };
        let max_sat = |index: u32| {
            let (bound, _) =
                beliefs.chances(graph.direction(index, graph.arc(index)?), self.now_s());
            Some(bound.high_sat)
        };

        let hop_limits_sat = remote_hops
            .iter()
            .filter_map(|hop| graph.interchangeable(*hop).filter_map(max_sat).max());
        let trial_sat =
            hop_limits_sat.min().unwrap_or(u64::MAX).saturating_add(goal.min_sat.max(1));
        let min_sat = goal.to.iter().find(|end| end.arc == *target).map_or(0, |end| end.min_sat);
        trial_sat.max(min_sat).min(choice.sat)
    }
}
