//! Formats the results of runs and rollbacks as text of 80 columns.
//!
//! The text always has colours, because it may be formatted by an agent, which cannot see the
//! user's terminal. The command that prints it removes them if its output is not a terminal.

use crate::history::{Change, PeerLimit, Policy};
use crate::policy::{Figure, changed_figures};
use crate::{Applied, Candidate, ChannelRun, LimitRun, Outcome, Undone};
use debal_fees::learn::guard::Verdict;
use debal_types::ChannelId;

// ANSI codes for `paint`.
const BOLD: &str = "1";
const RED: &str = "31";
const GREEN: &str = "32";
const YELLOW: &str = "33";

/// The number of skipped channels that are named for each reason.
const MAX_NAMED_CHANNELS: usize = 3;

fn paint(code: &str, text: &str) -> String {
    format!("\u{1b}[{code}m{text}\u{1b}[0m")
}

/// The audience of a run's output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Reader {
    /// The user who typed the command.
    Person,
    /// The recipient of cron's mail, which is sent whenever anything is printed.
    Mail,
}

/// Lists the channels that changed or failed to change, and ends with a summary. Channels that were
/// skipped for an error are listed by [`skipped`].
pub fn applied(applied: &Applied, verbose: u8, reader: Reader) -> String {
    let mut text = String::new();
    let is_listed = |channel: &&ChannelRun| match &channel.outcome {
        _ if verbose > 0 => true,
        Outcome::Unchanged => reader == Reader::Person && !channel.unsupported.is_empty(),
        Outcome::HeldBack(_) => reader == Reader::Person,
        Outcome::Error(_) => false,
        _ => true,
    };

    for channel in applied.channels.iter().filter(is_listed) {
        let name = channel.alias.as_ref().map(|alias| format!("{alias}|")).unwrap_or_default();
        text +=
            &format!("{:<14} [{name}{}]\n", ChannelId(channel.chan_id).to_string(), channel.peer);
        let name = channel.section.as_deref().unwrap_or("no section");
        let strategy = channel.strategy.as_deref().unwrap_or("-");
        text += &format!("  {:<25}{name} ({strategy})\n", "policy:");
        if channel.is_new_known() {
            text += &difference(channel.old, &channel.new);
        }
        text += &format!("  {:<25}{}\n", "result:", outcome_text(&channel.outcome));
        for what in &channel.unsupported {
            text += &format!("  {:<25}{}\n", "not applied:", paint(YELLOW, what));
        }
        // Notes on inbound fees are always shown, because they may explain why the fee that is set
        // differs from the one in the rule file.
        let is_shown = |note: &&String| verbose > 0 || channel.learned || note.contains("inbound");
        for note in channel.notes.iter().filter(is_shown) {
            text += &wrapped("    ", note);
        }
    }

    for limit in &applied.limits {
        text += &format!("peer           [{}]\n", limit.peer);
        let old = limit_text(limit.old);
        let new = limit_text(limit.new);
        text += &format!("  {:<25}{old} -> {}\n", "circuit breaker:", paint(BOLD, &new));
        text += &format!("  {:<25}{}\n", "result:", outcome_text(&limit.outcome));
    }

    for fault in &applied.faults {
        text += &format!("nothing was sent: {fault}\n");
    }
    if let Some(why) = &applied.stopped {
        text += &format!("stopped: {why}\n");
    }

    if reader == Reader::Mail && text.is_empty() && verbose == 0 {
        return text;
    }
    text + &summary_line(applied)
}

/// Lists the skipped channels by reason, and the data that could not be read from the node.
pub fn skipped(applied: &Applied) -> String {
    let mut reasons: Vec<(&str, Vec<u64>)> = Vec::new();
    for channel in &applied.channels {
        let Outcome::Error(why) = &channel.outcome else { continue };
        match reasons.iter_mut().find(|(known, _)| known == why) {
            Some((_, channels)) => channels.push(channel.chan_id),
            None => reasons.push((why, vec![channel.chan_id])),
        }
    }

    let mut text = String::new();
    for (why, channels) in reasons {
        let named: Vec<String> =
            channels.iter().take(MAX_NAMED_CHANNELS).map(|id| ChannelId(*id).to_string()).collect();
        let more = channels.len().saturating_sub(named.len());
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        text += &format!("{}{more} skipped: {why}\n", named.join(", "));
    }
    applied.remarks.iter().fold(text, |text, remark| text + remark + "\n")
}

