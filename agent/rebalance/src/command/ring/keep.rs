//! Setup instructions for keeping a ring balanced with an agent on each member's node.
//!
//! This module only explains and checks: a group is formed by its agents, a version 1 network by
//! `debal member` and `debal genesis`.

use super::circle::Circle;
use crate::failure::Failure;
use crate::search::names::hex;
use crate::search::targets::Read;
use serde::Serialize;
use std::path::Path;

/// A new DEBAL network starts on a whole hour by default: the epoch length of `debal member`.
const HOUR_MS: u64 = 3_600_000;
/// The default delay before a new DEBAL network starts, for members to send in their `debal member`
/// output.
const GENESIS_DELAY_MS: u64 = 24 * HOUR_MS;

/// The proposed DEBAL network of a ring's members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// The network's name.
    pub network: String,
    /// The proposed network's start time, in Unix milliseconds.
    pub genesis_unix_ms: u64,
    /// The founding members.
    pub members: Vec<Founder>,
}

/// A ring member as a founding member of the proposed network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Founder {
    /// The member's alias.
    pub name: String,
    /// The member's node public key, in hex.
    pub key: String,
    /// The total capacity of the member's public channels, in sat.
    pub weight: u64,
    /// Whether the member's `debal member` output was supplied; `None` without `--lines`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line: Option<bool>,
}

/// The keys of the Lightning nodes in lines that `debal member` printed.
///
/// # Errors
/// A line is not `debal member` output, or has no Lightning node key.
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

/// Derives the default network name from our node's alias.
fn default_network_name(read: &Read) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let name: String = read.info.name.chars().map(plain).take(20).collect();
    let name = name.trim_matches('-');
    if name.is_empty() { "ring".to_owned() } else { format!("ring-{name}") }
}

/// Proposes a DEBAL network of the ring's members, with defaults for a missing name or start time.
/// `lines` holds the node keys of those who have supplied their `debal member` output.
#[must_use]
pub fn plan(
    read: &Read,
    circle: &Circle,
    (network, genesis_unix_ms): (Option<String>, Option<u64>),
    lines: Option<&[String]>,
) -> Plan {
    let whole = |now_ms: u64| (now_ms + GENESIS_DELAY_MS).div_ceil(HOUR_MS) * HOUR_MS;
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
        network: network.unwrap_or_else(|| default_network_name(read)),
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
         ring keep {file} --write\n\n   \
         With --dry-run instead, it only shows the terms.\n\n\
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

/// Formats the instructions for forming a DEBAL network from a ring. `words` is the ring file and
/// node options to insert in the printed `debal ring` commands.
#[must_use]
pub fn text(plan: &Plan, words: &str) -> String {
    text_with(plan, words, &format!("debal ring balance {words}"))
}

/// Formats the instructions for forming a DEBAL network from a ring, like [`text`], with `cron` as
/// the suggested crontab command.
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
