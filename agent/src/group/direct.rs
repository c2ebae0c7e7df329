//! Custom messages with nodes that the group does not reach. The Lightning connection
//! authenticates them.
//!
//! They carry the rebates of former members and of members that seem offline, and the messages by
//! which listed nodes form their group. Only a node with an open account, or on the list, is heard.

use super::addresses::AddressPolicy;
use super::link::Inbound;
use super::node::Node;
use super::node_dial::{KnownAddresses, NodeDialer};
use super::settings::Settings;
use crate::config::ListedNode;
use crate::discovery::transport::RETRY_AFTER;
use debal_cycles::NodeKey;
use debal_htlc::LightningKey;
use debal_settle::peers::PeerLink;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};

/// The first byte of a frame. The group's transport, which shares the message type, uses others.
const PING: u8 = 0x40;
const PONG: u8 = 0x41;
const PAYLOAD: u8 = 0x42;
const LIST: u8 = 0x43;

/// A member that is only reconnecting to the group is back by then.
const FIRST_PING_AFTER: Duration = Duration::from_secs(15);
const PING_EVERY: Duration = Duration::from_secs(60);
const ONLINE_FOR: Duration = Duration::from_secs(150);
const DIAL_EVERY: Duration = Duration::from_secs(600);
/// The hosts of a list are started within minutes of each other.
const DIAL_LISTED_EVERY: Duration = Duration::from_secs(25);
/// Frames that wait in each direction. More are dropped, and their senders repeat them.
const QUEUE: usize = 256;
/// A contact's frames beyond this number in [`PING_EVERY`] are dropped. Settling takes a few.
const FRAMES_PER_PERIOD: u32 = 30;
const CONCURRENT_SENDS: usize = 16;

/// A node with an open account, or on the list.
#[derive(Default)]
struct Contact {
    /// From the operator.
    address: Option<String>,
    /// `None` while there is no reason to look for it.
    next_ping: Option<Instant>,
    heard_at: Option<Instant>,
    dialled_at: Option<Instant>,
    /// Why our node could not send it the last frame.
    error: Option<String>,
    allowance: Allowance,
}

/// The frames that a contact has sent in the current period.
#[derive(Clone, Copy, Default)]
struct Allowance {
    period_ends: Option<Instant>,
    frames: u32,
}

impl Allowance {
    fn admit(&mut self, now: Instant) -> bool {
        if self.period_ends.is_none_or(|end| end <= now) {
            *self = Self { period_ends: Some(now + PING_EVERY), frames: 0 };
        }
        self.frames = self.frames.saturating_add(1);
        self.frames <= FRAMES_PER_PERIOD
    }
}

struct Outbound {
    to: NodeKey,
    frame: Vec<u8>,
    may_dial: bool,
}

type Contacts = Mutex<BTreeMap<NodeKey, Contact>>;

fn lock(contacts: &Contacts) -> MutexGuard<'_, BTreeMap<NodeKey, Contact>> {
    contacts.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) struct DirectLink {
    contacts: Contacts,
    listed: Contacts,
    list_inbound: mpsc::Sender<Inbound>,
    list_receiver: Mutex<Option<mpsc::Receiver<Inbound>>>,
    inbound: mpsc::Sender<Inbound>,
    inbound_receiver: Mutex<Option<mpsc::Receiver<Inbound>>>,
    outbound: mpsc::Sender<Outbound>,
    outbound_receiver: tokio::sync::Mutex<mpsc::Receiver<Outbound>>,
    listeners: watch::Sender<Listeners>,
    /// Shared with the group's session, which may dial the same nodes.
    pub(super) node_dialer: Arc<NodeDialer>,
}

/// Core Lightning's plugin gives each frame to one subscriber, so there must never be two.
#[derive(Clone, Copy, Default)]
struct Listeners {
    has_contacts: bool,
    has_list: bool,
    sessions: usize,
}

impl Listeners {
    const fn needs_own(&self) -> bool {
        (self.has_contacts || self.has_list) && self.sessions == 0
    }
}

/// While it exists, a session receives the frames and passes them to [`DirectLink::receive`].
pub(super) struct SessionListens(Arc<DirectLink>);

impl Drop for SessionListens {
    fn drop(&mut self) {
        self.0.listeners.send_modify(|listeners| listeners.sessions -= 1);
    }
}

