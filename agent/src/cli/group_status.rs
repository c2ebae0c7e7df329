//! Formats a group's status and its certificates as text.

use super::CommandOutput;
use super::show::table;
use debal_liquidity::status::{GroupMember, GroupState, GroupStatus, MemberTrust};
use debal_protocol::group::certificate::VerifiedCertificate;
use debal_text::wrapped;
use debal_types::NodeKey;
use serde_json::{Value, json};

/// Width of the column of labels.
const INDENT: usize = 9;
/// Longer aliases are cut, to stay within 80 columns.
const ALIAS_CHARS: usize = 24;

/// A labelled line, wrapped so that its text stays in one column.
pub(super) fn line(label: &str, text: &str) -> String {
    wrapped(&format!("{label:INDENT$}{text}"), INDENT)
}

fn duration(ms: u64) -> String {
    match ms.div_ceil(1_000) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds / 60),
    }
}

pub(crate) fn text(answer: &Value) -> String {
    let status: GroupStatus = match super::typed(answer) {
        Ok(status) => status,
        Err(failure) => return line("problem", &failure.message),
    };
    status.verdict.iter().map(super::verdict::text).chain([details(&status)]).collect()
}

/// The status lines about cycles, except those that would repeat the reason in the verdict, which
/// is the summary at the top of the output.
pub(super) fn cycle_lines(status: &GroupStatus) -> Vec<&String> {
    let reason = status.verdict.as_ref().map(|verdict| verdict.reason.to_lowercase());
    let is_new = |line: &&String| {
        let text = line.trim_start_matches("Cycles: ").to_lowercase();
        reason.as_ref().is_none_or(|reason| !reason.contains(&text))
    };
    status.cycles.iter().flat_map(|cycles| &cycles.lines).filter(is_new).collect()
}

fn details(status: &GroupStatus) -> String {
    let problems: String = status.problems.iter().map(|problem| line("problem", problem)).collect();
    match status.state {
        GroupState::None => {
            return "Not in a group. `debal ring join` starts one for a ring; see also\n\
                    `debal group create` and `debal group join`.\n"
                .into();
        }
        GroupState::Joining => {
            return format!("Joining {}: waiting for the inviter.\n", status.shown_name());
        }
        GroupState::Waiting => {
            let lines = cycle_lines(status).into_iter();
            return problems + &lines.map(|line| wrapped(line, 2)).collect::<String>();
        }
        GroupState::Member => {}
    }

    let id: String = status.id.chars().take(16).collect();
    let mut text = line("group", &format!("{} ({id})", status.shown_name()));
    let [length, remaining] = [status.epoch_ms, status.epoch_remaining_ms].map(duration);
    text += &line("epoch", &format!("{}, ends in {remaining} of {length}", status.epoch));
    let leader = status.leader_alias.as_deref().or(status.no_leader.as_deref());
    text += &line("leader", leader.unwrap_or("being elected"));

    if let unused @ 1.. = status.open_invitations {
        text += &line("invited", &format!("{unused} not yet joined"));
    }
    let is_connected = status.members.iter().any(|member| member.connected);
    if let Some(error) = status.connect_error.as_ref().filter(|_| !is_connected) {
        text += &line("connect", error);
    }
    text += &upgrades(&status.members);
    text.extend(status.changes.proposals.iter().map(|proposal| line("proposal", &proposal.text)));

    let mut sections = vec![text + &problems, members(status)];
    if let Some(cycles) = &status.cycles {
        sections.extend(cycles.network.as_ref().map(super::group_network::text));
        sections.push(cycle_lines(status).iter().map(|line| wrapped(line, 2)).collect());
    }
    for proposal in &status.changes.proposals {
        let instruction = wrapped(&format!("{} joins with:", proposal.name), 0);
        sections.extend(proposal.join_command.iter().map(|it| format!("{instruction}{it}\n")));
    }
    sections.join("\n")
}

/// Advice to upgrade: one line for the members that are too old, and one if this agent is.
fn upgrades(members: &[GroupMember]) -> String {
    let advise = |advice: &str, applies: fn(&&GroupMember) -> bool| {
        let aliases: Vec<&str> =
            members.iter().filter(applies).map(|member| &*member.alias).collect();
        if aliases.is_empty() {
            return String::new();
        }
        line("upgrade", &format!("{advice}: {}", aliases.join(", ")))
    };
    let older = "These members take part in no cycle until they upgrade";
    let newer = "This agent should be upgraded; a newer DEBAL is announced by";
    advise(older, |member| member.should_upgrade) + &advise(newer, |member| member.newer)
}

