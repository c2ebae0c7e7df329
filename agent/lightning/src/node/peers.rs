//! Messages between the agents of two peers, over the connection that their nodes have anyway.

use crate::node::{Error, Result};
use crate::node::{cln, lnd};
use async_trait::async_trait;
use debal_types::NodeKey;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// The custom message type of the frames that carry the agents' connections. It is odd, so a node
/// without an agent ignores it (BOLT 1).
const FRAME: u16 = 0xdebd;
/// A poll of Core Lightning that fails later than this has merely timed out.
const IDLE_POLL: Duration = Duration::from_secs(5);

/// Takes a peer's frame.
pub type OnFrame<'a> = &'a (dyn Fn(NodeKey, &[u8]) + Send + Sync);

/// A node's connections to its peers.
#[async_trait]
pub trait PeerLink: Send + Sync {
    /// Connected peers, each with the far end of its connection unless that is an onion service.
    ///
    /// # Errors
    /// The node does not answer, or the credentials do not allow it.
    async fn peers(&self) -> Result<BTreeMap<NodeKey, Option<SocketAddr>>>;

    /// Sends one frame of the agents' transport.
    ///
    /// # Errors
    /// As above, or the peer is not connected.
    async fn send_frame(&self, peer: NodeKey, frame: &[u8]) -> Result<()>;

    /// Hands over each frame that comes, in order, until the node is gone.
    ///
    /// # Errors
    /// As above.
    async fn receive_frames(&self, received: OnFrame<'_>) -> Result<()>;

    /// A node's announced addresses, each `host:port`.
    ///
    /// # Errors
    /// As above.
    async fn addresses_of(&self, node: NodeKey) -> Result<Vec<String>> {
        let _ = node;
        Ok(Vec::new())
    }

    /// Connects this node to another at `host:port`, unless they are connected.
    ///
    /// # Errors
    /// As above, or the other node is not there.
    async fn connect_to(&self, node: NodeKey, address: &str) -> Result<()> {
        let _ = (node, address);
        Err(Error::Refused("it cannot connect to peers".into()))
    }
}

#[async_trait]
impl PeerLink for crate::lnd::peers::Peers {
    async fn peers(&self) -> Result<BTreeMap<NodeKey, Option<SocketAddr>>> {
        let connected = self.connected().await.map_err(lnd::port_error)?;
        Ok(connected.into_iter().collect())
    }

    async fn send_frame(&self, peer: NodeKey, frame: &[u8]) -> Result<()> {
        self.send(peer, FRAME, frame).await.map_err(lnd::port_error)
    }

    async fn receive_frames(&self, received: OnFrame<'_>) -> Result<()> {
        let ended = self.listen(FRAME, |peer, data| received(peer, data));
        ended.await.map_err(lnd::port_error)
    }

    async fn addresses_of(&self, node: NodeKey) -> Result<Vec<String>> {
        self.addresses(node).await.map_err(lnd::port_error)
    }

    async fn connect_to(&self, node: NodeKey, address: &str) -> Result<()> {
        self.connect(node, address).await.map_err(lnd::port_error)
    }
}

#[async_trait]
impl PeerLink for crate::cln::peers::Peers {
    async fn peers(&self) -> Result<BTreeMap<NodeKey, Option<SocketAddr>>> {
        let connected = self.connected().await.map_err(cln::port_error)?;
        Ok(connected.into_iter().filter_map(|(peer, at)| Some((peer.parse().ok()?, at))).collect())
    }

    async fn send_frame(&self, peer: NodeKey, frame: &[u8]) -> Result<()> {
        let message = format!("{FRAME:04x}{}", hex::encode(frame));
        self.send(&peer.to_string(), &message).await.map_err(cln::port_error)
    }

    async fn receive_frames(&self, received: OnFrame<'_>) -> Result<()> {
        loop {
            let asked = tokio::time::Instant::now();
            match self.frames().await {
                Ok(frames) => hand_over(frames, received),
                Err(_) if asked.elapsed() >= IDLE_POLL => {}
                Err(error) => return Err(plugin_error(error)),
            }
        }
    }

    async fn addresses_of(&self, node: NodeKey) -> Result<Vec<String>> {
        self.addresses(&node.to_string()).await.map_err(cln::port_error)
    }

    async fn connect_to(&self, node: NodeKey, address: &str) -> Result<()> {
        self.connect(&node.to_string(), address).await.map_err(cln::port_error)
    }
}

fn plugin_error(error: crate::cln::Error) -> Error {
    match error {
        crate::cln::Error::Unimplemented { .. } => Error::Refused(
            "debal-hold-1 is not running on this node, or is older than this agent".into(),
        ),
        other => cln::port_error(other),
    }
}

/// Passes on the frames among the messages; keys and messages are in hex.
fn hand_over(messages: impl IntoIterator<Item = (String, String)>, to: OnFrame<'_>) {
    for (peer, message) in messages {
        if let (Ok(peer), Ok(message)) = (peer.parse(), hex::decode(message))
            && let Some(payload) = message.strip_prefix(&FRAME.to_be_bytes())
        {
            to(peer, payload);
        }
    }
}
