//! Finds the channel peers of the Lightning node that run DEBAL too, and connects to those of the
//! same network (`lightning.find_peers`).
//!
//! Being found gives a peer no rights: who is a member, and whose channels count, is decided
//! elsewhere.

mod greeting;
pub(crate) mod transport;

use crate::config::AgentConfig;
use crate::events::{Entry, Feed, FeedEvent};
use crate::keys::LightningKey;
use crate::node::{ClientError, HtlcNode, NodeClient, PeerLink};
use crate::supervisor::{Supervisor, Task};
use debal_crypto::{Digest, NodeId};
use debal_net::{Multiaddr, NetHandle, PeerKey};
use greeting::{Contact, Greeting};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

/// Greetings are dealt with this often, the newest of each peer: a flood costs no more than that.
const TICK: Duration = Duration::from_secs(2);
/// New and returning peers are looked for this often, and a node that failed is asked again.
const LOOK_EVERY: Duration = Duration::from_secs(30);
/// A greeting can be lost. An agent that starts greets by itself, so this is rarely needed.
const GREET_EVERY: Duration = Duration::from_secs(3_600);
/// Greetings that wait for a tick: more than the largest nodes have peers.
const WAITING_MAX: usize = 4_096;

/// This agent's place in its network.
pub struct Membership {
    pub network: Digest,
    pub node: NodeId,
    pub net: NetHandle,
    pub node_of: NodeLookup,
}

/// Finds the Lightning node of a member.
type NodeLookup = Box<dyn Fn(&NodeId) -> Option<LightningKey> + Send + Sync>;

type Inbox = Mutex<BTreeMap<LightningKey, Greeting>>;

struct Finder {
    node: Arc<dyn HtlcNode>,
    link: Arc<dyn PeerLink>,
    membership: Option<Membership>,
    loopback: bool,
    feed: Feed,
    /// Channel peers that are connected, and from where.
    peers: BTreeMap<LightningKey, Option<SocketAddr>>,
    greeted: BTreeMap<LightningKey, Instant>,
    /// What the operator has read about each peer, so that nothing is said twice.
    reported: BTreeSet<(LightningKey, &'static str)>,
}

/// Starts looking, if the configuration allows it.
pub fn start(
    config: &AgentConfig,
    membership: Option<Membership>,
    feed: &Feed,
    supervisor: &Supervisor,
) -> Option<JoinHandle<()>> {
    let lightning = config.lightning.as_ref().filter(|lightning| lightning.find_peers)?;
    let client = NodeClient::new(lightning.node.clone());
    let (loopback, feed) = (config.loopback, feed.clone());
    Some(supervisor.spawn(Task::Discovery, async move {
        let (node, link) = match (client.signer(), client.peers()) {
            (Ok(node), Ok(link)) => (node, link),
            (Err(error), _) | (_, Err(error)) => return warn(&error),
        };
        let (peers, greeted, reported) = Default::default();
        Finder { node, link, membership, loopback, feed, peers, greeted, reported }.run().await;
    }))
}

fn warn(error: &ClientError) {
    if let ClientError::Forbidden { call } = error {
        tracing::warn!(
            call,
            "peer discovery is unavailable: the macaroon lacks a permission; see `debal doctor`"
        );
    } else {
        tracing::warn!(%error, "peer discovery is unavailable");
    }
}

impl Finder {
    async fn run(mut self) {
        let (inbox, link) = (Inbox::default(), Arc::clone(&self.link));
        let keep = |peer, bytes: &[u8]| {
            let mut inbox = inbox.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(greeting) = Greeting::decode(bytes).filter(|_| inbox.len() < WAITING_MAX) {
                inbox.insert(peer, greeting);
            }
        };
        let mut warned = false;
        loop {
            let ended = tokio::select! {
                ended = link.hear(&keep) => ended,
                ended = self.attend(&inbox) => ended,
            };
            // Others say that the node is away.
            if let Some(error) = ended.err().filter(|error| !error.is_passing() && !warned) {
                warn(&error);
                warned = true;
            }
            // Whoever greeted meanwhile was not heard, and answers a new greeting.
            self.greeted.clear();
            sleep(LOOK_EVERY).await;
        }
    }

    async fn attend(&mut self, inbox: &Inbox) -> Result<(), ClientError> {
        let mut looked: Option<Instant> = None;
        loop {
            // The first pause lets the subscription begin before any answer can come.
            sleep(TICK).await;
            if looked.is_none_or(|at| at.elapsed() >= LOOK_EVERY) {
                looked = Some(Instant::now());
                self.greet_newcomers().await?;
            }
            let heard = std::mem::take(&mut *inbox.lock().unwrap_or_else(PoisonError::into_inner));
            for (peer, greeting) in heard {
                // Anybody can connect to a node; only a channel earns an answer.
                let Some(from) = self.peers.get(&peer).copied() else { continue };
                if greeting.wants_answer {
                    self.greet(peer, false).await?;
                }
                self.meet(peer, greeting.contact, from);
            }
        }
    }

