//! The Lightning node beside the agent: how it is reached, and what may be at stake there.
//!
//! Nothing moves money because a node is named: that takes `lightning.settle` as well.

use super::raw::ConfigError;
use super::resolved::Reader;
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
    let lnd = Place {
        grpc: text("lightning.grpc"),
        rest: text("lightning.rest"),
        directory: path("lightning.lnddir"),
        network: read.text("lightning.network"),
        certificate: path("lightning.cert_path"),
        public_certificate: false,
        macaroon: path("lightning.macaroon_path"),
    };
    let cln = path("lightning.cln_rpc").map(|socket| NodeAccess::Cln { socket });
    let ldk = match (text("lightning.ldk"), path("lightning.ldk_token")) {
        (Some(address), Some(token)) => Some(NodeAccess::Ldk { address, token }),
        (None, None) => None,
        _ => return Err(read.wrong("lightning.ldk", "set together with lightning.ldk_token")),
    };
    let named = [lnd.grpc.is_some() || lnd.rest.is_some() || lnd.directory.is_some()];
    let lnd = named.contains(&true).then_some(NodeAccess::Lnd(lnd));
    let mut nodes = [lnd, cln, ldk].into_iter().flatten();
    let (node, settle) = (nodes.next(), read.switch("lightning.settle"));
    if nodes.next().is_some() {
        let expected = "the only node configured: an agent manages one node";
        return Err(read.wrong("lightning.cln_rpc", expected));
    }
    let Some(node) = node else {
        let expected = "false without a node; name one by lightning.grpc or lightning.cln_rpc";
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
