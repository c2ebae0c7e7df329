//! Exchanges custom messages directly with nodes that no group reaches.
//!
//! The messages settle rebates with former members and with members that seem offline. The
//! Lightning connection authenticates them, and only nodes with an open rebate account are
//! accepted. This module also owns the node's one subscription to custom messages, which it shares
//! with the code that forms rings from lists, and with the groups' transports.

use super::addresses::AddressPolicy;
use super::frames::FrameRouter;
use super::link::Inbound;
use super::list_link::ListRouter;
use super::node::Node;
use super::node_dial::{KnownAddresses, NodeDialer};
use super::settings::Settings;
use crate::sync::lock;
use debal_lightning::node::peers::PeerLink;
use debal_types::NodeKey;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};

/// The pause before the subscription to an offline node is retried.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// The first byte of a frame. Frames for forming rings and for the groups' transports begin with
/// other values.
const PING: u8 = 0x40;
const PONG: u8 = 0x41;
const PAYLOAD: u8 = 0x42;

/// The delay of the first ping. A member that is only reconnecting to the group is back by then.
const FIRST_PING_AFTER: Duration = Duration::from_secs(15);
const PING_EVERY: Duration = Duration::from_secs(60);
const ONLINE_FOR: Duration = Duration::from_secs(150);
const DIAL_EVERY: Duration = Duration::from_secs(600);
/// The capacity of the queue in each direction. Further frames are dropped, and their senders
/// repeat them.
pub(super) const QUEUE: usize = 256;
/// The maximum number of frames that are accepted from a contact within [`PING_EVERY`]. Settling an
/// account takes only a few.
const FRAMES_PER_PERIOD: u32 = 30;
const CONCURRENT_SENDS: usize = 16;

/// A node with which we have an open rebate account, or that is on a ring's list.
#[derive(Default)]
pub(super) struct Contact {
    address: Option<String>,
    /// The time of the next ping; `None` while there is no reason to look for the node.
    next_ping: Option<Instant>,
    heard_at: Option<Instant>,
    dialled_at: Option<Instant>,
    /// Why our node could not send the last frame to the contact.
    pub(super) error: Option<String>,
    allowance: Allowance,
}

impl Contact {
    pub(super) fn at(address: Option<String>) -> Self {
        Self { address, ..Self::default() }
    }

    /// Records that a frame has arrived, and returns whether it is within the rate limit.
    pub(super) fn admit(&mut self) -> bool {
        self.heard_at = Some(Instant::now());
        self.error = None;
        self.allowance.admit(Instant::now())
    }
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

pub(super) struct Outbound {
    pub(super) to: NodeKey,
    pub(super) frame: Vec<u8>,
    /// The least time between two dials of the node; `None` if it must not be dialled.
    pub(super) dial_every: Option<Duration>,
}

pub(super) type Contacts = Mutex<BTreeMap<NodeKey, Contact>>;

pub(crate) struct DirectLink {
    contacts: Contacts,
    pub(super) lists: ListRouter,
    pub(super) groups: FrameRouter,
    inbound: mpsc::Sender<Inbound>,
    inbound_receiver: Mutex<Option<mpsc::Receiver<Inbound>>>,
    outbound: mpsc::Sender<Outbound>,
    outbound_receiver: tokio::sync::Mutex<mpsc::Receiver<Outbound>>,
    listeners: watch::Sender<Listeners>,
    receive_error: watch::Sender<Option<String>>,
    /// The dialer that the groups' sessions share, because they may dial the same nodes.
    pub(super) node_dialer: Arc<NodeDialer>,
}

/// The users of the subscription.
#[derive(Clone, Copy, Default)]
struct Listeners {
    has_contacts: bool,
    /// The number of [`Subscription`]s.
    others: usize,
}

impl Listeners {
    const fn exist(&self) -> bool {
        self.has_contacts || self.others > 0
    }
}

/// Keeps the agent subscribed to the node's custom messages, until it is dropped.
pub(super) struct Subscription(watch::Sender<Listeners>);

impl Drop for Subscription {
    fn drop(&mut self) {
        self.0.send_modify(|listeners| listeners.others -= 1);
    }
}

impl DirectLink {
    pub(super) fn new() -> Arc<Self> {
        let (inbound, inbound_receiver) = mpsc::channel(QUEUE);
        let (outbound, outbound_receiver) = mpsc::channel(QUEUE);
        Arc::new(Self {
            contacts: Mutex::default(),
            lists: ListRouter::default(),
            groups: FrameRouter::default(),
            receive_error: watch::Sender::default(),
            node_dialer: Arc::default(),
            inbound,
            inbound_receiver: Mutex::new(Some(inbound_receiver)),
            outbound,
            outbound_receiver: outbound_receiver.into(),
            listeners: watch::Sender::default(),
        })
    }

