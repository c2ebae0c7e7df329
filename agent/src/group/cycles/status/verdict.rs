//! Decides a ring's verdict: whether it is forming, working or blocked.
//!
//! A *shortage* is one side of a channel below the threshold. Even a working ring has shortages all
//! day, so one blocks the ring only if it lasts. [`VerdictTracker`] therefore times each shortage,
//! and each other problem in the [`Findings`].
//!
//! A shortage ends when a newer balance shows that, or when its channel closes. It never ends just
//! because the last known balance has grown old.

use super::shortages::{RingBalances, Shortage};
use debal_liquidity::status::RingCause;
use debal_types::NodeKey;
use std::time::{Duration, Instant};

/// How long a problem may last before it blocks the ring, which leaves time for a cycle to correct
/// it or for a member to reconnect. It exceeds the minute for which payments wait after the members
/// have changed (G33).
pub(super) const GRACE: Duration = Duration::from_secs(90);
/// Cycles count as making progress if they raise the short side's balance by at least this many
/// percentage points.
const PROGRESS_POINTS: u64 = 1;

/// A cause of a verdict, with its description.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) cause: RingCause,
    pub(super) reason: String,
    pub(super) remedy: Option<String>,
    pub(super) command: Option<String>,
    /// How long the condition is known to have lasted. That time counts towards [`GRACE`].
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

/// The present conditions of a ring, in the order of their precedence.
#[derive(Clone, Debug, Default)]
pub(super) struct Findings {
    /// A condition that blocks the ring at once.
    pub(super) immediate_block: Option<Finding>,
    /// A condition that blocks the ring if it lasts.
    pub(super) fault: Option<Finding>,
    /// The reason why the ring's group is not complete yet.
    pub(super) formation: Option<Finding>,
    /// The reason why no loop of channels is usable: offline members, or a closed channel. It
    /// blocks the ring if it lasts, or at once if the ring is blocked already.
    pub(super) no_loop: Option<Finding>,
    pub(super) balances: RingBalances,
    /// A known reason for which the shortages will not end soon.
    pub(super) obstacle: Option<Finding>,
    /// The reason to give without an obstacle, once the shortages have outlasted an epoch.
    pub(super) delay: Finding,
    /// The verdict if all is well.
    pub(super) without_shortage: Finding,
    pub(super) epoch: Duration,
    /// The time of the group's last committed cycle.
    pub(super) last_cycle_ms: Option<u64>,
}

/// A shortage that has not ended, timed from its start or from its last improvement.
#[derive(Clone, Copy)]
struct OpenShortage {
    /// The shortage as it was last seen.
    shortage: Shortage,
    seen_at: Instant,
    since: Instant,
    lowest_percent: u64,
    last_cycle_ms: Option<u64>,
    /// Whether the shortage blocks the ring. This stays set if the obstacle disappears, as it does
    /// briefly with each new plan.
    is_overdue: bool,
}

impl OpenShortage {
    /// The shortage with the present age of its balance.
    fn at(&self, now: Instant) -> Shortage {
        let age = self.shortage.age.map(|age| age + now.duration_since(self.seen_at));
        Shortage { age, ..self.shortage }
    }

    const fn restart(&mut self, now: Instant) {
        self.since = now;
        self.is_overdue = false;
    }
}

/// Remembers for how long each of a ring's conditions has held.
#[derive(Default)]
pub(super) struct VerdictTracker {
    fault_since: Option<Instant>,
    broken_since: Option<Instant>,
    is_broken: bool,
    /// Whether the ring has been blocked since it last had no shortage.
    has_been_blocked: bool,
    open_shortages: Vec<OpenShortage>,
}

/// Notes whether a condition is found, and returns whether it has held for [`GRACE`].
fn has_lasted(since: &mut Option<Instant>, found: Option<&Finding>, now: Instant) -> bool {
    // The earliest known start counts. A member's absence can show in the leader election first,
    // and a roll call (a check of which members respond) only later reveals when it began.
    let began = |found: &Finding| now.checked_sub(found.age).unwrap_or(now);
    *since = found.map(|found| began(found).min(since.unwrap_or(now)));
    since.is_some_and(|since| now.duration_since(since) >= GRACE)
}

impl Findings {
    fn grace(&self) -> Duration {
        GRACE.min(self.epoch)
    }

    /// Whether a shortage's balance is recent enough to block the ring, or to suggest a payment.
    pub(super) fn is_current(&self, shortage: &Shortage) -> bool {
        shortage.age.is_none_or(|age| age <= self.grace() * 2)
    }
}

