//! Adds, replaces and ends rings, by the rules of `debal ring`.

use super::Admin;
use crate::api::history::{Result, blocking};
use crate::config::{Changes, NewList, PlacementError, RingName, read_members};
use crate::error::ApiError;
use crate::group::{RingChange, RingState};
use debal_rebalance::ring::AcceptedQuote;
use debal_types::NodeKey;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A saved file is normally in force after two seconds.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(15);
const RELOAD_POLL: Duration = Duration::from_millis(100);

fn parse_name(name: &str) -> Result<RingName> {
    name.parse::<RingName>().map_err(ApiError::invalid)
}

impl Admin {
    /// Sends the payment that a ring's verdict offers, as a manual rebalance.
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
        self.manager.approvals().last_pass(|picture| picture.info.key)
    }

    /// The consequences of saving `settings`, and of leaving the group with the label `leaves`.
    pub(super) fn preview_rings(&self, settings: &Changes, leaves: Option<&str>) -> Result {
        let goal = self.manager.group_config().goal;
        let state =
            RingState::read(&self.store.directory, self.file().rings()?, goal, self.own_key());

        let outcome = state.plan(RingChange { settings, leaves }).map_err(ApiError::invalid)?;
        Ok(json!({ "effects": outcome.lines(), "widens_sharing": outcome.widens_sharing() }))
    }

    pub(in crate::api) fn preview_departure(&self, group: Option<&str>, ends_ring: bool) -> Result {
        let membership = self.group.select(group)?;
        let ended = membership.ring().filter(|_| ends_ring);
        let deleted = ended.iter().map(|ring| (ring.key(), None)).collect();
        let mut preview = self.preview_rings(&deleted, Some(&membership.label()))?;

        if let Some(ring) = &ended
            && let Some(remainder) = self.file().remainder_after(ring)?
            && let Some(effects) = preview["effects"].as_array_mut()
        {
            effects.push(json!(format!("{} `{}`.", remainder.text, remainder.command)));
        }
        Ok(preview)
    }

    /// The key and the entries that a pasted list would be saved as.
    pub(super) fn place_ring(&self, text: &str, name: Option<&str>) -> Result {
        let pasted = read_members("a ring", text).map_err(ApiError::invalid)?;
        let entries = pasted.entries();
        let own_key = self.own_key().map(|key| key.to_string());
        let list = NewList {
            entries: &entries,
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
        Ok(json!({ "key": placement.ring.key(), "entries": entries, "notes": pasted.notes }))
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
