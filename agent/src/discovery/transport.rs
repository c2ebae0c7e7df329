//! The transport of libp2p over the node's own connections.

use crate::keys::LightningKey;
use crate::node::PeerLink;
use debal_net::{LightningLink, LightningTransport};
use std::sync::Arc;
use std::time::Duration;

/// Lets the subscription begin before an answer can come.
pub(crate) const SUBSCRIBE_PAUSE: Duration = Duration::from_millis(500);
/// Pause before a node that is offline is subscribed to again.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(2);

/// A transport whose frames leave through the node.
pub(crate) fn over(peers: Arc<dyn PeerLink>) -> (LightningLink, LightningTransport) {
    LightningLink::new(move |to, frame| {
        let peers = Arc::clone(&peers);
        Box::pin(async move {
            peers.send_frame(LightningKey(to.key()), &frame).await.map_err(std::io::Error::other)
        })
    })
}
