//! This agent's place in one group: its files, its link and its session.
//!
//! `entry` creates, joins and leaves the group, and `lifecycle` starts and stops the session.

mod entry;
mod lifecycle;

use super::link::{GroupLink, GroupLinks, LinkEnd};
use super::list_status::missing_list;
use super::node::NodeError;
use super::session::{Session, SessionHandle};
use super::settings::Settings;
use super::status::read_group;
use crate::config::RingName;
use crate::error::ApiError;
use crate::events::Feed;
use crate::store::GroupFiles;
use crate::sync::lock;
use debal_liquidity::status::{GroupState, GroupStatus};
use debal_protocol::group::{Group, GroupError};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

#[derive(Default)]
struct State {
    session: Option<SessionHandle>,
    /// The task that holds the marker by which this agent claims the node. It ends after the
    /// session, once the node is free for another agent.
    marker_task: Option<JoinHandle<()>>,
    /// The reason why a member has no session.
    problem: Option<String>,
}

/// The resources that all memberships of the node share.
pub(super) struct Shared {
    pub(super) feed: Feed,
    /// Held by the one session that listens on the agent's port.
    pub(super) port: Arc<tokio::sync::Mutex<()>>,
    /// The lock that is held while the identity may be created.
    pub(super) identity: Mutex<()>,
    /// Signals that a group may have been entered or left.
    pub(super) changed: Notify,
}

/// Keeps a membership from being put to another use while it enters a group.
pub(super) struct Reservation(Arc<Membership>);

impl std::ops::Deref for Reservation {
    type Target = Arc<Membership>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.0.reservations.fetch_sub(1, Ordering::SeqCst);
        self.0.shared.changed.notify_one();
    }
}

/// This agent's place in one group. It exists before the node enters the group, and after it
/// leaves.
pub(crate) struct Membership {
    pub(super) settings: Settings,
    pub(super) link: GroupLink,
    pub(super) link_end: Arc<tokio::sync::Mutex<LinkEnd>>,
    shared: Arc<Shared>,
    pub(super) files: GroupFiles,
    reservations: AtomicUsize,
    state: Mutex<State>,
    /// Held while a session is being started or ended.
    changing: tokio::sync::Mutex<()>,
}

impl From<NodeError> for ApiError {
    fn from(error: NodeError) -> Self {
        let kind = match &error {
            NodeError::Permissions { .. } | NodeError::Taken(_) => "refused",
            NodeError::Node(error) if error.is_transient() => "unavailable",
            _ => "failed",
        };
        Self::new(kind, error.to_string())
    }
}

pub(super) fn group_error(error: GroupError) -> ApiError {
    let is_input = matches!(error, GroupError::Name | GroupError::EpochLength);
    ApiError::new(if is_input { "invalid" } else { "refused" }, error.to_string())
}

impl Membership {
    pub(super) fn new(
        settings: Settings,
        shared: Arc<Shared>,
        files: GroupFiles,
        links: &GroupLinks,
    ) -> Arc<Self> {
        let (link, end) = links.add(None);
        Arc::new(Self {
            settings,
            link,
            link_end: Arc::new(end.into()),
            shared,
            files,
            reservations: AtomicUsize::new(0),
            state: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
        })
    }

    pub(crate) const fn link(&self) -> &GroupLink {
        &self.link
    }

    /// The list that the membership follows now.
    pub(crate) fn ring(&self) -> Option<RingName> {
        self.link.ring()
    }

    /// The membership's label, which is unique on the node.
    pub(crate) fn label(&self) -> String {
        self.link.role().borrow().label.clone()
    }

    pub(super) fn report(&self, kind: &'static str, text: String) {
        self.link.report(&self.shared.feed, kind, text);
    }

    pub(super) fn reserve(self: &Arc<Self>) -> Reservation {
        self.reservations.fetch_add(1, Ordering::SeqCst);
        Reservation(Arc::clone(self))
    }

    /// Whether the membership is in a group, or is reserved for entering one.
    pub(super) fn is_occupied(&self) -> bool {
        self.reservations.load(Ordering::SeqCst) > 0 || self.has_membership()
    }

    pub(super) fn stored_group(&self) -> Option<Group> {
        read_group(&self.settings.directory, &self.files.state)
    }

    fn session(&self) -> Option<SessionHandle> {
        lock(&self.state).session.clone().filter(|session| !session.has_ended())
    }

    /// Whether the node is a member, or is joining.
    pub(super) fn has_membership(&self) -> bool {
        self.files.state.exists() || self.session().is_some()
    }

    /// Runs `call` in the session, and fails if its result could not be saved.
    pub(super) async fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Session) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let session = self.session().ok_or_else(|| self.no_session())?;
        let result = session.call(call).await.ok_or_else(|| self.no_session())??;
        match session.call(|session| session.save_error.clone()).await.flatten() {
            Some(error) => Err(ApiError::failed(error)),
            None => Ok(result),
        }
    }

    fn no_session(&self) -> ApiError {
        if self.files.state.exists() {
            return ApiError::new("unavailable", self.problem());
        }
        let text = "this agent is not in a group; see `debal ring join`, `debal group \
                    create` and `debal group join`";
        ApiError::new("unsupported", text)
    }

    fn problem(&self) -> String {
        lock(&self.state)
            .problem
            .clone()
            .unwrap_or_else(|| "Connecting to the Lightning node".to_owned())
    }

    /// The group's status; `None` outside a group, unless a list is to form one.
    pub(crate) async fn status(&self) -> Option<GroupStatus> {
        let running = match self.session() {
            Some(session) => session.call(|session| session.status()).await,
            None => None,
        };
        let list_problems = self.link.progress().problems;
        let mut status = match running {
            Some(status) => status,
            None if !self.files.state.exists() && self.ring().is_none() => return None,
            None if !self.files.state.exists() => {
                GroupStatus { state: GroupState::Waiting, ..GroupStatus::default() }
            }
            None => GroupStatus {
                state: GroupState::Waiting,
                problems: vec![self.problem()],
                ..GroupStatus::default()
            },
        };

        status.problems.extend(list_problems);
        status.problems.extend(self.other_epoch(status.epoch_ms));
        status.problems.extend(missing_list(&self.link.role().borrow()));
        status.ring = self.ring().map(|ring| ring.to_string());
        status.label = self.label();
        status.cycles = self.link.cycles_status();
        status.verdict = self.link.verdict();
        status.changes = self.link.ring_changes();
        status.was_removed = self.link.role().borrow().was_removed;
        Some(status)
    }

    /// A note if the group's epoch is not the one that the operator has set.
    fn other_epoch(&self, epoch_ms: u64) -> Option<String> {
        let config = self.settings.limits.borrow();
        // An epoch of 0 means that no group is running.
        (config.has_epoch && ![0, config.epoch_ms].contains(&epoch_ms)).then(|| {
            format!(
                "This group has an epoch of {} s, which its founder chose. group.epoch_s applies \
                 only to a group that this node founds",
                epoch_ms / 1_000
            )
        })
    }
}
