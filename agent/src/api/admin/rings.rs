//! Adds, replaces and ends rings, by the rules of `debal ring`.

use super::Admin;
use super::group_terms::ring_terms;
use crate::api::history::{Result, blocking};
use crate::config::{
    Changes, ListedNode, NewList, PlacementError, RingName, SavedRing, read_members,
};
use crate::error::ApiError;
use crate::group::setup::NewRing;
use crate::group::{JOIN_COMMAND, RingChange, RingState};
use debal_rebalance::ring::{AcceptedQuote, MemberList};
use debal_types::NodeKey;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A saved file is normally in force after two seconds.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(15);
const RELOAD_POLL: Duration = Duration::from_millis(100);

/// The name of a list in the dashboard's errors, where the operator sees no configuration key.
const LIST: &str = "the ring";

/// Reads a pasted list, which may be the command that a newcomer was sent.
pub(super) fn read_list(text: &str) -> Result<MemberList> {
    let command = text.split_once(JOIN_COMMAND).map(|(_, words)| {
        let words = words.split_whitespace().map(|word| word.trim_matches(['\\', '\'']));
        let keys = words.filter(|word| !word.is_empty() && !word.starts_with('-'));
        keys.collect::<Vec<_>>().join("\n")
    });
    read_members(LIST, command.as_deref().unwrap_or(text)).map_err(ApiError::invalid)
}

fn parse_name(name: &str) -> Result<RingName> {
    name.parse::<RingName>().map_err(ApiError::invalid)
}

impl Admin {
    /// Sends the balancing payment that the ring's status has quoted, as a manual rebalance within
    /// the amount and the fee that the operator has accepted.
    pub(crate) async fn balance_ring(
        &self,
        ring: &str,
        max_amount_sat: u64,
        max_fee_sat: u64,
    ) -> Result {
        let quote = self.cycles.status.ring_quote(ring)?;
        self.log(&format!(
            "a payment around ring {ring} was ordered, for at most {max_fee_sat} sat"
        ));

        let accepted = AcceptedQuote { max_amount_sat, max_fee_sat };
        Ok(json!(self.manager.manual().balance_ring(quote, accepted).await?))
    }

    pub(super) fn own_key(&self) -> Option<NodeKey> {
        self.manager.approvals().last_pass(|pass| pass.info.key)
    }

    /// The nodes with which this one has a channel.
    pub(super) fn peers(&self) -> impl Iterator<Item = NodeKey> {
        self.manager.approvals().current_channels(|_| true).into_iter().map(|channel| channel.peer)
    }

    pub(super) fn ring_state(&self, lists: Vec<SavedRing>) -> RingState {
        let goal = self.manager.group_config().goal;
        RingState::read(&self.store.directory, lists, goal, self.own_key())
    }

    /// Refuses the lists among `changes` that are invalid, or that cannot be checked.
    pub(super) fn check_lists(&self, changes: &Changes) -> Result<()> {
        let lists = changes.iter().filter(|(key, _)| RingName::of_key(key).is_some());
        let lists = lists.filter_map(|(_, list)| list.as_deref());
        let lists: Vec<&str> = lists.filter(|list| !list.trim().is_empty()).collect();
        if lists.is_empty() {
            return Ok(());
        }

        for list in lists {
            let entries = read_list(list)?.entries();
            ListedNode::read_all(LIST, &entries).map_err(ApiError::invalid)?;
        }
        let state = self.ring_state(self.file().rings()?);
        if state.own_key().is_none() {
            let text = "the list cannot be checked for this node's own key until the Lightning \
                        node responds, so it was not saved";
            return Err(ApiError::new("unavailable", text));
        }
        state.check(changes, self.peers()).map_err(ApiError::invalid)
    }

    /// The consequences of saving `settings`, and of leaving the group with the label `leaves`.
    pub(super) fn preview_rings(&self, settings: &Changes, leaves: Option<&str>) -> Result {
        self.check_lists(settings)?;
        let state = self.ring_state(self.file().rings()?);

        let outcome = state.plan(RingChange { settings, leaves }).map_err(ApiError::invalid)?;
        Ok(json!({ "effects": outcome.lines(), "widens_sharing": outcome.widens_sharing() }))
    }

    /// The consequences of leaving a group. With `ends_ring`, its list would be deleted too.
    pub(in crate::api) fn preview_departure(&self, group: Option<&str>, ends_ring: bool) -> Result {
        let membership = self.group.select(group)?;
        let ended = membership.ring().filter(|_| ends_ring);
        let deleted = ended.iter().map(|ring| (ring.key(), None)).collect();
        let mut preview = self.preview_rings(&deleted, Some(&membership.label()))?;

        if let Some(ring) = &ended
            && let Some(remainder) =
                self.file().remainder_after(ring, &self.store.directory.ring_setup())?
            && let Some(effects) = preview["effects"].as_array_mut()
        {
            effects.push(json!(format!("{} `{}`.", remainder.text, remainder.command)));
        }
        Ok(preview)
    }

