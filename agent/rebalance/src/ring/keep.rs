//! How the members' agents keep the ring in the middle from then on, each beside its own node.
//!
//! It only explains and checks: a group is formed by its agents, a version 1 network by `debal
//! member` and `debal genesis`.

use super::circle::Circle;
use crate::failure::Failure;
use crate::search::names::hex;
use crate::search::targets::Read;
use serde::Serialize;
use std::path::Path;

/// An epoch is as long as `debal member` has it.
const HOUR_MS: u64 = 3_600_000;
/// Members need this long to send their lines.
const AHEAD_MS: u64 = 24 * HOUR_MS;

/// What a network of this ring would be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// Its name.
    pub network: String,
    /// When it begins, Unix milliseconds.
    pub genesis_unix_ms: u64,
    /// Its members.
    pub members: Vec<Founder>,
}

/// A member of the ring as a founder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Founder {
    /// Its name.
    pub name: String,
    /// Its Lightning node's key.
    pub key: String,
    /// Its public capacity, sat.
    pub weight: u64,
    /// Whether its line is there; nothing if no lines were shown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line: Option<bool>,
}

/// The keys of the Lightning nodes in lines that `debal member` printed.
///
/// # Errors
/// A line that is none.
pub fn lines(text: &str) -> Result<Vec<String>, Failure> {
    let rows = (1..).zip(text.lines()).filter(|(_, row)| !row.trim().is_empty());
    let key = |(line, row): (usize, &str)| {
        let value = serde_json::from_str::<serde_json::Value>(row.trim()).ok();
        let value = value.filter(|value| value.get("vrf").is_some()).ok_or_else(|| {
            let text = "expected one complete line of `debal member` output";
            Failure::invalid(format!("line {line}: {text}"))
        })?;
        let key = value.pointer("/lightning/key").and_then(serde_json::Value::as_str);
        key.map(str::to_lowercase).ok_or_else(|| {
            let text = "this line has no Lightning node; its member must add --htlc";
            Failure::invalid(format!("line {line}: {text}"))
        })
    };
    rows.map(key).collect()
}

/// A network's name made of our node's.
fn named(read: &Read) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let name: String = read.info.name.chars().map(plain).take(20).collect();
    let name = name.trim_matches('-');
    if name.is_empty() { "ring".to_owned() } else { format!("ring-{name}") }
}

/// Plans the network: usual values where nobody said.
#[must_use]
pub fn plan(
    read: &Read,
    circle: &Circle,
    (network, genesis_unix_ms): (Option<String>, Option<u64>),
    lines: Option<&[String]>,
) -> Plan {
    let whole = |now_ms: u64| (now_ms + AHEAD_MS).div_ceil(HOUR_MS) * HOUR_MS;
    let founder = |link: &super::circle::Link| {
        let arcs = read.map.arcs().iter();
        let own = arcs.filter(|arc| read.map.key(arc.from) == link.from);
        let key = hex(&link.from);
        Founder {
            name: Circle::name(read, &link.from),
            weight: own.map(|arc| arc.capacity_sat).fold(0, u64::saturating_add).max(1),
            line: lines.map(|lines| lines.contains(&key)),
            key,
        }
    };
    Plan {
        network: network.unwrap_or_else(|| named(read)),
        genesis_unix_ms: genesis_unix_ms.unwrap_or_else(|| whole(read.now_s.saturating_mul(1_000))),
        members: circle.links.iter().map(founder).collect(),
    }
}

/// Instructions for the ring's members to form a group; `own` is this node's key.
pub(super) fn group_text(plan: &Plan, own: &str, file: &Path, cron: &str) -> String {
    let invitation = |member: &Founder| {
        let name: String = debal_text::visible(&member.name).chars().take(40).collect();
        format!("     debal group invite     # for {name}\n")
    };
    let invitations: String =
        plan.members.iter().filter(|it| it.key != own).map(invitation).collect();
    let file = debal_text::shell_word(&file.to_string_lossy()).to_string();
    format!(
        "If the members run DEBAL in a group, their agents keep the ring balanced.\n\n\
         1. Each member starts `debal agent` beside its node (docs/guide/groups.md).\n\n   \
         With the same list of all node keys, one command on each does the rest:\n\n     debal \
         ring keep {file} --write\n\n\
         2. Or you create the group, and send each member its own invitation:\n\n     debal group \
         create {}\n\
         {invitations}\n\
         3. Each runs `debal group join INVITATION`; `debal group status` shows who has \
         joined.\n\n\
         4. Once all have joined, each lets the others borrow free of charge:\n\n     debal set \
         goal balance mode act rebalancing.goal_scope members\n\n\
         Until then, cron can balance the ring from your node:\n\n  0 4 * * 1  {cron}\n",
        debal_text::shell_word(&plan.network)
    )
}

/// The plan in words, with every command ready to be pasted.
#[must_use]
pub fn text(plan: &Plan, words: &str) -> String {
    text_with(plan, words, &format!("debal ring balance {words}"))
}

/// The same with the command for a crontab.
pub(super) fn text_with(plan: &Plan, words: &str, cron: &str) -> String {
    let Plan { network, genesis_unix_ms, members } = plan;
    let founding = format!("--network {network} --genesis-unix-ms {genesis_unix_ms} --htlc");
    let missing: Vec<&str> =
        members.iter().filter(|one| one.line == Some(false)).map(|one| one.name.as_str()).collect();
    if members.iter().all(|one| one.line == Some(true)) {
        return format!(
            "All {} lines are present. Create the genesis file and send it to every member:\n\n  \
             debal genesis LINES \\\n    {founding}\n\n\
             Each saves it as genesis.json in its data directory and runs `debal agent`.\n",
            members.len()
        );
    }
    if !missing.is_empty() {
        return format!(
            "{} of {} lines are present. Missing: {}.\n",
            members.len() - missing.len(),
            members.len(),
            missing.join(", ")
        );
    }
    let mut text = format!(
        "If all {} members run DEBAL, their agents keep the ring balanced at no fee,\n\
         and take turns as leader. The setup is needed only once:\n\n\
         1. Each member sets its node in debal-data/debal.toml (docs/guide/node.md) and\n   sends \
         you the line that this prints, with its own weight:\n\n     debal init\n     debal \
         member --config debal-data/debal.toml --weight SAT \\\n       {founding}\n\n",
        members.len()
    );
    for one in members {
        let name: String = one.name.chars().take(30).collect();
        text += &format!("     {name:<30} --weight {}\n", one.weight);
    }
    text += &format!(
        "\n\
         2. You save the lines in one file and see who is missing:\n\n     debal ring keep \
         {words} --lines LINES \\\n       --name {network} --genesis-unix-ms {genesis_unix_ms}\n\n\
         Until then, or if a member has no agent, run it from cron on your node:\n\n  0 4 * * 1  \
         {cron}\n"
    );
    text
}