/// `": reason"` if `reason_of` gives the same reason for all the outcomes for which it gives one,
/// and otherwise empty.
fn common_reason(applied: &Applied, reason_of: fn(&Outcome) -> Option<&str>) -> String {
    let mut reasons = applied.channels.iter().filter_map(|channel| reason_of(&channel.outcome));
    let Some(first) = reasons.next() else { return String::new() };
    if reasons.all(|reason| reason == first) { format!(": {first}") } else { String::new() }
}

/// The reason why a change is deferred, without the remaining time.
fn deferral_reason(outcome: &Outcome) -> Option<&str> {
    let Outcome::HeldBack(why) = outcome else { return None };
    Some(match why {
        why if why.starts_with("it changed recently") => "changed less than 4 h ago",
        why if why.starts_with("it was reverted") => "reverted recently",
        _ => "daily change limit reached",
    })
}

/// The reason why a channel was skipped.
fn skip_reason(outcome: &Outcome) -> Option<&str> {
    match outcome {
        Outcome::Error(why) => Some(why),
        _ => None,
    }
}

/// Wraps a text at 80 columns, and indents each line.
pub fn wrapped(indent: &str, text: &str) -> String {
    debal_text::wrapped(&format!("{indent}{text}"), indent.len())
}

/// Counts the channels and peer limits of a run by their outcome.
pub(crate) fn summary_line(applied: &Applied) -> String {
    let count = |is: fn(&Outcome) -> bool| {
        applied.channels.iter().filter(|channel| is(&channel.outcome)).count()
    };
    let mut text = format!("{} channels", applied.channels.len());
    let mut add = |count: usize, what: &str| {
        if count > 0 {
            text += &format!(", {count} {what}");
        }
    };

    add(count(|outcome| *outcome == Outcome::Changed), "changed");
    add(count(|outcome| *outcome == Outcome::WouldChange), "would change (dry run)");
    add(
        count(|outcome| matches!(outcome, Outcome::HeldBack(_))),
        &format!("deferred{}", common_reason(applied, deferral_reason)),
    );
    add(
        count(|outcome| matches!(outcome, Outcome::Refused(_) | Outcome::NotInForce(_))),
        "refused",
    );
    add(
        count(|outcome| matches!(outcome, Outcome::Error(_))),
        &format!("skipped{}", common_reason(applied, skip_reason)),
    );
    add(count(|outcome| *outcome == Outcome::NotReached), "not processed");

    let limits = applied.limits.iter();
    let done = |limit: &&LimitRun| matches!(limit.outcome, Outcome::Changed | Outcome::WouldChange);
    add(limits.clone().filter(done).count(), "peer limits");
    add(limits.filter(|limit| !done(limit)).count(), "peer limits not changed");
    let left_out = applied.channels.iter().filter(|channel| !channel.unsupported.is_empty());
    add(left_out.count(), "with settings that this node does not support");
    add(applied.foreign.len(), "changed outside DEBAL");
    add(applied.resolved, "resolved from an earlier run");
    text + "\n"
}

fn limit_text(limit: Option<PeerLimit>) -> String {
    let Some(limit) = limit else { return "default".to_owned() };
    let mode = usize::try_from(limit.mode).ok();
    let modes = ["fail", "queue", "queue peer-initiated", "block"];
    let mode = mode.and_then(|mode| modes.get(mode)).unwrap_or(&"unknown mode");
    format!("{} per hour, {} pending, {mode}", limit.max_hourly_rate, limit.max_pending)
}

fn outcome_text(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Unchanged => "unchanged".to_owned(),
        Outcome::WouldChange => paint(YELLOW, "would change"),
        Outcome::Changed => paint(GREEN, "changed"),
        Outcome::Refused(why) => paint(RED, &format!("rejected: {why}")),
        Outcome::NotInForce(why) => paint(RED, &format!("not applied: {why}")),
        Outcome::Error(why) => paint(RED, &format!("skipped: {why}")),
        Outcome::HeldBack(why) => paint(YELLOW, &format!("deferred: {why}")),
        Outcome::NotReached => "not processed".to_owned(),
    }
}

