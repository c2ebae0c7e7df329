//! Decides whether a ring is forming, working or blocked.
//!
//! A working ring crosses its thresholds all day, so a shortage blocks it only if it lasts. It
//! ends only by a newer figure or with its channel, and never because its figure has aged.

use super::shortages::{RingBalances, Shortage};
use debal_liquidity::status::RingCause;
use debal_types::NodeKey;
use std::time::{Duration, Instant};

/// The time for a correction or a reconnection. It exceeds the minute of rule G33.
const GRACE: Duration = Duration::from_secs(90);
/// Cycles that raise a shortage by this many percentage points are making progress.
const PROGRESS_POINTS: u64 = 1;

/// A cause of a verdict, with its description.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) cause: RingCause,
    pub(super) reason: String,
    pub(super) remedy: Option<String>,
    pub(super) command: Option<String>,
    /// How long a fault or a cut is known to have lasted. That time counts towards [`GRACE`].
    pub(super) age: Duration,
}

impl Finding {
    pub(super) fn new(cause: RingCause, reason: impl Into<String>) -> Self {
        Self { cause, reason: reason.into(), ..Self::default() }
    }

    pub(super) fn with_remedy(self, remedy: impl Into<String>) -> Self {
        Self { remedy: Some(remedy.into()), ..self }
    }

    pub(super) fn with_command(self, remedy: &str, command: impl Into<String>) -> Self {
        Self { command: Some(command.into()), ..self.with_remedy(remedy) }
    }
}

/// A ring at one moment, in the order of precedence.
#[derive(Clone, Debug, Default)]
pub(super) struct Findings {
    /// A condition that blocks the ring at once.
    pub(super) halt: Option<Finding>,
    /// A condition that blocks the ring if it lasts.
    pub(super) fault: Option<Finding>,
    pub(super) formation: Option<Finding>,
    /// The silent members that every loop passes, or the closed channel that broke the last one. A
    /// cut blocks the ring if it lasts, and keeps it blocked.
    pub(super) cut: Option<Finding>,
    pub(super) balances: RingBalances,
    /// A known reason for which the shortages will not end soon.
    pub(super) obstacle: Option<Finding>,
    /// The reason to give without an obstacle, once the shortages have outlasted an epoch.
    pub(super) delay: Finding,
    /// The verdict without a shortage.
    pub(super) at_rest: Finding,
    pub(super) epoch: Duration,
    /// The time of the group's last committed cycle.
    pub(super) last_cycle_ms: Option<u64>,
}

/// A shortage since its start, or its last progress.
#[derive(Clone, Copy)]
struct Wait {
    /// The shortage as it was last seen.
    shortage: Shortage,
    seen_at: Instant,
    since: Instant,
    lowest_percent: u64,
    last_cycle_ms: Option<u64>,
    /// Whether the shortage blocks the ring. That outlasts the obstacle, which each new plan
    /// withdraws for a moment.
    is_late: bool,
}

impl Wait {
    /// The shortage with the present age of its figure.
    fn at(&self, now: Instant) -> Shortage {
        let age = self.shortage.age.map(|age| age + now.duration_since(self.seen_at));
        Shortage { age, ..self.shortage }
    }

    const fn restart(&mut self, now: Instant) {
        self.since = now;
        self.is_late = false;
    }
}

/// The duration of a ring's conditions.
#[derive(Default)]
pub(super) struct Judge {
    fault_since: Option<Instant>,
    cut_since: Option<Instant>,
    is_cut: bool,
    /// Whether the ring has been blocked since it was last at rest.
    has_been_blocked: bool,
    /// The open waits, in the order of the shortages.
    waits: Vec<Wait>,
}

/// Notes whether a condition is found, and returns whether it has held for [`GRACE`].
fn has_lasted(since: &mut Option<Instant>, found: Option<&Finding>, now: Instant) -> bool {
    // The election can show an absence before a roll call has found out when it began.
    let began = |found: &Finding| now.checked_sub(found.age).unwrap_or(now);
    *since = found.map(|found| began(found).min(since.unwrap_or(now)));
    since.is_some_and(|since| now.duration_since(since) >= GRACE)
}

impl Findings {
    fn grace(&self) -> Duration {
        GRACE.min(self.epoch)
    }

    /// Whether a figure is new enough to block the ring, or to offer a payment.
    pub(super) fn is_current(&self, shortage: &Shortage) -> bool {
        shortage.age.is_none_or(|age| age <= self.grace() * 2)
    }
}

