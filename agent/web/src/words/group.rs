//! Describes the groups and cycles in a status, for `debal status` and `debal top`.

use super::{counted, line, plain, sat, span};
use debal_liquidity::status::{
    CycleStatus, CycleSummary, CycleTotals, EstimatorScores, GroupState, GroupStatus, Status,
};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;

const DAY_S: u64 = 86_400;
const OPEN_CYCLES_SHOWN: usize = 5;
const MIN_RESULTS_TO_JUDGE: u64 = 30;

fn members(group: &GroupStatus) -> String {
    let offline = group.members.iter().filter(|member| !member.online);
    let offline: Vec<String> = offline.map(|member| plain(&member.alias)).collect();
    let total = group.members.len();
    let online = format!("{} of {total} online", total - offline.len());
    if offline.is_empty() { online } else { format!("{online}; offline: {}", offline.join(", ")) }
}

fn leader(group: &GroupStatus) -> String {
    match &group.leader_alias {
        Some(alias) => format!("{} (epoch {})", plain(alias), group.epoch),
        None => line(group.no_leader.as_deref().unwrap_or("being elected")),
    }
}

fn brief_summary(group: &GroupStatus) -> String {
    let imbalance = group.imbalance_percent().map(|percent| format!("imbalance {percent} %, "));
    let state = match group.state {
        GroupState::Member => members(group),
        GroupState::Joining => "joining".to_owned(),
        GroupState::Waiting | GroupState::None => "waiting".to_owned(),
    };
    format!("{}: {}{state}", plain(group.shown_name()), imbalance.unwrap_or_default())
}

/// Describes the amount that the settled cycles have moved, and their cost. `debal group status`
/// has the details.
fn moved(totals: &CycleTotals) -> Option<String> {
    if totals.committed == 0 {
        return None;
    }
    let result = if totals.cost_msat < 0 { "earned" } else { "cost" };
    let since = totals.since_unix_ms.map(|unix_ms| {
        let (year, month, day) = crate::date(unix_ms / 86_400_000);
        format!(" since {year:04}-{month:02}-{day:02}")
    });
    Some(format!(
        "{} in {}{}, which {result} {} before rebate fees",
        sat(totals.moved_msat),
        counted(totals.committed, "cycle"),
        since.unwrap_or_default(),
        sat(totals.cost_msat.unsigned_abs())
    ))
}

fn rebates(cycles: &CycleStatus) -> Option<String> {
    let sums = [
        (cycles.owed_to_us_msat, "due to you"),
        (cycles.owed_by_us_msat, "to pay"),
        (cycles.disputed_msat, "disputed"),
    ];
    let open = sums.into_iter().filter(|(msat, _)| *msat > 0);
    let open: Vec<String> = open.map(|(msat, what)| format!("{} {what}", sat(msat))).collect();
    (!open.is_empty()).then(|| open.join(", "))
}

/// The verbose [`group_lines`] of a status in JSON.
pub fn group_summary(status: &Value) -> Vec<(&'static str, String)> {
    let verbose = true;
    group_lines(&Status::deserialize(status).unwrap_or_default(), verbose)
}

/// A summary of the node's groups, as labelled lines. It is empty if the node was never in one.
/// `verbose` adds the estimator's accuracy, and the problems that the to-do list also shows.
pub fn group_lines(status: &Status, verbose: bool) -> Vec<(&'static str, String)> {
    let mut lines = membership_lines(status, verbose);
    lines.extend(cycle_lines(status, verbose));
    lines
}

fn membership_lines(status: &Status, verbose: bool) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    if status.groups.len() > 1 {
        for group in &status.groups {
            lines.push(("group", brief_summary(group)));
            if verbose {
                lines.extend(group.problems.iter().map(|problem| ("problem", line(problem))));
            }
            lines.extend(proposal_lines(group));
        }
    } else if let Some(group) = &status.group {
        let name = plain(group.shown_name());
        if group.state == GroupState::Member {
            lines.push(("group", format!("{name}, {}", members(group))));
            lines.push(("leader", leader(group)));
            let state = status.cycles.as_ref().and_then(|cycles| cycles.state.as_ref());
            if let Some(state) = state.filter(|_| verbose || group.verdict.is_none()) {
                lines.push(("cycles", line(state)));
            }
        } else if group.state == GroupState::Joining {
            let progress = group.join_progress.as_deref().unwrap_or("waiting for the inviter");
            lines.push(("group", format!("{name}, {}", line(progress))));
        }
        if verbose {
            lines.extend(group.problems.iter().map(|problem| ("problem", line(problem))));
        }
        lines.extend(proposal_lines(group));
    }
    lines
}

fn proposal_lines(group: &GroupStatus) -> impl Iterator<Item = (&'static str, String)> {
    group.changes.proposals.iter().map(|proposal| ("proposal", line(&proposal.text)))
}

