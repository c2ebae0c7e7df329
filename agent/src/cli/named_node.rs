//! Finds out whether options or `LND_*` variables name an agent's own node.

use super::args::Target;
use super::locate;
use crate::config::NodeAccess;
use crate::node::NodeClient;
use crate::store::DataDir;
use debal_lightning::access::Access;
use debal_lightning::access::selection::{Inputs, Precedence, select};
use debal_lightning::lnd::choice::choose;
use debal_lightning::lnd::{Address, LndConfig, Prefer, Transport};
use std::path::PathBuf;

/// The node of the `LND_*` variables, compared with that of the installed agent.
///
/// Operators may export the variables for the very node that the agent manages. The agent's budget
/// and exclusions must then still apply.
pub(super) enum VariableNode {
    /// The variables change nothing: they name the agent's node.
    Same,
    Other,
    /// Neither the addresses nor the public keys could show whether the nodes are the same, so
    /// nothing may be paid.
    Unidentified(UnidentifiedNode),
}

#[derive(Debug, thiserror::Error)]
#[error(
    "cannot tell whether the LND_* variables name the node of the agent in {}: {cause}",
    directory.display()
)]
pub(super) struct UnidentifiedNode {
    pub(super) directory: PathBuf,
    cause: String,
    /// Whether the variables name no TLS certificate, or the same one as the agent's configuration.
    pub(super) is_likely_same: bool,
}

impl VariableNode {
    /// Compares the two nodes, for inputs in which the variables take precedence.
    pub(super) async fn identify(inputs: &Inputs, target: &Target) -> Self {
        let Some(directory) = locate::installed_data_dir(target) else { return Self::Same };
        let selection = select(inputs, Precedence::REPORT, || None);

        let file = locate::config_in(directory.clone());
        let configured = match file.and_then(|file| locate::node_in(&file)) {
            Some(NodeAccess::Lnd(place)) => Some(place),
            // The variables can name only lnd.
            Some(_) => return Self::Other,
            None => None,
        };
        if configured.as_ref().is_some_and(|place| repeats(&selection.access, place)) {
            return Self::Same;
        }

        let agents_key = match (DataDir::new(&directory).fee_history_owner(), &configured) {
            (Some(key), _) => Ok(key),
            (None, Some(place)) => node_key(NodeAccess::Lnd(place.clone())).await,
            // The agent has never had a Lightning node.
            (None, None) => return Self::Other,
        };
        let named_key = match choose(&selection.candidates).await {
            Ok(named) => {
                node_key(NodeAccess::Lnd(with_credentials(&named.lnd, configured.as_ref()))).await
            }
            Err(error) => Err(error.to_string()),
        };

        match (named_key, agents_key) {
            (Ok(named_key), Ok(agents_key)) if named_key == agents_key => Self::Same,
            (Ok(_), Ok(_)) => Self::Other,
            (Err(cause), _) | (_, Err(cause)) => {
                let is_likely_same = configured.is_some_and(|place| {
                    let named = selection.access.lnd().first_certificate();
                    named.is_none() || named == place.first_certificate()
                });
                Self::Unidentified(UnidentifiedNode { directory, cause, is_likely_same })
            }
        }
    }
}

/// Whether `access` merely repeats `configured`: it names an lnd, and every directory or address
/// that it gives is the configured one.
fn repeats(access: &Access, configured: &LndConfig) -> bool {
    let named = access.lnd();
    let matches = |named: &Option<String>, configured: &Option<String>, transport| {
        named.as_deref().is_none_or(|named| {
            configured.as_deref().is_some_and(|own| is_same_address(named, own, transport))
        })
    };

    access.names_lnd()
        && (named.directory.is_none() || named.directory == configured.directory)
        && matches(&named.grpc, &configured.grpc, Transport::Grpc)
        && matches(&named.rest, &configured.rest, Transport::Rest)
}

fn is_same_address(one: &str, other: &str, transport: Transport) -> bool {
    let parse = |text| Address::parse(text, transport.default_port()).ok();
    one == other || parse(one).zip(parse(other)).is_some_and(|(one, other)| one.is_same(&other))
}

/// If `named` is an address without credentials, adds those of the agent, so that the node can be
/// asked for its key. The agent's certificate is pinned without the CAs of its chain, so no other
/// node can receive the agent's macaroon.
fn with_credentials(named: &LndConfig, configured: Option<&LndConfig>) -> LndConfig {
    let is_bare = named.directory.is_none() && named.certificate.is_none();
    match configured {
        Some(own) if is_bare && !own.public_certificate && named.config(Prefer::Grpc).is_err() => {
            let certificate = own.first_certificate().map(PathBuf::from);
            LndConfig {
                grpc: named.grpc.clone(),
                rest: named.rest.clone(),
                certificate,
                ..own.clone()
            }
        }
        _ => named.clone(),
    }
}

async fn node_key(access: NodeAccess) -> Result<String, String> {
    let records = NodeClient::new(access).records();
    let identity = records.map_err(|error| error.to_string())?.identity().await;
    identity.map(|identity| identity.key).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_compared_in_any_spelling() {
        let is_same = |other| is_same_address("127.0.0.1:8080", other, Transport::Rest);
        for same in ["https://127.0.0.1:8080", "https://LocalHost:8080/", "localhost"] {
            assert!(is_same(same), "{same}");
        }
        for other in ["127.0.0.1:8081", "127.0.0.2:8080", "not an address"] {
            assert!(!is_same(other), "{other}");
        }
    }
}
