//! Creates or joins one group, resumes its session after a restart, and leaves it.

use super::alerts::{Alerts, NEWS, PROBLEM};
use super::joining::{JoinError, RosterCheck, await_admission};
use super::link::{GroupLink, GroupLinks, LinkEnd};
use super::list_status::missing_list;
use super::node::{self, Keys, Node, NodeError};
use super::session::{Parts, Session, SessionHandle};
use super::settings::Settings;
use super::status::read_group;
use crate::clock::{self, Clock};
use crate::config::RingName;
use crate::error::ApiError;
use crate::events::{Feed, report};
use crate::node::Marker;
use crate::store::GroupFiles;
use crate::supervisor::Task;
use crate::sync::lock;
use debal_lightning::node::MemberNode;
use debal_liquidity::status::{GroupState, GroupStatus};
use debal_net::{NetCounters, NetHandle};
use debal_protocol::group::{Charter, Group, GroupError, Invitation};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// The delay of a retry while the node is offline.
const RETRY_OFFLINE: Duration = Duration::from_secs(2);
/// The delay of a retry after any failure but an offline node.
const RETRY_FAILED: Duration = Duration::from_secs(30);
/// The interval at which the node's alias is read. It changes only when the node restarts.
const ALIAS_INTERVAL: Duration = Duration::from_secs(600);
/// The inviter checks the expiry. Our clock may be wrong, so we reject only a long-expired
/// invitation.
const EXPIRY_SLACK_MS: u64 = 3_600_000;

#[derive(Default)]
struct State {
    session: Option<SessionHandle>,
    /// A task that ends after the session, once the node is free for another agent.
    marker_task: Option<JoinHandle<()>>,
    /// The reason why a member has no session.
    problem: Option<String>,
}

/// The resources of all memberships of the node.
pub(super) struct Shared {
    pub(super) feed: Feed,
    /// The lock of the session that listens on the agent's port.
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

/// This agent's place in a group, or outside one.
pub(crate) struct Membership {
    pub(super) settings: Settings,
    pub(super) link: GroupLink,
    pub(super) link_end: Arc<tokio::sync::Mutex<LinkEnd>>,
    shared: Arc<Shared>,
    pub(super) files: GroupFiles,
    /// The number of [`Reservation`]s.
    reservations: AtomicUsize,
    state: Mutex<State>,
    /// The lock that is held while a session is being started or ended.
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

    /// The group's name in a message. A ring goes by the operator's name for it, and any other
    /// group by its founder's.
    fn subject(&self, founders_name: &str) -> String {
        match self.ring() {
            Some(ring) => format!("ring {ring}"),
            None => format!("group {}", debal_text::visible(founders_name)),
        }
    }

    pub(super) fn report(&self, kind: &'static str, text: String) {
        self.link.report(&self.shared.feed, kind, text);
    }

    pub(super) fn reserve(self: &Arc<Self>) -> Reservation {
        self.reservations.fetch_add(1, Ordering::SeqCst);
        Reservation(Arc::clone(self))
    }

    /// Whether the membership has a group, or is entering one.
    pub(super) fn is_occupied(&self) -> bool {
        self.reservations.load(Ordering::SeqCst) > 0 || self.has_membership()
    }

    pub(super) fn stored_group(&self) -> Option<Group> {
        read_group(&self.settings.directory, &self.files.state)
    }

    /// Opens or creates the agent's identity, under a lock, because two rings may enter their first
    /// groups at once.
    fn keys(&self) -> Result<Keys, NodeError> {
        let _creating = lock(&self.shared.identity);
        Keys::open_or_create(&self.settings.directory)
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
        let text = "this agent is not in a group; see `debal ring keep`, `debal group \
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
        Some(status)
    }

    /// A note if the group's epoch is not the one that the operator has set.
    fn other_epoch(&self, epoch_ms: u64) -> Option<String> {
        let config = self.settings.limits.borrow();
        (config.has_epoch && ![0, config.epoch_ms].contains(&epoch_ms)).then(|| {
            format!(
                "This group has an epoch of {} s, which its founder chose. group.epoch_s applies \
                 only to a group that this node founds",
                epoch_ms / 1_000
            )
        })
    }

