//! Reports the results of fee passes to the log, the event feed and the metrics.
//!
//! A pass that changes nothing and finds no new error writes no log line.

use crate::events::{Entry, Feed, FeedEvent, report};
use debal_fees_manager::{
    Applied, ChannelRun, FeeManager, FeeMetrics, Figure, Outcome, Pass, PassCounts, changed_figures,
};
use debal_liquidity::FailureStreak;
use debal_types::ChannelId;
use debal_web::words::plain;
use std::collections::{BTreeMap, BTreeSet};

/// A change that the node refuses becomes a warning after this long.
const REFUSED_FOR_S: u64 = 1_800;

/// Reports the fee passes of one node.
pub struct Report {
    pub metrics: FeeMetrics,
    feed: Feed,
    /// The errors of the last pass, which are not reported again.
    known_faults: BTreeSet<String>,
    /// For each channel id, the failed attempts to apply its pending change, with the node's
    /// reason.
    refusals: BTreeMap<u64, FailureStreak<String>>,
}

/// Describes a policy change, as in `800000x1x0 (ada): fee_ppm 100 -> 250`.
pub fn change(run: &ChannelRun) -> String {
    let describe =
        |figure: Figure| format!("{} {} -> {}", figure.name, figure.old_text(), figure.new);
    let mut parts: Vec<String> = changed_figures(run.old, &run.new).map(describe).collect();
    if run.old.is_some_and(|old| old.disabled) != run.new.disabled {
        parts.push(if run.new.disabled { "disabled" } else { "enabled" }.to_owned());
    }

    let alias = run.alias.as_deref().map(|alias| format!(" ({})", plain(alias)));
    format!("{}{}: {}", ChannelId(run.chan_id), alias.unwrap_or_default(), parts.join(", "))
}

fn failure(outcome: &Outcome) -> Option<&str> {
    match outcome {
        Outcome::Refused(why) | Outcome::NotInForce(why) | Outcome::Error(why) => Some(why),
        _ => None,
    }
}

impl Report {
    pub const fn new(feed: Feed, metrics: FeeMetrics) -> Self {
        Self { metrics, feed, known_faults: BTreeSet::new(), refusals: BTreeMap::new() }
    }

    /// Logs a line, and adds it to the event feed.
    pub(crate) fn announce(&self, kind: &'static str, text: String) {
        tracing::info!("{text}");
        self.feed.push(Entry::now(FeedEvent::Report { kind, text, cycle: None }));
    }

    /// Updates the metrics for a pass, and reports its changes. Returns the pass's errors, with one
    /// message for all channels that have failed for the same reason.
    pub fn applied(&self, manager: &FeeManager<'_>, applied: &Applied, now_s: i64) -> Vec<String> {
        let budget_left = manager.budget_left(applied, now_s).unwrap_or(0);
        self.metrics.count(&PassCounts::of(applied, budget_left));
        self.metrics.pass_done();

        for channel in applied.foreign.iter().copied().map(ChannelId) {
            let text = format!(
                "The policy of channel {channel} was changed outside DEBAL. If another fee tool \
                 still runs, stop it; the rules apply again once their waiting time has passed"
            );
            report(&self.feed, "fee_changed_elsewhere", text);
        }
        self.changes(applied);

        // For each reason: the first channel, and the number of further ones.
        let mut causes: BTreeMap<&str, (u64, usize)> = BTreeMap::new();
        for run in &applied.channels {
            if let Some(why) = failure(&run.outcome) {
                causes.entry(why).and_modify(|(_, more)| *more += 1).or_insert((run.chan_id, 0));
            }
        }

        let limits = applied.limits.iter().filter_map(|limit| {
            Some(format!("the limit of peer {}: {}", limit.peer, failure(&limit.outcome)?))
        });
        let channels = causes.into_iter().map(|(why, (first, more))| match more {
            0 => format!("{}: {why}", ChannelId(first)),
            _ => format!("{} and {more} more: {why}", ChannelId(first)),
        });
        let of_pass = applied.faults.iter().chain(&applied.stopped).chain(&applied.remarks);
        of_pass.cloned().chain(channels).chain(limits).collect()
    }

