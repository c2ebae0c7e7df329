//! Liquidity bounds shared within the group: other members' reports, and our own observations.

use super::{Beliefs, Bound, ChannelDirection, Entry, FADE_S, RESERVE};
use debal_types::NodeKey;
use serde::{Deserialize, Serialize};

/// Identifies a member that reports liquidity, by the first 64 bits of its key's x coordinate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reporter(u64);

impl Reporter {
    /// The member with this key.
    #[must_use]
    pub fn of(key: &NodeKey) -> Self {
        Self(key.0.iter().skip(1).take(8).fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
    }
}

/// The liquidity of a channel's end with the smaller key, as measured by our own HTLCs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnFinding {
    /// The short channel id.
    pub id: u64,
    /// The lower liquidity bound, if one of our own HTLCs established it.
    pub low_sat: Option<u64>,
    /// The upper liquidity bound, if one of our own HTLCs established it.
    pub high_sat: Option<u64>,
    /// The net amount that our payments have moved over the channel since tracking began.
    pub moved_sat: i64,
    /// The time of our last HTLC result on the channel, in Unix seconds.
    pub at_s: u64,
}

impl Beliefs {
    /// Whether `member` is at least as credible as `other`; `None` stands for our own node.
    fn outranks(&self, member: Reporter, other: Option<Reporter>, now_s: u64) -> bool {
        self.credibility(member, now_s) >= self.trust(other, now_s)
    }

    /// Applies a member's liquidity report, unless it contradicts our HTLC results. A report on one
    /// of our own channels always applies, because our own summary supplies those balances.
    fn apply_report(
        &mut self,
        direction: ChannelDirection,
        at_s: u64,
        change: impl FnOnce(&mut Entry, Bound),
    ) {
        let mut entry = self.recorded(direction);
        let own = entry.own_bound();
        let now = self.decayed(&entry, at_s);
        change(&mut entry, now);

        let claimed = entry.bound.now(at_s);
        let measured = own.now(at_s);
        let agrees = claimed.low_sat <= measured.high_sat && measured.low_sat <= claimed.high_sat;
        if agrees || self.own.contains(&direction.id) {
            entry.own = (own.latest_s() > 0).then_some(own);
            self.entries.insert(direction.id, entry.along(direction));
        }
    }

    /// Records the local balance range that `member` published for the sending end of `direction`.
    pub fn record_reported_balance(
        &mut self,
        direction: ChannelDirection,
        local_sat: (u64, u64),
        member: Reporter,
        now_s: u64,
    ) {
        let recorded = self.recorded(direction);
        let now = self.bound(direction, now_s);
        let sendable =
            |sat: u64| sat.saturating_sub(direction.capacity_sat / RESERVE).min(now.usable_sat);
        let low_sat = sendable(local_sat.0);
        let high_sat = sendable(local_sat.1);

        // The report replaces both bounds, unless a more credible source has set either of them. In
        // that case it is treated like any other reported range.
        let is_set = [now.low_sat > 0, now.high_sat < now.usable_sat];
        let mut earlier_sources = recorded.by.into_iter().zip(is_set).filter(|(_, is_set)| *is_set);
        if low_sat > high_sat
            || !earlier_sources.all(|(other, _)| self.outranks(member, other, now_s))
        {
            return self.record_reported_bounds(direction, (low_sat, high_sat), member, now_s);
        }
        self.apply_report(direction, now_s, |entry, _| {
            entry.bound =
                Bound { low_sat, high_sat, low_at_s: now_s, high_at_s: now_s, ..entry.bound };
            entry.by = [Some(member); 2];
            entry.stated_at_s = now_s;
        });
    }

    /// Records a member's report that `direction` could send an amount in this range at `at_s`. A
    /// conflicting liquidity bound prevails if it is our own, newer or more credible.
    pub fn record_reported_bounds(
        &mut self,
        direction: ChannelDirection,
        sendable_sat: (u64, u64),
        member: Reporter,
        at_s: u64,
    ) {
        let (low_sat, high_sat) = sendable_sat;
        let recorded = self.recorded(direction);
        let now = self.decayed(&recorded, at_s);
        let [low_by, high_by] = recorded.by;
        if low_sat > high_sat
            || at_s < recorded.stated_at_s
            || self.credibility(member, at_s) == 0.0
        {
            return;
        }

        let wins = |other, other_at_s| at_s >= other_at_s && self.outranks(member, other, at_s);
        let may_raise_low = low_sat <= now.high_sat || wins(high_by, recorded.bound.high_at_s);
        let may_lower_high = high_sat >= now.low_sat || wins(low_by, recorded.bound.low_at_s);
        if may_raise_low {
            self.apply_report(direction, at_s, |entry, now| {
                entry.at_least(now, low_sat, Some(member), at_s)
            });
        }
        if may_lower_high {
            self.apply_report(direction, at_s, |entry, now| {
                entry.at_most(now, high_sat, Some(member), at_s)
            });
        }
    }

