//! Selects the members to connect to, and dials them.
//!
//! Each connection in the gossip mesh costs a copy of every message. A member therefore keeps only
//! a few, and prefers members whose nodes are already peers of its own.

use super::addresses::AddressPolicy;
use super::node_dial::{KnownAddresses, NodeDialer};
use debal_crypto::NodeId;
use debal_lightning::node::peers::PeerLink;
use debal_net::{LightningPeer, Multiaddr, NetHandle, PeerKey};
use debal_protocol::group::limits::LINKS;
use debal_types::NodeKey;
use futures::FutureExt as _;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

/// The pause before the first dial. The agent's subscription to the node's custom messages must be
/// ready before a member responds.
const SUBSCRIBE_PAUSE: Duration = Duration::from_millis(500);

/// A member also dials the recipients of its direct messages, but only while it has fewer
/// connections than this.
const MAX_CONNECTIONS: usize = 48;
/// For this long, a first dial counts towards the wanted number of connections. A handshake over
/// Tor takes about as long.
const PENDING_DIAL_TIME: Duration = Duration::from_secs(10);
const FIRST_RETRY: Duration = Duration::from_secs(2);
/// Longest pause between two dials of a member while there is no connection at all.
const ISOLATED_RETRY: Duration = Duration::from_secs(30);
const TICK: Duration = Duration::from_secs(1);

/// Another member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Peer {
    pub(super) identity: NodeId,
    pub(super) node: NodeKey,
    pub(super) addresses: KnownAddresses,
    pub(super) online: bool,
    pub(super) connected: bool,
}

/// The dials since a member was last connected.
#[derive(Clone, Copy)]
struct Attempts {
    count: u32,
    /// The start of the last dial while it runs, and then its end.
    at: Instant,
    is_running: bool,
}

/// The result of the newest dial that has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum LastDial {
    #[default]
    None,
    /// Our node is connected to the member's node. The agents' own handshake is still to follow.
    Reached,
    /// Our node could not connect to the member's node, for this reason.
    Failed(String),
}

impl LastDial {
    pub(super) fn error(&self) -> Option<String> {
        match self {
            Self::Failed(error) => Some(error.clone()),
            Self::None | Self::Reached => None,
        }
    }
}

/// Decides which members are dialled, and when.
struct Policy {
    /// Longest pause between two dials of a member.
    max_retry: Duration,
    attempts: BTreeMap<NodeId, Attempts>,
    /// The time from which another member that seems offline may be dialled.
    next_probe: Instant,
    /// A random order of the members, so that each agent prefers different peers.
    order: RandomState,
}

impl Policy {
    fn new(epoch: Duration, now: Instant) -> Self {
        let max_retry = epoch.clamp(FIRST_RETRY, Duration::from_secs(600));
        Self { max_retry, attempts: BTreeMap::new(), next_probe: now, order: RandomState::new() }
    }

