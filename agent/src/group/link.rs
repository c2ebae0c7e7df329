//! The interface between each membership and the rest of the agent.
//!
//! A [`GroupLink`] shows the group's members and leader, and carries messages in both directions.
//! The session holds its other side, the [`LinkEnd`]. [`GroupLinks`] lists the links of all
//! memberships.

use super::direct::DirectLink;
use crate::config::{ListedNode, RingName};
use crate::events::{Feed, report};
use crate::sync::lock;
use debal_crypto::Digest;
use debal_liquidity::status::{CycleStatus, RingChanges, RingVerdict};
pub(crate) use debal_net::Topic;
use debal_types::NodeKey;
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Instant;
use tokio::sync::{mpsc, watch};

/// The capacity of the queue in each direction. Further messages are dropped, as on a network.
const QUEUE: usize = 2_048;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupView {
    pub(crate) id: Digest,
    pub(crate) name: String,
    /// The epoch by the group's clock, which goes back if this machine's clock turns out to be
    /// ahead.
    pub(crate) epoch: u64,
    pub(crate) epoch_ms: u64,
    pub(crate) epoch_ends: Instant,
    pub(crate) me: NodeKey,
    /// The certified leader of this epoch, or its stand-in once it has left (G43).
    pub(crate) leader: Option<NodeKey>,
    /// All members that take part in cycles, including this node.
    pub(crate) members: Vec<MemberView>,
    /// The time at which this agent replaced an earlier identity of its node, if it did.
    pub(crate) replaced_at_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberView {
    pub(crate) key: NodeKey,
    pub(crate) alias: String,
    /// Whether the member has taken part in this epoch's election, or still has the time for that.
    pub(crate) online: bool,
    /// Since when the member has been unreachable, if it has failed to answer a roll call, by which
    /// any member can check who is online (G39).
    pub(crate) silent_since: Option<Instant>,
    /// Whether this agent has a connection to it.
    pub(crate) connected: bool,
    /// Whether its release is too old for cycles.
    pub(crate) is_older: bool,
    /// The id of the member's profile, and of the one that it has replaced without leaving.
    pub(crate) profile: Digest,
    pub(crate) replaced_profile: Option<Digest>,
}

impl MemberView {
    /// Whether the status shows the member as online. Cycles use only `online` and ignore
    /// `silent_since`, because any member can make another look silent with a roll call.
    pub(crate) const fn responds(&self) -> bool {
        self.online && self.silent_since.is_none()
    }
}

/// A payload that a current member signed: a batch of messages, or an
/// [`Extension`](debal_protocol::cycles::Extension) that this agent may not know. It may arrive
/// twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Inbound {
    pub(crate) from: NodeKey,
    pub(crate) payload: Vec<u8>,
}

pub(super) enum Outbound {
    Publish(Topic, Vec<u8>),
    Send(NodeKey, Vec<u8>),
}

type Verdict = Box<dyn Fn(&GroupLink) -> Option<RingVerdict> + Send + Sync>;
type CyclesStatus = Box<dyn Fn(GroupSlot) -> Option<CycleStatus> + Send + Sync>;
type Settlement = Box<dyn Fn(GroupSlot) -> BoxFuture<'static, ()> + Send + Sync>;

/// Identifies a link for the life of the process. The group behind it can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GroupSlot(u64);

/// A membership's ring, label and relation to the node's other memberships. It changes with the
/// configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Role {
    pub(super) ring: Option<RingName>,
    /// The ring's list, or empty.
    pub(super) listed: Arc<[ListedNode]>,
    /// The keys of the ring's list, or of the last one if it has vanished.
    pub(super) last_keys: BTreeSet<NodeKey>,
    /// The name by which the operator selects the membership.
    pub(super) label: String,
    /// The name in messages: the label, or for an invited group the name that its founder gave it.
    pub(super) name: String,
    pub(super) is_one_of_several: bool,
    /// Whether an earlier membership is in a group.
    pub(super) has_older_group: bool,
    /// Whether the peers that are on no list belong to another membership, which then gets their
    /// bids.
    pub(super) yields_unlisted: bool,
    /// Whether the node has left the ring's group, or was removed.
    pub(super) is_withdrawn: bool,
    /// Whether the node is withdrawn because it was removed.
    pub(super) was_removed: bool,
}