    /// The receiver of the contacts' payloads; a ping or a reply arrives as an empty one. Only the
    /// first call returns it.
    pub(super) fn take_inbound(&self) -> Option<mpsc::Receiver<Inbound>> {
        lock(&self.inbound_receiver).take()
    }

    /// Replaces the contacts by the nodes that have an account. A node whose value is `true` is
    /// *sought*: it is pinged regularly, to find out whether its agent is online.
    pub(super) fn set_contacts(&self, accounts: &BTreeMap<NodeKey, bool>) {
        let mut contacts = lock(&self.contacts);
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
        let contacts = lock(&self.contacts);
        contacts.iter().filter(|(_, contact)| is_online(contact)).map(|(node, _)| *node).collect()
    }

    /// Why our node cannot reach a contact's node, if it cannot.
    pub(super) fn error(&self, node: NodeKey) -> Option<String> {
        lock(&self.contacts).get(&node)?.error.clone()
    }

    /// Forgets the state of the nodes that are sought, so that they are dialled again.
    pub(super) fn reset(&self) {
        for contact in
            lock(&self.contacts).values_mut().filter(|contact| contact.next_ping.is_some())
        {
            *contact = Contact { next_ping: contact.next_ping, ..Contact::default() };
        }
    }

    /// Pings the nodes that are sought and have neither replied nor failed. Returns their number.
    pub(super) fn ping_silent(&self) -> usize {
        let contacts = lock(&self.contacts);
        let silent = contacts.iter().filter(|(_, contact)| {
            contact.next_ping.is_some() && contact.heard_at.is_none() && contact.error.is_none()
        });
        silent.inspect(|(node, _)| self.enqueue(**node, vec![PING])).count()
    }

    /// Whether the node is connecting to one of the nodes that are sought.
    pub(super) fn is_dialling(&self) -> bool {
        let contacts = lock(&self.contacts);
        let mut sought = contacts.iter().filter(|(_, contact)| contact.next_ping.is_some());
        sought.any(|(node, _)| self.node_dialer.is_dialling(*node))
    }

    /// Sends a payload, best effort.
    pub(super) fn send(&self, to: NodeKey, payload: &[u8]) {
        self.enqueue(to, [&[PAYLOAD], payload].concat());
    }

    fn enqueue(&self, to: NodeKey, frame: Vec<u8>) {
        if self.outbound.try_send(Outbound { to, frame, dial_every: Some(DIAL_EVERY) }).is_err() {
            tracing::debug!("a message about rebates was dropped: the queue is full");
        }
    }

    /// Takes a custom message. Returns `false` if it is not about rebates.
    pub(super) fn receive(&self, from: NodeKey, frame: &[u8]) -> bool {
        let Some((kind @ (&PING | &PONG | &PAYLOAD), payload)) = frame.split_first() else {
            return false;
        };
        if lock(&self.contacts).get_mut(&from).is_some_and(Contact::admit) {
            if *kind == PING {
                self.enqueue(from, vec![PONG]);
            }
            let _ = self.inbound.try_send(Inbound { from, payload: payload.to_vec() });
        }
        true
    }

    pub(super) fn subscribe(&self) -> Subscription {
        self.listeners.send_modify(|listeners| listeners.others += 1);
        Subscription(self.listeners.clone())
    }

    pub(super) fn receive_error(&self) -> Option<String> {
        self.receive_error.borrow().clone()
    }

    /// Sends until the task is dropped. It does nothing for a node without custom messages.
    pub(super) async fn run(&self, settings: &Settings) {
        let Ok(peers) = settings.node.peers() else { return };
        let mut queue = self.outbound_receiver.lock().await;
        let sending = self.send_queued(settings, &*peers, &self.contacts, &mut queue);
        tokio::join!(sending, self.ping_regularly());
    }

