//! Selects the members to connect to. Each connection in the gossip mesh costs a copy of every
//! message, so it keeps a few, and prefers members whose nodes are its node's peers anyway.

use super::addresses::AddressPolicy;
use crate::discovery::transport::SUBSCRIBE_PAUSE;
use debal_crypto::NodeId;
use debal_cycles::NodeKey;
use debal_group::limits::LINKS;
use debal_htlc::LightningKey;
use debal_net::{LightningPeer, Multiaddr, NetHandle, PeerKey};
use debal_settle::peers::PeerLink;
use futures::FutureExt as _;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

/// Up to this many connections, a member also connects to those it has direct messages for.
const MAX: usize = 48;
/// A dial counts as a connection for this long; a handshake over Tor takes about as long.
const PENDING: Duration = Duration::from_secs(10);
const FIRST_RETRY: Duration = Duration::from_secs(2);
/// Longest pause between two dials of a member while there is no connection at all.
const ISOLATED_RETRY: Duration = Duration::from_secs(30);
const TICK: Duration = Duration::from_secs(1);

/// Another member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Peer {
    pub(super) identity: NodeId,
    pub(super) node: NodeKey,
    pub(super) addresses: Vec<String>,
    pub(super) online: bool,
    pub(super) connected: bool,
    /// Whether `addresses` come from an invitation.
    pub(super) is_inviter: bool,
}

/// Dials since a member was last connected, and the time of the last.
type Attempts = BTreeMap<NodeId, (u32, Instant)>;

struct Policy {
    /// Longest pause between two dials of a member.
    max_retry: Duration,
    attempts: Attempts,
    next_probe: Instant,
    /// Makes members prefer different peers.
    order: RandomState,
}

impl Policy {
    fn new(epoch: Duration, now: Instant) -> Self {
        let max_retry = epoch.clamp(FIRST_RETRY, Duration::from_secs(600));
        Self { max_retry, attempts: Attempts::new(), next_probe: now, order: RandomState::new() }
    }

    /// The members that could be dialled now; none if no connection is missing.
    fn due<'a>(
        &mut self,
        peers: &'a [Peer],
        wanted: &BTreeSet<NodeId>,
        now: Instant,
    ) -> Vec<&'a Peer> {
        let connected = peers.iter().filter(|peer| peer.connected).count();
        let absent = || peers.iter().filter(|peer| !peer.connected);
        // A connection that ends at once is no reason to hurry.
        self.attempts.retain(|identity, (_, at)| {
            now - *at < PENDING || absent().any(|peer| peer.identity == *identity)
        });
        let max = if connected == 0 { self.max_retry.min(ISOLATED_RETRY) } else { self.max_retry };
        let is_due = |peer: &&Peer| {
            self.attempts.get(&peer.identity).is_none_or(|(count, at)| {
                now - *at >= FIRST_RETRY.saturating_mul(1 << (count - 1).min(16)).min(max)
            })
        };
        let is_needed = |peer: &&Peer| {
            connected < LINKS
                || (connected < MAX && wanted.contains(&peer.identity))
                || (!peer.online && self.next_probe <= now)
        };
        absent().filter(is_needed).filter(is_due).collect()
    }

    /// Chooses among the `due` members; `near` are the nodes that ours is connected to.
    fn choose<'a>(
        &mut self,
        peers: &[Peer],
        mut due: Vec<&'a Peer>,
        (wanted, near): (&BTreeSet<NodeId>, &BTreeSet<NodeKey>),
        now: Instant,
    ) -> Vec<(&'a Peer, u32)> {
        let attempts = |peer: &Peer| self.attempts.get(&peer.identity).copied();
        due.sort_by_key(|peer| {
            let tried = attempts(peer).map(|(_, at)| at);
            (tried, !near.contains(&peer.node), !peer.online, self.order.hash_one(peer.identity))
        });
        let is_pending =
            |peer: &Peer| attempts(peer).is_some_and(|it| it.0 == 1 && now - it.1 < PENDING);
        let expected = peers.iter().filter(|peer| peer.connected || is_pending(peer)).count();
        let missing = if peers.len() <= LINKS { LINKS } else { LINKS.saturating_sub(expected) };
        // A member that seems offline may be on the other side of a partition.
        let probe = due.iter().position(|peer| !peer.online).filter(|_| self.next_probe <= now);
        if probe.is_some() {
            self.next_probe = now + self.max_retry / 4;
        }
        let chosen = due.into_iter().enumerate().filter(|(rank, peer)| {
            *rank < missing || Some(*rank) == probe || wanted.contains(&peer.identity)
        });
        let record = |(_, peer): (usize, &'a Peer)| {
            let (count, at) = self.attempts.entry(peer.identity).or_insert((0, now));
            (*count, *at) = (count.saturating_add(1), now);
            (peer, *count)
        };
        chosen.map(record).collect()
    }
}