impl Judge {
    /// Judges the ring's present findings. `describe` puts a shortage into words.
    pub(super) fn verdict(
        &mut self,
        findings: &Findings,
        describe: impl Fn(Shortage) -> String,
        now: Instant,
    ) -> Finding {
        let is_lasting_cut = has_lasted(&mut self.cut_since, findings.cut.as_ref(), now);
        self.is_cut = is_lasting_cut || (findings.cut.is_some() && self.has_been_blocked);

        let is_lasting_fault = has_lasted(&mut self.fault_since, findings.fault.as_ref(), now);
        let fault = findings.fault.as_ref().filter(|_| is_lasting_fault);
        if let Some(finding) = findings.halt.as_ref().or(fault).or(findings.formation.as_ref()) {
            self.has_been_blocked |= finding.cause.needs_alert();
            self.waits.retain(|wait| wait.shortage.age.is_some());
            self.waits.iter_mut().for_each(|wait| wait.restart(now));
            return finding.clone();
        }

        self.update_waits(findings, now);
        if let Some(late) = self.waits.iter().find(|wait| wait.is_late) {
            self.has_been_blocked = true;
            let broken = findings.cut.as_ref().filter(|cut| cut.cause == RingCause::NoCycle);
            let cause = broken.or(findings.obstacle.as_ref()).unwrap_or(&findings.delay);
            let reason = format!("{}. {}", describe(late.at(now)), cause.reason);
            return Finding { reason, ..cause.clone() };
        }
        if let Some(cut) = findings.cut.as_ref().filter(|_| self.is_cut) {
            self.has_been_blocked = true;
            return cut.clone();
        }
        if let Some(open) = self.waits.first() {
            let reason = format!("{}; a correction is due", describe(open.at(now)));
            return Finding::new(RingCause::Correcting, reason);
        }

        self.has_been_blocked = false;
        findings.at_rest.clone()
    }

    fn update_waits(&mut self, findings: &Findings, now: Instant) {
        let Findings { epoch, last_cycle_ms, ref balances, .. } = *findings;
        let grace = findings.grace();
        let allowed_wait = if findings.obstacle.is_some() { grace } else { epoch + grace };
        let mut earlier = std::mem::take(&mut self.waits);

        for &shortage in &balances.shortages {
            let Shortage { ends, percent, age } = shortage;
            let has_stalled = |wait: &Wait| {
                wait.last_cycle_ms == last_cycle_ms
                    || percent < wait.lowest_percent + PROGRESS_POINTS
            };
            let known = earlier.iter().position(|wait| wait.shortage.ends == ends);
            let mut wait =
                known.map(|index| earlier.remove(index)).filter(has_stalled).unwrap_or(Wait {
                    shortage,
                    seen_at: now,
                    since: now,
                    lowest_percent: percent,
                    last_cycle_ms,
                    is_late: false,
                });

            // Customers may have ended it since the figure that began the wait.
            let waited = now.duration_since(wait.since);
            let is_confirmed = waited >= age.unwrap_or_default() + grace / 2;
            wait.is_late |=
                waited >= allowed_wait && is_confirmed && findings.is_current(&shortage);
            wait.lowest_percent = wait.lowest_percent.min(percent);
            self.waits.push(Wait { shortage, seen_at: now, ..wait });
        }

        let is_relieved = earlier.iter().any(|wait| wait.is_late && wait.shortage.age.is_none());
        self.waits.extend(earlier.into_iter().filter(|wait| {
            let Shortage { ends, age, .. } = wait.at(now);
            age.is_some_and(|age| !balances.accounts_for(ends, age))
        }));

        // A payment around the ring ends our own shortage, and the others' figures do not show it.
        for wait in self.waits.iter_mut().filter(|wait| is_relieved && wait.shortage.age.is_some())
        {
            wait.restart(now);
        }
    }

    /// Whether the ring is blocked only by shortages that do not concern `node`.
    pub(super) fn spares(&self, node: NodeKey) -> bool {
        let mut late = self.waits.iter().filter(|wait| wait.is_late).peekable();
        !self.is_cut
            && late.peek().is_some()
            && late.all(|wait| !wait.shortage.ends.contains(&node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use RingCause::{Balanced, Correcting, NoCycle, Offline, Paused};

    fn ring(short_percent: Option<u64>) -> Findings {
        let ends = [NodeKey([2; 33]), NodeKey([3; 33])];
        let shortage = |percent| Shortage { ends, percent, age: None };
        let shortages = short_percent.map(shortage).into_iter().collect();
        Findings {
            balances: RingBalances { shortages, ..RingBalances::default() },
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
        moments.map(|(at_s, ring)| {
            judge.verdict(ring, |_| String::new(), start + Duration::from_secs(at_s)).cause
        })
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
            let ends = [NodeKey([4; 33]), NodeKey([5; 33])];
            let age = Some(Duration::from_secs(age_s));
            findings.balances.shortages.push(Shortage { ends, percent: 9, age });
            findings
        };
        let short = with_remote(Some(9), 60);
        let paid = with_remote(None, 70);
        let confirmed = with_remote(None, 5);
        assert_eq!(
            causes([(0, &short), (700, &short), (710, &paid), (900, &confirmed)]),
            [Correcting, NoCycle, Correcting, Correcting]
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
    fn the_time_of_a_roll_call_counts_towards_the_90_seconds() {
        let silent = Finding { age: Duration::from_secs(40), ..Finding::new(Offline, "") };
        let cut = Findings { cut: Some(silent), ..ring(None) };
        assert_eq!(causes([(40, &cut), (89, &cut), (90, &cut)]), [Balanced, Balanced, Offline]);

        let absent = Findings { cut: Some(Finding::new(Offline, "")), ..ring(None) };
        assert_eq!(causes([(30, &absent), (40, &cut), (90, &cut)]), [Balanced, Balanced, Offline]);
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
