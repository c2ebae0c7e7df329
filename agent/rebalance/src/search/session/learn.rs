//! Updates a run's liquidity estimates from each payment's outcome.

use super::{RunState, Session};
use crate::engine::Outcome;
use crate::engine::failures::Finding;
use crate::engine::verify::Refusal;
use crate::search::selection::{Choice, EndChannel};

/// The policy updates accepted per channel direction and run; one more excludes the direction.
const MAX_POLICY_UPDATES: u8 = 2;
/// A target channel is excluded after this many payments arrive over a parallel channel instead.
/// lnd picks among parallel channels at random, so with two channels, chance alone causes this
/// about once in a thousand times.
const MAX_WRONG_ARRIVALS: u8 = 10;
/// The number of liquidity failures retried on one of our channels after a payment filled its
/// in-flight limit, because the settled HTLC may still count against that limit.
const SETTLING_RETRIES: u8 = 3;

impl Session<'_> {
    /// Applies a payment's outcome to the estimates, the remaining amounts and the excluded hops.
    pub(super) fn learn(&mut self, choice: &Choice, outcome: &Outcome) {
        let passed_hops = match outcome {
            Outcome::Paid(_) | Outcome::Refused(_) => choice.arcs.len(),
            Outcome::Failed { at, .. } => *at,
            Outcome::Stuck | Outcome::NotSent(_) => 0,
        };
        let now_s = self.now_s();
        let is_paid = matches!(outcome, Outcome::Paid(_));

        let RunState { graph, beliefs, barred, .. } = &mut self.state;
        // A hop that passed proves its liquidity only if no parallel channel could have been used.
        for arc_index in choice.arcs.iter().take(passed_hops) {
            let interchangeable: Vec<_> = graph
                .interchangeable(*arc_index)
                .filter_map(|index| graph.arc(index).map(|arc| graph.direction(index, arc)))
                .collect();
            for other in &interchangeable {
                if interchangeable.len() == 1 {
                    beliefs.passed(*other, choice.sat, now_s);
                }
                if is_paid {
                    beliefs.moved(*other, choice.sat, interchangeable.len() == 1, now_s);
                }
            }
        }

        match outcome {
            Outcome::Paid(channel) => self.learn_settlement(choice, *channel),
            Outcome::Failed { at, why } => {
                let finding = Finding::of(*at, why, choice.arcs.len());
                if self.take_settling_retry(choice, finding) {
                    return;
                }
                self.learn_failure(choice, finding);
            }
            Outcome::Refused(Refusal::Channel(arrival_id)) => {
                let Some(last) = choice.arcs.last().copied() else { return };
                let is_parallel = graph
                    .arc(last)
                    .is_some_and(|arc| graph.leaving(*arrival_id, arc.from).is_some());
                let count = self.wrong_arrivals.entry(last).or_default();
                *count = count.saturating_add(1);
                barred.extend((!is_parallel || *count >= MAX_WRONG_ARRIVALS).then_some(last));
                // Only the agent's own runs count this as a failure of the peer, because they
                // recur.
                if !self.rules.is_automatic {
                    return;
                }
            }
            Outcome::Refused(_) | Outcome::NotSent(_) => barred.extend(choice.arcs.last()),
            Outcome::Stuck if self.rules.drops_stuck_source => barred.extend(choice.arcs.first()),
            // The payment journal stores a stuck payment's route, so that this run and later ones
            // can avoid it.
            Outcome::Stuck => {}
        }
        self.count_peer_failures(choice, outcome);
    }

    /// Deducts a settled payment from the amounts that remain to be moved. `arrival_id` is the
    /// channel over which it arrived.
    fn learn_settlement(&mut self, choice: &Choice, arrival_id: u64) {
        let RunState { graph, goal, .. } = &mut self.state;
        let deduct = |value: &mut u64| *value = value.saturating_sub(choice.sat);

        let source = choice.arcs.first().copied();
        let from = goal.from.iter_mut().filter(|end| Some(end.arc) == source);
        from.for_each(|end| deduct(&mut end.max_sat));

        // A payment that arrived over a parallel channel which is not itself a target counts for
        // the target of its route.
        let is_arrival =
            |end: &EndChannel| graph.arc(end.arc).is_some_and(|arc| arc.id == arrival_id);
        let target = goal.to.iter().find(|end| is_arrival(end)).map(|end| end.arc);
        let target = target.or(choice.arcs.last().copied());
        let to = goal.to.iter_mut().filter(|end| Some(end.arc) == target);
        to.for_each(|end| deduct(&mut end.max_sat));
        deduct(&mut goal.max_sat);

        // After a payment of more than half of a channel's maximum HTLC, the next one may be
        // refused while the settled HTLC still counts against the in-flight limit.
        let ends = source.into_iter().chain(choice.arcs.last().copied());
        let filled = ends.filter(|end| choice.sat > graph.largest_sat(*end) / 2);
        self.settling_retries.extend(filled.map(|end| (end, SETTLING_RETRIES)));

        self.resizing.note_settled(choice);
        self.clear_route(choice);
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
            Finding::AmountRefused { .. } | Finding::RouteRefused { .. } => {
                let may_be_too_large = matches!(finding, Finding::AmountRefused { .. });
                self.note_refusal(choice, arc_index, may_be_too_large);
            }
            // A failure that carries a new policy corrects the graph, and the hop stays usable.
            Finding::Policy { policy, .. }
                if self.may_correct(arc_index) && self.state.graph.correct(arc_index, policy) => {}
            _ => _ = self.state.barred.insert(arc_index),
        }
    }

    /// Records that a hop, and each parallel channel that could replace it, lacks the liquidity for
    /// `amount_sat` on top of our HTLCs in flight.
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

    /// Counts a policy update for a direction, and returns whether it is within the limit.
    fn may_correct(&mut self, arc_index: u32) -> bool {
        let count = self.policy_updates.entry(arc_index).or_default();
        *count = count.saturating_add(1);
        *count <= MAX_POLICY_UPDATES
    }
}
