//! Decides whether a ring is forming, working or blocked.
//!
//! A working ring crosses its thresholds all day, so a shortage blocks it only if it lasts.

use debal_cycles::NodeKey;
use debal_liquidity::status::RingCause;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The time for a correction or a reconnection. It exceeds the minute of rule G33.
const GRACE: Duration = Duration::from_secs(90);
/// Cycles that raise a shortage by this many percentage points are making progress.
const PROGRESS_POINTS: u64 = 1;

/// A cause, in words.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) cause: RingCause,
    pub(super) reason: String,
    pub(super) remedy: Option<String>,
    pub(super) command: Option<String>,
}

impl Finding {
    pub(super) fn new(cause: RingCause, reason: impl Into<String>) -> Self {
        Self { cause, reason: reason.into(), remedy: None, command: None }
    }

    pub(super) fn with_remedy(self, remedy: impl Into<String>) -> Self {
        Self { remedy: Some(remedy.into()), ..self }
    }

    pub(super) fn with_command(self, remedy: &str, command: impl Into<String>) -> Self {
        Self { command: Some(command.into()), ..self.with_remedy(remedy) }
    }
}

/// One end of a channel that holds less than theta.
#[derive(Clone, Debug)]
pub(super) struct Shortage {
    /// That end, and its peer.
    pub(super) ends: [NodeKey; 2],
    pub(super) percent: u64,
    pub(super) text: String,
    /// The age of another member's figure; `None` for our own channel.
    pub(super) age: Option<Duration>,
}

/// A ring at one moment, in the order of precedence.
#[derive(Clone, Debug, Default)]
pub(super) struct Findings {
    /// Blocks it at once.
    pub(super) halt: Option<Finding>,
    /// Blocks it if it lasts.
    pub(super) fault: Option<Finding>,
    pub(super) formation: Option<Finding>,
    /// Our own first.
    pub(super) shortages: Vec<Shortage>,
    /// A known reason for which they will not end soon.
    pub(super) obstacle: Option<Finding>,
    /// The reason to give otherwise, once they have outlasted an epoch.
    pub(super) delay: Finding,
    /// The verdict without a shortage.
    pub(super) at_rest: Finding,
    pub(super) epoch: Duration,
    /// The time of the group's last committed cycle.
    pub(super) last_cycle_ms: Option<u64>,
}

/// A shortage since its start, or its last progress.
struct Wait {
    since: Instant,
    lowest_percent: u64,
    last_cycle_ms: Option<u64>,
    /// It outlasts the obstacle, which each new plan withdraws for a moment.
    is_late: bool,
    is_own: bool,
}

/// The duration of a ring's conditions.
#[derive(Default)]
pub(super) struct Judge {
    fault_since: Option<Instant>,
    /// When a late shortage of our own last ended. A payment around the ring does that, and the
    /// other members' earlier figures do not show it.
    relieved_at: Option<Instant>,
    waits: BTreeMap<[NodeKey; 2], Wait>,
}

impl Judge {
    pub(super) fn verdict(&mut self, findings: &Findings, now: Instant) -> Finding {
        self.fault_since = findings.fault.as_ref().map(|_| self.fault_since.unwrap_or(now));
        let has_lasted = self.fault_since.is_some_and(|since| now.duration_since(since) >= GRACE);
        let fault = findings.fault.as_ref().filter(|_| has_lasted);
        if let Some(finding) = findings.halt.as_ref().or(fault).or(findings.formation.as_ref()) {
            self.waits.clear();
            return finding.clone();
        }

        self.update_waits(findings, now);
        let is_late =
            |shortage: &&Shortage| self.waits.get(&shortage.ends).is_some_and(|wait| wait.is_late);
        if let Some(late) = findings.shortages.iter().find(is_late) {
            let cause = findings.obstacle.as_ref().unwrap_or(&findings.delay);
            return Finding { reason: format!("{}. {}", late.text, cause.reason), ..cause.clone() };
        }

        let open = findings.shortages.iter().find(|short| self.waits.contains_key(&short.ends));
        let Some(shortage) = open else { return findings.at_rest.clone() };
        Finding::new(RingCause::Correcting, format!("{}; a correction is due", shortage.text))
    }

