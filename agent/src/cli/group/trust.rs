//! `debal group trust`: lists and changes the members that may borrow free of charge.

use crate::api::{Extension, Op};
use crate::cli::args::Target;
use crate::cli::show::table;
use crate::cli::{Failure, Shown, client, typed};
use debal_liquidity::status::{CycleStatus, MemberTrust};
use debal_web::words::plain;
use serde_json::json;

/// The digits of a key that fit beside an alias. Nobody can find another key that has them.
const KEY_DIGITS: usize = 32;

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The member's alias, or a prefix of its node key. Without one, the members are listed.
    #[arg(group = "members")]
    member: Option<String>,
    /// All present members.
    #[arg(long, group = "members")]
    all: bool,
    /// End the trust instead.
    #[arg(long, requires = "members")]
    revoke: bool,
    #[command(flatten)]
    target: Target,
}

pub(super) fn run(Args { member, all, revoke, target }: Args) -> Result<Shown, Failure> {
    if all || member.is_some() {
        client::ask(&target, &Extension::GroupTrust { member, revoke })?;
    }

    let cycles: Option<CycleStatus> = typed(&client::ask(&target, &Op::Status)?["cycles"])?;
    let members = cycles.unwrap_or_default().trust;
    let mut rows = table(&["member", "key", "trusted", "trusts you"]);
    for member in &members {
        let key = member.key.chars().take(KEY_DIGITS).collect();
        let trusted = match member {
            MemberTrust { trusted: true, listed: true, .. } => "yes, listed",
            MemberTrust { trusted: true, .. } => "yes",
            MemberTrust { revoked: true, .. } => "no, revoked",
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

    let text = if members.is_empty() {
        "Nothing is lent. That takes other members, and `debal set goal balance`.\n".to_owned()
    } else {
        format!("{}\n", rows.trim_fmt())
    };
    Ok(Shown::new(json!({ "members": members }), text))
}
