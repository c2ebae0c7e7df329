//! Adds a node to a ring or removes one, for `debal ring` and the dashboard.
//!
//! The ring's members vote on such a change. A `Decision` is this operator's part in that: a new
//! proposal, the answer to another member's, or the withdrawal of a vote.

use super::Admin;
use crate::api::history::Result;
use crate::config::{Changes, SavedRing};
use crate::error::ApiError;
use crate::group::{Decision, RingChange};
use debal_liquidity::status::{ADDITION_PERMITS, REMOVAL_MEANS, RingAction};
use serde_json::json;

fn heading(decision: &Decision) -> String {
    let Decision { ring, name, .. } = decision;
    let change = match decision.action {
        RingAction::Decline => return format!("This declines the proposal on {name}."),
        _ if decision.takes_back => return format!("This takes back your vote to remove {name}."),
        RingAction::Add => format!("add {name} to the ring {ring}"),
        RingAction::Remove => format!("remove {name} from the ring {ring}"),
    };
    match &decision.proposer {
        Some(proposer) => format!("This accepts the proposal of {proposer} to {change}."),
        None => format!("This proposes to {change}."),
    }
}

fn terms(decision: &Decision) -> Vec<String> {
    let Decision { node, name, older, .. } = decision;
    // `older` names members that run an older release.
    let older = older.as_ref();
    match decision.action {
        RingAction::Decline => Vec::new(),
        _ if decision.takes_back => Vec::from_iter(older.map(|older| {
            format!("The older release at {older} counts your vote until the members next change.")
        })),
        RingAction::Add => vec![
            format!("Any node can take an alias, so check this key with its operator: {node}"),
            format!("Once every member has accepted, {name} {ADDITION_PERMITS}."),
        ],
        RingAction::Remove => {
            vec![format!("{name} {REMOVAL_MEANS}. Until it is, `debal ring add` takes that back.")]
        }
    }
}

fn outcome(decision: &Decision) -> String {
    let name = &decision.name;
    match decision.action {
        RingAction::Decline => format!("The proposal on {name} is withdrawn"),
        _ if decision.takes_back => format!("This node no longer votes to remove {name}"),
        RingAction::Add => format!("{name} is on the list, and in the ring"),
        RingAction::Remove => format!("{name} is off the list, and no longer a member"),
    }
}

impl Admin {
    /// Checks a decision and describes it. Unless `dry_run` is set, it also records it.
    pub(in crate::api) async fn change_ring(
        &self,
        group: Option<&str>,
        action: RingAction,
        node: &str,
        dry_run: bool,
    ) -> Result {
        let membership = self.group.select_ring(group)?;
        let decision = membership.prepare(action, node).await?;
        let saved = self.file().rings()?;
        let new_list = decision.new_list(&saved);

        let mut terms = terms(&decision);
        if let Some(list) = &new_list {
            terms.extend(self.list_effects(&decision, saved.clone(), list)?);
        }
        let mut answer = json!({
            "ring": decision.ring,
            "key": decision.node,
            "name": decision.name,
            "heading": heading(&decision),
            "terms": terms,
        });
        if dry_run {
            return Ok(answer);
        }

        let proposal = membership.decide(&decision).await?;
        let ring = saved.iter().find(|saved| saved.name == decision.ring);
        // If the list is set outside the configuration file, `fixed_by` says where. The agent
        // cannot edit it there, so the answer tells the operator to.
        let fixed_by = ring.and_then(|ring| ring.fixed_by.as_ref());
        let text = proposal.as_ref().map_or_else(|| outcome(&decision), |it| it.text.clone());

        answer["text"] = json!(text);
        answer["proposal"] = json!(proposal);
        answer["manual_edit"] = match fixed_by.zip(new_list) {
            Some((by, value)) => {
                let is_due = action == RingAction::Remove || decision.takes_back;
                let when = if is_due { "Now" } else { "Once all have accepted," };
                let text =
                    format!("The list is in {by}. {when} set that to this, and restart the agent");
                json!({ "text": text, "value": value })
            }
            None => json!(membership.link().ring_changes().manual_edit),
        };
        Ok(answer)
    }

    /// [`Self::change_ring`] for the dashboard, whose every change is an event.
    pub(super) async fn change_ring_logged(
        &self,
        group: Option<&str>,
        action: RingAction,
        node: &str,
        dry_run: bool,
    ) -> Result {
        let answer = self.change_ring(group, action, node, dry_run).await?;
        if let Some(name) = answer["name"].as_str().filter(|_| !dry_run) {
            self.log(&format!("the answer \"{}\" was given on {name}", action.name()));
        }
        Ok(answer)
    }

    /// Checks the list that a decision leads to, and returns its consequences.
    fn list_effects(
        &self,
        decision: &Decision,
        mut saved: Vec<SavedRing>,
        list: &str,
    ) -> Result<Vec<String>> {
        // Treat every list as editable. A list in an environment variable is edited by the operator
        // instead of the agent, but the consequences are the same.
        saved.iter_mut().for_each(|ring| ring.fixed_by = None);
        let state = self.ring_state(saved);
        let settings: &Changes = &[(decision.ring.key(), Some(list.to_owned()))].into();
        state.check(settings, self.peers()).map_err(ApiError::invalid)?;

        let outcome = state.plan(RingChange { settings, leaves: None });
        let alias = self.manager.node().graph.alias_of(&decision.node);
        let aliases = alias.map(|alias| (decision.node, alias)).into_iter();
        let outcome = outcome.map_err(ApiError::invalid)?.with_aliases(aliases);
        Ok(outcome.consequences_for_groups())
    }
}
