//! Whose Lightning node is whose, for members that the founding file does not name.
//!
//! Both keys sign; the agent checks that, for the core knows no Lightning keys. What is shown here
//! must never be believed here.

use super::super::Node;
use crate::bounded::Bounded;
use crate::ids::Epoch;
use crate::limits::{NODE_PROOF_MAX_BYTES, ROSTER_MAX};
use crate::message::Message;
use crate::reject::Reject;
use crate::time::Now;
use debal_crypto::NodeId;
use std::collections::BTreeMap;

/// A proof as it travels.
pub type NodeProof = Bounded<u8, NODE_PROOF_MAX_BYTES>;

/// Proofs, ours and others'.
#[derive(Debug, Default)]
pub(in crate::node) struct Keys {
    own: Option<NodeProof>,
    /// Epoch in which everybody who is connected was shown it.
    told: Option<Epoch>,
    shown: BTreeMap<NodeId, NodeProof>,
}

impl Node {
    /// This node shows the other members whose Lightning node it uses.
    #[must_use]
    pub fn showing(mut self, proof: Option<NodeProof>) -> Self {
        self.rail.legs.keys.own = proof;
        self
    }

    /// What members have shown since the start, for the agent to check.
    #[must_use]
    pub fn shown_proofs(&self) -> Vec<(NodeId, NodeProof)> {
        self.rail.legs.keys.shown.iter().map(|(node, proof)| (*node, proof.clone())).collect()
    }

    pub(in crate::node) fn on_node_key(
        &mut self,
        from: NodeId,
        proof: NodeProof,
    ) -> Result<(), Reject> {
        if self.over_lightning().is_none() {
            return Err(Reject::unfitting("node_key", "this network settles on its ledger"));
        }
        let shown = &mut self.rail.legs.keys.shown;
        if shown.get(&from) == Some(&proof) {
            return Err(Reject::Duplicate);
        }
        if shown.len() >= ROSTER_MAX && !shown.contains_key(&from) {
            return Err(Reject::Full("proofs of Lightning nodes"));
        }
        shown.insert(from, proof);
        Ok(())
    }

    /// A member is connected.
    pub(in crate::node) fn show_key(&mut self, peer: NodeId, now: Now) {
        if let Some(proof) = self.rail.legs.keys.own.clone() {
            self.send_at_once(peer, Message::NodeKey(proof), now);
        }
    }

    /// Once an epoch: who took us for a stranger before may know us as a member by now.
    pub(in crate::node) fn show_key_to_all(&mut self, now: Now) {
        let epoch = self.epoch(now);
        if self.rail.legs.keys.told.replace(epoch) != Some(epoch) {
            let peers: Vec<NodeId> = self.rail.peers_up.iter().copied().collect();
            peers.into_iter().for_each(|peer| self.show_key(peer, now));
        }
    }
}
