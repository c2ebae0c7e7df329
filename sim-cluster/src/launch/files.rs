//! Ports, directories and identities for the agents of a cluster.
//!
//! Identities are derived from the run's seed, so that a run can be repeated. Their keys are
//! therefore not secret, and must not be used outside a test.

use super::NodeSpec;
use crate::error::ClusterError;
use crate::random;
use debal::init::CONFIG_NAME;
use debal_crypto::Identity;
use rand::Rng;
use std::path::Path;

/// The longest portable path of a Unix socket: macOS has 104 bytes with the NUL, and Linux 108.
const MAX_SOCKET_PATH: usize = 103;

/// Reserves free TCP ports for as long as this process runs.
pub(crate) fn free_ports(count: usize) -> Result<Vec<u16>, ClusterError> {
    debal_lightning::ports::reserve_many(count)
        .map_err(|error| ClusterError::Failed(error.to_string()))
}

/// Creates a data directory and an identity for the agent of each of these nodes.
pub(crate) fn create_identities(
    nodes: impl IntoIterator<Item = usize>,
    seed: u64,
    directory: &Path,
) -> Result<(Vec<NodeSpec>, Vec<Identity>), ClusterError> {
    std::fs::create_dir_all(directory).map_err(|e| ClusterError::io("create", directory, &e))?;
    let directory =
        directory.canonicalize().map_err(|e| ClusterError::io("resolve", directory, &e))?;

    let mut specs = Vec::new();
    let mut identities = Vec::new();
    for index in nodes {
        let data_directory = directory.join(format!("{index:02}"));
        let socket = data_directory.join("control.sock");
        if socket.as_os_str().len() > MAX_SOCKET_PATH {
            let text = format!(
                "{} is too long for a socket (at most {MAX_SOCKET_PATH} bytes); use a shorter \
                 --out",
                socket.display()
            );
            return Err(ClusterError::Usage(text));
        }

        let identity = identity(seed, index, &data_directory)?;
        let config = data_directory.join(CONFIG_NAME);
        let log = data_directory.join("agent.log");
        let node = identity.node().to_string();
        identities.push(identity);
        specs.push(NodeSpec { index, node, directory: data_directory, config, log, socket });
    }
    Ok((specs, identities))
}

fn identity(seed: u64, index: usize, data_directory: &Path) -> Result<Identity, ClusterError> {
    let mut bytes = [0u8; 32];
    let number = u64::try_from(index).unwrap_or(u64::MAX);
    random::stream(seed, "identity", number).fill_bytes(&mut bytes);
    debal::init::create(data_directory, Some(&bytes), debal::init::STARTER_CONFIG)
        .map_err(|e| ClusterError::Failed(format!("identity of agent {index}: {e}")))
}
