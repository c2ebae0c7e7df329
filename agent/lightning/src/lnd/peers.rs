//! Custom messages (BOLT 1) to and from the node's peers, in a client that can neither pay nor set
//! a fee.

use crate::lnd::client::Lnd;
use crate::lnd::config::Config;
use crate::lnd::convert::read_hex;
use crate::lnd::error::{Error, Refusal, Result};
use crate::lnd::permission::Permission::{InfoRead, OffchainRead, PeersRead};
use crate::lnd::permission::Route::{Get, Post};
use crate::lnd::permission::{AllowList, GET_NODE_INFO, Kind, MIB, Method, large, read, write};
use crate::lnd::proto::lnrpc;
use debal_text::printable;
use debal_types::NodeKey;
use futures::TryStreamExt as _;
use std::net::SocketAddr;

const LIST_PEERS: &str = "/lnrpc.Lightning/ListPeers";
const SEND: &str = "/lnrpc.Lightning/SendCustomMessage";
const SUBSCRIBE: &str = "/lnrpc.Lightning/SubscribeCustomMessages";
pub(crate) const CONNECT: &str = "/lnrpc.Lightning/ConnectPeer";

/// The connection timeout in seconds, which is long enough for Tor.
const CONNECT_TIMEOUT_S: u64 = 90;
/// The maximum length of `host:port`.
const MAX_ADDRESS: usize = 261;
/// The methods from this index on are for connecting to a peer.
const FIRST_CONNECT_METHOD: usize = 3;

static METHODS: [Method; 5] = [
    large(read(LIST_PEERS, Get("/v1/peers"), PeersRead, "list peer addresses"), 64 * MIB, 4),
    Method { kind: Kind::Repeatable, ..write(SEND, "/v1/custommessage", "send custom messages") },
    read(SUBSCRIBE, Get("/v1/custommessage/subscribe"), OffchainRead, "receive custom messages"),
    read(GET_NODE_INFO, Get("/v1/graph/node/{pub_key}"), InfoRead, "a member's addresses"),
    // This method needs `peers:write`. `Permission` has no such variant, so `PeersRead` stands in
    // for it.
    Method {
        kind: Kind::Repeatable,
        timeout_factor: 4,
        ..read(CONNECT, Post("/v1/peers"), PeersRead, "connect to a member's node")
    },
];

pub(crate) const PEERS: AllowList = AllowList(&METHODS);

/// The full names and purposes of the methods with which [`Peers`] exchanges messages.
pub fn allow_list() -> impl Iterator<Item = (&'static str, &'static str)> {
    METHODS.iter().take(FIRST_CONNECT_METHOD).map(|method| (method.name, method.purpose))
}

/// The full names and purposes of the methods behind [`Peers::addresses`] and [`Peers::connect`].
pub fn connect_allow_list() -> impl Iterator<Item = (&'static str, &'static str)> {
    METHODS.iter().skip(FIRST_CONNECT_METHOD).map(|method| (method.name, method.purpose))
}

/// A client of one node that talks to its peers.
pub struct Peers {
    lnd: Lnd,
}

impl Peers {
    /// Creates a client, without connecting.
    ///
    /// # Errors
    /// [`crate::lnd::Error::Invalid`] without a usable address.
    pub fn new(config: Config) -> Result<Self> {
        Lnd::with_allow_list(config, PEERS).map(|lnd| Self { lnd })
    }

    /// The connected peers, each with its key and its IP address and port. The address is `None`
    /// for an onion service.
    pub async fn connected(&self) -> Result<Vec<(NodeKey, Option<SocketAddr>)>> {
        let response: lnrpc::ListPeersResponse =
            self.lnd.call(LIST_PEERS, &lnrpc::ListPeersRequest {}).await?;
        let read = |peer: &lnrpc::Peer| {
            Some((NodeKey(read_hex(&peer.pub_key)?), peer.address.parse().ok()))
        };
        Ok(response.peers.iter().filter_map(read).collect())
    }

    /// The announced `host:port` addresses of any node, ours included; none if it is unknown.
    pub async fn addresses(&self, node: NodeKey) -> Result<Vec<String>> {
        let request = lnrpc::NodeInfoRequest { pub_key: node.to_string(), include_channels: false };
        let response: lnrpc::NodeInfo = match self.lnd.call(GET_NODE_INFO, &request).await {
            Err(Error::NotFound { .. }) => return Ok(Vec::new()),
            response => response?,
        };
        let announced = response.node.iter().flat_map(|node| &node.addresses);
        Ok(announced.map(|address| printable(&address.addr, MAX_ADDRESS)).collect())
    }

    /// Connects to a peer at `host:port`, unless it is connected. lnd does not reconnect by itself.
    ///
    /// # Errors
    /// The peer cannot be reached.
    pub async fn connect(&self, peer: NodeKey, host: &str) -> Result<()> {
        let address = lnrpc::LightningAddress { pubkey: peer.to_string(), host: host.to_owned() };
        let request = lnrpc::ConnectPeerRequest { addr: Some(address), timeout: CONNECT_TIMEOUT_S };
        match self.lnd.call(CONNECT, &request).await {
            Ok(lnrpc::ConnectPeerResponse {}) => Ok(()),
            Err(Error::Refused { reason, .. }) if reason.contains("already connected") => Ok(()),
            Err(Error::Denied { .. }) => {
                let reason = format!("the macaroon does not allow {CONNECT} (peers:write)");
                Err(Error::Refused { refusal: Refusal::Call, reason })
            }
            Err(error) => Err(error),
        }
    }

    /// Sends one message of type `kind`.
    ///
    /// # Errors
    /// The peer is not connected.
    pub async fn send(&self, peer: NodeKey, kind: u16, data: &[u8]) -> Result<()> {
        let request = lnrpc::SendCustomMessageRequest {
            peer: peer.0.to_vec(),
            r#type: kind.into(),
            data: data.to_vec(),
        };
        let lnrpc::SendCustomMessageResponse {} = self.lnd.call(SEND, &request).await?;
        Ok(())
    }

    /// Passes each message of type `kind` to `on_message`, until the node ends the stream.
    pub async fn listen(&self, kind: u16, on_message: impl Fn(NodeKey, &[u8])) -> Result<()> {
        let request = lnrpc::SubscribeCustomMessagesRequest {};
        let read = |message: &lnrpc::CustomMessage| Ok(message.clone());
        let mut messages = self.lnd.subscribe(SUBSCRIBE, &request, read).await?;
        while let Some(message) = messages.try_next().await? {
            if message.r#type == u32::from(kind)
                && let Ok(peer) = message.peer.try_into()
            {
                on_message(NodeKey(peer), &message.data);
            }
        }
        Ok(())
    }
}
