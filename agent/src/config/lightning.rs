//! Reads the settings of the connection to the Lightning node.

use super::Baking;
use super::raw::ConfigError;
use super::reader::Reader;
use debal_lightning::access::Access;
use debal_lightning::access::selection::Selection;
use debal_lightning::lnd::{Certificate, LndConfig, Macaroon};
use std::path::PathBuf;

/// The kind of a Lightning node, and the settings of its connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeAccess {
    /// lnd, with the same options as `debal fees`.
    Lnd(LndConfig),
    /// Core Lightning.
    Cln {
        /// The path of its socket, `lightning-rpc`.
        socket: PathBuf,
    },
    /// An LDK node of a test cluster.
    Ldk {
        /// The node's address, as `host:port`.
        address: String,
        /// The file with its authentication token.
        token: PathBuf,
    },
}

impl NodeAccess {
    /// The node's kind, as the metrics label it.
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Lnd(_) => "lnd",
            Self::Cln { .. } => "cln",
            Self::Ldk { .. } => "ldk",
        }
    }
}

/// The connection to the configured node, if there is one. If the agent bakes its own macaroon, the
/// connection uses that one.
pub(crate) fn node_access(read: &Reader) -> Result<Option<NodeAccess>, ConfigError> {
    let Some(Baking { place, file }) = baking(read) else { return configured_node(read) };
    Ok(Some(NodeAccess::Lnd(LndConfig { macaroon: Some(file), ..place })))
}

pub(super) fn baking(read: &Reader) -> Option<Baking> {
    let Ok(Some(NodeAccess::Lnd(place))) = configured_node(read) else { return None };
    Baking::read(read, &place)
}

/// Reads the `lightning.*` keys, and checks that they name at most one node.
fn configured_node(read: &Reader) -> Result<Option<NodeAccess>, ConfigError> {
    let text = |key| Some(read.text(key)).filter(|text| !text.is_empty());
    let path = |key| read.optional_path(key);
    // A certificate or a macaroon is given either inline or as a path.
    let credential = |key| {
        let written = text(key).map(PathBuf::from);
        let inline =
            written.filter(|text| Macaroon::is_inline(text) || Certificate::is_inline(text));
        inline.or_else(|| path(key))
    };

    let mut access = Access { lnddir: path("lightning.lnddir"), ..Access::default() };
    if read.is_set("lightning.network") {
        access.network = read.text("lightning.network");
    }
    access.grpc = text("lightning.grpc");
    access.rest = text("lightning.rest");
    access.cert_path = credential("lightning.cert_path");
    access.public_certificate = read.switch("lightning.public_certificate");
    access.macaroon_path = credential("lightning.macaroon_path");
    access.cln_rpc = path("lightning.cln_rpc");
    access.lightning_dir = path("lightning.lightning_dir");

    for key in ["lightning.cln_rpc", "lightning.lightning_dir"] {
        let written = read.text(key);
        if debal_lightning::lnd::redacted(&written) != written {
            let text = format!("{key} must be a path; an lndconnect URI belongs in lightning.grpc");
            return Err(ConfigError::Invalid(text));
        }
    }
    if access.cln_rpc.is_some() && access.lightning_dir.is_some() {
        return Err(read.wrong("lightning.lightning_dir", "unset if lightning.cln_rpc is set"));
    }

    let lnd = access.names_lnd().then(|| NodeAccess::Lnd(lnd_config(&access)));
    let cln = access.cln_socket().map(|socket| NodeAccess::Cln { socket });
    let ldk = match (text("lightning.ldk"), path("lightning.ldk_token")) {
        (Some(address), Some(token)) => Some(NodeAccess::Ldk { address, token }),
        (None, None) => None,
        _ => return Err(read.wrong("lightning.ldk", "set together with lightning.ldk_token")),
    };

    let mut nodes = [lnd, cln, ldk].into_iter().flatten();
    let node = nodes.next();
    if nodes.next().is_some() {
        let expected = "the only node configured: an agent manages one node";
        let by_directory = access.lightning_dir.is_some();
        let key = if by_directory { "lightning.lightning_dir" } else { "lightning.cln_rpc" };
        return Err(read.wrong(key, expected));
    }
    Ok(node)
}

/// Builds the settings of the connection to lnd. If lnd's directory serves several bitcoin
/// networks, the agent cannot try each, because it must start while lnd is down. So it takes the
/// first candidate network, and leaves the choice of an address to each connection.
fn lnd_config(access: &Access) -> LndConfig {
    let first = Selection::of(access).candidates.into_iter().next();
    LndConfig { grpc: access.grpc.clone(), ..first.map(|first| first.lnd).unwrap_or_default() }
}
