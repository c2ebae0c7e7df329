//! Lists an LDK node's peers, and exchanges *frames* with them: the custom messages that DEBAL
//! agents send to each other. The requests are defined in [`crate::ldk::wire::peers`].

use crate::ldk::CallError;
use crate::ldk::call::read_line;
use crate::ldk::node::{LdkNode, TIMEOUT};
use crate::ldk::wire::peers::{Frame, PeerRequest};
use debal_types::NodeKey;
use serde_json::json;
use tokio::io::AsyncWriteExt as _;

impl LdkNode {
    /// The peers to which the node has a connection.
    pub async fn connected_peers(&self) -> Result<Vec<NodeKey>, CallError> {
        self.0.ask(&PeerRequest::ConnectedPeers {}, TIMEOUT).await
    }

    /// Sends a frame. Fails unless the peer is connected.
    pub async fn send_frame(&self, frame: Frame) -> Result<(), CallError> {
        self.0.ask(&PeerRequest::SendFrame(frame), TIMEOUT).await
    }

    /// Calls `received` with each incoming frame, in order. Returns when the node stops, or when it
    /// ends the subscription because we have fallen so far behind that it would have to skip a
    /// frame.
    pub async fn receive_frames(&self, mut received: impl FnMut(Frame)) -> Result<(), CallError> {
        let lost = || CallError::Lost(self.0.address());
        let request = format!("{}\n", json!(PeerRequest::SubscribeFrames {}));
        let mut connection = self.0.connect().await?;
        connection.get_mut().write_all(request.as_bytes()).await.map_err(|_| lost())?;

        while let Some(line) = read_line(&mut connection).await {
            received(serde_json::from_slice(&line).map_err(|_| lost())?);
        }
        Ok(())
    }
}
