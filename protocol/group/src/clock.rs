//! The group's time: this machine's clock, corrected if it is far from the voters' median (G11).

use crate::council::is_majority;
use crate::limits::CLOCK_TOLERANCE_MS;
use debal_crypto::NodeId;
use debal_types::Now;
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct Clock {
    /// Each member's uncorrected clock as last received, and our monotonic clock at that moment.
    samples: BTreeMap<NodeId, Now>,
    correction_ms: i64,
}

impl Clock {
    pub(crate) const fn correction_ms(&self) -> i64 {
        self.correction_ms
    }

    pub(crate) const fn time_ms(&self, now: Now) -> u64 {
        now.wall_ms.saturating_add_signed(self.correction_ms)
    }

    /// Takes a reading from a direct connection, which cannot be a replay.
    pub(crate) fn observe(&mut self, member: NodeId, wall_ms: u64, now: Now) {
        self.samples.insert(member, Now { tick_ms: now.tick_ms, wall_ms });
    }

    /// Takes a reading from gossip, unless it could be a replay.
    pub(crate) fn observe_gossip(&mut self, member: NodeId, wall_ms: u64, now: Now) {
        if self.samples.get(&member).is_none_or(|last| last.wall_ms < wall_ms) {
            self.observe(member, wall_ms, now);
        }
    }

    /// Corrects the clock if a majority of the `present` voters, given by seniority, has reported
    /// its time. Of two middle clocks, the one that more members share counts, or else the
    /// senior's.
    pub(crate) fn update(
        &mut self,
        me: NodeId,
        (voters, present): (impl Iterator<Item = NodeId>, usize),
        max_age_ms: u64,
        now: Now,
    ) {
        let age = |sample: &Now| now.tick_ms.saturating_sub(sample.tick_ms);
        self.samples.retain(|_, sample| age(sample) <= max_age_ms);
        let reading = |voter: NodeId| match self.samples.get(&voter) {
            _ if voter == me => Some(now.wall_ms),
            sample => sample.map(|sample| sample.wall_ms.saturating_add(age(sample))),
        };
        let mut clocks: Vec<(u64, usize)> = voters.filter_map(reading).zip(0..).collect();
        if !is_majority(clocks.len(), present) {
            return;
        }
        clocks.sort_unstable();
        let middle = [clocks.len().saturating_sub(1) / 2, clocks.len() / 2];
        let middle = middle.into_iter().filter_map(|index| clocks.get(index));
        let dissenters = |clock_ms: u64| {
            let all = self.samples.keys().copied().chain([me]).filter_map(reading);
            all.filter(|other_ms| other_ms.abs_diff(clock_ms) > CLOCK_TOLERANCE_MS).count()
        };
        let median = middle.min_by_key(|(clock_ms, seniority)| (dissenters(*clock_ms), *seniority));
        let Some((median_ms, _)) = median else { return };
        if median_ms.abs_diff(self.time_ms(now)) > CLOCK_TOLERANCE_MS {
            let is_off = median_ms.abs_diff(now.wall_ms) > CLOCK_TOLERANCE_MS;
            let difference = i128::from(*median_ms).saturating_sub(now.wall_ms.into());
            self.correction_ms = i64::try_from(difference).ok().filter(|_| is_off).unwrap_or(0);
        }
    }
}
