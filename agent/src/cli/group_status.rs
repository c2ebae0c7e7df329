//! A group's status and its certificates as text.

use super::Shown;
use super::show::{number, table, text as field};
use debal_cycles::NodeKey;
use debal_group::certificate::VerifiedCertificate;
use debal_text::wrapped;
use serde_json::{Value, json};

/// Width of the column of labels.
const INDENT: usize = 9;
/// Longer aliases are cut, to stay within 80 columns.
const ALIAS_CHARS: usize = 24;

fn line(label: &str, text: &str) -> String {
    wrapped(&format!("{label:INDENT$}{text}"), INDENT)
}

fn duration(ms: u64) -> String {
    match ms.div_ceil(1_000) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds / 60),
    }
}

fn each(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(crate) fn text(status: &Value) -> String {
    let problems: String =
        each(&status["problems"]).filter_map(Value::as_str).map(|it| line("problem", it)).collect();
    match field(status, "state") {
        "none" => {
            return "Not in a group; see `debal group create` and `debal group join`.\n".into();
        }
        "joining" => {
            return format!("Joining {}: waiting for the inviter.\n", field(status, "name"));
        }
        "waiting" => return problems,
        _ => {}
    }
    let id: String = field(status, "id").chars().take(16).collect();
    let mut text = line("group", &format!("{} ({id})", field(status, "name")));
    let [length, remaining] =
        ["epoch_ms", "epoch_remaining_ms"].map(|it| duration(number(status, it)));
    text +=
        &line("epoch", &format!("{}, ends in {remaining} of {length}", number(status, "epoch")));
    let leader = status["leader_alias"].as_str().or(status["no_leader"].as_str());
    text += &line("leader", leader.unwrap_or("being elected"));
    if let unused @ 1.. = number(status, "open_invitations") {
        text += &line("invited", &format!("{unused} not yet joined"));
    }
    let is_connected = each(&status["members"]).any(|member| member["connected"] == true);
    if let Some(error) = status["connect_error"].as_str().filter(|_| !is_connected) {
        text += &line("connect", error);
    }
    text += &upgrades(status);
    let cycles = each(&status["cycles"]["lines"]).filter_map(Value::as_str);
    let cycles: String = cycles.map(|line| wrapped(line, 2)).collect();
    [text + &problems, members(status), cycles]
        .into_iter()
        .filter(|it| !it.is_empty())
        .collect::<Vec<_>>()
        .join("\n")
}

/// Who should upgrade, as far as this agent can tell.
fn upgrades(status: &Value) -> String {
    let advice = [
        ("should_upgrade", "These members run an older DEBAL and should upgrade"),
        ("newer", "This agent should be upgraded; a newer DEBAL is announced by"),
    ];
    let mut text = String::new();
    for (flag, advice) in advice {
        let flagged = each(&status["members"]).filter(|member| member[flag] == true);
        let aliases: Vec<_> = flagged.map(|member| field(member, "alias")).collect();
        if !aliases.is_empty() {
            text += &line("upgrade", &format!("{advice}: {}", aliases.join(", ")));
        }
    }
    text
}

fn members(status: &Value) -> String {
    let (mut rows, majority) =
        (table(&["member", "node", "role", "state", ""]), number(status, "majority"));
    for member in each(&status["members"]) {
        let states = [("me", "this node"), ("online", "online"), ("lapsed", "absent")];
        let state = states.into_iter().find(|(flag, _)| member[*flag] == true);
        let votes = [("removal_votes", "removal"), ("promotion_votes", "promotion")];
        let note = votes.into_iter().find(|(votes, _)| number(member, votes) > 0);
        let note =
            note.map(|(votes, what)| format!("{what}: {}/{majority}", number(member, votes)));
        let bypassed = (member["bypassed"] == true).then(|| "withholds its vote".to_owned());
        rows.add_row([
            field(member, "alias").chars().take(ALIAS_CHARS).collect(),
            field(member, "key").chars().take(12).collect(),
            field(member, "role").to_owned(),
            state.map_or("offline", |(_, state)| state).to_owned(),
            note.or(bypassed).unwrap_or_default(),
        ]);
    }
    let mut text = format!("{}\n", rows.trim_fmt());
    if each(&status["members"]).any(|member| member["role"] == "guest") {
        text += &format!(
            "\nGuests take part in cycles but do not vote. To promote them, {majority} voters must run\n\
             `debal group promote MEMBER` or `debal group promote --all`.\n"
        );
    }
    text
}

pub(super) fn certificate(verified: VerifiedCertificate, members: &[Value]) -> Shown {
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
    Shown::new(json, text)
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
        assert!(text.contains("older DEBAL and should upgrade: bob, carol\n"), "{text}");
        assert!(text.contains("a newer DEBAL is announced by: dave\n"), "{text}");
    }
}
