//! What payments and published summaries told about channels: for each end, when it last passed an
//! amount on, when it last refused one, and what follows for the balance.
//!
//! It must never see a balance: only which arc was asked, for how much, and what came of it, and
//! what ends publish.

use super::curve::Within;
use super::math::exp;
use super::report::Report;
use std::cmp::Ordering;

/// What came of asking an arc.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HopResult {
    /// It passed the amount on and the payment arrived: the amount is on the other side now.
    Moved,
    /// It passed the amount on, and the payment failed further on: it could.
    Carried,
    /// It could not.
    Refused,
}

/// One result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bit {
    /// The arc that was asked.
    pub arc: u32,
    /// For how much.
    pub amount_msat: u64,
    /// What came of it.
    pub seen: HopResult,
    /// When, in the unit of [`Pasts::new`]'s `beat`.
    pub at: u64,
}

/// Beats after which a fast and a slow mean have forgotten all but 1/e.
pub(super) const FORGETS: [f64; 2] = [1.0, 8.0];

/// An amount as a share of the capacity, and when.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Last {
    pub share: f64,
    pub at: u64,
}

/// What is remembered of one arc.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Way {
    pub passed: f64,
    pub refused: f64,
    pub last_passed: Option<Last>,
    pub last_refused: Option<Last>,
}

/// What is remembered of one channel; shares are of the capacity, at end 0.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Past {
    /// What the balance of end 0 must be between, were all payments seen.
    pub low: f64,
    pub high: f64,
    /// One half, moved by what was seen to move and pushed by what cannot be otherwise.
    pub middle: f64,
    /// Net share moved from end 0 to end 1, remembered fast and slowly.
    pub flows: [f64; 2],
    pub at: u64,
    pub ways: [Way; 2],
    /// When an end last published where its balance is.
    pub reported_at: Option<u64>,
}

impl Past {
    pub(super) const UNSEEN: Self = Self {
        low: 0.0,
        high: 1.0,
        middle: 0.5,
        flows: [0.0; 2],
        at: 0,
        ways: [Way { passed: 0.0, refused: 0.0, last_passed: None, last_refused: None }; 2],
        reported_at: None,
    };

    /// How much of fast and slow means is left after a time.
    pub(super) fn kept(&self, now: u64, beat: f64) -> [f64; 2] {
        let beats = now.saturating_sub(self.at) as f64 / beat;
        FORGETS.map(|forgets| exp(-beats / forgets))
    }

    /// Lets means forget until `at`.
    fn fade(&mut self, at: u64, beat: f64) {
        let kept = self.kept(at, beat);
        for (flow, kept) in self.flows.iter_mut().zip(kept) {
            *flow *= kept;
        }
        for way in &mut self.ways {
            way.passed *= kept[1];
            way.refused *= kept[1];
        }
        self.at = self.at.max(at);
    }

    /// What end `way` says it holds is the state at that moment, whatever was known before. What
    /// both ends say at one moment is true together. Of a report that comes late only what agrees
    /// with newer results is taken.
    fn hear(&mut self, way: usize, shares: (f64, f64), at: u64, beat: f64) {
        let (low, high) = if way == 0 { shares } else { (1.0 - shares.1, 1.0 - shares.0) };
        let common = (low.max(self.low), high.min(self.high));
        let agree = common.0 <= common.1;
        let (low, high) = match at.cmp(&self.at) {
            Ordering::Less if !agree => return,
            Ordering::Less | Ordering::Equal if agree => common,
            _ => (low, high),
        };
        self.fade(at, beat);
        (self.low, self.high, self.middle) = (low, high, f64::midpoint(low, high));
        self.reported_at = self.reported_at.max(Some(at));
        // The same fact as results: it could have carried the one, it could not the other.
        for (way, (could, could_not)) in [(low, high), (1.0 - high, 1.0 - low)].iter().enumerate() {
            let record = &mut self.ways[way];
            for (last, share) in
                [(&mut record.last_passed, could), (&mut record.last_refused, could_not)]
            {
                if last.is_none_or(|last| last.at <= at) {
                    *last = Some(Last { share: *share, at });
                }
            }
        }
    }

    fn see(&mut self, way: usize, share: f64, seen: HopResult, at: u64, beat: f64) {
        self.fade(at, beat);
        // As the end sees it that was asked.
        let mirrored = way == 1;
        let (mut low, mut high, mut middle) = self.from(way);
        let record = &mut self.ways[way];
        if seen == HopResult::Refused {
            record.refused += 1.0;
            record.last_refused = Some(Last { share, at });
            low = if low >= share { 0.0 } else { low };
            high = high.min(share);
            middle = middle.min(share);
        } else {
            record.passed += 1.0;
            record.last_passed = Some(Last { share, at });
            high = if high < share { 1.0 } else { high };
            low = low.max(share);
            middle = middle.max(share);
        }
        if seen == HopResult::Moved {
            low = (low - share).max(0.0);
            high = (high - share).max(0.0);
            middle = (middle - share).max(0.0);
            let sign = if mirrored { -share } else { share };
            self.flows.iter_mut().for_each(|flow| *flow += sign);
        }
        (self.low, self.high, self.middle) =
            if mirrored { (1.0 - high, 1.0 - low, 1.0 - middle) } else { (low, high, middle) };
    }

