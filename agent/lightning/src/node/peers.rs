//! Carries *frames*, the messages that agents send to each other, as custom messages (BOLT 1) over
//! their nodes' peer connections.

use crate::node::{Error, Result};
use crate::node::{cln, lnd};
use async_trait::async_trait;
use debal_types::NodeKey;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// The custom message type of the frames that carry the agents' connections. It is odd, so a node
/// without an agent ignores it (BOLT 1).
const FRAME_TYPE: u16 = 0xdebd;
/// Core Lightning is polled for frames with a call that waits until one arrives. If that call fails
/// only after this time, we assume that it has merely timed out, and poll again.
const IDLE_POLL: Duration = Duration::from_secs(5);

/// A callback that receives a frame and its sender.
pub type OnFrame<'a> = &'a (dyn Fn(NodeKey, &[u8]) + Send + Sync);

/// A node's connections to its peers.
///
/// Every call fails if the node is unreachable, or if the credentials do not allow it.
#[async_trait]
pub trait PeerLink: Send + Sync {
    /// The connected peers, each with its IP address and port. The address is `None` for an onion
    /// service.
    async fn peers(&self) -> Result<BTreeMap<NodeKey, Option<SocketAddr>>>;

    /// Sends one frame of the agents' transport.
    ///
    /// # Errors
    /// The peer is not connected.
    async fn send_frame(&self, peer: NodeKey, frame: &[u8]) -> Result<()>;

    /// Passes each incoming frame to `received`, in order, until the node stops.
    async fn receive_frames(&self, received: OnFrame<'_>) -> Result<()>;

    /// A node's announced addresses, each `host:port`.
    async fn addresses_of(&self, node: NodeKey) -> Result<Vec<String>> {
        let _ = node;
        Ok(Vec::new())
    }

    /// Connects this node to another at `host:port`, unless they are connected.
    ///
    /// # Errors
    /// The other node is unreachable.
    async fn connect_to(&self, node: NodeKey, address: &str) -> Result<()> {
        let _ = (node, address);
        Err(Error::Refused("it cannot connect to peers".into()))
    }
}

#[async_trait]
impl PeerLink for crate::lnd::peers::Peers {
    async fn peers(&self) -> Result<BTreeMap<NodeKey, Option<SocketAddr>>> {
        let connected = self.connected().await.map_err(lnd::to_node_error)?;
        Ok(connected.into_iter().collect())
    }

    async fn send_frame(&self, peer: NodeKey, frame: &[u8]) -> Result<()> {
        self.send(peer, FRAME_TYPE, frame).await.map_err(lnd::to_node_error)
    }

    async fn receive_frames(&self, received: OnFrame<'_>) -> Result<()> {
        let ended = self.listen(FRAME_TYPE, |peer, data| received(peer, data));
        ended.await.map_err(lnd::to_node_error)
    }

    async fn addresses_of(&self, node: NodeKey) -> Result<Vec<String>> {
        self.addresses(node).await.map_err(lnd::to_node_error)
    }

    async fn connect_to(&self, node: NodeKey, address: &str) -> Result<()> {
        self.connect(node, address).await.map_err(lnd::to_node_error)
    }
}

#[async_trait]
impl PeerLink for crate::cln::peers::Peers {
    async fn peers(&self) -> Result<BTreeMap<NodeKey, Option<SocketAddr>>> {
        let connected = self.connected().await.map_err(cln::to_node_error)?;
        Ok(connected.into_iter().filter_map(|(peer, at)| Some((peer.parse().ok()?, at))).collect())
    }

    async fn send_frame(&self, peer: NodeKey, frame: &[u8]) -> Result<()> {
        let message = format!("{FRAME_TYPE:04x}{}", hex::encode(frame));
        self.send(&peer.to_string(), &message).await.map_err(cln::to_node_error)
    }

    async fn receive_frames(&self, received: OnFrame<'_>) -> Result<()> {
        loop {
            let started = tokio::time::Instant::now();
            match self.frames().await {
                Ok(frames) => deliver_frames(frames, received),
                Err(_) if started.elapsed() >= IDLE_POLL => {}
                Err(error) => return Err(plugin_error(error)),
            }
        }
    }

    async fn addresses_of(&self, node: NodeKey) -> Result<Vec<String>> {
        self.addresses(&node.to_string()).await.map_err(cln::to_node_error)
    }

    async fn connect_to(&self, node: NodeKey, address: &str) -> Result<()> {
        self.connect(&node.to_string(), address).await.map_err(cln::to_node_error)
    }
}

fn plugin_error(error: crate::cln::Error) -> Error {
    match error {
        crate::cln::Error::Unimplemented { .. } => Error::Refused(
            "debal-hold-1 is not running on this node, or is older than this agent".into(),
        ),
        other => cln::to_node_error(other),
    }
}

/// Passes on the messages that are frames. Each is a peer's key and a message, both in hex.
fn deliver_frames(messages: impl IntoIterator<Item = (String, String)>, to: OnFrame<'_>) {
    for (peer, message) in messages {
        if let (Ok(peer), Ok(message)) = (peer.parse(), hex::decode(message))
            && let Some(payload) = message.strip_prefix(&FRAME_TYPE.to_be_bytes())
        {
            to(peer, payload);
        }
    }
}
