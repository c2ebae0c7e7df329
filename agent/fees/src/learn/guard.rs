//! Whether a change of fees cost a channel revenue, against its own past and the node's trend.
//!
//! The time after the change is compared with the same weekdays before it, per day in which the
//! channel could forward at all, corrected by what the node's unchanged channels did meanwhile. It
//! must never call a drop that the channel's balance, the market or chance explains a loss.

mod node;

pub use node::{ChannelPast, NodePast};

use crate::learn::span::{Forward, Sample, Span, usable_s, within};
use crate::learn::traffic::is_same_burst;
use crate::learn::{DAY_S, WEEK_S};
use serde::{Deserialize, Serialize};
use std::iter::Sum;

/// A silence in which fewer bursts were expected is no evidence: quiet channels have such weeks.
const LEAST_EXPECTED_BURSTS: f64 = 10.0;

/// How a change is watched.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Watch {
    /// The share of revenue that may be lost, 0 to 1.
    pub threshold: f64,
    /// Forwards before the change below which nothing can be said.
    pub least_forwards: usize,
    /// Usable time after the change before anything is said, seconds.
    pub least_usable_s: i64,
    /// Baseline windows looked at, each a whole number of weeks earlier.
    pub windows: i64,
    /// Standard deviations that chance may explain at the end of the watch; more before it.
    pub deviations: f64,
    /// Amount a channel must be able to send to count as usable.
    pub least_msat: u64,
    /// After this long a change that was not taken back stays, seconds.
    pub watch_s: i64,
}

impl Default for Watch {
    fn default() -> Self {
        Self {
            threshold: 0.3,
            least_forwards: 20,
            least_usable_s: 2 * DAY_S,
            windows: 4,
            // One-sided, 5 %.
            deviations: 1.645,
            least_msat: 10_000_000,
            watch_s: 2 * WEEK_S,
        }
    }
}

/// What is known of the channel and the node.
#[derive(Debug, Clone, Copy)]
pub struct Known<'a> {
    /// Forwards out through the channel, ascending by time.
    pub own: &'a [Forward],
    /// Forwards out through all channels of the node, the own ones too, ascending by time. The
    /// others make the trend, so leave out channels whose policies have changed too.
    pub all: &'a [Forward],
    /// What the channel could send, ascending by time.
    pub samples: &'a [Sample],
    /// Since when the policy before the change was in force and recorded, unix seconds.
    pub old_since_s: i64,
}

/// What was found.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Figures {
    /// Revenue per usable day before the change.
    pub before_msat_per_day: f64,
    /// What it should be now if only the node's trend had changed.
    pub expected_msat_per_day: f64,
    /// What it is.
    pub after_msat_per_day: f64,
    /// What is missing of the expected, 0 to 1; below zero is a gain.
    pub drop: f64,
    /// How many standard deviations below the expected it is.
    pub deviations: f64,
    /// Revenue of the unchanged channels now, of what it was before; 1 if they sell too little.
    pub trend: f64,
    /// Usable days in the baseline and after the change.
    pub usable_days: (f64, f64),
    /// Forwards in the baseline and after the change.
    pub forwards: (usize, usize),
}

/// What is to become of the change.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(tag = "verdict", rename_all = "snake_case")]
pub enum Verdict {
    /// Too little happened yet.
    Wait {
        /// Usable seconds so far.
        usable_s: i64,
        /// Wanted before a judgement.
        wanted_s: i64,
    },
    /// The old policy was in force too short a time, or too little was forwarded under it: nobody
    /// can say what the change did.
    NoBaseline {
        /// Forwards found in the baseline.
        forwards: usize,
    },
    /// No loss beyond the threshold so far.
    Watching(Figures),
    /// The watch is over without a loss.
    Keep(Figures),
    /// Revenue fell by more than the threshold, and chance does not explain it.
    RollBack(Figures),
}

/// Judges a change made at `changed_s`, now.
#[must_use]
pub fn judge(watch: &Watch, known: &Known<'_>, changed_s: i64, now_s: i64) -> Verdict {
    let mut own = known.own.iter().peekable();
    let others = known.all.iter().filter(|forward| own.next_if_eq(forward).is_none());
    let channels = [known.own.to_vec(), others.copied().collect()]
        .map(|forwards| ChannelPast { forwards, changes_s: Vec::new() });
    let node = NodePast::new((0..).zip(channels).collect());

    let Known { old_since_s, samples, .. } = *known;
    Change { channel: 0, at_s: changed_s, old_since_s, samples }.judge(watch, &node, now_s)
}

