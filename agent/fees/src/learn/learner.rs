//! Chooses the next fee rate of a single channel from its recorded history.
//!
//! This applies [`crate::learn::pricing`] to a channel without the rest of its node. A rate is
//! chosen once per *hold period*, the minimum time between two changes. A choice uses only the
//! records from before its period began, so it stays the same throughout. Time is *usable* if the
//! channel could forward in it.

use crate::learn::choose::{Bounds, Choice, Motive};
use crate::learn::demand::{Demand, RatePeriod, TrialOptions, grain_msat, trials};
use crate::learn::pricing::{
    Anchor, AnchorKind, AnchoredChannel, Peer, RateCurve, Tuning, rate_curves,
};
use crate::learn::span::{Forward, Sample, Span, usable_s, within};
use crate::learn::supply::{Inbound, supply_msat_per_day};
use crate::learn::traffic::{
    ChannelState, DemandModel, RecordedHistory, Records, Transfer, WINDOW_DAYS,
};
use crate::learn::{DAY_S, WEEK_S};
use serde::{Deserialize, Serialize};

/// The parameters of the single-channel learner.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Learner {
    /// How the history is turned into trials, each of which says how much was forwarded at one
    /// rate.
    pub reading: TrialOptions,
    /// The limits of one choice.
    pub bounds: Bounds,
    /// The minimum time between two changes.
    pub hold_s: i64,
    /// The maximum age of the records that are used.
    pub look_back_s: i64,
    /// The period over which the supply of liquidity is averaged.
    pub supply_s: i64,
    /// The current balance counts as supply that is spread over this many days.
    pub stock_days: f64,
    /// The minimum number of outgoing forwards before the first choice.
    pub least_forwards: usize,
    /// The minimum usable time before the first choice.
    pub least_usable_s: i64,
    /// After this much usable time, `least_forwards` no longer applies: the lack of forwards is
    /// evidence too.
    pub silent_s: i64,
}

impl Default for Learner {
    fn default() -> Self {
        Self {
            reading: TrialOptions::default(),
            bounds: Bounds::default(),
            hold_s: DAY_S,
            // Six half-lives, after which a record has less than 2 % of its weight.
            look_back_s: 126 * DAY_S,
            supply_s: 14 * DAY_S,
            stock_days: 30.0,
            least_forwards: 0,
            least_usable_s: 0,
            silent_s: WEEK_S,
        }
    }
}

/// A channel's history. All slices are sorted by time.
#[derive(Debug, Clone, Copy)]
pub struct Past<'a> {
    /// The channel's fee rates. The last one still applies.
    pub periods: &'a [RatePeriod],
    /// Forwards out through the channel.
    pub forwards: &'a [Forward],
    /// The incoming forwards, and the capacity.
    pub inbound: Inbound<'a>,
    /// The balances.
    pub samples: &'a [Sample],
    /// The current time, in Unix seconds.
    pub now_s: i64,
}

/// The learner's result for a channel.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Verdict {
    /// There is too little data.
    Young {
        /// Forwards out.
        forwards: usize,
        /// Time in which the channel could forward, seconds.
        usable_s: i64,
    },
    /// The current rate stays until the end of its hold period.
    Held {
        /// The time at which the next choice is due, in Unix seconds.
        until_s: i64,
    },
    /// A fee is chosen.
    Chosen {
        /// The rate and its reason.
        choice: Choice,
        /// The number of outgoing forwards that the choice is based on.
        forwards: usize,
        /// Time in which the channel could forward, seconds.
        usable_s: i64,
    },
}

impl Learner {
    /// Evaluates a channel's history. Returns `None` if it has no recorded rate.
    pub fn judge(&self, past: &Past<'_>, channel: u64) -> Option<Verdict> {
        let first = past.periods.first()?;
        let last = past.periods.last()?;

        let hold_s = self.hold_s.max(1);
        let finished_holds = past.now_s.saturating_sub(last.span.from_s).div_euclid(hold_s).max(0);
        let hold_began_s = last.span.from_s.saturating_add(finished_holds.saturating_mul(hold_s));

        // After the first hold period, only the records from before the current one are used.
        let known_until_s = if finished_holds == 0 { past.now_s } else { hold_began_s };
        let oldest_s = known_until_s.saturating_sub(self.look_back_s);
        let seen = Span { from_s: first.span.from_s.max(oldest_s), to_s: known_until_s };
        let past = self.truncated(past, seen);

        let usable_s = usable_s(past.samples, seen, self.least_msat(past.forwards));
        let forwards = past.forwards.len();
        let has_few_forwards = forwards < self.least_forwards && usable_s < self.silent_s;
        if has_few_forwards || usable_s < self.least_usable_s {
            return Some(Verdict::Young { forwards, usable_s });
        }

        if finished_holds == 0 {
            return Some(Verdict::Held { until_s: hold_began_s.saturating_add(hold_s) });
        }
        let choice = self.choose(&past, seen, channel);
        Some(Verdict::Chosen { choice, forwards, usable_s })
    }

