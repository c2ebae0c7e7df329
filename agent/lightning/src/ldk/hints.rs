//! Gives a node's router bounds on the liquidity of other nodes' channels.

use crate::ldk::CallError;
use crate::ldk::node::{LdkNode, TIMEOUT};
use debal_types::{ChannelId, NodeKey};
use serde::{Deserialize, Serialize};

/// Bounds on the liquidity of one direction of a channel.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Hint {
    /// The channel.
    pub channel: ChannelId,
    /// The node at which this direction ends.
    pub to: NodeKey,
    /// The lower bound.
    pub least_msat: u64,
    /// The upper bound.
    pub most_msat: u64,
}

/// The request that passes hints to a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hints {
    /// The hints. Those about unknown channels are ignored.
    pub hints: Vec<Hint>,
}

impl LdkNode {
    /// Makes the node's router use these hints for its next payments.
    pub async fn hint(&self, hints: Vec<Hint>) -> Result<(), CallError> {
        self.0.ask(&Hints { hints }, TIMEOUT).await
    }
}
