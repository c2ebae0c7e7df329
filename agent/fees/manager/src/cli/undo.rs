//! `debal fees rollback`: reverts the changes that lost revenue, or those of the last run.
//!
//! Without `--execute`, nothing is sent or written. A change is not reverted if its channel has
//! been changed again since.

use crate::cli::Output;
use crate::cli::access::{WriteLock, connect, history_copy, history_for_rollback, now_s};
use crate::cli::args::{Common, NodeOptions};
use crate::cli::failure::Failure;
use crate::cli::live::{LEARNING_HISTORY_S, block_on, rule_file};
use crate::cli::show;
use crate::history::{Change, FeeHistory};
use crate::{Candidate, FeeManager, Outcome, Pace, Undone};
use debal_fees::learn::guard::{Verdict, Watch};
use debal_fees::{Decision, Needs, NodeState, Rules, evaluate};
use debal_types::ChannelId;
use serde_json::json;
use std::collections::BTreeMap;

/// Opens the history itself for `--execute`, and a temporary copy otherwise.
fn open_history(
    access: &NodeOptions,
    execute: bool,
) -> Result<(Option<WriteLock>, FeeHistory), Failure> {
    if execute {
        return history_for_rollback(&access.memory);
    }
    Ok((None, history_copy(&access.memory, now_s().saturating_sub(LEARNING_HISTORY_S))?))
}

/// Each channel's funding output.
fn points(state: &NodeState) -> BTreeMap<u64, String> {
    let channels = state.channels.iter();
    channels.map(|channel| (channel.chan_id, channel.channel_point.clone())).collect()
}

/// `rollback --last-run`: reverts the effect of a wrong rule file, without waiting for evidence.
pub fn last_run(access: &NodeOptions, as_json: bool, execute: bool) -> Result<Output, Failure> {
    let (_lock, history) = open_history(access, execute)?;
    block_on(async {
        let (node, notes) = connect(access).await?;
        let mut manager = FeeManager::new(node.as_ref(), history, Pace::MANUAL);
        let now_s = now_s();
        manager.recover(now_s).await?;
        let points = points(&manager.snapshot(now_s, &Needs::default()).await?);

        let found = manager.history().last_run()?;
        let open = |change: &&Change| execute && points.contains_key(&change.channel);
        let mut undone = Vec::new();
        for change in found.iter().filter(open) {
            let point = points.get(&change.channel).map_or("", String::as_str);
            undone.push(manager.undo(change, point, "the last run was reverted", now_s).await?);
        }

        let failed = undone.iter().any(|undone| undone.outcome != Outcome::Changed);
        let text = if as_json {
            format!("{}\n", json!({"last_run": found, "undone": undone}))
        } else {
            show::last_run(&found, &undone, execute, now_s)
        };
        Ok(Output { text, notes, code: u8::from(failed) })
    })
}

/// Judges each recent change by the section that now applies to its channel, or else by `default`.
/// The changes of channels whose rules fail are listed in `notes` instead.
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

/// `rollback`. A threshold other than the default replaces the rule file's.
pub fn rollback(
    access: &NodeOptions,
    common: &Common,
    execute: bool,
    threshold: f64,
) -> Result<Output, Failure> {
    if !(0.0..=1.0).contains(&threshold) {
        return Err(Failure::of(2, "usage", "--threshold must be between 0 and 1".to_owned()));
    }
    let follows_file = common.config.is_some() && threshold == Watch::default().threshold;
    let file = follows_file.then(|| rule_file(common, None)).transpose()?;
    let rules = file.as_ref().map(|file| &file.rules);

    let (_lock, history) = open_history(access, execute)?;
    block_on(async {
        let (node, mut notes) = connect(access).await?;
        let mut manager = FeeManager::new(node.as_ref(), history, Pace::MANUAL);
        let now_s = now_s();
        manager.recover(now_s).await?;

        // Fetch the new forwards even if no rule needs them.
        let mut needs = rules.map(Rules::needs).unwrap_or_default();
        needs.forwards_s = needs.forwards_s.max(1);
        let state = manager.snapshot(now_s, &needs).await?;

        let watch = Watch { threshold, ..Watch::default() };
        let judged = judge(&manager, rules, &state, watch, &mut notes)?;
        let points = points(&state);
        let undone =
            if execute { undo(&manager, &judged, &points, now_s).await? } else { Vec::new() };

        let failed = undone.iter().any(|undone| undone.outcome != Outcome::Changed);
        let text = if common.json {
            format!("{}\n", json!({"judged": judged, "undone": undone}))
        } else {
            show::judged(&judged, &undone, execute)
        };
        Ok(Output { text, notes, code: u8::from(failed) })
    })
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
