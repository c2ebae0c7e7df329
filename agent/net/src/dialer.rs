//! Wraps the IP transports to resolve host names, to choose the local port of a dial, and to refuse
//! all dials if `dial_ip` is off.

use std::{
    io,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use libp2p::{
    Multiaddr, Transport,
    core::transport::{DialOpts, ListenerId, PortUse, TransportError, TransportEvent},
    multiaddr::Protocol,
};

use crate::{limits::MAX_PEER_ADDRESSES, transport::NetTransport};

/// The transport is behind a mutex, because a dial needs it again after resolving its host name.
#[derive(Clone)]
pub(crate) struct IpDialer {
    inner: Arc<Mutex<NetTransport>>,
    enabled: bool,
}

impl IpDialer {
    pub(crate) fn new(inner: NetTransport, enabled: bool) -> Self {
        Self { inner: Arc::new(Mutex::new(inner)), enabled }
    }

    fn inner(&self) -> MutexGuard<'_, NetTransport> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn dial_host(
        self,
        host: String,
        address: Multiaddr,
        options: DialOpts,
    ) -> io::Result<<NetTransport as Transport>::Output> {
        let has_requested_family = |ip: &std::net::IpAddr| match address.iter().next() {
            Some(Protocol::Dns4(_)) => ip.is_ipv4(),
            Some(Protocol::Dns6(_)) => ip.is_ipv6(),
            _ => true,
        };
        let found = tokio::net::lookup_host((host.as_str(), 0)).await?;
        let found: Vec<_> = found
            .map(|socket| socket.ip())
            .filter(has_requested_family)
            .take(MAX_PEER_ADDRESSES)
            .collect();

        let mut error = io::Error::other(format!("{host} has no address"));
        for ip in found {
            let resolved = [ip.into()].into_iter().chain(address.iter().skip(1)).collect();
            let dial = self.inner().dial(resolved, options).map_err(io::Error::other)?;
            match dial.await {
                Ok(connection) => return Ok(connection),
                Err(dial_error) => error = dial_error,
            }
        }
        Err(error)
    }
}

impl Transport for IpDialer {
    type Output = <NetTransport as Transport>::Output;
    type Error = io::Error;
    type ListenerUpgrade = <NetTransport as Transport>::ListenerUpgrade;
    type Dial = BoxFuture<'static, io::Result<Self::Output>>;

    fn listen_on(
        &mut self,
        id: ListenerId,
        address: Multiaddr,
    ) -> Result<(), TransportError<io::Error>> {
        self.inner().listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.inner().remove_listener(id)
    }

    fn dial(
        &mut self,
        address: Multiaddr,
        mut options: DialOpts,
    ) -> Result<Self::Dial, TransportError<io::Error>> {
        if !self.enabled {
            return Err(TransportError::MultiaddrNotSupported(address));
        }

        // Dialling from the listening port only helps hole punching. It also fails while an old
        // connection between the same ports lingers, as it usually does after a restart.
        if !cfg!(feature = "nat") && address.iter().any(|part| matches!(part, Protocol::Tcp(_))) {
            options.port_use = PortUse::New;
        }

        match address.iter().next() {
            Some(Protocol::Dns(host) | Protocol::Dns4(host) | Protocol::Dns6(host)) => {
                Ok(Box::pin(self.clone().dial_host(host.into_owned(), address.clone(), options)))
            }
            _ => self.inner().dial(address, options),
        }
    }

    fn poll(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        Pin::new(&mut *self.inner()).poll(cx)
    }
}