/// One line for each setting that differs between two policies.
fn difference(old: Option<Policy>, new: &Policy) -> String {
    let line = |figure: Figure| {
        let name = format!("{}:", figure.name);
        format!("  {name:<25}{} -> {}\n", figure.old_text(), paint(BOLD, &figure.new.to_string()))
    };

    let mut text: String = changed_figures(old, new).map(line).collect();
    if old.is_some_and(|old| old.disabled) != new.disabled {
        let word = if new.disabled { "disabled" } else { "enabled" };
        text += &format!("  {:<25}{}\n", "channel status:", paint(BOLD, word));
    }
    text
}

fn unknown_limit_note(change: &Change) -> &'static str {
    let note = "  the old max_htlc was an announced limit; reverting sets the channel's maximum\n";
    if crate::hides_old_limit(change) { note } else { "" }
}

/// The changes of the last run, and the results of reverting them.
pub fn last_run(found: &[Change], undone: &[Undone], execute: bool, now_s: i64) -> String {
    let Some(first) = found.first() else {
        return "nothing to revert: the last run has no change that can be reverted\n".to_owned();
    };
    let minutes = now_s.saturating_sub(first.decided_s).div_euclid(60);
    let mut text = format!("the last run that changed something, {minutes} min ago:\n");
    for change in found {
        text += &format!("{}\n", ChannelId(change.channel));
        text += &difference(change.old, &change.new);
        text += unknown_limit_note(change);
        let done = undone.iter().find(|rollback| rollback.change == change.id);
        if let Some(done) = done {
            let word = match &done.outcome {
                Outcome::Changed => paint(GREEN, "reverted"),
                outcome => outcome_text(outcome),
            };
            text += &format!("  {:<25}{word}\n", "result:");
        }
    }

    if !execute {
        text += &format!("{} to revert: run again with --execute\n", found.len());
    }
    text
}

/// Shows for each recent change whether it has lowered revenue, and the results of reverting.
pub fn judged(judged: &[Candidate], undone: &[Undone], execute: bool) -> String {
    if judged.is_empty() {
        return "no fee change is being monitored\n".to_owned();
    }
    let mut text = String::new();
    let mut due = 0;
    for Candidate { change, verdict } in judged {
        let Some(Policy { fee_ppm: old, .. }) = change.old else { continue };
        let new = change.new.fee_ppm;
        text += &format!("{:<14} {old} -> {new} ppm: ", ChannelId(change.channel).to_string());
        text += &match verdict {
            Verdict::Wait { usable_s, wanted_s } => {
                format!("wait: {} of {} usable hours\n", usable_s / 3_600, wanted_s / 3_600)
            }
            Verdict::NoBaseline { forwards } => {
                format!("no baseline: {forwards} forwards on the same days of earlier weeks\n")
            }
            Verdict::Watching(figures) | Verdict::Keep(figures) | Verdict::RollBack(figures) => {
                let word = match verdict {
                    Verdict::RollBack(_) => "revert",
                    Verdict::Keep(_) => "keep",
                    _ => "watching",
                };
                due += usize::from(matches!(verdict, Verdict::RollBack(_)));
                let sat = |msat: f64| msat / 1_000.0;
                format!(
                    "{word}: {:.1} sat per day, expected {:.1} ({:+.0} %, {:.1} deviations)\n",
                    sat(figures.after_msat_per_day),
                    sat(figures.expected_msat_per_day),
                    -100.0 * figures.drop,
                    figures.deviations
                )
            }
        };
        if matches!(verdict, Verdict::RollBack(_)) {
            text += unknown_limit_note(change);
        }
    }

    for rollback in undone {
        text += &format!(
            "{:<14} {}\n",
            ChannelId(rollback.chan_id).to_string(),
            outcome_text(&rollback.outcome)
        );
    }
    if !execute && due > 0 {
        text += &format!("{due} to revert: run again with --execute\n");
    }
    text
}
