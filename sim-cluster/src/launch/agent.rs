//! Typed calls from the launcher to one agent, over its control socket.
//!
//! An agent may be dead, stopped or cut off at any moment; every call returns within its limit.

use crate::control::{EventPage, Status};
use debal_web::{ControlClient, ControlError, ControlRequest};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

/// Limit of calls that only read.
pub(crate) const READ_LIMIT: Duration = Duration::from_secs(30);
/// Limit of an events call, which itself waits up to a second.
const EVENTS_LIMIT: Duration = Duration::from_secs(30);

/// One agent.
pub struct Agent {
    index: usize,
    node: String,
    client: ControlClient,
}

impl Agent {
    /// The agent of node `index` behind `socket`; nothing is connected yet.
    #[must_use]
    pub fn new(index: usize, node: String, socket: PathBuf) -> Self {
        Self { index, node, client: ControlClient::new(socket) }
    }

    /// Node number in the graph.
    #[must_use]
    pub const fn index(&self) -> usize {
        self.index
    }

    /// Identity in hex.
    #[must_use]
    pub fn node(&self) -> &str {
        &self.node
    }

    /// Its control socket.
    #[must_use]
    pub fn socket(&self) -> &std::path::Path {
        self.client.path()
    }

    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        request: ControlRequest,
        limit: Duration,
    ) -> Result<T, ControlError> {
        self.client.call(&request, limit).await
    }

    /// Asks for the agent's state.
    ///
    /// # Errors
    /// [`ControlError`].
    pub async fn status(&self) -> Result<Status, ControlError> {
        self.call(ControlRequest::Status, READ_LIMIT).await
    }

    /// Switches taking part in rebalancing on or off.
    ///
    /// # Errors
    /// [`ControlError`].
    pub(crate) async fn set_rebalancing(&self, enabled: bool) -> Result<(), ControlError> {
        self.call::<Value>(ControlRequest::SetRebalancing { enabled }, READ_LIMIT).await.map(drop)
    }

    /// Events after `cursor`; waits up to about a second for the first.
    ///
    /// # Errors
    /// [`ControlError`].
    pub(crate) async fn events(&self, cursor: u64) -> Result<EventPage, ControlError> {
        self.call(ControlRequest::Events { after: cursor }, EVENTS_LIMIT).await
    }

    /// Asks the agent to leave.
    ///
    /// # Errors
    /// [`ControlError`]; an agent may be gone before it answers.
    pub(crate) async fn stop(&self) -> Result<(), ControlError> {
        self.call::<Value>(ControlRequest::Stop, READ_LIMIT).await.map(drop)
    }
}
