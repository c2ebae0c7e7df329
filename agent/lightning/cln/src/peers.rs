//! Custom messages (BOLT 1) to and from the node's peers, in a client that can neither pay nor set
//! a fee.
//!
//! lightningd passes incoming messages to plugins only, so `debal-hold-1` keeps them for us.

use crate::client::Cln;
use crate::error::Result;
use crate::method::{AllowList, Kind, MIB, Method, read};
use crate::socket::Limits;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

const LIST_PEERS: &str = "listpeers";
const SEND: &str = "sendcustommsg";
const GREETINGS: &str = "debal1-greetings";
const FRAMES: &str = "debal1-frames";

static METHODS: [Method; 4] = [
    read(LIST_PEERS, 64 * MIB, 4),
    Method { kind: Kind::Repeatable, ..read(SEND, MIB, 1) },
    read(GREETINGS, 4 * MIB, 1),
    read(FRAMES, 16 * MIB, 4),
];

/// Names of the methods a [`Peers`] may call.
pub fn allow_list() -> impl Iterator<Item = &'static str> {
    METHODS.iter().map(|method| method.name)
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
struct Greetings {
    greetings: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Frames {
    frames: Vec<(String, String)>,
}

impl Peers {
    /// A client of the node behind a socket; nothing is dialled until something is asked.
    #[must_use]
    pub fn new(socket: PathBuf, limits: Limits) -> Self {
        Self { cln: Cln::new(socket, limits).calling(AllowList(&METHODS)) }
    }

    /// Connected peers, each with the far end of its connection unless that is an onion service.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn connected(&self) -> Result<Vec<(String, Option<SocketAddr>)>> {
        let listed: Listed = self.cln.call(LIST_PEERS, json!({})).await?;
        let read = |peer: Peer| (peer.id, peer.netaddr.iter().find_map(|at| at.parse().ok()));
        Ok(listed.peers.into_iter().filter(|peer| peer.connected).map(read).collect())
    }

    /// Sends one message.
    ///
    /// # Errors
    /// The peer is not connected; those of any read.
    pub async fn send(&self, peer: &str, message: &str) -> Result<()> {
        self.cln.call::<Value>(SEND, json!({"node_id": peer, "msg": message})).await.map(drop)
    }

    /// Waits for frames of the agents' transport, and returns them in order with their senders.
    ///
    /// # Errors
    /// As [`Peers::greetings`]; also when nothing has come for a long time: ask again.
    pub async fn frames(&self) -> Result<Vec<(String, String)>> {
        Ok(self.cln.call::<Frames>(FRAMES, json!({})).await?.frames)
    }

    /// Each peer's newest greeting since this was last asked.
    ///
    /// # Errors
    /// [`crate::Error::Unimplemented`] without a holding program that keeps them; those of any
    /// read.
    pub async fn greetings(&self) -> Result<BTreeMap<String, String>> {
        Ok(self.cln.call::<Greetings>(GREETINGS, json!({})).await?.greetings)
    }
}
