//! Tests whether a fee change has reduced a channel's revenue, for automatic rollback.
//!
//! The period after the change is compared with the same weekdays before it. Revenue is counted per
//! day in which the channel could forward, and is corrected by the trend of the node's unchanged
//! channels. A drop that the channel's balance, that trend or chance explains is not a loss.
//!
//! The earlier periods are the *baseline*, and the time in which the channel could forward is
//! *usable* time. Forwards that follow each other closely are not independent, and count as one
//! *burst*.

mod node;

pub use node::{ChannelPast, NodePast};

use crate::learn::span::{Forward, Sample, Span, usable_s, within};
use crate::learn::traffic::is_same_burst;
use crate::learn::{DAY_S, WEEK_S};
use serde::{Deserialize, Serialize};
use std::iter::Sum;

/// A period with fewer expected bursts is no evidence, because quiet channels have empty weeks.
const LEAST_EXPECTED_BURSTS: f64 = 10.0;

/// The parameters with which a change is monitored.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Watch {
    /// The share of revenue that may be lost, 0 to 1.
    pub threshold: f64,
    /// The minimum number of forwards in the baseline.
    pub least_forwards: usize,
    /// The minimum usable time after the change.
    pub least_usable_s: i64,
    /// The number of baseline windows, each a whole number of weeks earlier.
    pub windows: i64,
    /// The significance threshold in standard deviations, at the end of the monitoring. It is
    /// higher before that.
    pub deviations: f64,
    /// Amount a channel must be able to send to count as usable.
    pub least_msat: u64,
    /// The time after which a change is kept for good.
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

/// The history of a channel and its node.
#[derive(Debug, Clone, Copy)]
pub struct GuardInput<'a> {
    /// Forwards out through the channel, ascending by time.
    pub own: &'a [Forward],
    /// The outgoing forwards of all channels including this one, ascending by time. The others give
    /// the trend, so leave out channels whose policies have changed too.
    pub all: &'a [Forward],
    /// The channel's balances, ascending by time.
    pub samples: &'a [Sample],
    /// The start of the recorded history under the old policy, in Unix seconds.
    pub old_since_s: i64,
}

/// The measurements behind a verdict.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Figures {
    /// Revenue per usable day before the change.
    pub before_msat_per_day: f64,
    /// The revenue expected after the change, if only the node's trend applied.
    pub expected_msat_per_day: f64,
    /// The actual revenue per usable day after the change.
    pub after_msat_per_day: f64,
    /// The share of the expected revenue that is missing; negative for a gain.
    pub drop: f64,
    /// The shortfall in standard deviations.
    pub deviations: f64,
    /// The unchanged channels' revenue relative to their baseline; 1 if they sell too little.
    pub trend: f64,
    /// Usable days in the baseline and after the change.
    pub usable_days: (f64, f64),
    /// Forwards in the baseline and after the change.
    pub forwards: (usize, usize),
}

/// The verdict on a change.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(tag = "verdict", rename_all = "snake_case")]
pub enum Verdict {
    /// The channel has not been usable for long enough.
    Wait {
        /// Usable seconds so far.
        usable_s: i64,
        /// The usable seconds that a verdict needs.
        wanted_s: i64,
    },
    /// The old policy applied too briefly, or had too few forwards, for a comparison.
    NoBaseline {
        /// Forwards found in the baseline.
        forwards: usize,
    },
    /// No loss beyond the threshold so far.
    Watching(Figures),
    /// The monitoring has ended without a loss.
    Keep(Figures),
    /// Revenue fell by more than the threshold, and chance does not explain it.
    RollBack(Figures),
}

/// Evaluates a change that was made at `changed_s`.
#[must_use]
pub fn judge(watch: &Watch, input: &GuardInput<'_>, changed_s: i64, now_s: i64) -> Verdict {
    // Model the node as two channels: this one as channel 0, and all the others as channel 1.
    let mut own = input.own.iter().peekable();
    let others = input.all.iter().filter(|forward| own.next_if_eq(forward).is_none());
    let channels = [input.own.to_vec(), others.copied().collect()]
        .map(|forwards| ChannelPast { forwards, changes_s: Vec::new() });
    let node = NodePast::new((0..).zip(channels).collect());

    let GuardInput { old_since_s, samples, .. } = *input;
    Change { channel: 0, at_s: changed_s, old_since_s, samples }.judge(watch, &node, now_s)
}

