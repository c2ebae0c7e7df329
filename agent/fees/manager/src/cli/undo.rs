//! `debal fees rollback`: reverts the changes that lost revenue, or those of the last run.
//!
//! Without `--execute`, nothing is sent or written. A change is not reverted if its channel has
//! been changed again since.

use crate::NO_OLD_POLICY;
use crate::cli::access::now_s;
use crate::cli::job::{Job, Report, Safeguards};
use crate::cli::rule_file::{RuleFile, rule_file_at};
use crate::cli::show;
use crate::history::Change;
use crate::{Candidate, FeeManager, Outcome, Undone};
use debal_fees::learn::guard::{Verdict, Watch};
use debal_fees::{Decision, Needs, NodeState, Rules, evaluate};
use debal_text::{Failure, Output};
use debal_types::ChannelId;
use serde_json::json;
use std::collections::BTreeMap;

/// Each channel's funding output.
fn points(state: &NodeState) -> BTreeMap<u64, String> {
    let channels = state.channels.iter();
    channels.map(|channel| (channel.chan_id, channel.channel_point.clone())).collect()
}

/// `rollback --last-run`: reverts the effect of a wrong rule file, without waiting for evidence.
pub async fn last_run(
    job: &Job,
    manager: &mut FeeManager<'_>,
    safeguards: &Safeguards,
) -> Result<Report, Failure> {
    let now_s = now_s();
    manager.recover(now_s).await?;
    let state = manager.snapshot(now_s, &Needs::default()).await?;
    let points = points(&state);

    let mut notes = String::new();
    let mut found = manager.history().last_run()?;
    // A change without an old policy was made while the node's graph lacked the channel, so there
    // is nothing to return to.
    for restoration in found.extract_if(.., |change| change.old.is_none()) {
        notes += &format!("{} skipped: {NO_OLD_POLICY}\n", ChannelId(restoration.channel));
    }
    found.retain(|change| !is_held(change, &state, safeguards, &mut notes));

    let mut undone = Vec::new();
    for change in found.iter().filter(|_| !job.dry_run) {
        let Some(point) = points.get(&change.channel) else { continue };
        if manager.is_stop_requested() {
            break;
        }
        undone.push(manager.undo(change, point, "the last run was reverted", now_s).await?);
    }

    let text = if job.json {
        format!("{}\n", json!({"last_run": found, "undone": undone}))
    } else {
        show::last_run(&found, &undone, !job.dry_run, now_s)
    };
    Ok(report(text, notes, &undone))
}

fn report(text: String, notes: String, undone: &[Undone]) -> Report {
    let code = u8::from(undone.iter().any(|undone| undone.outcome != Outcome::Changed));
    Report { output: Output { text, notes, code }, ..Report::default() }
}

/// Whether the operator has set the fee of a change's channel by hand. If so, it adds a note.
fn is_held(
    change: &Change,
    state: &NodeState,
    safeguards: &Safeguards,
    notes: &mut String,
) -> bool {
    let mut channels = state.channels.iter().filter(|channel| channel.chan_id == change.channel);
    let is_held = channels.any(|channel| safeguards.held.iter().any(|id| channel.is_named(*id)));
    if is_held {
        let channel = ChannelId(change.channel);
        *notes += &format!("{channel} skipped: its fee is set by hand in the dashboard\n");
    }
    is_held
}

/// Decides for each recent change whether it has lost enough revenue to be reverted. The tolerated
/// loss comes from the rule section that now applies to its channel, or else from `default`. The
/// changes of channels whose rules fail are listed in `notes` instead.
fn judge(
    manager: &FeeManager<'_>,
    rules: Option<&Rules>,
    state: &NodeState,
    default: Watch,
    notes: &mut String,
) -> Result<Vec<Candidate>, Failure> {
    let decisions = rules.map(|rules| {
        rules.follow_splices(manager.channel_ids());
        evaluate(rules, state).decisions
    });
    let decisions: BTreeMap<u64, &Decision> =
        decisions.iter().flatten().map(|decision| (decision.chan_id, decision)).collect();

    let watch_of = |channel| match decisions.get(&channel) {
        Some(decision) => Some(Watch { threshold: decision.safety.rollback_threshold, ..default }),
        None => Some(default),
    };
    let mut judged = manager.judge(watch_of, state.node.now)?;
    judged.retain(|Candidate { change, .. }| {
        let error = decisions.get(&change.channel).and_then(|decision| decision.error.as_ref());
        if let Some(error) = error {
            *notes += &format!("{} skipped: {}\n", ChannelId(change.channel), error.fault);
        }
        error.is_none()
    });
    Ok(judged)
}

/// `rollback`: reverts the changes that have lost too much revenue. The tolerated loss is
/// `threshold`, or else comes from the rules in `file`, or else from the agent's rules.
pub async fn rollback(
    job: &Job,
    manager: &mut FeeManager<'_>,
    safeguards: &Safeguards,
    mut file: Option<RuleFile>,
    threshold: Option<f64>,
) -> Result<Report, Failure> {
    let mut notes = String::new();
    match (&safeguards.rules, &safeguards.history) {
        _ if file.is_some() || threshold.is_some() => {}
        (Some(path), _) => file = Some(rule_file_at(path, None)?),
        (None, Some(_)) => {
            notes += "warning: the agent has no fees.rules, so the default threshold applies to \
                      every channel.\n  Pass your rule file with -c.\n";
        }
        (None, None) => {}
    }
    let rules = file.as_ref().map(|file| &file.rules);

    let now_s = now_s();
    manager.recover(now_s).await?;
    // Fetch the new forwards even if no rule needs them.
    let mut needs = rules.map(Rules::needs).unwrap_or_default();
    needs.forwards_s = needs.forwards_s.max(1);
    let state = manager.snapshot(now_s, &needs).await?;

    let mut watch = Watch::default();
    watch.threshold = threshold.unwrap_or(watch.threshold);
    let mut judged = judge(manager, rules, &state, watch, &mut notes)?;
    judged.retain(|candidate| !is_held(&candidate.change, &state, safeguards, &mut notes));
    let undone = if job.dry_run {
        Vec::new()
    } else {
        undo(manager, &judged, &points(&state), now_s).await?
    };

    let text = if job.json {
        format!("{}\n", json!({"judged": judged, "undone": undone}))
    } else {
        show::judged(&judged, &undone, !job.dry_run)
    };
    Ok(report(text, notes, &undone))
}

/// Reverts the changes whose verdict is a rollback.
async fn undo(
    manager: &FeeManager<'_>,
    judged: &[Candidate],
    points: &BTreeMap<u64, String>,
    now_s: i64,
) -> Result<Vec<Undone>, Failure> {
    let mut undone = Vec::new();
    for candidate in judged {
        if manager.is_stop_requested() {
            break;
        }
        let Verdict::RollBack(figures) = candidate.verdict else { continue };
        let Some(point) = points.get(&candidate.change.channel) else { continue };
        let reason = format!("revenue fell by {:.0} %", 100.0 * figures.drop);
        undone.push(manager.undo(&candidate.change, point, &reason, now_s).await?);
    }
    Ok(undone)
}