    /// The configuration key and the entries that a pasted list would be saved as.
    pub(super) fn place_ring(&self, text: &str, name: Option<&str>) -> Result {
        let pasted = read_list(text)?;
        let entries = pasted.entries();
        let key = self.place(&entries, name)?.key();
        Ok(json!({ "key": key, "entries": entries, "notes": pasted.notes }))
    }

    /// Saves a pasted list, together with the settings that a ring needs, and returns the terms of
    /// joining. With `dry_run`, it saves nothing.
    pub(super) fn join_ring(&self, text: &str, name: Option<&str>, dry_run: bool) -> Result {
        let pasted = read_list(text)?;
        let entries = pasted.entries();
        let name = &self.place(&entries, name)?;
        let saved = &self.file().rings()?;
        let ring = NewRing { file: self.file(), directory: &self.store.directory, saved, name };

        let mut changes = ring.node_settings().map_err(ApiError::invalid)?;
        let differences = ring.differences(&changes);
        changes.insert(name.key(), Some(entries.join(",")));
        self.check_lists(&changes)?;
        self.file().check(&changes)?;

        let state = self.ring_state(saved.clone()).rejoining(name);
        let outcome = state.plan(RingChange { settings: &changes, leaves: None });
        let graph = &self.manager.node().graph;
        let keys = pasted.members.iter().filter_map(|member| member.key.parse().ok());
        let aliases = keys.filter_map(|key| Some((key, graph.alias_of(&key)?)));
        let mut terms = outcome.map_err(ApiError::invalid)?.with_aliases(aliases).lines();

        let mode = ring.mode().map_err(ApiError::invalid)?;
        terms.extend(ring_terms(&self.manager.group_config(), mode));
        if !differences.is_empty() {
            terms.push(format!("These settings change: {}.", differences.join("; ")));
        }
        terms.extend(pasted.notes);

        if !dry_run {
            self.store.directory.check_config(self.file().sources()).map_err(ApiError::failed)?;
            ring.save(&changes)?;
            ring.rejoin().map_err(ApiError::failed)?;
            self.log(&format!("the ring {name} was joined"));
        }
        Ok(json!({ "ring": name, "entries": entries, "terms": terms }))
    }

    /// The ring that a list adds or replaces.
    fn place(&self, entries: &[String], name: Option<&str>) -> Result<RingName> {
        let own_key = self.own_key().map(|key| key.to_string());
        let list = NewList {
            entries,
            own_key: own_key.as_deref(),
            name: name.map(parse_name).transpose()?,
            suggested_name: None,
        };

        let placement = list.place(&self.file().rings()?).map_err(|error| match error {
            PlacementError::Ambiguous(_) => ApiError::invalid(format!(
                "{error}. Enter a new name to add it, or a present one to replace that ring's list"
            )),
            _ => ApiError::invalid(error),
        })?;
        Ok(placement.ring)
    }

    pub(super) async fn end_named_ring(self: &Arc<Self>, name: &str) -> Result {
        let ring = parse_name(name)?;
        let left = self.end_ring(&ring).await?;
        self.log(&format!("the ring {ring} was ended"));
        Ok(json!({ "ring": ring, "left": left }))
    }

    /// Deletes the list before it leaves the group, so that the list cannot lead back into it.
    pub(in crate::api) async fn end_ring(self: &Arc<Self>, ring: &RingName) -> Result {
        let membership = self.group.all().into_iter().find(|entry| entry.label() == ring.as_str());
        if self.file().rings()?.iter().any(|saved| saved.name == *ring) {
            let admin = Arc::clone(self);
            let removal = [(ring.key(), None)].into();
            blocking(move || admin.save(&removal)).await?;
        } else if membership.is_none() {
            return Err(ApiError::new(
                "not_found",
                format!("no ring is named {ring}; `debal group status` lists them"),
            ));
        }

        let reload = async {
            while self.has_in_force(ring) {
                sleep(RELOAD_POLL).await;
            }
        };
        timeout(RELOAD_TIMEOUT, reload).await.map_err(|_| {
            ApiError::failed(
                "the list is deleted, but the agent has not applied the file; see `debal status`, \
                 and then end the ring again",
            )
        })?;
        match membership {
            Some(membership) => self.group.end_ring(ring, &membership).await,
            None => Ok(Value::Null),
        }
    }

    fn has_in_force(&self, name: &RingName) -> bool {
        self.manager.group_config().rings.iter().any(|ring| ring.name == *name)
    }
}