impl Role {
    /// Whether the wait for the ring's group starts again (G33).
    pub(super) fn restarts_formation(&self, earlier: &Self) -> bool {
        self.listed != earlier.listed || (earlier.is_withdrawn && !self.is_withdrawn)
    }

    /// The text of an event, which names the group if there are several.
    pub(super) fn labelled(&self, text: String) -> String {
        if self.is_one_of_several { format!("Group {}: {text}", self.name) } else { text }
    }

    /// The command `debal group WORDS` for this group on this host, quoted.
    pub(super) fn command(&self, words: &str) -> String {
        format!("`{}`", self.bare_command(words))
    }

    pub(super) fn bare_command(&self, words: &str) -> String {
        format!("debal group {words}{}", self.option())
    }

    /// The option that selects this group in a command, after a space; empty if none is needed.
    pub(super) fn option(&self) -> String {
        if self.is_one_of_several { format!(" --group {}", self.label) } else { String::new() }
    }
}

/// The cycle service's functions that the memberships call.
#[derive(Default)]
struct Callbacks {
    cycles_status: OnceLock<CyclesStatus>,
    verdict: OnceLock<Verdict>,
    settlement: OnceLock<Settlement>,
}

/// The links of all memberships of the node, oldest first.
#[derive(Clone)]
pub(crate) struct GroupLinks {
    links: watch::Sender<Vec<GroupLink>>,
    next_slot: Arc<AtomicU64>,
    callbacks: Arc<Callbacks>,
    pub(super) direct: Arc<DirectLink>,
}

impl GroupLinks {
    pub(crate) fn new() -> Self {
        Self {
            links: watch::Sender::default(),
            next_slot: Arc::default(),
            callbacks: Arc::default(),
            direct: DirectLink::new(),
        }
    }

    /// Appends the link of a ring, or of the invited group.
    pub(crate) fn add(&self, ring: Option<RingName>) -> (GroupLink, LinkEnd) {
        let (view_sender, view) = watch::channel(None);
        let (outbound, outbound_receiver) = mpsc::channel(QUEUE);
        let (inbound, inbound_receiver) = mpsc::channel(QUEUE);
        let shared = Shared {
            shares_private_channels: AtomicBool::new(false),
            role: watch::Sender::new(Role { ring, ..Role::default() }),
            has_state: AtomicBool::new(false),
            inbound: Mutex::new(Some(inbound_receiver)),
            is_forming: watch::Sender::default(),
            reports: watch::Sender::default(),
            progress: watch::Sender::default(),
        };

        let end = LinkEnd {
            role: shared.role.subscribe(),
            view: view_sender,
            outbound: outbound_receiver,
            inbound,
            direct: Arc::clone(&self.direct),
        };
        let link = GroupLink {
            slot: GroupSlot(self.next_slot.fetch_add(1, Ordering::Relaxed)),
            view,
            outbound,
            shared: Arc::new(shared),
            callbacks: Arc::clone(&self.callbacks),
            direct: Arc::clone(&self.direct),
        };
        self.links.send_modify(|links| links.push(link.clone()));
        (link, end)
    }

    /// Gives all links their order and their roles in one change.
    pub(super) fn arrange(&self, roles: Vec<(GroupLink, Role)>) {
        self.links.send_if_modified(|links| {
            let mut has_changed =
                links.iter().map(GroupLink::slot).ne(roles.iter().map(|(link, _)| link.slot));
            links.clear();
            for (link, role) in roles {
                has_changed |= link.set_role(role);
                links.push(link);
            }
            has_changed
        });
    }

    pub(crate) fn all(&self) -> Vec<GroupLink> {
        self.links.borrow().clone()
    }