    /// The channel's next rate; `None` unless the verdict is [`Verdict::Chosen`].
    pub fn decide(&self, past: &Past<'_>, channel: u64) -> Option<Choice> {
        match self.judge(past, channel) {
            Some(Verdict::Chosen { choice, .. }) => Some(choice),
            _ => None,
        }
    }

    /// The history as it was at the end of `seen`.
    fn truncated<'a>(&self, past: &Past<'a>, seen: Span) -> Past<'a> {
        let sample_count = past.samples.partition_point(|sample| sample.at_s < seen.to_s);
        Past {
            forwards: within(past.forwards, seen),
            samples: past.samples.get(..sample_count).unwrap_or_default(),
            now_s: seen.to_s,
            ..*past
        }
    }

    /// The balance below which a channel counts as empty, because it cannot send a typical payment.
    fn least_msat(&self, forwards: &[Forward]) -> u64 {
        let grain = if forwards.is_empty() { 0 } else { grain_msat(forwards) as u64 };
        self.reading.least_msat.max(grain)
    }

    /// Learns the channel's rate as a function of its balance. The curve starts from the first
    /// recorded rate and balance.
    pub(crate) fn curve(&self, past: &Past<'_>, seen: Span, channel: u64) -> Option<RateCurve> {
        let capacity_sat = past.inbound.capacity_msat / 1_000;
        let local_sat = |sample: Option<&Sample>| {
            sample.map_or(capacity_sat / 2, |sample| sample.outbound_msat / 1_000)
        };
        let mut state = ChannelState::new(channel, capacity_sat, local_sat(past.samples.last()));
        state.opened_s = Some(seen.from_s);

        let incoming = past.inbound.incoming.iter().filter(|(at_s, _)| seen.holds(*at_s));
        let records = Records {
            outgoing: past.forwards.to_vec(),
            incoming: incoming.map(|&(at_s, amount_msat)| Transfer { at_s, amount_msat }).collect(),
            samples: past.samples.to_vec(),
            rates: past.periods.to_vec(),
            ..Records::default()
        };
        // `Past` has no failed forwards, so `i64::MAX` marks them as never recorded.
        let history =
            RecordedHistory { channels: [(channel, records)].into(), failures_from_s: i64::MAX };

        let Ok(node) = DemandModel::new(WINDOW_DAYS).estimate(&[state], &history, past.now_s);
        let first_ppm = past.periods.first()?.fee_ppm;
        let anchor = Anchor::new(first_ppm, local_sat(past.samples.first()), capacity_sat);
        let peer = Peer {
            channels: vec![AnchoredChannel { demand: node.channel(channel)?, anchor }],
            min_ppm: self.bounds.min_ppm,
            replacement_ppm: None,
            anchor_kind: AnchorKind::Operator,
        };
        rate_curves(&[peer], &node, &Tuning::default()).pop()?.ok()
    }

    /// The curve's next rate, within one step of the current rate and within the bounds.
    fn next_ppm(&self, past: &Past<'_>, seen: Span, channel: u64) -> Option<u32> {
        let present_ppm = past.periods.last()?.fee_ppm;
        let Bounds { min_ppm, max_ppm, step, .. } = self.bounds;
        let stepped = |factor: f64| {
            let ppm = (f64::from(present_ppm.max(1)) * factor).round() as u32;
            ppm.min(max_ppm).max(min_ppm)
        };
        let limits = stepped(1.0 / step)..=stepped(step);
        Some(self.curve(past, seen, channel)?.next_ppm(present_ppm, &limits))
    }

    /// Chooses the next rate, and estimates the revenue at it and at the current rate.
    fn choose(&self, past: &Past<'_>, seen: Span, channel: u64) -> Choice {
        let present_ppm = past.periods.last().map_or(0, |period| period.fee_ppm);
        let fee_ppm = self.next_ppm(past, seen, channel).unwrap_or(present_ppm);

        let pieces = pieces(past.periods, self.hold_s.max(1), past.now_s);
        let first_recent = pieces.partition_point(|piece| piece.span.to_s <= seen.from_s);
        let recent = pieces.get(first_recent..).unwrap_or_default();
        let reading = TrialOptions { least_msat: self.least_msat(past.forwards), ..self.reading };
        let observed = trials(&reading, recent, past.forwards, past.samples, past.now_s);
        let demand = Demand::after(&observed, grain_msat(past.forwards));

        let from_s = past.now_s.saturating_sub(self.supply_s).max(seen.from_s);
        let span = Span { from_s, to_s: past.now_s };
        let supply = supply_msat_per_day(&past.inbound, past.samples, span, self.stock_days);
        Choice {
            fee_ppm,
            motive: if fee_ppm == present_ppm { Motive::Hold } else { Motive::Exploit },
            revenue_msat_per_day: demand.revenue_msat_per_day(fee_ppm.into(), supply),
            present_msat_per_day: demand.revenue_msat_per_day(present_ppm.into(), supply),
            elasticity: demand.elasticity(present_ppm.into()),
        }
    }
}

