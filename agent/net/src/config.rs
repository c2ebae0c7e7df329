//! The configuration of the network, and the errors that prevent its start.

use std::fmt;

use libp2p::Multiaddr;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::{lightning::LightningTransport, limits::NetLimits};

/// The arguments of [`crate::start`].
pub struct NetConfig {
    /// The ed25519 seed of the node's identity. It is wiped on drop, and omitted from `Debug`.
    pub secret: Zeroizing<[u8; 32]>,
    /// The network id. Peers that announce a different one are disconnected.
    pub network: [u8; 32],
    /// The addresses to listen on. Without any, the node only dials.
    pub listen: Vec<Multiaddr>,
    /// The configurable limits.
    pub limits: NetLimits,
    /// Whether all peers run on this machine, which disables mDNS.
    pub loopback: bool,
    /// A transport through the Lightning node, in addition to IP.
    pub lightning: Option<LightningTransport>,
    /// Whether peers are dialled over IP, which shows them this machine's address.
    pub dial_ip: bool,
}

impl fmt::Debug for NetConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NetConfig")
            .field("listen", &self.listen)
            .field("limits", &self.limits)
            .field("loopback", &self.loopback)
            .finish_non_exhaustive()
    }
}

/// An error from starting the network.
#[derive(Debug, Error)]
pub enum NetError {
    /// The seed is not an ed25519 secret.
    #[error("invalid identity seed: {0}")]
    BadSecret(String),
    /// The encrypted transport could not be built.
    #[error("failed to set up the transport: {0}")]
    Transport(String),
    /// The gossip settings contradict each other; only custom [`NetLimits`] can cause it.
    #[error("invalid gossip settings: {0}")]
    Gossip(String),
    /// An address could not be listened on, for example because its port is taken.
    #[error("cannot listen on {address}: {reason}")]
    Listen {
        /// The address.
        address: Multiaddr,
        /// The transport's error message.
        reason: String,
    },
}
