//! The control requests that concern one of an agent's groups.

use super::control::GroupStatus;
use super::failed;
use crate::error::ClusterError;
use crate::launch::{Agent, REQUEST_TIMEOUT};
use debal_web::ControlRequest;
use serde::de::{DeserializeOwned, IgnoredAny};
use std::sync::Arc;
use std::time::Duration;

/// The timeout for leaving a group. It is long, because the agent first settles its rebates.
const LEAVE_LIMIT: Duration = Duration::from_secs(300);

type Result<T> = std::result::Result<T, ClusterError>;

#[derive(Clone)]
pub(crate) struct Membership {
    pub(crate) agent: Arc<Agent>,
    /// The name of the ring in the agent's configuration. It is `None` for an invited group, which
    /// is then the agent's only group.
    pub(super) ring: Option<String>,
}

impl Membership {
    pub(crate) fn invited(agents: &[Arc<Agent>]) -> Vec<Self> {
        agents.iter().map(|agent| Self { agent: Arc::clone(agent), ring: None }).collect()
    }

    async fn call<T: DeserializeOwned>(
        &self,
        request: ControlRequest,
        limit: Duration,
    ) -> Result<T> {
        self.agent.call(request, limit).await.map_err(failed(&self.agent))
    }

    async fn command(&self, request: ControlRequest) -> Result<()> {
        self.call::<IgnoredAny>(request, REQUEST_TIMEOUT).await.map(drop)
    }

    pub(super) async fn create(&self, epoch_ms: u64) -> Result<()> {
        let request = ControlRequest::GroupCreate {
            group: self.ring.clone(),
            name: "cluster".to_owned(),
            epoch_ms: Some(epoch_ms),
        };
        self.command(request).await
    }

    pub(super) async fn promote(&self, member: &str) -> Result<()> {
        let member = member.to_owned();
        self.command(ControlRequest::GroupPromote { group: self.ring.clone(), member }).await
    }

    pub(crate) async fn trust_members(&self) -> Result<()> {
        let request =
            ControlRequest::GroupTrust { group: self.ring.clone(), member: None, revoke: false };
        self.command(request).await
    }

    pub(crate) async fn leave(&self) -> Result<()> {
        let request = ControlRequest::GroupLeave { group: self.ring.clone() };
        self.call::<IgnoredAny>(request, LEAVE_LIMIT).await.map(drop)
    }

    /// Makes an agent that has left a ring follow its list of members again, and so rejoin the
    /// ring.
    pub(crate) async fn rejoin(&self) -> Result<()> {
        self.command(ControlRequest::GroupRejoin { group: self.ring.clone() }).await
    }

    pub(crate) async fn status(&self) -> Result<GroupStatus> {
        self.call(ControlRequest::GroupStatus { group: self.ring.clone() }, REQUEST_TIMEOUT).await
    }
}