    /// Sends the frames of one queue, until that is closed.
    pub(super) async fn send_queued(
        &self,
        settings: &Settings,
        peers: &dyn PeerLink,
        contacts: &Contacts,
        queue: &mut mpsc::Receiver<Outbound>,
    ) {
        let mut sending = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(outbound) = queue.recv(), if sending.len() < CONCURRENT_SENDS => {
                    sending.push(self.deliver(settings, peers, contacts, outbound).boxed());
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
            for (node, contact) in lock(&self.contacts).iter_mut() {
                if contact.next_ping.is_some_and(|at| at <= now) {
                    contact.next_ping = Some(now + PING_EVERY);
                    self.enqueue(*node, vec![PING]);
                }
            }
        }
    }

    /// Receives custom messages until the task is dropped. Core Lightning's plugin gives each frame
    /// to only one subscriber, so there must never be a second subscription.
    pub(super) async fn listen(&self, connect: impl Fn() -> Option<Arc<dyn PeerLink>>) {
        let mut listeners = self.listeners.subscribe();
        while listeners.wait_for(Listeners::exist).await.is_ok() {
            let Some(peers) = connect() else {
                tokio::time::sleep(RETRY_AFTER).await;
                continue;
            };
            let unused = async { listeners.wait_for(|now| !now.exist()).await.is_ok() };
            tokio::select! {
                () = self.listen_once(&*peers) => {}
                _ = unused => drop(self.receive_error.send_replace(None)),
            }
        }
    }

    /// Subscribes to custom messages, and routes them until the subscription ends.
    async fn listen_once(&self, peers: &dyn PeerLink) {
        let received = |from: NodeKey, frame: &[u8]| {
            if !self.receive(from, frame) && !self.lists.receive(from, frame) {
                self.groups.receive(from, frame);
            }
        };

        let mut receiving = peers.receive_frames(&received);
        // A subscription that cannot start fails at once, so one that outlasts the timeout works.
        let ended = match tokio::time::timeout(RETRY_AFTER, &mut receiving).await {
            Ok(ended) => ended,
            Err(_) => {
                self.receive_error.send_replace(None);
                receiving.await
            }
        };

        self.groups.reset();
        self.receive_error.send_replace(ended.err().map(|error| error.to_string()));
        tokio::time::sleep(RETRY_AFTER).await;
    }

    /// Sends a frame. If that fails, dials the node, unless it was dialled recently, and sends
    /// again.
    async fn deliver(
        &self,
        settings: &Settings,
        peers: &dyn PeerLink,
        contacts: &Contacts,
        Outbound { to, frame, dial_every }: Outbound,
    ) {
        let mut sent = send_frame(peers, to, &frame).await;
        if sent.is_err() {
            let Some(known) = dial_every.and_then(|pause| take_dial(contacts, to, pause)) else {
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

/// Records a dial of a contact, and returns its addresses; `None` if it was dialled within `pause`.
fn take_dial(contacts: &Contacts, node: NodeKey, pause: Duration) -> Option<KnownAddresses> {
    let mut contacts = lock(contacts);
    let is_due = |contact: &&mut Contact| contact.dialled_at.is_none_or(|at| at.elapsed() >= pause);
    let contact = contacts.get_mut(&node).filter(is_due)?;
    contact.dialled_at = Some(Instant::now());
    Some(KnownAddresses { invited: Vec::from_iter(contact.address.clone()), announced: Vec::new() })
}

async fn send_frame(peers: &dyn PeerLink, to: NodeKey, frame: &[u8]) -> Result<(), String> {
    peers.send_frame(to, frame).await.map_err(|error| error.to_string())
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
    dialer.connect(peers, node, known, policy).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_with_an_account_is_heard_and_answered() {
        let link = DirectLink::new();
        let mut inbound = link.take_inbound().unwrap();
        let [creditor, stranger] = [1, 2].map(|byte| NodeKey([byte; 33]));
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
    fn a_flood_from_one_contact_does_not_displace_another() {
        let link = DirectLink::new();
        let mut inbound = link.take_inbound().unwrap();
        let [flooder, creditor] = [1, 2].map(|byte| NodeKey([byte; 33]));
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
