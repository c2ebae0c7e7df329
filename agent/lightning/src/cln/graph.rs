//! Reads single nodes and channels of the public graph.

use crate::cln::client::Cln;
use crate::cln::error::Result;
use crate::cln::info::MAX_ALIAS_CHARS;
use crate::cln::method::{LIST_CHANNELS, LIST_NODES};
use crate::cln::number::msat;
use debal_text::printable;
use debal_types::ChannelId;
use serde::Deserialize;
use serde_json::{Value, json};

/// A node of the graph.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GraphNode {
    /// The node's alias; empty if it has announced none.
    pub alias: String,
    /// The number of the node's channels.
    pub channels: u32,
    /// The total capacity of those channels.
    pub capacity_msat: u64,
}

/// One direction of a channel.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct HalfChannel {
    /// The key of the node that sets this direction's policy.
    pub source: String,
    /// The channel's capacity.
    #[serde(deserialize_with = "msat")]
    pub amount_msat: u64,
    /// The proportional fee, in parts per million.
    pub fee_per_millionth: u32,
    /// Whether this direction is enabled.
    pub active: bool,
}

#[derive(Deserialize)]
struct Channels {
    channels: Vec<HalfChannel>,
}

#[derive(Deserialize)]
struct Nodes {
    nodes: Vec<Node>,
}

#[derive(Deserialize)]
struct Node {
    #[serde(default)]
    alias: String,
}

impl Cln {
    async fn half_channels(&self, params: Value) -> Result<Vec<HalfChannel>> {
        let listed: Channels = self.call(LIST_CHANNELS, params).await?;
        Ok(listed.channels)
    }

    /// A node, with its channels counted; `None` if the graph does not know it.
    pub async fn graph_node(&self, key: &str) -> Result<Option<GraphNode>> {
        let listed: Nodes = self.call(LIST_NODES, json!({"id": key})).await?;
        let channels = self.half_channels(json!({"source": key})).await?;
        let alias = listed.nodes.first().map(|node| printable(&node.alias, MAX_ALIAS_CHARS));
        if alias.is_none() && channels.is_empty() {
            return Ok(None);
        }

        let sum = |sum: u64, channel: &HalfChannel| sum.saturating_add(channel.amount_msat);
        Ok(Some(GraphNode {
            alias: alias.unwrap_or_default(),
            channels: u32::try_from(channels.len()).unwrap_or(u32::MAX),
            capacity_msat: channels.iter().fold(0, sum),
        }))
    }

    /// Lists the channel directions that lead to the node `key`. Their policies are set by its
    /// peers.
    pub async fn channels_into(&self, key: &str) -> Result<Vec<HalfChannel>> {
        self.half_channels(json!({"destination": key})).await
    }

    /// Whether the node `by` has disabled its direction of a channel; `None` if the graph lacks it.
    pub async fn is_disabled_by(&self, channel_id: u64, by: &str) -> Result<Option<bool>> {
        let params = json!({"short_channel_id": ChannelId(channel_id).to_string()});
        let halves = self.half_channels(params).await?;
        Ok(halves.iter().find(|half| half.source == by).map(|half| !half.active))
    }
}