/// A change of one channel of a [`NodePast`].
#[derive(Debug, Clone, Copy)]
pub struct Change<'a> {
    /// The channel.
    pub channel: u64,
    /// The time at which the change took effect, in Unix seconds.
    pub at_s: i64,
    /// The baseline begins no earlier.
    pub old_since_s: i64,
    /// The channel's balances, ascending by time.
    pub samples: &'a [Sample],
}

/// The revenue after one or more changes, and the estimate of it without them.
#[derive(Debug, Clone, Copy, Default)]
pub struct Effect {
    /// The fees after the change.
    pub earned_msat: f64,
    /// The fees expected without the change.
    pub expected_msat: f64,
    /// The number of forwards in the baseline.
    pub earlier_forwards: usize,
    /// The variance of earned minus expected fees that is due to the randomness of payments.
    chance_variance: f64,
    /// The standard deviation that is due to the trend. This error is shared by a node's channels,
    /// so it adds up linearly.
    trend_deviation_msat: f64,
}

impl Effect {
    /// The standard deviation of earned minus expected fees, if the change has had no effect.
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
            // Under the null hypothesis, the later period has the baseline's variance, scaled.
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
    /// The period after the change, which ends with the monitoring.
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

    /// The change's effect up to `until_s`; `None` without a usable day both before and after it.
    #[must_use]
    pub fn effect(&self, watch: &Watch, node: &NodePast, until_s: i64) -> Option<Effect> {
        let comparison = self.compare(watch, node, self.watched(watch, until_s));
        let usable_days = comparison.usable_days_before.min(comparison.usable_days_after);
        (usable_days >= 1.0).then(|| comparison.effect())
    }

    /// Decides whether the change has reduced the channel's revenue.
    pub fn judge(&self, watch: &Watch, node: &NodePast, now_s: i64) -> Verdict {
        let after = self.watched(watch, now_s);
        let usable_after_s = self.usable_s(watch, after);
        let has_ended = now_s >= self.at_s.saturating_add(watch.watch_s);
        if usable_after_s < watch.least_usable_s && !has_ended {
            return Verdict::Wait { usable_s: usable_after_s, wanted_s: watch.least_usable_s };
        }

        let comparison = self.compare(watch, node, after);
        if comparison.before.forwards < watch.least_forwards || usable_after_s <= 0 {
            return Verdict::NoBaseline { forwards: comparison.before.forwards };
        }

        let figures = comparison.figures();
        let expected_bursts = comparison.before.bursts as f64 * comparison.scale();
        // A drop is no evidence if one of the baseline windows has earned as little.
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
        let is_loss = is_evident && is_significant && figures.drop >= watch.threshold;
        match (is_loss, has_ended) {
            (true, _) => Verdict::RollBack(figures),
            (false, true) => Verdict::Keep(figures),
            (false, false) => Verdict::Watching(figures),
        }
    }
}

/// The baseline windows: as long as `after`, on the same weekdays, and under the old policy.
fn baseline(watch: &Watch, old_since_s: i64, after: Span) -> Vec<Span> {
    let weeks = after.length_s().div_euclid(WEEK_S) + 1;
    let shifts = (1..=watch.windows).map(|window| window.saturating_mul(weeks * WEEK_S));
    let spans = shifts.map(|shift_s| after.earlier(shift_s));
    spans.filter(|span| span.from_s >= old_since_s && span.length_s() > 0).collect()
}

/// The sums of a channel's forwards in some periods.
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
                // This is the amount by which the square of the burst's fees grows.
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

/// Converts to days. The result is never zero, so that it can be a divisor.
fn days(seconds: i64) -> f64 {
    (seconds as f64 / DAY_S as f64).max(f64::MIN_POSITIVE)
}

#[cfg(test)]
mod seeded;
#[cfg(test)]
mod tests;
