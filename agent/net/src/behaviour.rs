//! Combines the libp2p protocols of a node into one behaviour.

#![expect(
    unreachable_code,
    reason = "libp2p's derive also dispatches to the behaviours whose events are `Infallible`"
)]

use libp2p::{
    StreamProtocol, connection_limits, identify, identity::Keypair, memory_connection_limits, ping,
    request_response, swarm::NetworkBehaviour,
};

use crate::{
    codec::DirectCodec,
    config::{NetConfig, NetError},
    gossip::{self, Gossip},
    limits::{IDENTIFY_INTERVAL, NetLimits, PING_INTERVAL, STREAM_TIMEOUT, STREAMS_PER_CONNECTION},
    prefix_limiter::PrefixLimiter,
    topic::ProtocolNames,
};

/// Two peers may dial each other at the same time, and both connections must survive that.
const CONNECTIONS_PER_PEER: u32 = 2;

/// The order of the fields matters: those that can refuse a connection come first.
#[derive(NetworkBehaviour)]
pub(crate) struct NetBehaviour {
    pub(crate) connection_limits: connection_limits::Behaviour,
    pub(crate) memory_limits: memory_connection_limits::Behaviour,
    pub(crate) prefix_limiter: PrefixLimiter,
    pub(crate) gossip: Gossip,
    pub(crate) direct: request_response::Behaviour<DirectCodec>,
    pub(crate) identify: identify::Behaviour,
    pub(crate) ping: ping::Behaviour,
    #[cfg(feature = "mdns")]
    pub(crate) mdns: libp2p::swarm::behaviour::toggle::Toggle<libp2p::mdns::tokio::Behaviour>,
    #[cfg(feature = "nat")]
    pub(crate) relay: libp2p::relay::client::Behaviour,
    #[cfg(feature = "nat")]
    pub(crate) hole_punching: libp2p::dcutr::Behaviour,
    #[cfg(feature = "nat")]
    pub(crate) reachability: libp2p::autonat::v1::Behaviour,
}

impl NetBehaviour {
    pub(crate) fn new(
        key: &Keypair,
        names: &ProtocolNames,
        config: &NetConfig,
        #[cfg(feature = "nat")] relay: libp2p::relay::client::Behaviour,
    ) -> Result<Self, NetError> {
        #[cfg(any(feature = "mdns", feature = "nat"))]
        let local_peer = key.public().to_peer_id();
        let limits = &config.limits;
        let protocol = |name: String| {
            StreamProtocol::try_from_owned(name)
                .map_err(|error| NetError::Transport(error.to_string()))
        };

        Ok(Self {
            connection_limits: connection_limits::Behaviour::new(connections(limits)),
            memory_limits: memory_connection_limits::Behaviour::with_max_bytes(
                limits.max_process_bytes,
            ),
            prefix_limiter: PrefixLimiter::new(limits.inbound_per_prefix),
            gossip: gossip::build(key, names, limits)?,
            direct: request_response::Behaviour::new(
                [(protocol(names.direct())?, request_response::ProtocolSupport::Full)],
                request_response::Config::default()
                    .with_request_timeout(STREAM_TIMEOUT)
                    .with_max_concurrent_streams(STREAMS_PER_CONNECTION),
            ),
            identify: identify::Behaviour::new(
                identify::Config::new(names.identify(), key.public())
                    .with_agent_version(format!("debal/{}", env!("CARGO_PKG_VERSION")))
                    // With its cache, identify would add the addresses that a peer claims to every
                    // dial, and bypass the address book.
                    .with_cache_size(0)
                    .with_interval(IDENTIFY_INTERVAL)
                    .with_push_listen_addr_updates(true),
            ),
            ping: ping::Behaviour::new(ping::Config::new().with_interval(PING_INTERVAL)),
            #[cfg(feature = "mdns")]
            mdns: local_discovery(local_peer, config.loopback)?,
            #[cfg(feature = "nat")]
            relay,
            #[cfg(feature = "nat")]
            hole_punching: libp2p::dcutr::Behaviour::new(local_peer),
            #[cfg(feature = "nat")]
            reachability: libp2p::autonat::v1::Behaviour::new(
                local_peer,
                libp2p::autonat::v1::Config::default(),
            ),
        })
    }
}

fn connections(limits: &NetLimits) -> connection_limits::ConnectionLimits {
    connection_limits::ConnectionLimits::default()
        .with_max_pending_incoming(Some(limits.pending_inbound))
        .with_max_pending_outgoing(Some(limits.outbound_connections))
        .with_max_established_incoming(Some(limits.inbound_connections))
        .with_max_established_outgoing(Some(limits.outbound_connections))
        .with_max_established_per_peer(Some(CONNECTIONS_PER_PEER))
}

/// Enables mDNS, unless all nodes run on one machine.
#[cfg(feature = "mdns")]
fn local_discovery(
    local_peer: libp2p::PeerId,
    loopback: bool,
) -> Result<libp2p::swarm::behaviour::toggle::Toggle<libp2p::mdns::tokio::Behaviour>, NetError> {
    if loopback {
        return Ok(None.into());
    }
    libp2p::mdns::tokio::Behaviour::new(libp2p::mdns::Config::default(), local_peer)
        .map(|behaviour| Some(behaviour).into())
        .map_err(|error| NetError::Transport(error.to_string()))
}