    /// Bounds and middle as end `way` sees them.
    pub(super) const fn from(&self, way: usize) -> (f64, f64, f64) {
        if way == 0 {
            (self.low, self.high, self.middle)
        } else {
            (1.0 - self.high, 1.0 - self.low, 1.0 - self.middle)
        }
    }
}

/// What is remembered of all channels of a graph.
#[derive(Debug, Clone, PartialEq)]
pub struct Pasts {
    pub(super) beat: f64,
    pub(super) channels: Vec<Past>,
    pub(super) heard: u64,
    /// Of the first results of channels for less than half of the capacity: how many, and how many
    /// were refusals. Where channels begin half and half these are few.
    pub(super) firsts: [u64; 2],
    pub(super) began: Option<u64>,
}

impl Pasts {
    /// Nothing is known of `channels` channels. `beat` is the time between two payments that ask a
    /// channel, on the average of channels: what a node can take from its own. Any unit will do
    /// that [`Bit::at`] has too; below 1 counts as 1.
    pub fn new(channels: usize, beat: f64) -> Self {
        let beat = if beat >= 1.0 { beat } else { 1.0 };
        Self { beat, channels: vec![Past::UNSEEN; channels], heard: 0, firsts: [0; 2], began: None }
    }

    /// Takes a result in; `capacity_msat` is the channel's. What names no channel, or comes with
    /// no capacity, is left out.
    pub fn see(&mut self, bit: &Bit, capacity_msat: u64) {
        let Some(past) = self.channels.get_mut((bit.arc / 2) as usize) else { return };
        if capacity_msat == 0 {
            return;
        }
        self.heard += 1;
        self.began.get_or_insert(bit.at);
        let share = (bit.amount_msat as f64 / capacity_msat as f64).min(1.0);
        let first = past.ways.iter().all(|way| way.passed + way.refused == 0.0);
        if first && share < 0.5 {
            self.firsts[0] += 1;
            self.firsts[1] += u64::from(bit.seen == HopResult::Refused);
        }
        past.see((bit.arc % 2) as usize, share, bit.seen, bit.at, self.beat);
    }

    /// Takes in what an end publishes; it tells of both directions, whichever end it comes from.
    /// It is no result of a payment, so counts of results stay as they are. What names no channel,
    /// is no range of shares or leaves everything open is left out.
    pub fn hear(&mut self, report: &Report) {
        let Some(past) = self.channels.get_mut((report.arc / 2) as usize) else { return };
        if let Some(shares) = report.shares() {
            past.hear((report.arc % 2) as usize, shares, report.at, self.beat);
        }
    }

    /// What the balance at the tail of an arc must be between, as shares of the capacity, were all
    /// payments seen: the newest results and reports win.
    pub fn bounds(&self, arc: usize) -> (f64, f64) {
        let past = self.channels.get(arc / 2).unwrap_or(&Past::UNSEEN);
        let (low, high, _) = past.from(arc % 2);
        (low, high)
    }

    /// What a published summary and the results since then say of an arc by themselves, without
    /// learning; nothing of a channel whose ends publish nothing. It is forgotten as slowly as what
    /// moved.
    pub(super) fn within(&self, arc: usize, now: u64) -> Option<Within> {
        let past = self.channels.get(arc / 2)?;
        let beats = now.saturating_sub(past.reported_at?) as f64 / self.beat;
        let (low, high, _) = past.from(arc % 2);
        Some(Within { low, high, sure: exp(-beats / FORGETS[1]) })
    }

