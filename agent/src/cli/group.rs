//! `debal group`, whose subcommands are requests to the running agent.

pub(super) mod overview;
pub(super) mod selection;
mod trust;

use super::args::Target;
use super::show::{number, sat, text};
use super::{CommandOutput, Failure, client, group_statement, group_status};
use crate::api::{Term, find_invitation};
use crate::group::{DEFAULT_INVITATION_S, WHICH_GROUP};
use debal_protocol::group::limits::EPOCH_MS;
use debal_text::wrapped;
use debal_types::HOUR_S;
use debal_web::{ControlRequest, InvitationText};
use selection::Selection;
use serde_json::Value;
use std::io::{IsTerminal as _, Write as _};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Create a group with this node as its first member.
    Create {
        /// The group's name.
        name: String,
        /// Epoch duration: the time between two plans [default: group.epoch_s].
        #[arg(long, value_name = "MS")]
        #[arg(value_parser = clap::value_parser!(u64).range(EPOCH_MS))]
        epoch_ms: Option<u64>,
        #[command(flatten)]
        target: Target,
    },
    /// Print an invitation that admits one node. In a ring, that is a guest; see `debal ring add`.
    Invite {
        /// Time until the invitation expires.
        #[arg(long, value_name = "HOURS", default_value_t = DEFAULT_INVITATION_S / HOUR_S)]
        hours: u64,
        /// Address for the new member to connect to [default: the announced addresses].
        #[arg(long, value_name = "HOST:PORT")]
        address: Vec<String>,
        #[command(flatten)]
        target: Target,
    },
    /// Join a group with an invitation.
    Join {
        /// The invitation printed by `debal group invite`.
        #[arg(required = true)]
        invitation: Vec<String>,
        /// Accept without being asked. Without a terminal, nothing else accepts.
        #[arg(long, short)]
        yes: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Show the members, the leader, and what the cycles have moved and cost.
    Status(group_statement::Args),
    /// Show the current epoch: the members' offers and the leader's cycles.
    Plan {
        #[command(flatten)]
        target: Target,
    },
    /// Vote to make a guest a voter.
    Promote {
        /// The member's alias, or a prefix of its node key.
        #[arg(required_unless_present = "all")]
        member: Option<String>,
        /// Vote for every current guest.
        #[arg(long, conflicts_with = "member")]
        all: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Vote to remove a member.
    Remove(Subject),
    /// List or confirm the members that may borrow free of charge, under the goal `balance`.
    Trust(trust::Args),
    /// Settle outstanding rebates and leave the group. A ring's list stays; see `debal ring end`.
    Leave {
        /// Accept without being asked. Without a terminal, nothing else accepts.
        #[arg(long, short)]
        yes: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Let a ring's list apply again, after this node has left or was removed.
    Rejoin {
        #[command(flatten)]
        target: Target,
    },
}

#[derive(Debug, clap::Args)]
struct Subject {
    /// The member's alias, or a prefix of its node key.
    member: String,
    #[command(flatten)]
    target: Target,
}

pub(super) fn run(Args { action, mut selection }: Args) -> Result<CommandOutput, Failure> {
    let group = &mut selection;
    match action {
        Action::Create { name, epoch_ms, target } => {
            let terms = group
                .ask(&target, &ControlRequest::GroupCheck { group: None, invitation: None })?;
            let request = ControlRequest::GroupCreate { group: None, name, epoch_ms };
            let status = group.ask(&target, &request)?;
            let notice = notice(&terms);
            let text = match status["ring"].as_str() {
                Some(ring) => format!(
                    "Created the group of ring \"{ring}\".\n\n{notice}\n\
                     The listed nodes' agents join it by themselves.\n"
                ),
                None => format!(
                    "Created group {}.\n\n{notice}\n\
                     Next, run `debal group invite` once for each member.\n",
                    text(&status, "name")
                ),
            };
            Ok(CommandOutput::new(status, text))
        }
        Action::Invite { hours, address, target } => invite(&target, group, hours, address),
        Action::Join { invitation, yes, target } => {
            join(&invitation.join(" "), yes, &target, group)
        }
        Action::Status(args) => group_statement::run(&args, group),
        Action::Plan { target } => super::plan::epoch(&target, group),
        Action::Promote { member: None, target, .. } => promote_all(&target, group),
        Action::Promote { member: Some(member), target, .. } => {
            let answer =
                group.ask(&target, &ControlRequest::GroupPromote { group: None, member })?;
            let text = match text(&answer, "role") {
                "voter" => format!("{} is now a voter.\n", text(&answer, "alias")),
                _ => pending_vote(&answer, "promote", "promotion_votes"),
            };
            Ok(CommandOutput::new(answer, text))
        }
        Action::Remove(Subject { member, target }) => {
            let answer =
                group.ask(&target, &ControlRequest::GroupRemove { group: None, member })?;
            let text = match answer["role"] {
                Value::Null => format!("{} has been removed.\n", text(&answer, "alias")),
                _ => pending_vote(&answer, "remove", "removal_votes"),
            };
            Ok(CommandOutput::new(answer, text))
        }
        Action::Trust(args) => trust::run(args, group),
        Action::Leave { yes, target } => leave(&target, group, yes),
        Action::Rejoin { target } => {
            let text = "The list applies again; `debal group status` shows the progress.\n";
            Ok(CommandOutput::new(
                group.ask(&target, &ControlRequest::GroupRejoin { group: None })?,
                text.to_owned(),
            ))
        }
    }
}

/// Votes for each guest. A failed vote is ignored if that guest has been promoted meanwhile.
fn promote_all(target: &Target, group: &mut Selection) -> Result<CommandOutput, Failure> {
    group.require(target)?;

    let guests = || -> Result<(Value, Vec<String>), Failure> {
        let status = group.send(target, &ControlRequest::GroupStatus { group: None })?;
        let members = status["members"].as_array().into_iter().flatten();
        let guests = members.filter(|member| member["role"] == "guest");
        let keys = guests.map(|guest| text(guest, "key").to_owned()).collect();
        Ok((status, keys))
    };

    let (_, keys) = guests()?;
    for key in &keys {
        if let Err(failure) =
            group.send(target, &ControlRequest::GroupPromote { group: None, member: key.clone() })
            && guests()?.1.contains(key)
        {
            return Err(failure);
        }
    }

    let (status, _) = guests()?;
    let summary = match keys.len() {
        0 => "There is no guest to promote.".to_owned(),
        1 => "Voted to promote 1 guest.".to_owned(),
        count => format!("Voted to promote {count} guests."),
    };
    let text = format!("{summary}\n\n{}", group_status::text(&status));
    Ok(CommandOutput::new(status, text))
}

/// Describes a vote that has no majority yet. `votes` is the answer's field with the count.
fn pending_vote(answer: &Value, verb: &str, votes: &str) -> String {
    let key: String = text(answer, "key").chars().take(12).collect();
    let alias = text(answer, "alias");
    let votes = number(answer, votes);
    let needed = number(answer, "majority");
    format!(
        "Voted to {verb} {alias}: {votes} of the {needed} votes needed.\n\
         Other voters can vote with: debal group {verb} {key}\n"
    )
}

fn invite(
    target: &Target,
    group: &mut Selection,
    hours: u64,
    addresses: Vec<String>,
) -> Result<CommandOutput, Failure> {
    let request = ControlRequest::GroupInvite {
        group: None,
        expires_in_s: Some(hours.saturating_mul(HOUR_S)),
        addresses,
    };
    let answer = group.ask(target, &request)?;

    let mut advice = format!(
        "Send this privately to one operator, who runs `debal group join INVITATION`. It is \
         single-use, expires in {hours} h, and requires this agent to be running."
    );
    if answer["addresses"].as_array().is_none_or(Vec::is_empty) {
        advice += " This node announces no address, so the two nodes must be peers already; \
                   otherwise pass --address HOST:PORT.";
    }

    print_stderr(&answer["note"].as_str().map(|note| wrapped(note, 0) + "\n").unwrap_or_default());
    print_stderr(&wrapped(&advice, 0));
    let text = format!("{}\n", text(&answer, "invitation"));
    Ok(CommandOutput::new(answer, text))
}

/// Prints to standard error, so that scripts can parse standard output.
pub(super) fn print_stderr(text: &str) {
    let _ = std::io::stderr().write_all(text.as_bytes());
}

/// Asks on a terminal. A script has to accept with `--yes`, so that it cannot do so by accident.
pub(super) fn confirm(question: &str) -> Result<bool, Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::usage(format!(
            "there is no terminal to ask \"{question}\", so nothing was changed. To accept, add --yes"
        )));
    }

    print_stderr(&format!("{question} [y/N] "));
    let mut answer = String::new();
    let _ = std::io::stdin().read_line(&mut answer);
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

