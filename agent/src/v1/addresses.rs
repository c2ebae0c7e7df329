//! The members' IP addresses, kept across restarts so that no bootstrap member has to be online.
//!
//! The file is only a cache: one line per address, and a line that does not parse is skipped.

use debal_net::{NetHandle, PeerKey};
use debal_protocol::NodeId;
use std::path::PathBuf;
use std::time::Duration;

/// Its name in the data directory.
pub(crate) const FILE_NAME: &str = "peers.txt";
/// Room for eight addresses of each member of the largest roster.
const LINES_MAX: usize = 2_048;
const MAX_BYTES: u64 = 1 << 20;
/// Changes within this time are written together.
const WRITE_PAUSE: Duration = Duration::from_secs(1);

/// Gives the network the stored addresses, then stores new ones until the network ends.
pub(crate) async fn keep(path: PathBuf, net: NetHandle) {
    let stored = debal_text::read(&path, MAX_BYTES).unwrap_or_default();
    let parse = |line: &str| {
        let (node, address) = line.split_once(' ')?;
        Some((PeerKey(node.parse::<NodeId>().ok()?.0), address.trim().parse().ok()?))
    };
    let stored: Vec<(PeerKey, debal_net::Multiaddr)> =
        stored.lines().filter_map(parse).take(LINES_MAX).collect();
    for (peer, address) in &stored {
        net.remember(*peer, address.clone());
        // The network's queue of orders is shorter than the file may be.
        tokio::task::yield_now().await;
    }
    let mut current = net.peer_addresses();
    while current.changed().await.is_ok() {
        let seen = current.borrow_and_update().clone();
        let fresh = seen.iter().flat_map(|(peer, all)| all.iter().map(move |it| (peer, it)));
        let older = stored.iter().filter(|(peer, _)| !seen.contains_key(peer));
        let lines = fresh.chain(older.map(|(peer, address)| (peer, address))).take(LINES_MAX);
        let text: String = lines.map(|(peer, at)| format!("{} {at}\n", NodeId(peer.0))).collect();
        if let Err(error) = tokio::fs::write(&path, text).await {
            tracing::warn!(%error, path = %path.display(), "failed to save the members' addresses");
        }
        tokio::time::sleep(WRITE_PAUSE).await;
    }
}
