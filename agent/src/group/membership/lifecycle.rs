//! Starts and stops a membership's session, and resumes it after a restart or an outage.
//!
//! While a session runs, the agent holds a *marker* that claims the Lightning node, so that no
//! other agent acts for the same node meanwhile.

use super::{Membership, State};
use crate::clock::Clock;
use crate::error::ApiError;
use crate::group::alerts::{Alerts, PROBLEM};
use crate::group::joining::RosterCheck;
use crate::group::node::{self, Keys, Node};
use crate::group::session::{Parts, Session, SessionHandle};
use crate::node::Marker;
use crate::store::GroupFiles;
use crate::supervisor::Task;
use crate::sync::lock;
use debal_lightning::node::MemberNode;
use debal_protocol::group::{Group, Invitation};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The pause between two checks of the session, and before a retry while the node is offline.
const RETRY_OFFLINE: Duration = Duration::from_secs(2);
/// The delay of a retry after any failure but an offline node.
const RETRY_FAILED: Duration = Duration::from_secs(30);
/// How long the agent waits for a connection to a member before it leaves an ended ring without
/// telling anyone.
const DEPARTURE_WAIT: Duration = Duration::from_secs(120);
/// The interval at which the node's alias is read. It changes only when the node restarts.
const ALIAS_INTERVAL: Duration = Duration::from_secs(600);

impl Membership {
    /// Keeps a session running for as long as the membership has a stored group state.
    pub(in crate::group) async fn resume(self: Arc<Self>) {
        let mut running_since = None;
        loop {
            let mut result = self.resume_once().await;
            if result.is_ok() {
                let waited = running_since.get_or_insert_with(Instant::now).elapsed();
                result = self.finish_ending(waited >= DEPARTURE_WAIT).await;
            }

            let pause = match result {
                Ok(()) => RETRY_OFFLINE,
                Err(ApiError { kind, message, .. }) => {
                    let text = format!("This node cannot participate in its group: {message}");
                    let is_new =
                        lock(&self.state).problem.replace(text.clone()) != Some(text.clone());
                    // An offline node is not reported here, because the liquidity manager does
                    // that.
                    let is_offline = kind == "unavailable";
                    if is_new && !is_offline {
                        self.report(PROBLEM, text);
                    }
                    if is_offline { RETRY_OFFLINE } else { RETRY_FAILED }
                }
            };
            sleep(pause).await;
        }
    }

    async fn resume_once(&self) -> Result<(), ApiError> {
        let _changing = self.changing.lock().await;
        if self.session().is_some() || !self.files.state.exists() {
            return Ok(());
        }

        let keys = Keys::open(&self.settings.directory)?;
        let with_path = |error: &dyn std::fmt::Display| {
            let path = self.files.state.path().display();
            ApiError::failed(format!(
                "{path}: {error}; restore it, or run `debal group leave` and join again"
            ))
        };
        let snapshot = self.files.state.load().map_err(|error| with_path(&error))?;
        let group = Group::restore(keys.crypto(), &snapshot).map_err(|error| with_path(&error))?;

        let node = Node::connect(&self.settings.node).await?;
        let member = group.profile().node;
        let key = node.info.key;
        if member != key {
            return Err(ApiError::failed(format!(
                "the membership belongs to node {member}, but the agent is connected to {key}"
            )));
        }
        self.start(node, keys, group, None, RosterCheck::Passed).await.map(drop)
    }

    /// Replaces the present session. An `invitation` makes the new one ask for admission.
    pub(super) async fn start(
        &self,
        node: Node,
        keys: Keys,
        group: Group,
        invitation: Option<Invitation>,
        roster_check: RosterCheck,
    ) -> Result<SessionHandle, ApiError> {
        self.stop().await;
        let marker = node::mark(&self.settings).await?;
        let node_addresses = match &node.peers {
            Some(peers) => peers.addresses_of(node.info.key).await.unwrap_or_default(),
            None => Vec::new(),
        };

        // Only the oldest group listens on the agent's port.
        let is_oldest = !self.link.role().borrow().has_older_group;
        let port = is_oldest.then(|| Arc::clone(&self.shared.port).try_lock_owned().ok()).flatten();

        let transport = &self.settings.transport;
        let own_node = Some(self.settings.node.clone());
        let client = node.client;
        let alias = node.info.alias.clone();
        let started = Session::start(Parts {
            group,
            keys,
            invitation,
            roster_check,
            peers: node.peers,
            alias: node.info.alias,
            node_addresses,
            transport: if port.is_some() { transport.clone() } else { transport.without_port() },
            file: self.files.state.clone(),
            alerts: Alerts::new(self.shared.feed.clone(), self.link.role(), own_node),
            link: Arc::clone(&self.link_end).lock_owned().await,
            clock: Clock::start(),
            supervisor: self.settings.supervisor.clone(),
        });
        let session = match started.await {
            Ok(session) => session,
            Err(error) => {
                release(marker).await;
                return Err(ApiError::failed(error));
            }
        };

        // This task ends the session if another agent takes over the node. Once the session has
        // ended for any reason, it releases the port and the marker.
        let watched = session.clone();
        let shared = Arc::clone(&self.shared);
        let files = self.files.clone();
        let marker_task = self.settings.supervisor.spawn(Task::GroupMarker, async move {
            let replaced = async {
                match &marker {
                    Some(marker) => marker.replaced().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = watched.ended() => {}
                () = replaced => watched.stop().await,
                () = follow_alias(&*client, &watched, alias) => {}
            }

            watched.ended().await;
            drop(port);
            store_removal(&watched, &files);
            shared.changed.notify_one();
            release(marker).await;
        });
        *lock(&self.state) =
            State { session: Some(session.clone()), marker_task: Some(marker_task), problem: None };
        Ok(session)
    }

    /// Ends the session, if there is one; the membership stays.
    pub(crate) async fn stop(&self) {
        let session = self.session();
        let marker_task = lock(&self.state).marker_task.take();
        if let Some(session) = session {
            session.stop().await;
        }
        if let Some(marker_task) = marker_task {
            // The task does not panic, and is never aborted.
            let _ = marker_task.await;
        }
    }
}

/// Passes each change of the node's alias on to the session. It never returns.
async fn follow_alias(node: &dyn MemberNode, session: &SessionHandle, mut alias: String) {
    loop {
        sleep(ALIAS_INTERVAL).await;
        if let Ok(info) = node.info().await
            && info.alias != alias
        {
            alias = info.alias;
            session.set_alias(alias.clone()).await;
        }
    }
}

/// Records that the voters have removed this node, so that the status can tell that from leaving.
fn store_removal(session: &SessionHandle, files: &GroupFiles) {
    if session.was_removed()
        && let Err(error) = files.removed.store(true)
    {
        tracing::debug!(%error, "cannot store that this node was removed");
    }
}

async fn release(marker: Option<Marker>) {
    if let Some(marker) = marker {
        marker.release().await;
    }
}
