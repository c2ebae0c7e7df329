//! The group's time: this machine's clock, corrected if it is far from the voters' median (G11).

use crate::group::announcements::Rules;
use crate::group::council::is_majority;
use crate::group::limits::{CLOCK_DISPUTE_MS, CLOCK_TOLERANCE_MS};
use crate::group::roster::{Member, Roster};
use debal_crypto::NodeId;
use debal_types::Now;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The other members' clock readings, and the correction that follows from them.
#[derive(Default)]
pub(crate) struct Clock {
    /// Each member's uncorrected clock as last received, and our monotonic clock at that moment.
    samples: BTreeMap<NodeId, Now>,
    /// The offset from this machine's clock to the group's time.
    correction_ms: i64,
    /// An offset that is not applied, because it exceeds `CLOCK_DISPUTE_MS` and no majority of all
    /// voters supports it; 0 if there is none.
    refused_ms: i64,
}

/// The members from whose clocks the group's time is derived.
pub(crate) struct Timekeepers<'a> {
    pub(crate) me: NodeId,
    pub(crate) roster: &'a Roster,
    /// The voters by seniority, or all members if no voter is present.
    pub(crate) voters: Vec<NodeId>,
    /// The number of `voters` that are *present*: they have not been silent for so long that
    /// elections no longer wait for them (G13).
    pub(crate) present: usize,
    /// Whether the original or the revised rules break a tie between two clocks; see `median_ms`.
    pub(crate) rules: Rules,
}

/// A voter's clock now.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Reading {
    clock_ms: u64,
    seniority: usize,
    voter: NodeId,
}

/// The number of `clocks` that are within `tolerance_ms` of `clock_ms`.
fn count_within(clocks: &[u64], clock_ms: u64, tolerance_ms: u64) -> usize {
    clocks.iter().filter(|other_ms| other_ms.abs_diff(clock_ms) <= tolerance_ms).count()
}

impl Clock {
    pub(crate) const fn correction_ms(&self) -> i64 {
        self.correction_ms
    }

    pub(crate) const fn refused_ms(&self) -> i64 {
        self.refused_ms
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

    /// Corrects the clock if a majority of the voters who are present has reported its time.
    pub(crate) fn update(&mut self, timekeepers: &Timekeepers, max_age_ms: u64, now: Now) {
        self.samples.retain(|_, sample| now.tick_ms.saturating_sub(sample.tick_ms) <= max_age_ms);
        self.refused_ms = 0;

        let Some(median_ms) = self.median_ms(timekeepers, now) else { return };
        if median_ms.abs_diff(self.time_ms(now)) <= CLOCK_TOLERANCE_MS {
            return;
        }

        let offset_ms = i128::from(median_ms).saturating_sub(now.wall_ms.into());
        let Ok(offset_ms) = i64::try_from(offset_ms) else { return };
        let clocks = self.clocks(timekeepers.voters.iter().copied(), timekeepers.me, now);
        let supporters = count_within(&clocks, median_ms, CLOCK_DISPUTE_MS);

        // A small offset is ignored, and a large one needs a majority of all voters, present or
        // not.
        if offset_ms.unsigned_abs() <= CLOCK_TOLERANCE_MS {
            self.correction_ms = 0;
        } else if offset_ms.unsigned_abs() <= CLOCK_DISPUTE_MS
            || is_majority(supporters, timekeepers.voters.len())
        {
            self.correction_ms = offset_ms;
        } else {
            self.refused_ms = offset_ms;
        }
    }

    /// Estimates a member's clock now, from its last sample and the time that has passed since.
    fn clock_ms(&self, member: NodeId, me: NodeId, now: Now) -> Option<u64> {
        let sample = if member == me { &now } else { self.samples.get(&member)? };
        Some(sample.wall_ms.saturating_add(now.tick_ms.saturating_sub(sample.tick_ms)))
    }

    fn clocks(&self, members: impl Iterator<Item = NodeId>, me: NodeId, now: Now) -> Vec<u64> {
        members.filter_map(|member| self.clock_ms(member, me, now)).collect()
    }

    /// The median of the voters' clocks; `None` without the clocks of a majority of the present
    /// voters.
    ///
    /// An even number of clocks has two in the middle. We prefer the one that more voters' clocks
    /// agree with, then one that its voter's guests do not contradict, and then the senior voter's.
    /// Under the original rules (`Rules::Released`), the first test counts the clocks of all
    /// members, and the second is skipped.
    fn median_ms(&self, timekeepers: &Timekeepers, now: Now) -> Option<u64> {
        let Timekeepers { me, roster, rules, .. } = *timekeepers;
        let reading = |(seniority, voter): (usize, &NodeId)| {
            Some(Reading { clock_ms: self.clock_ms(*voter, me, now)?, seniority, voter: *voter })
        };
        let mut readings: Vec<_> =
            timekeepers.voters.iter().enumerate().filter_map(reading).collect();
        if !is_majority(readings.len(), timekeepers.present) {
            return None;
        }

        readings.sort_unstable();
        let middle = readings.get(readings.len().saturating_sub(1) / 2..=readings.len() / 2)?;
        let witnesses = match rules {
            Rules::Released => self.clocks(roster.members().iter().map(Member::identity), me, now),
            Rules::Revised => self.clocks(timekeepers.voters.iter().copied(), me, now),
        };

        // A voter can bring any number of guests, so their agreement with it proves nothing.
        let is_contradicted_by_its_guests = |reading: &Reading| {
            let clocks = self.clocks(roster.guests_of(reading.voter), me, now);
            let agreeing = count_within(&clocks, reading.clock_ms, CLOCK_TOLERANCE_MS);
            is_majority(clocks.len().saturating_sub(agreeing), clocks.len())
        };

        let median = middle.iter().min_by_key(|reading| {
            let agreeing = count_within(&witnesses, reading.clock_ms, CLOCK_TOLERANCE_MS);
            let is_doubtful = rules == Rules::Revised && is_contradicted_by_its_guests(reading);
            (Reverse(agreeing), is_doubtful, reading.seniority)
        });
        median.map(|reading| reading.clock_ms)
    }
}
