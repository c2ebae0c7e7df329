//! Custom messages to the peers that a cluster has connected. The node dials no others.

use async_trait::async_trait;
use debal_lightning::ldk::wire::peers::Frame;
use debal_lightning::ldk::{CallError, LdkNode};
use debal_lightning::node::peers::{OnFrame, PeerLink};
use debal_lightning::node::{Error, Result};
use debal_types::NodeKey;
use std::collections::BTreeMap;
use std::net::SocketAddr;

pub(crate) struct LdkPeers(pub(crate) LdkNode);

fn link_error(error: CallError) -> Error {
    match error {
        CallError::Refused(refusal) => refusal.into(),
        CallError::NotAsked(..) | CallError::Lost(_) => Error::Unavailable(error.to_string()),
    }
}

#[async_trait]
impl PeerLink for LdkPeers {
    async fn peers(&self) -> Result<BTreeMap<NodeKey, Option<SocketAddr>>> {
        let peers = self.0.connected_peers().await.map_err(link_error)?;
        Ok(peers.into_iter().map(|peer| (peer, None)).collect())
    }

    async fn send_frame(&self, peer: NodeKey, frame: &[u8]) -> Result<()> {
        self.0.send_frame(Frame { peer, payload: frame.to_vec() }).await.map_err(link_error)
    }

    async fn receive_frames(&self, received: OnFrame<'_>) -> Result<()> {
        let ended = self.0.receive_frames(|frame| received(frame.peer, &frame.payload));
        ended.await.map_err(link_error)
    }
}
