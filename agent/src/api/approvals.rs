//! Approves and declines the items of the to-do list. A decision is answered only after it has been
//! stored.

use super::{ApiError, DaemonApi};
use crate::events;
use crate::liquidity::{LiquidityService, now_s};
use crate::store::DataDir;
use debal_liquidity::FeeChangeState;
use debal_liquidity::status::RingAction;
use debal_liquidity::status::todo::{DISMISSED_DAYS, Remedy, TodoItem, third_voter_item};
use debal_rebalance::manager::ResolveError;
use serde_json::{Value, json};

impl DaemonApi {
    /// Approves or declines a proposal. Declining advice dismisses it.
    pub(crate) fn decide(&self, id: &str, approve: bool) -> Result<Value, ApiError> {
        // This function cannot wait for a group's roster. Only one dismissible item depends on the
        // roster, the advice to add a third voter, so that item is always assumed to exist.
        let groups = self.groups().without_rosters();
        let mut roster_items = vec![third_voter_item()];
        roster_items.extend(groups.iter().map(|group| third_voter_item().with_id_in(group)));

        let status = self.status_in(groups);
        let obstacle = status.obstacle();
        let item = status.todo.into_iter().chain(roster_items).find(|item| item.id == id);
        let mut answer = match &item {
            Some(item) if item.dismissible && !approve => {
                DataDir::new(&self.directory).dismiss(id, now_s()).map_err(ApiError::failed)?;
                let text = format!("Dismissed for {DISMISSED_DAYS} days: {}", item.title);
                events::report(&self.feed, "dismissed", text);
                json!({ "id": id, "kind": "advice", "what": item.title, "approved": false })
            }
            Some(TodoItem { remedy: Remedy::ApproveSwapRetry { warning, .. }, title, .. }) => {
                let approvals = self.manager.approvals();
                approvals
                    .update(|book| book.capacity.approve_retry(warning))
                    .map_err(ApiError::failed)?;
                approvals.wake();
                json!({ "id": id, "kind": "swap_retry", "what": title, "approved": true })
            }
            // Approving needs no password, so it must not be able to change a ring's list.
            Some(TodoItem { remedy: Remedy::ChangeRing { change, key, .. }, .. }) => {
                let verb = if approve { change.name() } else { RingAction::Decline.name() };
                let text = format!("that item is answered by `debal ring {verb} {key}`");
                return Err(ApiError::new("refused", text));
            }
            Some(item) if self.cycles.policy.decide_rebate(id, approve) => {
                json!({ "id": id, "kind": "rebates", "what": item.title, "approved": approve })
            }
            // A proposal that is approved already is no longer on the to-do list.
            None if self.manager.proposals().approved.iter().any(|approved| approved.id == id) => {
                return Err(ApiError::new("not_found", format!("{id} is not awaiting approval")));
            }
            _ => {
                let mut answer = decide_proposal(&self.manager, id, approve)?;
                // Tell the operator if something will delay the approved action.
                if let Some(obstacle) = obstacle.filter(|_| approve) {
                    answer["waits"] = json!(obstacle);
                }
                let verb = if approve { "Approved" } else { "Declined" };
                let what = answer["what"].as_str().unwrap_or(id);
                events::report(&self.feed, "decided", format!("{verb}: {what}"));
                answer
            }
        };
        answer["title"] = json!(item.map(|item| item.title));
        Ok(answer)
    }
}

/// Approves or declines a rebalance or a fee change.
fn decide_proposal(manager: &LiquidityService, id: &str, approve: bool) -> Result<Value, ApiError> {
    let now_s = now_s();
    if approve && let Some(missing) = missing_permission(manager, id, now_s) {
        return Err(ApiError::new("refused", missing));
    }

    if let Some(what) = manager.fees().decide(id, approve, now_s).map_err(ApiError::failed)? {
        return Ok(json!({ "id": id, "kind": "fee", "what": what, "approved": approve }));
    }

    let proposal =
        manager.approvals().resolve(id, approve, now_s).map_err(|error| match error {
            ResolveError::Gone(_) => ApiError::new("not_found", error.to_string()),
            ResolveError::Book(_) => ApiError::failed(error),
        })?;
    Ok(json!({
        "id": proposal.id,
        "what": proposal.what(),
        "price": proposal.price_with_loss(),
        "approved": approve,
    }))
}

/// The permission that approving `id` would need and the macaroon lacks.
fn missing_permission(manager: &LiquidityService, id: &str, now_s: u64) -> Option<String> {
    if manager.fees().listed(FeeChangeState::Waiting, now_s).iter().any(|change| change.id == id) {
        return manager.missing_permissions().fees;
    }
    let is_waiting =
        manager.approvals().book(|book| book.read().waiting().any(|proposal| proposal.id == id));
    manager.missing_permissions().payments.filter(|_| is_waiting)
}