    /// Records that a member's payment moved `sat` over `direction`. `is_certain` is false if a
    /// parallel channel may have carried the payment.
    pub fn record_reported_move(
        &mut self,
        direction: ChannelDirection,
        sat: u64,
        is_certain: bool,
        member: Reporter,
        at_s: u64,
    ) {
        let recorded = self.recorded(direction);
        // Skip a payment older than the channel's last published balance, which includes it.
        if at_s >= recorded.stated_at_s && self.credibility(member, at_s) > 0.0 {
            let sat = sat.min(recorded.bound.usable_sat);
            self.apply_report(direction, at_s, |entry, _| {
                entry.shift(sat, is_certain, Some(member), at_s)
            });
        }
    }

    /// The liquidity that our own HTLCs measured within the last [`FADE_S`], for each channel.
    pub fn own_findings(&self, now_s: u64) -> impl Iterator<Item = OwnFinding> + '_ {
        let ids = self.entries.iter().filter(|(_, entry)| entry.own_at_s > 0).map(|(id, _)| *id);
        let all = ids.filter_map(|id| self.own_finding(id));
        all.filter(move |finding| now_s < finding.at_s.saturating_add(FADE_S))
    }

    /// The liquidity of the channel `id`, if our own HTLCs have measured it.
    pub fn own_finding(&self, id: u64) -> Option<OwnFinding> {
        let entry = self.entries.get(&id).filter(|entry| entry.own_at_s > 0)?;
        let bound = entry.bound.now(entry.own_at_s);
        let [low_by, high_by] = entry.by;
        Some(OwnFinding {
            id,
            low_sat: (low_by.is_none() && bound.low_sat > 0).then_some(bound.low_sat),
            high_sat: (high_by.is_none() && bound.high_sat < bound.usable_sat)
                .then_some(bound.high_sat),
            moved_sat: entry.own_moved_sat,
            at_s: entry.own_at_s,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::Stored;
    use super::super::tests::{BACK, FORWARD, range};
    use super::*;

    #[test]
    fn reports_narrow_the_bounds_and_an_older_one_does_not_undo_a_published_balance() {
        let one = Reporter::of(&NodeKey([2; 33]));
        let other = Reporter::of(&NodeKey([3; 33]));
        let mut beliefs = Beliefs::default();
        beliefs.passed(FORWARD, 300_000, 100_000);
        beliefs.record_reported_bounds(BACK, (200_000, u64::MAX), one, 100_000);
        assert_eq!(range(&beliefs, FORWARD, 100_000), (300_000, 780_000));
        let own = beliefs.own_finding(FORWARD.id).unwrap();
        assert_eq!((own.low_sat, own.high_sat), (Some(300_000), None));
        beliefs.record_reported_move(FORWARD, 100_000, true, one, 100_000);
        assert_eq!(range(&beliefs, FORWARD, 100_000), (200_000, 680_000));
        beliefs.record_reported_balance(FORWARD, (850_000, 900_000), other, 100_010);
        beliefs.record_reported_move(FORWARD, 100_000, true, one, 100_005);
        beliefs.record_reported_bounds(FORWARD, (0, 10), one, 100_005);
        assert_eq!(range(&beliefs, FORWARD, 100_010), (840_000, 890_000));
        assert_eq!(range(&beliefs, FORWARD, 100_010 + FADE_S), (0, 980_000));
    }

    #[test]
    fn no_sequence_of_reports_contradicts_our_own_result() {
        let liar = Reporter::of(&NodeKey([2; 33]));
        let mut beliefs = Beliefs::default();
        beliefs.passed(FORWARD, 300_000, 100_000);
        beliefs.refused(FORWARD, 700_001, 100_000);
        beliefs.record_reported_bounds(FORWARD, (0, 0), liar, 100_000);
        beliefs.record_reported_balance(FORWARD, (950_000, 1_000_000), liar, 100_000);
        beliefs.record_reported_move(FORWARD, 900_000, true, liar, 100_000);
        assert_eq!(range(&beliefs, FORWARD, 100_000), (300_000, 700_000));
        // A plausible report replaces our lower bound. A second report that the channel is empty
        // must still be rejected, as it contradicts our HTLC result.
        beliefs.record_reported_bounds(FORWARD, (400_000, u64::MAX), liar, 100_000);
        beliefs.record_reported_bounds(BACK, (980_000, u64::MAX), liar, 100_000);
        assert_eq!(range(&beliefs, FORWARD, 100_000), (400_000, 700_000));
        let stored = serde_json::to_string(&Stored::from(&beliefs)).unwrap();
        let read = Beliefs::from(serde_json::from_str::<Stored>(&stored).unwrap());
        assert_eq!(range(&read.without_reports().unwrap(), FORWARD, 100_000), (300_000, 700_000));
    }

    #[test]
    fn a_report_makes_an_amount_unlikely_and_only_our_own_result_impossible() {
        let mut beliefs = Beliefs::default();
        beliefs.record_reported_bounds(FORWARD, (0, 0), Reporter::of(&NodeKey([2; 33])), 100_000);
        let chance = beliefs.chance(FORWARD, 100_000, 100_000);
        assert!(0.0 < chance && chance < 0.05, "{chance}");
        beliefs.refused(FORWARD, 100_000, 100_000);
        assert_eq!(beliefs.chance(FORWARD, 100_000, 100_000), 0.0);
    }
}
