//! The node's revenue trend, which shows how a channel's revenue would have moved without a fee
//! change.

use super::{Total, days};
use crate::learn::span::{Forward, Span};
use crate::learn::{DAY_S, WEEK_S};
use std::collections::BTreeMap;

/// The unchanged channels give a trend only if their revenue per baseline window is as steady as
/// that of this many bursts with equal fees. With fewer, chance alone moves the trend by more than
/// a quarter. A *burst* is a run of forwards that follow each other closely.
const TREND_BURSTS: f64 = 16.0;
/// The trend is clamped to this factor in both directions. A larger one is probably due to a few
/// large forwards.
const TREND_MAX: f64 = 5.0;
/// Limits the work if a forward has a wrong timestamp.
const DAYS_MAX: usize = 4_000;

/// One channel's sales, and the events that affected them.
#[derive(Debug, Clone, Default)]
pub struct ChannelPast {
    /// The outgoing forwards, ascending by time.
    pub forwards: Vec<Forward>,
    /// The times at which the channel opened, closed or changed its policy, in Unix seconds.
    pub changes_s: Vec<i64>,
}

/// The sales of all channels, which are read once for all monitored changes.
#[derive(Debug, Clone)]
pub struct NodePast {
    channels: BTreeMap<u64, ChannelPast>,
    /// The time of the first forward.
    first_s: Option<i64>,
    /// The totals of each 24 hours from then on.
    daily: Vec<Total>,
}

/// The factor by which a channel's revenue would have moved without its change.
#[derive(Debug, Clone, Copy)]
pub(super) struct Trend {
    pub(super) factor: f64,
    /// The factor's variance, relative to its square.
    pub(super) variance: f64,
}

impl NodePast {
    /// Indexes the channels' forwards, and computes the node's daily totals.
    #[must_use]
    pub fn new(channels: BTreeMap<u64, ChannelPast>) -> Self {
        let firsts = channels.values().filter_map(|channel| channel.forwards.first());
        let lasts = channels.values().filter_map(|channel| channel.forwards.last());
        let first_s = firsts.map(|forward| forward.at_s).min();
        let last_s = lasts.map(|forward| forward.at_s).max();

        let day_total = |from_s: i64| {
            let day = [Span { from_s, to_s: from_s.saturating_add(DAY_S) }];
            channels.values().map(|channel| Total::of(&channel.forwards, &day)).sum()
        };
        let recorded_s = first_s.unwrap_or(0)..=last_s.unwrap_or(0);
        let daily = recorded_s.step_by(DAY_S as usize).take(DAYS_MAX).map(day_total).collect();
        Self { channels, first_s, daily }
    }

    /// The time of the first forward, in Unix seconds.
    pub const fn first_s(&self) -> Option<i64> {
        self.first_s
    }

    pub(super) fn forwards_of(&self, channel: u64) -> &[Forward] {
        self.channels.get(&channel).map_or(&[], |channel| &channel.forwards)
    }

    /// The trend for a change of `channel`, from the `baseline` windows before the change to the
    /// period `after` it. Other changed channels would hide a loss that they share, so only
    /// unchanged ones count.
    pub(super) fn trend(&self, channel: u64, baseline: &[Span], after: Span) -> Trend {
        let from_s = baseline.iter().map(|span| span.from_s).min().unwrap_or(after.from_s);
        let compared = Span { from_s, to_s: after.to_s };
        let unchanged = self.channels.iter().filter(|(id, other)| {
            **id != channel && !other.changes_s.iter().any(|at_s| compared.holds(*at_s))
        });
        let total = |spans: &[Span]| -> Total {
            unchanged.clone().map(|(_, other)| Total::of(&other.forwards, spans)).sum()
        };

        let before = total(baseline);
        let windows =
            days(baseline.iter().map(|span| span.length_s()).sum()) / days(after.length_s());
        let equal_bursts = before.fees_msat.powi(2) / before.squares.max(1.0) / windows;
        if equal_bursts < TREND_BURSTS {
            let variance = self.variation(baseline, after) * (1.0 + 1.0 / windows);
            return Trend { factor: 1.0, variance };
        }

        let factor = windows * total(&[after]).fees_msat / before.fees_msat;
        let factor = factor.clamp(1.0 / TREND_MAX, TREND_MAX);
        Trend { factor, variance: (1.0 / factor + 1.0 / windows) / equal_bursts }
    }

    /// How much the node's revenue usually varies between periods as long as `after`, as a relative
    /// variance, without the part that the randomness of single payments explains. It is measured
    /// on all pairs of earlier periods that lie a week apart, or as far apart as `after` and a
    /// baseline window.
    fn variation(&self, baseline: &[Span], after: Span) -> f64 {
        let whole_days = |seconds: i64| usize::try_from(seconds / DAY_S).unwrap_or(0);
        let past_days = whole_days(after.from_s.saturating_sub(self.first_s.unwrap_or(i64::MAX)));
        let past = self.daily.get(..past_days).unwrap_or(&self.daily);
        let periods: Vec<Total> = past
            .windows(whole_days(after.length_s()).max(1))
            .map(|period| period.iter().copied().sum())
            .collect();

        let mut excess = 0.0;
        let mut scale = 0.0;
        let shifts_s = baseline.iter().map(|span| after.from_s.saturating_sub(span.from_s));
        for shift_s in shifts_s.chain([WEEK_S]) {
            for (earlier, later) in periods.iter().zip(periods.iter().skip(whole_days(shift_s))) {
                let difference = later.fees_msat - earlier.fees_msat;
                excess += difference.powi(2) - earlier.squares - later.squares;
                scale += (earlier.fees_msat + later.fees_msat).powi(2) / 2.0;
            }
        }
        (excess / scale.max(1.0)).max(0.0)
    }
}
