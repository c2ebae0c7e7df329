//! Ways in which a real node's records fail its agent: deleted, unreadable, or behind the chain.

use super::Lightning;
use crate::{Error, Incoming, LightningKey, Outgoing, Result};
use debal_protocol::LockHash;

impl Lightning {
    /// Extra HTLCs have grown the invoice under this hash beyond what a client reads. It can still
    /// be claimed.
    pub fn bloat_invoice(&mut self, node: LightningKey, hash: LockHash) {
        if let Some(node) = self.nodes.get_mut(&node) {
            node.bloated.insert(hash);
        }
    }

    /// The operator deletes all payments and invoices that have ended.
    pub fn delete_records(&mut self, node: LightningKey) {
        let Some(node) = self.nodes.get_mut(&node) else { return };
        node.sent.retain(|_, sent| matches!(sent.state, Outgoing::Unknown | Outgoing::InFlight));
        node.holds.retain(|_, held| !matches!(held.state, Incoming::Claimed | Incoming::GivenBack));
    }

    /// Whether the node reports that it has caught up with the chain.
    pub fn set_synced(&mut self, node: LightningKey, synced: bool) {
        if let Some(node) = self.nodes.get_mut(&node) {
            node.syncing = !synced;
        }
    }

    pub(super) fn is_synced(&self, node: LightningKey) -> bool {
        self.nodes.get(&node).is_some_and(|node| !node.syncing)
    }

    pub(super) fn read_invoice(&self, node: LightningKey, hash: LockHash) -> Result<Incoming> {
        if self.nodes.get(&node).is_some_and(|node| node.bloated.contains(&hash)) {
            return Err(Error::Unavailable("the invoice is too large to read".to_owned()));
        }
        Ok(self.state(node, hash).incoming)
    }
}
