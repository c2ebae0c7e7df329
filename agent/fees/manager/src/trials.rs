//! What each rate that a channel has had earned, for `revenue_max` without learning.

use crate::history::{FeeHistory, HistoryError, Policy};
use debal_fees::learn::DAY_S;
use debal_fees::learn::span::{Forward, Span, within};
use debal_fees::state::{Channel, FeeTrial};
use std::collections::BTreeMap;

/// Changes of a channel that its tried fees are read from.
const TRIED_MAX: u32 = 500;
/// A tried fee counts for this long, seconds.
const TRIED_S: i64 = 90 * DAY_S;

/// What each channel's tried fees earned, from the history: `revenue_max` without learning takes
/// the best of them.
pub(crate) fn tried(
    history: &FeeHistory,
    channels: &mut [Channel],
    now_s: i64,
) -> Result<(), HistoryError> {
    let span = Span { from_s: now_s.saturating_sub(TRIED_S), to_s: now_s };
    let out = history.out_by_channel(span)?;
    for channel in channels {
        let own = out.get(&channel.chan_id).map(Vec::as_slice).unwrap_or_default();
        channel.fee_trials = trials(&policies(history, channel.chan_id)?, own, span);
    }
    Ok(())
}

/// The policies of a channel and since when each was in force, ascending by time.
fn policies(history: &FeeHistory, channel: u64) -> Result<Vec<(i64, Policy)>, HistoryError> {
    let changes = history.confirmed(channel, TRIED_MAX)?;
    let mut found: Vec<(i64, Policy)> = changes
        .into_iter()
        .rev()
        .map(|change| (change.ended_s.unwrap_or(change.decided_s), change.new))
        .collect();
    let first = found.first().map_or(i64::MAX, |(since_s, _)| *since_s);
    if let Some(seen) = history.seen_first(channel)?.filter(|(at_s, _)| *at_s <= first) {
        found.insert(0, seen);
    }
    Ok(found)
}

fn trials(policies: &[(i64, Policy)], own: &[Forward], span: Span) -> Vec<FeeTrial> {
    let mut tried: BTreeMap<(i64, i64), (i64, i64, i64)> = BTreeMap::new();
    let ends = policies.iter().skip(1).map(|(since_s, _)| *since_s).chain([span.to_s]);
    for ((since_s, policy), to_s) in policies.iter().zip(ends) {
        let reign = Span { from_s: (*since_s).max(span.from_s), to_s };
        if reign.length_s() == 0 {
            continue;
        }
        let sent = within(own, reign);
        let sums = tried.entry((policy.fee_ppm, policy.inbound_fee_ppm)).or_default();
        sums.0 += reign.length_s();
        sums.1 = sums.1.saturating_add(i64::try_from(sent.len()).unwrap_or(i64::MAX));
        let earned = sent.iter().fold(0, |sum: i64, one| sum.saturating_add_unsigned(one.fee_msat));
        sums.2 = sums.2.saturating_add(earned);
    }
    let trial = |((fee_ppm, inbound_fee_ppm), (seconds, forwards, revenue_msat))| FeeTrial {
        fee_ppm,
        inbound_fee_ppm,
        // Hundredths of an hour: what is kept of a decision's inputs is short and exact.
        hours: (seconds / 36) as f64 / 100.0,
        forwards,
        revenue_msat,
    };
    tried.into_iter().map(trial).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tried_fees_are_summed_over_their_reigns_and_old_ones_fade_out() {
        let policy = |fee_ppm| Policy { fee_ppm, inbound_fee_ppm: -3, ..Policy::default() };
        let day = |day: i64| day * DAY_S;
        let forward = |at_s, fee_msat| Forward { at_s, amount_msat: 8, fee_msat };
        let policies = [(day(0), policy(50)), (day(95), policy(80)), (day(97), policy(50))];
        let all = [forward(day(9), 1_000), forward(day(94), 10), forward(day(96), 20)];
        let found = trials(&policies, &all, Span { from_s: day(10), to_s: day(100) });
        let found: Vec<(i64, i64, f64, i64, i64)> = found
            .iter()
            .map(|t| (t.fee_ppm, t.inbound_fee_ppm, t.hours, t.forwards, t.revenue_msat))
            .collect();
        assert_eq!(found, [(50, -3, 24.0 * 88.0, 1, 10), (80, -3, 48.0, 1, 20)]);
    }
}