/// A note on the unsettled rebates, if they amount to at least one sat.
fn unsettled(cycles: &Value) -> Option<String> {
    let owed = ["owed_to_us_msat", "owed_by_us_msat"].map(|field| number(cycles, field));
    let [to_us, by_us] = owed.map(sat);
    let text = format!(
        "Unsettled rebates: {to_us} sat owed to you, {by_us} sat by you. They stay in the books, \
         and are settled when both agents are running; see `debal rebates --settle`."
    );
    owed.iter().any(|msat| *msat >= 1_000).then(|| wrapped(&text, 0))
}

fn leave(target: &Target, group: &mut Selection, yes: bool) -> Result<CommandOutput, Failure> {
    let preview = match group.ask(target, &ControlRequest::PreviewDeparture { group: None }) {
        Err(failure) if failure.kind == WHICH_GROUP => return Err(failure),
        // Any other failure is reported by the request to leave, below.
        answer => answer.unwrap_or_default(),
    };
    let effects: Vec<String> = super::typed(&preview["effects"]).unwrap_or_default();
    print_stderr(&super::ring::bullets(&effects));
    // Ask first if leaving would let another of the node's groups see more of its channels.
    if preview["widens_sharing"] == true && !yes && !confirm("Leave this group?")? {
        return Err(Failure::failed("still a member"));
    }

    if !yes {
        client::ask(target, &ControlRequest::Rebates { settle: true, clear: None })?;
        if let Some(debts) = unsettled(&client::ask(target, &ControlRequest::Status)?["cycles"]) {
            print_stderr(&debts);
            if !confirm("Leave anyway?")? {
                return Err(Failure::failed("still a member; see `debal rebates --settle`"));
            }
        }
    }

    let has_others = selection::all_groups(target)?.len() > 1;
    let answer = group.ask(target, &ControlRequest::GroupLeave { group: None })?;
    let rest = if has_others { "" } else { " The agent continues in standalone mode." };
    let mut text = format!("Left the group.{rest}\n{}", departure_notes(&answer));
    if answer["listed"] == true {
        let command = format!("debal group rejoin{}", group.option());
        text += &wrapped(
            &format!(
                "The ring's list is kept, so that `{command}` can take you back. To leave for \
                 good, run `debal ring end`."
            ),
            0,
        );
    }
    Ok(CommandOutput::new(answer, text))
}