/// A change of one channel of a [`NodePast`].
#[derive(Debug, Clone, Copy)]
pub struct Change<'a> {
    /// The channel.
    pub channel: u64,
    /// When it came into force, in Unix seconds.
    pub at_s: i64,
    /// The baseline begins no earlier.
    pub old_since_s: i64,
    /// What the channel could send, ascending by time.
    pub samples: &'a [Sample],
}

/// The revenue after one or more changes, and the estimate of it without them.
#[derive(Debug, Clone, Copy, Default)]
pub struct Effect {
    /// The fees after the change.
    pub earned_msat: f64,
    /// The estimate.
    pub expected_msat: f64,
    /// The number of forwards on which it rests.
    pub earlier_forwards: usize,
    /// The variance that the chance of single payments gives their difference.
    chance_variance: f64,
    /// The standard deviation that the trend gives it. A node's channels share that error.
    trend_deviation_msat: f64,
}

impl Effect {
    /// The standard deviation of the difference, if the change has had no effect.
    #[must_use]
    pub fn deviation_msat(&self) -> f64 {
        (self.chance_variance + self.trend_deviation_msat.powi(2)).sqrt()
    }
}

impl Sum for Effect {
    fn sum<I: Iterator<Item = Self>>(effects: I) -> Self {
        effects.fold(Self::default(), |sum, effect| Self {
            earned_msat: sum.earned_msat + effect.earned_msat,
            expected_msat: sum.expected_msat + effect.expected_msat,
            earlier_forwards: sum.earlier_forwards + effect.earlier_forwards,
            chance_variance: sum.chance_variance + effect.chance_variance,
            trend_deviation_msat: sum.trend_deviation_msat + effect.trend_deviation_msat,
        })
    }
}

/// A channel's sales before and after a change.
struct Comparison {
    baseline: Vec<Span>,
    before: Total,
    after: Total,
    usable_days_before: f64,
    usable_days_after: f64,
    trend: node::Trend,
}

impl Comparison {
    /// The factor from the baseline's sales to the expected ones.
    fn scale(&self) -> f64 {
        self.trend.factor * self.usable_days_after / self.usable_days_before
    }

    fn effect(&self) -> Effect {
        let scale = self.scale();
        let expected_msat = scale * self.before.fees_msat;
        Effect {
            earned_msat: self.after.fees_msat,
            expected_msat,
            earlier_forwards: self.before.forwards,
            // If nothing but the trend had changed, the time after would scatter like the baseline.
            chance_variance: (scale + scale * scale) * self.before.squares,
            trend_deviation_msat: expected_msat * self.trend.variance.sqrt(),
        }
    }

    fn figures(&self) -> Figures {
        let effect = self.effect();
        let missing_msat = effect.expected_msat - effect.earned_msat;
        Figures {
            before_msat_per_day: self.before.fees_msat / self.usable_days_before,
            expected_msat_per_day: effect.expected_msat / self.usable_days_after,
            after_msat_per_day: effect.earned_msat / self.usable_days_after,
            drop: if effect.expected_msat > 0.0 {
                missing_msat / effect.expected_msat
            } else {
                0.0
            },
            deviations: missing_msat / effect.deviation_msat().max(f64::MIN_POSITIVE),
            trend: self.trend.factor,
            usable_days: (self.usable_days_before, self.usable_days_after),
            forwards: (self.before.forwards, self.after.forwards),
        }
    }
}