#[derive(Clone)]
pub(super) struct Dialer {
    pub(super) net: NetHandle,
    pub(super) node: Option<Arc<dyn PeerLink>>,
    pub(super) tcp: bool,
    pub(super) address_policy: AddressPolicy,
    /// Why the node's last attempt to connect to a member's node failed, if it did.
    pub(super) last_error: watch::Sender<Option<String>>,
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
        let (mut policy, mut dials) = (Policy::new(epoch, Instant::now()), JoinSet::new());
        let mut wanted = BTreeSet::new();
        loop {
            wanted.extend(std::iter::from_fn(|| recipients.try_recv().ok()));
            let current = peers.borrow_and_update().clone();
            let due = policy.due(&current, &wanted, Instant::now());
            if !due.is_empty() && dials.len() < MAX {
                let near = self.near().await;
                for (peer, attempt) in
                    policy.choose(&current, due, (&wanted, &near), Instant::now())
                {
                    let is_near = near.contains(&peer.node);
                    dials.spawn(self.clone().dial(peer.clone(), is_near, attempt).boxed());
                }
            }
            wanted.clear();
            while dials.try_join_next().is_some() {}
            tokio::select! {
                changed = peers.changed() => if changed.is_err() { return },
                Some(recipient) = recipients.recv() => drop(wanted.insert(recipient)),
                () = tokio::time::sleep(TICK) => {}
            }
        }
    }

    async fn near(&self) -> BTreeSet<NodeKey> {
        let Some(node) = &self.node else { return BTreeSet::new() };
        node.peers().await.unwrap_or_default().into_keys().map(|key| key.0.into()).collect()
    }

    /// Where both transports are possible, they take turns.
    async fn dial(self, peer: Peer, is_near: bool, attempt: u32) {
        let (agent, hosts): (Vec<_>, Vec<_>) =
            peer.addresses.iter().cloned().partition(|address| address.starts_with('/'));
        let tcp: Vec<Multiaddr> =
            agent.iter().filter(|_| self.tcp).filter_map(|text| text.parse().ok()).collect();
        let identity = PeerKey(peer.identity.0);
        let Some(node) =
            self.node.as_deref().filter(|_| tcp.is_empty() || attempt.is_multiple_of(2))
        else {
            return self.net.dial_only(identity, tcp);
        };
        let key = LightningKey(peer.node.into());
        if !is_near {
            let policy = self.address_policy;
            let host_policy = if peer.is_inviter { policy.for_invitation() } else { policy };
            let error = connect_nodes(node, key, hosts, host_policy, policy).await.err();
            self.last_error.send_replace(error);
        }
        self.net.dial_only(identity, vec![LightningPeer::new(key.0).address()]);
    }
}

/// Tries `hosts`, then the addresses in the channel graph. The error is for the operator.
pub(super) async fn connect_nodes(
    node: &dyn PeerLink,
    key: LightningKey,
    hosts: Vec<String>,
    host_policy: AddressPolicy,
    policy: AddressPolicy,
) -> Result<(), String> {
    let mut in_graph = node.addresses_of(key).await.unwrap_or_default();
    in_graph.retain(|address| !hosts.contains(address));
    in_graph.truncate(debal_group::limits::ADDRESSES);
    let hosts = hosts.into_iter().map(|host| (host, host_policy));
    let in_graph = in_graph.into_iter().map(|host| (host, policy));
    let candidates: Vec<_> = hosts.chain(in_graph).collect();
    let mut node_error = None;
    let mut skipped = None;
    for (address, policy) in candidates {
        let targets = policy.targets(&address).await.unwrap_or_else(|reason| {
            skipped = Some(format!("{address} is not dialled: {reason}"));
            Vec::new()
        });
        for target in targets {
            let Err(error) = node.connect_to(key, &target).await else { return Ok(()) };
            node_error = Some(format!("{target}: {error}"));
        }
    }
    let reason = node_error.or(skipped).unwrap_or_else(|| "it has no known address".to_owned());
    let reason = debal_text::visible(&reason);
    tracing::debug!(%key, %reason, "a member's node is unreachable");
    Err(format!("node {key} is unreachable ({reason})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peers(count: u8) -> Vec<Peer> {
        let peer = |number| Peer {
            identity: NodeId([number; 32]),
            node: [number; 33].into(),
            addresses: Vec::new(),
            online: true,
            connected: false,
            is_inviter: false,
        };
        (0..count).map(peer).collect()
    }

    fn dialled(policy: &mut Policy, peers: &[Peer], near: &[u8], now: Instant) -> Vec<u8> {
        let (wanted, near) = (BTreeSet::new(), near.iter().map(|it| [*it; 33].into()).collect());
        let due = policy.due(peers, &wanted, now);
        let chosen = policy.choose(peers, due, (&wanted, &near), now);
        let mut numbers: Vec<u8> = chosen.iter().map(|(peer, _)| peer.identity.0[0]).collect();
        numbers.sort_unstable();
        numbers
    }

    #[test]
    fn three_channel_peers_suffice_and_only_offline_members_are_probed_after_that() {
        let (start, mut peers) = (Instant::now(), peers(50));
        let mut policy = Policy::new(Duration::from_secs(600), start);
        assert_eq!(dialled(&mut policy, &peers, &[7, 8, 30], start), [7, 8, 30]);
        assert!(dialled(&mut policy, &peers, &[], start + TICK).is_empty());
        [7, 8, 30].iter().for_each(|number| peers[*number].connected = true);
        let later = start + Duration::from_secs(3_600);
        assert!(dialled(&mut policy, &peers, &[], later).is_empty());
        (peers[3].online, peers[4].online) = (false, false);
        let first = dialled(&mut policy, &peers, &[], later);
        assert!(dialled(&mut policy, &peers, &[], later + PENDING).is_empty());
        let second = dialled(&mut policy, &peers, &[], later + Duration::from_secs(150));
        assert!(matches!([first, second].concat()[..], [3, 4] | [4, 3]));
    }
}
