//! The commands of all files together, each with its node and its tool's shared settings.

use crate::import::found::{Found, Place, Shared};
use crate::import::order::Order;
use crate::import::write::File;
use crate::import::{lndg, sling};
use debal_text::shell_word;
use std::path::PathBuf;

/// A finished command.
pub(crate) struct Command {
    pub(crate) tool: &'static str,
    pub(crate) order: Order,
}

pub(crate) fn founds(files: &[File]) -> impl Iterator<Item = &Found> + Clone {
    files.iter().flat_map(|file| &file.found)
}

/// All commands. Each runs on the node that its own call named.
pub(crate) fn all(files: &[File]) -> Vec<Command> {
    let mut all = Vec::new();
    for found in founds(files).filter(|found| !found.orders.is_empty()) {
        let (mut shared, mut place) = (Shared::default(), Place::default());
        for same in founds(files).filter(|other| other.tool == found.tool) {
            shared.merge(same.shared.clone());
            // These two name their node apart from their jobs.
            if [lndg::NAME, sling::NAME].contains(&found.tool) {
                place.or(same.place.clone());
            }
        }
        for mut order in found.orders.iter().cloned() {
            sling::inherit(&mut order, &shared);
            order.lacks.extend(shared.lacks.iter().cloned());
            order.avoid.extend(shared.avoid.iter().cloned());
            for list in [&mut order.avoid, &mut order.lacks] {
                list.sort();
                list.dedup();
            }
            if !order.place.is_named() {
                order.place = place.clone();
            }
            all.push(Command { tool: found.tool, order });
        }
    }
    all
}

/// A node's settings by their names in `debal.toml`; none if the tool used its defaults.
pub(crate) fn node(place: &Place) -> Vec<(&'static str, String)> {
    let Place { lnddir, network, grpc, cert_path, macaroon_path, cln_rpc } = place;
    let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
    if let Some(socket) = path(cln_rpc) {
        return vec![("cln_rpc", socket)];
    }
    // The default connection of all these tools.
    let local = place.is_named() && lnddir.is_none();
    let lnd = [
        ("grpc", grpc.clone().or_else(|| local.then(|| "127.0.0.1:10009".to_owned()))),
        ("lnddir", path(lnddir)),
        ("network", network.clone()),
        ("cert_path", path(cert_path)),
        ("macaroon_path", path(macaroon_path)),
    ];
    lnd.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

impl Command {
    /// Its words, in groups that stay on one line.
    pub(crate) fn words(&self) -> Vec<String> {
        let mut words = vec!["debal rebalance".to_owned()];
        words.extend(self.order.options());
        let named = node(&self.order.place);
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