impl Change<'_> {
    /// Later than the watch nothing new is learnt about the change.
    fn watched(&self, watch: &Watch, now_s: i64) -> Span {
        Span { from_s: self.at_s, to_s: now_s.min(self.at_s.saturating_add(watch.watch_s)) }
    }

    fn usable_s(&self, watch: &Watch, span: Span) -> i64 {
        usable_s(self.samples, span, watch.least_msat)
    }

    fn compare(&self, watch: &Watch, node: &NodePast, after: Span) -> Comparison {
        let forwards = node.forwards_of(self.channel);
        let baseline = baseline(watch, self.old_since_s, after);
        Comparison {
            before: Total::of(forwards, &baseline),
            after: Total::of(forwards, &[after]),
            usable_days_before: days(baseline.iter().map(|span| self.usable_s(watch, *span)).sum()),
            usable_days_after: days(self.usable_s(watch, after)),
            trend: node.trend(self.channel, &baseline, after),
            baseline,
        }
    }

    /// Its effect up to `until_s`; `None` without a usable day both before and after it.
    #[must_use]
    pub fn effect(&self, watch: &Watch, node: &NodePast, until_s: i64) -> Option<Effect> {
        let comparison = self.compare(watch, node, self.watched(watch, until_s));
        let usable_days = comparison.usable_days_before.min(comparison.usable_days_after);
        (usable_days >= 1.0).then(|| comparison.effect())
    }

    /// Decides whether it has reduced the channel's revenue.
    #[must_use]
    pub fn judge(&self, watch: &Watch, node: &NodePast, now_s: i64) -> Verdict {
        let after = self.watched(watch, now_s);
        let usable_after_s = self.usable_s(watch, after);
        let over = now_s >= self.at_s.saturating_add(watch.watch_s);
        if usable_after_s < watch.least_usable_s && !over {
            return Verdict::Wait { usable_s: usable_after_s, wanted_s: watch.least_usable_s };
        }

        let comparison = self.compare(watch, node, after);
        if comparison.before.forwards < watch.least_forwards || usable_after_s <= 0 {
            return Verdict::NoBaseline { forwards: comparison.before.forwards };
        }

        let figures = comparison.figures();
        let expected_bursts = comparison.before.bursts as f64 * comparison.scale();
        let has_been_as_low = comparison.baseline.iter().any(|span| {
            let usable_s = self.usable_s(watch, *span);
            let earlier = Total::of(node.forwards_of(self.channel), &[*span]);
            usable_s >= watch.least_usable_s
                && figures.trend * earlier.fees_msat <= figures.after_msat_per_day * days(usable_s)
        });
        let is_evident = expected_bursts >= LEAST_EXPECTED_BURSTS && !has_been_as_low;
        // Every pass is another chance of a false alarm, so an early verdict needs more evidence.
        let earliness = (days(watch.watch_s) / days(after.length_s())).powf(0.25);
        let is_significant = figures.deviations >= earliness * watch.deviations;
        let lost = is_evident && is_significant && figures.drop >= watch.threshold;
        match (lost, over) {
            (true, _) => Verdict::RollBack(figures),
            (false, true) => Verdict::Keep(figures),
            (false, false) => Verdict::Watching(figures),
        }
    }
}

/// Windows as long as `after`, the same weekdays, before the change and under the old policy.
fn baseline(watch: &Watch, old_since_s: i64, after: Span) -> Vec<Span> {
    let weeks = after.length_s().div_euclid(WEEK_S) + 1;
    let shifts = (1..=watch.windows).map(|window| window.saturating_mul(weeks * WEEK_S));
    let spans = shifts.map(|shift_s| after.earlier(shift_s));
    spans.filter(|span| span.from_s >= old_since_s && span.length_s() > 0).collect()
}

#[derive(Debug, Clone, Copy, Default)]
struct Total {
    forwards: usize,
    bursts: usize,
    fees_msat: f64,
    /// Sum of the bursts' squared fees: the variance of a compound Poisson sum.
    squares: f64,
}

impl Total {
    fn of(forwards: &[Forward], spans: &[Span]) -> Self {
        let mut total = Self::default();
        for span in spans {
            let mut burst_began_s = None;
            let mut burst_msat = 0.0;
            for forward in within(forwards, *span) {
                if !burst_began_s.is_some_and(|began_s| is_same_burst(began_s, forward.at_s)) {
                    burst_began_s = Some(forward.at_s);
                    burst_msat = 0.0;
                    total.bursts += 1;
                }
                let fee_msat = forward.fee_msat as f64;
                total.forwards += 1;
                total.fees_msat += fee_msat;
                total.squares += fee_msat * (2.0 * burst_msat + fee_msat);
                burst_msat += fee_msat;
            }
        }
        total
    }
}

impl Sum for Total {
    fn sum<I: Iterator<Item = Self>>(totals: I) -> Self {
        totals.fold(Self::default(), |sum, total| Self {
            forwards: sum.forwards + total.forwards,
            bursts: sum.bursts + total.bursts,
            fees_msat: sum.fees_msat + total.fees_msat,
            squares: sum.squares + total.squares,
        })
    }
}

fn days(seconds: i64) -> f64 {
    (seconds as f64 / DAY_S as f64).max(f64::MIN_POSITIVE)
}

#[cfg(test)]
mod seeded;
#[cfg(test)]
mod tests;
