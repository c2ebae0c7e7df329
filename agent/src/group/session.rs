//! One membership at work: the task that runs the protocol's state machine on the network.

use super::addresses::AddressPolicy;
use super::alerts::{Alerts, PROBLEM};
use super::connections::{Dialer, LastDial, Peer};
use super::direct::Subscription;
use super::election::ElectionReporter;
use super::frames::{FrameFilter, Presence, UNKNOWN_NODE_TIMEOUT};
use super::joining::RosterCheck;
use super::link::{GroupView, Inbound, LinkEnd, MemberView, Outbound};
use super::node::Keys;
use super::node_dial::KnownAddresses;
use super::settings::TransportSettings;
use super::status::name_of;
use crate::clock::Clock;
use crate::store::StateFile;
use crate::supervisor::{Supervisor, Task};
use debal_crypto::NodeId;
use debal_cycles::NodeKey;
use debal_group::{Capability, Effect, Group, Invitation, MemberStatus, Standing, Verdict};
use debal_net::{
    NetConfig, NetError, NetEvent, NetHandle, NetLimits, NetOptions, PeerKey, Topic, TopicLimits,
};
use debal_settle::peers::PeerLink;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{OwnedMutexGuard, mpsc, oneshot, watch};
use tokio::task::JoinSet;

/// Longest sleep; the wall clock may jump.
const TICK: Duration = Duration::from_secs(1);
/// Minimum interval between saves of data from peers. It can be fetched again.
const SAVE_EVERY: Duration = Duration::from_secs(1);
/// Network events handled before their results are processed.
const BATCH: usize = 64;
/// The longest wait for a departure to be acknowledged. A message fails sooner.
const DEPARTURE_DEADLINE: Duration = Duration::from_secs(20);
const DEPARTURE_POLL: Duration = Duration::from_millis(50);
/// Excludes a peer from gossip.
const EXCLUDED: f64 = -1_000.0;

type Call = Box<dyn FnOnce(&mut Session) + Send>;