impl VerdictTracker {
    /// Updates the timers with the present findings, and returns the verdict. `describe` puts a
    /// shortage into words.
    pub(super) fn verdict(
        &mut self,
        findings: &Findings,
        describe: impl Fn(Shortage) -> String,
        now: Instant,
    ) -> Finding {
        let is_lasting_break = has_lasted(&mut self.broken_since, findings.no_loop.as_ref(), now);
        self.is_broken = is_lasting_break || (findings.no_loop.is_some() && self.has_been_blocked);

        let is_lasting_fault = has_lasted(&mut self.fault_since, findings.fault.as_ref(), now);
        let fault = findings.fault.as_ref().filter(|_| is_lasting_fault);
        if let Some(finding) =
            findings.immediate_block.as_ref().or(fault).or(findings.formation.as_ref())
        {
            self.has_been_blocked |= finding.cause.needs_alert();
            // The shortages' timers start again. Our own shortages, which have no age, are dropped,
            // because the next reading of the node finds them again.
            self.open_shortages.retain(|open| open.shortage.age.is_some());
            self.open_shortages.iter_mut().for_each(|open| open.restart(now));
            return finding.clone();
        }

        self.update_shortages(findings, now);
        if let Some(overdue) = self.open_shortages.iter().find(|open| open.is_overdue) {
            self.has_been_blocked = true;
            let closed =
                findings.no_loop.as_ref().filter(|no_loop| no_loop.cause == RingCause::NoCycle);
            let cause = closed.or(findings.obstacle.as_ref()).unwrap_or(&findings.delay);
            let reason = format!("{}. {}", describe(overdue.at(now)), cause.reason);
            return Finding { reason, ..cause.clone() };
        }
        if let Some(no_loop) = findings.no_loop.as_ref().filter(|_| self.is_broken) {
            self.has_been_blocked = true;
            return no_loop.clone();
        }
        if let Some(open) = self.open_shortages.first() {
            let reason = format!("{}; a correction is due", describe(open.at(now)));
            return Finding::new(RingCause::Correcting, reason);
        }

        self.has_been_blocked = false;
        findings.without_shortage.clone()
    }

    fn update_shortages(&mut self, findings: &Findings, now: Instant) {
        let Findings { epoch, last_cycle_ms, ref balances, .. } = *findings;
        let grace = findings.grace();
        let allowed_wait = if findings.obstacle.is_some() { grace } else { epoch + grace };
        let mut earlier = std::mem::take(&mut self.open_shortages);

        for &shortage in &balances.shortages {
            let Shortage { ends, percent, age } = shortage;

            // A known shortage keeps its timer, unless a new cycle has improved it.
            let has_stalled = |open: &OpenShortage| {
                open.last_cycle_ms == last_cycle_ms
                    || percent < open.lowest_percent + PROGRESS_POINTS
            };
            let known = earlier.iter().position(|open| open.shortage.ends == ends);
            let mut open = known.map(|index| earlier.remove(index)).filter(has_stalled).unwrap_or(
                OpenShortage {
                    shortage,
                    seen_at: now,
                    since: now,
                    lowest_percent: percent,
                    last_cycle_ms,
                    is_overdue: false,
                },
            );

            // Customers' payments may have ended the shortage, so it must be confirmed by a balance
            // from at least half the grace period after its timer started.
            let waited = now.duration_since(open.since);
            let is_confirmed = waited >= age.unwrap_or_default() + grace / 2;
            open.is_overdue |=
                waited >= allowed_wait && is_confirmed && findings.is_current(&shortage);
            open.lowest_percent = open.lowest_percent.min(percent);
            self.open_shortages.push(OpenShortage { shortage, seen_at: now, ..open });
        }

        // The shortages left in `earlier` were not found this time. One between other nodes stays
        // open until a newer balance or the close of its channel shows that it has ended.
        let is_relieved = earlier.iter().any(|open| open.is_overdue && open.shortage.age.is_none());
        self.open_shortages.extend(earlier.into_iter().filter(|open| {
            let Shortage { ends, age, .. } = open.at(now);
            age.is_some_and(|age| !balances.accounts_for(ends, age))
        }));

        // If our own shortage has ended, a payment around the ring may have ended the others too,
        // which their last published balances cannot show yet.
        for open in
            self.open_shortages.iter_mut().filter(|open| is_relieved && open.shortage.age.is_some())
        {
            open.restart(now);
        }
    }

    /// Whether the ring is blocked only by shortages that do not concern `node`.
    pub(super) fn is_blocked_only_for_others(&self, node: NodeKey) -> bool {
        let mut overdue = self.open_shortages.iter().filter(|open| open.is_overdue).peekable();
        !self.is_broken
            && overdue.peek().is_some()
            && overdue.all(|open| !open.shortage.ends.contains(&node))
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
            without_shortage: Finding::new(Balanced, ""),
            epoch: Duration::from_secs(600),
            ..Findings::default()
        }
    }

    /// The verdict at each of these seconds.
    fn causes<const N: usize>(moments: [(u64, &Findings); N]) -> [RingCause; N] {
        let start = Instant::now();
        let mut tracker = VerdictTracker::default();
        moments.map(|(at_s, ring)| {
            tracker.verdict(ring, |_| String::new(), start + Duration::from_secs(at_s)).cause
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
        let no_loop = Findings { no_loop: Some(silent), ..ring(None) };
        assert_eq!(
            causes([(40, &no_loop), (89, &no_loop), (90, &no_loop)]),
            [Balanced, Balanced, Offline]
        );

        let absent = Findings { no_loop: Some(Finding::new(Offline, "")), ..ring(None) };
        assert_eq!(
            causes([(30, &absent), (40, &no_loop), (90, &no_loop)]),
            [Balanced, Balanced, Offline]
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
        let paused = Findings { immediate_block: Some(Finding::new(Paused, "")), ..short.clone() };
        assert_eq!(
            causes([(0, &short), (10, &paused), (900, &short)]),
            [Correcting, Paused, Correcting]
        );
    }
}
