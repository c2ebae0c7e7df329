//! Creates, joins and leaves a membership's group.
//!
//! Creating and joining check their preconditions twice: first so that a refusal does not wait for
//! the lock `changing`, and again under that lock.

use super::{Membership, group_error};
use crate::clock;
use crate::error::ApiError;
use crate::events::report;
use crate::group::alerts::NEWS;
use crate::group::joining::{JoinError, RosterCheck, await_admission};
use crate::group::node::{self, Keys, Node, NodeError};
use crate::group::session::Session;
use crate::sync::lock;
use debal_net::{NetCounters, NetHandle};
use debal_protocol::group::{Charter, Group, Invitation};
use serde_json::{Value, json};

/// The inviter checks the expiry. Our clock may be wrong, so we reject only a long-expired
/// invitation.
const EXPIRY_SLACK_MS: u64 = 3_600_000;

impl Membership {
    /// Checks the preconditions for creating or joining a group.
    pub(in crate::group) async fn check(&self) -> Result<Node, ApiError> {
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

    pub(in crate::group) async fn create(&self, name: &str, epoch_ms: u64) -> Result<(), ApiError> {
        self.check().await?;
        let _changing = self.changing.lock().await;
        let node = self.check().await?;
        let keys = self.keys()?;

        let charter = Charter::new(name, epoch_ms, clock::unix_ms(), keys.identity());
        let charter = charter.map_err(group_error)?;
        let profile = node.profile(&keys, &charter.id()).await?;
        let group = Group::found(keys.crypto(), charter, profile).map_err(group_error)?;
        self.start(node, keys, group, None, RosterCheck::Passed).await?;

        let saved = self.ensure_saved().await;
        match &saved {
            Ok(()) => self.report(NEWS, format!("Created {}", self.subject(name))),
            Err(_) => self.stop().await,
        }
        saved
    }

    pub(in crate::group) fn check_invitation(
        invitation: &Invitation,
        node: &Node,
    ) -> Result<(), ApiError> {
        if invitation.inviter_node == node.info.key {
            return Err(ApiError::invalid("this invitation was issued by this node"));
        }
        if invitation.expires_ms.saturating_add(EXPIRY_SLACK_MS) < clock::unix_ms() {
            return Err(ApiError::new("refused", "the invitation has expired; ask for a new one"));
        }
        Ok(())
    }

    pub(in crate::group) async fn join(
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
        Ok(self.ensure_saved().await?)
    }

    /// Fails if the session cannot save its state. Every `call` saves the state, so an empty one is
    /// enough to find out.
    async fn ensure_saved(&self) -> Result<(), ApiError> {
        self.call(|_| Ok(())).await
    }

    /// Ends a session that has not been admitted, and waits for the outcome of the attempt.
    pub(in crate::group) async fn cancel_join(&self) {
        if !self.files.state.exists() {
            self.stop().await;
        }
        drop(self.changing.lock().await);
    }

    /// Leaves the group. The result has the number of members that have acknowledged the departure,
    /// and the rebates that stay open.
    pub(crate) async fn leave(&self) -> Result<Value, ApiError> {
        if !self.files.state.exists() {
            return Err(self.no_session());
        }
        let is_listed = self.ring().is_some();
        if is_listed {
            // With this marker, the list does not make the node join again by itself.
            self.files.store_list_followed(true).map_err(ApiError::failed)?;
        }

        // The text is built first, because the group's label is gone after the departure.
        let news = self.link.role().borrow().labelled("This node has left its group".to_owned());
        let acknowledged = self.depart().await?;
        report(&self.shared.feed, NEWS, news);
        let cycles = self.link.cycles_status();
        Ok(json!({ "members_told": acknowledged, "listed": is_listed, "cycles": cycles }))
    }

    /// Leaves the group of a ring that was ended while the agent was stopped. Until `has_waited` is
    /// set, it does so only if a member is connected and can be told.
    pub(super) async fn finish_ending(&self, has_waited: bool) -> Result<(), ApiError> {
        if !self.files.ending.is_set() {
            return Ok(());
        }

        if self.ring().is_none() && self.files.state.exists() {
            let view = self.link.view();
            let is_connected =
                view.borrow().iter().flat_map(|view| &view.members).any(|it| it.connected);
            if !is_connected && !has_waited {
                return Ok(());
            }
            self.leave().await?;
            self.files.store_list_followed(false).map_err(ApiError::failed)?;
        }
        self.files.ending.store(false).map_err(ApiError::failed)
    }

    /// Ends the membership. Returns how many members have acknowledged that.
    pub(in crate::group) async fn depart(&self) -> Result<u64, ApiError> {
        let _changing = self.changing.lock().await;
        let mut acknowledged = 0;
        if let Some(session) = self.session() {
            // Debts that cannot be settled now stay in the books.
            self.link.settle().await;
            let departure = session.call(Departure::send).await;
            self.stop().await;
            acknowledged = departure.map_or(0, |departure| departure.acknowledgements());
        }
        self.files.removed.store(false).map_err(ApiError::failed)?;
        self.files.state.remove().map_err(ApiError::failed)?;
        self.shared.changed.notify_one();
        Ok(acknowledged)
    }

    /// The group's name in a message. A ring goes by the operator's name for it, and any other
    /// group by its founder's.
    fn subject(&self, founders_name: &str) -> String {
        match self.ring() {
            Some(ring) => format!("ring {ring}"),
            None => format!("group {}", debal_text::visible(founders_name)),
        }
    }

    /// Opens or creates the agent's identity, under a lock, because two rings may enter their first
    /// groups at once.
    fn keys(&self) -> Result<Keys, NodeError> {
        let _creating = lock(&self.shared.identity);
        Keys::open_or_create(&self.settings.directory)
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

    /// Estimates how many members have acknowledged the notice, once the session has ended. Every
    /// failed send counts as a lost notice.
    fn acknowledgements(&self) -> u64 {
        let after = self.net.counters();
        let failures = after.send_failures.saturating_sub(self.before.send_failures);
        let delivered = after.direct_out.saturating_sub(self.before.direct_out);
        self.recipients.saturating_sub(failures).min(delivered)
    }
}
