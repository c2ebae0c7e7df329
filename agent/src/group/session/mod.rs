//! The task that runs one group's state machine on the network.

mod messages;
mod roll_call;
mod roster;
mod start;

pub(super) use start::Parts;

use super::alerts::{Alerts, PROBLEM};
use super::connections::{LastDial, Peer};
use super::direct::Subscription;
use super::election::ElectionReporter;
use super::frames::{FrameFilter, UNKNOWN_NODE_TIMEOUT};
use super::joining::RosterCheck;
use super::link::LinkEnd;
use super::settings::TransportSettings;
use crate::clock::Clock;
use crate::store::StateFile;
use crate::supervisor::{Supervisor, Task};
use debal_crypto::NodeId;
use debal_net::{NetEvent, NetHandle, PeerKey};
use debal_protocol::group::{Group, Invitation, MemberStatus, Standing};
use debal_types::NodeKey;
use roll_call::RollCall;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::{OwnedMutexGuard, mpsc, oneshot, watch};
use tokio::task::JoinSet;

/// The maximum time between two ticks. It is short, because the wall clock may jump.
const TICK: Duration = Duration::from_secs(1);
/// The least interval between saves of data from peers, which can be fetched again.
const SAVE_EVERY: Duration = Duration::from_secs(1);
/// The maximum number of network events that are handled in one batch, before their results are
/// saved and sent.
const BATCH: usize = 64;
/// The longest wait for the notice of a departure to be acknowledged. A message that cannot be
/// delivered fails before this.
const DEPARTURE_DEADLINE: Duration = Duration::from_secs(20);
const DEPARTURE_POLL: Duration = Duration::from_millis(50);

type Call = Box<dyn FnOnce(&mut Session) + Send>;

#[derive(Clone)]
pub(super) struct SessionHandle {
    calls: mpsc::Sender<Call>,
    was_removed: Arc<AtomicBool>,
}

impl SessionHandle {
    /// Runs `call` in the session, and returns once its results are saved and sent. `None` if the
    /// session has ended.
    pub(super) async fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Session) -> T + Send + 'static,
    ) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        let call = move |session: &mut Session| {
            let result = call(session);
            let must_save = true;
            session.flush(must_save);
            // The caller may have stopped waiting.
            let _ = reply.send(result);
        };
        self.calls.send(Box::new(call)).await.ok()?;
        answer.await.ok()
    }

    /// Tells the other members our node's alias, if it has changed.
    pub(super) async fn set_alias(&self, alias: String) {
        self.call(|session| session.alias = alias).await;
    }

    /// Whether the session has ended because the voters have removed this node.
    pub(super) fn was_removed(&self) -> bool {
        self.was_removed.load(Ordering::Relaxed)
    }

    pub(super) fn has_ended(&self) -> bool {
        self.calls.is_closed()
    }

    pub(super) async fn ended(&self) {
        self.calls.closed().await;
    }

    /// Ends the session; the membership stays.
    pub(super) async fn stop(&self) {
        self.call(|session| session.stopping = true).await;
        self.ended().await;
    }
}

/// The part of the group's state that the rest of the agent must follow at once.
#[derive(Default, PartialEq)]
struct Observed {
    epoch: u64,
    leader: Option<NodeKey>,
    members: Vec<MemberStatus>,
}

impl Observed {
    fn of(group: &Group) -> Self {
        let mut members = group.members();
        // The votes are cleared, so that a new vote does not count as a change. Only the status
        // shows them, and it reads them from the group itself.
        for member in &mut members {
            member.promotion_votes = 0;
            member.removal_votes = 0;
        }
        Self { epoch: group.epoch(), leader: group.acting_leader(), members }
    }

    fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().filter(|member| member.voter).map(|member| member.identity)
    }
}

pub(super) struct Session {
    pub(super) group: Group,
    pub(super) net: NetHandle,
    pub(super) clock: Clock,
    pub(super) election: ElectionReporter,
    /// The group's place in the frame router; `None` for a node without custom messages.
    filter: Option<FrameFilter>,
    _subscription: Subscription,
    pub(super) alerts: Alerts,
    /// The connected peers, members or not, each with the time of its connection.
    pub(super) connected: BTreeMap<NodeId, Instant>,
    roll_call: RollCall,
    /// The invitation, until it has admitted this node and the roster has passed the check.
    pub(super) invitation: Option<Invitation>,
    pub(super) roster_check: RosterCheck,
    alias: String,
    node_addresses: Vec<String>,
    transport: TransportSettings,
    file: StateFile,
    link: OwnedMutexGuard<LinkEnd>,
    /// The peers that take part in gossip.
    members: BTreeMap<NodeKey, NodeId>,
    peers: watch::Sender<Vec<Peer>>,
    recipients: mpsc::Sender<NodeId>,
    pub(super) last_dial: watch::Receiver<LastDial>,
    /// The group's state as of the last flush.
    observed: Observed,
    unsaved: bool,
    saved_at: Instant,
    pub(super) save_error: Option<String>,
    stopping: bool,
    was_removed: Arc<AtomicBool>,
}

