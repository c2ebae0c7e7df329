//! Tells a node's search for routes what other nodes' channels carry.

use crate::ldk::CallError;
use crate::ldk::node::{LIMIT, LdkNode};
use debal_types::{ChannelId, NodeKey};
use serde::{Deserialize, Serialize};

/// What one direction of a channel carries.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Hint {
    /// The channel.
    pub channel: ChannelId,
    /// Towards this end.
    pub to: NodeKey,
    /// At least.
    pub least_msat: u64,
    /// At most.
    pub most_msat: u64,
}

/// The request.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hints {
    /// Those about unknown channels do nothing.
    pub hints: Vec<Hint>,
}

impl LdkNode {
    /// Lets the node's next payments go by these.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn hint(&self, hints: Vec<Hint>) -> Result<(), CallError> {
        self.0.ask(&Hints { hints }, LIMIT).await
    }
}