/// The inputs for starting a session.
pub(super) struct Parts {
    pub(super) group: Group,
    pub(super) keys: Keys,
    /// The invitation that is being used.
    pub(super) invitation: Option<Invitation>,
    pub(super) roster_check: RosterCheck,
    pub(super) peers: Option<Arc<dyn PeerLink>>,
    pub(super) alias: String,
    /// The addresses that the node announces.
    pub(super) node_addresses: Vec<String>,
    pub(super) transport: TransportSettings,
    pub(super) file: StateFile,
    pub(super) alerts: Alerts,
    pub(super) link: OwnedMutexGuard<LinkEnd>,
    pub(super) clock: Clock,
    pub(super) supervisor: Supervisor,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum StartError {
    #[error("this node is in that group already")]
    Duplicate,
    #[error(transparent)]
    Net(#[from] NetError),
}

/// Reaches a running session.
#[derive(Clone)]
pub(super) struct SessionHandle {
    calls: mpsc::Sender<Call>,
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
            session.flush(true);
            // The caller may have stopped waiting.
            let _ = reply.send(result);
        };
        self.calls.send(Box::new(call)).await.ok()?;
        answer.await.ok()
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
        // Only the status shows the votes, and it reads the group itself.
        for member in &mut members {
            member.promotion_votes = 0;
            member.removal_votes = 0;
        }
        Self { epoch: group.epoch(), leader: group.leader(), members }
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
    /// `None` for a node without custom messages.
    filter: Option<FrameFilter>,
    _subscription: Subscription,
    pub(super) alerts: Alerts,
    /// Peers, members or not, and since when.
    pub(super) connected: BTreeMap<NodeId, Instant>,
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
    /// As of the last flush.
    observed: Observed,
    unsaved: bool,
    saved_at: Instant,
    /// The error of the last save, if it failed.
    pub(super) save_error: Option<String>,
    stopping: bool,
}

fn net_limits() -> NetLimits {
    let topic = |max_bytes, per_second, burst| TopicLimits { max_bytes, per_second, burst };
    NetLimits {
        summaries: topic(60 << 10, 4, 16),
        plans: topic(60 << 10, 4, 16),
        receipts: topic(17 << 10, 10, 100),
        // A voter approves each of a burst of newcomers.
        election: topic(2 << 10, 20, 300),
        direct_per_second: 100,
        direct_burst: 1_000,
        ..NetLimits::default()
    }
}

impl Session {
    /// Starts the network and the session's task.
    pub(super) async fn start(parts: Parts) -> Result<SessionHandle, StartError> {
        let Parts { group, keys, invitation, peers: node, transport, link, .. } = parts;
        let attach =
            |peers| link.direct.groups.attach(group.group_id(), peers).ok_or(StartError::Duplicate);
        let (filter, lightning) = node.clone().map(attach).transpose()?.unzip();
        let tcp = transport.dials_tcp;
        let mut options = NetOptions::default();
        (options.lightning, options.dial_ip, options.closed) = (lightning, tcp, true);
        let config = NetConfig {
            secret: keys.suite.identity().transport_seed(),
            network: group.group_id().0,
            listen: transport.listen.clone(),
            bootstrap: Vec::new(),
            limits: net_limits(),
            loopback: transport.loopback,
            explicit_peers: Vec::new(),
        };
        let (net, events) = debal_net::start_with(config, options).await?;
        let mut tasks = JoinSet::new();
        let (peers, peers_receiver) = watch::channel(Vec::new());
        let (recipients, recipients_receiver) = mpsc::channel(debal_group::limits::MEMBERS);
        let epoch = Duration::from_millis(group.charter().epoch_ms);
        let own_addresses = [transport.announce.as_slice(), &parts.node_addresses].concat();
        let address_policy = AddressPolicy::new(transport.is_local_group, &own_addresses);
        let dialer = Dialer {
            net: net.clone(),
            node,
            tcp,
            address_policy,
            nodes: Arc::clone(&link.direct.node_dialer),
            last_dial: watch::Sender::default(),
        };
        let last_dial = dialer.last_dial.subscribe();
        let dial = dialer.run(epoch, peers_receiver, recipients_receiver);
        tasks.spawn(parts.supervisor.supervised(Task::GroupDialer, dial));
        let session = Self {
            group,
            net,
            clock: parts.clock,
            election: ElectionReporter::default(),
            filter,
            _subscription: link.direct.subscribe(),
            alerts: parts.alerts,
            connected: BTreeMap::new(),
            invitation,
            roster_check: parts.roster_check,
            alias: parts.alias,
            node_addresses: parts.node_addresses,
            transport,
            file: parts.file,
            link,
            members: BTreeMap::new(),
            peers,
            recipients,
            last_dial,
            observed: Observed::default(),
            unsaved: false,
            saved_at: Instant::now(),
            save_error: None,
            stopping: false,
        };
        let (calls, calls_receiver) = mpsc::channel(BATCH);
        let run = session.run(events, calls_receiver, tasks, parts.supervisor.clone());
        parts.supervisor.spawn(Task::GroupSession, run);
        Ok(SessionHandle { calls })
    }

    async fn run(
        mut self,
        mut events: mpsc::Receiver<NetEvent>,
        mut calls: mpsc::Receiver<Call>,
        _tasks: JoinSet<()>,
        supervisor: Supervisor,
    ) {
        let (mut batch, mut tick_at) = (Vec::new(), Instant::now() + TICK);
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
        // A caller that awaits the end may start the next session at once.
        drop(self);
        drop(calls);
    }

