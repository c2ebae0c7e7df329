//! Ports, directories and identities for the agents of a cluster.
//!
//! Identities follow from the run's seed, so a run can be repeated; they must never be used for
//! anything but such a run.

use super::NodeSpec;
use crate::error::ClusterError;
use crate::random;
use debal::init::CONFIG_NAME;
use debal_crypto::Identity;
use rand::RngCore;
use std::path::Path;

/// Longest path of a Unix socket the operating systems accept (104 on macOS, 108 on Linux).
const MAX_SOCKET_PATH: usize = 103;

/// Reserves free TCP ports for as long as this process runs.
///
/// # Errors
/// The system has none.
pub(crate) fn free_ports(count: usize) -> Result<Vec<u16>, ClusterError> {
    debal_lightning::ports::reserve_many(count)
        .map_err(|error| ClusterError::Failed(error.to_string()))
}

/// Directories and identities for the agents of these nodes.
pub(crate) fn identify(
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
        let data = directory.join(format!("{index:02}"));
        let socket = data.join("control.sock");
        if socket.as_os_str().len() > MAX_SOCKET_PATH {
            let text = format!(
                "{} is too long for a socket (at most {MAX_SOCKET_PATH} bytes); use a shorter \
                 --out",
                socket.display()
            );
            return Err(ClusterError::Usage(text));
        }
        let identity = identity(seed, index, &data)?;
        let (config, log) = (data.join(CONFIG_NAME), data.join("agent.log"));
        let node = identity.node().to_string();
        identities.push(identity);
        specs.push(NodeSpec { index, node, directory: data, config, log, socket });
    }
    Ok((specs, identities))
}

fn identity(seed: u64, index: usize, data: &Path) -> Result<Identity, ClusterError> {
    let mut bytes = [0u8; 32];
    let number = u64::try_from(index).unwrap_or(u64::MAX);
    random::stream(seed, "identity", number).fill_bytes(&mut bytes);
    debal::init::create(data, Some(&bytes), debal::init::STARTER_CONFIG)
        .map_err(|e| ClusterError::Failed(format!("identity of agent {index}: {e}")))
}
