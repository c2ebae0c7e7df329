//! Has the Lightning node connect to another member's node.

use super::addresses::AddressPolicy;
use crate::sync::lock;
use debal_lightning::node::peers::PeerLink;
use debal_types::NodeKey;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

/// The addresses to try before those in the channel graph.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KnownAddresses {
    /// The addresses from the operator's list, or from the invitation that the operator has used.
    pub(super) invited: Vec<String>,
    /// The addresses from the member itself.
    pub(super) announced: Vec<String>,
}

/// Allows one dial of each node at a time. Each further connection would end the one before it,
/// and over Tor a dial takes half a minute.
#[derive(Default)]
pub(super) struct NodeDialer {
    running: Mutex<BTreeMap<NodeKey, Weak<tokio::sync::Mutex<()>>>>,
}

impl NodeDialer {
    fn lock_of(&self, key: NodeKey) -> Arc<tokio::sync::Mutex<()>> {
        let mut running = lock(&self.running);
        running.retain(|_, lock| lock.strong_count() > 0);
        let lock = running.get(&key).and_then(Weak::upgrade).unwrap_or_default();
        running.insert(key, Arc::downgrade(&lock));
        lock
    }

    pub(super) fn is_dialling(&self, key: NodeKey) -> bool {
        let running = lock(&self.running);
        running.get(&key).is_some_and(|lock| lock.strong_count() > 0)
    }

    /// Connects our node to a member's. The error is for the operator, and names the node that has
    /// failed.
    pub(super) async fn connect(
        &self,
        node: &dyn PeerLink,
        key: NodeKey,
        known: KnownAddresses,
        policy: AddressPolicy,
    ) -> Result<(), String> {
        let lock = self.lock_of(key);
        let _only_dial = lock.lock().await;
        let mut in_graph = node.addresses_of(key).await.unwrap_or_default();
        in_graph.truncate(debal_protocol::group::limits::ADDRESSES);
        let invited = known.invited.into_iter().map(|host| (host, policy.for_invitation()));
        let others = known.announced.into_iter().chain(in_graph).map(|host| (host, policy));
        let mut tried = Vec::new();
        let mut node_error = None;
        let mut skipped = None;
        // Multiaddrs are the addresses of the agent, and not of the node.
        for (address, policy) in invited.chain(others).filter(|(host, _)| !host.starts_with('/')) {
            if tried.contains(&address) {
                continue;
            }
            let targets = policy.targets(&address).await.unwrap_or_else(|reason| {
                skipped = Some(format!("{address} is not dialled: {reason}"));
                Vec::new()
            });
            tried.push(address);
            for target in targets {
                node_error = Some(match node.connect_to(key, &target).await {
                    Ok(()) => return Ok(()),
                    // A call that times out looks the same as an outage of our own node.
                    Err(debal_lightning::node::Error::Unavailable(_)) => match node.peers().await {
                        Ok(peers) if peers.contains_key(&key) => return Ok(()),
                        Ok(_) => format!("{target}: no connection in time"),
                        Err(error) => return Err(format!("your own node cannot dial: {error}")),
                    },
                    Err(error) => format!("{target}: {error}"),
                });
            }
        }
        let reason = node_error.or(skipped).unwrap_or_else(|| "it has no known address".to_owned());
        let reason = debal_text::visible(&reason);
        tracing::debug!(%key, %reason, "a member's node is unreachable");
        Err(format!("node {key} is unreachable ({reason})"))
    }
}
