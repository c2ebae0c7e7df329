//! The launcher's client for one agent's control socket.
//!
//! An agent may be killed or paused at any moment, so every call has a timeout.

use crate::control::EventPage;
use debal_web::{ControlClient, ControlError, ControlRequest};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A handle to one agent. It stays valid when the agent restarts.
pub struct Agent {
    index: usize,
    node: String,
    client: ControlClient,
}

impl Agent {
    /// Creates the handle of node `index`, without connecting to `socket`.
    #[must_use]
    pub fn new(index: usize, node: String, socket: PathBuf) -> Self {
        Self { index, node, client: ControlClient::new(socket) }
    }

    /// The node's number in the graph.
    pub const fn index(&self) -> usize {
        self.index
    }

    /// The agent's identity, in hex.
    pub fn node(&self) -> &str {
        &self.node
    }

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

    /// Resumes or pauses rebalancing.
    pub(crate) async fn set_rebalancing(&self, enabled: bool) -> Result<(), ControlError> {
        self.call::<Value>(ControlRequest::SetRebalancing { enabled }, REQUEST_TIMEOUT)
            .await
            .map(drop)
    }

    /// The events after `cursor`. The agent waits up to about a second for the first.
    pub(crate) async fn events(&self, cursor: u64) -> Result<EventPage, ControlError> {
        self.call(ControlRequest::Events { after: cursor }, REQUEST_TIMEOUT).await
    }

    /// Asks the agent to shut down. It may exit before it responds.
    pub(crate) async fn stop(&self) -> Result<(), ControlError> {
        self.call::<Value>(ControlRequest::Stop, REQUEST_TIMEOUT).await.map(drop)
    }
}
