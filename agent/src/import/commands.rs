//! Builds the final commands from all files, each with its node and its tool's shared settings.

use crate::import::found::{Connection, Found, SharedSettings};
use crate::import::order::Rebalance;
use crate::import::write::File;
use crate::import::{lndg, sling};
use debal_text::shell_word;
use std::path::PathBuf;

/// A `debal rebalance` command, and the tool from which it was imported.
pub(crate) struct Command {
    pub(crate) tool: &'static str,
    pub(crate) rebalance: Rebalance,
}

pub(crate) fn all_found(files: &[File]) -> impl Iterator<Item = &Found> + Clone {
    files.iter().flat_map(|file| &file.found)
}

/// The commands of all files. Each connects to the node that the original invocation of the tool
/// named.
pub(crate) fn all(files: &[File]) -> Vec<Command> {
    let mut all = Vec::new();
    for found in all_found(files).filter(|found| !found.rebalances.is_empty()) {
        let mut shared = SharedSettings::default();
        let mut connection = Connection::default();
        for other_file in all_found(files).filter(|other| other.tool == found.tool) {
            shared.merge(other_file.shared.clone());
            // LNDg and sling configure their node separately from their jobs.
            if [lndg::NAME, sling::NAME].contains(&found.tool) {
                connection.fill_from(other_file.connection.clone());
            }
        }

        for mut rebalance in found.rebalances.iter().cloned() {
            sling::inherit(&mut rebalance, &shared);
            rebalance.lost_settings.extend(shared.lost_settings.iter().cloned());
            rebalance.avoid.extend(shared.avoid.iter().cloned());
            for list in [&mut rebalance.avoid, &mut rebalance.lost_settings] {
                list.sort();
                list.dedup();
            }
            if !rebalance.connection.is_set() {
                rebalance.connection = connection.clone();
            }
            all.push(Command { tool: found.tool, rebalance });
        }
    }
    all
}

/// A node's connection settings, by their keys in `debal.toml`. The list is empty if the tool used
/// its defaults.
pub(crate) fn node(connection: &Connection) -> Vec<(&'static str, String)> {
    let Connection { lnddir, network, grpc, cert_path, macaroon_path, cln_rpc } = connection;
    let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
    if let Some(socket) = path(cln_rpc) {
        return vec![("cln_rpc", socket)];
    }
    // All these tools connect to a local lnd by default.
    let is_local = connection.is_set() && lnddir.is_none();
    let lnd = [
        ("grpc", grpc.clone().or_else(|| is_local.then(|| "127.0.0.1:10009".to_owned()))),
        ("lnddir", path(lnddir)),
        ("network", network.clone()),
        ("cert_path", path(cert_path)),
        ("macaroon_path", path(macaroon_path)),
    ];
    lnd.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

impl Command {
    /// The command's arguments. An option and its value are one item, so they stay on one line.
    pub(crate) fn words(&self) -> Vec<String> {
        let mut words = vec!["debal rebalance".to_owned()];
        words.extend(self.rebalance.options());

        let named = node(&self.rebalance.connection);
        let option = |(name, value): &(&str, String)| {
            format!("--{} {}", name.replace('_', "-"), shell_word(&debal_text::visible(value)))
        };
        words.extend(named.iter().map(option));
        // Without a connection option, the command would use a running agent.
        words.extend(named.is_empty().then(|| match self.tool {
            sling::NAME => "--cln-rpc ~/.lightning/bitcoin/lightning-rpc".to_owned(),
            _ => "--lnddir ~/.lnd".to_owned(),
        }));
        words
    }
}