    fn changes(&self, applied: &Applied) {
        for run in applied.channels.iter().filter(|run| run.outcome == Outcome::Changed) {
            self.announce("fee_changed", format!("Changed {}", change(run)));
        }
        for limit in applied.limits.iter().filter(|limit| limit.outcome == Outcome::Changed) {
            let verb = if limit.new.is_some() { "Set" } else { "Cleared" };
            let text = format!("{verb} the circuit breaker's limit of peer {}", limit.peer);
            self.announce("peer_limit_changed", text);
        }
    }

    /// Counts and reports the rollbacks of a pass, and returns their errors.
    pub(crate) fn rollbacks(&self, pass: &Pass) -> Vec<String> {
        self.metrics.rolled_back(pass.reverted().count());
        for run in pass.reverted() {
            self.announce(
                "fee_changed",
                format!("Reverted {}; {}", change(run), run.notes.concat()),
            );
        }
        let refused = pass.rollbacks.iter().filter_map(|run| {
            Some(format!("{}: {}", ChannelId(run.chan_id), failure(&run.outcome)?))
        });
        let errors = refused.chain(pass.rollback_error.iter().map(ToString::to_string));
        errors.map(|error| format!("a rollback failed: {error}")).collect()
    }

    /// Records the results of a pass, and describes a change that the node keeps refusing.
    pub(crate) fn lasting_refusal(&mut self, runs: &[ChannelRun], now_s: u64) -> Option<String> {
        let mut earlier = std::mem::take(&mut self.refusals);
        for run in runs {
            let mut streak = earlier.remove(&run.chan_id).unwrap_or_default();
            match &run.outcome {
                Outcome::Refused(why) | Outcome::NotInForce(why) => streak.fail(why.clone(), now_s),
                // A change that waits for its next attempt has neither failed nor succeeded, so its
                // streak is kept. Outcomes that are not listed here end the streak.
                Outcome::WouldChange | Outcome::HeldBack(_) => {}
                Outcome::NotReached | Outcome::Error(_) if run.old != Some(run.new) => {}
                _ => continue,
            }
            self.refusals.insert(run.chan_id, streak);
        }

        let mut lasting = (self.refusals.iter())
            .filter_map(|(id, streak)| Some((ChannelId(*id), streak.lasting(REFUSED_FOR_S)?)));
        let (first, why) = lasting.next()?;
        let others = match lasting.count() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        Some(format!("The node keeps refusing the new fees of {first}{others}: {why}"))
    }

    /// Reports those errors of a pass that the previous pass did not have.
    pub fn faults(&mut self, faults: Vec<String>) {
        let faults: BTreeSet<String> = faults.into_iter().collect();
        for fault in faults.difference(&self.known_faults) {
            let text = format!("Fee rules: {fault}");
            tracing::warn!("{text}");
            self.feed.push(Entry::now(FeedEvent::Report { kind: "fee_fault", text, cycle: None }));
        }
        self.known_faults = faults;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_fees::Safety;
    use debal_fees_manager::history::Policy;

    #[test]
    fn a_refused_restoration_is_reported_once_it_lasts_and_until_it_succeeds() {
        let restoration = |outcome| ChannelRun {
            chan_id: 1,
            point: String::new(),
            peer: String::new(),
            alias: None,
            section: None,
            strategy: None,
            old: None,
            new: Policy::default(),
            outcome,
            notes: Vec::new(),
            unsupported: Vec::new(),
            safety: Safety::default(),
            learned: false,
        };
        let mut report = Report::new(Feed::new(8), FeeMetrics::default());
        let mut pass = |outcome, now_s| report.lasting_refusal(&[restoration(outcome)], now_s);
        let refused = || Outcome::Refused("no edge".to_owned());

        assert_eq!(pass(refused(), 0), None);
        assert_eq!(pass(Outcome::HeldBack("too soon".to_owned()), 600), None);
        assert_eq!(
            pass(refused(), REFUSED_FOR_S).unwrap(),
            "The node keeps refusing the new fees of 0x0x1: no edge"
        );
        assert_eq!(pass(Outcome::Changed, 2 * REFUSED_FOR_S), None);
    }
}
