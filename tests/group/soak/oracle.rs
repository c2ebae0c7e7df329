//! The promises that the trial checks, each with the time that the manual gives it.

use super::channels::{Limit, Side, limit_in};
use super::{CUSTOMERS, MEMBERS};
use crate::cycles::cycles;
use crate::harness::{CAPACITY_SAT, Harness};
use debal_nodes::lnd::{list, number, text};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Four spacings of the default epoch (L15).
const RECOVERY: Duration = Duration::from_secs(240);
/// The time within which an outage blocks a ring (`docs/spec/verdicts.md`).
const VERDICT: Duration = Duration::from_secs(115);
/// Three of lnd's gossip batches.
const GOSSIP: Duration = Duration::from_secs(270);
/// Two points below and above the default theta, as the agents' own figures are rounded.
const SHORT_SAT: u64 = CAPACITY_SAT * 18 / 100;
const SUPPLIED_SAT: u64 = CAPACITY_SAT * 22 / 100;

/// A state that must not last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lapse {
    /// A channel is short and all members run, but no cycle commits.
    NoCycle,
    /// This member calls the ring working, although another one is down.
    WorkingDespiteOutage(usize),
    /// This member does not call the ring working, although its cause has ended.
    BlockedWithoutCause(usize),
}

impl Lapse {
    fn allowance(self) -> Duration {
        match self {
            Self::NoCycle => RECOVERY,
            Self::WorkingDespiteOutage(_) | Self::BlockedWithoutCause(_) => VERDICT,
        }
    }
}

/// A limit that a member has announced, and the time at which the trial first saw it.
struct Announcement {
    limit: Limit,
    seen_at: Instant,
}

#[derive(Default)]
pub(super) struct Oracle {
    lapses: BTreeMap<Lapse, Instant>,
    /// The longest duration of each lapse, for the report.
    longest: BTreeMap<Lapse, Duration>,
    longest_gossip: Duration,
    /// The start of the newest committed cycle, in Unix milliseconds.
    last_cycle_ms: u64,
    suspended_readings: usize,
    /// The number of outages that have begun.
    pub(super) outages: usize,
    /// By member and channel, oldest first.
    announcements: BTreeMap<(usize, u64), Vec<Announcement>>,
    /// The last reading at which a node was down, and could relay nothing.
    node_down_at: Option<Instant>,
    /// The first description of each broken promise, by its subject.
    pub(super) findings: BTreeMap<String, String>,
}

impl Oracle {
    pub(super) fn report(&mut self, subject: String, detail: String) {
        self.findings.entry(subject).or_insert_with_key(|subject| {
            println!("FINDING {subject}: {detail}");
            detail
        });
    }

    pub(super) fn summary(&self) -> String {
        format!(
            "longest lapses {:.0?}, longest outdated limit {:.0?}, {} readings with a suspension",
            self.longest, self.longest_gossip, self.suspended_readings
        )
    }

    /// Whether a shortage waits for a cycle, so that another outage would hide a stall.
    pub(super) fn awaits_cycle(&self) -> bool {
        self.lapses.get(&Lapse::NoCycle).is_some_and(|since| since.elapsed() <= RECOVERY)
    }

    fn track(&mut self, lapse: Lapse, holds: bool, detail: impl FnOnce() -> String) {
        if !holds {
            self.lapses.remove(&lapse);
            return;
        }
        let since = *self.lapses.entry(lapse).or_insert_with(Instant::now);

        let longest = self.longest.entry(lapse).or_default();
        *longest = since.elapsed().max(*longest);
        if since.elapsed() > lapse.allowance() {
            self.report(format!("{lapse:?} after outage {}", self.outages), detail());
        }
    }

