//! Refuses a list with a mistyped key, or without this node.
//!
//! With a wrong digit in a partner's key, the agent would distrust that partner and vote to remove
//! it. So every command and the dashboard check a list here before they save it. Keys that are in a
//! saved list already are not checked again.

use super::{RingState, groups};
use crate::config::{Changes, ConfigError, Ring, RingName, SavedRing};
use debal_lightning::node::is_curve_point;
use debal_protocol::group::Group;
use debal_types::NodeKey;
use std::collections::BTreeSet;

/// A list that must not be saved.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ListError {
    #[error("no node can have the key {0}, so a digit is wrong. Ask its operator for the key")]
    OffCurve(NodeKey),
    #[error("the key {key} has a wrong digit: this node knows {known}")]
    Mistyped { key: NodeKey, known: NodeKey },
    #[error("a ring's list must include this node's own key, {0}")]
    LacksOwnKey(NodeKey),
    #[error(transparent)]
    Invalid(#[from] ConfigError),
}

/// Whether two keys differ in exactly one hex digit, which those of two nodes never do.
pub(in crate::group) fn differ_in_one_digit(one: NodeKey, other: NodeKey) -> bool {
    let differences = one.0.iter().zip(other.0).map(|(one, other)| one ^ other);
    differences.flat_map(|bits| [bits >> 4, bits & 0xf]).filter(|bits| *bits != 0).count() == 1
}

fn keys(rings: &[Ring]) -> impl Iterator<Item = NodeKey> {
    rings.iter().flat_map(|ring| ring.members.iter()).map(|node| node.key)
}

impl RingState {
    /// This node's key, if its node has responded or it has been in a group.
    pub(crate) const fn own_key(&self) -> Option<NodeKey> {
        self.own_key
    }

    /// Checks the lists among `settings`. `peers` are the nodes with which this one has a channel.
    pub(crate) fn check(
        &self,
        settings: &Changes,
        peers: impl Iterator<Item = NodeKey>,
    ) -> Result<(), ListError> {
        let is_changed = |name: &RingName| settings.contains_key(&name.key());
        let mut changed = SavedRing::after(&self.lists, settings)?;
        changed.retain(|ring| is_changed(&ring.name));
        // An invalid list must not keep the operator from replacing it.
        let before = SavedRing::after(&self.lists, &Changes::new()).unwrap_or_default();
        let saved: BTreeSet<NodeKey> = keys(&before).collect();

        let members = groups(&self.snapshots).flat_map(Group::members).map(|member| member.node);
        let known: BTreeSet<NodeKey> = members.chain(peers).chain(self.own_key).collect();
        for key in keys(&changed).filter(|key| !saved.contains(key) && !known.contains(key)) {
            if let Some(known) = known.iter().copied().find(|it| differ_in_one_digit(*it, key)) {
                return Err(ListError::Mistyped { key, known });
            }
            if !is_curve_point(key) {
                return Err(ListError::OffCurve(key));
            }
        }

        let lacks = |own: &NodeKey| {
            changed.iter().any(|ring| ring.members.iter().all(|node| node.key != *own))
        };
        self.own_key.filter(lacks).map_or(Ok(()), |own| Err(ListError::LacksOwnKey(own)))
    }
}