impl DirectLink {
    pub(super) fn new() -> Arc<Self> {
        let (inbound, inbound_receiver) = mpsc::channel(QUEUE);
        let (outbound, outbound_receiver) = mpsc::channel(QUEUE);
        let (list_inbound, list_receiver) = mpsc::channel(QUEUE);
        Arc::new(Self {
            contacts: Mutex::default(),
            listed: Mutex::default(),
            list_inbound,
            list_receiver: Mutex::new(Some(list_receiver)),
            node_dialer: Arc::default(),
            inbound,
            inbound_receiver: Mutex::new(Some(inbound_receiver)),
            outbound,
            outbound_receiver: outbound_receiver.into(),
            listeners: watch::Sender::default(),
        })
    }

    fn contacts(&self) -> MutexGuard<'_, BTreeMap<NodeKey, Contact>> {
        lock(&self.contacts)
    }

    /// The listed nodes' payloads. `None` after the first call.
    pub(super) fn take_list_inbound(&self) -> Option<mpsc::Receiver<Inbound>> {
        self.list_receiver.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    pub(super) fn set_listed(&self, nodes: &[ListedNode]) {
        let contact = |node: &ListedNode| {
            (node.key, Contact { address: node.address.clone(), ..Contact::default() })
        };
        *lock(&self.listed) = nodes.iter().map(contact).collect();
        self.listeners.send_modify(|listeners| listeners.has_list = !nodes.is_empty());
    }

    /// Sends a payload of the list's formation, best effort.
    pub(super) fn send_to_listed(&self, to: NodeKey, payload: &[u8], may_dial: bool) {
        // The formation repeats what is dropped.
        let _ =
            self.outbound.try_send(Outbound { to, frame: [&[LIST], payload].concat(), may_dial });
    }

    /// Why our node cannot reach a listed node, if it cannot.
    pub(super) fn list_error(&self, node: NodeKey) -> Option<String> {
        lock(&self.listed).get(&node)?.error.clone()
    }

    /// The contacts' payloads, with an empty one for each ping or reply. `None` after the first
    /// call.
    pub(super) fn take_inbound(&self) -> Option<mpsc::Receiver<Inbound>> {
        self.inbound_receiver.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Replaces the nodes that have an account, each with whether to look for it.
    pub(super) fn set_contacts(&self, accounts: &BTreeMap<NodeKey, bool>) {
        let mut contacts = self.contacts();
        contacts.retain(|node, _| accounts.contains_key(node));
        for (node, is_sought) in accounts {
            let contact = contacts.entry(*node).or_default();
            let first = || Instant::now() + FIRST_PING_AFTER;
            contact.next_ping = is_sought.then(|| contact.next_ping.unwrap_or_else(first));
        }
        let has_contacts = !contacts.is_empty();
        self.listeners.send_if_modified(|listeners| {
            std::mem::replace(&mut listeners.has_contacts, has_contacts) != has_contacts
        });
    }

    /// The contacts whose agents have sent a frame recently.
    pub(super) fn online(&self) -> Vec<NodeKey> {
        let is_online =
            |contact: &Contact| contact.heard_at.is_some_and(|at| at.elapsed() < ONLINE_FOR);
        let contacts = self.contacts();
        contacts.iter().filter(|(_, contact)| is_online(contact)).map(|(node, _)| *node).collect()
    }

    /// Why our node cannot reach a contact's node, if it cannot.
    pub(super) fn error(&self, node: NodeKey) -> Option<String> {
        self.contacts().get(&node)?.error.clone()
    }

    /// Forgets what is known of the nodes that are sought, so that they are dialled again.
    pub(super) fn reset(&self) {
        for contact in self.contacts().values_mut().filter(|contact| contact.next_ping.is_some()) {
            *contact = Contact { next_ping: contact.next_ping, ..Contact::default() };
        }
    }

    /// Pings the nodes that are sought and have neither replied nor failed. Returns their number.
    pub(super) fn ping_silent(&self) -> usize {
        let contacts = self.contacts();
        let silent = contacts.iter().filter(|(_, contact)| {
            contact.next_ping.is_some() && contact.heard_at.is_none() && contact.error.is_none()
        });
        silent.inspect(|(node, _)| self.enqueue(**node, vec![PING])).count()
    }

    /// Whether the node is connecting to one of the nodes that are sought.
    pub(super) fn is_dialling(&self) -> bool {
        let contacts = self.contacts();
        let mut sought = contacts.iter().filter(|(_, contact)| contact.next_ping.is_some());
        sought.any(|(node, _)| self.node_dialer.is_dialling(LightningKey((*node).into())))
    }

    /// Sends a payload, best effort.
    pub(super) fn send(&self, to: NodeKey, payload: &[u8]) {
        self.enqueue(to, [&[PAYLOAD], payload].concat());
    }

    fn enqueue(&self, to: NodeKey, frame: Vec<u8>) {
        if self.outbound.try_send(Outbound { to, frame, may_dial: true }).is_err() {
            tracing::debug!("a message about rebates was dropped: the queue is full");
        }
    }

    /// Takes a custom message. Returns `false` if it is for the group's transport.
    pub(super) fn receive(&self, from: NodeKey, frame: &[u8]) -> bool {
        if let Some((&LIST, payload)) = frame.split_first() {
            self.receive_listed(from, payload);
            return true;
        }
        let Some((kind @ (&PING | &PONG | &PAYLOAD), payload)) = frame.split_first() else {
            return false;
        };
        if let Some(contact) = self.contacts().get_mut(&from) {
            contact.heard_at = Some(Instant::now());
            contact.error = None;
            if !contact.allowance.admit(Instant::now()) {
                return true;
            }
            if *kind == PING {
                self.enqueue(from, vec![PONG]);
            }
            let _ = self.inbound.try_send(Inbound { from, payload: payload.to_vec() });
        }
        true
    }

    fn receive_listed(&self, from: NodeKey, payload: &[u8]) {
        if let Some(contact) = lock(&self.listed).get_mut(&from) {
            contact.error = None;
            if contact.allowance.admit(Instant::now()) {
                let _ = self.list_inbound.try_send(Inbound { from, payload: payload.to_vec() });
            }
        }
    }

    pub(super) fn session_listens(self: &Arc<Self>) -> SessionListens {
        self.listeners.send_modify(|listeners| listeners.sessions += 1);
        SessionListens(Arc::clone(self))
    }

    /// Runs until the task is dropped. It does nothing for a node without custom messages.
    pub(super) async fn run(&self, settings: &Settings) {
        let Ok(peers) = settings.node.peers() else { return };
        tokio::join!(
            self.send_queued(settings, &*peers),
            self.listen(&*peers),
            self.ping_regularly()
        );
    }

    async fn send_queued(&self, settings: &Settings, peers: &dyn PeerLink) {
        let mut queue = self.outbound_receiver.lock().await;
        let mut sending = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(outbound) = queue.recv(), if sending.len() < CONCURRENT_SENDS => {
                    sending.push(self.deliver(settings, peers, outbound).boxed());
                }
                Some(()) = sending.next() => {}
                else => return,
            }
        }
    }

    async fn ping_regularly(&self) {
        loop {
            tokio::time::sleep(FIRST_PING_AFTER).await;
            let now = Instant::now();
            for (node, contact) in self.contacts().iter_mut() {
                if contact.next_ping.is_some_and(|at| at <= now) {
                    contact.next_ping = Some(now + PING_EVERY);
                    self.enqueue(*node, vec![PING]);
                }
            }
        }
    }

    async fn listen(&self, peers: &dyn PeerLink) {
        let mut listeners = self.listeners.subscribe();
        let received = |from: LightningKey, frame: &[u8]| _ = self.receive(from.0.into(), frame);
        while listeners.wait_for(Listeners::needs_own).await.is_ok() {
            let superseded = async { listeners.wait_for(|now| !now.needs_own()).await.is_ok() };
            tokio::select! {
                _ = peers.receive_frames(&received) => tokio::time::sleep(RETRY_AFTER).await,
                _ = superseded => {}
            }
        }
    }

    async fn deliver(&self, settings: &Settings, peers: &dyn PeerLink, outbound: Outbound) {
        let Outbound { to, frame, may_dial } = outbound;
        let is_listed = frame.first() == Some(&LIST);
        let contacts = if is_listed { &self.listed } else { &self.contacts };
        let pause = if is_listed { DIAL_LISTED_EVERY } else { DIAL_EVERY };

        let mut sent = send_frame(peers, to, &frame).await;
        if sent.is_err() {
            let Some(known) = may_dial.then(|| take_dial(contacts, to, pause)).flatten() else {
                return;
            };
            sent = match dial(&self.node_dialer, settings, peers, to, known).await {
                Ok(()) => send_frame(peers, to, &frame).await,
                Err(error) => Err(error),
            };
        }
        if let Some(contact) = lock(contacts).get_mut(&to) {
            contact.error = sent.err();
        }
    }
}

