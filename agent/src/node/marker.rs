//! The marker on the node by which one agent keeps others from spending for that node.
//!
//! The liquidity manager and the group membership share one marker, which exists while either holds
//! it. It has a thread of its own, because it must respond to a starting agent within seconds, and
//! a route search can take longer.

use super::{NodeClient, vacate};
use crate::supervisor::{Supervisor, Task};
use debal_lightning::node::Occupied;
use std::path::Path;
use std::sync::{Arc, Weak};
use tokio::sync::{Mutex, oneshot, watch};

/// The maximum length of the agent's name, which goes into an invoice's memo of at most 1,024
/// bytes.
const MAX_NAME_CHARS: usize = 200;

/// Why the node was not marked.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MarkerError {
    #[error("another DEBAL agent ({0}) already uses this Lightning node")]
    Taken(String),
    #[error(transparent)]
    Node(#[from] debal_lightning::node::Error),
}

/// The marker of a [`NodeClient`] and its clones.
#[derive(Debug, Default)]
pub(super) struct Slot(Mutex<Latest>);

#[derive(Debug, Default)]
struct Latest {
    held: Weak<Held>,
    /// Closes when the marker's thread has ended.
    thread: Option<watch::Receiver<Option<String>>>,
}

#[derive(Debug)]
struct Held {
    /// Dropping this sender ends the marker's thread.
    release: oneshot::Sender<()>,
    /// The agent that has taken over.
    successor: watch::Receiver<Option<String>>,
}

/// A shared handle to the marker. The node is free again when the last handle is dropped.
#[derive(Debug)]
pub(crate) struct Marker(Arc<Held>);

impl Marker {
    /// The agent that has taken over. That can happen while this one is disconnected from the node.
    pub(crate) fn successor(&self) -> Option<String> {
        self.0.successor.borrow().clone()
    }

    /// Waits until another agent has taken over.
    pub(crate) async fn replaced(&self) {
        // While a handle exists, the thread has no other reason to end.
        let _ = self.0.successor.clone().wait_for(Option::is_some).await.is_ok();
    }

    /// Drops the handle. If it is the last one, waits until the node is free.
    pub(crate) async fn release(self) {
        if let Some(Held { release, mut successor }) = Arc::into_inner(self.0) {
            drop(release);
            while successor.changed().await.is_ok() {}
        }
    }
}

impl NodeClient {
    /// Marks the node as used by the agent of this data directory.
    pub(crate) async fn mark(
        &self,
        directory: &Path,
        supervisor: &Supervisor,
    ) -> Result<Marker, MarkerError> {
        let mut latest = self.marker.0.lock().await;
        let existing = latest.held.upgrade().map(Marker);
        if let Some(marker) = existing.filter(|marker| marker.successor().is_none()) {
            return Ok(marker);
        }

        // The previous marker's thread must have ended before the next one starts.
        if let Some(thread) = &mut latest.thread {
            while thread.changed().await.is_ok() {}
        }

        let node = self.signer()?;
        let name = agent_name(directory);
        let (answer, answered) = oneshot::channel();
        let (release, released) = oneshot::channel();
        let (replace, successor) = watch::channel(None);
        let hold_marker = async move || {
            let (outcome, replaced) = match node.occupy(&name).await {
                Ok(Occupied::Ours(replaced)) => (Ok(()), Some(replaced)),
                Ok(Occupied::Taken(other)) => (Err(MarkerError::Taken(other)), None),
                Err(error) => (Err(error.into()), None),
            };
            // The caller may have stopped waiting. `released` then completes at once, and frees the
            // node.
            let _ = answer.send(outcome);
            let Some(replaced) = replaced else { return };
            tokio::select! {
                other = replaced => drop(replace.send_replace(Some(other))),
                _ = released => vacate(&*node).await,
            }
        };

        supervisor.spawn_thread(Task::Marker, hold_marker).map_err(super::refused)?;
        latest.thread = Some(successor.clone());
        answered.await.map_err(super::refused)??;

        let held = Arc::new(Held { release, successor });
        latest.held = Arc::downgrade(&held);
        Ok(Marker(held))
    }
}

/// A name by which an operator can find this agent: its process id and data directory.
fn agent_name(directory: &Path) -> String {
    let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    let name = format!("process {} in {}", std::process::id(), directory.display());
    name.chars().take(MAX_NAME_CHARS).collect()
}