    /// A receiver that changes with the set of links, their order, and their rings.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Vec<GroupLink>> {
        self.links.subscribe()
    }

    /// Supplies the `cycles` object of each group's status. `debal group status` prints the
    /// strings of its `lines` array.
    pub(crate) fn provide_cycles_status(
        &self,
        status: impl Fn(GroupSlot) -> Option<CycleStatus> + Send + Sync + 'static,
    ) {
        // An agent has one cycle service, so each callback is set only once.
        let _ = self.callbacks.cycles_status.set(Box::new(status));
    }

    pub(crate) fn provide_verdict(
        &self,
        verdict: impl Fn(&GroupLink) -> Option<RingVerdict> + Send + Sync + 'static,
    ) {
        let _ = self.callbacks.verdict.set(Box::new(verdict));
    }

    /// Supplies the callback that settles this member's debts before it leaves a group.
    pub(crate) fn provide_settlement(
        &self,
        settle: impl Fn(GroupSlot) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) {
        let _ = self.callbacks.settlement.set(Box::new(settle));
    }
}

/// The reports of the other agents on a ring's list.
#[derive(Default)]
pub(super) struct ListReports {
    pub(super) payment_rank: Option<usize>,
    pub(super) groups: BTreeSet<Digest>,
}

/// The ways in which a ring's group still differs from its list, for the status.
#[derive(Clone, Debug, Default)]
pub(super) struct ListProgress {
    /// The status lines on what an operator must correct.
    pub(super) problems: Vec<String>,
    /// The listed nodes from which no agent has reported. They need not run one.
    pub(super) silent: Vec<NodeKey>,
    /// The former members that have left the group.
    pub(super) departed: BTreeSet<NodeKey>,
    /// Why our node cannot reach one of the silent nodes.
    pub(super) dial_error: Option<String>,
    /// The number of agents that could found the group; zero if it exists.
    pub(super) founders: usize,
    /// The time since the list last changed.
    pub(super) waited_ms: u64,
    pub(super) changes: RingChanges,
}

struct Shared {
    shares_private_channels: AtomicBool,
    role: watch::Sender<Role>,
    /// Whether the membership has a stored group state.
    has_state: AtomicBool,
    inbound: Mutex<Option<mpsc::Receiver<Inbound>>>,
    is_forming: watch::Sender<bool>,
    reports: watch::Sender<ListReports>,
    progress: watch::Sender<ListProgress>,
}

/// The link of one membership, which also exists while that has no group.
#[derive(Clone)]
pub(crate) struct GroupLink {
    slot: GroupSlot,
    view: watch::Receiver<Option<GroupView>>,
    outbound: mpsc::Sender<Outbound>,
    shared: Arc<Shared>,
    callbacks: Arc<Callbacks>,
    pub(super) direct: Arc<DirectLink>,
}

/// The group runtime's side of a [`GroupLink`].
pub(crate) struct LinkEnd {
    pub(super) role: watch::Receiver<Role>,
    pub(super) view: watch::Sender<Option<GroupView>>,
    pub(super) outbound: mpsc::Receiver<Outbound>,
    pub(super) inbound: mpsc::Sender<Inbound>,
    pub(super) direct: Arc<DirectLink>,
}

impl GroupLink {
    pub(crate) const fn slot(&self) -> GroupSlot {
        self.slot
    }

    /// The list that this membership follows; `None` for the invited group.
    pub(crate) fn ring(&self) -> Option<RingName> {
        self.shared.role.borrow().ring.clone()
    }

    /// The keys on the ring's list. If the list is deleted, they are kept until the node leaves the
    /// group.
    pub(crate) fn last_listed_keys(&self) -> BTreeSet<NodeKey> {
        self.shared.role.borrow().last_keys.clone()
    }

    pub(super) fn shares_private_channels(&self) -> bool {
        self.shared.shares_private_channels.load(Ordering::Relaxed)
    }

    pub(super) fn set_shares_private_channels(&self, is_sharing: bool) {
        self.shared.shares_private_channels.store(is_sharing, Ordering::Relaxed);
    }

    /// The reason for which the node's custom messages cannot be received.
    pub(super) fn receive_error(&self) -> Option<String> {
        self.direct.receive_error()
    }

    pub(super) fn role(&self) -> watch::Receiver<Role> {
        self.shared.role.subscribe()
    }