/// Splits the rate periods before `end_s` into hold periods, so that the older part of a long
/// period loses its weight first.
fn pieces(periods: &[RatePeriod], hold_s: i64, end_s: i64) -> Vec<RatePeriod> {
    let mut pieces = Vec::new();
    for period in periods {
        let to_s = period.span.to_s.min(end_s);
        let mut from_s = period.span.from_s;
        while from_s < to_s {
            let cut_s = from_s.saturating_add(hold_s).min(to_s);
            pieces.push(RatePeriod { span: Span { from_s, to_s: cut_s }, ..*period });
            from_s = cut_s;
        }
    }
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forward(at_s: i64) -> Forward {
        Forward { at_s, amount_msat: 50_000_000, fee_msat: 10_000 }
    }

    fn every_hour(days: i64) -> Vec<Forward> {
        (0..days * 24).map(|hour| forward(hour * 3_600 + 7)).collect()
    }

    fn verdict_at(learner: &Learner, forwards: &[Forward], now_s: i64) -> Verdict {
        let span = Span { from_s: 0, to_s: now_s };
        let periods = [RatePeriod { span, fee_ppm: 200 }];
        let inbound = Inbound { capacity_msat: 1_000_000_000, incoming: &[] };
        let past = Past { periods: &periods, forwards, inbound, samples: &[], now_s };
        learner.judge(&past, 7).unwrap()
    }

    #[test]
    fn the_choice_is_constant_within_a_hold_period() {
        let learner = Learner::default();
        let choice = verdict_at(&learner, &every_hour(9), 9 * DAY_S);
        assert!(matches!(choice, Verdict::Chosen { forwards: 216, .. }), "{choice:?}");
        for later_s in [1, 3_600, DAY_S - 1] {
            assert_eq!(verdict_at(&learner, &every_hour(10), 9 * DAY_S + later_s), choice);
        }
        assert_ne!(verdict_at(&learner, &every_hour(10), 10 * DAY_S), choice);
    }

    #[test]
    fn a_new_fee_is_held_and_a_young_channel_is_left_to_its_rules() {
        let learner = Learner { least_forwards: 30, least_usable_s: DAY_S, ..Learner::default() };
        let young = verdict_at(&learner, &every_hour(1), DAY_S);
        assert_eq!(young, Verdict::Young { forwards: 24, usable_s: DAY_S });
        let early =
            verdict_at(&Learner { least_usable_s: 0, ..learner }, &every_hour(2), DAY_S - 9);
        assert_eq!(early, Verdict::Young { forwards: 24, usable_s: DAY_S - 9 });
        let held = verdict_at(&Learner::default(), &every_hour(1), DAY_S - 9);
        assert_eq!(held, Verdict::Held { until_s: DAY_S });
        assert!(matches!(verdict_at(&learner, &every_hour(3), 3 * DAY_S), Verdict::Chosen { .. }));
    }

    #[test]
    fn a_long_silence_ends_the_wait_but_alone_moves_no_fee() {
        let learner = Learner { least_forwards: 3, ..Learner::default() };
        assert!(matches!(verdict_at(&learner, &[], 6 * DAY_S), Verdict::Young { forwards: 0, .. }));
        for days in 7..20 {
            let Verdict::Chosen { choice, .. } = verdict_at(&learner, &[], days * DAY_S) else {
                panic!("silent for {days} days")
            };
            assert_eq!((choice.fee_ppm, choice.motive), (200, Motive::Hold));
        }
    }

    #[test]
    fn long_rate_periods_are_split_without_losing_time() {
        let period = |from_s, to_s, fee_ppm| RatePeriod { span: Span { from_s, to_s }, fee_ppm };
        let cut = pieces(&[period(5, 25, 1), period(25, 30, 2), period(30, 99, 3)], 8, 40);
        let spans: Vec<(i64, i64, u32)> =
            cut.iter().map(|piece| (piece.span.from_s, piece.span.to_s, piece.fee_ppm)).collect();
        assert_eq!(
            spans,
            [(5, 13, 1), (13, 21, 1), (21, 25, 1), (25, 30, 2), (30, 38, 3), (38, 40, 3)]
        );
    }

    #[test]
    fn records_before_the_look_back_are_ignored() {
        let learner = Learner { look_back_s: 2 * DAY_S, ..Learner::default() };
        let seen = verdict_at(&learner, &every_hour(9), 9 * DAY_S);
        assert!(matches!(seen, Verdict::Chosen { forwards: 48, usable_s, .. }
            if usable_s == 2 * DAY_S));
    }
}
