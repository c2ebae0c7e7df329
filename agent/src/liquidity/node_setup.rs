//! Keeps the errors of `debal doctor` on the to-do list.

use super::Shared;
use super::warnings::Topic;
use crate::doctor::{Check, Finding, Probes, Severity};
use std::time::{Duration, Instant};

/// The interval of the checks. While there is an error, the node is checked after every round.
const CHECK_EVERY: Duration = Duration::from_secs(600);

/// Runs the checks of `debal doctor` after a successful round of passes, if they are due, or if the
/// channels or the agent's tasks have changed. It never returns.
pub(super) async fn watch(shared: &Shared) {
    let mut rounds = shared.last_round.subscribe();
    let mut checked_tasks = Vec::new();
    let mut checked_channels = Vec::new();
    let mut due = Instant::now();
    while let Some(doctor) = &shared.config.doctor
        && rounds.changed().await.is_ok()
    {
        let has_failed = rounds.borrow().as_ref().is_none_or(|round| round.error.is_some());
        let needs = shared.requirements();
        // A splice gives a channel a new id, and can invalidate its policy.
        let channels = shared.approvals.current_channels(|_| true);
        let channels: Vec<u64> = channels.iter().map(|channel| channel.id).collect();
        let is_unchanged = needs.tasks() == checked_tasks && channels == checked_channels;
        if has_failed || (Instant::now() < due && is_unchanged) {
            continue;
        }

        let findings = doctor.clone().with_needs(needs).examine(Probes::Required).await;
        let has_permission_alert = shared.missing_permissions().warnings().next().is_some();
        if let Some(errors) = errors(findings, has_permission_alert) {
            checked_tasks = needs.tasks();
            checked_channels = channels;
            due = Instant::now() + if errors.is_empty() { CHECK_EVERY } else { Duration::ZERO };
            shared.warnings.set(Topic::NodeSetup, errors);
        }
    }
    std::future::pending().await
}

/// The errors that no other alert reports; `None` if the node did not respond.
fn errors(findings: Vec<Finding>, has_permission_alert: bool) -> Option<Vec<String>> {
    let mut errors = Vec::new();
    let is_listed =
        |finding: &Finding| finding.severity == Severity::Error || finding.check == Check::Policies;
    for finding in findings.into_iter().filter(is_listed) {
        match finding.check {
            Check::Connection => return None,
            Check::Sync => {}
            Check::Permissions if has_permission_alert => {}
            Check::Permissions
            | Check::Version
            | Check::Services
            | Check::Settings
            | Check::Policies => {
                errors.push(format!("{}. {}", finding.text, finding.fix.unwrap_or_default()));
            }
        }
    }
    Some(errors)
}
