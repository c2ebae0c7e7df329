//! Passes the node's custom messages to the transport, from the nodes that may send them.
//!
//! Other nodes get no response, so they neither learn that this one runs DEBAL nor cost it memory.

use super::direct::DirectLink;
use crate::discovery::transport::RETRY_AFTER;
use debal_cycles::NodeKey;
use debal_htlc::LightningKey;
use debal_net::{LightningLink, LightningPeer};
use debal_settle::peers::PeerLink;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The maximum number of unknown nodes accepted at once while an invitation is valid.
const MAX_UNKNOWN_NODES: usize = 16;
/// The time that an unknown node has to join.
pub(super) const UNKNOWN_NODE_TIMEOUT: Duration = Duration::from_secs(60);
/// The bytes that it may send in that time; a handshake and a request take about 3 kB.
const UNKNOWN_NODE_BYTES: usize = 64 << 10;

#[derive(Default)]
struct Senders {
    known: BTreeSet<NodeKey>,
    invitation_open: bool,
    /// The time of first contact and the bytes received.
    unknown: BTreeMap<NodeKey, (Instant, usize)>,
    problem: Option<String>,
}

/// The senders whose frames are accepted. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct FrameFilter(Arc<Mutex<Senders>>);

impl FrameFilter {
    fn senders(&self) -> MutexGuard<'_, Senders> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set(&self, known: BTreeSet<NodeKey>, invitation_open: bool) {
        let mut senders = self.senders();
        (senders.known, senders.invitation_open) = (known, invitation_open);
    }

    /// The error that prevents receiving messages, if any.
    pub(super) fn problem(&self) -> Option<String> {
        self.senders().problem.clone()
    }

    fn admits(&self, node: NodeKey, bytes: usize, now: Instant) -> bool {
        let mut senders = self.senders();
        if senders.known.contains(&node) {
            return true;
        }
        let Senders { known, invitation_open, unknown, .. } = &mut *senders;
        unknown.retain(|node, (since, _)| {
            now - *since < UNKNOWN_NODE_TIMEOUT && !known.contains(node)
        });
        if !*invitation_open || (unknown.len() >= MAX_UNKNOWN_NODES && !unknown.contains_key(&node))
        {
            return false;
        }
        let (_, sent) = unknown.entry(node).or_insert((now, 0));
        *sent = sent.saturating_add(bytes);
        *sent <= UNKNOWN_NODE_BYTES
    }

    /// Runs until the task is dropped.
    pub(super) async fn forward(
        self,
        peers: Arc<dyn PeerLink>,
        link: LightningLink,
        direct: Arc<DirectLink>,
    ) {
        let _listening = direct.session_listens();
        let received = |from: LightningKey, frame: &[u8]| {
            let node = NodeKey::from(from.0);
            if !direct.receive(node, frame) && self.admits(node, frame.len(), Instant::now()) {
                link.receive(LightningPeer::new(from.0), frame);
            }
        };
        loop {
            let mut receiving = peers.receive_frames(&received);
            // A subscription that fails does so at once.
            let ended = match tokio::time::timeout(RETRY_AFTER, &mut receiving).await {
                Ok(ended) => ended,
                Err(_) => {
                    self.senders().problem = None;
                    receiving.await
                }
            };
            link.reset();
            self.senders().problem = ended.err().map(|error| error.to_string());
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_are_heard_only_during_an_invitation_and_within_limits() {
        let (filter, now) = (FrameFilter::default(), Instant::now());
        let node = |number: u8| NodeKey::from([number; 33]);
        filter.set([node(0)].into(), false);
        assert!(filter.admits(node(0), 1 << 20, now) && !filter.admits(node(1), 1, now));
        filter.set([node(0)].into(), true);
        assert_eq!(
            (1..=255).filter(|it| filter.admits(node(*it), 1, now)).count(),
            MAX_UNKNOWN_NODES
        );
        assert_eq!((0..100).filter(|_| filter.admits(node(1), 1_024, now)).count(), 63);
        assert!(filter.admits(node(0), 1, now));
        assert!(filter.admits(node(255), 1, now + UNKNOWN_NODE_TIMEOUT));
    }
}