    fn update_waits(&mut self, findings: &Findings, now: Instant) {
        let Findings { epoch, last_cycle_ms, .. } = *findings;
        let grace = GRACE.min(epoch);
        let patience = if findings.obstacle.is_some() { grace } else { epoch + grace };

        let mut earlier = std::mem::take(&mut self.waits);
        let has_ended = |ends| findings.shortages.iter().all(|shortage| shortage.ends != ends);
        if earlier.iter().any(|(ends, wait)| wait.is_own && wait.is_late && has_ended(*ends)) {
            self.relieved_at = Some(now);
        }

        for &Shortage { ends, percent, age, .. } in &findings.shortages {
            if age.zip(self.relieved_at).is_some_and(|(age, at)| age > now.duration_since(at)) {
                continue;
            }

            let has_stalled = |wait: &Wait| {
                wait.last_cycle_ms == last_cycle_ms
                    || percent < wait.lowest_percent + PROGRESS_POINTS
            };
            let fresh = Wait {
                since: now,
                lowest_percent: percent,
                last_cycle_ms,
                is_late: false,
                is_own: age.is_none(),
            };
            let mut wait = earlier.remove(&ends).filter(has_stalled).unwrap_or(fresh);

            wait.lowest_percent = wait.lowest_percent.min(percent);
            wait.is_late |= now.duration_since(wait.since) >= patience;
            self.waits.insert(ends, wait);
        }
    }

    /// Whether the ring is blocked only by shortages that do not concern `node`.
    pub(super) fn spares(&self, node: NodeKey) -> bool {
        let mut late = self.waits.iter().filter(|(_, wait)| wait.is_late).peekable();
        late.peek().is_some() && late.all(|(ends, _)| !ends.contains(&node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use RingCause::{Balanced, Correcting, NoCycle, Offline, Paused};

    fn ring(short_percent: Option<u64>) -> Findings {
        let ends = [[2; 33].into(), [3; 33].into()];
        let shortage = |percent| Shortage { ends, percent, text: String::new(), age: None };
        Findings {
            shortages: short_percent.map(shortage).into_iter().collect(),
            delay: Finding::new(NoCycle, ""),
            at_rest: Finding::new(Balanced, ""),
            epoch: Duration::from_secs(600),
            ..Findings::default()
        }
    }

    /// The verdict at each of these seconds.
    fn causes<const N: usize>(moments: [(u64, &Findings); N]) -> [RingCause; N] {
        let start = Instant::now();
        let mut judge = Judge::default();
        moments.map(|(at_s, ring)| judge.verdict(ring, start + Duration::from_secs(at_s)).cause)
    }

    #[test]
    fn only_a_shortage_that_lasts_blocks_a_ring() {
        let short = ring(Some(10));
        assert_eq!(
            causes([(0, &short), (600, &short), (700, &short), (710, &ring(None)), (720, &short)]),
            [Correcting, Correcting, NoCycle, Balanced, Correcting]
        );
    }

    #[test]
    fn a_known_obstacle_blocks_sooner_and_a_new_plan_does_not_lift_that() {
        let short = ring(Some(10));
        let offline = Findings { obstacle: Some(Finding::new(Offline, "")), ..short.clone() };
        assert_eq!(
            causes([(0, &offline), (90, &offline), (95, &short)]),
            [Correcting, Offline, NoCycle]
        );
    }

    #[test]
    fn figures_from_before_a_manual_payment_do_not_keep_a_ring_blocked() {
        let with_remote = |own_percent, age_s| {
            let mut findings = ring(own_percent);
            let ends = [[4; 33].into(), [5; 33].into()];
            let age = Some(Duration::from_secs(age_s));
            findings.shortages.push(Shortage { ends, percent: 9, text: String::new(), age });
            findings
        };
        let short = with_remote(Some(9), 60);
        let paid = with_remote(None, 70);
        let confirmed = with_remote(None, 5);
        assert_eq!(
            causes([(0, &short), (700, &short), (710, &paid), (900, &confirmed)]),
            [Correcting, NoCycle, Balanced, Correcting]
        );
    }

    #[test]
    fn progress_takes_both_a_cycle_and_a_higher_balance() {
        let after = |percent, last_cycle_ms| {
            let later = Findings { last_cycle_ms, ..ring(Some(percent)) };
            causes([(0, &ring(Some(5))), (700, &later)])[1]
        };
        assert_eq!(
            [after(9, Some(1)), after(9, None), after(5, Some(1))],
            [Correcting, NoCycle, NoCycle]
        );
    }

    #[test]
    fn a_short_outage_and_the_end_of_a_pause_raise_no_alarm() {
        let offline = Findings { fault: Some(Finding::new(Offline, "")), ..ring(None) };
        assert_eq!(
            causes([(0, &offline), (30, &ring(None)), (100, &offline), (190, &offline)]),
            [Balanced, Balanced, Balanced, Offline]
        );

        let short = ring(Some(10));
        let paused = Findings { halt: Some(Finding::new(Paused, "")), ..short.clone() };
        assert_eq!(
            causes([(0, &short), (10, &paused), (900, &short)]),
            [Correcting, Paused, Correcting]
        );
    }
}
