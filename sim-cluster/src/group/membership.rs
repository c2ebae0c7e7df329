//! The control requests that concern one of an agent's groups.

use super::control::GroupStatus;
use super::failed;
use crate::error::ClusterError;
use crate::launch::{Agent, READ_LIMIT};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// Leaving settles the rebates first.
const LEAVE_LIMIT: Duration = Duration::from_secs(300);

type Result<T> = std::result::Result<T, ClusterError>;

#[derive(Clone)]
pub(crate) struct Membership {
    pub(crate) agent: Arc<Agent>,
    /// The agent's name for the group's list; `None` in an invited group, which is its only one.
    pub(super) ring: Option<String>,
}

impl Membership {
    pub(crate) fn invited(agents: &[Arc<Agent>]) -> Vec<Self> {
        agents.iter().map(|agent| Self { agent: Arc::clone(agent), ring: None }).collect()
    }

    async fn call<T: DeserializeOwned>(
        &self,
        op: &str,
        mut request: Value,
        limit: Duration,
    ) -> Result<T> {
        if let Some(ring) = &self.ring {
            request["group"] = json!(ring);
        }
        self.agent.call(op, request, limit).await.map_err(failed(&self.agent))
    }

    async fn command(&self, op: &str, request: Value) -> Result<()> {
        self.call::<IgnoredAny>(op, request, READ_LIMIT).await.map(drop)
    }

    pub(super) async fn create(&self, epoch_ms: u64) -> Result<()> {
        self.command("group_create", json!({ "name": "cluster", "epoch_ms": epoch_ms })).await
    }

    pub(super) async fn promote(&self, member: &str) -> Result<()> {
        self.command("group_promote", json!({ "member": member })).await
    }

    pub(crate) async fn trust_members(&self) -> Result<()> {
        self.command("group_trust", json!({})).await
    }

    pub(crate) async fn leave(&self) -> Result<()> {
        self.call::<IgnoredAny>("group_leave", json!({}), LEAVE_LIMIT).await.map(drop)
    }

    /// Lets the list apply again after a departure.
    pub(crate) async fn rejoin(&self) -> Result<()> {
        self.command("group_rejoin", json!({})).await
    }

    pub(crate) async fn status(&self) -> Result<GroupStatus> {
        self.call("group_status", json!({}), READ_LIMIT).await
    }
}
