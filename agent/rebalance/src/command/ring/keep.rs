//! Setup instructions for keeping a ring balanced with an agent on each member's node.

use super::circle::Circle;
use crate::search::targets::IndexedSnapshot;
use serde::Serialize;
use std::path::Path;

/// The proposed group of a ring's members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// The group's name.
    pub network: String,
    /// The founding members.
    pub members: Vec<Founder>,
}

/// A member of the proposed group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Founder {
    /// The member's alias.
    pub name: String,
    /// The member's node public key, in hex.
    pub key: String,
}

/// Derives the default name of the group from our node's alias.
fn default_network_name(snapshot: &IndexedSnapshot) -> String {
    let sanitize = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let name: String = snapshot.info.name.chars().map(sanitize).take(20).collect();
    let name = name.trim_matches('-');
    if name.is_empty() { "ring".to_owned() } else { format!("ring-{name}") }
}

/// Proposes a group of the ring's members.
pub(super) fn plan(snapshot: &IndexedSnapshot, circle: &Circle, name: Option<String>) -> Plan {
    let founder = |link: &super::circle::Link| Founder {
        name: Circle::name(snapshot, &link.from),
        key: link.from.to_string(),
    };

    Plan {
        network: name.unwrap_or_else(|| default_network_name(snapshot)),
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
        plan.members.iter().filter(|member| member.key != own).map(invitation).collect();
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
         goal balance mode act\n\n\
         Until then, cron can balance the ring from your node:\n\n  0 4 * * 1  {cron}\n",
        debal_text::shell_word(&plan.network)
    )
}
