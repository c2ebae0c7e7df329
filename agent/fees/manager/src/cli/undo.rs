//! `rollback`: changes that cost revenue, or those of the last run, taken back.
//!
//! Without `--execute` nothing is sent and nothing is written. It must never take back what
//! somebody else changed since.

use crate::cli::Shown;
use crate::cli::access::{Writer, connect, history_for_rollback, now_s, question};
use crate::cli::args::{Common, NodeOptions};
use crate::cli::failure::Failure;
use crate::cli::live::{LEARNED_S, block, rule_file, stopped};
use crate::cli::show;
use crate::history::{Change, FeeHistory};
use crate::{Candidate, FeeManager, Outcome, Pace, Undone};
use debal_fees::learn::guard::{Verdict, Watch};
use debal_fees::{Decision, Needs, NodeState, Rules, evaluate, scid};
use serde_json::json;
use std::collections::BTreeMap;

/// The history: the file itself where something is to be changed.
fn memory(access: &NodeOptions, execute: bool) -> Result<(Option<Writer>, FeeHistory), Failure> {
    if execute {
        return history_for_rollback(&access.memory);
    }
    Ok((None, question(&access.memory, now_s().saturating_sub(LEARNED_S))?))
}

/// Each channel's funding output.
fn points(state: &NodeState) -> BTreeMap<u64, String> {
    let channels = state.channels.iter();
    channels.map(|channel| (channel.chan_id, channel.channel_point.clone())).collect()
}

/// `rollback --last-run`: what a wrong rule file did, without waiting for evidence.
pub fn last_run(access: &NodeOptions, as_json: bool, execute: bool) -> Result<Shown, Failure> {
    let (_writer, history) = memory(access, execute)?;
    block(async {
        let (node, notes) = connect(access).await?;
        let mut manager = FeeManager::new(node.as_ref(), history, Pace::MANUAL);
        let now_s = now_s();
        manager.recover(now_s).await.map_err(|error| stopped(&error))?;
        let state = manager.snapshot(now_s, &Needs::default()).await;
        let points = points(&state.map_err(|error| stopped(&error))?);
        let found = manager.history().last_run();
        let found = found.map_err(|error| stopped(&error.into()))?;
        let open = |change: &&Change| execute && points.contains_key(&change.channel);
        let mut undone = Vec::new();
        for change in found.iter().filter(open) {
            let point = points.get(&change.channel).map_or("", String::as_str);
            let done = manager.undo(change, point, "the last run was reverted", now_s).await;
            undone.push(done.map_err(|error| stopped(&error))?);
        }
        let failed = undone.iter().any(|undone| undone.outcome != Outcome::Changed);
        let text = if as_json {
            format!("{}\n", json!({"last_run": found, "undone": undone}))
        } else {
            show::last_run(&found, &undone, execute, now_s)
        };
        Ok(Shown { text, notes, code: u8::from(failed) })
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
    let mut judged = manager.judge(watch_of, state.node.now).map_err(|error| stopped(&error))?;
    judged.retain(|Candidate { change, .. }| {
        let error = decisions.get(&change.channel).and_then(|decision| decision.error.as_ref());
        if let Some(error) = error {
            *notes += &format!("{} skipped: {}\n", scid::show(change.channel), error.fault);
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
) -> Result<Shown, Failure> {
    if !(0.0..=1.0).contains(&threshold) {
        return Err(Failure::of(2, "usage", "--threshold must be between 0 and 1".to_owned()));
    }
    let follows_file = common.config.is_some() && threshold == Watch::default().threshold;
    let file = follows_file.then(|| rule_file(common, None)).transpose()?;
    let rules = file.as_ref().map(|file| &file.rules);

    let (_writer, history) = memory(access, execute)?;
    block(async {
        let (node, mut notes) = connect(access).await?;
        let mut manager = FeeManager::new(node.as_ref(), history, Pace::MANUAL);
        let now_s = now_s();
        manager.recover(now_s).await.map_err(|error| stopped(&error))?;
        // Forwards up to now, and where the channels are.
        let mut needs = rules.map(Rules::needs).unwrap_or_default();
        needs.forwards_s = needs.forwards_s.max(1);
        let state = manager.snapshot(now_s, &needs).await.map_err(|error| stopped(&error))?;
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
        Ok(Shown { text, notes, code: u8::from(failed) })
    })
}

/// Takes back what the guard says, each once.
async fn undo(
    manager: &FeeManager<'_>,
    judged: &[Candidate],
    points: &BTreeMap<u64, String>,
    now_s: i64,
) -> Result<Vec<Undone>, Failure> {
    let mut undone = Vec::new();
    for candidate in judged {
        if manager.is_to_stop() {
            break;
        }
        let Verdict::RollBack(figures) = candidate.verdict else { continue };
        let Some(point) = points.get(&candidate.change.channel) else { continue };
        let reason = format!("revenue fell by {:.0} %", 100.0 * figures.drop);
        let done = manager.undo(&candidate.change, point, &reason, now_s).await;
        undone.push(done.map_err(|error| stopped(&error))?);
    }
    Ok(undone)
}
