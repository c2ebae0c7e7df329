//! The configuration of the network and the errors that keep it from starting.
//! Secrets are wiped on drop and never printed.

use std::fmt;

use libp2p::Multiaddr;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::{lightning::LightningTransport, limits::NetLimits};

/// Everything [`crate::start`] needs.
pub struct NetConfig {
    /// The ed25519 secret seed of the node's identity.
    pub secret: Zeroizing<[u8; 32]>,
    /// The network id; peers that state another are disconnected.
    pub network: [u8; 32],
    /// Addresses to listen on; none is allowed (dial-only node).
    pub listen: Vec<Multiaddr>,
    /// Caps that an operator may change.
    pub limits: NetLimits,
    /// Whether all peers run on this machine, which makes discovery on the local network pointless.
    pub loopback: bool,
    /// Connections through the Lightning node, beside those over IP.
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

/// Why the network did not start.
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
        /// The transport's own words.
        reason: String,
    },
}