/// A note on whether a member lends to this node, or why not, under the goal `balance`.
fn lending_note(status: &GroupStatus, member: &GroupMember) -> &'static str {
    let mut others = status.cycles.iter().flat_map(|cycles| &cycles.trust);
    match others.find(|other| other.key == member.key) {
        Some(MemberTrust { has_goal: Some(false), .. }) => "lacks the goal",
        Some(MemberTrust { trusted: false, .. }) => "not trusted",
        Some(MemberTrust { trusts_us: Some(false), .. }) => "does not trust you",
        Some(MemberTrust { trusts_us: Some(true), .. }) if member.online => "lends to you",
        _ => "",
    }
}

fn members(status: &GroupStatus) -> String {
    let mut rows = table(&["member", "node", "role", "state", ""]);
    let majority = status.majority;
    for member in &status.members {
        let state = match member {
            GroupMember { me: true, .. } => "this node",
            GroupMember { online: true, .. } => "online",
            GroupMember { lapsed: true, .. } => "absent",
            _ => "offline",
        };
        let note = match (member.removal_votes, member.promotion_votes) {
            (votes @ 1.., _) => format!("removal: {votes}/{majority}"),
            (_, votes @ 1..) => format!("promotion: {votes}/{majority}"),
            _ if member.bypassed => "withholds its vote".to_owned(),
            _ if member.barred => "may not lead yet".to_owned(),
            _ => lending_note(status, member).to_owned(),
        };
        rows.add_row([
            member.alias.chars().take(ALIAS_CHARS).collect(),
            member.key.chars().take(12).collect(),
            member.role.clone(),
            state.to_owned(),
            note,
        ]);
    }

    let mut text = format!("{}\n", rows.trim_fmt());
    if status.members.iter().any(|member| member.role == "guest") {
        text += &format!(
            "\nGuests take part in cycles but do not vote. To promote them, {majority} voters must run\n\
             `debal group promote MEMBER` or `debal group promote --all`.\n"
        );
    }
    if let Some(item) = status.third_voter_todo() {
        text += &wrapped(&format!("{}. {}.", item.title, item.detail), 0);
    }
    text
}

pub(super) fn certificate(verified: VerifiedCertificate, members: &[Value]) -> CommandOutput {
    let VerifiedCertificate { group, roster, epoch, round, leader, issuer, .. } = verified;
    let keys = |keys: &[NodeKey]| keys.iter().map(ToString::to_string).collect::<Vec<_>>();
    let name = debal_text::visible(&verified.name);
    let alias = |node: &NodeKey| {
        let member = members.iter().find(|member| member["key"] == node.to_string())?;
        member["alias"].as_str().map(debal_web::words::plain)
    };
    let row = |label: &str, node: &NodeKey| {
        let alias = alias(node).map(|alias| format!("{:INDENT$}{alias}\n", ""));
        format!("{label:INDENT$}{node}\n{}", alias.unwrap_or_default())
    };

    let named = alias(&leader).map(|alias| format!(" {alias}")).unwrap_or_default();
    let mut text =
        format!("valid: the leader of epoch {epoch} (round {round}) is{named}\n  {leader}\n");
    text += &format!("group    {name}\nid       {group}\nissuer   {issuer}\n");
    text += &format!(
        "votes    {} of {} eligible voters\n",
        verified.votes.len(),
        verified.counted.len()
    );
    for node in &verified.counted {
        text += &row(if verified.votes.contains(node) { "voted" } else { "no vote" }, node);
    }
    text.extend(verified.not_counted.iter().map(|node| row("left out", node)));
    if !verified.not_counted.is_empty() {
        text +=
            "The issuer's claim that the excluded voters were offline or new is not verified.\n";
    }
    text += "Check that the id is your group's: `debal group status` prints it.\n";

    let json = json!({
        "version": 2,
        "group": group.to_string(),
        "name": name,
        "roster": roster.to_string(),
        "epoch": epoch,
        "round": round,
        "leader": leader.to_string(),
        "issuer": issuer.to_string(),
        "voted": keys(&verified.votes),
        "counted": keys(&verified.counted),
        "not_counted": keys(&verified.not_counted),
    });
    CommandOutput::new(json, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_names_who_should_upgrade() {
        let status = json!({ "state": "member", "members": [
            { "alias": "alice" },
            { "alias": "bob", "should_upgrade": true },
            { "alias": "carol", "should_upgrade": true },
            { "alias": "dave", "newer": true },
        ] });
        let text = text(&status);
        assert!(text.contains("until they upgrade: bob, carol\n"), "{text}");
        assert!(text.contains("a newer DEBAL is announced by: dave\n"), "{text}");
    }
}