    /// The members that could be dialled now; empty if no connection is missing. `wanted` are the
    /// recipients of direct messages.
    fn due<'a>(
        &mut self,
        peers: &'a [Peer],
        wanted: &BTreeSet<NodeId>,
        now: Instant,
    ) -> Vec<&'a Peer> {
        let connected = peers.iter().filter(|peer| peer.connected).count();
        let absent = || peers.iter().filter(|peer| !peer.connected);

        // A member's attempts are kept for a moment after it has connected, so that a connection
        // that ends at once does not reset the backoff.
        self.attempts.retain(|identity, attempts| {
            attempts.is_running
                || now - attempts.at < PENDING_DIAL_TIME
                || absent().any(|peer| peer.identity == *identity)
        });

        let max_pause =
            if connected == 0 { self.max_retry.min(ISOLATED_RETRY) } else { self.max_retry };
        // The pause doubles with each attempt.
        let is_due = |peer: &&Peer| {
            self.attempts.get(&peer.identity).is_none_or(|attempts| {
                let pause = FIRST_RETRY.saturating_mul(1 << (attempts.count - 1).min(16));
                !attempts.is_running && now - attempts.at >= pause.min(max_pause)
            })
        };
        // A member is needed if there are too few connections, if a direct message is meant for
        // it, or if it seems offline and the next probe is due.
        let is_needed = |peer: &&Peer| {
            connected < LINKS
                || (connected < MAX_CONNECTIONS && wanted.contains(&peer.identity))
                || (!peer.online && self.next_probe <= now)
        };
        absent().filter(is_needed).filter(is_due).collect()
    }

    /// Chooses among the `due` members, and returns each with the number of its attempt.
    /// `node_peers` are the nodes that ours is connected to.
    fn choose<'a>(
        &mut self,
        peers: &[Peer],
        mut due: Vec<&'a Peer>,
        (wanted, node_peers): (&BTreeSet<NodeId>, &BTreeSet<NodeKey>),
        now: Instant,
    ) -> Vec<(&'a Peer, u32)> {
        let attempts = |peer: &Peer| self.attempts.get(&peer.identity).copied();
        // The member that was dialled longest ago, or never, comes first. Ties go to peers of our
        // node, and then to members that are online.
        due.sort_by_key(|peer| {
            let tried = attempts(peer).map(|attempts| attempts.at);
            (
                tried,
                !node_peers.contains(&peer.node),
                !peer.online,
                self.order.hash_one(peer.identity),
            )
        });

        let is_pending = |peer: &Peer| {
            attempts(peer)
                .is_some_and(|first| first.count == 1 && now - first.at < PENDING_DIAL_TIME)
        };
        let expected = peers.iter().filter(|peer| peer.connected || is_pending(peer)).count();
        // In a group of at most `LINKS` other members, all of them are dialled.
        let missing = if peers.len() <= LINKS { LINKS } else { LINKS.saturating_sub(expected) };

        // A member that seems offline may be on the other side of a partition, so one of them is
        // dialled from time to time.
        let probe = due.iter().position(|peer| !peer.online).filter(|_| self.next_probe <= now);
        if probe.is_some() {
            self.next_probe = now + self.max_retry / 4;
        }

        let chosen = due.into_iter().enumerate().filter(|(rank, peer)| {
            *rank < missing || Some(*rank) == probe || wanted.contains(&peer.identity)
        });
        let record = |(_, peer): (usize, &'a Peer)| {
            let earlier = self.attempts.get(&peer.identity).map_or(0, |attempts| attempts.count);
            let count = earlier.saturating_add(1);
            self.attempts.insert(peer.identity, Attempts { count, at: now, is_running: true });
            (peer, count)
        };
        chosen.map(record).collect()
    }

    /// Notes the end of a dial, from which the pause before the next one counts.
    fn end_dial(&mut self, identity: NodeId, now: Instant) {
        if let Some(attempts) = self.attempts.get_mut(&identity) {
            attempts.at = now;
            attempts.is_running = false;
        }
    }
}

#[derive(Clone)]
pub(super) struct Dialer {
    pub(super) net: NetHandle,
    pub(super) node: Option<Arc<dyn PeerLink>>,
    pub(super) tcp: bool,
    pub(super) address_policy: AddressPolicy,
    pub(super) nodes: Arc<NodeDialer>,
    pub(super) last_dial: watch::Sender<LastDial>,
}

impl Dialer {
    /// Keeps this member connected, until `peers` has no sender.
    pub(super) async fn run(
        self,
        epoch: Duration,
        mut peers: watch::Receiver<Vec<Peer>>,
        mut recipients: mpsc::Receiver<NodeId>,
    ) {
        if self.node.is_some() {
            tokio::time::sleep(SUBSCRIBE_PAUSE).await;
        }

        let mut policy = Policy::new(epoch, Instant::now());
        let mut dials = JoinSet::new();
        let mut wanted = BTreeSet::new();
        let mut current: Vec<Peer> = Vec::new();
        loop {
            wanted.extend(std::iter::from_fn(|| recipients.try_recv().ok()));
            let earlier = std::mem::replace(&mut current, peers.borrow_and_update().clone());
            // An address that the operator has just corrected is tried at once.
            for (old, new) in earlier.iter().zip(&current) {
                if old.identity == new.identity && old.addresses.invited != new.addresses.invited {
                    policy.attempts.remove(&new.identity);
                }
            }

            let mut due = policy.due(&current, &wanted, Instant::now());
            due.retain(|peer| self.can_dial(peer));
            if !due.is_empty() && dials.len() < MAX_CONNECTIONS {
                let node_peers = self.node_peers().await;
                for (peer, attempt) in
                    policy.choose(&current, due, (&wanted, &node_peers), Instant::now())
                {
                    let is_node_peer = node_peers.contains(&peer.node);
                    let identity = peer.identity;
                    let dial = self.clone().dial(peer.clone(), is_node_peer, attempt);
                    dials.spawn(dial.map(move |()| identity).boxed());
                }
            }
            wanted.clear();

            tokio::select! {
                Some(Ok(identity)) = dials.join_next() => policy.end_dial(identity, Instant::now()),
                changed = peers.changed() => if changed.is_err() { return },
                Some(recipient) = recipients.recv() => drop(wanted.insert(recipient)),
                () = tokio::time::sleep(TICK) => {}
            }
        }
    }

