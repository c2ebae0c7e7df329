//! Real lnd nodes under a cluster: one process beside each agent, on a btcd chain of their own.
//!
//! As with LDK, channels get the ids that the chain gives them, and the graph of a run is taken
//! from here.

use super::beside::{Beside, table};
use crate::error::ClusterError;
pub(crate) use crate::nodes::lnd::failed;
use crate::nodes::lnd::{NETWORK, grpc_config, macaroon, new_channel, place};
use crate::topology::Graph;
use debal_htlc::HtlcNode;
use debal_lnd::Config;
use debal_lnd_network::{LndNetwork, NewChannel, programs};
use debal_protocol::ChannelId;
use debal_settle::LndNode;
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The table `[lightning]` of an agent beside lnd; its caps are those of
/// [`super::lightning_table`].
#[derive(Serialize)]
struct LndTable {
    settle: bool,
    grpc: String,
    macaroon_path: PathBuf,
    lnddir: PathBuf,
    network: &'static str,
    exposure_sat: u64,
    exposure_share: f64,
    sat_blocks: u64,
}

/// The lnd nodes of a cluster.
pub struct LndNodes {
    /// Their processes and their chain.
    pub network: LndNetwork,
    ports: Vec<Arc<dyn HtlcNode>>,
}

impl Beside for LndNodes {
    fn ports(&self) -> Vec<Arc<dyn HtlcNode>> {
        self.ports.clone()
    }

    fn tables(&self) -> Result<Vec<toml::Table>, ClusterError> {
        let each = (0..self.ports.len()).map(|number| {
            let (lnddir, grpc) = place(&self.network, number);
            let words = LndTable {
                settle: true,
                grpc,
                macaroon_path: macaroon(&lnddir),
                lnddir,
                network: NETWORK,
                exposure_sat: 1_000_000_000,
                exposure_share: 1.0,
                sat_blocks: 1_000_000_000_000,
            };
            table(&words)
        });
        each.collect()
    }
}

impl LndNodes {
    /// Starts so many nodes and opens these channels.
    ///
    /// # Errors
    /// The first program that does not do its part, or the command that makes them.
    pub async fn start(
        nodes: usize,
        channels: &[NewChannel],
        directory: &Path,
    ) -> Result<(Self, Vec<ChannelId>), ClusterError> {
        let programs = programs().map_err(|error| ClusterError::Usage(error.0))?;
        let network = LndNetwork::start(&programs, directory, nodes).await;
        let mut network = network.map_err(failed)?;
        let opened = network.open(channels).await.map_err(failed)?;
        let mut nodes = Self { network, ports: Vec::new() };
        for number in 0..nodes.network.members.len() {
            let port = LndNode::new(nodes.config(number)?).map_err(wrong)?;
            nodes.ports.push(Arc::new(port));
        }
        Ok((nodes, opened.iter().map(|opened| ChannelId(opened.id)).collect()))
    }

    /// What a client of a node needs.
    ///
    /// # Errors
    /// Its certificate or macaroon cannot be read.
    pub fn config(&self, number: usize) -> Result<Config, ClusterError> {
        grpc_config(&self.network, number)
    }
}

/// Starts a node for every node of the graph and opens its channels; end 0 of each starts with
/// `first_msat`, rounded to satoshi. Returns the graph with the ids that the channels have on the
/// chain.
///
/// # Errors
/// As [`LndNodes::start`].
pub async fn start_lnd(
    graph: &Graph,
    first_msat: &[u64],
    directory: &Path,
) -> Result<(LndNodes, Graph), ClusterError> {
    let channels = graph.channels.iter().zip(first_msat);
    let channels: Vec<NewChannel> =
        channels.map(|(channel, first_msat)| new_channel(channel, *first_msat)).collect();
    let (nodes, ids) = LndNodes::start(graph.nodes.len(), &channels, directory).await?;
    let mut opened = graph.clone();
    for (channel, id) in opened.channels.iter_mut().zip(ids) {
        channel.id = id;
    }
    Ok((nodes, opened))
}

fn wrong(error: impl std::fmt::Display) -> ClusterError {
    ClusterError::Failed(format!("lnd: {error}"))
}
