//! The Lightning node beside the agent: how it is reached, and what may be at stake there.
//!
//! Nothing moves money because a node is named: that takes `lightning.settle` as well.

use super::raw::ConfigError;
use super::reader::Reader;
use debal_access::Access;
use debal_lnd::Place;
use debal_protocol::Msat;
use debal_protocol::htlc::HtlcCaps;
use std::path::PathBuf;

/// A Lightning node and what the agent may do with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LightningConfig {
    /// How it is reached.
    pub node: NodeAccess,
    /// Agreed cycles may move money over its channels.
    pub settle: bool,
    /// What may be at stake in them.
    pub caps: HtlcCaps,
    /// With one peer at most this share of the node's capacity, millionths.
    pub exposure_share_ppm: u32,
    /// Channel peers are asked whether they run DEBAL, and told that this node does.
    pub find_peers: bool,
    /// The smallest leg rises with the fees on the chain.
    pub leg_min_follows_chain: bool,
}

/// How a Lightning node is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeAccess {
    /// lnd, with the same words as `debal fees`.
    Lnd(Place),
    /// Core Lightning's socket.
    Cln {
        /// `lightning-rpc`.
        socket: PathBuf,
    },
    /// A node of a cluster on this machine.
    Ldk {
        /// Where it listens, host:port.
        address: String,
        /// The file with its token.
        token: PathBuf,
    },
}

impl NodeAccess {
    /// Its label in metrics.
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Lnd(_) => "lnd",
            Self::Cln { .. } => "cln",
            Self::Ldk { .. } => "ldk",
        }
    }
}

pub(super) fn lightning(read: &Reader) -> Result<Option<LightningConfig>, ConfigError> {
    let text = |key| Some(read.text(key)).filter(|text| !text.is_empty());
    let path = |key| text(key).map(|_| read.path(key));
    let mut access = Access::default();
    (access.lnddir, access.network) = (path("lightning.lnddir"), read.text("lightning.network"));
    (access.grpc, access.rest) = (text("lightning.grpc"), text("lightning.rest"));
    access.cert_path = path("lightning.cert_path");
    access.public_certificate = read.switch("lightning.public_certificate");
    access.macaroon_path = path("lightning.macaroon_path");
    access.cln_rpc = path("lightning.cln_rpc");
    access.lightning_dir = path("lightning.lightning_dir");
    if access.cln_rpc.is_some() && access.lightning_dir.is_some() {
        return Err(read.wrong("lightning.lightning_dir", "unset if lightning.cln_rpc is set"));
    }
    let lnd = access.names_lnd().then(|| NodeAccess::Lnd(access.lnd()));
    let cln = access.cln_socket().map(|socket| NodeAccess::Cln { socket });
    let ldk = match (text("lightning.ldk"), path("lightning.ldk_token")) {
        (Some(address), Some(token)) => Some(NodeAccess::Ldk { address, token }),
        (None, None) => None,
        _ => return Err(read.wrong("lightning.ldk", "set together with lightning.ldk_token")),
    };
    let mut nodes = [lnd, cln, ldk].into_iter().flatten();
    let (node, settle) = (nodes.next(), read.switch("lightning.settle"));
    if nodes.next().is_some() {
        let expected = "the only node configured: an agent manages one node";
        let by_directory = access.lightning_dir.is_some();
        let key = if by_directory { "lightning.lightning_dir" } else { "lightning.cln_rpc" };
        return Err(read.wrong(key, expected));
    }
    let Some(node) = node else {
        let expected =
            "false without a node; configure one with lightning.grpc or lightning.cln_rpc";
        return if settle { Err(read.wrong("lightning.settle", expected)) } else { Ok(None) };
    };
    let caps = HtlcCaps {
        exposure_msat: read.sat("lightning.exposure_sat"),
        sat_blocks: read.whole("lightning.sat_blocks"),
        leg_min_msat: read.sat("lightning.leg_min_sat").max(Msat(1)),
        ..HtlcCaps::default()
    };
    let exposure_share_ppm = read.share("lightning.exposure_share");
    let find_peers = read.switch("lightning.find_peers");
    Ok(Some(LightningConfig {
        node,
        settle,
        caps,
        exposure_share_ppm,
        find_peers,
        leg_min_follows_chain: !read.is_set("lightning.leg_min_sat"),
    }))
}
