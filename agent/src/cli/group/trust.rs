//! `debal group trust`: lists and changes the members that may borrow free of charge.

use super::selection::Selection;
use crate::cli::args::Target;
use crate::cli::show::table;
use crate::cli::{CommandOutput, Failure, client, typed};
use debal_liquidity::status::{GroupStatus, MemberTrust, Status};
use debal_web::ControlRequest;
use debal_web::words::plain;
use serde_json::json;

/// The number of a key's hex digits that are shown. They fit beside an alias, and are too many for
/// anybody to generate another key with the same prefix.
const KEY_DIGITS: usize = 32;

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The member's alias, or a prefix of its node key. Without one, the members are listed.
    #[arg(group = "members")]
    member: Option<String>,
    /// All present members.
    #[arg(long, group = "members")]
    all: bool,
    /// End the trust instead, in all groups. A listed node that is absent is named by its key.
    #[arg(long, requires = "members")]
    revoke: bool,
    #[command(flatten)]
    target: Target,
}

pub(super) fn run(
    Args { member, all, revoke, target }: Args,
    group: &mut Selection,
) -> Result<CommandOutput, Failure> {
    if all || member.is_some() {
        group.ask(&target, &ControlRequest::GroupTrust { group: None, member, revoke })?;
    }

    let groups: Vec<GroupStatus> = if group.is_named() {
        vec![typed(&group.send(&target, &ControlRequest::GroupStatus { group: None })?)?]
    } else {
        typed::<Status>(&client::ask(&target, &ControlRequest::Status)?)?.groups
    };
    let oldest = groups.first().map_or(&[][..], members_of);

    let section =
        |group: &GroupStatus| format!("== {}\n{}", group.shown_name(), text(members_of(group)));
    let text = if groups.len() > 1 {
        groups.iter().map(section).collect::<Vec<_>>().join("\n")
    } else {
        text(oldest)
    };
    let entry = |group: &GroupStatus| json!({ "label": group.label, "members": members_of(group) });
    let entries: Vec<_> = groups.iter().map(entry).collect();
    Ok(CommandOutput::new(json!({ "members": oldest, "groups": entries }), text))
}

fn members_of(group: &GroupStatus) -> &[MemberTrust] {
    group.cycles.as_ref().map_or(&[], |cycles| &cycles.trust)
}

fn text(members: &[MemberTrust]) -> String {
    let mut rows = table(&["member", "key", "trusted", "trusts you"]);
    for member in members {
        let key = member.key.chars().take(KEY_DIGITS).collect();
        let trusted = match member {
            MemberTrust { trusted: true, listed: true, .. } => "yes, listed",
            MemberTrust { trusted: true, .. } => "yes",
            MemberTrust { revoked: true, .. } => "no, revoked",
            MemberTrust { delisted: true, .. } => "no, deleted",
            _ => "no",
        };
        let trusts_us = match member {
            MemberTrust { trusts_us: Some(true), .. } => "yes",
            MemberTrust { trusts_us: Some(false), .. } => "no",
            MemberTrust { has_goal: Some(false), .. } => "lacks goal",
            _ => "unknown",
        };
        rows.add_row([plain(&member.alias), key, trusted.to_owned(), trusts_us.to_owned()]);
    }

    if members.is_empty() {
        "Nothing is lent. That takes other members, and `debal set goal balance`.\n".to_owned()
    } else {
        format!("{}\n", rows.trim_fmt())
    }
}
