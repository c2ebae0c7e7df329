//! Who of the Lightning node's peers is which member.
//!
//! Only pairs that both keys have signed may enter.

use crate::v1::driver::DriverHandle;
use debal_htlc::{KeyBinding, LightningKey};
use debal_protocol::node::NodeProof;
use debal_protocol::{Digest, NodeId};
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

/// Members show their nodes when they connect: a newcomer is known after this time.
const LEARN_EVERY: Duration = Duration::from_secs(5);

/// Members by both names. Clones share their content.
#[derive(Clone, Debug, Default)]
pub struct Members(Arc<RwLock<Names>>);

#[derive(Debug, Default)]
struct Names {
    keys: BTreeMap<NodeId, LightningKey>,
    nodes: BTreeMap<LightningKey, NodeId>,
}

impl Members {
    /// Adds a member, or a new Lightning key of one.
    pub fn insert(&self, node: NodeId, key: LightningKey) {
        let mut names = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(old) = names.keys.insert(node, key) {
            names.nodes.remove(&old);
        }
        if let Some(old) = names.nodes.insert(key, node).filter(|old| *old != node) {
            names.keys.remove(&old);
        }
    }

    /// The Lightning key of a member.
    #[must_use]
    pub fn key(&self, node: &NodeId) -> Option<LightningKey> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).keys.get(node).copied()
    }

    /// All members whose Lightning key is known.
    pub(crate) fn all(&self) -> BTreeMap<NodeId, LightningKey> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).keys.clone()
    }

    /// The member behind a Lightning key.
    #[must_use]
    pub fn node(&self, key: &LightningKey) -> Option<NodeId> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).nodes.get(key).copied()
    }
}

/// Learns the Lightning nodes of members that joined later, as they show them. A proof is believed
/// if both keys have signed it for this network.
pub async fn learn(members: Members, driver: DriverHandle, network: Digest) {
    let mut seen: BTreeMap<NodeId, NodeProof> = BTreeMap::new();
    // It ends with the driver.
    while let Ok(shown) = driver.look(|node, _| node.shown_proofs()).await {
        for (node, proof) in shown {
            if seen.get(&node) == Some(&proof) {
                continue;
            }
            let read = serde_json::from_slice::<KeyBinding>(&proof).map_err(|e| e.to_string());
            let checked = read.and_then(|binding| {
                binding.verify(&node, &network).map_err(|error| error.to_string())?;
                Ok(binding.key)
            });
            match checked {
                Ok(key) => {
                    let member = node.short();
                    tracing::info!(%member, node = %key, "verified a member's Lightning node");
                    members.insert(node, key);
                }
                Err(error) => {
                    tracing::warn!(member = %node.short(), %error, "invalid Lightning node proof");
                }
            }
            seen.insert(node, proof);
        }
        tokio::time::sleep(LEARN_EVERY).await;
    }
}

impl FromIterator<(NodeId, LightningKey)> for Members {
    fn from_iter<I: IntoIterator<Item = (NodeId, LightningKey)>>(pairs: I) -> Self {
        let members = Self::default();
        pairs.into_iter().for_each(|(node, key)| members.insert(node, key));
        members
    }
}
