//! Starts a cluster's LDK nodes, one process for each node of the graph.
//!
//! The chain assigns new channel ids, so a run must use the graph that is returned from here.

use crate::error::ClusterError;
use debal_nodes::ldk::cluster::{Fee, LdkNetwork, NetworkError, NewChannel, Program};
use debal_plan::topology::{Channel, Graph, Policy};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The base fee that stands in for a disabled direction. It exceeds every payer's fee limit.
const PROHIBITIVE_FEE_MSAT: u32 = u32::MAX;

/// The Lightning implementation on which a cluster runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Backend {
    /// LDK nodes on a regtest chain.
    #[default]
    Ldk,
    /// lnd nodes on a regtest chain.
    Lnd,
}

impl Backend {
    /// Parses the value of `--backend`.
    pub(crate) fn named(name: &str) -> Result<Self, ClusterError> {
        match name {
            "ldk" => Ok(Self::Ldk),
            "lnd" => Ok(Self::Lnd),
            other => Err(ClusterError::Usage(format!(
                "--backend {other}: a cluster runs on `ldk` or `lnd`; Core Lightning \
                 needs nodes of its own"
            ))),
        }
    }
}

/// Starts a node for every node of the graph, and opens the channels with `first_msat` at their
/// first ends. Returns the network, and the graph with the channels' new ids.
pub(crate) async fn start_lightning(
    graph: &Graph,
    first_msat: &[u64],
    directory: &Path,
) -> Result<(LdkNetwork, Graph), ClusterError> {
    start_lightning_scaled(graph, first_msat, directory, 1).await
}

/// Like [`start_lightning`], but the nodes' route scorers forget the results of earlier payments
/// `clock_scale` times as fast.
pub(crate) async fn start_lightning_scaled(
    graph: &Graph,
    first_msat: &[u64],
    directory: &Path,
    clock_scale: u32,
) -> Result<(LdkNetwork, Graph), ClusterError> {
    let program = Program::new(super::process::current_executable()?);
    let program = program.with_subcommand(crate::passthrough::LDK).with_clock_scale(clock_scale);
    let aliases: Vec<String> = graph.nodes.iter().map(|node| node.alias.clone()).collect();
    let mut network = LdkNetwork::start(program, directory, &aliases).await.map_err(failed)?;

    let channels: Vec<NewChannel> = graph
        .channels
        .iter()
        .zip(first_msat)
        .map(|(channel, first)| new_channel(channel, *first))
        .collect();
    let ids = network.open(&channels).await.map_err(failed)?;

    let mut opened = graph.clone();
    for (channel, id) in opened.channels.iter_mut().zip(ids) {
        channel.id = id;
    }
    Ok((network, opened))
}

const fn new_channel(channel: &Channel, first_msat: u64) -> NewChannel {
    let Channel { ends, capacity_sat, policies: [first, second], .. } = channel;
    let fees = [fee(first), fee(second)];
    NewChannel { ends: *ends, capacity_sat: *capacity_sat, first_msat, fees }
}

/// The part of a policy that is set on an LDK node. HTLC limits are left out, and a disabled
/// direction gets a prohibitive fee.
const fn fee(policy: &Policy) -> Fee {
    Fee { base_msat: base_fee_msat(policy), ppm: policy.ppm, cltv: policy.cltv }
}

/// The policy's base fee, or a prohibitive one if the direction is disabled.
pub(crate) const fn base_fee_msat(policy: &Policy) -> u32 {
    if policy.disabled { PROHIBITIVE_FEE_MSAT } else { policy.base_msat }
}

pub(crate) fn failed(error: NetworkError) -> ClusterError {
    ClusterError::Failed(format!("Lightning: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disabled_direction_has_a_prohibitive_fee() {
        let base_msat = 1_000;
        let ppm = 50;
        let cltv = 40;
        let open = Policy { base_msat, ppm, min_msat: 1, max_msat: 9, cltv, disabled: false };
        assert_eq!(fee(&open), Fee { base_msat, ppm, cltv });
        assert_eq!(fee(&Policy { disabled: true, ..open }).base_msat, u32::MAX);
    }

    #[test]
    fn only_ldk_and_lnd_are_backends() {
        assert!(matches!(Backend::named("ldk"), Ok(Backend::Ldk)));
        assert!(matches!(Backend::named("lnd"), Ok(Backend::Lnd)));
        assert!(Backend::named("cln").is_err());
    }
}