impl Session {
    async fn run(
        mut self,
        mut events: mpsc::Receiver<NetEvent>,
        mut calls: mpsc::Receiver<Call>,
        _tasks: JoinSet<()>,
        supervisor: Supervisor,
    ) {
        let mut batch = Vec::new();
        let mut tick_at = Instant::now() + TICK;
        self.tick();

        while !self.stopping && self.group.standing() != Standing::Ended {
            let now = self.clock.now();
            let due = Duration::from_millis(self.group.next_tick_ms(now).saturating_add(1));
            tick_at = tick_at.min(Instant::now() + due.min(TICK));
            tokio::select! {
                count = events.recv_many(&mut batch, BATCH) => {
                    if count == 0 {
                        supervisor.fail(Task::GroupSession, "its network task has ended");
                        self.stopping = true;
                    }
                    self.on_events(&mut batch);
                }
                Some(message) = self.link.outbound.recv() => self.send(message),
                call = calls.recv() => match call {
                    Some(call) => call(&mut self),
                    None => break,
                },
                () = tokio::time::sleep_until(tick_at.into()) => {
                    self.tick();
                    tick_at = Instant::now() + TICK;
                }
            }
        }

        self.finish().await;
        // Dropping `calls` signals the end, and a caller may then start the next session at once.
        // So this session is dropped first.
        drop(self);
        drop(calls);
    }

    /// Ends the session. If the membership has ended too, this deletes its state and waits until a
    /// notice of departure has been sent. Otherwise it saves the state.
    async fn finish(&mut self) {
        self.link.view.send_replace(None);
        if self.group.standing() == Standing::Ended {
            if !self.group.has_left() {
                let name = self.alerts.group_name(&self.group.charter().name);
                let text = if self.group.is_replaced() {
                    format!("Another agent of this node has replaced this one in group {name}")
                } else {
                    self.was_removed.store(true, Ordering::Relaxed);
                    format!("The voters of group {name} have removed this node")
                };
                self.alerts.report(PROBLEM, text);
            }

            if let Err(error) = self.file.remove() {
                tracing::warn!(%error, "failed to delete the previous group's state");
            }

            let deadline = Instant::now() + DEPARTURE_DEADLINE;
            while self.group.has_left() && !self.net.is_flushed() && Instant::now() < deadline {
                tokio::time::sleep(DEPARTURE_POLL).await;
            }
        } else {
            // The state is always saved here, because changes to the set of lapsed (long absent)
            // voters do not mark it as unsaved.
            self.unsaved = true;
            self.save();
        }
        self.net.shutdown().await;
    }

    fn tick(&mut self) {
        self.group.tick(self.clock.now());

        // A peer that has not become a member in time is disconnected, unless this node is joining.
        let is_stranger = |(peer, since): &(&NodeId, &Instant)| {
            since.elapsed() > UNKNOWN_NODE_TIMEOUT
                && self.group.standing() != Standing::Joining
                && !self.members.values().any(|member| member == *peer)
        };
        self.connected
            .iter()
            .filter(is_stranger)
            .for_each(|(peer, _)| self.net.disconnect(PeerKey(peer.0)));

        self.call_roll();
        let must_save = false;
        self.flush(must_save);
    }

    /// The addresses at which other members can reach this one.
    pub(super) fn addresses(&self) -> Vec<String> {
        if !self.transport.announce.is_empty() {
            return self.transport.announce.clone();
        }
        let is_local =
            |text: &String| text.starts_with("/ip4/127.") || text.starts_with("/ip6/::1/");
        let listening = self.net.addresses().into_iter().map(|address| address.to_string());
        let listening = listening.filter(|text| self.transport.loopback || !is_local(text));

        // The node's addresses have priority, but two of the agent's own are always included.
        let room = debal_protocol::group::limits::ADDRESSES
            .saturating_sub(self.node_addresses.len())
            .max(2);
        listening.take(room).chain(self.node_addresses.iter().cloned()).collect()
    }

    /// Saves the state, updates everything that follows from it, and then sends the queued
    /// messages.
    fn flush(&mut self, must_save: bool) {
        let now = self.clock.now();
        let is_member =
            self.group.standing() == Standing::Member && self.roster_check.passes(&self.group);
        if is_member {
            self.group.set_contact(&self.alias, &self.addresses(), now);
        }
        self.unsaved |= self.group.take_unsaved();
        let has_joined = is_member && self.invitation.take().is_some();
        let observed = Observed::of(&self.group);

        // If a sole voter has just promoted a second one, that is saved at once. If a crash lost
        // it, the other members would accept no different version of that decision (G6). With two
        // voters, the majority is 2.
        let is_final = self.group.majority() == 2 && observed.voters().ne(self.observed.voters());
        if must_save || has_joined || is_final || self.saved_at.elapsed() >= SAVE_EVERY {
            self.save();
        }

        self.update_network(&observed.members);
        if is_member {
            self.alerts.observe(&self.group, &observed.members, now);
        }
        let view = is_member.then(|| self.view(&observed.members));
        self.link.view.send_if_modified(|shown| std::mem::replace(shown, view) != *shown);
        self.observed = observed;
        self.execute();
    }

    fn save(&mut self) {
        if !self.unsaved || self.invitation.is_some() {
            return;
        }
        let path = self.file.path().display();
        let error =
            self.file.save(&self.group.snapshot()).err().map(|error| format!("{path}: {error}"));
        if let Some(error) = error.as_ref().filter(|_| self.save_error.is_none()) {
            self.alerts.report(PROBLEM, format!("The group's state cannot be saved: {error}"));
        }
        self.unsaved = error.is_some();
        self.save_error = error;
        self.saved_at = Instant::now();
    }

    /// The error that prevents receiving custom messages, if any.
    pub(super) fn receive_error(&self) -> Option<String> {
        self.link.direct.receive_error()
    }

    /// Whether this group has the agent's own port.
    pub(super) fn listens(&self) -> bool {
        !self.transport.listen.is_empty()
    }

    pub(super) fn is_dialling(&self, node: NodeKey) -> bool {
        self.link.direct.node_dialer.is_dialling(node)
    }
}
