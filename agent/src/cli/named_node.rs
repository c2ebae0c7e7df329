//! The node that options or `LND_*` variables name, and whether it is the installed agent's.

use super::args::Target;
use super::locate;
use crate::config::NodeAccess;
use crate::node::NodeClient;
use crate::store::DataDir;
use clap::{Args, FromArgMatches};
use debal_access::Access;
use debal_access::lnd_conf::find_macaroon;
use debal_lnd::Place;

pub(super) fn named_node(access: &Access) -> Option<NodeAccess> {
    if let Some(socket) = access.cln_socket() {
        return Some(NodeAccess::Cln { socket });
    }
    let mut place = access.names_lnd().then(|| access.lnd())?;
    if access.macaroon_path.is_none() && access.lnddir.is_some() {
        // It allows all that is read here, and nothing else.
        let file = find_macaroon(&place, "readonly");
        place.macaroon = file.filter(|file| std::fs::File::open(file).is_ok()).or(place.macaroon);
    }
    Some(NodeAccess::Lnd(place))
}

/// Connection options, with the `LND_*` variables for those that are missing.
pub(super) fn parse_access(words: &[String]) -> Option<Access> {
    let command = Access::augment_args(clap::Command::new("").no_binary_name(true));
    Access::from_arg_matches(&command.try_get_matches_from(words).ok()?).ok()
}

/// Whether `target` leads to an installed agent, while the variables in `access` name another node.
///
/// Operators also export the variables for the agent's own node, and its budget and exclusions must
/// then still apply. A node that cannot be identified counts as another.
pub(super) async fn overrides_installed_agent(access: &Access, target: &Target) -> bool {
    if !debal_access::environment_names_node() {
        return false;
    }
    let Some(directory) = locate::installed_data_dir(target) else { return false };

    let configured = locate::config_in(directory.clone()).and_then(|file| locate::node_in(&file));
    if matches!(configured, Some(NodeAccess::Lnd(place)) if repeats(access, &place)) {
        return false;
    }

    let Some(agents_key) = DataDir::new(directory).fee_history_owner() else { return true };
    node_key(access).await != Some(agents_key)
}

/// Whether `access` has only the directory and addresses that `configured` has too.
fn repeats(access: &Access, configured: &Place) -> bool {
    let named = access.lnd();
    access.names_lnd()
        && (named.directory.is_none() || named.directory == configured.directory)
        && (named.grpc.is_none() || named.grpc == configured.grpc)
        && (named.rest.is_none() || named.rest == configured.rest)
}

async fn node_key(access: &Access) -> Option<String> {
    let node = named_node(access).unwrap_or_else(|| NodeAccess::Lnd(access.lnd()));
    let records = NodeClient::new(node).records().ok()?;
    Some(records.identity().await.ok()?.key)
}
