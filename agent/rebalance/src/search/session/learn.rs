//! Updates a run's liquidity estimates from each payment's outcome.

use super::{RunState, Session};
use crate::engine::Outcome;
use crate::engine::failures::Finding;
use crate::engine::verify::Refusal;
use crate::search::selection::{Choice, EndChannel};

/// The policy updates accepted per channel direction and run; one more excludes the direction.
const MAX_POLICY_UPDATES: u8 = 2;
/// A target channel is excluded after this many payments arrive over a parallel channel instead.
/// lnd picks among parallel channels at random, so a retry may succeed.
const MAX_WRONG_ARRIVALS: u8 = 4;
/// The number of liquidity failures retried on one of our channels after a payment filled its
/// in-flight limit, because the settled HTLC may still count against that limit.
const SETTLING_RETRIES: u8 = 3;

impl Session<'_> {
    pub(super) fn learn(&mut self, choice: &Choice, outcome: &Outcome) {
        let passed = match outcome {
            Outcome::Paid(_) | Outcome::Refused(_) => choice.ways.len(),
            Outcome::Failed { at, .. } => *at,
            Outcome::Hangs | Outcome::NotSent(_) => 0,
        };
        let now_s = self.now_s();
        let paid = matches!(outcome, Outcome::Paid(_));

        let RunState { map, beliefs, wish, barred, .. } = &mut self.state;
        for way in choice.ways.iter().take(passed) {
            let alike: Vec<_> = map
                .alike(*way)
                .filter_map(|index| map.arc(index).map(|arc| map.way(index, arc)))
                .collect();
            for other in &alike {
                if alike.len() == 1 {
                    beliefs.passed(*other, choice.sat, now_s);
                }
                if paid {
                    beliefs.moved(*other, choice.sat, alike.len() == 1, now_s);
                }
            }
        }
        match outcome {
            Outcome::Paid(channel) => {
                let first = choice.ways.first().copied();
                let came =
                    |end: &EndChannel| map.arc(end.arc).is_some_and(|arc| arc.id == *channel);
                let less = |value: &mut u64| *value = value.saturating_sub(choice.sat);
                let from = wish.from.iter_mut().filter(|end| Some(end.arc) == first);
                from.for_each(|end| less(&mut end.most_sat));
                // A payment that arrived on a substitute counts for the target of its route.
                let target = wish.to.iter().find(|end| came(end)).map(|end| end.arc);
                let target = target.or(choice.ways.last().copied());
                let to = wish.to.iter_mut().filter(|end| Some(end.arc) == target);
                to.for_each(|end| less(&mut end.most_sat));
                less(&mut wish.most_sat);
                let ends = first.into_iter().chain(choice.ways.last().copied());
                let full = ends.filter(|end| choice.sat > map.largest_sat(*end) / 2);
                self.settling_retries.extend(full.map(|end| (end, SETTLING_RETRIES)));
                self.resizing.note_settled(choice);
                self.clear_route(choice);
            }
            Outcome::Failed { at, why } => {
                let finding = Finding::of(*at, why, choice.ways.len());
                if self.take_settling_retry(choice, finding) {
                    return;
                }
                self.learn_failure(choice, finding);
            }
            Outcome::Refused(Refusal::Channel(came)) => {
                let Some(last) = choice.ways.last().copied() else { return };
                let parallel =
                    map.arc(last).is_some_and(|arc| map.leaving(*came, arc.from).is_some());
                let times = self.wrong_arrivals.entry(last).or_default();
                *times = times.saturating_add(1);
                barred.extend((!parallel || *times >= MAX_WRONG_ARRIVALS).then_some(last));
            }
            Outcome::Refused(_) | Outcome::NotSent(_) => barred.extend(choice.ways.last()),
            Outcome::Hangs if self.rules.drops_stuck_source => barred.extend(choice.ways.first()),
            // The journal keeps its route, for this run and for later ones.
            Outcome::Hangs => {}
        }
        self.count_peer_failures(choice, outcome);
    }

    /// Whether to repeat a refused part after a pause, because the previous payment's HTLC may
    /// still count against the channel's in-flight limit.
    fn take_settling_retry(&mut self, choice: &Choice, finding: Finding) -> bool {
        let Finding::AmountRefused { hop } = finding else { return false };
        let retries = choice.ways.get(hop).and_then(|way| self.settling_retries.get_mut(way));
        let Some(retries @ 1..) = retries else { return false };

        *retries -= 1;
        self.needs_pause = true;
        true
    }

    fn learn_failure(&mut self, choice: &Choice, finding: Finding) {
        let Some(&way) = finding.hop().and_then(|hop| choice.ways.get(hop)) else {
            return self.suspect_route(choice);
        };

        match finding {
            Finding::Liquidity { .. } => self.learn_shortage(way, choice.sat),
            Finding::AmountRefused { .. } => self.note_refusal(choice, way, true),
            Finding::RouteRefused { .. } => self.note_refusal(choice, way, false),
            Finding::Policy { policy, .. }
                if self.may_correct(way) && self.state.map.correct(way, policy) => {}
            _ => _ = self.state.barred.insert(way),
        }
    }

    fn learn_shortage(&mut self, way: u32, amount_sat: u64) {
        let sat = amount_sat.saturating_add(self.in_flight_sat.get(&way).copied().unwrap_or(0));
        let now_s = self.now_s();

        let RunState { map, beliefs, .. } = &mut self.state;
        let alike =
            map.alike(way).filter_map(|index| map.arc(index).map(|arc| map.way(index, arc)));
        alike.for_each(|other| beliefs.refused(other, sat, now_s));
    }

    fn may_correct(&mut self, way: u32) -> bool {
        let times = self.policy_updates.entry(way).or_default();
        *times = times.saturating_add(1);
        *times <= MAX_POLICY_UPDATES
    }
}