    /// Keeps a session running whenever the state of a member is stored.
    pub(super) async fn resume(self: Arc<Self>) {
        loop {
            let pause = match self.resume_once().await {
                Ok(()) => RETRY_OFFLINE,
                Err(ApiError { kind, message }) => {
                    let text = format!("This node cannot participate in its group: {message}");
                    let is_new =
                        lock(&self.state).problem.replace(text.clone()) != Some(text.clone());
                    // The liquidity manager reports a node that is offline.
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

    async fn start(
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

        let watched = session.clone();
        let shared = Arc::clone(&self.shared);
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

    /// Ends a session that has not been admitted, and waits for the outcome of the attempt.
    pub(super) async fn cancel_join(&self) {
        if !self.files.state.exists() {
            self.stop().await;
        }
        drop(self.changing.lock().await);
    }

    /// Checks the preconditions for creating or joining a group.
    pub(super) async fn check(&self) -> Result<Node, ApiError> {
        if self.has_membership() {
            let name = self.link.view().borrow().as_ref().map(|view| format!(" ({})", view.name));
            let text = format!(
                "this node is already in a group{}. It can be in only one, apart from its rings; \
                 run {} first",
                name.unwrap_or_default(),
                self.link.role().borrow().command("leave")
            );
            return Err(ApiError::new("refused", text));
        }
        node::check_permissions(&self.settings)?;
        Ok(Node::connect(&self.settings.node).await?)
    }

    pub(super) async fn create(&self, name: &str, epoch_ms: u64) -> Result<(), ApiError> {
        self.check().await?;
        let _changing = self.changing.lock().await;
        let node = self.check().await?;
        let keys = self.keys()?;

        let charter = Charter::new(name, epoch_ms, clock::unix_ms(), keys.identity());
        let charter = charter.map_err(group_error)?;
        let profile = node.profile(&keys, &charter.id()).await?;
        let group = Group::found(keys.crypto(), charter, profile).map_err(group_error)?;
        self.start(node, keys, group, None, RosterCheck::Passed).await?;

        let saved = self.call(|_| Ok(())).await;
        match &saved {
            Ok(()) => self.report(NEWS, format!("Created {}", self.subject(name))),
            Err(_) => self.stop().await,
        }
        saved
    }

    pub(super) fn check_invitation(invitation: &Invitation, node: &Node) -> Result<(), ApiError> {
        if invitation.inviter_node == node.info.key {
            return Err(ApiError::invalid("this invitation was issued by this node"));
        }
        if invitation.expires_ms.saturating_add(EXPIRY_SLACK_MS) < clock::unix_ms() {
            return Err(ApiError::new("refused", "the invitation has expired; ask for a new one"));
        }
        Ok(())
    }

    pub(super) async fn join(
        &self,
        invitation: Invitation,
        check: RosterCheck,
    ) -> Result<(), JoinError> {
        self.check().await?;
        let _changing = self.changing.lock().await;
        let node = self.check().await?;
        let keys = self.keys()?;
        Self::check_invitation(&invitation, &node)?;
        let profile = node.profile(&keys, &invitation.charter.id()).await?;
        let group = Group::join(keys.crypto(), &invitation, profile).map_err(group_error)?;
        let session =
            self.start(node.clone(), keys.clone(), group, Some(invitation.clone()), check).await?;
        if let Err(error) = await_admission(&session, &invitation, &node, &keys).await {
            self.stop().await;
            return Err(error);
        }
        let name = debal_text::visible(&invitation.charter.name);
        self.report(NEWS, format!("Joined {}", self.subject(&name)));
        Ok(self.call(|_| Ok(())).await?)
    }

    /// Leaves the group. The result has the number of members that have acknowledged that, and the
    /// rebates that stay open.
    pub(crate) async fn leave(&self) -> Result<Value, ApiError> {
        if !self.files.state.exists() {
            return Err(self.no_session());
        }
        let is_listed = self.ring().is_some();
        if is_listed {
            self.files.store_list_followed(true).map_err(ApiError::failed)?;
        }

        // The text is made first, because the label ends with the membership.
        let news = self.link.role().borrow().labelled("This node has left its group".to_owned());
        let acknowledged = self.depart().await?;
        report(&self.shared.feed, NEWS, news);
        Ok(
            json!({ "members_told": acknowledged, "listed": is_listed, "cycles": self.link.cycles_status() }),
        )
    }

    /// Ends the membership. Returns how many members have acknowledged that.
    pub(super) async fn depart(&self) -> Result<u64, ApiError> {
        let _changing = self.changing.lock().await;
        let mut acknowledged = 0;
        if let Some(session) = self.session() {
            // Debts that cannot be settled now stay in the books.
            self.link.settle().await;
            let departure = session.call(Departure::send).await;
            self.stop().await;
            acknowledged = departure.map_or(0, |departure| departure.acknowledgements());
        }
        self.files.state.remove().map_err(ApiError::failed)?;
        self.shared.changed.notify_one();
        Ok(acknowledged)
    }
}

/// The notice that this node has left, on its way to the connected members.
struct Departure {
    net: NetHandle,
    before: NetCounters,
    recipients: u64,
}

impl Departure {
    fn send(session: &mut Session) -> Self {
        let before = session.net.counters();
        session.group.leave(session.clock.now());
        let members = session.group.members().into_iter();
        let connected = members.filter(|member| session.connected.contains_key(&member.identity));
        Self { net: session.net.clone(), before, recipients: connected.count() as u64 }
    }

    /// The number of members that have acknowledged the notice, once the session has ended. Any
    /// failed send may have been a notice.
    fn acknowledgements(&self) -> u64 {
        let after = self.net.counters();
        let failures = after.send_failures.saturating_sub(self.before.send_failures);
        let delivered = after.direct_out.saturating_sub(self.before.direct_out);
        self.recipients.saturating_sub(failures).min(delivered)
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

async fn release(marker: Option<Marker>) {
    if let Some(marker) = marker {
        marker.release().await;
    }
}
