//! Custom messages (BOLT 1) to and from the node's peers, in a client that can neither pay nor set
//! a fee.
//!
//! lightningd passes incoming messages only to plugins, so our plugin `debal-hold-1` queues them
//! until this client fetches them.

use crate::cln::client::{Cln, Timeouts};
use crate::cln::error::Result;
use crate::cln::method::{AllowList, GET_INFO, Kind, LIST_NODES, MIB, Method, read};
use debal_text::printable;
use serde::Deserialize;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::PathBuf;

const LIST_PEERS: &str = "listpeers";
const SEND: &str = "sendcustommsg";
const FRAMES: &str = "debal1-frames";
const CONNECT: &str = "connect";

const MAX_HOST: usize = 255;
/// The methods from this index on are for connecting to a peer.
const FIRST_CONNECT_METHOD: usize = 4;

static METHODS: [Method; 6] = [
    read(LIST_PEERS, 64 * MIB, 4),
    Method { kind: Kind::Repeatable, ..read(SEND, MIB, 1) },
    read(FRAMES, 16 * MIB, 4),
    read(GET_INFO, MIB, 1),
    read(LIST_NODES, MIB, 1),
    Method { kind: Kind::Repeatable, ..read(CONNECT, MIB, 4) },
];

/// Names of the methods by which a [`Peers`] exchanges messages.
pub fn allow_list() -> impl Iterator<Item = &'static str> {
    METHODS.iter().take(FIRST_CONNECT_METHOD).map(|method| method.name)
}

/// Names of the methods behind [`Peers::addresses`] and [`Peers::connect`].
pub fn connect_allow_list() -> impl Iterator<Item = &'static str> {
    METHODS.iter().skip(FIRST_CONNECT_METHOD).map(|method| method.name)
}

/// A client of one node that talks to its peers. Keys and messages are in hex, and a message
/// begins with its type.
#[derive(Debug)]
pub struct Peers {
    cln: Cln,
}

#[derive(Deserialize)]
struct Listed {
    peers: Vec<Peer>,
}

#[derive(Deserialize)]
struct Peer {
    id: String,
    connected: bool,
    #[serde(default)]
    netaddr: Vec<String>,
}

#[derive(Deserialize)]
struct Frames {
    frames: Vec<(String, String)>,
}

#[derive(Deserialize)]
struct Nodes {
    nodes: Vec<Announced>,
}

/// An entry of `listnodes`, or the response of `getinfo`.
#[derive(Deserialize)]
struct Announced {
    #[serde(alias = "nodeid")]
    id: String,
    #[serde(default, alias = "address")]
    addresses: Vec<Address>,
}

#[derive(Deserialize)]
struct Address {
    address: Option<String>,
    port: Option<u16>,
}

impl Address {
    fn host_and_port(&self) -> Option<String> {
        let host = printable(self.address.as_ref()?, MAX_HOST);
        let port = self.port?;
        Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
    }
}

impl Peers {
    /// Creates a client for the node's socket, without connecting.
    #[must_use]
    pub fn new(socket: PathBuf, limits: Timeouts) -> Self {
        Self { cln: Cln::new(socket, limits).with_allow_list(AllowList(&METHODS)) }
    }

    /// The connected peers, each with its key and its IP address and port. The address is `None`
    /// for an onion service.
    pub async fn connected(&self) -> Result<Vec<(String, Option<SocketAddr>)>> {
        let listed: Listed = self.cln.call(LIST_PEERS, json!({})).await?;
        let read = |peer: Peer| (peer.id, peer.netaddr.iter().find_map(|at| at.parse().ok()));
        Ok(listed.peers.into_iter().filter(|peer| peer.connected).map(read).collect())
    }

    /// The announced `host:port` addresses of any node, ours included; none if it is unknown.
    pub async fn addresses(&self, node: &str) -> Result<Vec<String>> {
        // Our own node is not in the graph until it has a public channel.
        let own: Announced = self.cln.call(GET_INFO, json!({})).await?;
        let nodes = if own.id == node {
            vec![own]
        } else {
            self.cln.call::<Nodes>(LIST_NODES, json!({"id": node})).await?.nodes
        };
        let addresses = nodes.iter().flat_map(|node| &node.addresses);
        Ok(addresses.filter_map(Address::host_and_port).collect())
    }

    /// Connects to a peer at `host:port`, unless it is connected.
    ///
    /// # Errors
    /// The peer cannot be reached.
    pub async fn connect(&self, peer: &str, host: &str) -> Result<()> {
        self.cln.call::<Value>(CONNECT, json!({"id": format!("{peer}@{host}")})).await.map(drop)
    }

    /// Sends one message.
    ///
    /// # Errors
    /// The peer is not connected.
    pub async fn send(&self, peer: &str, message: &str) -> Result<()> {
        self.cln.call::<Value>(SEND, json!({"node_id": peer, "msg": message})).await.map(drop)
    }

    /// Waits for custom messages from other DEBAL agents, which are called frames. Returns them in
    /// order, as pairs of sender and message.
    ///
    /// # Errors
    /// The plugin is not running, the node does not respond, or no frame arrives before the
    /// timeout.
    pub async fn frames(&self) -> Result<Vec<(String, String)>> {
        Ok(self.cln.call::<Frames>(FRAMES, json!({})).await?.frames)
    }
}
