//! The settings and key bindings of agents that settle legs over the Lightning nodes beside them.

use crate::error::ClusterError;
use debal_crypto::{Digest, Identity};
use debal_htlc::{HtlcNode, KeyBinding};
use debal_ldk_client::{LdkNetwork, LdkNode, NodePlace};
use serde::Serialize;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

/// The table `[lightning]` of an agent's configuration.
#[derive(Clone, Debug, Serialize)]
pub struct LightningTable {
    /// Agreed cycles move money.
    pub settle: bool,
    /// Where the agent's node listens.
    pub ldk: SocketAddr,
    /// File with the token that it wants to see.
    pub ldk_token: PathBuf,
    /// Most that may be locked with one peer.
    pub exposure_sat: u64,
    /// The same as a share of the node's capacity.
    pub exposure_share: f64,
    /// The same times the blocks it can stay locked.
    pub sat_blocks: u64,
}

/// What an agent is told of the node beside it. Nothing is at stake on a regtest chain: only the
/// caps that hold on every network bound its cycles, so that they compare with those of the ledger.
#[must_use]
pub fn lightning_table(place: &NodePlace) -> LightningTable {
    LightningTable {
        settle: true,
        ldk: place.control,
        ldk_token: place.token(),
        exposure_sat: 1_000_000_000,
        exposure_share: 1.0,
        sat_blocks: 1_000_000_000_000,
    }
}

/// Lightning nodes that stand beside the agents of a cluster, whatever program they run.
pub trait Beside {
    /// Each behind its port, in node order.
    fn ports(&self) -> Vec<Arc<dyn HtlcNode>>;

    /// The table `[lightning]` of each agent's configuration.
    ///
    /// # Errors
    /// Words that TOML does not have.
    fn tables(&self) -> Result<Vec<toml::Table>, ClusterError>;
}

impl Beside for LdkNetwork {
    fn ports(&self) -> Vec<Arc<dyn HtlcNode>> {
        let port = |node: &LdkNode| Arc::new(node.clone()) as Arc<dyn HtlcNode>;
        self.members.iter().map(|member| port(&member.node)).collect()
    }

    fn tables(&self) -> Result<Vec<toml::Table>, ClusterError> {
        self.members.iter().map(|member| table(&lightning_table(&member.place))).collect()
    }
}

/// Words of a configuration as a table.
pub(crate) fn table(words: &impl Serialize) -> Result<toml::Table, ClusterError> {
    let failed = |e| ClusterError::Failed(format!("configuration of the Lightning nodes: {e}"));
    toml::Table::try_from(words).map_err(failed)
}

/// The nodes of a cluster as its founding file names them: each has signed for its member.
///
/// # Errors
/// A node that does not answer.
pub async fn bind_keys(
    network: &(impl Beside + ?Sized),
    identities: &[Identity],
    id: &Digest,
) -> Result<Vec<KeyBinding>, ClusterError> {
    let mut bindings = Vec::with_capacity(identities.len());
    for (node, identity) in network.ports().iter().zip(identities) {
        let told = |e: debal_htlc::Error| ClusterError::Failed(format!("Lightning: {e}"));
        let key = node.info().await.map_err(told)?.key;
        let signed = node.sign(&KeyBinding::text(&identity.node(), id)).await.map_err(told)?;
        bindings.push(KeyBinding::new(identity, id, key, signed));
    }
    Ok(bindings)
}