    /// How many results were taken in.
    pub const fn heard(&self) -> u64 {
        self.heard
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn after(bits: &[(u32, u64, HopResult)]) -> Past {
        let mut pasts = Pasts::new(1, 100.0);
        for (index, (arc, amount_msat, seen)) in bits.iter().enumerate() {
            let at = index as u64;
            pasts.see(&Bit { arc: *arc, amount_msat: *amount_msat, seen: *seen, at }, 1_000);
        }
        pasts.channels[0]
    }

    #[test]
    fn what_moved_is_on_the_other_side() {
        let past = after(&[(0, 300, HopResult::Moved)]);
        // Before it end 0 had 300 or more; now it has what it had less 300.
        assert!((past.low, past.high) == (0.0, 0.7) && (past.middle - 0.2).abs() < 1e-12);
        let back = after(&[(0, 300, HopResult::Moved), (1, 300, HopResult::Moved)]);
        assert!((back.low - 0.3).abs() < 1e-12 && (back.high - 1.0).abs() < 1e-12);
    }

    #[test]
    fn a_refusal_bounds_from_above_and_a_carried_amount_from_below() {
        let past = after(&[(0, 300, HopResult::Carried), (0, 400, HopResult::Refused)]);
        assert_eq!((past.low, past.high), (0.3, 0.4));
        let (low, high, _) = past.from(1);
        assert!((low - 0.6).abs() < 1e-12 && (high - 0.7).abs() < 1e-12);
        let other = after(&[(1, 700, HopResult::Carried), (1, 800, HopResult::Refused)]);
        assert!((other.low - 0.2).abs() < 1e-12 && (other.high - 0.3).abs() < 1e-12);
    }

    #[test]
    fn what_contradicts_the_bounds_replaces_them() {
        let past = after(&[(0, 300, HopResult::Refused), (0, 500, HopResult::Carried)]);
        assert_eq!((past.low, past.high), (0.5, 1.0));
    }

    fn heard(reports: &[Report]) -> Pasts {
        let mut pasts = Pasts::new(1, 100.0);
        reports.iter().for_each(|report| pasts.hear(report));
        pasts
    }

    #[test]
    fn one_end_s_report_tells_of_both_directions() {
        let pasts = heard(&[Report::bucket(1, 4, 4, 7)]);
        assert_eq!((pasts.bounds(1), pasts.bounds(0)), ((0.25, 0.3125), (0.6875, 0.75)));
        let [there, back] = pasts.channels[0].ways;
        assert_eq!(there.last_passed, Some(Last { share: 0.6875, at: 7 }));
        assert_eq!(back.last_refused, Some(Last { share: 0.3125, at: 7 }));
        // A report is no result.
        assert_eq!((pasts.heard(), there.passed, back.refused), (0, 0.0, 0.0));
        assert_eq!((pasts.firsts, pasts.began), ([0; 2], None));
    }

    #[test]
    fn a_report_replaces_what_was_known_and_results_move_it() {
        let mut pasts = Pasts::new(1, 100.0);
        let bit = Bit { arc: 0, amount_msat: 900, seen: HopResult::Carried, at: 1 };
        pasts.see(&bit, 1_000);
        pasts.hear(&Report::bucket(0, 4, 4, 2));
        assert_eq!(pasts.bounds(0), (0.25, 0.3125));
        pasts.see(&Bit { amount_msat: 250, seen: HopResult::Moved, at: 3, ..bit }, 1_000);
        assert_eq!(pasts.bounds(0), (0.0, 0.0625));
        // Too late: it was true before the payment.
        pasts.hear(&Report::bucket(0, 4, 4, 2));
        assert_eq!(pasts.bounds(0), (0.0, 0.0625));
    }

    #[test]
    fn what_both_ends_say_at_one_moment_is_true_together() {
        // Exactly one half is the ninth bucket of either end.
        let pasts = heard(&[0, 1].map(|arc| Report::bucket(arc, 8, 4, 5)));
        assert_eq!(pasts.bounds(0), (0.5, 0.5));
        let apart = heard(&[Report::bucket(0, 2, 4, 5), Report::bucket(1, 2, 4, 5)]);
        assert_eq!(apart.bounds(1), (0.125, 0.1875), "the last word counts");
    }

    #[test]
    fn a_summary_speaks_for_itself_until_it_is_forgotten() {
        let pasts = heard(&[Report::bucket(0, 4, 4, 100)]);
        let chance = |arc, now, share| pasts.within(arc, now).map(|one| one.chance(share));
        assert_eq!(chance(0, 100, 0.25), Some(1.0));
        assert_eq!(chance(0, 100, 0.3125), Some(0.0));
        assert_eq!(chance(1, 100, 0.71875), Some(0.5));
        let later = chance(0, 900, 0.5).unwrap();
        assert!((later - 0.5 * (1.0 - (-1_f64).exp())).abs() < 1e-9, "{later}");
        assert_eq!(Pasts::new(1, 1.0).within(0, 5), None);
    }

    #[test]
    fn nonsense_is_left_out() {
        let report = |low, high| Report { arc: 0, low, high, at: 1 };
        for (low, high) in [
            (0.6, 0.4),
            (f64::NAN, 0.5),
            (0.1, f64::NAN),
            (-1.0, 0.5),
            (2.0, 3.0),
            (0.0, 1.0),
            (0.0, f64::INFINITY),
        ] {
            assert_eq!(heard(&[report(low, high)]), Pasts::new(1, 100.0), "{low} {high}");
        }
        let untold = Report::bucket(0, 0, 0, 1);
        let nowhere = Report { arc: 2, ..report(0.1, 0.2) };
        assert_eq!(heard(&[untold, nowhere]), Pasts::new(1, 100.0));
        assert_eq!(heard(&[Report::bucket(0, 255, 4, 1)]), Pasts::new(1, 100.0));
    }

    #[test]
    fn channels_that_are_not_there_are_left_out() {
        let mut pasts = Pasts::new(1, 0.0);
        let bit = Bit { arc: 2, amount_msat: 1, seen: HopResult::Moved, at: 0 };
        pasts.see(&bit, 10);
        pasts.see(&Bit { arc: 0, ..bit }, 0);
        assert_eq!(pasts.heard(), 0);
    }
}
