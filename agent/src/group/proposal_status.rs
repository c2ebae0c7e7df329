//! Describes a ring's proposals, for the status and the notifications.

use super::list_status::Names;
use super::proposals::edited;
use crate::config::ListedNode;
use debal_liquidity::status::{
    ADDITION_PERMITS, OwnAnswer, REMOVAL_MEANS, RingAction, RingProposal,
};
use debal_protocol::group::proposals::EditKind;
use debal_protocol::group::{DueEdit, Proposal, ProposalState};
use debal_types::NodeKey;

/// The beginning of the command by which a node joins a ring.
pub(crate) const JOIN_COMMAND: &str = "debal ring join";

const fn action(proposal: &Proposal) -> RingAction {
    match proposal.edit.kind {
        EditKind::Add => RingAction::Add,
        EditKind::Remove => RingAction::Remove,
    }
}

fn headline(proposal: &Proposal, names: &Names<'_>) -> String {
    let proposer = match proposal.proposer {
        proposer if Some(proposer) == names.me => "You propose".to_owned(),
        proposer => format!("{} proposes", names.of(proposer)),
    };
    format!("{proposer} to {} {}", action(proposal).name(), names.of(proposal.edit.node))
}

fn progress(proposal: &Proposal, names: &Names<'_>) -> Vec<String> {
    let all = |nodes: &[NodeKey]| names.all(nodes.iter().copied());
    let is_member = names.roster.iter().any(|member| member.node == proposal.edit.node);
    let outcome = match (proposal.state, proposal.edit.kind, is_member) {
        (ProposalState::Applied, EditKind::Add, false) => Some("It is listed, and has yet to join"),
        (ProposalState::Applied, EditKind::Remove, true) => Some("It is off your list"),
        (_, EditKind::Remove, false) => Some("It is no longer a member"),
        _ => None,
    };

    let sentences = [
        outcome.map(str::to_owned),
        all(&proposal.declined).map(|declined| format!("Declined by {declined}")),
        all(&proposal.missing).map(|missing| format!("Waiting for the answer of {missing}")),
        all(&proposal.older)
            .map(|older| format!("The list must be edited by hand at {older}, an older release")),
    ];
    sentences.into_iter().flatten().collect()
}

/// The command that gives a newcomer the list that the members will have.
fn join_command(proposal: &Proposal, listed: &[ListedNode]) -> String {
    let entries: Vec<String> = listed.iter().map(ToString::to_string).collect();
    let entries = edited(&entries, &DueEdit { edit: proposal.edit, address: None });
    let lines = entries.iter().map(|entry| format!(" \\\n  {}", debal_text::shell_word(entry)));
    JOIN_COMMAND.to_owned() + &lines.collect::<String>()
}

pub(super) fn describe(
    proposal: &Proposal,
    names: &Names<'_>,
    listed: &[ListedNode],
) -> RingProposal {
    let answer = match proposal.state {
        ProposalState::Unanswered => OwnAnswer::Missing,
        ProposalState::Declined => OwnAnswer::Declined,
        ProposalState::Accepted => OwnAnswer::Accepted,
        ProposalState::Applied => OwnAnswer::Applied,
    };
    let has_joined = answer == OwnAnswer::Applied
        && names.roster.iter().any(|member| member.node == proposal.edit.node);
    let is_invited = proposal.edit.kind == EditKind::Add
        && !has_joined
        && matches!(answer, OwnAnswer::Accepted | OwnAnswer::Applied)
        && proposal.declined.is_empty();
    let keys = |nodes: &[NodeKey]| nodes.iter().map(ToString::to_string).collect();

    RingProposal {
        action: action(proposal),
        key: proposal.edit.node.to_string(),
        name: names.of(proposal.edit.node),
        proposer: names.of(proposal.proposer),
        answer,
        missing: keys(&proposal.missing),
        declined: keys(&proposal.declined),
        expires_in_s: proposal.remaining_ms / 1_000,
        text: [vec![headline(proposal, names)], progress(proposal, names)].concat().join(". "),
        join_command: is_invited.then(|| join_command(proposal, listed)),
    }
}

/// The notification of a new proposal. `option` selects the ring in a command.
pub(super) fn notification(proposal: &Proposal, names: &Names<'_>, option: &str) -> String {
    let node = proposal.edit.node;
    let consequence = match proposal.edit.kind {
        EditKind::Add => format!("If all accept, that node {ADDITION_PERMITS}"),
        EditKind::Remove => format!("If you accept, that node {REMOVAL_MEANS}"),
    };
    format!(
        "{}. {consequence}. To accept, run `debal ring {} {node}{option}`",
        headline(proposal, names),
        action(proposal).name()
    )
}