/// Notes on what remains after this node has left a group: members that may not know it yet, and
/// unsettled rebates.
pub(super) fn departure_notes(answer: &Value) -> String {
    let mut text = String::new();
    if number(answer, "members_told") == 0 {
        text += "No member has confirmed that. The others may list this node as offline until\n\
                 the voters remove it.\n";
    }
    text.extend(unsettled(&answer["cycles"]));
    text
}

fn join(
    pasted: &str,
    yes: bool,
    target: &Target,
    group: &mut Selection,
) -> Result<CommandOutput, Failure> {
    let parsed = find_invitation(pasted).map_err(|error| Failure::invalid(error.message))?;
    let invitation = parsed.encode();
    let terms = group.ask(
        target,
        &ControlRequest::GroupCheck {
            group: None,
            invitation: Some(InvitationText(invitation.clone())),
        },
    )?;
    let name = debal_text::visible(&parsed.charter.name);
    print_stderr(&format!("Invitation to group {name}\n\n{}\n", notice(&terms)));
    if !yes && !confirm("Join?")? {
        return Err(Failure::failed("not joined; the invitation is still valid"));
    }

    let status = super::join_progress::join(target, group, invitation)?;
    let members = status["members"].as_array().map_or(0, Vec::len);
    // The group of one of the node's rings goes by that ring's name.
    let name = status["ring"].as_str().unwrap_or(&name);
    let mut text = format!("Joined group {name} of {members} members; see `debal group status`.\n");
    if terms["is_ring"] == true && status["ring"].is_null() {
        text += "It is a ring, in which you are a guest until a member runs `debal ring add`.\n";
    }
    Ok(CommandOutput::new(status, text))
}

/// The consequences of membership for this node, as its agent describes them.
fn notice(terms: &Value) -> String {
    let notice = super::typed::<Vec<Term>>(&terms["notice"]).unwrap_or_default();
    notice.iter().map(|term| group_status::line(&term.label.to_lowercase(), &term.text)).collect()
}
