//! The private channels over which a rebate can be routed (U5).
//!
//! A private channel *counts* while we trust both its ends and both have agreed to share it with a
//! group. Such channels are stored, because a debt can outlive that agreement, the membership and
//! the process.

use crate::sync::lock;
use debal_protocol::cycles::private::{AgreedChannel, Forwarding};
use debal_rebalance::group::PrivateGraph;
use debal_types::{ChannelId, NodeKey};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::sync::Mutex;

/// A channel is kept for this long after it last counted.
const KEPT_MS: u64 = 90 * 86_400_000;
/// The most channels that are kept. Beyond that, the oldest are dropped.
const CHANNELS: usize = 4_096;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Known {
    #[serde(with = "StoredChannel")]
    channel: AgreedChannel,
    /// Our node's id for the channel, if it is one of ours. The group knows it by `channel.name`.
    own_id: Option<ChannelId>,
    /// When the channel ceased to count; `None` while it counts.
    ended_ms: Option<u64>,
}

/// The form of an [`AgreedChannel`] in the file.
#[derive(Serialize, Deserialize)]
#[serde(remote = "AgreedChannel")]
struct StoredChannel {
    name: ChannelId,
    capacity_sat: u64,
    #[serde(with = "stored_ends")]
    ends: [NodeKey; 2],
    forwarding: [Forwarding; 2],
}

/// Stores each node key as its first byte and a list of its other 32 bytes, instead of as hex.
mod stored_ends {
    use debal_types::NodeKey;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub fn serialize<S: Serializer>(ends: &[NodeKey; 2], to: S) -> Result<S::Ok, S::Error> {
        ends.map(|NodeKey([parity, x @ ..])| (parity, x)).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<[NodeKey; 2], D::Error> {
        let ends = <[(u8, [u8; 32]); 2]>::deserialize(from)?;
        Ok(ends.map(|(parity, x)| {
            let mut bytes = [parity; 33];
            bytes[1..].copy_from_slice(&x);
            NodeKey(bytes)
        }))
    }
}

pub(super) struct RebateChannels {
    file: PathBuf,
    known: Mutex<Vec<Known>>,
}

impl RebateChannels {
    /// Reads the stored channels. A missing or damaged file costs only the routes to former
    /// members.
    pub(super) fn open(file: PathBuf) -> Self {
        let known = std::fs::read(&file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Self { file, known: Mutex::new(known.unwrap_or_default()) }
    }

    /// Takes the channels that count now, and deletes those that have expired.
    pub(super) fn remember(&self, graph: &PrivateGraph, now_ms: u64) {
        let current = graph.channels.iter().map(|(name, channel)| Known {
            channel: *channel,
            own_id: graph.own_ids.get(name).copied(),
            ended_ms: None,
        });

        let mut known = lock(&self.known);
        let before = known.clone();
        // Entries that still count are replaced by `current` below. The others are marked as ended
        // now, unless they had ended before.
        known.retain_mut(|earlier| {
            let ended_ms = *earlier.ended_ms.get_or_insert(now_ms);
            !graph.channels.contains_key(&earlier.channel.name)
                && now_ms.saturating_sub(ended_ms) < KEPT_MS
        });
        known.splice(..0, current);
        known.truncate(CHANNELS);
        if *known == before {
            return;
        }

        let bytes = serde_json::to_vec(&*known).unwrap_or_default();
        if let Err(error) = debal_text::replace(&self.file, &bytes) {
            tracing::warn!(%error, "cannot store the private channels for routing rebates");
        }
    }

    pub(super) fn graph(&self, now_ms: u64) -> PrivateGraph {
        let mut graph = PrivateGraph::default();
        for Known { channel, own_id, ended_ms } in lock(&self.known).iter().copied() {
            if ended_ms.is_none_or(|ended_ms| now_ms.saturating_sub(ended_ms) < KEPT_MS) {
                graph.channels.insert(channel.name, channel);
                graph.own_ids.extend(own_id.map(|id| (channel.name, id)));
            }
        }
        graph
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_protocol::cycles::private::private_name;

    #[test]
    fn a_channel_outlasts_its_agreement_and_a_restart_by_ninety_days() {
        let directory = tempfile::tempdir().unwrap();
        let open = || RebateChannels::open(directory.path().join("channels.json"));
        let name = private_name("ab:0");
        let ends = [NodeKey([2; 33]), NodeKey([3; 33])];
        let channel = AgreedChannel { name, capacity_sat: 1, ends, forwarding: Default::default() };
        let graph = PrivateGraph {
            channels: [(name, channel)].into(),
            own_ids: [(name, ChannelId(7))].into(),
        };

        open().remember(&graph, 0);
        let stored = std::fs::read_to_string(directory.path().join("channels.json")).unwrap();
        assert!(stored.contains(r#""ends":[[2,[2,2,"#), "{stored}");

        open().remember(&PrivateGraph::default(), KEPT_MS);
        assert_eq!(open().graph(2 * KEPT_MS - 1), graph);
        assert_eq!(open().graph(2 * KEPT_MS), PrivateGraph::default());

        open().remember(&PrivateGraph::default(), 2 * KEPT_MS);
        assert!(lock(&open().known).is_empty());
    }
}