    /// Whether there is any way to dial a member. A new member's addresses arrive only after its
    /// admission, and a dial without them would needlessly count as pending.
    fn can_dial(&self, peer: &Peer) -> bool {
        let KnownAddresses { announced, invited } = &peer.addresses;
        self.node.is_some() || !announced.is_empty() || !invited.is_empty()
    }

    async fn node_peers(&self) -> BTreeSet<NodeKey> {
        let Some(node) = &self.node else { return BTreeSet::new() };
        node.peers().await.unwrap_or_default().into_keys().collect()
    }

    /// Dials a member, over TCP or through the Lightning nodes. If both are possible, successive
    /// attempts alternate between them.
    async fn dial(self, peer: Peer, is_node_peer: bool, attempt: u32) {
        let mut tcp: Vec<Multiaddr> = Vec::new();
        for text in peer.addresses.announced.iter().chain(&peer.addresses.invited) {
            tcp.extend(text.parse().ok().filter(|address| self.tcp && !tcp.contains(address)));
        }

        let identity = PeerKey(peer.identity.0);
        let Some(node) =
            self.node.as_deref().filter(|_| tcp.is_empty() || attempt.is_multiple_of(2))
        else {
            return self.net.dial(identity, tcp);
        };

        let key = peer.node;
        let result = match is_node_peer {
            true => Ok(()),
            false => self.nodes.connect(node, key, peer.addresses, self.address_policy).await,
        };
        self.last_dial.send_replace(result.map_or_else(LastDial::Failed, |()| LastDial::Reached));
        self.net.dial(identity, vec![LightningPeer::new(key.0).address()]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peers(count: u8) -> Vec<Peer> {
        let peer = |number| Peer {
            identity: NodeId([number; 32]),
            node: NodeKey([number; 33]),
            addresses: KnownAddresses::default(),
            online: true,
            connected: false,
        };
        (0..count).map(peer).collect()
    }

    fn dialled(policy: &mut Policy, peers: &[Peer], node_peers: &[u8], now: Instant) -> Vec<u8> {
        let wanted = BTreeSet::new();
        let node_peers = node_peers.iter().map(|number| NodeKey([*number; 33])).collect();
        let due = policy.due(peers, &wanted, now);
        let chosen = policy.choose(peers, due, (&wanted, &node_peers), now);
        let mut numbers: Vec<u8> = chosen.iter().map(|(peer, _)| peer.identity.0[0]).collect();
        numbers.sort_unstable();
        numbers
    }

    #[test]
    fn three_channel_peers_suffice_and_only_offline_members_are_probed_after_that() {
        let start = Instant::now();
        let mut peers = peers(50);
        let mut policy = Policy::new(Duration::from_secs(600), start);
        assert_eq!(dialled(&mut policy, &peers, &[7, 8, 30], start), [7, 8, 30]);
        assert!(dialled(&mut policy, &peers, &[], start + TICK).is_empty());
        [7, 8, 30].iter().for_each(|number| peers[*number].connected = true);
        let later = start + Duration::from_secs(3_600);
        assert!(dialled(&mut policy, &peers, &[], later).is_empty());
        peers[3].online = false;
        peers[4].online = false;
        let first = dialled(&mut policy, &peers, &[], later);
        assert!(dialled(&mut policy, &peers, &[], later + PENDING_DIAL_TIME).is_empty());
        let second = dialled(&mut policy, &peers, &[], later + Duration::from_secs(150));
        assert!(matches!([first, second].concat()[..], [3, 4] | [4, 3]));
    }

    #[test]
    fn a_member_is_not_dialled_again_until_a_pause_after_the_last_dial_has_ended() {
        let start = Instant::now();
        let peers = peers(1);
        let mut policy = Policy::new(Duration::from_secs(600), start);
        assert_eq!(dialled(&mut policy, &peers, &[], start), [0]);
        let end = start + Duration::from_secs(100);
        assert!(dialled(&mut policy, &peers, &[], end).is_empty());
        policy.end_dial(peers[0].identity, end);
        assert!(dialled(&mut policy, &peers, &[], end + TICK).is_empty());
        assert_eq!(dialled(&mut policy, &peers, &[], end + FIRST_RETRY), [0]);
    }
}
