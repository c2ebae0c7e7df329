//! Implements [`MemberNode`] for Core Lightning.

mod alone;

use crate::cln::Timeouts;
use crate::cln::payments::{OpenChannel, Payments};
use crate::node::{Channels, Error, LightningChannel, LightningNode, MemberNode, Occupied, Result};
use async_trait::async_trait;
use debal_types::Height;
use debal_types::{ChannelId, Msat, NodeKey};
use std::path::PathBuf;
use std::sync::Arc;

/// One Core Lightning node.
pub struct ClnNode {
    calls: Arc<Payments>,
    socket: PathBuf,
}

impl std::fmt::Debug for ClnNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ClnNode({:?})", self.calls)
    }
}

impl ClnNode {
    /// Creates a client for the node's socket, without connecting.
    #[must_use]
    pub fn new(socket: PathBuf, limits: Timeouts) -> Self {
        let calls = Arc::new(Payments::new(socket.clone(), limits));
        Self { calls, socket }
    }
}

/// Converts the error of a call that moves no funds, and so cannot be ambiguous.
pub(crate) fn to_node_error(error: crate::cln::Error) -> Error {
    use crate::cln::Error as Cln;
    match error {
        Cln::Refused { reason, .. } | Cln::Invalid(reason) => Error::Refused(reason),
        Cln::Unavailable { reason } => Error::Unavailable(reason),
        other => Error::Unavailable(other.to_string()),
    }
}

fn key(text: &str) -> Result<NodeKey> {
    text.parse().map_err(|_| Error::Refused(format!("{text:?} is not a node's public key")))
}

fn to_channel(open: &OpenChannel) -> Result<LightningChannel> {
    Ok(LightningChannel {
        channel: ChannelId(open.channel_id),
        peer: key(&open.peer)?,
        capacity_msat: Msat(open.capacity_msat),
        local_msat: Msat(open.ours_msat),
        remote_msat: Msat(open.theirs_msat),
        can_send_msat: Msat(open.can_send_msat),
        can_receive_msat: Msat(open.can_receive_msat),
        usable: open.active,
        open_htlcs: u32::try_from(open.htlcs.len()).unwrap_or(u32::MAX),
    })
}

#[async_trait]
impl MemberNode for ClnNode {
    async fn info(&self) -> Result<LightningNode> {
        let identity = self.calls.get_info().await.map_err(to_node_error)?;
        Ok(LightningNode {
            key: key(&identity.node)?,
            alias: identity.alias,
            implementation: format!("core lightning {}", identity.version_text),
            // Use the name that lnd has for this network.
            chain: if identity.network == "bitcoin" { "mainnet".into() } else { identity.network },
            height: Height(identity.block_height),
            synced: identity.synced_to_chain,
        })
    }

    async fn channels(&self) -> Result<Channels> {
        let height = Height(self.calls.get_info().await.map_err(to_node_error)?.block_height);
        let open = self.calls.list_channels().await.map_err(to_node_error)?;
        let mut channels = open.iter().map(to_channel).collect::<Result<Vec<_>>>()?;
        channels.sort_by_key(|channel| channel.channel);
        Ok(Channels { height, channels })
    }

    async fn occupy(&self, _: &str) -> Result<Occupied> {
        Ok(alone::lock_node(&self.socket))
    }

    async fn sign(&self, text: &str) -> Result<String> {
        self.calls.sign_message(text).await.map_err(to_node_error)
    }
}