    /// Replaces the role, and returns whether it has changed.
    fn set_role(&self, role: Role) -> bool {
        self.shared.role.send_if_modified(|present| {
            // `is_forming` is set right here, because the liquidity manager's next pass may run
            // before the task that follows the list has seen the new role.
            if role.restarts_formation(present) {
                self.set_forming(!role.listed.is_empty());
            }
            std::mem::replace(present, role) != *present
        })
    }

    /// Reports an event of this group, with its label if the node has several.
    pub(crate) fn report(&self, feed: &Feed, kind: &'static str, text: String) {
        let text = self.shared.role.borrow().labelled(text);
        report(feed, kind, text);
    }

    /// Whether the node is in a group here, even if its session does not run yet.
    pub(crate) fn is_member(&self) -> bool {
        self.shared.has_state.load(Ordering::Relaxed) || self.view.borrow().is_some()
    }

    pub(super) fn set_has_state(&self, has_state: bool) {
        self.shared.has_state.store(has_state, Ordering::Relaxed);
    }

    /// A receiver of the group's view, which is `None` outside a group.
    pub(crate) fn view(&self) -> watch::Receiver<Option<GroupView>> {
        self.view.clone()
    }

    /// Whether the ring's group is still forming. Paid rebalancing for its peers waits meanwhile,
    /// because a free cycle may soon be possible (G33).
    pub(crate) fn is_forming(&self) -> bool {
        *self.shared.is_forming.borrow()
    }

    pub(super) fn forming(&self) -> watch::Receiver<bool> {
        self.shared.is_forming.subscribe()
    }

    pub(super) fn set_forming(&self, is_forming: bool) {
        self.shared
            .is_forming
            .send_if_modified(|was| std::mem::replace(was, is_forming) != is_forming);
    }

    /// Whether the peers that are on no list belong to this membership, so that it gets their bids.
    pub(super) fn takes_unlisted(&self) -> bool {
        !self.shared.role.borrow().yields_unlisted
    }

    pub(super) fn is_withdrawn(&self) -> bool {
        self.shared.role.borrow().is_withdrawn
    }

    pub(super) fn progress(&self) -> ListProgress {
        self.shared.progress.borrow().clone()
    }

    pub(crate) fn ring_changes(&self) -> RingChanges {
        self.shared.progress.borrow().changes.clone()
    }

    pub(super) fn set_progress(&self, progress: ListProgress) {
        self.shared.progress.send_replace(progress);
    }

    pub(super) fn set_reports(&self, reports: ListReports) {
        self.shared.reports.send_replace(reports);
    }

    /// If a ring has several agents but no group, they take turns to rebalance by their own
    /// payments. This is the number of agents whose turn comes before ours (G37).
    pub(super) fn payment_rank(&self) -> Option<usize> {
        self.shared.reports.borrow().payment_rank
    }

    /// Whether a node with an equal list reports this group as the ring's.
    pub(super) fn is_reported(&self, group: Digest) -> bool {
        self.shared.reports.borrow().groups.contains(&group)
    }

    /// Gossips a payload to all other members, best effort.
    pub(crate) fn publish(&self, topic: Topic, payload: Vec<u8>) {
        self.enqueue(Outbound::Publish(topic, payload));
    }

    /// Sends a payload to one member, best effort. Without a connection the other members relay
    /// it and can read it.
    pub(crate) fn send(&self, to: NodeKey, payload: Vec<u8>) {
        self.enqueue(Outbound::Send(to, payload));
    }

    fn enqueue(&self, message: Outbound) {
        if self.outbound.try_send(message).is_err() {
            tracing::debug!("a message to the group was dropped: the queue is full");
        }
    }

    /// The other members' payloads; `None` after the first call.
    pub(crate) fn take_inbound(&self) -> Option<mpsc::Receiver<Inbound>> {
        lock(&self.shared.inbound).take()
    }

    pub(super) async fn settle(&self) {
        if let Some(settle) = self.callbacks.settlement.get() {
            settle(self.slot).await;
        }
    }

    pub(crate) fn verdict(&self) -> Option<RingVerdict> {
        self.callbacks.verdict.get().and_then(|verdict| verdict(self))
    }

    pub(super) fn cycles_status(&self) -> Option<CycleStatus> {
        self.callbacks.cycles_status.get().and_then(|status| status(self.slot))
    }
}
