//! Real Lightning nodes under a cluster: one `debal-ldk` process beside each agent.
//!
//! Channels get the ids that the chain gives them, so that the graph of a run has to be taken from
//! here. What a topology announces and LDK has no word for is said in [`fee`].

use crate::error::ClusterError;
use debal_lightning::ldk::{Fee, LdkNetwork, NetworkError, NewChannel, Program};
use debal_plan::topology::{Channel, Graph, Policy};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// Fixed fee of a direction that its owner has disabled: no payer's limit allows it.
const CLOSED_MSAT: u32 = u32::MAX;

/// What moves the money of a run.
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
    /// The backend of this name.
    ///
    /// # Errors
    /// A name that cannot run a cluster.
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

/// Starts a node for every node of the graph and opens its channels; end 0 of each starts with
/// `first_msat`. Returns the graph with the ids that the channels have on the chain.
///
/// # Errors
/// The first process that does not do its part, or the program to build.
pub(crate) async fn start_lightning(
    graph: &Graph,
    first_msat: &[u64],
    directory: &Path,
) -> Result<(LdkNetwork, Graph), ClusterError> {
    start_lightning_scaled(graph, first_msat, directory, 1).await
}

/// The same with senders whose scorers forget `clock_scale` times as fast.
pub(crate) async fn start_lightning_scaled(
    graph: &Graph,
    first_msat: &[u64],
    directory: &Path,
    clock_scale: u32,
) -> Result<(LdkNetwork, Graph), ClusterError> {
    let program = Program::beside_this_one().map_err(ClusterError::Usage)?;
    let program = program.with_clock_scale(clock_scale);
    let aliases: Vec<String> = graph.nodes.iter().map(|node| node.alias.clone()).collect();
    let mut network = LdkNetwork::start(program, directory, &aliases).await.map_err(failed)?;
    let channels: Vec<NewChannel> = graph
        .channels
        .iter()
        .zip(first_msat)
        .map(|(channel, first)| new(channel, *first))
        .collect();
    let ids = network.open(&channels).await.map_err(failed)?;
    let mut opened = graph.clone();
    for (channel, id) in opened.channels.iter_mut().zip(ids) {
        channel.id = id;
    }
    Ok((network, opened))
}

const fn new(channel: &Channel, first_msat: u64) -> NewChannel {
    let Channel { ends, capacity_sat, policies: [first, second], .. } = channel;
    let fees = [fee(first), fee(second)];
    NewChannel { ends: *ends, capacity_sat: *capacity_sat, first_msat, fees }
}

/// A policy as LDK announces it. It has no smallest and no largest payment of the owner's choice,
/// and no switch: a disabled direction asks a fee that nobody pays.
const fn fee(policy: &Policy) -> Fee {
    Fee { base_msat: closed_or(policy), ppm: policy.ppm, cltv: policy.cltv }
}

/// The fixed fee of a direction, or the one that nobody pays if it is disabled.
pub(crate) const fn closed_or(policy: &Policy) -> u32 {
    if policy.disabled { CLOSED_MSAT } else { policy.base_msat }
}

/// An error of the Lightning side as a run tells it.
pub(crate) fn failed(error: NetworkError) -> ClusterError {
    ClusterError::Failed(format!("Lightning: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disabled_direction_asks_what_nobody_pays() {
        let (base_msat, ppm, cltv) = (1_000, 50, 40);
        let open = Policy { base_msat, ppm, min_msat: 1, max_msat: 9, cltv, disabled: false };
        assert_eq!(fee(&open), Fee { base_msat, ppm, cltv });
        assert_eq!(fee(&Policy { disabled: true, ..open }).base_msat, u32::MAX);
    }

    #[test]
    fn only_what_can_run_a_cluster_is_a_backend() {
        assert!(matches!(Backend::named("ldk"), Ok(Backend::Ldk)));
        assert!(matches!(Backend::named("lnd"), Ok(Backend::Lnd)));
        assert!(Backend::named("cln").is_err());
    }
}
