//! One agent as the launcher talks to it: typed calls over a control connection that is made when
//! needed and made again after a restart.
//!
//! An agent may be dead, stopped or cut off at any moment; every call returns within its limit.

use crate::control::{Client, ControlError, EventPage, Status};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// Limit of calls that only read.
pub(crate) const READ_LIMIT: Duration = Duration::from_secs(30);
/// Limit of an events call, which itself waits up to a second.
const EVENTS_LIMIT: Duration = Duration::from_secs(30);

/// One agent.
pub struct Agent {
    index: usize,
    node: String,
    socket: PathBuf,
    client: Mutex<Option<Arc<Client>>>,
}

impl Agent {
    /// The agent of node `index` behind `socket`; nothing is connected yet.
    #[must_use]
    pub fn new(index: usize, node: String, socket: PathBuf) -> Self {
        Self { index, node, socket, client: Mutex::new(None) }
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
        &self.socket
    }

    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        op: &str,
        parameters: impl Serialize,
        limit: Duration,
    ) -> Result<T, ControlError> {
        let client = {
            let mut slot = self.client.lock().await;
            match slot.as_ref() {
                Some(client) => Arc::clone(client),
                None => {
                    let client = Arc::new(Client::connect(&self.socket).await?);
                    *slot = Some(Arc::clone(&client));
                    client
                }
            }
        };
        let answer = client.call(op, parameters, limit).await;
        if matches!(answer, Err(ControlError::Closed(_))) {
            let mut slot = self.client.lock().await;
            if slot.as_ref().is_some_and(|current| Arc::ptr_eq(current, &client)) {
                *slot = None;
            }
        }
        answer
    }

    /// Asks for the agent's state.
    ///
    /// # Errors
    /// [`ControlError`].
    pub async fn status(&self) -> Result<Status, ControlError> {
        self.call("status", Value::Null, READ_LIMIT).await
    }

    /// Switches taking part in rebalancing on or off.
    ///
    /// # Errors
    /// [`ControlError`].
    pub(crate) async fn set_rebalancing(&self, enabled: bool) -> Result<(), ControlError> {
        let fields = json!({ "enabled": enabled });
        self.call::<Value>("set_rebalancing", fields, READ_LIMIT).await.map(drop)
    }

    /// Events after `cursor`; waits up to about a second for the first.
    ///
    /// # Errors
    /// [`ControlError`].
    pub(crate) async fn events(&self, cursor: u64) -> Result<EventPage, ControlError> {
        self.call("events", json!({ "after": cursor }), EVENTS_LIMIT).await
    }

    /// Asks the agent to leave.
    ///
    /// # Errors
    /// [`ControlError`]; an agent may be gone before it answers.
    pub(crate) async fn stop(&self) -> Result<(), ControlError> {
        self.call::<Value>("stop", Value::Null, READ_LIMIT).await.map(drop)
    }
}
