//! Estimates how much a channel can send in the long run, from its inflow and its balance.
//!
//! Time in which the channel was full is not counted, because it could not receive then.

use crate::learn::DAY_S;
use crate::learn::span::{Sample, Span};

/// A channel with less room than this share of its capacity is full.
const MIN_ROOM_SHARE: f64 = 0.05;

/// A channel's inflow.
#[derive(Debug, Clone, Copy)]
pub struct Inbound<'a> {
    /// The channel's capacity.
    pub capacity_msat: u64,
    /// The times and amounts in msat of the incoming forwards, ascending by time.
    pub incoming: &'a [(i64, u64)],
}

/// The amount that can be sent per day in the long run. This is the inflow in `span`, divided by
/// the days on which the channel had room for it, plus the latest balance spread over `stock_days`.
/// It is infinite if the channel was always full.
pub fn supply_msat_per_day(
    inbound: &Inbound<'_>,
    samples: &[Sample],
    span: Span,
    stock_days: f64,
) -> f64 {
    let capacity = inbound.capacity_msat as f64;
    let is_full =
        |sample: &Sample| (sample.outbound_msat as f64) > (1.0 - MIN_ROOM_SHARE) * capacity;
    let room_s = span.length_s() - seconds_where(samples, span, is_full);
    if room_s <= 0 {
        return f64::INFINITY;
    }

    let inflow = inbound.incoming.iter().filter(|(at_s, _)| span.holds(*at_s));
    let inflow: f64 = inflow.map(|(_, amount_msat)| *amount_msat as f64).sum();
    let stock = samples.last().map_or(0.0, |sample| sample.outbound_msat as f64);
    inflow * DAY_S as f64 / room_s as f64 + stock / stock_days
}

/// The seconds of `span` in which the most recent balance sample meets a condition.
fn seconds_where(samples: &[Sample], span: Span, condition: impl Fn(&Sample) -> bool) -> i64 {
    let ends = samples.iter().skip(1).map(|next| next.at_s).chain([i64::MAX]);
    let spans = samples.iter().zip(ends).filter(|(sample, _)| condition(sample));
    spans.map(|(sample, to_s)| span.shared_s(Span { from_s: sample.at_s, to_s })).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_in_which_a_channel_is_full_does_not_lower_its_supply() {
        let sample =
            |day: i64, outbound_msat| Sample { at_s: day * DAY_S, outbound_msat, active: true };
        let samples = [sample(0, 0), sample(5, 100)];
        let span = Span { from_s: 0, to_s: 10 * DAY_S };
        let inbound = Inbound { capacity_msat: 100, incoming: &[(1, 50), (4 * DAY_S, 50)] };
        let supply = |days| supply_msat_per_day(&inbound, &samples, span, days);
        assert_eq!((supply(f64::INFINITY), supply(30.0)), (20.0, 20.0 + 100.0 / 30.0));
        let later = Span { from_s: 6 * DAY_S, to_s: 10 * DAY_S };
        assert_eq!(supply_msat_per_day(&inbound, &samples, later, 30.0), f64::INFINITY);
    }
}