    async fn greet_newcomers(&mut self) -> Result<(), ClientError> {
        let channels = self.node.channels().await?.channels;
        let with_channel: BTreeSet<_> = channels.iter().map(|channel| channel.peer).collect();
        self.peers = self.link.peers().await?;
        self.peers.retain(|peer, _| with_channel.contains(peer));
        self.reported.retain(|(peer, _)| with_channel.contains(peer));
        self.greeted.retain(|peer, at| self.peers.contains_key(peer) && at.elapsed() < GREET_EVERY);
        for peer in self.peers.keys() {
            if !self.greeted.contains_key(peer) && self.greet(*peer, true).await? {
                self.greeted.insert(*peer, Instant::now());
            }
        }
        Ok(())
    }

    /// Whether it was sent. One peer that has just left must not end the round.
    async fn greet(&self, peer: LightningKey, wants_answer: bool) -> Result<bool, ClientError> {
        let contact = self.membership.as_ref().map(|own| {
            let port = own.net.addresses().iter().find_map(|at| port_of(at, self.loopback));
            Contact { network: own.network, node: own.node, port: port.unwrap_or(0) }
        });
        match self.link.greet(peer, &Greeting { wants_answer, contact }.encode()).await {
            Err(error @ ClientError::Forbidden { .. }) => Err(error),
            sent => Ok(sent.is_ok()),
        }
    }

    fn meet(&mut self, peer: LightningKey, contact: Option<Contact>, from: Option<SocketAddr>) {
        let how = match (&self.membership, contact) {
            (_, None) => "but is not in a network",
            (Some(own), Some(contact)) if own.network == contact.network => {
                if (own.node_of)(&contact.node).is_some_and(|key| key != peer) {
                    "with the identity of a member that has a different node, and is ignored"
                } else if let Some(address) = address_of(from, contact.port, self.loopback) {
                    own.net.dial(PeerKey(contact.node.0), address);
                    "in this network"
                } else {
                    "in this network, but cannot be dialled from here"
                }
            }
            _ => "in a different network",
        };
        if self.reported.insert((peer, how)) {
            let text = format!("Peer {} runs DEBAL {how}", peer.short());
            tracing::info!("{text}");
            self.feed.push(Entry::now(FeedEvent::Agent { kind: "peer_found", text }));
        }
    }
}

/// The TCP port of an address at which peers can reach us.
fn port_of(address: &Multiaddr, loopback: bool) -> Option<u16> {
    port_of_text(&address.to_string(), loopback)
}

pub(crate) fn port_of_text(text: &str, loopback: bool) -> Option<u16> {
    let parts: Vec<&str> = text.split('/').collect();
    let ["", _, ip, "tcp", port] = parts.as_slice() else { return None };
    let reachable = loopback || !ip.parse::<IpAddr>().ok()?.is_loopback();
    port.parse().ok().filter(|_| reachable)
}

/// Where a peer's agent listens: at the host of its node. A peer that comes through Tor or a tunnel
/// seems to be on this machine, and must not make us dial our own ports.
fn address_of(from: Option<SocketAddr>, port: u16, loopback: bool) -> Option<Multiaddr> {
    let ip = from?.ip().to_canonical();
    if port == 0 || (ip.is_loopback() && !loopback) {
        return None;
    }
    format!("{}/tcp/{port}", Multiaddr::from(ip)).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_is_looked_for_at_its_nodes_host_and_never_behind_tor() {
        let at = |from: &str, port, loopback| {
            address_of(from.parse().ok(), port, loopback).map(|address| address.to_string())
        };
        assert_eq!(at("203.0.113.5:9735", 9_740, false).unwrap(), "/ip4/203.0.113.5/tcp/9740");
        assert_eq!(at("127.0.0.1:5000", 9_740, true).unwrap(), "/ip4/127.0.0.1/tcp/9740");
        assert_eq!(at("[::ffff:127.0.0.1]:5000", 9_740, false), None);
        assert_eq!(at("abc.onion:9735", 9_740, false), None);
        assert_eq!(at("203.0.113.5:9735", 0, false), None);
    }

    #[test]
    fn only_a_port_that_peers_can_reach_is_announced() {
        let port = |text: &str, loopback| port_of(&text.parse().unwrap(), loopback);
        assert_eq!(port("/ip6/2001:db8::1/tcp/9740", false), Some(9_740));
        assert_eq!(port("/ip4/127.0.0.1/tcp/9740", false), None);
        assert_eq!(port("/ip4/127.0.0.1/tcp/9740", true), Some(9_740));
        assert_eq!(port("/ip4/203.0.113.5/udp/9740/quic-v1", false), None);
    }
}
