//! Notices that customers have begun to drain a channel. The demand model takes days to learn it.

use debal_fees_manager::history::ForwardRow;
use std::collections::{BTreeMap, BTreeSet};

/// The period whose forwards count: six epochs of the default length.
const WINDOW_S: u64 = 3_600;
/// The forwards of one interval count as one payment, which may come in parts or be retried.
const INTERVAL_S: u64 = 300;
/// A drain has net outflow in at least this many intervals.
const INTERVALS: usize = 3;

/// A forward, ordered by time. Each pass reads the most recent forwards again, so they are kept in
/// a set, which drops the duplicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Forward {
    at_ns: u64,
    channel_in: u64,
    channel_out: u64,
    msat: u64,
}

/// The customers' forwards of the last hour. Cycles are not among them.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentForwards(BTreeSet<Forward>);

impl RecentForwards {
    pub(super) fn add(&mut self, rows: &[ForwardRow], now_s: u64) {
        self.0.extend(rows.iter().map(|row| Forward {
            at_ns: row.timestamp_ns.try_into().unwrap_or(0),
            channel_in: row.channel_in,
            channel_out: row.channel_out,
            msat: row.out_msat.try_into().unwrap_or(0),
        }));
        self.0.retain(|forward| now_s.abs_diff(forward.at_ns / 1_000_000_000) < WINDOW_S);
    }

    pub(super) fn forget_before(&mut self, start_s: u64) {
        self.0.retain(|forward| forward.at_ns / 1_000_000_000 >= start_s);
    }

    /// The net outflow of each channel that is being drained, in sat an hour.
    pub(super) fn drains_sat_per_hour(&self, now_s: u64) -> BTreeMap<u64, u64> {
        // The flows are summed by channel and interval.
        let mut net_msat = BTreeMap::<u64, BTreeMap<u64, i128>>::new();
        for Forward { at_ns, channel_in, channel_out, msat } in self.0.iter().copied() {
            let interval = now_s.saturating_sub(at_ns / 1_000_000_000) / INTERVAL_S;
            *net_msat.entry(channel_out).or_default().entry(interval).or_default() +=
                i128::from(msat);
            *net_msat.entry(channel_in).or_default().entry(interval).or_default() -=
                i128::from(msat);
        }
        net_msat.iter().filter_map(|(id, intervals)| Some((*id, drain(intervals)?))).collect()
    }
}

/// Returns a channel's net outflow in sat an hour, or `None` if it is not being drained. `net_msat`
/// has its net outflow in each interval, where 0 is the newest interval.
fn drain(net_msat: &BTreeMap<u64, i128>) -> Option<u64> {
    let outflows = || net_msat.iter().filter(|(_, msat)| **msat > 0);
    let (oldest, _) = outflows().next_back().filter(|_| outflows().count() >= INTERVALS)?;
    let gross_msat: i128 = outflows().map(|(_, msat)| msat).sum();
    let largest_msat = outflows().map(|(_, msat)| *msat).max()?;

    // The largest interval is left out, so that one large payment among small ones is no drain.
    // Traffic in both directions has a net flow by chance, which the demand model judges better, so
    // the net outflow must be more than half of the gross outflow.
    let rest_msat = net_msat.values().sum::<i128>() - largest_msat;
    let span_s = i128::from(oldest * INTERVAL_S);
    let is_one_way = 2 * rest_msat > gross_msat - largest_msat;
    u64::try_from(rest_msat * 3_600 / 1_000 / span_s).ok().filter(|sat| is_one_way && *sat > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_S: u64 = 1_800_000_000;

    /// The drain of channel 2. Each forward has its age in minutes, and leaves by 2 if positive.
    fn drain_of(forwards: &[(u64, i64)]) -> Option<u64> {
        drain_since(0, forwards)
    }

    fn drain_since(installed_s: u64, forwards: &[(u64, i64)]) -> Option<u64> {
        let row = |(minutes, sat): &(u64, i64)| ForwardRow {
            timestamp_ns: (NOW_S - minutes * 60).cast_signed() * 1_000_000_000,
            channel_in: if *sat > 0 { 1 } else { 2 },
            channel_out: if *sat > 0 { 2 } else { 1 },
            in_msat: sat.abs() * 1_000,
            out_msat: sat.abs() * 1_000,
            fee_msat: 0,
        };
        let rows: Vec<ForwardRow> = forwards.iter().map(row).collect();
        let mut recent = RecentForwards::default();
        recent.add(&rows, NOW_S);
        recent.add(&rows, NOW_S);
        recent.forget_before(installed_s);
        recent.drains_sat_per_hour(NOW_S).get(&2).copied()
    }

    #[test]
    fn a_steady_outflow_is_a_drain_after_three_payments() {
        assert_eq!(drain_of(&[(10, 300_000), (0, 300_000)]), None);
        assert_eq!(drain_of(&[(20, 300_000), (10, 300_000), (0, 300_000)]), Some(1_800_000));
        assert_eq!(drain_of(&[(80, 300_000), (70, 300_000), (0, 300_000)]), None);
    }

    #[test]
    fn the_cycles_of_an_earlier_installation_are_no_drain() {
        assert_eq!(drain_since(NOW_S - 60, &[(25, 900_000), (15, 900_000), (5, 900_000)]), None);
    }

    #[test]
    fn one_payment_and_traffic_in_both_directions_are_no_drain() {
        assert_eq!(drain_of(&[(3, 900_000), (2, 900_000), (1, 900_000)]), None);
        assert_eq!(drain_of(&[(20, 100), (10, 100), (0, 4_000_000)]), Some(600));

        let both = [(50, 500_000), (40, -400_000), (30, 500_000), (20, -300_000), (0, 500_000)];
        assert_eq!(drain_of(&both), None);
    }
}