fn cycle_lines(status: &Status, verbose: bool) -> Vec<(&'static str, String)> {
    let Some(cycles) = &status.cycles else { return Vec::new() };
    let of_others = status.groups.iter().skip(1).filter_map(|group| group.cycles.as_ref());
    let all = std::iter::once(cycles).chain(of_others);
    let failed = all
        .clone()
        .filter_map(|cycles| cycles.last_failure.as_ref())
        .min_by_key(|failed| failed.age_s);

    // Duplicates are removed, because the cycles of a former group are in the status of every
    // present one.
    let mut ids = BTreeSet::new();
    let open = all
        .flat_map(|cycles| &cycles.open_cycles)
        .filter(|open| ids.insert(&open.id))
        .take(OPEN_CYCLES_SHOWN);
    let mut lines: Vec<_> = open.map(|open| ("open cycle", open_cycle(open))).collect();

    let optional = [
        ("last failed", failed.and_then(last_failure)),
        ("estimator", cycles.estimator.as_ref().filter(|_| verbose).and_then(estimator)),
        // A ring has its own report, the verdict, which already shows these figures.
        ("moved", moved(&cycles.totals).filter(|_| status.verdicts().next().is_none())),
        ("rebates", rebates(cycles)),
    ];
    lines.extend(optional.into_iter().filter_map(|(label, text)| Some((label, text?))));
    lines
}

fn cycle(cycle: &CycleSummary) -> String {
    let id: String = cycle.id.chars().take(8).collect();
    format!("{} of {}", plain(&id), sat(cycle.amount_msat))
}

fn open_cycle(open: &CycleSummary) -> String {
    let expiry = open.expiry_height.map(|height| format!(", expires at about block {height}"));
    format!("{}, for {}{}", cycle(open), span(open.age_s), expiry.unwrap_or_default())
}

fn last_failure(failed: &CycleSummary) -> Option<String> {
    let reason = failed.reason.as_ref().filter(|_| failed.age_s < DAY_S)?;
    Some(format!("{}, {} ago: {}", cycle(failed), span(failed.age_s), line(reason)))
}

/// Describes how well the graph neural network (GNN) has predicted which hops of this node's
/// payments succeed, compared with simpler estimators. Each log loss is shown as `exp(-loss)`, the
/// probability that was typically given to the actual result.
fn estimator(scores: &EstimatorScores) -> Option<String> {
    const RULE: &str = "the rule that the dearer side is empty";
    let fallback = if scores.rule_in_use { RULE } else { "a fixed prior" };
    let in_use = if scores.model_in_use { "GNN" } else { fallback };

    let percent = |loss: Option<f64>| Some((100.0 * (-loss?).exp()).round());
    let model = percent(scores.model_loss)?;
    let fixed = percent(scores.bounds_loss)?;
    let rule =
        percent(scores.rule_loss).map(|rule| format!(", {RULE} {rule} %")).unwrap_or_default();

    Some(match scores.results {
        0 => format!("{in_use}; this node has not yet tried a hop with an uncertain result"),
        count => format!(
            "{in_use}; over {} the GNN typically gave the actual result {model} %{rule}, and a \
             fixed prior {fixed} %{}",
            counted(count, "uncertain hop"),
            if count < MIN_RESULTS_TO_JUDGE { "; too few to judge" } else { "" }
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_summary_names_offline_members_and_sums_up_the_cycles() {
        let member =
            |alias, role, online| json!({ "alias": alias, "role": role, "online": online });
        let members = [
            member("ada", "voter", true),
            member("bob", "voter", false),
            member("eve", "guest", false),
        ];
        let status = json!({
            "group": { "state": "member", "name": "ring", "no_leader": "No quorum", "members": members },
            "cycles": { "committed": 22, "moved_msat": 1_980_000_000, "cost_msat": -2_000,
                "saved_msat": 340_000, "disputed_msat": 5_000,
                "open_cycles": [{ "id": "3f2a1b9c77", "amount_msat": 599_999_000, "age_s": 240, "expiry_height": 912 }],
                "last_failure": { "id": "0c", "amount_msat": 90_000_000, "age_s": 5, "reason": "no route" },
                "estimator": { "model_in_use": false, "model_loss": 0.7, "bounds_loss": 0.55,
                    "rule_in_use": true, "rule_loss": 0.5, "results": 40 } },
        });
        let lines =
            group_summary(&status).into_iter().map(|(label, text)| format!("{label} {text}"));
        let expected = [
            "group ring, 1 of 3 online; offline: bob, eve",
            "leader No quorum",
            "open cycle 3f2a1b9c of 599,999 sat, for 4 min, expires at about block 912",
            "last failed 0c of 90,000 sat, 5 s ago: no route",
            "estimator the rule that the dearer side is empty; over 40 uncertain hops the GNN \
             typically gave the actual result 50 %, the rule that the dearer side is empty 61 %, \
             and a fixed prior 58 %",
            "moved 1,980,000 sat in 22 cycles, which earned 2 sat before rebate fees",
            "rebates 5 sat disputed",
        ];
        assert_eq!(lines.collect::<Vec<_>>(), expected);
        assert_eq!(group_summary(&json!({ "group": null, "cycles": null })), []);
    }

    #[test]
    fn several_groups_have_a_line_each_and_show_all_open_cycles() {
        let cycles = |id: &str| json!({ "open_cycles": [{ "id": "former" }, { "id": id }] });
        let group = |label: &str| json!({ "label": label, "cycles": cycles(label) });
        let groups = [group("north"), group("south")];
        let lines = group_summary(&json!({ "groups": groups, "cycles": cycles("north") }));

        let subjects: Vec<_> =
            lines.iter().filter_map(|(_, text)| text.split(' ').next()).collect();
        assert_eq!(subjects, ["north:", "south:", "former", "north", "south"]);
    }
}
