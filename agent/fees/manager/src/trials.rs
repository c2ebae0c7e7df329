//! Computes the revenue at each rate that a channel has had. The strategy `revenue_max` chooses
//! among these *trials* when learning is off.

use crate::history::{FeeHistory, HistoryError, Policy};
use debal_fees::learn::DAY_S;
use debal_fees::learn::span::{Forward, Span, within};
use debal_fees::state::{Channel, FeeTrial};
use std::collections::BTreeMap;

/// The number of a channel's latest changes that are read.
const MAX_CHANGES: u32 = 500;
/// The period that the trials cover.
const TRIAL_WINDOW_S: i64 = 90 * DAY_S;

/// Fills in each channel's `fee_trials` from the history.
pub(crate) fn add_fee_trials(
    history: &FeeHistory,
    channels: &mut [Channel],
    now_s: i64,
) -> Result<(), HistoryError> {
    let span = Span { from_s: now_s.saturating_sub(TRIAL_WINDOW_S), to_s: now_s };
    let policies_of = |channel: &Channel| policies(history, channel.chan_id);
    let policies: Vec<_> = channels.iter().map(policies_of).collect::<Result<_, _>>()?;

    // Forwards from before the first known policy belong to no trial.
    let first_s = policies.iter().flatten().map(|(since_s, _)| *since_s).min().unwrap_or(now_s);
    let out = history.out_by_channel(Span { from_s: first_s.max(span.from_s), ..span })?;

    for (channel, policies) in channels.iter_mut().zip(&policies) {
        let forwards = out.get(&channel.chan_id).map(Vec::as_slice).unwrap_or_default();
        channel.fee_trials = trials(policies, forwards, span);
    }
    Ok(())
}

/// A channel's policies, each with the time at which it took effect, oldest first.
fn policies(history: &FeeHistory, channel: u64) -> Result<Vec<(i64, Policy)>, HistoryError> {
    let changes = history.confirmed(channel, MAX_CHANGES)?;
    let mut found: Vec<(i64, Policy)> = changes
        .into_iter()
        .rev()
        .map(|change| (change.ended_s.unwrap_or(change.decided_s), change.new))
        .collect();
    let first = found.first().map_or(i64::MAX, |(since_s, _)| *since_s);
    if let Some(seen) = history.first_policy(channel)?.filter(|(at_s, _)| *at_s <= first) {
        found.insert(0, seen);
    }
    Ok(found)
}

#[derive(Default)]
struct Totals {
    seconds: i64,
    forwards: i64,
    revenue_msat: i64,
}

/// Sums the time and the forwards at each pair of outbound and inbound rates.
fn trials(policies: &[(i64, Policy)], forwards: &[Forward], span: Span) -> Vec<FeeTrial> {
    let mut totals: BTreeMap<(i64, i64), Totals> = BTreeMap::new();
    let ends = policies.iter().skip(1).map(|(since_s, _)| *since_s).chain([span.to_s]);
    for ((since_s, policy), to_s) in policies.iter().zip(ends) {
        let period = Span { from_s: (*since_s).max(span.from_s), to_s };
        if period.length_s() == 0 {
            continue;
        }

        let sent = within(forwards, period);
        let sums = totals.entry((policy.fee_ppm, policy.inbound_fee_ppm)).or_default();
        sums.seconds += period.length_s();
        sums.forwards = sums.forwards.saturating_add(i64::try_from(sent.len()).unwrap_or(i64::MAX));
        let earned =
            sent.iter().fold(0, |sum: i64, forward| sum.saturating_add_unsigned(forward.fee_msat));
        sums.revenue_msat = sums.revenue_msat.saturating_add(earned);
    }

    let trial =
        |((fee_ppm, inbound_fee_ppm), Totals { seconds, forwards, revenue_msat })| FeeTrial {
            fee_ppm,
            inbound_fee_ppm,
            // Rounded to hundredths of an hour, so that the stored value is short and exact.
            hours: (seconds / 36) as f64 / 100.0,
            forwards,
            revenue_msat,
        };
    totals.into_iter().map(trial).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trials_are_summed_by_rate_within_the_window() {
        let policy = |fee_ppm| Policy { fee_ppm, inbound_fee_ppm: -3, ..Policy::default() };
        let day = |day: i64| day * DAY_S;
        let forward = |at_s, fee_msat| Forward { at_s, amount_msat: 8, fee_msat };
        let policies = [(day(0), policy(50)), (day(95), policy(80)), (day(97), policy(50))];
        let all = [forward(day(9), 1_000), forward(day(94), 10), forward(day(96), 20)];
        let found = trials(&policies, &all, Span { from_s: day(10), to_s: day(100) });
        let found: Vec<(i64, i64, f64, i64, i64)> = found
            .iter()
            .map(|trial| {
                (
                    trial.fee_ppm,
                    trial.inbound_fee_ppm,
                    trial.hours,
                    trial.forwards,
                    trial.revenue_msat,
                )
            })
            .collect();
        assert_eq!(found, [(50, -3, 24.0 * 88.0, 1, 10), (80, -3, 48.0, 1, 20)]);
    }
}
