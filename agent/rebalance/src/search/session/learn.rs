//! Updates a run's liquidity estimates from each payment's outcome.

use super::{Session, Start};
use crate::engine::Outcome;
use crate::engine::node::FailureReason;
use crate::engine::verify::Refusal;
use crate::search::selection::{Choice, End};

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
        let (now_s, paid) = (self.now_s(), matches!(outcome, Outcome::Paid(_)));
        let Start { map, beliefs, wish, barred, .. } = &mut self.now;
        for way in choice.ways.iter().take(passed) {
            let alike: Vec<_> = map
                .alike(*way)
                .filter_map(|way| map.arc(way).map(|arc| map.way(way, arc)))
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
                let came = |end: &End| map.arc(end.arc).is_some_and(|arc| arc.id == *channel);
                let less = |value: &mut u64| *value = value.saturating_sub(choice.sat);
                let from = wish.from.iter_mut().filter(|end| Some(end.arc) == first);
                from.for_each(|end| less(&mut end.most_sat));
                let to = wish.to.iter_mut().filter(|end| came(end));
                to.for_each(|end| less(&mut end.most_sat));
                less(&mut wish.most_sat);
                let ends = first.into_iter().chain(choice.ways.last().copied());
                let full = ends.filter(|end| choice.sat > map.largest_sat(*end) / 2);
                self.settling.extend(full.map(|end| (end, SETTLING_RETRIES)));
            }
            Outcome::Failed { at, why } => self.learn_failure(choice, *at, why),
            Outcome::Refused(Refusal::Channel(came)) => {
                let Some(last) = choice.ways.last().copied() else { return };
                let parallel =
                    map.alike(last).filter_map(|way| map.arc(way)).any(|it| it.id == *came);
                let times = self.wrong_arrivals.entry(last).or_default();
                *times = times.saturating_add(1);
                barred.extend((!parallel || *times >= MAX_WRONG_ARRIVALS).then_some(last));
            }
            Outcome::Refused(_) | Outcome::NotSent(_) => barred.extend(choice.ways.last()),
            Outcome::Hangs => self.stuck(choice),
        }
        // A channel that forwarded this HTLC is no longer suspected of holding a stuck one.
        for way in choice.ways.iter().take(passed) {
            self.stuck_on.remove(way);
        }
    }

    /// Handles a stuck HTLC, which any hop may be holding. Excludes the route's remote channels at
    /// once and ours on a second occurrence, and moves the target channel to the end of the queue.
    fn stuck(&mut self, choice: &Choice) {
        let [source, between @ .., target] = choice.ways.as_slice() else { return };
        self.now.barred.extend(between);
        for end in [source, target] {
            if !self.stuck_on.insert(*end) || (between.is_empty() && end == target) {
                self.now.barred.insert(*end);
            }
        }
        self.deferred.insert(*target);
    }

    fn learn_failure(&mut self, choice: &Choice, at: usize, why: &FailureReason) {
        let way = choice.ways.get(at).copied();
        let wish = &mut self.now.wish;
        let end = wish.from.iter_mut().chain(&mut wish.to).find(|end| Some(end.arc) == way);
        match (way, why) {
            (Some(way), FailureReason::Balance) => {
                // A failure on a source or target channel: its reported liquidity may be too high.
                if let Some(end) = end {
                    // The previous payment's HTLC may still count against the channel's in-flight
                    // limit, so pause and retry before lowering the amount.
                    if let Some(left) = self.settling.get_mut(&way).filter(|left| **left > 0) {
                        *left -= 1;
                        self.pause = true;
                        return;
                    }
                    end.most_sat = end.most_sat.min(choice.sat - choice.sat / 10);
                    return;
                }
                let others = self.held.get(&way).copied().unwrap_or(0);
                let (sat, now_s) = (choice.sat.saturating_add(others), self.now_s());
                let Start { map, beliefs, .. } = &mut self.now;
                let alike =
                    map.alike(way).filter_map(|way| map.arc(way).map(|arc| map.way(way, arc)));
                alike.for_each(|other| beliefs.refused(other, sat, now_s));
            }
            (Some(way), FailureReason::Policy(Some(policy)))
                if self.may_correct(way) && self.now.map.correct(way, *policy) => {}
            _ => self.now.barred.extend(way.or(choice.ways.last().copied())),
        }
    }

    fn may_correct(&mut self, way: u32) -> bool {
        let times = self.corrected.entry(way).or_default();
        *times = times.saturating_add(1);
        *times <= MAX_POLICY_UPDATES
    }
}
