//! `debal group status` of a node with several groups.

use crate::cli::group_status::{cycle_lines, line};
use crate::cli::show::table;
use crate::cli::{group_network, verdict};
use debal_liquidity::status::{GroupState, GroupStatus};
use debal_text::wrapped;
use debal_web::words::plain;

/// Longer aliases are cut, to stay within 80 columns.
const ALIAS_CHARS: usize = 16;

pub(in crate::cli) fn text(groups: &[GroupStatus]) -> String {
    // A line that every joined group has is printed once.
    let joined: Vec<&GroupStatus> =
        groups.iter().filter(|group| group.state == GroupState::Member).collect();
    let is_common = |line: &&String| {
        joined.len() > 1 && joined.iter().all(|group| cycle_lines(group).contains(line))
    };
    let common: Vec<&String> =
        joined.iter().take(1).flat_map(|group| cycle_lines(group)).filter(is_common).collect();

    let verdicts = groups.iter().filter_map(|group| group.verdict.as_ref()).map(verdict::text);
    let mut sections = vec![verdicts.collect::<String>() + &summary(groups)];
    sections.extend(groups.iter().filter_map(|group| details(group, &common)));
    if !common.is_empty() {
        let lines: String = common.iter().map(|line| wrapped(line, 2)).collect();
        sections.push(format!("== every group\n{lines}"));
    }
    sections.push("`debal group status --group NAME` shows the members of one.\n".to_owned());
    sections.join("\n")
}

fn summary(groups: &[GroupStatus]) -> String {
    let mut rows = table(&["group", "online", "leader", "imbalance"]);
    for group in groups {
        let online = group.members.iter().filter(|member| member.online).count();
        let state = match group.state {
            GroupState::Member => format!("{online} of {}", group.members.len()),
            GroupState::Joining => "joining".to_owned(),
            GroupState::Waiting | GroupState::None => "waiting".to_owned(),
        };
        let leader = plain(group.leader_alias.as_deref().unwrap_or("-"));
        let imbalance =
            group.imbalance_percent().map_or("-".to_owned(), |percent| format!("{percent} %"));
        rows.add_row([
            plain(group.shown_name()),
            state,
            leader.chars().take(ALIAS_CHARS).collect(),
            imbalance,
        ]);
    }
    format!("{}\n", rows.trim_fmt())
}

fn details(group: &GroupStatus, common: &[&String]) -> Option<String> {
    let mut text: String = group.problems.iter().map(|problem| line("problem", problem)).collect();
    text.extend(group.changes.proposals.iter().map(|proposal| line("proposal", &proposal.text)));
    text.extend(group.no_leader.iter().map(|reason| line("leader", reason)));
    text.extend(group.network().map(group_network::text));

    let own_lines = cycle_lines(group).into_iter().filter(|line| !common.contains(line));
    text.extend(own_lines.map(|line| wrapped(line, 2)));
    (!text.is_empty()).then(|| format!("== {}\n{text}", plain(group.shown_name())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_ring_has_its_row_and_its_problems_within_80_columns() {
        let ring = |label: &str, state: &str| {
            json!({ "label": label, "state": "member", "leader_alias": "a".repeat(32),
                "members": [{ "online": true }, {}],
                "cycles": { "lines": [state, "Rebates: none"],
                    "network": { "imbalance_ppm": 836_000, "channels": [{}] } } })
        };
        let waiting = json!({ "label": "south", "state": "waiting", "problems": ["No report"] });
        let groups = json!([ring("north", "Balanced"), ring(&"x".repeat(32), "Drained"), waiting]);
        let text = text(&serde_json::from_value::<Vec<_>>(groups).unwrap());

        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        for part in [
            "north 1 of 2 aaaaaaaaaaaaaaaa 84 %",
            "south waiting - -",
            "Drained == south problem No report",
            "Rebates: none",
        ] {
            assert_eq!(words.matches(part).count(), 1, "{part}: {text}");
        }
        assert!(text.lines().all(|line| line.len() <= 80), "{text}");
    }
}