    async fn finish(&mut self) {
        self.link.view.send_replace(None);
        if self.group.standing() == Standing::Ended {
            if !self.group.has_left() {
                let name = debal_text::visible(&self.group.charter().name);
                let text = if self.group.is_replaced() {
                    format!("Another agent of this node has replaced this one in group {name}")
                } else {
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
            // The set of lapsed voters changes without triggering a save.
            self.unsaved = true;
            self.save();
        }
        self.net.shutdown().await;
    }

    fn tick(&mut self) {
        self.group.tick(self.clock.now());
        let overstays = |(peer, since): &(&NodeId, &Instant)| {
            since.elapsed() > UNKNOWN_NODE_TIMEOUT
                && self.group.standing() != Standing::Joining
                && !self.members.values().any(|member| member == *peer)
        };
        self.connected
            .iter()
            .filter(overstays)
            .for_each(|(peer, _)| self.net.disconnect(PeerKey(peer.0)));
        self.flush(false);
    }

    fn on_events(&mut self, batch: &mut Vec<NetEvent>) {
        let mut must_save = false;
        let mut only_messages = true;
        for event in batch.drain(..) {
            only_messages &= matches!(event, NetEvent::Gossip { .. } | NetEvent::Direct { .. });
            must_save |= self.on_event(event);
        }

        // Most messages change nothing that is urgent, and the next tick flushes in any case.
        let may_wait = only_messages && !must_save && self.invitation.is_none();
        if may_wait && Observed::of(&self.group) == self.observed {
            self.execute();
        } else {
            self.flush(must_save);
        }
    }

    /// Returns whether the state must be saved before anything is sent.
    fn on_event(&mut self, event: NetEvent) -> bool {
        let now = self.clock.now();
        match event {
            NetEvent::PeerUp(peer) => {
                self.connected.insert(NodeId(peer.0), Instant::now());
                self.group.connected(NodeId(peer.0), now);
            }
            NetEvent::PeerDown(peer) => {
                self.connected.remove(&NodeId(peer.0));
                self.group.disconnected(&NodeId(peer.0));
            }
            NetEvent::Direct { from, bytes } => {
                let unused = self.group.invitations(now).0;
                self.group.receive_direct(NodeId(from.0), &bytes, now);
                return self.group.invitations(now).0 < unused;
            }
            NetEvent::Gossip { source, bytes, token, .. } => {
                let verdict = match self.group.receive_gossip(NodeId(source.0), &bytes, now) {
                    Verdict::Accept => debal_net::Verdict::Accept,
                    Verdict::Ignore => debal_net::Verdict::Ignore,
                    Verdict::Reject => debal_net::Verdict::Reject,
                };
                self.net.verdict(token, verdict);
            }
            NetEvent::Listening(address) => tracing::info!(%address, "listening for members"),
            NetEvent::SendFailed { .. } | NetEvent::Warning(_) => tracing::debug!(?event),
        }
        false
    }

    fn send(&mut self, message: Outbound) {
        let now = self.clock.now();
        let sent = match message {
            // It was queued for the group that this link had before.
            _ if self.invitation.is_some() => return,
            Outbound::Publish(topic, payload) => {
                self.net.publish(topic, self.group.wrap(payload, now))
            }
            Outbound::Send(node, payload) => {
                let Some(member) = self.members.get(&node) else { return };
                if !self.connected.contains_key(member) {
                    // This message is relayed; the next may find a connection.
                    let _ = self.recipients.try_send(*member);
                }
                self.net.send_public(PeerKey(member.0), self.group.wrap(payload, now))
            }
        };
        if let Err(error) = sent {
            tracing::warn!(%error, "a message to the group was not sent");
        }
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
        let room = debal_group::limits::ADDRESSES.saturating_sub(self.node_addresses.len()).max(2);
        listening.take(room).chain(self.node_addresses.iter().cloned()).collect()
    }

    /// Saves, updates everything that follows from the state, and sends.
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
        // Nobody accepts a second version of a sole voter's decision (G6), so a crash must not lose
        // the first. It leaves two seats.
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
        let error = self.file.save(&self.group.snapshot()).err().map(|it| format!("{path}: {it}"));
        if let Some(error) = error.as_ref().filter(|_| self.save_error.is_none()) {
            self.alerts.report(PROBLEM, format!("The group's state cannot be saved: {error}"));
        }
        (self.unsaved, self.save_error, self.saved_at) = (error.is_some(), error, Instant::now());
    }

    fn execute(&mut self) {
        for effect in self.group.take_effects() {
            let sent = match effect {
                Effect::Publish(bytes) => self.net.publish(Topic::Election, bytes),
                Effect::Send(peer, bytes) => self.net.send(PeerKey(peer.0), bytes),
                Effect::Deliver(from, payload) if self.roster_check.has_passed() => {
                    // Dropped if the reader is slow, as the network would drop it.
                    let _ = self.link.inbound.try_send(Inbound { from, payload });
                    continue;
                }
                _ => continue,
            };
            if let Err(error) = sent {
                tracing::debug!(%error, "a message to the group was not sent");
            }
        }
    }

    /// Tells the network, the frame filter and the dialer who the members are.
    fn update_network(&mut self, members: &[MemberStatus]) {
        let current: BTreeMap<_, _> = members.iter().map(|it| (it.node, it.identity)).collect();
        for (from, to, score) in
            [(&self.members, &current, EXCLUDED), (&current, &self.members, 0.0)]
        {
            let differing = from.iter().filter(|(node, identity)| to.get(node) != Some(identity));
            differing.for_each(|(_, identity)| self.net.set_app_score(PeerKey(identity.0), score));
        }
        self.members = current;
        let peer = |identity, node, addresses: &[String], online| Peer {
            identity,
            node,
            addresses: KnownAddresses {
                invited: self.group.invitation_addresses(node).to_vec(),
                announced: addresses.to_vec(),
            },
            online,
            connected: self.connected.contains_key(&identity),
        };
        let others = members.iter().filter(|it| it.node != self.group.profile().node);
        let peers: Vec<_> = match &self.invitation {
            Some(it) => vec![peer(it.inviter, it.inviter_node, &[], true)],
            None => others.map(|it| peer(it.identity, it.node, &it.addresses, it.online)).collect(),
        };
        self.update_filter(members);
        self.peers.send_if_modified(|known| std::mem::replace(known, peers) != *known);
    }

    fn update_filter(&mut self, members: &[MemberStatus]) {
        let Some(filter) = &self.filter else { return };
        let presence = |member: &MemberStatus| {
            let has_only_one_group =
                member.capabilities.is_some_and(|theirs| !theirs.contains(Capability::Rings));
            if member.online { Presence::Online { has_only_one_group } } else { Presence::Absent }
        };
        let invitations = self.group.open_invitations(self.clock.now());
        let inviter = self.invitation.as_ref().map(|invitation| invitation.inviter_node);
        let expected = invitations.nodes.into_iter().chain(inviter);

        let mut known = BTreeMap::new();
        known.extend(self.group.former_nodes().into_iter().map(|node| (node, Presence::Absent)));
        if inviter.is_none() {
            known.extend(members.iter().map(|member| (member.node, presence(member))));
        }
        known.extend(expected.map(|node| (node, Presence::Expected)));
        filter.set(known, invitations.is_for_anybody);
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
        self.link.direct.node_dialer.is_dialling(debal_htlc::LightningKey(node.into()))
    }

    fn view(&self, members: &[MemberStatus]) -> GroupView {
        let (group, epoch) = (&self.group, self.group.epoch());
        let ends =
            Instant::now() + Duration::from_millis(group.epoch_remaining_ms(self.clock.now()));
        // Rounding must not make every view differ from the last.
        let shown =
            self.link.view.borrow().as_ref().filter(|it| it.epoch == epoch).map(|it| it.epoch_ends);
        let shown = shown.filter(|shown| ends.max(*shown) - ends.min(*shown) < TICK);
        let member = |member: &MemberStatus| MemberView {
            key: member.node,
            alias: name_of(member),
            online: member.online,
            connected: self.connected.contains_key(&member.identity),
            capabilities: member.capabilities.unwrap_or_default(),
            profile: member.profile,
            replaced_profile: member.replaced_profile,
        };
        GroupView {
            id: group.group_id(),
            name: debal_text::visible(&group.charter().name).into_owned(),
            epoch,
            epoch_ms: group.charter().epoch_ms,
            epoch_ends: shown.unwrap_or(ends),
            me: group.profile().node,
            leader: group.leader(),
            members: members.iter().map(member).collect(),
            replaced_at_ms: group.replaced_at_ms(),
        }
    }
}