/// The addresses for dialling a node, unless it was dialled within `pause`.
fn take_dial(contacts: &Contacts, node: NodeKey, pause: Duration) -> Option<KnownAddresses> {
    let mut contacts = lock(contacts);
    let is_due = |contact: &&mut Contact| contact.dialled_at.is_none_or(|at| at.elapsed() >= pause);
    let contact = contacts.get_mut(&node).filter(is_due)?;
    contact.dialled_at = Some(Instant::now());
    Some(KnownAddresses { invited: Vec::from_iter(contact.address.clone()), announced: Vec::new() })
}

async fn send_frame(peers: &dyn PeerLink, to: NodeKey, frame: &[u8]) -> Result<(), String> {
    peers.send_frame(LightningKey(to.into()), frame).await.map_err(|error| error.to_string())
}

/// Connects to a node at its known addresses, and at those in the channel graph.
async fn dial(
    dialer: &NodeDialer,
    settings: &Settings,
    peers: &dyn PeerLink,
    node: NodeKey,
    known: KnownAddresses,
) -> Result<(), String> {
    let own = Node::connect(&settings.node).await.map_err(|error| error.to_string())?;
    let mut own_addresses = peers.addresses_of(own.info.key).await.unwrap_or_default();
    own_addresses.extend_from_slice(&settings.transport.announce);
    let policy = AddressPolicy::new(settings.transport.is_local_group, &own_addresses);
    dialer.connect(peers, LightningKey(node.into()), known, policy).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_with_an_account_is_heard_and_answered() {
        let link = DirectLink::new();
        let mut inbound = link.take_inbound().unwrap();
        let [creditor, stranger] = [1, 2].map(|byte| NodeKey::from([byte; 33]));
        link.set_contacts(&[(creditor, false)].into());
        for node in [stranger, creditor] {
            assert!(link.receive(node, &[0x40]) && link.receive(node, &[0x42, 7]));
            assert!(!link.receive(node, &[0x81, 0]) && !link.receive(node, &[]));
        }
        let received: Vec<Inbound> = std::iter::from_fn(|| inbound.try_recv().ok()).collect();
        assert_eq!(received, [vec![], vec![7]].map(|payload| Inbound { from: creditor, payload }));
        let mut outbound = link.outbound_receiver.try_lock().unwrap();
        let reply = outbound.try_recv().unwrap();
        assert_eq!((reply.to, reply.frame), (creditor, vec![0x41]));
        assert!(outbound.is_empty());
        assert_eq!(link.online(), [creditor]);
    }

    #[test]
    fn only_a_listed_node_is_heard_about_the_list() {
        let link = DirectLink::new();
        let mut inbound = link.take_list_inbound().unwrap();
        let [listed, creditor] = [1, 2].map(|byte| NodeKey::from([byte; 33]));
        link.set_contacts(&[(creditor, false)].into());
        link.set_listed(&[ListedNode { key: listed, address: None }]);

        assert!(link.receive(creditor, &[0x43, 7]) && link.receive(listed, &[0x43, 8]));
        let received: Vec<Inbound> = std::iter::from_fn(|| inbound.try_recv().ok()).collect();
        assert_eq!(received, [Inbound { from: listed, payload: vec![8] }]);
    }

    #[test]
    fn a_flood_from_one_contact_does_not_displace_another() {
        let link = DirectLink::new();
        let mut inbound = link.take_inbound().unwrap();
        let [flooder, creditor] = [1, 2].map(|byte| NodeKey::from([byte; 33]));
        link.set_contacts(&[(flooder, false), (creditor, false)].into());
        for _ in 0..1_000 {
            link.receive(flooder, &[0x42, 7]);
        }
        link.receive(creditor, &[0x42, 7]);
        let received: Vec<Inbound> = std::iter::from_fn(|| inbound.try_recv().ok()).collect();
        assert_eq!(received.len(), 31);
        assert_eq!(received[30].from, creditor);
    }
}