    /// Checks cycles and verdicts. `absent` is the member whose agent or node is down.
    pub(super) fn check_ring(&mut self, harness: &Harness, sides: &[Side], absent: Option<usize>) {
        let ring: Vec<&Side> = sides.iter().filter(|side| MEMBERS.contains(&side.peer)).collect();
        let lowest_sat = ring.iter().map(|side| side.local_sat).min().unwrap_or(0);
        let has_outage = absent.is_some() || ring.iter().any(|side| !side.is_active);
        let has_htlcs = ring.iter().any(|side| side.has_htlcs);

        let earlier_cycle_ms = self.last_cycle_ms;
        let mut has_suspension = false;
        for member in MEMBERS {
            if !harness.agents[member].is_started() {
                self.lapses.remove(&Lapse::WorkingDespiteOutage(member));
                self.lapses.remove(&Lapse::BlockedWithoutCause(member));
                continue;
            }

            let status = harness.group_status(member);
            has_suspension |= list(&status["cycles"], "suspended").next().is_some();
            for cycle in cycles(harness, member).iter().filter(|row| row["outcome"] == "committed")
            {
                self.last_cycle_ms = self.last_cycle_ms.max(number(cycle, "unix_ms"));
            }

            let verdict = &status["verdict"];
            let is_working = verdict["state"] == "working";
            let has_cause = match text(verdict, "cause") {
                "no_cycle" => has_outage || lowest_sat < SUPPLIED_SAT,
                "stuck" => has_htlcs || has_outage,
                _ => has_outage,
            };
            let describe = || verdict.to_string();
            self.track(Lapse::WorkingDespiteOutage(member), is_working && has_outage, describe);
            self.track(Lapse::BlockedWithoutCause(member), !is_working && !has_cause, describe);
        }

        // The customers' payments add up to circles, so every shortage is removable.
        let is_excused = has_outage || has_htlcs || has_suspension;
        let is_stalled = lowest_sat < SHORT_SAT && self.last_cycle_ms == earlier_cycle_ms;
        self.suspended_readings += usize::from(has_suspension);
        self.track(Lapse::NoCycle, is_stalled && !is_excused, || {
            String::from_utf8_lossy(&harness.run(MEMBERS[0], "group plan").stdout).into()
        });
    }

    /// Checks that the customers' graphs follow the members' limits.
    pub(super) fn check_gossip(&mut self, harness: &Harness, sides: &[Side]) {
        if sides.iter().any(|side| !side.is_active) {
            self.node_down_at = Some(Instant::now());
        }

        let graphs = CUSTOMERS.map(|customer| harness.query(customer, "/v1/graph"));
        for side in sides {
            let Some(limit) = side.limit else { continue };
            let history = self.announcements.entry((side.node, side.channel)).or_default();
            if history.last().is_none_or(|last| last.limit != limit) {
                let state = if limit.is_disabled { ", disabled" } else { "" };
                println!("  {} to {}: limit of {} msat{state}", side.node, side.peer, limit.msat);
                history.push(Announcement { limit, seen_at: Instant::now() });
            }

            for (customer, graph) in CUSTOMERS.into_iter().zip(&graphs) {
                let known = limit_in(graph, side.channel, harness.key(side.node));
                let Some(age) = self.outdated_for(side, known.unwrap_or_default()) else {
                    continue;
                };

                self.longest_gossip = self.longest_gossip.max(age);
                if age > GOSSIP {
                    let subject = format!("customer {customer} still has {known:?}");
                    self.report(subject, format!("{side:?}"));
                }
            }
        }
    }

    /// The time for which all nodes have been up since a member replaced the limit `known`.
    fn outdated_for(&self, side: &Side, known: Limit) -> Option<Duration> {
        side.limit.filter(|limit| limit.msat != known.msat)?;

        let mut history = self.announcements[&(side.node, side.channel)].iter();
        let successor = history.find(|announced| {
            announced.limit.updated_s > known.updated_s && announced.limit.msat != known.msat
        })?;
        self.node_down_at.max(Some(successor.seen_at)).map(|since| since.elapsed())
    }
}
