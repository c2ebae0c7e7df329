//! Builds the transport: TCP and Lightning connections with Noise and yamux, a handshake timeout,
//! and byte counters. The features `quic` and `nat` add QUIC and relayed connections.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{AsyncRead, AsyncWrite};
use libp2p::{
    Multiaddr, PeerId, Transport,
    core::{muxing::StreamMuxerBox, transport::Boxed, upgrade::Version},
    identity::Keypair,
    multiaddr::Protocol,
    noise, tcp, yamux,
};

use crate::{
    config::{NetConfig, NetError},
    counters::{self, Counters},
    dialer::IpDialer,
    lightning,
    limits::{HANDSHAKE_TIMEOUT, YAMUX_STREAMS},
    prefix_limiter::ip_of,
};

/// An authenticated, multiplexed transport.
pub(crate) type NetTransport = Boxed<(PeerId, StreamMuxerBox)>;

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// A socket whose bytes are counted. It is boxed so that noise and yamux are compiled only once.
struct CountingSocket {
    inner: Box<dyn Socket>,
    counters: Arc<Counters>,
}

impl AsyncRead for CountingSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.inner).poll_read(cx, buffer);
        if let Poll::Ready(Ok(count)) = &polled {
            counters::add(&self.counters.bytes_in, *count);
        }
        polled
    }
}

impl AsyncWrite for CountingSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.inner).poll_write(cx, buffer);
        if let Poll::Ready(Ok(count)) = &polled {
            counters::add(&self.counters.bytes_out, *count);
        }
        polled
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}

/// Tests whether a TCP address can be bound. libp2p sets `SO_REUSEPORT`, so two nodes on one port
/// would otherwise both start, and each get some of the connections.
pub(crate) fn bind_error(address: &Multiaddr) -> Option<io::Error> {
    let port = address.iter().find_map(|part| match part {
        Protocol::Tcp(port) if port != 0 => Some(port),
        _ => None,
    })?;
    std::net::TcpListener::bind((ip_of(address)?, port)).err()
}

fn multiplexer() -> yamux::Config {
    let mut config = yamux::Config::default();
    config.set_max_num_streams(YAMUX_STREAMS);
    config
}

fn encryption(key: &Keypair) -> Result<noise::Config, NetError> {
    noise::Config::new(key).map_err(|error| NetError::Transport(error.to_string()))
}

/// Adds encryption, multiplexing and the handshake timeout.
fn upgrade(sockets: Boxed<CountingSocket>, key: &Keypair) -> Result<NetTransport, NetError> {
    Ok(sockets
        .upgrade(Version::V1Lazy)
        .authenticate(encryption(key)?)
        .multiplex(multiplexer())
        .timeout(HANDSHAKE_TIMEOUT)
        .boxed())
}

/// The IP transports with the Lightning transport beside them, if there is one.
pub(crate) fn with_lightning(
    ip: NetTransport,
    key: &Keypair,
    counters: &Arc<Counters>,
    config: &mut NetConfig,
) -> Result<NetTransport, NetError> {
    let ip = IpDialer::new(ip, config.dial_ip);
    let counters = Arc::clone(counters);
    let Some(lightning) = config.lightning.take() else { return Ok(ip.boxed()) };
    let count = move |socket, _| CountingSocket { inner: Box::new(socket), counters };
    let lightning = upgrade(lightning::Adapter(lightning).map(count).boxed(), key)?;
    Ok(lightning.or_transport(ip).map(|either, _| either.into_inner()).boxed())
}

/// Builds the IP transports of this node.
pub(crate) fn build(key: &Keypair, counters: &Arc<Counters>) -> Result<NetTransport, NetError> {
    let counters = Arc::clone(counters);
    let tcp = tcp::tokio::Transport::new(tcp::Config::default().nodelay(true));

    let count = move |socket, _| CountingSocket { inner: Box::new(socket), counters };
    let tcp = upgrade(tcp.map(count).boxed(), key)?;
    #[cfg(feature = "quic")]
    let tcp = with_quic(tcp, key);
    Ok(tcp)
}

#[cfg(feature = "quic")]
fn with_quic(tcp: NetTransport, key: &Keypair) -> NetTransport {
    use futures::future::Either;
    use libp2p::quic;

    let mut config = quic::Config::new(key);
    config.handshake_timeout = HANDSHAKE_TIMEOUT;
    quic::tokio::Transport::new(config)
        .map(|(peer, connection), _| (peer, StreamMuxerBox::new(connection)))
        .or_transport(tcp)
        .map(|either, _| match either {
            Either::Left(output) | Either::Right(output) => output,
        })
        .boxed()
}

/// Adds connections through a relay to the transport.
#[cfg(feature = "nat")]
pub(crate) fn with_relay(
    direct: NetTransport,
    key: &Keypair,
) -> Result<(NetTransport, libp2p::relay::client::Behaviour), NetError> {
    use futures::future::Either;

    let (relay, behaviour) = libp2p::relay::client::new(key.public().to_peer_id());
    let relay = relay
        .upgrade(Version::V1Lazy)
        .authenticate(encryption(key)?)
        .multiplex(multiplexer())
        .timeout(HANDSHAKE_TIMEOUT)
        .boxed();
    let transport = relay
        .or_transport(direct)
        .map(|either, _| match either {
            Either::Left(output) | Either::Right(output) => output,
        })
        .boxed();
    Ok((transport, behaviour))
}
