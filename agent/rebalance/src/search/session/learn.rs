//! Updates a run's liquidity estimates from each payment's outcome.

use super::{RunState, Session};
use crate::engine::Outcome;
use crate::engine::failures::Finding;
use crate::engine::verify::Refusal;
use crate::search::selection::{Choice, EndChannel};

/// The policy updates accepted per channel direction and run; one more excludes the direction.
const MAX_POLICY_UPDATES: u8 = 2;
/// A target channel is excluded after this many payments arrive over a parallel channel instead.
/// lnd picks among parallel channels at random, so with two, one order in a thousand fails.
const MAX_WRONG_ARRIVALS: u8 = 10;
/// The number of liquidity failures retried on one of our channels after a payment filled its
/// in-flight limit, because the settled HTLC may still count against that limit.
const SETTLING_RETRIES: u8 = 3;

impl Session<'_> {
    pub(super) fn learn(&mut self, choice: &Choice, outcome: &Outcome) {
        let passed = match outcome {
            Outcome::Paid(_) | Outcome::Refused(_) => choice.arcs.len(),
            Outcome::Failed { at, .. } => *at,
            Outcome::Stuck | Outcome::NotSent(_) => 0,
        };
        let now_s = self.now_s();
        let paid = matches!(outcome, Outcome::Paid(_));

        let RunState { graph, beliefs, goal, barred, .. } = &mut self.state;
        for arc_index in choice.arcs.iter().take(passed) {
            let interchangeable: Vec<_> = graph
                .interchangeable(*arc_index)
                .filter_map(|index| graph.arc(index).map(|arc| graph.direction(index, arc)))
                .collect();
            for other in &interchangeable {
                if interchangeable.len() == 1 {
                    beliefs.passed(*other, choice.sat, now_s);
                }
                if paid {
                    beliefs.moved(*other, choice.sat, interchangeable.len() == 1, now_s);
                }
            }
        }
        match outcome {
            Outcome::Paid(channel) => {
                let first = choice.arcs.first().copied();
                let came =
                    |end: &EndChannel| graph.arc(end.arc).is_some_and(|arc| arc.id == *channel);
                let less = |value: &mut u64| *value = value.saturating_sub(choice.sat);
                let from = goal.from.iter_mut().filter(|end| Some(end.arc) == first);
                from.for_each(|end| less(&mut end.max_sat));
                // A payment that arrived on a substitute counts for the target of its route.
                let target = goal.to.iter().find(|end| came(end)).map(|end| end.arc);
                let target = target.or(choice.arcs.last().copied());
                let to = goal.to.iter_mut().filter(|end| Some(end.arc) == target);
                to.for_each(|end| less(&mut end.max_sat));
                less(&mut goal.max_sat);
                let ends = first.into_iter().chain(choice.arcs.last().copied());
                let full = ends.filter(|end| choice.sat > graph.largest_sat(*end) / 2);
                self.settling_retries.extend(full.map(|end| (end, SETTLING_RETRIES)));
                self.resizing.note_settled(choice);
                self.clear_route(choice);
            }
            Outcome::Failed { at, why } => {
                let finding = Finding::of(*at, why, choice.arcs.len());
                if self.take_settling_retry(choice, finding) {
                    return;
                }
                self.learn_failure(choice, finding);
            }
            Outcome::Refused(Refusal::Channel(came)) => {
                let Some(last) = choice.arcs.last().copied() else { return };
                let parallel =
                    graph.arc(last).is_some_and(|arc| graph.leaving(*came, arc.from).is_some());
                let times = self.wrong_arrivals.entry(last).or_default();
                *times = times.saturating_add(1);
                barred.extend((!parallel || *times >= MAX_WRONG_ARRIVALS).then_some(last));
                // The agent's own runs recur, so they keep the peer's limit of failures.
                if !self.rules.is_automatic {
                    return;
                }
            }
            Outcome::Refused(_) | Outcome::NotSent(_) => barred.extend(choice.arcs.last()),
            Outcome::Stuck if self.rules.drops_stuck_source => barred.extend(choice.arcs.first()),
            // The journal keeps its route, for this run and for later ones.
            Outcome::Stuck => {}
        }
        self.count_peer_failures(choice, outcome);
    }

    /// Whether to repeat a refused part after a pause, because the previous payment's HTLC may
    /// still count against the channel's in-flight limit.
    fn take_settling_retry(&mut self, choice: &Choice, finding: Finding) -> bool {
        let Finding::AmountRefused { hop } = finding else { return false };
        let retries =
            choice.arcs.get(hop).and_then(|arc_index| self.settling_retries.get_mut(arc_index));
        let Some(retries @ 1..) = retries else { return false };

        *retries -= 1;
        self.needs_pause = true;
        true
    }

    fn learn_failure(&mut self, choice: &Choice, finding: Finding) {
        let Some(&arc_index) = finding.hop().and_then(|hop| choice.arcs.get(hop)) else {
            return self.suspect_route(choice);
        };

        match finding {
            Finding::Liquidity { .. } => self.learn_shortage(arc_index, choice.sat),
            Finding::AmountRefused { .. } => self.note_refusal(choice, arc_index, true),
            Finding::RouteRefused { .. } => self.note_refusal(choice, arc_index, false),
            Finding::Policy { policy, .. }
                if self.may_correct(arc_index) && self.state.graph.correct(arc_index, policy) => {}
            _ => _ = self.state.barred.insert(arc_index),
        }
    }

    fn learn_shortage(&mut self, arc_index: u32, amount_sat: u64) {
        let sat =
            amount_sat.saturating_add(self.in_flight_sat.get(&arc_index).copied().unwrap_or(0));
        let now_s = self.now_s();

        let RunState { graph, beliefs, .. } = &mut self.state;
        let interchangeable = graph
            .interchangeable(arc_index)
            .filter_map(|index| graph.arc(index).map(|arc| graph.direction(index, arc)));
        interchangeable.for_each(|other| beliefs.refused(other, sat, now_s));
    }

    fn may_correct(&mut self, arc_index: u32) -> bool {
        let times = self.policy_updates.entry(arc_index).or_default();
        *times = times.saturating_add(1);
        *times <= MAX_POLICY_UPDATES
    }
}
